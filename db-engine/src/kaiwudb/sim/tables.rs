//! Query results of the simulated cluster. SQL values are strings, as on the wire; `node status`
//! has numbers and booleans.

use std::collections::BTreeMap;
use std::iter;

use serde_json::{Value, json};

use super::{KaiwudbSim, cli_output};
use crate::cluster::KaiwudbVariant;
use crate::kaiwudb::compute::{EXCLUDE_COMPUTE, LOCALITY, UNCONSTRAINED};
use crate::kaiwudb::queries::STATUS;
use crate::kaiwudb::rpc::replicas;
use crate::kaiwudb::workload::PORT;
use crate::process::FollowerFault;
use crate::statement::{Answer, ResultTable};

/// The result of a statement, or `None` if the statement is not simulated.
pub(super) fn table(sim: &KaiwudbSim, text: &str, now_ms: u64) -> Option<ResultTable> {
    let Some(direct) = &sim.dialect().direct else { return cli_output::table(sim, text, now_ms) };
    let tables = &direct.tables;
    let mut queries = iter::once(STATUS).chain(tables.all()).chain(tables.placement);
    let show = queries.find(|show| show.text == text)?;
    let rows = match show {
        _ if show == STATUS => status(sim, now_ms),
        _ if show == tables.nodes => nodes(sim),
        _ if show == tables.cluster => vec![vec![json!(sim.cluster_id)]],
        _ if show == tables.health => {
            // The metrics are stale until every node has recorded them again.
            let outdated = sim.outdated(now_ms);
            let under_replicated = if outdated > 0 { 0 } else { sim.under_replicated() };
            let numbers = [0, under_replicated, outdated, sim.stored()];
            let mut row = Vec::from(numbers.map(|number| json!(number.to_string())));
            row.push(json!(stored_by_node(sim)));
            vec![row]
        }
        _ if show == tables.zones => zones(sim),
        _ if show == tables.databases => sim.listed_databases(),
        _ if show == tables.settings => settings(sim),
        _ if show == tables.replicas => {
            let under_replicated = sim.never_replicated();
            let row = |replicas: u64, ranges: u64| {
                vec![json!(replicas.to_string()), json!(ranges.to_string())]
            };
            vec![
                row(1, under_replicated),
                row(sim.effective_replicas(), sim.ranges - under_replicated),
            ]
        }
        _ if show == tables.placement[0] => {
            sim.nodes.keys().map(|id| vec![json!(id.to_string()); 2]).collect()
        }
        _ if show == tables.placement[1] => {
            sim.range_holders(show.columns.contains(&"database_name"))
        }
        // The simulator has no upgrade marks.
        _ => sim.nodes.keys().map(|id| vec![json!(id.to_string()), json!("f")]).collect(),
    };
    Some(show.table(rows))
}

/// Simulates the query for a range on a given node. Returns one row, or none if the node has no
/// replicas.
pub(super) fn range_on_node(sim: &KaiwudbSim, text: &str) -> ResultTable {
    let direct = sim.dialect().direct.as_ref();
    let id = direct.and_then(|direct| text.strip_prefix(direct.tables.ranges_on_node));
    let id = id.and_then(|rest| rest.trim().split(')').next()?.parse().ok());
    let node = id.and_then(|id: i64| sim.nodes.get(&id)).filter(|node| node.replicas > 0);
    let rows = node.map(|_| vec![json!("1")]).into_iter().collect();
    ResultTable { columns: vec!["range_id".to_owned()], rows }
}

/// Simulates the replica list of a node. One range, which is on every node, represents all ranges.
pub(super) fn replicas_on_node(sim: &KaiwudbSim, id: &str, now_ms: u64) -> Answer {
    let node = id.parse().ok().and_then(|id: i64| sim.nodes.get(&id));
    let Some(node) = node.filter(|node| node.is_up && node.lag != Some(FollowerFault::Unreadable))
    else {
        return Answer::Refused { code: 14, message: format!("failed to connect to node {id}") };
    };
    // The range gets one entry a second.
    let applied = match node.lag {
        None | Some(FollowerFault::Unreadable) => 100_000 + now_ms / 1000,
        Some(FollowerFault::Slow) => now_ms / 1000,
        Some(FollowerFault::Stuck | FollowerFault::Blocking) => 925,
    };
    let holders = sim.nodes.iter().filter(|(_, node)| node.replicas > 0);
    let row = vec![
        json!(1),
        json!(applied),
        holders.map(|(id, _)| *id).collect(),
        json!(node.lag.is_none()),
    ];
    Answer::ResultTable(replicas::QUERY.table(vec![row]))
}

fn status(sim: &KaiwudbSim, now_ms: u64) -> Vec<Vec<Value>> {
    let row = |(id, node): (&i64, &super::SimulatedNode)| {
        let (live, is_decommissioning) = (node.is_live(now_ms), node.is_decommissioning);
        vec![json!(id), json!(live), json!(node.replicas), json!(is_decommissioning), json!(false)]
    };
    sim.nodes.iter().map(row).collect()
}

fn nodes(sim: &KaiwudbSim) -> Vec<Vec<Value>> {
    let row = |(id, node): (&i64, &super::SimulatedNode)| {
        let address = format!("{}:{PORT}", node.address);
        // The real database returns a timestamp.
        let since = format!("+{} ms", node.changed_ms);
        vec![
            json!(id.to_string()),
            json!(address),
            json!(format!("V{}", sim.versions.get(&node.address).unwrap_or(&sim.version))),
            json!(since),
            json!(match sim.variant {
                _ if sim.compute_nodes.contains(&node.address) => LOCALITY.to_owned(),
                _ if let Some(zone) = sim.zones.get(&node.address) => {
                    if zone.contains('=') { zone.clone() } else { format!("zone={zone}") }
                }
                KaiwudbVariant::Kwdb => format!("region=NODE{id}"),
                _ => String::new(),
            }),
        ]
    };
    sim.nodes.iter().map(row).collect()
}

pub(super) fn settings(sim: &KaiwudbSim) -> Vec<Vec<Value>> {
    let mut all: BTreeMap<&str, &str> = sim.default_settings().collect();
    all.extend(sim.settings.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    all.into_iter().map(|(name, value)| vec![name.into(), value.into()]).collect()
}

pub(super) fn zones(sim: &KaiwudbSim) -> Vec<Vec<Value>> {
    let all = sim.dialect().built_in_zones(&sim.version);
    let existing =
        all.filter(|zone| *zone != "RANGE timeseries" || sim.closed_zones.contains(*zone));
    let zone = |target: &str| {
        let is_user_zone = ["RANGE default", "RANGE timeseries"].contains(&target);
        let replicas = if is_user_zone { sim.replicas } else { sim.system_replicas };
        let constraints =
            if sim.closed_zones.contains(target) { EXCLUDE_COMPUTE } else { UNCONSTRAINED };
        sim.zone(target, replicas, constraints)
    };
    existing.map(zone).chain(sim.database_zones()).collect()
}

impl KaiwudbSim {
    /// Formats a zone configuration as a result row: a target with YAML, or an `ALTER` statement,
    /// depending on the dialect.
    pub(super) fn zone(&self, target: &str, replicas: u64, constraints: &str) -> Vec<Value> {
        let direct = self.dialect().direct.as_ref();
        if let Some([_, _]) = direct.map(|direct| direct.tables.zones.columns) {
            let config = format!(
                "range_max_bytes: {}\nnum_replicas: {replicas}\nconstraints: {constraints}\n",
                self.max_range_size()
            );
            return vec![json!(target), json!(config)];
        }
        vec![json!(format!(
            "ALTER {target} CONFIGURE ZONE USING\n\trange_max_bytes = {},\n\tnum_replicas = \
             {replicas},\n\tconstraints = '{constraints}',\n\tlease_preferences = '[]'",
            self.max_range_size()
        ))]
    }
}

fn stored_by_node(sim: &KaiwudbSim) -> String {
    let average = sim.data_ranges.saturating_mul(sim.bytes_each) / sim.ranges.max(1);
    let live = sim.nodes.iter().filter(|(_, node)| node.is_up);
    let entries = live.map(|(id, node)| format!("{id}={}", node.replicas.saturating_mul(average)));
    Vec::from_iter(entries).join(",")
}
