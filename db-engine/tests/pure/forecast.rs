//! The prediction of IoTDB's partition table, compared with a real cluster, and the forecast of the members' loads, compared with
//! a simulation of each time partition.

use std::collections::VecDeque;

use db_engine::placement::forecast::{BalanceForecast, ForecastMember};
use db_engine::placement::layout::{MoveRole, RegionKind};
use db_engine::placement::replica_map::{Partitions, ReplicaMap, ReportedReplica, SlotCounts};
use db_engine::placement::slots::{SlotTable, predict};
use proptest::prelude::*;

use crate::config::proptest_config;

/// One database with a schema group, and data groups of `replicas` replicas on adjacent members.
fn database(members: usize, replicas: usize, active: u64, slots: &[u64]) -> ReplicaMap {
    let all = std::iter::once(active).chain(slots.iter().copied());
    let reported = all.clone().enumerate().flat_map(|(group, series)| {
        (0..replicas).map(move |at| ReportedReplica {
            group: group as i64,
            kind: if group == 0 { RegionKind::Schema } else { RegionKind::Data },
            database: "root.fleet".to_owned(),
            member: ((group * replicas + at) % members).to_string(),
            bytes: Some(if group == 0 { 0 } else { series * 30 }),
            is_leader: at == 0,
        })
    });
    let members = (0..members).map(|member| (member.to_string(), MoveRole::Balanced));
    let slots = (0..).zip(all.map(|series| SlotCounts { series, time: series * 3 })).collect();
    ReplicaMap { slots, ..ReplicaMap::new(members.collect(), reported.collect()).unwrap() }
}

fn table(active: u64, slots: &[u64]) -> SlotTable {
    SlotTable::all(&database(3, 2, active, slots)).remove(0)
}

/// The expected values are the increases of `TimeSlotNum` in one time partition of IoTDB 2.0.12.
#[test]
fn slots_spread_as_in_a_real_cluster() {
    let sorted = |mut slots: Vec<u64>| {
        slots.sort_unstable();
        slots
    };
    let large = table(925, &[462, 463]);
    assert_eq!(large.spread(2), [462, 463]);
    assert_eq!(sorted(large.spread(4)), [212, 213, 250, 250]);
    let split_again = table(925, &[462, 463, 212, 213]);
    assert_eq!(split_again.spread(4), [250, 250, 212, 213]);
    assert_eq!(split_again.grown_count(6), 6);
    assert_eq!(sorted(split_again.spread(6)), [130, 131, 166, 166, 166, 166]);
    let small = table(20, &[10, 10]);
    assert_eq!(small.spread(4), [10, 10, 0, 0]);
    assert_eq!((large.needed_count(4, 1), small.needed_count(4, 1)), (Some(4), None));
}

#[test]
fn a_database_without_a_size_gets_the_average_slot_size() {
    let sizes = [("root.large", 4000), ("root.new", 0), ("root.small", 2000)];
    let reported = (0..).zip(sizes).map(|(group, (database, bytes))| ReportedReplica {
        group,
        kind: RegionKind::Data,
        database: database.to_owned(),
        member: "0".to_owned(),
        bytes: Some(bytes),
        is_leader: true,
    });
    let members = [("0".to_owned(), MoveRole::Balanced)].into();
    let slots = (0..3).map(|group| (group, SlotCounts { series: 100, time: 100 })).collect();
    let map = ReplicaMap { slots, ..ReplicaMap::new(members, reported.collect()).unwrap() };
    let slot_bytes = SlotTable::all(&map).into_iter().map(|table| table.slot_bytes);
    assert_eq!(Vec::from_iter(slot_bytes), [40.0, 30.0, 20.0]);
}

#[test]
fn only_small_groups_are_young() {
    let map = database(3, 2, 1000, &[480, 480, 25, 15]);
    assert_eq!(SlotTable::all(&map)[0].history(&map.layout), [1, 2, 3]);
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn every_active_slot_has_one_group(
        slots in prop::collection::vec(1..150_u64, 1..7),
        count in 0..2_000_u64,
    ) {
        let active = slots.iter().sum();
        prop_assert_eq!(table(active, &slots).spread(count).iter().sum::<u64>(), active);
    }

    #[test]
    fn the_needed_groups_give_new_members_their_share(
        old in 3..9_usize,
        new in 1..4_usize,
        replicas in 1..4_usize,
        per_member in 1..4_usize,
    ) {
        let groups = old * per_member;
        let slots = vec![1000 / groups as u64; groups];
        let map = database(old, replicas, slots.iter().sum(), &slots);
        let table = &SlotTable::all(&map)[0];
        let count = table.needed_count((old + new) as u64, new as u64).unwrap();
        let growth = predict(&map.layout.with_new_members(new as u32), [(table, count)]);
        let bytes = |from: usize| growth[from..].iter().map(|member| member.bytes).sum::<f64>();
        let (share, fair) = (bytes(old) / bytes(0), new as f64 / (old + new) as f64);
        prop_assert!((0.7 * fair..=1.3 * fair).contains(&share), "{share} instead of {fair}");
    }

    #[test]
    fn the_forecast_matches_a_simulation(
        members in prop::collection::vec((1..2_000_u64, 90..110_u64), 1..6),
        written in 1..20_u64,
        retained in 1..40_u32,
    ) {
        let members = Vec::from_iter(members.into_iter().enumerate().map(|(at, (bytes, growth))| {
            ForecastMember { bytes, growth: growth as f64, weight: 1, is_new: at == 0 }
        }));
        let partitions = Partitions {
            interval: 1,
            origin: 0,
            series_slots: 1_000,
            regions_per_member: 0,
            written,
            retained: Some(retained),
        };
        let forecast = BalanceForecast { members: &members, partitions };
        let stored = written.min(retained.into());
        let old = Vec::from_iter(members.iter().map(|member| member.bytes as f64 / stored as f64));
        let mut queue = VecDeque::from(vec![old; stored as usize]);
        let mut balanced_since = None;
        for count in 0..=u64::from(retained) {
            let held = |at: usize| queue.iter().map(|partition| partition[at]).sum::<f64>();
            let all: f64 = (0..members.len()).map(held).sum();
            let fullest = (0..members.len()).map(held).fold(0.0, f64::max) * members.len() as f64;
            let row = forecast.after(count);
            prop_assert!((f64::from(row.share_of_new) - 1000.0 * held(0) / all).abs() < 0.51);
            prop_assert!((row.max_load as f64 - 1000.0 * fullest / all).abs() < 0.51);
            let is_balanced = row.max_load <= 1100 && row.min_load >= 900;
            balanced_since = balanced_since.or(Some(count)).filter(|_| is_balanced);
            queue.push_back(members.iter().map(|member| member.growth).collect());
            if queue.len() > retained as usize {
                queue.pop_front();
            }
        }
        prop_assert_eq!(forecast.balanced_after(100), balanced_since);
    }
}
