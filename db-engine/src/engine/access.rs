//! How clients connect to a database: its protocols, their ports and a command for each.

use crate::cluster::ClientProtocol;
use crate::workload::Port;

pub trait ClientAccess {
    /// The protocols that clients can use, each with its container port. The first is the default
    /// for clients.
    fn client_protocols(&self) -> &'static [(ClientProtocol, Port)];

    /// The settings that members need to serve a protocol, with their values. The first setting
    /// switches the protocol on.
    fn protocol_settings(&self, _: ClientProtocol) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// A shell command that connects to the database. `None` if the protocol has no such command,
    /// or cannot work from there.
    fn client_command(&self, protocol: ClientProtocol, to: &ClientEndpoint<'_>) -> Option<String>;

    /// A shell command that converts the certificates in a directory into the format that the
    /// connection command needs.
    fn trust_store_command(&self, _dir: &str) -> Option<String> {
        None
    }

    /// What to enter at the client's prompts for that trust store, if the client has any.
    fn trust_store_prompts(&self, _version: &str, _dir: &str) -> Option<String> {
        None
    }

    /// What a client must change to use a protocol if it cannot resolve the members' DNS names, in
    /// full sentences.
    fn outside_advice(&self, _: ClientProtocol) -> Option<&'static str> {
        None
    }
}

/// The address and login for a connection command. Each string is a valid shell word.
#[derive(Clone, Copy, Debug)]
pub struct ClientEndpoint<'a> {
    pub version: &'a str,
    pub host: &'a str,
    pub port: u16,
    pub user: &'a str,
    pub password: &'a str,
    /// Whether the client runs inside Kubernetes, where the members' DNS names resolve.
    pub is_inside: bool,
    /// The directory with the cluster's certificates. `None` if the cluster does not use TLS.
    pub certificates: Option<&'a str>,
}
