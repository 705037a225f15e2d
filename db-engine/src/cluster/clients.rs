//! The protocols that clients use to reach a cluster.

use serde::{Deserialize, Serialize};

/// A protocol that `expose.ports` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientProtocol {
    /// The protocol of the database's own drivers and shell.
    Native,
    Rest,
    Mqtt,
    /// The web console.
    Ui,
}

impl ClientProtocol {
    pub const ALL: [Self; 4] = [Self::Native, Self::Rest, Self::Mqtt, Self::Ui];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Rest => "rest",
            Self::Mqtt => "mqtt",
            Self::Ui => "ui",
        }
    }
}

/// The client access that members must be configured for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSpec {
    /// The protocols that the stack selects. Empty if the stack uses the engine's default ports.
    pub protocols: Vec<ClientProtocol>,
    /// Whether the stack replaces the vendor's default password.
    pub has_credentials: bool,
}
