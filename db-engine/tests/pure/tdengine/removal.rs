//! Dnode removal: the statement and the refusals.

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::engine::{Topology, Unsupported};
use db_engine::statement::{Mode, Statement};

use super::moments::{spec, td, topology_at, with_replicas};

fn removal_statement(topology: &Topology, ordinal: u32) -> Result<Statement, Unsupported> {
    driver(EngineKind::Tdengine).remove_member(&spec(), topology, &td(ordinal))
}

pub(super) fn assert_refused(result: Result<Statement, Unsupported>, why: &str, fix: &str) {
    let unsupported = result.unwrap_err();
    assert!(unsupported.reason.contains(why), "{}", unsupported.reason);
    assert!(unsupported.help.contains(fix), "{}", unsupported.help);
}

/// Four ready dnodes, the last with two vnodes.
pub(super) fn four_dnodes() -> Topology {
    let mut topology = topology_at("compute-only");
    topology.members.remove(&td(4));
    topology.members.get_mut(&td(3)).unwrap().regions = 2;
    topology
}

/// Dropping by endpoint fails with error 817. The response arrives only after the removal finishes.
#[test]
fn removal_uses_the_id_of_the_address() {
    let statement = removal_statement(&four_dnodes(), 3).unwrap();
    assert_eq!((statement.text.as_str(), statement.mode), ("DROP DNODE 4", Mode::LongRunning));
    let mut again = four_dnodes();
    again.members.get_mut(&td(3)).unwrap().id = 12;
    assert_eq!(removal_statement(&again, 3).unwrap().text, "DROP DNODE 12");
}

#[test]
fn unlisted_dnode_is_refused() {
    assert_refused(removal_statement(&four_dnodes(), 9), "does not list a dnode", "plan again");
}

#[test]
fn first_endpoint_is_never_removed() {
    let mut topology = four_dnodes();
    topology.voters.clear();
    assert_refused(removal_statement(&topology, 0), "td-0 is the seed node", "keep this member");
}

/// TDengine would accept the drop and stay in `dropping*` forever, which blocks all other changes.
#[test]
fn offline_dnode_is_refused() {
    assert_refused(
        removal_statement(&topology_at("killed"), 2),
        "td-2 is offline (status msg timeout)",
        "recover it",
    );
    assert_refused(
        removal_statement(&topology_at("killed"), 3),
        "td-2 is offline (status msg timeout)",
        "recover it",
    );
}

#[test]
fn removal_is_refused_while_busy() {
    assert_refused(
        removal_statement(&topology_at("dropping"), 2),
        "is busy with `drop-dnode`",
        "wait for the operation",
    );
    assert_refused(
        removal_statement(&topology_at("wedged"), 2),
        "is busy with `drop-dnode`",
        "recover td-3",
    );
    let topology = Topology { busy: topology_at("replicas altered").busy, ..four_dnodes() };
    assert_refused(
        removal_statement(&topology, 3),
        "is busy with `alter-db of a1`",
        "wait for the operation",
    );
}

/// Dropping the leader fails with error 819, and no statement transfers leadership.
#[test]
fn mnode_leader_is_refused() {
    let mut topology = four_dnodes();
    topology.voters.get_mut(&td(0)).unwrap().is_leader = false;
    topology.voters.get_mut(&td(1)).unwrap().is_leader = true;
    assert_refused(removal_statement(&topology, 1), "td-1 is the mnode leader", "delete its pod");
}

/// TDengine refuses the drop with error 820. A dnode without vnodes does not count.
#[test]
fn storage_dnodes_must_cover_replica_count() {
    let mut three = topology_at("compute-only");
    three.members.remove(&td(3));
    assert_refused(
        removal_statement(&three, 2),
        "replica count of 3, but the number of storage dnodes would drop to 2",
        "add more",
    );
    assert!(removal_statement(&three, 4).is_ok(), "a dnode without vnodes can be removed");
    let single = with_replicas(1, three);
    assert!(removal_statement(&single, 2).is_ok());
}

#[test]
fn remaining_dnodes_need_vnode_capacity() {
    let full = |room: u64| {
        let mut topology = four_dnodes();
        for (address, member) in &mut topology.members {
            if *address != td(3) {
                member.regions_max = Some(member.regions);
            }
        }
        let first = topology.members.get_mut(&td(0)).unwrap();
        first.regions_max = Some(first.regions + room);
        removal_statement(&topology, 3)
    };
    assert_refused(
        full(1),
        "2 vnodes must leave dnode 4, but the other dnodes have capacity for only 1 more",
        "`supportVnodes`",
    );
    assert!(full(2).is_ok());
}
