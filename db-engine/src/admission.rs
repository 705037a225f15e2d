//! Simulates the checks by which a cluster rejects a member whose settings or TLS mode differ.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::Role;
use crate::engine::{Engine, SettingScope};
use crate::process::{DatabaseProcess, ProcessKind};

/// The values that these settings have if a container does not set them. Any other unset value
/// matches every value.
const DEFAULTS: [(&str, &str); 4] = [
    ("timestamp_precision", "ms"),
    ("charset", "UTF-8"),
    ("timezone", "UTC"),
    ("statusInterval", "1"),
];

/// The argument with which a KaiwuDB node starts without certificates.
const INSECURE_ARGUMENT: &str = "--insecure";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    /// The cluster-wide settings of the first member.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    settings: BTreeMap<String, String>,
    /// Whether each running KaiwuDB node is insecure, by address. The data does not store the mode.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    insecure: BTreeMap<String, bool>,
}

impl Admission {
    /// Returns whether the cluster accepts a starting process.
    pub(crate) fn admit(&mut self, engine: &dyn Engine, process: &DatabaseProcess) -> bool {
        match process.kind {
            ProcessKind::ConfigNode | ProcessKind::Dnode => self.has_same_settings(engine, process),
            // A DataNode takes these settings from the ConfigNodes.
            ProcessKind::DataNode => true,
            ProcessKind::Node(_) => self.has_same_tls_mode(process),
        }
    }

    pub(crate) fn note_exit(&mut self, address: &str) {
        self.insecure.remove(address);
    }

    fn has_same_settings(&mut self, engine: &dyn Engine, process: &DatabaseProcess) -> bool {
        let variables = process.env.iter().map(|(name, value)| (name.as_str(), value.as_str()));

        let mut values = BTreeMap::new();
        for setting in engine.info().fixed_settings {
            let name = setting.name.as_str();
            if setting.scope != SettingScope::Cluster || !engine.is_read_by(name, Role::Control) {
                continue;
            }

            let default =
                DEFAULTS.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
            // Without the setting, a dnode uses the time zone of its container.
            let inherited = process.env.get("TZ").filter(|_| name == "timezone");
            let own = setting.value_in(variables.clone()).or(inherited.map(String::as_str));
            let Some(value) = own.or(default) else { continue };
            if self.settings.get(name).is_some_and(|first| first != value) {
                return false;
            }
            values.insert(name.to_owned(), value.to_owned());
        }

        self.settings.extend(values);
        true
    }

    fn has_same_tls_mode(&mut self, process: &DatabaseProcess) -> bool {
        let mut words = process.arguments.iter().flat_map(|argument| argument.split_whitespace());
        let is_insecure = words.any(|word| word == INSECURE_ARGUMENT);

        self.insecure.remove(&process.address);
        if self.insecure.values().next().is_some_and(|running| *running != is_insecure) {
            return false;
        }
        self.insecure.insert(process.address.clone(), is_insecure);
        true
    }
}
