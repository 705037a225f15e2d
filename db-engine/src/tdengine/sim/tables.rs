//! The query results of a simulated cluster, with the recorded columns, order and JSON types.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::TdengineBootstrap;
use super::cluster::{TdengineCluster, TdengineDatabase};
use super::vgroups::Vgroup;
use crate::statement::ResultTable;
use crate::tdengine::shows::{self, QuerySpec};
use crate::tdengine::{globals, releases};

type TdengineRow = Vec<Value>;
type TdengineRowsFn = fn(&TdengineBootstrap, &TdengineCluster, u64) -> Vec<TdengineRow>;

/// Returns the result of a query, or `None` if the query is not simulated.
pub(super) fn table(
    text: &str,
    bootstrap: &TdengineBootstrap,
    cluster: &TdengineCluster,
    now_ms: u64,
) -> Option<ResultTable> {
    let upper = text.split_whitespace().collect::<Vec<_>>().join(" ").to_uppercase();
    let (show, rows) = find(&upper)?;
    let mut table = show.table(rows(bootstrap, cluster, now_ms));
    if let Some(wal) = table.column("wal")
        && releases::is_at_least(&bootstrap.version, "3.4.0.0")
    {
        "wal_size".clone_into(&mut table.columns[wal]);
    }
    Some(table)
}

fn find(upper: &str) -> Option<(QuerySpec, TdengineRowsFn)> {
    const ALL: [(QuerySpec, &str, TdengineRowsFn); 15] = [
        (shows::CLUSTER, "SHOW CLUSTER", cluster_info),
        (shows::VERSION, "", version),
        (shows::DNODES, "SHOW DNODES", dnodes),
        (shows::MNODES, "SHOW MNODES", mnodes),
        (shows::QNODES, "SHOW QNODES", qnodes),
        (shows::SNODES, "SHOW SNODES", snodes),
        // Streams and TSMAs need tables, which are not simulated.
        (shows::STREAMS, "", |_, _, _| Vec::new()),
        (shows::STREAM_TASKS, "", |_, _, _| Vec::new()),
        (shows::TSMAS, "", |_, _, _| Vec::new()),
        (shows::DATABASES, "", databases),
        (shows::TRANSACTIONS, "SHOW TRANSACTIONS", transactions),
        (shows::VGROUPS, "", vgroups),
        (shows::VNODES, "SHOW VNODES", vnodes),
        (shows::VARIABLES, "", variables),
        (shows::DISK_USAGE, "", disk_usage),
    ];
    let matches_text = |(show, short, _): &(QuerySpec, &str, TdengineRowsFn)| {
        show.text.eq_ignore_ascii_case(upper) || (!short.is_empty() && *short == upper)
    };
    ALL.into_iter().find(matches_text).map(|(show, _, rows)| (show, rows))
}

fn cluster_info(
    bootstrap: &TdengineBootstrap,
    cluster: &TdengineCluster,
    _: u64,
) -> Vec<TdengineRow> {
    let edition = if bootstrap.is_enterprise { "official" } else { "community" };
    let name = format!("{:08x}-0000-4000-8000-000000000000000", cluster.id.unsigned_abs() >> 32);
    let created = format_timestamp(cluster.bootstrapped_ms);
    vec![vec![
        json!(cluster.id),
        json!(name),
        json!(0),
        json!(created),
        json!(edition),
        Value::Null,
    ]]
}

fn version(bootstrap: &TdengineBootstrap, _: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    vec![vec![json!(bootstrap.version)]]
}

fn dnodes(_: &TdengineBootstrap, cluster: &TdengineCluster, now_ms: u64) -> Vec<TdengineRow> {
    let counts = cluster.vnode_counts();
    let row = |(id, dnode): (&i64, &super::dnodes::Dnode)| {
        let (status, note) = dnode.status(cluster.elected_ms, now_ms);
        let booted = (dnode.generation > 0).then_some(dnode.started_ms);
        vec![
            json!(id),
            json!(dnode.endpoint),
            json!(counts.get(id).unwrap_or(&0)),
            json!(dnode.reported_support_vnodes(cluster.elected_ms, now_ms)),
            json!(status),
            json!(format_timestamp(dnode.created_ms)),
            json!(booted.map_or_else(never, format_timestamp)),
            json!(note),
        ]
    };
    cluster.dnodes.iter().map(row).collect()
}

/// Returns the timestamp that TDengine reports before the first heartbeat.
fn never() -> String {
    "1970-01-01T00:00:00.000Z".to_owned()
}

fn endpoint(cluster: &TdengineCluster, id: i64) -> Value {
    json!(cluster.dnodes.get(&id).map(|dnode| &dnode.endpoint))
}

fn mnodes(_: &TdengineBootstrap, cluster: &TdengineCluster, now_ms: u64) -> Vec<TdengineRow> {
    let row = |(id, mnode): (&i64, &super::mnodes::Mnode)| {
        let (role, status) = cluster.mnode_role_and_status(*id, now_ms);
        let since = if role == "offline" { never() } else { format_timestamp(mnode.role_ms) };
        let created = format_timestamp(mnode.created_ms);
        let at = endpoint(cluster, *id);
        vec![json!(id), at, json!(role), json!(status), json!(created), json!(since)]
    };
    cluster.mnodes.iter().map(row).collect()
}

fn qnodes(_: &TdengineBootstrap, cluster: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    let row = |(id, created): (&i64, &u64)| {
        vec![json!(id), endpoint(cluster, *id), json!(format_timestamp(*created))]
    };
    cluster.qnodes.iter().map(row).collect()
}

fn snodes(_: &TdengineBootstrap, cluster: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    let row = |(id, created): (&i64, &u64)| {
        let created = json!(format_timestamp(*created));
        vec![json!(id), endpoint(cluster, *id), created, json!(0), json!("None")]
    };
    cluster.snodes.iter().map(row).collect()
}

/// Returns the rows of `ins_databases`, system databases first as recorded. Unsimulated options
/// have the vendor's defaults.
fn databases(_: &TdengineBootstrap, cluster: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    let system = [("information_schema", 42), ("performance_schema", 5)].map(|(name, tables)| {
        let mut row = vec![Value::Null; shows::DATABASES.columns.len()];
        let named = [
            ("name", json!(name)),
            ("create_time", json!(format_timestamp(cluster.bootstrapped_ms))),
            ("ntables", json!(tables)),
            ("precision", json!("ms")),
            ("status", json!("ready")),
        ];
        for (column, value) in named {
            let at = shows::DATABASES.columns.iter().position(|name| *name == column);
            if let Some(cell) = at.and_then(|at| row.get_mut(at)) {
                *cell = value;
            }
        }
        row
    });
    let others =
        cluster.databases.iter().map(|(name, database)| database_row(cluster, name, *database));
    system.into_iter().chain(others).collect()
}

fn database_row(cluster: &TdengineCluster, name: &str, database: TdengineDatabase) -> TdengineRow {
    let in_database = |vgroup: &&Vgroup| vgroup.database == name;
    let vgroups = cluster.vgroups.values().filter(in_database);
    let is_new = |transaction: &super::transactions::Transaction| {
        !transaction.ended && transaction.database == name && transaction.oper == "create-db"
    };
    let status = if cluster.transactions.values().any(is_new) {
        "creating"
    } else if vgroups.clone().all(|vgroup| vgroup.leader.is_some()) {
        "ready"
    } else {
        "unsynced"
    };
    let head = json!([
        name,
        format_timestamp(database.created_ms),
        vgroups.count(),
        0,
        database.replicas,
        "on",
        "10d",
        format!("{0}d,{0}d,{0}d", database.keep_days),
        256,
        4,
        256,
        100,
        4096,
        2,
        "ms",
        status
    ]);
    let rest = json!([
        null,
        false,
        "none",
        1,
        database.wal.level,
        database.wal.fsync_period_ms,
        3600,
        0,
        2,
        0,
        0,
        4,
        0,
        131_072,
        "525600m",
        1,
        0,
        "none",
        "0d",
        "0d,0d",
        "0h"
    ]);
    let mut row: TdengineRow =
        [head, rest].iter().filter_map(Value::as_array).flatten().cloned().collect();
    for (option, value) in cluster.options.get(name).into_iter().flatten() {
        let at = shows::DATABASES.columns.iter().position(|column| column == option);
        if let Some(cell) = at.and_then(|at| row.get_mut(at)) {
            *cell = value.parse().unwrap_or_else(|_| json!(value));
        }
    }
    row
}

fn transactions(_: &TdengineBootstrap, cluster: &TdengineCluster, now_ms: u64) -> Vec<TdengineRow> {
    let running = cluster.transactions.iter().filter(|(_, transaction)| !transaction.ended);
    let row = |(id, transaction): (&i64, &super::transactions::Transaction)| {
        // A stalled transaction reports the same text (recorded).
        let last = "action:1 code:0x3d8(Wrong transaction execution context) ";
        vec![
            json!(id),
            json!(format_timestamp(transaction.started_ms)),
            json!("redoAction"),
            json!(transaction.oper),
            json!(transaction.database),
            json!(""),
            json!("no"),
            json!(0),
            json!(format_timestamp(now_ms)),
            json!(last),
        ]
    };
    running.map(row).collect()
}

fn vgroups(_: &TdengineBootstrap, cluster: &TdengineCluster, now_ms: u64) -> Vec<TdengineRow> {
    let row = |(id, vgroup): (&i64, &Vgroup)| {
        let mut row = vec![json!(id), json!(vgroup.database), json!(0)];
        for slot in 0..4 {
            let Some(vnode) = vgroup.vnodes.get(slot) else {
                row.extend([Value::Null, Value::Null, Value::Null]);
                continue;
            };
            let role = cluster.role(vgroup, vnode, now_ms);
            let is_blocked = cluster.blocked_vgroups.contains(id) && role == "follower";
            let progress = if vnode.is_stuck || is_blocked { "925/925" } else { "1129/1129" };
            row.extend([json!(vnode.dnode), json!(role), json!(progress)]);
        }
        row.extend([0, 0, 0, 0].map(|zero| json!(zero)));
        row
    };
    cluster.vgroups.iter().map(row).collect()
}

/// The time for which a restarted dnode's vnodes still show their old status. Observed, but not
/// timed.
const STALE_MS: u64 = 1_000;

/// The delay from the start of a dnode's process until its vnodes run. Recorded: less than a
/// second.
const OPEN_MS: u64 = 300;

fn vnodes(_: &TdengineBootstrap, cluster: &TdengineCluster, now_ms: u64) -> Vec<TdengineRow> {
    let mut rows = Vec::new();
    for (id, vgroup) in cluster.vgroups.iter() {
        for vnode in &vgroup.vnodes {
            let Some(dnode) = cluster.dnodes.get(&vnode.dnode) else { continue };
            let role = cluster.role(vgroup, vnode, now_ms);
            let is_stale = dnode.has_restarted() && now_ms < dnode.started_ms + OPEN_MS + STALE_MS;
            let started =
                if is_stale { cluster.bootstrapped_ms } else { dnode.started_ms + OPEN_MS };
            let restored = role == "follower" || role == "leader";
            rows.push(vec![
                json!(vnode.dnode),
                json!(id),
                json!(vgroup.database),
                json!(role),
                json!(format_timestamp(started)),
                json!(format_timestamp(started)),
                json!(restored),
                json!(""),
                json!(0),
                json!(0),
                json!(89_478_485),
            ]);
        }
    }
    rows
}

fn disk_usage(_: &TdengineBootstrap, cluster: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    let row = |(id, vgroup): (&i64, &Vgroup)| {
        let kib = vgroup.bytes.div_ceil(1024);
        let sizes = [0, kib, 0, 0, 7, 88, 0, 0].map(|size| json!(size));
        [json!(vgroup.database), json!(id)].into_iter().chain(sizes).collect()
    };
    cluster.vgroups.iter().map(row).collect()
}

fn variables(_: &TdengineBootstrap, cluster: &TdengineCluster, _: u64) -> Vec<TdengineRow> {
    let mut all = globals::defaults();
    all.extend(cluster.settings.clone());
    let row = |(name, value): (&String, &String)| {
        [name.as_str(), value, "server", "global", ""].map(|text| json!(text)).into()
    };
    all.iter().map(row).collect()
}

/// The start of simulated time, 2026-01-01, in Unix milliseconds. Not 1970, which TDengine uses to
/// mean "never".
const EPOCH_MS: i64 = 1_767_225_600_000;

/// Formats a simulated time as a `TIMESTAMP` of TDengine's REST API, for example
/// `2026-01-01T00:00:00.000Z`.
fn format_timestamp(ms: u64) -> String {
    let since_1970 = i64::try_from(ms).ok().and_then(|ms| ms.checked_add(EPOCH_MS));
    let timestamp = since_1970.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", timestamp.unwrap_or(Timestamp::MAX))
}
