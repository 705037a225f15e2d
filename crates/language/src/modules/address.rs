//! Evaluates `${cluster.NAME.address}`, `.host` and `.port` in a module's outputs.

use std::cell::Cell;

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use toml::de::DeValue;
use tsinfra_model::names;
use tsinfra_model::stack::addresses::object_name_for;

use super::tree::TomlNode;
use crate::lookalikes::fold_keyword;

/// The namespace and the DNS domain of a stack.
pub(super) struct StackLocation {
    namespace: String,
    domain: String,
}

impl StackLocation {
    /// Reads the location from the `[stack]` table. Invalid values are reported when that table is
    /// parsed.
    pub(super) fn read(stack: Option<&TomlNode<'_>>) -> Self {
        let text = |key: &str| stack?.get_ref().get(key)?.get_ref().as_str().map(str::to_owned);
        Self {
            namespace: text("namespace").or_else(|| text("name")).unwrap_or_default(),
            domain: text("cluster_domain").unwrap_or_else(|| "cluster.local".to_owned()),
        }
    }
}

/// The address of a cluster's client Service inside Kubernetes.
#[derive(Clone, Debug)]
pub(super) struct ClientAddress {
    pub(super) host: String,
    /// The port of the first exposed protocol.
    port: u16,
    /// Whether an expression has read the host.
    pub(super) is_used: Cell<bool>,
}

impl ClientAddress {
    /// Derives the address from a cluster's table. `name` includes the module prefix.
    pub(super) fn new(name: &str, cluster: &TomlNode<'_>, location: &StackLocation) -> Self {
        let word = |node: Option<&TomlNode<'_>>| Some(fold_keyword(node?.get_ref().as_str()?));
        let engine = word(cluster.get_ref().get("engine"));
        // `kwdb` is the only other valid name.
        let engine =
            EngineKind::ALL.into_iter().find(|kind| engine.as_deref() == Some(kind.as_str()));
        let offered =
            driver(engine.unwrap_or(EngineKind::Kaiwudb(Default::default()))).client_protocols();
        let ports =
            cluster.get_ref().get("expose").and_then(|expose| expose.get_ref().get("ports"));
        let first = word(ports.and_then(|ports| ports.get_ref().as_array()?.first()));
        let selected =
            offered.iter().find(|(protocol, _)| first.as_deref() == Some(protocol.as_str()));
        Self {
            host: names::client_host(&object_name_for(name), &location.namespace, &location.domain),
            port: selected.or(offered.first()).map_or(0, |(_, port)| port.number),
            is_used: Cell::new(false),
        }
    }

    /// Returns `address`, `host` or `port` as a string, or `None` for any other attribute.
    pub(super) fn attribute<'t>(&self, name: &str) -> Option<DeValue<'t>> {
        let text = match name {
            "address" => format!("{}:{}", self.host, self.port),
            "host" => self.host.clone(),
            "port" => self.port.to_string(),
            _ => return None,
        };
        self.is_used.set(self.is_used.get() || name != "port");
        Some(DeValue::String(text.into()))
    }
}
