//! IoTConsensus, IoTDB's default protocol for data regions: it acknowledges a write first and
//! replicates it afterwards.
//!
//! The gauges are those of `IoTConsensusServerMetrics` and `LogDispatcherThreadMetrics` in
//! apache/iotdb. They were recorded from 2.0.1-beta.

pub mod counts;

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, Durability};
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{LagSource, Replication, ResponseError, Setting, Topology, host};
use crate::iotdb::{Iotdb, repair};
use crate::replication::comparison::{ComparisonStatements, ReplicaCounts};
use crate::replication::{StreamProgress, Streams};
use crate::statement::{Answer, Recipient, Statement};
use crate::topology::strip_port;

/// The setting that chooses when the write-ahead log (WAL) is written to disk.
pub const WAL_MODE: &str = "wal_mode";
/// The setting that lists the metric reporters of a DataNode.
pub const REPORTERS: &str = "dn_metric_reporter_list";
/// The setting for the port of the Prometheus reporter. The server's default is 9091, and the
/// shipped file sets 9092.
pub const REPORTER_PORT: &str = "dn_metric_prometheus_reporter_port";
/// The port for a DataNode's Prometheus metrics, unless the stack sets a different port.
pub const METRICS_PORT: u16 = 9092;
/// The setting for the size at which a WAL file is closed.
pub const WAL_FILE_SIZE: &str = "wal_file_size_threshold_in_byte";

const WAL_FILE_SIZE_DEFAULT: &str = "31457280";
/// The setting that selects the consensus protocol of data regions.
pub(super) const PROTOCOL: &str = "data_region_consensus_protocol_class";

pub(super) fn is_ratis(protocol: &str) -> bool {
    protocol.ends_with("RatisConsensus")
}

/// Returns the replication settings that a DataNode gets unless the stack overrides them.
pub(super) fn defaults(durability: Option<Durability>) -> Vec<(&'static str, String)> {
    let mut settings =
        vec![(REPORTERS, "PROMETHEUS".to_owned()), (REPORTER_PORT, METRICS_PORT.to_string())];
    // ASYNC is the server's default. It is not written, so that declaring it restarts no existing
    // member.
    if durability != Some(Durability::Async) {
        settings.push((WAL_MODE, "SYNC".to_owned()));
    }
    settings
}

impl Replication for Iotdb {
    fn durability(&self, setting: Setting<'_>) -> Durability {
        match setting(WAL_MODE).map(str::trim) {
            Some("SYNC") => Durability::Sync,
            _ => Durability::Async,
        }
    }

    fn lag_source(&self, setting: Setting<'_>) -> LagSource {
        let protocol = setting(PROTOCOL).unwrap_or("IoTConsensus");
        if is_ratis(protocol) || protocol.ends_with("SimpleConsensus") {
            return LagSource::Synchronous;
        }
        let reporters = setting(REPORTERS).unwrap_or_default();
        // IoTConsensusV2 and the levels below IMPORTANT do not have these gauges.
        let has_gauges = protocol.ends_with("IoTConsensus")
            && reporters.split(',').any(|reporter| reporter.trim() == "PROMETHEUS")
            && !matches!(setting("dn_metric_level"), Some("OFF" | "CORE"))
            && setting("metric_prometheus_reporter_username").is_none_or(str::is_empty);
        let port = setting(REPORTER_PORT).and_then(|port| port.trim().parse().ok());
        port.filter(|_| has_gauges).map_or(LagSource::Unmetered, LagSource::Metrics)
    }

    fn read_metrics(&self, page: &str) -> Streams {
        let mut written = BTreeMap::new();
        let mut peers: BTreeMap<(i64, String), [Option<u64>; 2]> = BTreeMap::new();
        for Gauge { name, region, kind, value } in page.lines().filter_map(Gauge::parse) {
            let peer =
                name.strip_prefix("logDispatcher-").map(|endpoint| strip_port(endpoint).to_owned());
            match (kind, peer) {
                ("searchIndex", None) => {
                    written.insert(region, value);
                }
                ("currentSyncIndex", Some(peer)) => {
                    peers.entry((region, peer)).or_default()[0] = Some(value);
                }
                ("pipelineNum", Some(peer)) => {
                    peers.entry((region, peer)).or_default()[1] = Some(value);
                }
                _ => {}
            }
        }
        let streams = peers.into_iter().filter_map(|(key, [copied, batches])| {
            let (written, is_sending) = (*written.get(&key.0)?, batches? > 0);
            Some((key, StreamProgress { written, copied: copied?, is_sending, is_stalled: false }))
        });
        streams.collect()
    }

    /// Clears a stall in which a sender waits for the open WAL file to close
    /// (https://github.com/apache/iotdb/pull/17628). Continuous writes keep the file open, and
    /// `FLUSH` does not close it, so the size threshold is briefly set to one byte.
    ///
    /// With `member`, the statement names that DataNode's ID and runs locally, so it works while
    /// other members are down.
    fn clear_stall(
        &self,
        settings: &BTreeMap<String, String>,
        member: Option<&str>,
    ) -> [DatabaseChange; 2] {
        let configured =
            settings.get(WAL_FILE_SIZE).and_then(|size| size.trim().parse::<u64>().ok());
        let configured =
            configured.map_or(WAL_FILE_SIZE_DEFAULT.to_owned(), |bytes| bytes.to_string());
        let change = |name: &str, title: &str, reason: &str, bytes: &str| {
            let text = format!("SET CONFIGURATION \"{WAL_FILE_SIZE}\"=\"{bytes}\"");
            let (title, statement) = match member {
                None => (format!("{title}: `{text}`"), Statement::change(text)),
                Some(address) => (
                    format!("{title} on {}: `{text}`", host(address)),
                    Statement {
                        recipient: Recipient::Subject,
                        ..Statement::change(format!("{text} ON ")).member_id(address)
                    },
                ),
            };
            DatabaseChange {
                name: name.to_owned(),
                title,
                reason: reason.to_owned(),
                member: member.map(str::to_owned),
                statement: Some(statement),
                condition: DatabaseCondition::Unobservable,
            }
        };
        [
            change(
                "wal/roll",
                "clear stalled replication by closing the open WAL files",
                "a sender is waiting for its open WAL file to be closed",
                "1",
            ),
            change(
                "wal/reset",
                "restore the WAL file size threshold",
                "the threshold was lowered to clear stalled replication",
                &configured,
            ),
        ]
    }

    fn comparison(&self, group: i64, database: &str) -> ComparisonStatements {
        counts::statements(group, database)
    }

    fn read_counts(&self, response: &Answer) -> Result<ReplicaCounts, ResponseError> {
        counts::read(response)
    }

    fn expires_rows(&self, database: &str, response: &Answer) -> bool {
        counts::expires_rows(database, response)
    }

    fn repair(&self, topology: &Topology, members: &[&str]) -> Vec<DatabaseChange> {
        repair::changes(topology, members)
    }

    fn warnings(&self, cluster: &ClusterSpec) -> Vec<String> {
        if !cluster.settings.get(PROTOCOL).is_some_and(|protocol| is_ratis(protocol)) {
            return Vec::new();
        }
        let mut warnings = vec![
            "RatisConsensus for data regions risks data loss. In tests of IoTDB 2.0.1-beta, the \
             restarted replica was missing acknowledged rows after every graceful restart. \
             tsinfra cannot detect this loss. Use IoTConsensus for new clusters."
                .to_owned(),
        ];
        if cluster.data_replication == 2 {
            warnings.push(
                "every DataNode restart causes downtime for that DataNode's regions, because \
                 RatisConsensus needs a quorum and `data_replication` is 2."
                    .to_owned(),
            );
        }
        warnings
    }
}

/// One sample of the `iot_consensus` metric on a DataNode's Prometheus page.
struct Gauge<'a> {
    name: &'a str,
    region: i64,
    kind: &'a str,
    value: u64,
}

impl<'a> Gauge<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (labels, value) = line.strip_prefix("iot_consensus{")?.rsplit_once('}')?;
        let label = |name: &str| {
            let mut pairs = labels.split(',').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| value.trim_matches('"'))
        };
        let region = label("region")?.strip_prefix("DataRegion[")?.strip_suffix(']')?;
        // Java prints a double: `2531.0`, and from ten million on `1.2345678E7`.
        let value: f64 = value
            .trim()
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite() && *number >= 0.0)?;
        let (name, kind) = (label("name")?, label("type")?);
        Some(Self { name, region: region.parse().ok()?, kind, value: value as u64 })
    }
}
