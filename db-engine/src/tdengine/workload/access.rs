//! TDengine's client protocols: REST and WebSocket through taosAdapter, and the native protocol of taosd.

use super::{REST_PORT, SERVER_PORT};
use crate::cluster::ClientProtocol;
use crate::engine::{ClientAccess, ClientEndpoint};
use crate::tdengine::Tdengine;
use crate::workload::Port;

impl ClientAccess for Tdengine {
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)] {
        &[
            (ClientProtocol::Rest, Port { name: "client", number: REST_PORT }),
            (ClientProtocol::Native, Port { name: "native", number: SERVER_PORT }),
        ]
    }

    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String> {
        let ClientEndpoint { host, port, user, password, .. } = to;
        match protocol {
            ClientProtocol::Rest => Some(format!(
                "curl -u {user}:{password} -d 'SHOW DATABASES' http://{host}:{port}/rest/sql"
            )),
            ClientProtocol::Native if to.is_inside => {
                Some(format!("taos -h {host} -P {port} -u {user} -p{password}"))
            }
            ClientProtocol::Native | ClientProtocol::Mqtt | ClientProtocol::Ui => None,
        }
    }

    fn outside_advice(&self, protocol: ClientProtocol) -> Option<&'static str> {
        (protocol == ClientProtocol::Native).then_some(
            "Clients outside Kubernetes must use REST or WebSocket (the `rest` port). The `native` port redirects \
             clients to the dnodes' DNS names, which resolve only inside Kubernetes.",
        )
    }
}
