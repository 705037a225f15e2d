//! What a simulated node answers whose dialect is spoken by its own program: each value as text, as it is printed.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::{KaiwudbSim, Node, tables};
use crate::kaiwudb::commands::{CLUSTER, SETTINGS, STATUS, SURVEY, ZONES};
use crate::kaiwudb::rpc::COLUMNS;
use crate::kaiwudb::workload::PORT;
use crate::statement::Table;

/// The table a statement is answered with; `None` if it is none of those played.
pub(super) fn table(sim: &KaiwudbSim, text: &str, now_ms: u64) -> Option<Table> {
    let show = SURVEY.into_iter().find(|show| show.text == text)?;
    let rows = match show {
        it if it == STATUS => status(sim, now_ms),
        it if it == CLUSTER => vec![vec![json!(sim.cluster_id)]],
        it if it == ZONES => tables::zones(sim),
        it if it == SETTINGS => tables::settings(sim),
        _ => sim.listed_databases(),
    };
    let columns = show.columns.iter().map(|&column| column.to_owned()).collect();
    Some(Table { columns, rows })
}

/// What `node decommission 4 5 --wait=none` prints of those that leave.
pub(super) fn held(sim: &KaiwudbSim, text: &str, now_ms: u64) -> Table {
    let ids: Vec<i64> = text.split(' ').filter_map(|word| word.parse().ok()).collect();
    let asked = sim.nodes.iter().filter(|(id, _)| ids.contains(id));
    let row = |(id, node): (&i64, &Node)| {
        let (live, leaves) = (node.is_live(now_ms), node.is_decommissioning);
        printed([json!(id), json!(live), json!(node.replicas), json!(leaves), json!(false)])
    };
    Table { columns: COLUMNS.map(str::to_owned).into(), rows: asked.map(row).collect() }
}

fn status(sim: &KaiwudbSim, now_ms: u64) -> Vec<Vec<Value>> {
    // One leads all ranges, and counts them.
    let first = sim.nodes.iter().find(|(_, node)| node.is_live(now_ms)).map(|(id, _)| *id);
    let row = |(id, node): (&i64, &Node)| {
        let live = node.is_live(now_ms);
        let counts = |number: u64| json!(if first == Some(*id) { number } else { 0 });
        let heard = if node.is_up { now_ms } else { node.turned_ms };
        printed([
            json!(id),
            json!(format!("{}:{PORT}", node.address)),
            json!("ff04cdd"),
            json!(time(node.turned_ms)),
            json!(time(heard)),
            json!(live),
            json!(live),
            counts(sim.ranges),
            counts(sim.ranges),
            json!(node.replicas),
            json!(0),
            counts(sim.under_replicated()),
            // One node tells the bytes of all here: only their sum is read.
            counts(sim.stored()),
            json!(0),
            json!(0),
            json!(0),
            json!(0),
            // Soon nobody hears what is on one that was killed.
            json!(if live { node.replicas } else { 0 }),
            json!(node.is_decommissioning),
            json!(false),
        ])
    };
    sim.nodes.iter().map(row).collect()
}

fn printed<const N: usize>(values: [Value; N]) -> Vec<Value> {
    let text = |value: Value| match value {
        Value::String(text) => json!(text),
        other => json!(other.to_string()),
    };
    values.map(text).into()
}

/// A time of day, as it is printed.
fn time(ms: u64) -> String {
    let moment = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let moment = moment.unwrap_or_default().to_zoned(TimeZone::UTC).datetime();
    moment.to_string().replace('T', " ")
}
