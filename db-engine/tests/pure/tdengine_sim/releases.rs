//! The defects and renamed columns of single releases, in the simulator and in the queries.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::Topology;
use db_engine::statement::{Answer, Statement};
use db_engine::tdengine::shows::DISK_USAGE;
use db_engine::tdengine::sim::TdengineSim;
use db_engine::tdengine::{force_remove, queries};

use super::{NOW, address, code, empty_sim, send_sql, start_member, table_at};

const LATER: u64 = NOW + 3_600_000;

fn single_dnode(version: &str) -> TdengineSim {
    let mut sim = empty_sim();
    sim.set_version(version.to_owned());
    start_member(&mut sim, "td-0", "first", 0);
    sim
}

fn answers(sim: &mut TdengineSim, statements: &[Statement]) -> Vec<Answer> {
    let answer = |statement| sim.respond(&address("td-0"), statement, LATER).unwrap();
    statements.iter().map(answer).collect()
}

fn topology(sim: &mut TdengineSim) -> Topology {
    queries::read(&answers(sim, &queries::topology_statements())).unwrap()
}

#[test]
fn a_global_setting_on_3_3_8_blocks_membership_changes_but_no_restart() {
    for (version, conflict) in [("3.3.7.5", 0), ("3.3.8.8", 979), ("3.4.0.0", 0)] {
        let mut sim = single_dnode(version);
        assert_eq!(code(send_sql(&mut sim, "ALTER ALL DNODES 'monitor' '0'", NOW)), Some(0));
        let observed = topology(&mut sim);
        assert_eq!(observed.busy_reason(), None);
        let removal = force_remove::force_remove_statement(&observed, &address("td-0"));
        assert_eq!(removal.unwrap_err().reason.contains("never ends"), conflict != 0);
        assert_eq!(code(send_sql(&mut sim, "CREATE DNODE 'td-9:6030'", LATER)), Some(conflict));
    }
}

#[test]
fn vgroup_sizes_are_read_from_the_columns_of_3_4() {
    let (engine, mut sim) = (driver(EngineKind::Tdengine), single_dnode("3.4.2.8"));
    assert_eq!(code(send_sql(&mut sim, "CREATE DATABASE shop", NOW)), Some(0));
    assert_eq!(table_at(&mut sim, "td-0", DISK_USAGE, LATER).column("wal"), None);
    let observed = topology(&mut sim);
    let responses = answers(&mut sim, &engine.replica_map_statements(&observed));
    engine.read_replica_map(&responses, &observed).unwrap();
}
