//! The placement of the region groups that `load` creates in a simulated IoTDB.

use std::collections::BTreeSet;

use db_engine::cluster::EngineKind;
use db_engine::drivers::driver;
use db_engine::placement::layout::{Layout, RegionKind};
use db_engine::placement::replica_map::Load;
use db_engine::statement::Answer;

use crate::sim::{observe_topology, running_sim, start_member};

const NOW_MS: u64 = 60_000;

fn loaded(members: usize, load: Load) -> Layout {
    let mut sim = running_sim();
    for ordinal in 3..members {
        start_member(&mut sim, &format!("dn-{ordinal}"), 600);
    }
    sim.load(load).unwrap();
    let (engine, topology) =
        (driver(EngineKind::Iotdb), observe_topology(&mut sim, "dn-0", NOW_MS));
    let statements = engine.replica_map_statements(&topology);
    let answers: Vec<Answer> =
        statements.iter().map(|it| sim.respond("dn-0", it, NOW_MS).unwrap()).collect();
    // Parsing fails if a member holds two replicas of one group.
    engine.read_replica_map(&answers, &topology).unwrap().layout
}

#[test]
fn replicas_are_balanced_and_scattered() {
    for (members, groups) in (3..=7).flat_map(|members| (1..=42).map(move |it| (members, it))) {
        let layout = loaded(members, Load { databases: groups, groups, bytes: 1, partitions: 1 });
        for kind in [RegionKind::Schema, RegionKind::Data] {
            let (mut counts, mut pairs) = (vec![0; members], BTreeSet::new());
            for group in layout.groups().filter(|it| layout.group(*it).kind == kind) {
                for one in layout.holders(group) {
                    counts[*one as usize] += 1;
                    pairs.extend(layout.holders(group).iter().map(|other| (one, other)));
                }
            }
            let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
            assert!(*most > 0 && most - least <= 1, "{groups} groups: {counts:?}");
            let has_all_pairs = pairs.len() == members * members;
            assert!(has_all_pairs || (groups as usize) < members * (members - 1), "{pairs:?}");
        }
    }
}
