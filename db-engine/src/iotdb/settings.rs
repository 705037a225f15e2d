//! Validation of IoTDB settings, including the immutable ones and those that tsinfra manages.

mod online;

use std::collections::BTreeMap;

use crate::cluster::Role;
use crate::engine::{
    DiskReserve, EngineSettings, InvalidSetting, ReserveSize, SettingProblem, Unsupported,
};
use crate::engine::{FixedSetting, SettingName, SettingScope, SettingSpelling};
use crate::iotdb::Iotdb;
use crate::iotdb::workload::tls;
use crate::statement::Statement;

/// The names of the settings that 2.0.1-beta reads (`IoTDBDescriptor`, `ConfigNodeDescriptor`,
/// `CommonDescriptor` and `TSFileDescriptor` in the jars on Maven Central), and those in
/// `iotdb-system.properties.template` of 2.0.12.
///
/// The second word is the process whose value counts: `confignode`, `datanode`, `both` or
/// `none`. It follows the configuration classes in the jars of 2.0.12, or in those of 2.0.1-beta for
/// a name that 2.0.12 lacks. DataNodes replace some of
/// their values with the ConfigNodes' (`loadGlobalConfig` in the descriptors).
/// A change needs a restart, unless the setting is in [`FIXED`] or in [`online`].
pub const KNOWN: &str = include_str!("settings.txt");

fn reader(setting: &str) -> Option<&'static str> {
    KNOWN.lines().find_map(|line| line.strip_prefix(setting)?.strip_prefix(' '))
}

impl EngineSettings for Iotdb {
    /// The names are from TimechoDB's manual. Apache IoTDB does not support tiers, although its
    /// template lists `tier_ttl_in_ms` (<https://github.com/apache/iotdb/issues/18500>).
    fn enterprise_feature(&self, setting: &str, _edition: Option<&str>) -> Option<&'static str> {
        let of_tiers =
            ["tier_ttl_in_ms", "dn_default_space_usage_thresholds", "dn_tier_full_policy"];
        if of_tiers.contains(&setting) {
            Some("tiered storage")
        } else {
            setting.starts_with("object_storage_").then_some("object storage")
        }
    }

    fn check_setting_effect(&self, setting: &str, _value: &str) -> Option<SettingProblem> {
        (reader(setting) == Some("none")).then(|| {
            SettingProblem::Doubtful(Unsupported::new(
                format!(
                    "IoTDB's template lists `{setting}`, but no ConfigNode or DataNode reads it"
                ),
                "remove the setting",
            ))
        })
    }

    fn check_setting_name(&self, setting: &str) -> Result<(), InvalidSetting> {
        check_setting_name(setting)
    }

    fn is_read_by(&self, setting: &str, role: Role) -> bool {
        match reader(setting) {
            Some("confignode") => role == Role::Control,
            Some("datanode") => role != Role::Control,
            _ => true,
        }
    }

    fn is_newly_fixed(&self, setting: &str) -> bool {
        ["schema_engine_mode", "tag_attribute_total_size"].contains(&setting)
            || setting.starts_with("iotdb_server_encrypt_decrypt_provider")
    }

    fn is_online_setting(&self, version: &str, variable: &str, value: &str) -> bool {
        online::is_online(version, variable, value)
    }

    fn online_statement(
        &self,
        values: &BTreeMap<String, String>,
        member_id: i64,
    ) -> Option<Statement> {
        Some(online::statement(values, member_id))
    }

    fn check_setting_value(&self, setting: &str, value: &str) -> Result<(), InvalidSetting> {
        check_rpc_address(setting, value)?;
        check_startup_value(setting, value)?;
        check_persistent_dir(setting, value)
    }

    fn disk_reserve(&self, settings: &BTreeMap<String, String>) -> Option<DiskReserve> {
        let setting = "disk_space_warning_threshold";
        let share = settings.get(setting).and_then(|value| value.parse().ok()).unwrap_or(0.05);
        Some(DiskReserve { setting, size: ReserveSize::Share(share) })
    }

    fn check_tls(&self, version: &str) -> Result<(), Unsupported> {
        tls::check_release(version)
    }

    fn settings_managed_by_tls(&self) -> &'static [&'static str] {
        &tls::CONFLICTING
    }
}

/// The address that a DataNode advertises to clients. Newer releases also bind the client port to
/// it.
pub const RPC_ADDRESS: &str = "dn_rpc_address";
/// The value of [`RPC_ADDRESS`] that binds all interfaces, including the loopback interface that
/// port forwarding uses.
pub const ALL_INTERFACES: &str = "0.0.0.0";
/// The value of [`RPC_ADDRESS`] that tsinfra replaces with each pod's own DNS name.
pub const POD_DNS_NAME: &str = "pod-dns-name";

/// Rejects a fixed host in `dn_rpc_address`, because all DataNodes of a pool would advertise the
/// same address.
fn check_rpc_address(setting: &str, value: &str) -> Result<(), InvalidSetting> {
    if setting != RPC_ADDRESS || [ALL_INTERFACES, POD_DNS_NAME].contains(&value) {
        return Ok(());
    }
    Err(InvalidSetting::new(format!(
        "use \"{ALL_INTERFACES}\" for port forwarding, or \"{POD_DNS_NAME}\" for client \
         redirection and subscriptions"
    )))
}

/// The consensus classes that exist in only one package (`ConsensusFactory` in apache/iotdb).
const CONSENSUS_CLASSES: [&str; 3] = [
    "org.apache.iotdb.consensus.ratis.RatisConsensus",
    "org.apache.iotdb.consensus.iot.IoTConsensus",
    "org.apache.iotdb.consensus.simple.SimpleConsensus",
];

/// Rejects a value with which no member can start. A fixed setting could not even be corrected.
/// Other editions have more consensus classes, so only a misspelling of a known one is rejected.
fn check_startup_value(setting: &str, value: &str) -> Result<(), InvalidSetting> {
    let value = value.trim();
    let rule = match setting {
        "timestamp_precision" if !["ms", "us", "ns"].contains(&value) => {
            Some("use \"ms\", \"us\" or \"ns\"")
        }
        "wal_mode" if !["SYNC", "ASYNC", "DISABLE"].contains(&value.to_uppercase().as_str()) => {
            Some("use \"SYNC\", \"ASYNC\" or \"DISABLE\"")
        }
        "schema_engine_mode" if !["Memory", "PBTree"].contains(&value) => {
            Some("use \"Memory\" or \"PBTree\"")
        }
        "series_slot_num" | "tag_attribute_total_size"
            if !matches!(value.parse::<i32>(), Ok(1..)) =>
        {
            Some("use a whole number from 1 to 2147483647")
        }
        "time_partition_interval" if !matches!(value.parse::<i64>(), Ok(1..)) => {
            Some("use a positive number of milliseconds, without a unit")
        }
        "time_partition_origin" if value.parse::<i64>().is_err() => {
            Some("use a number of milliseconds since 1970, without a unit")
        }
        "series_partition_executor_class" | "iotdb_server_encrypt_decrypt_provider"
            if !value.contains('.') =>
        {
            Some("use the name of a Java class, with its package")
        }
        _ => None,
    };
    if let Some(rule) = rule {
        return Err(InvalidSetting::new(rule));
    }
    if !setting.ends_with("_consensus_protocol_class") {
        return Ok(());
    }
    let short_name = |class: &str| class.rsplit('.').next().map(str::to_lowercase);
    match CONSENSUS_CLASSES.into_iter().find(|class| short_name(class) == short_name(value)) {
        Some(class) if class != value => Err(InvalidSetting::new(format!("use \"{class}\""))),
        _ => Ok(()),
    }
}

const PERSISTENT_DIRS: [&str; 8] = [
    "cn_system_dir",
    "cn_consensus_dir",
    "cn_pipe_receiver_file_dir",
    "dn_system_dir",
    "dn_data_dirs",
    "dn_consensus_dir",
    "dn_wal_dirs",
    "dn_pipe_receiver_file_dirs",
];

/// Checks that a directory setting points into the data volume at `/iotdb/data`. Files elsewhere
/// are lost with the container. Relative paths resolve against `/iotdb`.
///
/// # Errors
/// A message with the fix.
pub fn check_persistent_dir(setting: &str, value: &str) -> Result<(), InvalidSetting> {
    let is_inside = |dir: &str| {
        let relative = dir.trim().strip_prefix("/iotdb/").unwrap_or(dir.trim());
        // TimechoDB's last tier can be object storage instead of a directory.
        relative == "OBJECT_STORAGE"
            || relative.split('/').next() == Some("data")
                && !relative.split('/').any(|part| part == "..")
    };
    if !PERSISTENT_DIRS.contains(&setting) || value.split([',', ';']).all(is_inside) {
        return Ok(());
    }
    Err(InvalidSetting::new(
        "remove this setting. A directory outside the volume at /iotdb/data causes data loss at \
         the next restart",
    ))
}

/// The settings that cannot change after bootstrap, each with the reason.
///
/// Sources: the System-Config-Manual of apache/iotdb-docs at ec936229 ("effective mode: only
/// allowed to be modified in the first start up"), and runs of 2.0.1-beta. The template also marks
/// `dn_session_timeout_threshold`, `tag_attribute_flush_interval` and `pipe_lib_dir` as
/// `first_start`, but they determine no format of stored data.
pub const FIXED: &[FixedSetting] = &[
    cluster_wide(
        "cluster_name",
        "members keep their original cluster name and may fail to start with a different one",
    ),
    cluster_wide(
        "schema_replication_factor",
        "existing databases keep their replication factor, so a change would apply only to new \
         databases",
    ),
    cluster_wide(
        "data_replication_factor",
        "existing databases keep their replication factor, so a change would apply only to new \
         databases",
    ),
    cluster_wide(
        "config_node_consensus_protocol_class",
        "ConfigNodes cannot read metadata written by a different protocol",
    ),
    cluster_wide(
        "schema_region_consensus_protocol_class",
        "schema regions cannot be converted to a different protocol",
    ),
    cluster_wide(
        "data_region_consensus_protocol_class",
        "data regions cannot be converted to a different protocol",
    ),
    cluster_wide(
        "series_slot_num",
        "series are permanently assigned to slots, so IoTDB would no longer find existing series",
    ),
    cluster_wide(
        "series_partition_executor_class",
        "this class assigns series to slots, so IoTDB would no longer find existing series",
    ),
    cluster_wide(
        "time_partition_origin",
        "existing time partitions are aligned to the original origin",
    ),
    cluster_wide("time_partition_interval", "existing time partitions use the original interval"),
    cluster_wide("timestamp_precision", "existing timestamps would be read in the wrong unit"),
    cluster_wide(
        "schema_engine_mode",
        "the other engine cannot read the schema, so all series disappear or the DataNodes stop",
    ),
    cluster_wide(
        "tag_attribute_total_size",
        "existing tags and attributes are stored in blocks of this size",
    ),
    cluster_wide(
        "iotdb_server_encrypt_decrypt_provider",
        "existing passwords would no longer match",
    ),
    cluster_wide(
        "iotdb_server_encrypt_decrypt_provider_parameter",
        "existing passwords would no longer match",
    ),
    per_member("cn_internal_address", "members identify a ConfigNode by its registered address"),
    per_member("cn_internal_port", "members identify a ConfigNode by its registered port"),
    per_member("cn_consensus_port", "ConfigNodes identify their consensus peers by this port"),
    per_member("dn_internal_address", "members identify a DataNode by its registered address"),
    per_member("dn_internal_port", "members identify a DataNode by its registered port"),
    per_member("dn_mpp_data_exchange_port", "members identify a DataNode by its registered ports"),
    per_member(
        "dn_schema_region_consensus_port",
        "regions identify their consensus peers by this port",
    ),
    per_member(
        "dn_data_region_consensus_port",
        "regions identify their consensus peers by this port",
    ),
    per_member(
        "cn_system_dir",
        "a ConfigNode that starts with an empty directory loses its identity",
    ),
    per_member(
        "cn_consensus_dir",
        "a ConfigNode that starts with an empty directory loses the cluster metadata",
    ),
    per_member(
        "dn_system_dir",
        "a DataNode that starts with an empty directory loses its identity and its schema",
    ),
    per_member("dn_data_dirs", "existing data would be left behind in the old directories"),
    per_member("dn_wal_dirs", "unflushed writes would be left behind in the old directories"),
    per_member(
        "dn_consensus_dir",
        "a DataNode that starts with an empty directory loses its membership in all region groups",
    ),
];

const fn cluster_wide(name: &'static str, reason: &'static str) -> FixedSetting {
    FixedSetting { name: SettingName::new(name, SPELLING), scope: SettingScope::Cluster, reason }
}

const fn per_member(name: &'static str, reason: &'static str) -> FixedSetting {
    FixedSetting { scope: SettingScope::Member, ..cluster_wide(name, reason) }
}

pub const SPELLING: SettingSpelling = SettingSpelling::Exact;

/// The settings that tsinfra manages, each with a hint for a user who sets it.
pub const RESERVED: &[(&str, &str)] = &[
    (
        "cluster_name",
        "the value is the name of the [cluster.X] table, so rename that table instead",
    ),
    ("schema_replication_factor", "use `schema_replication` in [cluster.X.iotdb] instead"),
    ("data_replication_factor", "use `data_replication` in [cluster.X.iotdb] instead"),
    ("cn_internal_address", ADDRESS_HINT),
    ("cn_internal_port", PORT_HINT),
    ("cn_consensus_port", PORT_HINT),
    ("cn_seed_config_node", SEED_HINT),
    (
        "dn_rpc_port",
        "pods always listen on 6667, so set the client-facing port in [cluster.X.expose] instead",
    ),
    ("dn_internal_address", ADDRESS_HINT),
    ("dn_internal_port", PORT_HINT),
    ("dn_mpp_data_exchange_port", PORT_HINT),
    ("dn_schema_region_consensus_port", PORT_HINT),
    ("dn_data_region_consensus_port", PORT_HINT),
    ("dn_seed_config_node", SEED_HINT),
    ("enable_rest_service", REST_HINT),
    ("rest_service_port", REST_HINT),
    ("enable_https", "set `tls` in [cluster.X] instead"),
    ("IOTDB_JMX_OPTS", MEMORY_HINT),
    ("CONFIGNODE_JMX_OPTS", MEMORY_HINT),
    ("MEMORY_SIZE", MEMORY_HINT),
    ("MAX_HEAP_SIZE", MEMORY_HINT),
    ("max_heap", MEMORY_HINT),
    ("POD_NAME", "this variable holds the pod name, which is part of each member's address"),
];

const ADDRESS_HINT: &str = "addresses are derived from the stack, cluster and pool names";
const PORT_HINT: &str = "each pod has its own IP address, so the default port is always available";
const SEED_HINT: &str = "the seed node is the first member of the control pool";
const REST_HINT: &str = "tsinfra queries the cluster state through the REST service of each \
                         DataNode (HTTP, port 18080)";
const MEMORY_HINT: &str =
    "the heap and direct memory sizes are derived from the pool's `resources.memory`";

/// Checks that a setting's name has the lower-case form by which the IoTDB image recognizes
/// settings in its environment.
///
/// # Errors
/// The naming rule, with a suggestion if there is one.
pub fn check_setting_name(setting: &str) -> Result<(), InvalidSetting> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let is_valid = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(is_allowed)
    };
    if is_valid(setting) {
        return Ok(());
    }
    let rule =
        "the IoTDB image accepts only setting names that consist of `a` to `z`, `0` to `9` and `_`";
    let suggestion = setting.to_lowercase().replace(['-', '.', ' '], "_");
    if is_valid(&suggestion) {
        Err(InvalidSetting::new(format!("{rule}. Did you mean `{suggestion}`?")))
    } else {
        Err(InvalidSetting::new(rule))
    }
}
