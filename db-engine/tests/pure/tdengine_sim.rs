//! The TDengine simulator: response formats and join rules.

mod properties;
mod releases;
mod replay;
mod members;
mod names;
mod passwords;

use db_engine::placement::replica_map::LoadError;
use db_engine::statement::{Answer, ResultTable, Statement};
use db_engine::tdengine::shows::{self, QuerySpec};
use db_engine::tdengine::sim::{DnodeProcess, Entrypoint, TdengineBootstrap, TdengineSim};
use serde_json::{Value, json};

use crate::sim::column_types;

const DOMAIN: &str = "taosd.tsdb.svc.cluster.local";

/// The time by which [`running_sim`] is idle.
pub(super) const NOW: u64 = 40_000;

pub(super) fn address(name: &str) -> String {
    format!("{name}.{DOMAIN}")
}

pub(super) fn empty_sim() -> TdengineSim {
    empty_sim_with_edition(false)
}

fn empty_sim_with_edition(is_enterprise: bool) -> TdengineSim {
    TdengineSim::new(TdengineBootstrap {
        cluster_id: 2_776_965_155_195_219_141,
        version: "3.3.7.5".to_owned(),
        is_enterprise,
        seed: address("td-0"),
    })
}

/// Starts a member on the data directory named `data`.
pub(super) fn start_member(sim: &mut TdengineSim, name: &str, data: &str, now_ms: u64) {
    let data = format!("{name}/{data}");
    sim.member_up(
        &DnodeProcess {
            address: address(name),
            data,
            support_vnodes: 16,
            password: None,
            entrypoint: Entrypoint::Vendor,
        },
        now_ms,
    );
}

pub(super) fn send_sql(sim: &mut TdengineSim, text: &str, now_ms: u64) -> Option<Answer> {
    sim.respond(&address("td-0"), &Statement::long_running(text), now_ms)
}

pub(super) fn code(answer: Option<Answer>) -> Option<i64> {
    answer.map(|answer| match answer {
        Answer::Accepted => 0,
        Answer::Refused { code, .. } => code,
        Answer::ResultTable(table) => panic!("a table: {table:?}"),
    })
}

pub(super) fn table_at(
    sim: &mut TdengineSim,
    member: &str,
    show: QuerySpec,
    now_ms: u64,
) -> ResultTable {
    match sim.respond(&address(member), &Statement::read(show.text), now_ms) {
        Some(Answer::ResultTable(table)) => table,
        other => panic!("{}: {other:?}", show.text),
    }
}

/// The given columns of each row, as a string.
pub(super) fn cells(table: &ResultTable, columns: &[&str]) -> Vec<String> {
    let indexes: Vec<usize> = columns.iter().map(|name| table.column(name).unwrap()).collect();
    let cell = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let row =
        |row: &Vec<Value>| indexes.iter().map(|at| cell(&row[*at])).collect::<Vec<_>>().join(" ");
    table.rows.iter().map(row).collect()
}

pub(super) fn query_rows(
    sim: &mut TdengineSim,
    show: QuerySpec,
    columns: &[&str],
    now_ms: u64,
) -> Vec<String> {
    cells(&table_at(sim, "td-0", show, now_ms), columns)
}

/// The starting cluster of most recordings: four dnodes, two mnodes, and databases with three replicas and with one.
pub(super) fn running_sim() -> TdengineSim {
    running_sim_with_edition(false)
}

pub(super) fn running_sim_with_edition(is_enterprise: bool) -> TdengineSim {
    let mut sim = empty_sim_with_edition(is_enterprise);
    for name in ["td-0", "td-1", "td-2"] {
        start_member(&mut sim, name, "first", 0);
    }
    let statements = [
        (5_000, "CREATE MNODE ON DNODE 2"),
        (15_000, "CREATE DATABASE r3 VGROUPS 2 REPLICA 3"),
        (25_000, "CREATE DATABASE r1 VGROUPS 4 REPLICA 1"),
    ];
    for (at, text) in statements {
        assert_eq!(send_sql(&mut sim, text, at), Some(Answer::Accepted), "{text}");
    }
    start_member(&mut sim, "td-3", "first", 30_000);
    sim
}

/// The refusals match the recording. The default password is valid until it is changed.
#[test]
fn root_password_can_be_changed() {
    let mut sim = running_sim();
    let mut code_for = |text: &str| code(send_sql(&mut sim, text, NOW));
    assert_eq!(code_for("ALTER USER nosuch PASS 'Str0ng_pw1'"), Some(849));
    assert_eq!(code_for("ALTER USER root PASS 'short'"), Some(9745));
    assert_eq!(sim.password(), None);
    assert_eq!(code(send_sql(&mut sim, "ALTER USER root PASS 'Str0ng_pw1'", NOW)), Some(0));
    assert_eq!(sim.password(), Some("Str0ng_pw1"));
}

#[test]
fn tables_match_recorded_columns_and_types() {
    let mut sim = running_sim();
    for text in ["CREATE QNODE ON DNODE 4", "REDISTRIBUTE VGROUP 4 DNODE 4"] {
        assert_eq!(send_sql(&mut sim, text, NOW), Some(Answer::Accepted));
    }
    let lines = include_str!("recorded/tdengine-sim/tables.jsonl").lines();
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 13);
    for line in lines {
        let text = line["sql"].as_str().unwrap();
        let names = line["answer"]["column_meta"].as_array().unwrap().iter();
        let columns = names.map(|it| it[0].as_str().unwrap().to_owned()).collect();
        let rows = serde_json::from_value(line["answer"]["data"].clone()).unwrap();
        let answer = sim.respond(&address("td-1"), &Statement::read(text), NOW + 100);
        let Some(Answer::ResultTable(table)) = answer else { panic!("{text}: {answer:?}") };
        assert_eq!(column_types(&table), column_types(&ResultTable { columns, rows }), "{text}");
    }
}

#[test]
fn parser_ignores_case_spaces_and_semicolon() {
    let mut sim = running_sim();
    let response = sim.respond(&address("td-0"), &Statement::read(" show  dnodes ; "), NOW);
    assert!(matches!(response, Some(Answer::ResultTable(table)) if table.rows.len() == 4));
    assert_eq!(code(send_sql(&mut sim, "drop database  IF exists nosuch;", NOW)), Some(0));
    let refused = |text: &str, near: &str| {
        let message = format!("syntax error near \"{near}\"");
        assert_eq!(
            send_sql(&mut running_sim(), text, NOW),
            Some(Answer::Refused { code: 9728, message }),
            "{text}"
        );
    };
    refused("SHOW FOO", "show foo");
    refused("DROP DNODE 4 FORCE UNSAFE", "unsafe");
    refused("ALTER DATABASE r1 VGROUPS 8", "vgroups 8");
}

#[test]
fn simulator_round_trips_through_json() {
    let mut sim = running_sim();
    assert_eq!(code(send_sql(&mut sim, "DROP DNODE 4", NOW)), Some(0));
    let text = serde_json::to_string(&sim).unwrap();
    assert_eq!(serde_json::from_str::<TdengineSim>(&text).unwrap(), sim);
}

#[test]
fn load_checks_capacity_and_runs_once() {
    let mut sim = running_sim();
    assert_eq!(code(send_sql(&mut sim, "DROP DATABASE r3", NOW)), Some(0));
    assert_eq!(code(send_sql(&mut sim, "DROP DATABASE r1", NOW)), Some(0));
    let load = |groups| db_engine::placement::replica_map::Load {
        databases: 2,
        groups,
        bytes: 4096,
        partitions: 1,
    };
    assert_eq!(
        sim.clone().load(load(65)),
        Err(LoadError::NoCapacity),
        "65 vnodes do not fit in 4 * 16 slots"
    );
    assert_eq!(sim.clone().load(load(64)), Ok(()));
    assert_eq!(sim.load(load(20)), Ok(()));
    assert_eq!(sim.load(load(20)), Err(LoadError::HasData));
    let databases = query_rows(&mut sim, shows::DATABASES, &["name", "vgroups", "replica"], NOW);
    assert_eq!(databases[2..], ["load0 10 3", "load1 10 3"]);
    let counts = query_rows(&mut sim, shows::DNODES, &["vnodes"], NOW);
    assert_eq!(counts.iter().map(|it| it.parse::<u64>().unwrap()).sum::<u64>(), 60);
    let table = table_at(&mut sim, "td-0", shows::DISK_USAGE, NOW);
    assert_eq!(table.rows[0][3], json!(4));
}
