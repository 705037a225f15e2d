//! Runs kubeconfigs through tsinfra and kubectl. Both must reach the same result and present the same
//! identity.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::gateway::{
    Authority, CertifiedKey, DENIAL_MESSAGE, Gateway, RecordedRequest, authority,
};
use super::{CLEARED_VARIABLES, credential_plugin, kubeconfig, plan};
use crate::{err, folder};

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The server receives the request.
    Heard,
    /// The server's certificate is not trusted, so no request is sent.
    Untrusted,
    /// The kubeconfig is rejected, so no request is sent.
    Refused,
}
use Verdict::{Heard as IsHeard, Refused, Untrusted};

struct Case {
    description: &'static str,
    server_cert: CertifiedKey,
    /// The fields of `cluster`, except `server`.
    cluster: String,
    /// The fields of `user`.
    user: String,
    variables: Vec<(&'static str, String)>,
    verdict: Verdict,
}

fn ca_data(pem: &str) -> String {
    format!("certificate-authority-data: {}", STANDARD.encode(pem))
}

/// Cases for server certificate verification.
fn server_cases(ca: &Authority) -> Vec<Case> {
    let case =
        |description, server_cert: CertifiedKey, cluster: &dyn Fn(&str) -> String, verdict| {
            let cluster = cluster(&server_cert.certificate.pem());
            Case {
                description,
                server_cert,
                cluster,
                user: "token: abc".to_owned(),
                variables: vec![],
                verdict,
            }
        };
    let loopback_cert = |authority| CertifiedKey::new("127.0.0.1", 2999, authority);
    let named = || CertifiedKey::new("gate.plant", 2999, None);
    let other = loopback_cert(None).certificate.pem();
    let sibling = loopback_cert(Some(ca)).certificate.pem();
    vec![
        case("a certificate that is its own authority", loopback_cert(None), &ca_data, IsHeard),
        case(
            "a server's certificate without its authority",
            loopback_cert(Some(ca)),
            &ca_data,
            IsHeard,
        ),
        case("a server's authority", loopback_cert(Some(ca)), &|_| ca_data(&ca.pem()), IsHeard),
        case("several", loopback_cert(None), &|pem| ca_data(&format!("{other}{pem}")), IsHeard),
        case("another certificate", loopback_cert(None), &|_| ca_data(&other), Untrusted),
        case(
            "another of its authority",
            loopback_cert(Some(ca)),
            &|_| ca_data(&sibling),
            Untrusted,
        ),
        case(
            "one that has run out",
            CertifiedKey::new("127.0.0.1", 2020, None),
            &ca_data,
            Untrusted,
        ),
        case("one for another name", named(), &ca_data, Untrusted),
        case(
            "one for the name that is asked for",
            named(),
            &|pem| format!("tls-server-name: gate.plant, {}", ca_data(pem)),
            IsHeard,
        ),
        case(
            "one for another name than is asked for",
            loopback_cert(None),
            &|pem| format!("tls-server-name: gate.plant, {}", ca_data(pem)),
            Untrusted,
        ),
        case(
            "whoever it is",
            loopback_cert(None),
            &|_| "insecure-skip-tls-verify: true".into(),
            IsHeard,
        ),
        case(
            "what is left empty",
            loopback_cert(None),
            &|pem| {
                let empty = r#"certificate-authority: "", tls-server-name: "", proxy-url: """#;
                format!("{empty}, {}", ca_data(pem))
            },
            IsHeard,
        ),
    ]
}

/// Cases for client authentication and impersonation.
fn user_cases(ca: &Authority, folder: &Path) -> Vec<Case> {
    let write = |name: &str, text: &str| {
        fs::write(folder.join(name), text).expect("written");
    };
    let client = CertifiedKey::new("ana", 2999, Some(ca));
    let (certificate, key) = (client.certificate.pem(), client.key.serialize_pem());
    write("token", "from-a-file\n");
    write("client.pem", &certificate);
    write("client.key", &key);
    let by_data = format!(
        "client-certificate-data: {}, client-key-data: {}",
        STANDARD.encode(&certificate),
        STANDARD.encode(&key)
    );
    let status = serde_json::json!({ "clientCertificateData": certificate, "clientKeyData": key });
    let answers_token = credential_plugin(folder, "token.sh", r#"{"token": "from-a-program"}"#);
    let answers_certificate = credential_plugin(folder, "certificate.sh", &status.to_string());
    let proxy = |name, value: &str| vec![(name, value.to_owned())];
    let case = |description, user: &str, variables| {
        let server_cert = CertifiedKey::new("127.0.0.1", 2999, None);
        let cluster = ca_data(&server_cert.certificate.pem());
        Case {
            description,
            server_cert,
            cluster,
            user: user.to_owned(),
            variables,
            verdict: IsHeard,
        }
    };
    let refused =
        |description, user: &str| Case { verdict: Refused, ..case(description, user, vec![]) };
    let full_impersonation = |name: &str| {
        let more = r#"{team: [one, two], "example.org/part%": [three]}"#;
        format!("token: abc, as: {name}, as-uid: u-1, as-groups: [one], as-user-extra: {more}")
    };
    vec![
        case("a token", "token: abc", vec![]),
        case("a token file", "tokenFile: token", vec![]),
        case("a token file beside a token", "tokenFile: token, token: abc", vec![]),
        case("a token beside a file that is not there", "tokenFile: none, token: abc", vec![]),
        case("a name and a password", "username: ana, password: abc", vec![]),
        case("a certificate", &by_data, vec![]),
        case("files of one", "client-certificate: client.pem, client-key: client.key", vec![]),
        case("a program's token", &answers_token, vec![]),
        case("a program's certificate", &answers_certificate, vec![]),
        case("a program beside a token", &format!("token: abc, {answers_token}"), vec![]),
        case("a program beside a certificate", &format!("{by_data}, {answers_token}"), vec![]),
        case("somebody else", "token: abc, as: ben", vec![]),
        case("somebody else, in groups", "token: abc, as: ben, as-groups: [one, two]", vec![]),
        case("all of somebody else", &full_impersonation("ben"), vec![]),
        refused("an id of nobody", r#"token: abc, as: "", as-uid: u-1"#),
        refused("groups of nobody", "token: abc, as-groups: [one]"),
        refused("more of nobody", "token: abc, as-user-extra: {team: [one]}"),
        case("empty members", r#"token: abc, client-certificate: "", username: """#, vec![]),
        case("a proxy that is not for this machine", "token: abc", {
            proxy("HTTPS_PROXY", "http://127.0.0.1:9")
        }),
        case("files of which one says nothing and one is not there", "token: abc", {
            let paths = ["not-there", "empty", "config"].map(|name| folder.join(name));
            let paths = std::env::join_paths(paths).expect("the paths contain no colon");
            vec![("KUBECONFIG", paths.into_string().expect("text"))]
        }),
    ]
}

/// If a kubeconfig names no CA, the system's trust store applies. Only Linux reads that store from a file.
fn system_trust_case(folder: &Path) -> Option<Case> {
    let (server_cert, file) =
        (CertifiedKey::new("127.0.0.1", 2999, None), folder.join("machine.pem"));
    fs::write(&file, server_cert.certificate.pem()).expect("written");
    let case = Case {
        description: "a certificate that the machine trusts",
        server_cert,
        cluster: "insecure-skip-tls-verify: false".to_owned(),
        user: "token: abc".to_owned(),
        variables: vec![("SSL_CERT_FILE", file.display().to_string())],
        verdict: IsHeard,
    };
    cfg!(target_os = "linux").then_some(case)
}

/// Runs a command with the case's kubeconfig. Returns the verdict, the first request that the server received, and standard
/// error.
fn run_case(
    mut command: Command,
    gateway: &Gateway,
    case: &Case,
    folder: &Path,
) -> (Verdict, Option<RecordedRequest>, String) {
    for variable in CLEARED_VARIABLES {
        command.env_remove(variable);
    }
    command.env("KUBECONFIG", folder.join("config")).envs(case.variables.iter().cloned());
    let output: Output = command.output().expect("the binary starts");
    let (stderr, request) = (err(&output), gateway.requests().into_iter().next());
    let verdict = match (stderr.contains(DENIAL_MESSAGE), stderr.contains("certificate")) {
        (true, _) => IsHeard,
        (false, true) => Untrusted,
        (false, false) => Refused,
    };
    assert!(verdict != Refused || stderr.contains(" without "), "{}: {stderr}", case.description);
    assert_eq!(verdict == IsHeard, request.is_some(), "{}: {stderr}", case.description);
    (verdict, request, stderr)
}

#[test]
#[ignore = ".ci/run fast"]
fn kubeconfigs_behave_like_kubectl() {
    let (folder, ca) = (folder(), authority());
    let empty =
        "apiVersion: v1\nkind: Config\nclusters: null\ncontexts: null\ncurrent-context: \"\"\n";
    fs::write(folder.path().join("empty"), empty).expect("written");
    let cases = server_cases(&ca).into_iter().chain(user_cases(&ca, folder.path()));
    for case in cases.chain(system_trust_case(folder.path())) {
        let gateway = Gateway::open(&case.server_cert, &ca);
        let text = kubeconfig(&gateway.server, &format!("{{{}}}", case.user));
        let text =
            text.replace("cluster: {server", &format!("cluster: {{{}, server", case.cluster));
        fs::write(folder.path().join("config"), text).expect("written");
        let (verdict, request, stderr) =
            run_case(plan(folder.path()), &gateway, &case, folder.path());
        assert_eq!(verdict, case.verdict, "{}: {stderr}", case.description);
        let mut kubectl = Command::new("kubectl");
        kubectl.args(["get", "--raw", "/api"]).env("HOME", folder.path());
        let theirs = run_case(kubectl, &gateway, &case, folder.path());
        assert_eq!((verdict, request), (theirs.0, theirs.1), "{}: {}", case.description, theirs.2);
    }
}
