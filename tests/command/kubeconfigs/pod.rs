//! In a pod without a kubeconfig, tsinfra uses the service account's files, as kubectl does.
#![cfg(target_os = "linux")]

use std::fs;
use std::path::Path;
use std::process::Command;

use super::gateway::{CertifiedKey, DENIAL_MESSAGE, Gateway, authority};
use super::{CLEARED_VARIABLES, plan};
use crate::{err, folder};

const SERVICE_ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Wraps `command` in a private mount namespace that has the service account's files.
fn in_pod(folder: &Path, command: &Command) -> Command {
    let script = format!(
        "mount -t tmpfs none \"$(readlink -f /var/run)\" && mkdir -p {SERVICE_ACCOUNT_DIR} && cp \"$0\"/* {SERVICE_ACCOUNT_DIR}/ && exec \"$@\""
    );
    let mut in_pod = Command::new("unshare");
    in_pod.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(folder.join("account"));
    in_pod.arg(command.get_program()).args(command.get_args()).current_dir(folder);
    for variable in CLEARED_VARIABLES {
        in_pod.env_remove(variable);
    }
    in_pod.env("HOME", folder).env("KUBECONFIG", folder.join("not-there")).env("COLUMNS", "500");
    in_pod
}

#[test]
#[ignore = ".ci/run fast"]
fn service_account_replaces_kubeconfig() {
    let (folder, ca) = (folder(), authority());
    let server_cert = CertifiedKey::new("127.0.0.1", 2999, Some(&ca));
    let gateway = Gateway::open(&server_cert, &ca);
    let account = folder.path().join("account");
    fs::create_dir(&account).expect("created");
    for (name, text) in [("token", "of-a-pod\n"), ("namespace", "a"), ("ca.crt", &ca.pem())] {
        fs::write(account.join(name), text).expect("written");
    }
    let can_mount =
        in_pod(folder.path(), &Command::new("true")).status().is_ok_and(|it| it.success());
    assert!(can_mount, "this test needs user and mount namespaces");
    let port = gateway.server.rsplit(':').next().expect("a port").to_owned();
    let mut kubectl = Command::new("kubectl");
    kubectl.args(["get", "--raw", "/api"]);
    let mut first = None;
    for command in [plan(folder.path()), kubectl] {
        let mut command = in_pod(folder.path(), &command);
        command.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", &port);
        let output = command.output().expect("the process starts");
        assert!(err(&output).contains(DENIAL_MESSAGE), "{command:?}: {}", err(&output));
        let request = gateway.requests().into_iter().next();
        assert_eq!(*first.get_or_insert_with(|| request.clone()), request);
        let headers = request.expect("a request").headers;
        assert!(headers.contains("authorization: Bearer of-a-pod"), "{headers:?}");
    }
}
