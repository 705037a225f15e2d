//! Tests the line that shows the leaders per member.

use std::sync::Arc;

use db_engine::engine::Topology;
use db_engine::placement::layout::{Group, Layout, LayoutMember, RegionKind, Replica};
use db_engine::placement::replica_map::ReplicaMap;
use tsinfra_model::plan::region_impact::leaders::LeaderCounts;
use tsinfra_presentation::render::sections::leaders;

fn line(topology: &Topology, group: &str) -> Option<String> {
    Some(leaders::line(&LeaderCounts::from_topology(topology)?, group))
}

/// Builds a topology with one group per entry of `leaders`. A group is on the first three members, or only on its
/// leader if that is a later member.
fn topology_with_leaders(leaders: &[Option<u32>], members: u32) -> Topology {
    let mut layout = Layout::new((0..members).map(LayoutMember::plain).collect());
    for leader in leaders.iter().copied() {
        let holders = leader.filter(|it| *it > 2).map_or(0..3, |it| it..it + 1);
        let replicas: Vec<Replica> = holders.map(|member| Replica { member, bytes: 1 }).collect();
        let group = Group { kind: RegionKind::Data, database: 0, leader };
        layout.push(group, &replicas).expect("a group");
    }
    let empty = ReplicaMap::new(Vec::new(), Vec::new()).expect("a map");
    Topology { replicas: Some(Arc::new(ReplicaMap { layout, ..empty })), ..Topology::default() }
}

#[test]
fn shows_current_and_balanced_counts() {
    let format_counts = |leaders: &[u32], members| {
        let leaders: Vec<Option<u32>> = leaders.iter().copied().map(Some).collect();
        line(&topology_with_leaders(&leaders, members), "Region")
    };
    let expected = |what: &str| Some(format!("Region leaders per member, highest first: {what}"));
    assert_eq!(format_counts(&[2, 0, 1, 0], 4), expected("2, 1, 1 (balanced)"));
    assert_eq!(format_counts(&[0, 0, 1, 0], 4), expected("3, 1, 0 (if balanced: 2, 1, 1)"));
    let many: Vec<u32> = (0..20).chain([0, 0]).collect();
    assert_eq!(format_counts(&many, 20), expected("1 to 3 (if balanced: 1 to 2)"));
}

#[test]
fn omits_counts_while_leaders_change() {
    let idle = topology_with_leaders(&[Some(0), Some(1)], 3);
    assert!(line(&idle, "Region").is_some());
    let busy = Topology { busy: vec!["a change".to_owned()], ..idle };
    assert_eq!(line(&busy, "Region"), None);
    assert_eq!(line(&topology_with_leaders(&[Some(0), None], 3), "Region"), None);
    assert_eq!(line(&Topology::default(), "Region"), None);
}
