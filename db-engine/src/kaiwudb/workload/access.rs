//! KaiwuDB's client protocols: the PostgreSQL wire protocol and the Admin UI.

use super::{HTTP_PORT, PORT};
use crate::cluster::ClientProtocol;
use crate::engine::{ClientAccess, ClientEndpoint};
use crate::kaiwudb::Kaiwudb;
use crate::workload::Port;

impl ClientAccess for Kaiwudb {
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)] {
        &[
            (ClientProtocol::Native, Port { name: "client", number: PORT }),
            (ClientProtocol::Ui, Port { name: "http", number: HTTP_PORT }),
        ]
    }

    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String> {
        let ClientEndpoint { host, port, user, .. } = to;
        // The certificates do not name the nodes or the load balancer.
        let mode = if to.is_inside { "verify-full" } else { "verify-ca" };
        let tls = to.certificates.map_or_else(
            || "sslmode=disable".to_owned(),
            |dir| {
                format!(
                    "sslmode={mode} sslrootcert={dir}/ca.crt sslcert={dir}/client.root.crt sslkey={dir}/client.root.key"
                )
            },
        );
        (protocol == ClientProtocol::Native)
            .then(|| format!("psql \"host={host} port={port} user={user} dbname=defaultdb {tls}\""))
    }
}
