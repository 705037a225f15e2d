//! The differences between KaiwuDB and related databases, as data. All of them derive from
//! CockroachDB.
//!
//! Dialect-specific binaries, tables and gRPC paths are named only here.

use std::sync::LazyLock;

use crate::cluster::KaiwudbVariant;
use crate::kaiwudb::releases::KaiwudbReleaseTable;
use crate::kaiwudb::rpc::GrpcPaths;
use crate::statement::QuerySpec;

/// Concatenates a statement, with the dialect's internal schema in place of each `~`.
macro_rules! about {
    ($schema:literal: $first:literal $(~ $rest:literal)+) => {
        concat!($first $(, $schema, $rest)+)
    };
}

/// Builds a dialect's status queries from the name of its internal schema. `$but` is an extra
/// filter on the settings query.
macro_rules! tables {
    ($schema:literal, $but:literal) => {
        $crate::kaiwudb::dialect::StatusQueries {
            nodes: QuerySpec {
                text: about!(
                    $schema: "SELECT node_id, advertise_address, build_tag, started_at, locality \
                         FROM "
                    ~ ".gossip_nodes ORDER BY node_id"
                ),
                columns: &["node_id", "advertise_address", "build_tag", "started_at", "locality"],
            },
            cluster: QuerySpec {
                text: about!($schema: "SELECT " ~ ".cluster_id() AS cluster_id"),
                columns: &["cluster_id"],
            },
            health: QuerySpec {
                // In KWDB, `INT` has only 32 bits.
                text: about!(
                    $schema: "SELECT sum((metrics->>'ranges.unavailable')::DECIMAL)::INT8 AS \
                         unavailable, sum((metrics->>'ranges.underreplicated')::DECIMAL)::INT8 AS \
                         underreplicated, (SELECT count(*) FROM " ~ ".kv_node_status AS s JOIN "
                    ~ ".gossip_nodes AS n ON s.node_id = n.node_id \
                    WHERE n.is_live AND s.updated_at < (SELECT max(started_at) FROM "
                    ~ ".gossip_nodes WHERE is_live) + INTERVAL '10 seconds') AS outdated, \
                    sum((metrics->>'totalbytes')::DECIMAL)::INT8 AS stored, \
                    string_agg(node_id::STRING || '=' || \
                    (metrics->>'totalbytes')::DECIMAL::INT8::STRING, ',') AS by_node FROM "
                    ~ ".kv_store_status WHERE node_id IN (SELECT node_id FROM "
                    ~ ".gossip_nodes WHERE is_live)"
                ),
                columns: &["unavailable", "underreplicated", "outdated", "stored", "by_node"],
            },
            marks: None,
            zones: QuerySpec {
                text: about!(
                    $schema: "SELECT target, full_config_yaml FROM "
                    ~ ".zones WHERE target IS NOT NULL ORDER BY target"
                ),
                columns: &["target", "full_config_yaml"],
            },
            settings: QuerySpec {
                text: concat!(
                    "SELECT variable, value FROM ", $schema,
                    ".cluster_settings WHERE variable != 'cluster.secret' AND variable NOT LIKE \
                     '%.key' AND variable NOT LIKE '%.token'", $but, " ORDER BY variable"
                ),
                columns: &["variable", "value"],
            },
            databases: $crate::kaiwudb::databases::SHOW,
            replicas: QuerySpec {
                text: about!(
                    $schema: "SELECT array_length(replicas, 1) AS replicas, count(*) AS ranges \
                         FROM "
                    ~ ".ranges_no_leases GROUP BY 1 ORDER BY 1"
                ),
                columns: &["replicas", "ranges"],
            },
            placement: [
                QuerySpec {
                    text: about!($schema: "SELECT node_id, store_id FROM " ~ ".kv_store_status \
                         ORDER BY store_id"),
                    columns: &["node_id", "store_id"],
                },
                QuerySpec {
                    text: about!($schema: "SELECT range_id, replicas FROM " ~ ".ranges_no_leases \
                         ORDER BY range_id"),
                    columns: &["range_id", "replicas"],
                },
            ],
            ranges_on_node: about!(
                $schema: "SELECT range_id FROM " ~ ".ranges_no_leases WHERE \
                     array_position(replicas,"
            ),
        }
    };
}

/// Builds a dialect's gRPC method paths from the name of its protobuf package.
macro_rules! calls {
    ($package:literal) => {
        $crate::kaiwudb::rpc::GrpcPaths {
            bootstrap: concat!("/", $package, ".Init/Bootstrap"),
            status: concat!("/", $package, ".Admin/DecommissionStatus"),
            decommission: concat!("/", $package, ".Admin/Decommission"),
            enqueue: concat!("/", $package, ".Admin/EnqueueRange"),
            ranges: None,
        }
    };
}

pub mod kwdb;
pub mod znbase;
pub mod cockroach;
pub mod bini;

/// The description of one product of the KaiwuDB family: its binary, queries, zones and default
/// settings.
#[derive(Debug)]
pub struct KaiwudbDialect {
    pub variant: KaiwudbVariant,
    pub program: ServerBinary,
    /// Direct access by SQL and gRPC. `None` if some operations require the dialect's own CLI
    /// inside a pod.
    pub direct: Option<DirectAccess>,
    pub zones: BuiltInZones,
    pub settings: DefaultSettings,
    pub has_time_series: bool,
}

/// The gRPC calls and SQL queries of a dialect that tsinfra can reach without the dialect's CLI.
#[derive(Debug)]
pub struct DirectAccess {
    pub calls: GrpcPaths,
    pub tables: StatusQueries,
}

/// The server binary in the vendor's image, and its paths and environment variables.
#[derive(Debug)]
pub struct ServerBinary {
    pub container: &'static str,
    /// The image name without a tag.
    pub repository: &'static str,
    /// The text before the version in an image tag.
    pub tag_prefix: &'static str,
    pub path: &'static str,
    /// The data directory.
    pub store: &'static str,
    /// The certificate directory.
    pub certificates: &'static str,
    /// The environment variable for a node's locality. The binary does not read the variable; its
    /// arguments refer to it.
    pub locality_variable: &'static str,
    /// The environment variable that makes the binary accept group-readable key files.
    pub skip_key_check_variable: &'static str,
    /// The port for traffic between time-series engines, if the dialect has them.
    pub brpc_port: Option<u16>,
}

/// The SQL queries that read a cluster's status. Result columns have the same names in every
/// dialect.
#[derive(Debug)]
pub struct StatusQueries {
    /// The query for each node's address and version.
    pub nodes: QuerySpec,
    /// The query for the cluster ID.
    pub cluster: QuerySpec,
    /// The query that counts unavailable and under-replicated ranges. The vendor recommends this
    /// check before a decommission.
    ///
    /// Each node records its metrics every 10 s, and a dead node's last values remain. `outdated`
    /// counts the records from before the latest node start. `stored` is the total size of all
    /// replicas.
    pub health: QuerySpec,
    /// How to find the nodes that are flagged as upgrading, if the dialect has such a flag.
    pub marks: Option<UpgradeMarks>,
    /// The query for the zone configurations: see [`Zone`](crate::kaiwudb::zones::Zone).
    pub zones: QuerySpec,
    /// The query for the cluster settings, without secrets, keys and tokens.
    pub settings: QuerySpec,
    /// The query for all databases, each with its `CREATE` statement.
    pub databases: QuerySpec,
    /// The query that counts ranges by their number of replicas, live or not. The `health` query is
    /// not enough: just after bootstrap it reports 0 under-replicated ranges, although some ranges
    /// have a single replica for a minute.
    pub replicas: QuerySpec,
    /// The queries for the node of each store, and for the stores of each range. `status` sends
    /// them. Other commands do so only if a database excludes a pool.
    pub placement: [QuerySpec; 2],
    /// The start of a query for the ranges on a node. The caller appends the node ID.
    pub ranges_on_node: &'static str,
}

/// The query and commands for the flag that marks a node as upgrading. The flag blocks every
/// decommission and survives a restart.
#[derive(Clone, Copy, Debug)]
pub struct UpgradeMarks {
    /// The query that shows which nodes are flagged as upgrading.
    pub show: QuerySpec,
    /// The command that flags a node as upgrading.
    pub set_by: &'static str,
    /// The only command that clears a node's upgrading flag.
    pub cleared_by: &'static str,
}

/// The built-in zones of a cluster, and the clause that keeps their ranges off compute nodes.
#[derive(Debug)]
pub struct BuiltInZones {
    pub names: &'static [&'static str],
    /// The zones that default to five replicas, and use three if there are fewer nodes.
    pub with_five_replicas: &'static [&'static str],
    /// The clause after `ALTER <zone>` that excludes compute nodes, if it is known.
    pub exclude_compute: Option<&'static str>,
}

/// The cluster settings and their defaults, as `name=value` lines.
#[derive(Debug)]
pub struct DefaultSettings {
    defaults: &'static str,
    names: LazyLock<String>,
}

impl StatusQueries {
    /// All SQL status queries, in the order in which tsinfra sends them after the gRPC call that
    /// lists the nodes.
    pub fn all(&self) -> impl Iterator<Item = QuerySpec> {
        let marks = self.marks.map(|marks| marks.show);
        let first = [self.nodes, self.cluster, self.health].into_iter().chain(marks);
        first.chain([self.zones, self.settings, self.databases, self.replicas])
    }
}

impl KaiwudbDialect {
    /// The built-in zones of a release.
    pub fn built_in_zones(&self, release: &str) -> impl Iterator<Item = &'static str> + use<> {
        self.zones
            .names
            .iter()
            .copied()
            .chain(KaiwudbReleaseTable::for_variant(self.variant).added_zones(release))
    }
}

impl DefaultSettings {
    /// The setting names, one per line.
    pub fn names(&self) -> &str {
        &self.names
    }

    pub fn defaults(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        lines(self.defaults)
    }
}

fn lines(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    text.lines().filter_map(|line| line.split_once('='))
}

fn names(text: &'static str) -> String {
    lines(text).map(|(name, _)| format!("{name}\n")).collect()
}
