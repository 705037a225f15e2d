//! The environment variables of a database container that a stack may not set directly.

use crate::cluster::EngineKind;

const SETTING: &str =
    "the variable is a database setting. Set it in `settings`, so that tsinfra can check it";
const MANAGED: &str =
    "remove the variable. tsinfra and the image's start scripts depend on its value";
const MEMORY: &str = "tsinfra derives the JVM's memory from the pool's `resources`. For other JVM \
                      options, set `JAVA_TOOL_OPTIONS`";

/// Returns advice for a user who sets the variable `name`, or `None` if the engine does not depend
/// on the variable. The variables of a pool's [`Workload`](super::Workload) are reserved too.
pub fn why_reserved(engine: EngineKind, name: &str) -> Option<&'static str> {
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(suffix));
    match engine {
        _ if name == "TZ" => Some("set the cluster's `timezone` instead"),
        _ if ["PATH", "POD_NAME", "POD_ZONE"].contains(&name) || starts_with(&["TSINFRA_"]) => {
            Some(MANAGED)
        }
        // The start script writes every lower-case variable into the configuration file.
        EngineKind::Iotdb if name.starts_with(|first: char| first.is_ascii_lowercase()) => {
            Some(SETTING)
        }
        EngineKind::Iotdb
            if ends_with(&["_JMX_OPTS", "_HEAP_MEMORY", "_HEAP_SIZE", "MEMORY_SIZE"]) =>
        {
            Some(MEMORY)
        }
        EngineKind::Iotdb => {
            starts_with(&["IOTDB_", "CONFIGNODE_", "DATANODE_"]).then_some(MANAGED)
        }
        EngineKind::Tdengine if starts_with(&["TAOS_ADAPTER_"]) => {
            starts_with(&["TAOS_ADAPTER_PORT", "TAOS_ADAPTER_SSL"]).then_some(MANAGED)
        }
        EngineKind::Tdengine => starts_with(&["TAOS_"]).then_some(SETTING),
        // The binary reads its flags from variables such as `KWBASE_INSECURE`.
        EngineKind::Kaiwudb(_) => {
            let is_own = starts_with(&["KWBASE_", "ZNBASE_", "COCKROACH_", "BINI_"]);
            let flags = ["_INSECURE", "_CERTS_DIR", "_HOST", "_PORT", "_URL", "_USER", "_LOCALITY"];
            (is_own && ends_with(&flags)).then_some(MANAGED)
        }
    }
}
