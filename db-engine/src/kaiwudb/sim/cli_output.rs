//! Simulated CLI output, for dialects that tsinfra reaches through their own binary. Every value is
//! a string.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::{KaiwudbSim, SimulatedNode, tables};
use crate::kaiwudb::commands::{CLUSTER_ID, SETTINGS, STATUS, TOPOLOGY_QUERIES, ZONES};
use crate::kaiwudb::rpc::COLUMNS;
use crate::kaiwudb::workload::PORT;
use crate::statement::ResultTable;

/// The result of a statement, or `None` if the statement is not simulated.
pub(super) fn table(sim: &KaiwudbSim, text: &str, now_ms: u64) -> Option<ResultTable> {
    let show = TOPOLOGY_QUERIES.into_iter().find(|show| show.text == text)?;
    let rows = match show {
        _ if show == STATUS => status(sim, now_ms),
        _ if show == CLUSTER_ID => vec![vec![json!(sim.cluster_id)]],
        _ if show == ZONES => tables::zones(sim),
        _ if show == SETTINGS => tables::settings(sim),
        _ => sim.listed_databases(),
    };
    Some(show.table(rows))
}

/// The output of `node decommission 4 5 --wait=none`.
pub(super) fn decommission_status(sim: &KaiwudbSim, text: &str, now_ms: u64) -> ResultTable {
    let ids: Vec<i64> = text.split(' ').filter_map(|word| word.parse().ok()).collect();
    let requested = sim.nodes.iter().filter(|(id, _)| ids.contains(id));
    let row = |(id, node): (&i64, &SimulatedNode)| {
        let (live, is_decommissioning) = (node.is_live(now_ms), node.is_decommissioning);
        stringify([
            json!(id),
            json!(live),
            json!(node.replicas),
            json!(is_decommissioning),
            json!(false),
        ])
    };
    ResultTable { columns: COLUMNS.map(str::to_owned).into(), rows: requested.map(row).collect() }
}

fn status(sim: &KaiwudbSim, now_ms: u64) -> Vec<Vec<Value>> {
    // One node leads all ranges and reports their counts.
    let first = sim.nodes.iter().find(|(_, node)| node.is_live(now_ms)).map(|(id, _)| *id);
    let row = |(id, node): (&i64, &SimulatedNode)| {
        let live = node.is_live(now_ms);
        let counts = |number: u64| json!(if first == Some(*id) { number } else { 0 });
        let updated_ms = if node.is_up { now_ms } else { node.changed_ms };
        stringify([
            json!(id),
            json!(format!("{}:{PORT}", node.address)),
            json!("ff04cdd"),
            json!(format_time(node.changed_ms)),
            json!(format_time(updated_ms)),
            json!(live),
            json!(live),
            counts(sim.ranges),
            counts(sim.ranges),
            json!(node.replicas),
            json!(0),
            counts(sim.under_replicated()),
            // One node reports the bytes of all nodes, because only the sum is read.
            counts(sim.stored()),
            json!(0),
            json!(0),
            json!(0),
            json!(0),
            // Gossip soon reports no replicas for a killed node.
            json!(if live { node.replicas } else { 0 }),
            json!(node.is_decommissioning),
            json!(false),
        ])
    };
    sim.nodes.iter().map(row).collect()
}

fn stringify<const N: usize>(values: [Value; N]) -> Vec<Value> {
    let text = |value: Value| match value {
        Value::String(text) => json!(text),
        other => json!(other.to_string()),
    };
    values.map(text).into()
}

fn format_time(ms: u64) -> String {
    let moment = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let moment = moment.unwrap_or_default().to_zoned_datetime(TimeZone::UTC).datetime();
    moment.to_string().replace('T', " ")
}
