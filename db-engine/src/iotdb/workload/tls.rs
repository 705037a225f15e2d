//! TLS on a DataNode's client port and REST port.
//!
//! IoTDB reads only PKCS12 and JKS key stores (`AbstractThriftServiceThread` at 04b6fc19 and
//! `RestService` at 127ba235 of apache/iotdb), so the container command converts the Secret's PEM
//! files with `openssl`. The vendor's image has no compiler, but it has `openssl`: it is built on
//! `eclipse-temurin:17-jre-noble`
//! (`docker/src/main/Dockerfile-1.0.0-standalone` at 11a8a372), which installs `ca-certificates` (`17/jre/ubuntu/noble/Dockerfile`
//! of adoptium/containers at 0062d796), and that package depends on `openssl`.

use crate::engine::Unsupported;
use crate::iotdb::releases;
use crate::workload::{Probe, ProbeCheck};

/// The mount path of `tls.crt` and `tls.key`.
pub(super) const DIRECTORY: &str = "/iotdb/tls";

/// The settings that switch TLS on.
pub(super) const SETTINGS: [(&str, &str); 3] = [
    ("enable_thrift_ssl", "true"),
    ("enable_https", "true"),
    ("key_store_path", "/iotdb/conf/tls.p12"),
];

/// The settings that a cluster with `tls` must not set. `client_auth` would lock tsinfra out of the
/// REST service.
pub(crate) const CONFLICTING: [&str; 4] =
    ["enable_thrift_ssl", "key_store_path", "key_store_pwd", "client_auth"];

/// A script that builds the key store. It runs at every container start, so a restarted process
/// serves the Secret's current certificate. The password is random, and protects only a copy of the
/// key that is mounted in the same container.
pub(super) const BUILD_KEY_STORE: &str = r#"key_store_pwd=$(openssl rand -hex 16) && export key_store_pwd &&
  openssl pkcs12 -export -in /iotdb/tls/tls.crt -inkey /iotdb/tls/tls.key -passout env:key_store_pwd -out "$key_store_path" ||
  { echo 'tsinfra: cannot build the TLS key store. The image must contain openssl.' | tee /dev/termination-log; exit 1; }"#;

/// Checks that the container command can pass the key store's password to a release.
pub(crate) fn check_release(version: &str) -> Result<(), Unsupported> {
    if releases::for_version(version).has_single_config_file {
        return Ok(());
    }
    let first = releases::first_with(|row| row.has_single_config_file);
    Err(Unsupported::new(
        format!("`tls` requires IoTDB {first} or later"),
        "increase `version`, or remove `tls`",
    ))
}

/// Makes a probe check that `port` is listening, without connecting to it. IoTDB logs an error with
/// a stack trace for every connection that closes before the TLS handshake (observed on
/// 2.0.1-beta).
pub(super) fn probe(probe: Probe, port: u16) -> Probe {
    let listening = format!(":{port:04X} 0+:0000 0A");
    let command = ["grep", "-qsE", &listening, "/proc/net/tcp6", "/proc/net/tcp"];
    Probe { check: ProbeCheck::Exec(command.map(str::to_owned).into()), ..probe }
}
