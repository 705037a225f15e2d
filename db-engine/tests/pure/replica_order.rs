//! The order in which new members join must not decide where replicas move.

use db_engine::placement::layout::{MoveRole, RegionKind};
use db_engine::placement::replica_map::{ReplicaMap, ReportedReplica};

#[test]
fn empty_members_are_ordered_by_ordinal() {
    let on = |member: &str| ReportedReplica {
        group: 1,
        kind: RegionKind::Data,
        database: "a".to_owned(),
        member: member.to_owned(),
        bytes: None,
        is_leader: false,
    };
    let by_id = ["db-1", "db-0", "db-10", "db-2", "db-9"];
    let members = Vec::from_iter(by_id.map(|name| (name.to_owned(), MoveRole::Balanced)));

    let map = ReplicaMap::new(members, vec![on("db-0"), on("db-1")]).unwrap();
    assert_eq!(map.members, ["db-1", "db-0", "db-2", "db-9", "db-10"]);
}
