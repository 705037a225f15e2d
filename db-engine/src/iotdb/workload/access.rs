//! IoTDB's client protocols: Thrift sessions, REST and MQTT.

use super::{CLIENT_PORT, REST_PORT};
use crate::cluster::{ClientProtocol, ClusterSpec, PoolSpec};
use crate::engine::{ClientAccess, ClientEndpoint};
use crate::iotdb::{Iotdb, releases};
use crate::workload::{EnvValue, Port, Workload};

const MQTT: Port = Port { name: "mqtt", number: 1883 };

/// `mqtt_host` defaults to the loopback address.
const MQTT_SETTINGS: [(&str, &str); 3] =
    [("enable_mqtt_service", "true"), ("mqtt_host", "0.0.0.0"), ("mqtt_port", "1883")];

/// The MQTT broker writes its sessions to `data` in the working directory (observed with
/// 2.0.1-beta). The vendor's image starts in `/iotdb/sbin`, which is read-only.
const MQTT_DIR: (&str, &str) = ("mqtt", "/iotdb/sbin/data");

/// The Java trust store for IoTDB's shell. It holds only the public CA certificate, so its password
/// is not a secret.
const TRUST_STORE: &str = "truststore.p12";
const TRUST_STORE_PASSWORD: &str = "changeit";

impl ClientAccess for Iotdb {
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)] {
        &[
            (ClientProtocol::Native, Port { name: "client", number: CLIENT_PORT }),
            (ClientProtocol::Rest, Port { name: "rest", number: REST_PORT }),
            (ClientProtocol::Mqtt, MQTT),
        ]
    }

    fn protocol_settings(
        &self,
        protocol: ClientProtocol,
    ) -> &'static [(&'static str, &'static str)] {
        if protocol == ClientProtocol::Mqtt { &MQTT_SETTINGS } else { &[] }
    }

    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String> {
        let ClientEndpoint { host, port, user, password, certificates, .. } = to;
        match protocol {
            ClientProtocol::Native => {
                let tls = certificates.map(|dir| {
                    if releases::for_version(to.version).prompts_for_trust_store {
                        return " -usessl true".to_owned();
                    }
                    format!(" -usessl true -ts {dir}/{TRUST_STORE} -tpw {TRUST_STORE_PASSWORD}")
                });
                Some(format!(
                    "start-cli.sh -h {host} -p {port} -u {user} -pw {password}{}",
                    tls.unwrap_or_default()
                ))
            }
            ClientProtocol::Rest => {
                let start = certificates
                    .map_or("http".to_owned(), |dir| format!("--cacert {dir}/ca.crt https"));
                let query = r#"-H 'Content-Type: application/json' -d '{"sql":"SHOW VERSION"}'"#;
                Some(format!(
                    "curl -u {user}:{password} {query} {start}://{host}:{port}/rest/v2/query"
                ))
            }
            ClientProtocol::Mqtt | ClientProtocol::Ui => None,
        }
    }

    fn trust_store_command(&self, dir: &str) -> Option<String> {
        // keytool does not replace the certificate of an earlier cluster.
        Some(format!(
            "rm -f {dir}/{TRUST_STORE} && keytool -importcert -noprompt -file {dir}/ca.crt -keystore {dir}/{TRUST_STORE} \
             -storepass {TRUST_STORE_PASSWORD}"
        ))
    }

    fn trust_store_prompts(&self, version: &str, dir: &str) -> Option<String> {
        let prompts = releases::for_version(version).prompts_for_trust_store;
        prompts.then(|| format!("{dir}/{TRUST_STORE}, and then {TRUST_STORE_PASSWORD}"))
    }

    fn outside_advice(&self, protocol: ClientProtocol) -> Option<&'static str> {
        (protocol == ClientProtocol::Native).then_some(
            "Sessions outside Kubernetes cannot reach the DataNodes' own addresses. Switch off \
             redirection and node discovery: `enable_redirection=False` in Python, \
             `enableRedirection(false)` and `enableAutoFetch(false)` in Java.",
        )
    }
}

/// Switches on the MQTT service in a pool that serves clients, if the stack exposes MQTT.
pub(in crate::iotdb) fn add_mqtt(workload: &mut Workload, cluster: &ClusterSpec, pool: &PoolSpec) {
    if !pool.role.serves_clients() || !cluster.clients.protocols.contains(&ClientProtocol::Mqtt) {
        return;
    }
    workload.ports.push(MQTT);
    workload.scratch_dirs.push(MQTT_DIR);
    for (name, value) in MQTT_SETTINGS {
        workload.env.retain(|(existing, _)| existing != name);
        workload.env.push((name.to_owned(), EnvValue::Text(value.to_owned())));
    }
}
