//! `scale_out = "split"`: when ranges are split, and to what size.

use db_engine::database_change::{DatabaseChange, DatabaseCondition};
use db_engine::engine::TopologyMember;
use db_engine::placement::replica_map::Load;
use db_engine::topology::GroupSizes;

use super::*;

const NEW: &str = "power-data-3.x";

/// Adds a fourth node that is planned but has not joined yet.
fn with_pending_node(mut seen: Topology) -> Topology {
    let new = TopologyMember { id: -1, regions: 0, ..seen.members["power-data-0.x"].clone() };
    seen.members.insert(NEW.to_owned(), new);
    seen
}

/// The recorded cluster, with `mib` MiB stored across all replicas.
fn with_stored_mib(mib: u64) -> Topology {
    let group_sizes = Some(GroupSizes { largest: 512 << 20, stored: mib << 20 });
    Topology { group_sizes, ..topology(status("four nodes")) }
}

fn due_split(seen: &Topology) -> Option<DatabaseChange> {
    let cluster = ClusterSpec { split_for: vec![NEW.to_owned()], ..spec() };
    let due = driver(KWDB_KIND).pending_changes(&cluster, &[], seen).unwrap();
    due.into_iter().rfind(|change| !change.name.starts_with("setting/diagnostics"))
}

fn loaded_sim(groups: u32, bytes: u64) -> Simulated {
    let mut sim = bootstrapped(3);
    observe(&mut sim, 120_000);
    sim.load(Load { databases: 1, groups, bytes, partitions: 1 }).unwrap();
    sim
}

#[test]
fn sizes_come_from_default_zone_and_stores() {
    let sizes = GroupSizes { largest: 512 << 20, stored: 255_302_831 };
    assert_eq!(topology(status("four nodes")).group_sizes, Some(sizes));
}

#[test]
fn missing_metric_prevents_split() {
    let Answer::ResultTable(mut health) = table("health") else { panic!("a table") };
    health.rows[0][3] = Value::Null;
    assert_eq!(
        due_split(&with_pending_node(read_with("health", &Answer::ResultTable(health)).unwrap())),
        None
    );
}

#[test]
fn share_splits_into_ten_ranges_of_at_least_64_mib() {
    let sizes = [
        (192, None),
        (195, Some(64)),
        (5_119, Some(64)),
        (5_120, Some(128)),
        (20_479, Some(256)),
        (20_480, None),
    ];
    for (stored, mib) in sizes {
        let shows =
            due_split(&with_pending_node(with_stored_mib(stored))).map(|change| change.condition);
        assert_eq!(
            shows,
            mib.map(|mib: u64| DatabaseCondition::SplitSize { above: mib << 20 }),
            "{stored} MiB"
        );
    }
}

#[test]
fn no_split_without_new_node() {
    for stored in (0..20).map(|power| 1 << power) {
        assert_eq!(due_split(&with_stored_mib(stored)), None, "{stored} MiB");
        let other_pool_changes = driver(KWDB_KIND).pending_changes(
            &spec(),
            &[],
            &with_pending_node(with_stored_mib(stored)),
        );
        assert_eq!(other_pool_changes, Ok(Vec::new()), "{stored} MiB");
    }
}

#[test]
fn no_split_while_a_node_is_down() {
    let mut seen = with_pending_node(with_stored_mib(6_000));
    seen.members.get_mut("power-data-1.x").unwrap().state = MemberState::Unknown;
    assert_eq!(due_split(&seen), None);
}

#[test]
fn ranges_split_once_and_keep_replicas() {
    let mut sim = loaded_sim(4, 500 << 20);
    let before = observe(&mut sim, 121_000);
    let change = due_split(&with_pending_node(before.clone())).unwrap();
    assert!(change.condition.check(&before).is_err());
    assert_eq!(send(&mut sim, 0, &change.statement.unwrap().text, 122_000), Some(Answer::Accepted));
    let after = observe(&mut sim, 123_000);
    assert_eq!((change.condition.check(&after), after.busy_reason()), (Ok(()), None));
    assert!(after.members.values().all(|member| member.regions == 57 + 16), "{after:?}");
    assert_eq!(due_split(&with_pending_node(after)), None);
}

#[test]
fn simulator_resumes_with_observed_sizes() {
    let seen = observe(&mut loaded_sim(4, 500 << 20), 121_000);
    let mut copy = bootstrapped(3);
    copy.adopt_topology(&seen, 121_000);
    assert_eq!(observe(&mut copy, 122_000).group_sizes, seen.group_sizes);
}

#[test]
fn simulator_accepts_any_load_size() {
    assert_eq!(
        due_split(&with_pending_node(observe(&mut loaded_sim(24, u64::MAX), 121_000))),
        None
    );
}
