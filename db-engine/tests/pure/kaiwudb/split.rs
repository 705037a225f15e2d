//! `scale_out = "split"`: when ranges are cut smaller, and how small.

use db_engine::database_change::{DatabaseChange, Fact};
use db_engine::engine::TopologyMember;
use db_engine::holdings::Load;
use db_engine::topology::GroupSizes;

use super::*;

const NEW: &str = "power-data-3.x";

/// The cluster as a plan takes it whose fourth node is still to come.
fn growing(mut seen: Topology) -> Topology {
    let new = TopologyMember { id: -1, regions: 0, ..seen.members["power-data-0.x"].clone() };
    seen.members.insert(NEW.to_owned(), new);
    seen
}

/// The recorded cluster, with so many MiB in all replicas together.
fn holding(mib: u64) -> Topology {
    let group_sizes = Some(GroupSizes { largest: 512 << 20, stored: mib << 20 });
    Topology { group_sizes, ..seen(status("four nodes")) }
}

fn due(seen: &Topology) -> Option<DatabaseChange> {
    let cluster = ClusterSpec { split_for: vec![NEW.to_owned()], ..spec() };
    driver(KWDB_KIND).due_changes(&cluster, &[], seen).unwrap().pop()
}

fn loaded(groups: u32, bytes: u64) -> Simulated {
    let mut sim = founded(3);
    look(&mut sim, 120_000);
    sim.load(Load { databases: 1, groups, bytes, partitions: 1 }).unwrap();
    sim
}

#[test]
fn sizes_are_read_from_the_default_zone_and_the_stores() {
    let sizes = GroupSizes { largest: 512 << 20, stored: 255_302_831 };
    assert_eq!(seen(status("four nodes")).group_sizes, Some(sizes));
}

#[test]
fn a_release_without_the_metric_is_surveyed_and_not_split() {
    let Answer::Table(mut health) = table("health") else { panic!("a table") };
    health.rows[0][3] = Value::Null;
    assert_eq!(due(&growing(read_with("health", &Answer::Table(health)).unwrap())), None);
}

#[test]
fn a_share_is_cut_into_ten_ranges_or_more_of_at_least_64_mib() {
    let sizes = [
        (192, None),
        (195, Some(64)),
        (5_119, Some(64)),
        (5_120, Some(128)),
        (20_479, Some(256)),
        (20_480, None),
    ];
    for (stored, mib) in sizes {
        let shows = due(&growing(holding(stored))).map(|change| change.shows);
        assert_eq!(shows, mib.map(|mib: u64| Fact::Splits { above: mib << 20 }), "{stored} MiB");
    }
}

#[test]
fn no_amount_of_data_makes_a_split_due_without_a_new_node_that_asks_for_it() {
    for stored in (0..20).map(|power| 1 << power) {
        assert_eq!(due(&holding(stored)), None, "{stored} MiB");
        let of_another_pool =
            driver(KWDB_KIND).due_changes(&spec(), &[], &growing(holding(stored)));
        assert_eq!(of_another_pool, Ok(Vec::new()), "{stored} MiB");
    }
}

#[test]
fn a_node_that_comes_beside_a_lost_one_waits_for_no_split() {
    let mut seen = growing(holding(6_000));
    seen.members.get_mut("power-data-1.x").unwrap().state = MemberState::Unknown;
    assert_eq!(due(&seen), None);
}

#[test]
fn ranges_are_split_once_and_keep_their_replicas() {
    let mut sim = loaded(4, 500 << 20);
    let before = look(&mut sim, 121_000);
    let change = due(&growing(before.clone())).unwrap();
    assert!(change.shows.holds(&before).is_err());
    assert_eq!(say(&mut sim, 0, &change.statement.unwrap().text, 122_000), Some(Answer::Accepted));
    let after = look(&mut sim, 123_000);
    assert_eq!((change.shows.holds(&after), after.why_not_idle()), (Ok(()), None));
    assert!(after.members.values().all(|member| member.regions == 57 + 16), "{after:?}");
    assert_eq!(due(&growing(after)), None);
}

#[test]
fn a_simulation_goes_on_with_the_sizes_that_were_seen() {
    let seen = look(&mut loaded(4, 500 << 20), 121_000);
    let mut copy = founded(3);
    copy.goes_on_as(&seen, 121_000);
    assert_eq!(look(&mut copy, 122_000).group_sizes, seen.group_sizes);
}

#[test]
fn a_simulation_takes_a_load_of_any_size() {
    assert_eq!(due(&growing(look(&mut loaded(24, u64::MAX), 121_000))), None);
}
