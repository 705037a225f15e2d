//! The one-line explanations of replica moves and of remaining imbalance.

use db_engine::placement::ReplicaMove;
use db_engine::placement::explain::MoveExplainer;
use db_engine::placement::fill::{PlacementGoal, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::separation::Separation;

mod properties;

const GROUP: Group = Group { kind: RegionKind::Data, database: 0, leader: None };
const GIB: u64 = 1 << 30;

/// Members assigned round-robin to three zones, and groups as (holders, size).
fn layout(members: u32, groups: &[(&[u32], u64)]) -> Layout {
    let plain = |index| LayoutMember { zone: index % 3, ..LayoutMember::plain(index) };
    let mut layout = Layout::new((0..members).map(plain).collect());
    for (holders, bytes) in groups {
        let replica = |member: &u32| Replica { member: *member, bytes: *bytes };
        layout.push(GROUP, &holders.iter().map(replica).collect::<Vec<_>>()).unwrap();
    }
    layout
}

fn line(layout: &Layout, apart: Separation, one: ReplicaMove) -> String {
    lines(layout, apart, &[one]).remove(0)
}

fn lines(layout: &Layout, apart: Separation, moves: &[ReplicaMove]) -> Vec<String> {
    let reasons =
        MoveExplainer::new(layout, PlacementGoal { separation: apart, tolerance: 100 }, moves);
    let line = |one: &ReplicaMove| {
        reasons.explain(*one).line(|it| format!("d{it}"), |it| format!("region {it}"))
    };
    moves.iter().map(line).collect()
}

#[test]
fn reason_shows_excess_and_skipped_members() {
    let mut layout = layout(6, &[(&[0, 1], 10 * GIB), (&[0, 2], 10 * GIB), (&[0], 10 * GIB)]);
    layout.set_move_role(5, MoveRole::Frozen);
    let one = ReplicaMove { group: 0, from: 0, to: 2, bytes: 10 * GIB };
    assert_eq!(
        line(&layout, Separation::Members, one),
        "d0 has 300.0% of its fair share; d2 has 100.0% of its fair share (emptier members skipped: 1 not \
         accepting replicas, 2 eligible but not chosen)"
    );
    let other = ReplicaMove { group: 1, from: 0, to: 3, bytes: 10 * GIB };
    layout.set_move_role(0, MoveRole::Draining);
    assert_eq!(
        line(&layout, Separation::Members, other),
        "d0 is being drained; d3 has 0.0% of its fair share"
    );
}

/// The larger replica is the reason for both moves, and each line makes sense alone.
#[test]
fn swap_has_one_reason() {
    let layout = layout(2, &[(&[0], 9), (&[0], 5), (&[1], 4)]);
    let there = ReplicaMove { group: 0, from: 0, to: 1, bytes: 9 };
    let back = ReplicaMove { group: 2, from: 1, to: 0, bytes: 4 };
    assert_eq!(
        lines(&layout, Separation::Members, &[there, back]),
        [
            "d0 has 155.5% of its fair share; d1 has 44.4% of its fair share; region 2 moves the other way in exchange",
            "exchanged for the larger region 0: d0 has 155.5% of its fair share; d1 has 44.4% of its fair share",
        ]
    );
}

/// d1 keeps its fair share: it receives one replica and sends another.
#[test]
fn intermediate_member_shows_both_moves() {
    let layout = layout(3, &[(&[0, 2], 5), (&[0], 5), (&[1], 5)]);
    let first = ReplicaMove { group: 0, from: 0, to: 1, bytes: 5 };
    let second = ReplicaMove { group: 2, from: 1, to: 2, bytes: 5 };
    assert_eq!(
        lines(&layout, Separation::Members, &[first, second]),
        [
            "d0 has 166.6% of its fair share; d1 sends region 2 to d2 in exchange",
            "d1 receives region 0 from d0 in exchange; d2 has 83.3% of its fair share",
        ]
    );
}

/// Skipped members are counted per member if zones matter, and from sorted lists otherwise.
#[test]
fn zone_conflict_is_reported() {
    let layout = layout(6, &[(&[0, 1], 10 * GIB), (&[0, 2], 10 * GIB), (&[0, 4], 4 * GIB)]);
    let one = ReplicaMove { group: 0, from: 0, to: 2, bytes: 10 * GIB };
    let text = line(&layout, Separation::Zones, one);
    assert!(text.contains("1 in a zone that holds region 0"), "{text}");
    assert!(!line(&layout, Separation::Members, one).contains("zone"));
}

/// The obstacle to balance that the certificate of `fill` reports.
fn obstacle(layout: &Layout, apart: Separation, tolerance: u32) -> String {
    let found = fill(layout, PlacementGoal { separation: apart, tolerance }).unwrap();
    let obstacle = found.certificate.obstacle;
    obstacle.map_or_else(String::new, |it| {
        it.describe(|index| format!("d{index}"), |group| format!("region {group}"))
    })
}

#[test]
fn no_obstacle_if_bound_is_reached() {
    let layout = layout(2, &[(&[0], 5), (&[0], 5)]);
    assert_eq!(obstacle(&layout, Separation::Members, 0), "");
}

/// One of two members holds 11, 5 and 3 bytes. At least 7 bytes must move, and the smallest sufficient set has 8.
#[test]
fn only_whole_replicas_move() {
    let layout = layout(2, &[(&[0], 11), (&[0], 5), (&[0], 3)]);
    assert_eq!(
        obstacle(&layout, Separation::Members, 200),
        "Only whole replicas can move, and only to eligible members. tsinfra found no smaller set of moves."
    );
}

#[test]
fn oversized_replica_is_reported() {
    let layout = layout(3, &[(&[0], 20), (&[1], 4), (&[2], 4)]);
    assert_eq!(
        obstacle(&layout, Separation::Members, 100),
        "No set of moves can balance all members: 3 members remain unbalanced. d0 has 222.2% of its fair share. \
         Of 2 possible moves from this member, 2 would only shift the imbalance to another member. \
         The smallest replica that is too large to help is region 0 (222.2% of the fair share)."
    );
}

/// Two groups are on every eligible member, one group is too large, and d3 accepts no replicas.
#[test]
fn each_obstacle_is_counted() {
    let mut layout = layout(4, &[(&[0, 1, 2], 9), (&[0, 1, 2], 9), (&[0, 1], 20)]);
    layout.set_move_role(3, MoveRole::Frozen);
    assert_eq!(
        obstacle(&layout, Separation::Members, 10),
        "tsinfra found no set of moves that balances all members: 3 members remain unbalanced. \
         d2 has 58.0% of its fair share. \
         Of 6 possible moves to this member, 2 would only shift the imbalance to another member, \
         4 would put two replicas of a group on one member. The smallest replica that is too large to help is \
         region 2 (64.5% of the fair share)."
    );
}
