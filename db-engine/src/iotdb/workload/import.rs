//! Reads the configuration of a ConfigNode or DataNode that another tool runs from the vendor's
//! image.

use std::collections::BTreeMap;

use super::{CLIENT_PORT, DATA_DIR, LOG_DIR, REST_PORT};
use crate::cluster::Role;
use crate::engine::{
    COPY_THE_DATA, EffectiveSetting, ForeignConfig, ForeignContainer, Import, ResponseError,
    Unsupported, check_fixed_port,
};
use crate::iotdb::Iotdb;
use crate::iotdb::queries::VARIABLES;
use crate::iotdb::settings::{ALL_INTERFACES, RESERVED, RPC_ADDRESS, check_persistent_dir};
use crate::rows::Rows;
use crate::statement::{Answer, Statement};

const PORT_SETTINGS: [(&str, u16); 6] = [
    ("cn_internal_port", 10710),
    ("cn_consensus_port", 10720),
    ("dn_internal_port", 10730),
    ("dn_mpp_data_exchange_port", 10740),
    ("dn_schema_region_consensus_port", 10750),
    ("dn_data_region_consensus_port", 10760),
];

/// The seed settings of releases before 1.2.2, which later releases still read.
const OLD_SEED_SETTINGS: [&str; 2] = ["cn_target_config_node_list", "dn_target_config_node_list"];

/// The variables that size the JVM. tsinfra derives the sizes from the memory limit.
const JVM_VARIABLES: [&str; 4] =
    ["IOTDB_JMX_OPTS", "CONFIGNODE_JMX_OPTS", "MEMORY_SIZE", "MAX_HEAP_SIZE"];

const RATIS: &str = "org.apache.iotdb.consensus.ratis.RatisConsensus";

/// The rows of `SHOW VARIABLES` that are fixed at bootstrap, each with its setting and the value in
/// tsinfra's pod template.
const EFFECTIVE: [(&str, &str, &str); 11] = [
    ("ClusterName", "cluster_name", ""),
    ("DataReplicationFactor", "data_replication_factor", ""),
    ("SchemaReplicationFactor", "schema_replication_factor", ""),
    ("ConfigNodeConsensusProtocolClass", "config_node_consensus_protocol_class", RATIS),
    ("SchemaRegionConsensusProtocolClass", "schema_region_consensus_protocol_class", RATIS),
    (
        "DataRegionConsensusProtocolClass",
        "data_region_consensus_protocol_class",
        "org.apache.iotdb.consensus.iot.IoTConsensus",
    ),
    ("TimePartitionOrigin", "time_partition_origin", "0"),
    ("TimePartitionInterval", "time_partition_interval", "604800000"),
    ("SeriesSlotNum", "series_slot_num", "1000"),
    (
        "SeriesSlotExecutorClass",
        "series_partition_executor_class",
        "org.apache.iotdb.commons.partition.executor.hash.BKDRHashExecutor",
    ),
    ("TimestampPrecision", "timestamp_precision", "ms"),
];

impl Import for Iotdb {
    fn read_container(
        &self,
        container: &ForeignContainer,
    ) -> Option<Result<ForeignConfig, Unsupported>> {
        let mut settings = BTreeMap::new();
        let files = container.files.iter().filter(|(path, _)| is_properties_file(path));
        settings.extend(files.clone().flat_map(|(_, text)| properties(text)));
        let variables = container.env.iter().filter(|(name, _)| is_setting_variable(name));
        settings.extend(variables.clone().map(|(name, value)| (name.clone(), value.clone())));
        let mentions = |word: &str| container.words.iter().any(|argument| argument.contains(word));
        let has = |setting: &str| settings.contains_key(setting);
        let roles = match (mentions("confignode"), mentions("datanode")) {
            (false, false) if container.image.ends_with("-confignode") => (true, false),
            (false, false) if container.image.ends_with("-datanode") => (false, true),
            (false, false) => (has("cn_internal_address"), has("dn_internal_address")),
            named => named,
        };
        if !container.has_engine_image && !has("cn_internal_address") && !has("dn_internal_address")
        {
            return None;
        }
        let role = match roles {
            (true, false) => Role::Control,
            (false, true) => Role::Mixed,
            _ => {
                let reason = "its pods do not run exactly one ConfigNode or one DataNode, as in a \
                              standalone installation";
                return Some(Err(Unsupported::new(reason, COPY_THE_DATA)));
            }
        };
        let mut config = ForeignConfig::new(role, self);
        config.understood.extend(files.chain(variables).map(|(name, _)| name.clone()));
        config.understood.extend(JVM_VARIABLES.map(str::to_owned));
        Some(read_settings(settings, &mut config).map(|()| config))
    }

    fn directories(&self) -> (&'static str, &'static str) {
        (DATA_DIR.mount_path, LOG_DIR)
    }

    fn query_port(&self) -> u16 {
        REST_PORT
    }

    fn query_service_setting(&self) -> Option<(&'static str, &'static str)> {
        Some(("enable_rest_service", "true"))
    }

    fn data_marker(&self, role: Role) -> &'static str {
        if role == Role::Control { "confignode/*" } else { "datanode/*" }
    }

    fn effective_settings_statement(&self) -> Option<Statement> {
        Some(Statement::read(VARIABLES.text))
    }

    fn read_effective_settings(
        &self,
        answer: &Answer,
    ) -> Result<Vec<EffectiveSetting>, ResponseError> {
        let rows = Rows::non_empty(VARIABLES, Some(answer))?;
        let reported: BTreeMap<&str, &str> =
            rows.strings("Variable")?.into_iter().zip(rows.strings("Value")?).collect();
        let settings = EFFECTIVE.iter().filter_map(|(variable, name, default)| {
            let value = *reported.get(variable)?;
            Some(EffectiveSetting { name, value: value.to_owned(), is_default: value == *default })
        });
        Ok(settings.collect())
    }

    fn cluster_name_setting(&self) -> Option<&'static str> {
        Some("cluster_name")
    }

    fn movable_ports(&self) -> &'static [u16] {
        &[10710, 10720, 10730, 10740, 10750, 10760]
    }
}

fn read_settings(
    mut settings: BTreeMap<String, String>,
    config: &mut ForeignConfig,
) -> Result<(), Unsupported> {
    let other_role = if config.role == Role::Control { "dn_" } else { "cn_" };
    settings.retain(|name, _| !name.starts_with(other_role));
    let value = |name: &str| settings.get(name).map(String::as_str);
    check_fixed_port("dn_rpc_port", value("dn_rpc_port"), CLIENT_PORT)?;
    if config.role != Role::Control {
        check_fixed_port("rest_service_port", value("rest_service_port"), REST_PORT)?;
    }
    for (name, default) in PORT_SETTINGS {
        let number = value(name).and_then(|port| port.trim().parse().ok());
        config.ports.extend(number.filter(|port| *port != default).map(|port| (default, port)));
    }
    if let Some((name, _)) = settings.iter().find(|(name, value)| {
        value.contains("OBJECT_STORAGE") || check_persistent_dir(name, value).is_err()
    }) {
        let reason = format!(
            "`{name}` stores data outside /iotdb/data, as with the storage tiers of the \
             enterprise edition"
        );
        return Err(Unsupported::new(reason, COPY_THE_DATA));
    }
    if ["enable_thrift_ssl", "enable_https", "enable_internal_ssl"]
        .iter()
        .any(|name| value(name) == Some("true"))
    {
        let help =
            "switch TLS off and import the cluster. Then switch TLS on with the stack's `tls` key";
        return Err(Unsupported::new("it serves TLS from its own key store", help));
    }
    // Any other value is the pod's name, which tsinfra also uses if the release then accepts port
    // forwarding.
    settings.retain(|name, value| name != RPC_ADDRESS || value == ALL_INTERFACES);
    settings.retain(|name, _| {
        !RESERVED.iter().any(|(reserved, _)| reserved == name)
            && !OLD_SEED_SETTINGS.contains(&name.as_str())
    });
    config.settings = settings;
    Ok(())
}

/// True if the image's entrypoint copies a variable into the configuration file.
fn is_setting_variable(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.chars().all(|character| {
            character.is_ascii_lowercase() || character.is_ascii_digit() || character == '_'
        })
}

fn is_properties_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    name.starts_with("iotdb-") && name.ends_with(".properties")
}

fn properties(text: &str) -> impl Iterator<Item = (String, String)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    lines
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()))
}
