//! Kubeconfigs and environment variables that work in kubectl also work in tsinfra. If no server is listening, a connection
//! attempt shows that all earlier stages succeeded.

mod plaintext;
pub(super) mod gateway;
mod pod;
mod renewal;
mod table;

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::{err, folder, program, stack};

fn kubeconfig(server: &str, user: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Config\ncurrent-context: plant\n\
         clusters: [{{name: c, cluster: {{server: \"{server}\"}}}}]\n\
         contexts: [{{name: plant, context: {{cluster: c, user: u}}}}]\n\
         users: [{{name: u, user: {user}}}]\n"
    )
}

/// The URL of a closed local port.
fn closed_port_url() -> String {
    format!("https://{}", crate::reserved_port::reserved_address())
}

/// Environment variables that would affect the tests.
const CLEARED_VARIABLES: [&str; 7] = [
    "HTTPS_PROXY",
    "https_proxy",
    "NO_PROXY",
    "no_proxy",
    "HTTP_PROXY",
    "ALL_PROXY",
    "TSINFRA_LOG",
];

fn plan(folder: &Path) -> Command {
    let mut command = program(folder, &["plan", &stack("iotdb-local")]);
    command.env("KUBECONFIG", folder.join("config")).env("COLUMNS", "500");
    for variable in CLEARED_VARIABLES {
        command.env_remove(variable);
    }
    command
}

/// A credential plugin's `ExecCredential` response.
fn exec_credential(status: &str) -> String {
    let kind = r#""apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential""#;
    format!("{{{kind}, \"status\": {status}}}")
}

/// Writes a credential plugin that returns `status`, and returns the user's `exec` field for it.
fn credential_plugin(folder: &Path, name: &str, status: &str) -> String {
    let (script, response_file) = (folder.join(name), folder.join(format!("{name}.json")));
    std::fs::write(&response_file, exec_credential(status)).expect("written");
    std::fs::write(&script, format!("cat '{}'", response_file.display())).expect("written");
    format!(
        "exec: {{apiVersion: client.authentication.k8s.io/v1, command: sh, args: [\"{}\"], interactiveMode: Never}}",
        script.display()
    )
}

/// A loopback server bypasses the proxy, so the proxy's name does not need to resolve.
#[test]
#[ignore = ".ci/run fast"]
fn proxy_is_bypassed_like_kubectl() {
    let (folder, server) = (folder(), closed_port_url());
    std::fs::write(folder.path().join("config"), kubeconfig(&server, "{token: abc}"))
        .expect("written");
    for variables in [
        vec![("HTTPS_PROXY", "http://127.0.0.1:9"), ("NO_PROXY", "localhost,127.0.0.1,")],
        vec![("https_proxy", "proxy.plant.local:3128")],
    ] {
        let output =
            plan(folder.path()).envs(variables.clone()).output().expect("the process starts");
        let output = err(&output);
        assert!(output.contains(&format!("cannot connect to {server}")), "{variables:?}: {output}");
    }
}

/// The proxy can come from a variable or from the kubeconfig.
#[test]
#[ignore = ".ci/run fast"]
fn proxy_receives_connect_request() {
    for is_named in [false, true] {
        let folder = folder();
        let proxy = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let address = format!("http://{}", proxy.local_addr().expect("an address"));
        let request = std::thread::spawn(move || {
            let (mut stream, _) = proxy.accept().expect("a connection");
            let mut buffer = [0; 64];
            let length = stream.read(&mut buffer).expect("a request");
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").expect("a response");
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        });
        let mut config = kubeconfig("https://api.plant.invalid:6443", "{token: abc}");
        let mut command = plan(folder.path());
        if is_named {
            config = config.replace(
                "cluster: {server",
                &format!("cluster: {{proxy-url: \"{address}\", server"),
            );
        } else {
            command.env("HTTPS_PROXY", &address);
        }
        std::fs::write(folder.path().join("config"), config).expect("written");
        let output = command.output().expect("the binary starts");
        let request = request.join().expect("the proxy");
        assert!(
            request.starts_with("CONNECT api.plant.invalid:6443 "),
            "{request}: {}",
            err(&output)
        );
    }
}

/// A plugin may prompt for a one-time code, so it must run only once per command.
#[test]
#[ignore = ".ci/run fast"]
fn credential_plugin_runs_once() {
    let (folder, server) = (folder(), closed_port_url());
    let runs_file = folder.path().join("times");
    for status in [
        "{token: abc}",
        r#"{"token": "abc"}"#,
        r#"{"token": "abc", "expirationTimestamp": "2099-01-01T00:00:00Z"}"#,
    ] {
        let user = format!("{{{}}}", credential_plugin(folder.path(), "program", status));
        let script = format!("echo once >>{}; cat program.json", runs_file.display());
        std::fs::write(folder.path().join("program"), script).expect("written");
        std::fs::write(folder.path().join("config"), kubeconfig(&server, &user)).expect("written");
        let output = err(&plan(folder.path()).output().expect("the binary starts"));
        assert!(output.contains("cannot connect to "), "{output}");
        assert_eq!(std::fs::read_to_string(&runs_file).expect("the plugin ran"), "once\n");
        std::fs::remove_file(&runs_file).expect("the file exists");
    }
}
