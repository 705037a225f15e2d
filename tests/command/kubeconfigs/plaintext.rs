//! Credentials are never sent to a server without TLS, such as `kubectl proxy`.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::gateway::{CertifiedKey, authority};
use super::{CLEARED_VARIABLES, credential_plugin, kubeconfig, plan};
use crate::{err, folder};

/// Starts a server that rejects every request. Returns its address and a channel of the request heads.
fn server() -> (String, Receiver<String>) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut head = Vec::new();
            let mut byte = [0];
            while !head.ends_with(b"\r\n\r\n") && stream.read_exact(&mut byte).is_ok() {
                head.push(byte[0]);
            }
            // The client can exit as soon as it has the response.
            let _ = sender.send(String::from_utf8_lossy(&head).to_ascii_lowercase());
            let end = "connection: close\r\ncontent-length: 2\r\n\r\n{}";
            let _ = write!(stream, "HTTP/1.1 403 Forbidden\r\n{end}");
        }
    });
    (address, requests)
}

/// The authorization and impersonation headers.
fn identity_headers(head: &str) -> BTreeSet<String> {
    let is_identity_header =
        |line: &&str| line.starts_with("authorization") || line.starts_with("impersonate");
    head.lines().filter(is_identity_header).map(str::to_owned).collect()
}

#[test]
fn credentials_are_not_sent_in_plaintext() {
    assert_sends_no_credentials(plan);
}

#[test]
#[ignore = ".ci/run fast"]
fn kubectl_sends_the_same_headers() {
    assert_sends_no_credentials(|folder| {
        let mut kubectl = Command::new("kubectl");
        kubectl.args(["get", "--raw", "/api"]).env("HOME", folder);
        kubectl.env("KUBECONFIG", folder.join("config"));
        for variable in CLEARED_VARIABLES {
            kubectl.env_remove(variable);
        }
        kubectl
    });
}

fn assert_sends_no_credentials(client_command: fn(&Path) -> Command) {
    let (folder, ca) = (folder(), authority());
    let client = CertifiedKey::new("ana", 2999, Some(&ca));
    let certificate = format!(
        "client-certificate-data: {}, client-key-data: {}",
        STANDARD.encode(client.certificate.pem()),
        STANDARD.encode(client.key.serialize_pem())
    );
    fs::write(folder.path().join("token"), "swordfish").expect("written");
    let program = credential_plugin(folder.path(), "program.sh", "{}");
    let ran = folder.path().join("ran");
    fs::write(folder.path().join("program.sh"), format!("touch '{}'", ran.display()))
        .expect("written");
    let (address, requests) = server();
    for user in [
        "token: swordfish",
        "tokenFile: token",
        "tokenFile: not-there",
        "username: ana, password: swordfish",
        &certificate,
        &program,
    ] {
        for scheme in ["", "http://", "HTTP://"] {
            let user = format!("{{as: ben, as-groups: [one], {user}}}");
            let text = kubeconfig(&format!("{scheme}{address}"), &user);
            fs::write(folder.path().join("config"), text).expect("written");
            let output = client_command(folder.path()).output().expect("the binary starts");
            let heads: Vec<String> = requests.try_iter().collect();
            assert!(!heads.is_empty(), "{user}: {}", err(&output));
            let expected = ["impersonate-group: one", "impersonate-user: ben"];
            for head in &heads {
                assert!(identity_headers(head).iter().eq(&expected), "{user}: {head}");
            }
        }
    }
    assert!(!ran.exists(), "the credential plugin ran unnecessarily");
}
