//! Properties of rebalancing, compared with the exact optimum on small instances.

use db_engine::placement::fill::{PlacementGoal, PlacementOutcome, fill};
use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::obstacle::UnbalancedMember;
use db_engine::placement::separation::{Separation, SeparationRule};
use proptest::prelude::*;

use crate::config::proptest_config;

/// An instance from the `coarse` directory, with a known optimum.
struct CorpusCase {
    name: String,
    layout: Layout,
    wanted: PlacementGoal,
    /// The fewest bytes to move, or `None` if the limits cannot be satisfied.
    optimum: Option<u64>,
    /// Whether unequal zones make the shares differ from the equal shares that the corpus assumes.
    is_uneven: bool,
}

fn load_corpus() -> Vec<CorpusCase> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pure/coarse");
    let files = std::fs::read_dir(directory).unwrap().map(|it| it.unwrap().path());
    let mut files: Vec<_> =
        files.filter(|it| it.extension().is_some_and(|it| it == "txt")).collect();
    files.sort();
    files.iter().map(|file| read_case(file)).collect()
}

fn read_case(file: &std::path::Path) -> CorpusCase {
    let text = std::fs::read_to_string(file).unwrap();
    let name = file.file_stem().unwrap().to_str().unwrap().to_owned();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let lines: Vec<(&str, Vec<u64>)> = lines
        .map(|line| {
            let mut words = line.split_whitespace();
            let word = words.next().unwrap();
            (word, words.map(|it| it.parse().unwrap()).collect())
        })
        .collect();
    let first = |word: &str| lines.iter().find(|line| line.0 == word).map(|line| &line.1);
    let zones = u32::try_from(first("zones").unwrap()[0]).unwrap();
    let members = u32::try_from(first("members").unwrap().iter().sum::<u64>()).unwrap();
    let plain = |index| LayoutMember { zone: index % zones, ..LayoutMember::plain(index) };
    let mut layout = Layout::new((0..members).map(plain).collect());
    for (_, numbers) in lines.iter().filter(|line| line.0 == "group") {
        let bytes = numbers[0];
        let member = |it: &u64| u32::try_from(*it).unwrap();
        let replicas: Vec<Replica> =
            numbers[1..].iter().map(|it| Replica { member: member(it), bytes }).collect();
        let group = Group { kind: RegionKind::Data, database: 0, leader: None };
        layout.push(group, &replicas).unwrap();
    }
    let tolerance = u32::try_from(first("tolerance").unwrap()[0]).unwrap();
    let apart = if zones > 1 { Separation::Zones } else { Separation::Members };
    let optimum = first("optimum").map(|it| it[0]);
    let is_uneven = is_uneven(&layout, zones);
    CorpusCase {
        name,
        layout,
        wanted: PlacementGoal { separation: apart, tolerance },
        optimum,
        is_uneven,
    }
}

/// Whether zone separation keeps the members of the largest zone below an equal share.
fn is_uneven(layout: &Layout, zones: u32) -> bool {
    let members = u64::try_from(layout.members().len()).unwrap();
    let groups = 0..u32::try_from(layout.group_count()).unwrap();
    let most = groups.map(|group| {
        let places = layout.replicas(group);
        layout.all_bytes()[places.start]
            * u64::try_from(places.len()).unwrap().div_ceil(zones.into())
    });
    let total: u64 = layout.all_bytes().iter().sum();
    total * members.div_ceil(zones.into()) > most.sum::<u64>() * members
}

fn after(layout: &Layout, found: &PlacementOutcome) -> Layout {
    let mut after = layout.clone();
    after.apply_moves(&found.moves);
    after
}

fn groups(layout: &Layout) -> std::ops::Range<u32> {
    0..u32::try_from(layout.group_count()).unwrap()
}

/// Checks that holders are distinct, and that no host or zone exceeds both its limit and its previous count for a group.
fn assert_valid(layout: &Layout, apart: Separation, found: &PlacementOutcome) {
    let (rule, after) = (SeparationRule::for_moves(layout, apart), after(layout, found));
    for group in groups(layout) {
        let (before, now) = (layout.holders(group), after.holders(group));
        for (at, member) in now.iter().enumerate() {
            assert!(!now[..at].contains(member), "group {group} is twice on {member}");
            let zone = |it: &u32| layout.member(*it).zone;
            let host = |it: &u32| layout.member(*it).host;
            let count = |of: &[u32], domain: &dyn Fn(&u32) -> u32| {
                let same = of.iter().filter(|it| domain(it) == domain(member)).count();
                u32::try_from(same).unwrap()
            };
            assert!(count(now, &zone) <= rule.per_zone(layout, group).max(count(before, &zone)));
            assert!(count(now, &host) <= rule.per_host(layout, group).max(count(before, &host)));
        }
    }
    let bytes: u64 = found.moves.iter().map(|it| it.bytes).sum();
    assert_eq!(bytes, found.certificate.moved);
    for one in &found.moves {
        assert_ne!(layout.member(one.from).move_role, MoveRole::Frozen, "{one:?}");
        assert_eq!(layout.member(one.to).move_role, MoveRole::Balanced, "{one:?}");
        assert!(layout.allows(one.group, one.to), "{one:?}");
    }
}

/// Checks that planning again moves nothing.
fn assert_idempotent(layout: &Layout, wanted: PlacementGoal, found: &PlacementOutcome) {
    let again = fill(&after(layout, found), wanted).unwrap();
    assert_eq!(again.moves, [], "{layout:?} {found:?} {:?}", again.certificate);
}

/// Whether the certificate claims that no set of moves can balance the members.
fn is_impossible(found: &PlacementOutcome) -> bool {
    found.certificate.obstacle.as_ref().is_some_and(|obstacle| obstacle.is_impossible)
}

/// The search has no guarantee for a single case, so this checks the total. It may miss a balance
/// only with a tolerance far below the 10% that plans use.
#[test]
fn corpus_is_within_three_percent_of_optimum() {
    let (all, mut unbalanced, mut moved, mut least) = (load_corpus(), Vec::new(), 0, 0);
    for case in all.iter().step_by(crate::config::sample_stride()) {
        let found = fill(&case.layout, case.wanted).unwrap();
        assert_valid(&case.layout, case.wanted.separation, &found);
        let (name, is_balanced) = (&case.name, found.certificate.outside.is_empty());
        match case.optimum {
            _ if case.is_uneven => assert!(is_balanced, "{name}"),
            None => assert!(!is_balanced, "{name}"),
            Some(optimum) if is_balanced => {
                assert!(found.certificate.moved >= optimum, "{name}");
                assert!(found.certificate.bound <= optimum, "{name}");
                (moved, least) = (moved + found.certificate.moved, least + optimum);
            }
            Some(_) => {
                assert!(!is_impossible(&found) && case.wanted.tolerance <= 50, "{name}");
                unbalanced.push(name);
            }
        }
    }
    assert!(moved * 100 <= least * 103, "{moved} of {least}");
    assert!(unbalanced.len() <= 5, "{unbalanced:#?}");
    let uneven = all.iter().filter(|case| case.is_uneven).count();
    assert_eq!((all.len(), uneven), (177, 10));
}

#[test]
fn rebalance_is_idempotent_and_deterministic() {
    let is_sampled = |at: &usize| at.is_multiple_of(12);
    let all = load_corpus();
    for one in (0..all.len()).filter(is_sampled).map(|at| &all[at]) {
        let found = fill(&one.layout, one.wanted).unwrap();
        assert_idempotent(&one.layout, one.wanted, &found);
        assert_eq!(found, fill(&one.layout, one.wanted).unwrap(), "{}", one.name);
    }
    for one in all.iter().filter(|it| it.optimum.is_none()) {
        assert_idempotent(&one.layout, one.wanted, &fill(&one.layout, one.wanted).unwrap());
    }
}

/// Gives each replica the size of the largest in its group, as rebalancing does.
fn with_uniform_sizes(layout: &Layout) -> Layout {
    let mut even = Layout::new(layout.members().to_vec());
    for group in groups(layout) {
        let bytes = *layout.all_bytes()[layout.replicas(group)].iter().max().unwrap();
        let replica = |member: &u32| Replica { member: *member, bytes };
        let replicas: Vec<Replica> = layout.holders(group).iter().map(replica).collect();
        even.push(layout.group(group), &replicas).unwrap();
    }
    even
}

/// Shrinks each replica by up to `max_permille` thousandths, so that sizes differ within groups.
fn with_varied_sizes(layout: &Layout, max_permille: u64) -> Layout {
    let mut varied = Layout::new(layout.members().to_vec());
    for group in groups(layout) {
        let replica = |index: usize| {
            let (member, bytes) = (layout.all_holders()[index], layout.all_bytes()[index]);
            let less = (index as u64 * 7919 + bytes * 31) % (max_permille + 1);
            Replica { member, bytes: bytes - bytes * less / 1000 }
        };
        let replicas: Vec<Replica> = layout.replicas(group).map(replica).collect();
        varied.push(layout.group(group), &replicas).unwrap();
    }
    varied
}

/// Members in zones, with groups of up to three replicas. In a few groups, the replica sizes differ.
pub(crate) fn layouts(members: u32, most: usize) -> impl Strategy<Value = Layout> {
    let member = (0..12_u32, 1..4_u64);
    let members = prop::collection::vec(member, 2..members as usize);
    let holders = prop::collection::btree_set(0..24_u32, 1..4);
    let group = (holders, 1..400_u64, 0..8_u64);
    (members, prop::collection::vec(group, 1..most), 1..4_u32, 0..3_u32).prop_map(
        |(members, groups, zones, hosts)| {
            let count = u32::try_from(members.len()).unwrap();
            let member = |(index, (duty, weight)): (u32, (u32, u64))| LayoutMember {
                host: if hosts == 0 { index % count.div_ceil(2) } else { index },
                zone: (if hosts == 0 { index % count.div_ceil(2) } else { index }) % zones,
                weight: if hosts == 2 { weight } else { 1 },
                move_role: match duty {
                    0 => MoveRole::SourceOnly,
                    1 => MoveRole::Frozen,
                    2 => MoveRole::Draining,
                    _ => MoveRole::Balanced,
                },
                capacity: if duty > 9 { 150 * weight } else { u64::MAX },
            };
            let mut layout = Layout::new((0..).zip(members).map(member).collect());
            for (database, (holders, bytes, odd)) in (0..3).cycle().zip(groups) {
                let group = Group { kind: RegionKind::Data, database, leader: None };
                let holders = holders.into_iter().map(|it| it % count);
                let holders: std::collections::BTreeSet<u32> = holders.collect();
                let bytes_of = |at: u64| if odd == 0 { bytes + at } else { bytes };
                let replicas: Vec<Replica> = (0..)
                    .zip(holders)
                    .map(|(at, member)| Replica { member, bytes: bytes_of(at) })
                    .collect();
                layout.push(group, &replicas).unwrap();
            }
            layout
        },
    )
}

pub(crate) fn any_wanted() -> impl Strategy<Value = PlacementGoal> {
    let apart =
        prop_oneof![Just(Separation::Members), Just(Separation::Hosts), Just(Separation::Zones)];
    (apart, 0..300_u32)
        .prop_map(|(apart, tolerance)| PlacementGoal { separation: apart, tolerance })
}

/// Checks the properties that hold for every result.
pub(crate) fn check_properties(layout: &Layout, wanted: PlacementGoal) {
    let Ok(found) = fill(layout, wanted) else { return };
    assert_idempotent(layout, wanted, &found);
    let layout = &layout.with_uniform_sizes().unwrap_or_else(|| layout.clone());
    let certificate = &found.certificate;
    assert_valid(layout, wanted.separation, &found);
    if certificate.outside.is_empty() {
        assert!(certificate.moved >= certificate.bound, "{certificate:?}");
        assert!(!is_impossible(&found), "{certificate:?}");
    }
    if certificate.bound == 0 {
        assert_eq!(found.moves, []);
    }
    let (before, after) = (layout.bytes_per_member(), after(layout, &found).bytes_per_member());
    for (member, (had, has)) in layout.members().iter().zip(before.iter().zip(&after)) {
        assert!(
            has <= had || *has <= member.capacity,
            "{had} to {has}, capacity {}: {found:?}",
            member.capacity
        );
    }
    let is_perfect = certificate.outside.is_empty() && certificate.moved == certificate.bound;
    assert_eq!(certificate.obstacle.is_none(), is_perfect, "{certificate:?}");
    if let Some(hindrance) = &certificate.obstacle {
        assert_eq!(hindrance.outside, certificate.outside.len());
        let worst = hindrance.worst.as_ref();
        assert_eq!(worst.is_none(), certificate.outside.is_empty());
        let is_outside =
            |it: &UnbalancedMember| certificate.outside.contains(&it.member) && it.unused == 0;
        assert!(worst.is_none_or(is_outside), "{hindrance:?}");
    }
}

/// The fewest bytes to move so that each member holds between `lo` and `hi`, by brute force.
fn brute_force_minimum(layout: &Layout, lo: u64, hi: u64) -> Option<u64> {
    let members = u32::try_from(layout.members().len()).unwrap();
    let mut all: Vec<(Vec<u64>, u64)> = vec![(vec![0; members as usize], 0)];
    for group in groups(layout) {
        let holders = layout.holders(group);
        let bytes = layout.all_bytes()[layout.replicas(group).start];
        let sets = (0_u32..1 << members).filter(|set| set.count_ones() as usize == holders.len());
        let mut next = Vec::new();
        for set in sets {
            let chosen: Vec<u32> = (0..members).filter(|it| set >> it & 1 == 1).collect();
            let moved = chosen.iter().filter(|it| !holders.contains(it)).count() as u64 * bytes;
            for (held, before) in &all {
                let mut held = held.clone();
                chosen.iter().for_each(|member| held[*member as usize] += bytes);
                next.push((held, before + moved));
            }
        }
        next.sort_unstable();
        next.dedup_by(|later, first| later.0 == first.0);
        all = next;
    }
    let is_inside = |held: &Vec<u64>| held.iter().all(|held| (lo..=hi).contains(held));
    all.into_iter().filter(|it| is_inside(&it.0)).map(|it| it.1).min()
}

/// Identical members with a few groups.
fn tiny_layouts() -> impl Strategy<Value = Layout> {
    let group = (prop::collection::btree_set(0..12_u32, 1..4), 1..40_u64);
    (3..5_u32, 1..4_u32, prop::collection::vec(group, 1..6)).prop_map(|(members, old, groups)| {
        let mut layout = Layout::new((0..members).map(LayoutMember::plain).collect());
        for (holders, bytes) in groups {
            let holders = holders.into_iter().map(|it| it % old.min(members));
            let holders: std::collections::BTreeSet<u32> = holders.collect();
            let replicas: Vec<Replica> =
                holders.into_iter().map(|member| Replica { member, bytes }).collect();
            let group = Group { kind: RegionKind::Data, database: 0, leader: None };
            layout.push(group, &replicas).unwrap();
        }
        layout
    })
}

/// The result of one plan must pass the capacity check of the next.
#[test]
fn replanning_finds_enough_capacity() {
    let member = |host, zone, duty, weight, room| {
        let plain = LayoutMember::plain(host);
        LayoutMember { zone, move_role: duty, weight, capacity: room, ..plain }
    };
    let mut layout = Layout::new(vec![
        member(0, 0, MoveRole::Balanced, 2, u64::MAX),
        member(1, 1, MoveRole::Balanced, 1, 150),
        member(2, 2, MoveRole::SourceOnly, 1, u64::MAX),
        member(3, 0, MoveRole::Balanced, 1, 150),
    ]);
    let groups: [&[(u32, u64)]; 6] = [
        &[(2, 7)],
        &[(1, 108), (3, 109)],
        &[(2, 1), (3, 2)],
        &[(1, 32), (2, 33)],
        &[(1, 222), (3, 222)],
        &[(2, 249)],
    ];
    for replicas in groups {
        let group = Group { kind: RegionKind::Data, database: 0, leader: None };
        let replica = |&(member, bytes): &(u32, u64)| Replica { member, bytes };
        let replicas: Vec<Replica> = replicas.iter().map(replica).collect();
        layout.push(group, &replicas).unwrap();
    }
    let wanted = PlacementGoal { separation: Separation::Zones, tolerance: 121 };
    assert!(fill(&layout, wanted).is_ok());
    check_properties(&with_varied_sizes(&layout, 281), wanted);
}

#[test]
fn overfull_member_sheds_its_small_replicas() {
    let member = |host, weight, capacity| LayoutMember {
        host,
        zone: 0,
        move_role: MoveRole::Balanced,
        weight,
        capacity,
    };
    let mut layout = Layout::new(vec![member(0, 2, 300), member(1, 3, u64::MAX)]);
    let groups: [&[(u32, u64)]; 4] = [&[(0, 310), (1, 311)], &[(0, 1)], &[(0, 1)], &[(1, 243)]];
    for (database, replicas) in (0..3).cycle().zip(groups) {
        let group = Group { kind: RegionKind::Data, database, leader: None };
        let replica = |&(member, bytes): &(u32, u64)| Replica { member, bytes };
        layout.push(group, &Vec::from_iter(replicas.iter().map(replica))).unwrap();
    }

    let wanted = PlacementGoal { separation: Separation::Members, tolerance: 0 };
    assert_eq!(fill(&layout, wanted).unwrap().moves.len(), 2);
    check_properties(&layout, wanted);
}

proptest! {
    #![proptest_config(proptest_config(32))]

    #[test]
    fn small_layouts_satisfy_properties(layout in layouts(8, 14), wanted in any_wanted()) {
        check_properties(&layout, wanted);
    }

    #[test]
    fn varied_replica_sizes_converge(
        layout in layouts(8, 14), wanted in any_wanted(), most in 0..1000_u64,
    ) {
        check_properties(&with_varied_sizes(&layout, most), wanted);
    }

    #[test]
    fn tiny_layouts_match_brute_force(
        layout in tiny_layouts(), tolerance in 0..600_u32, differ in prop::option::of(1..500_u64),
    ) {
        let input = differ.map_or_else(|| layout.clone(), |most| with_varied_sizes(&layout, most));
        let layout = with_uniform_sizes(&input);
        let total: u64 = layout.all_bytes().iter().sum();
        let members = layout.members().len() as u64;
        let lo = total * (1000 - u64::from(tolerance)) / (1000 * members);
        let hi = (total * (1000 + u64::from(tolerance))).div_ceil(1000 * members);
        let found = fill(&input, PlacementGoal { separation: Separation::Members, tolerance }).unwrap();
        match brute_force_minimum(&layout, lo, hi) {
            Some(brute_force_minimum) => {
                prop_assert_eq!(found.certificate.moved, brute_force_minimum);
                prop_assert!(found.certificate.outside.is_empty());
            }
            None => prop_assert!(!found.certificate.outside.is_empty()),
        }
        assert_idempotent(&input, PlacementGoal { separation: Separation::Members, tolerance }, &found);
    }

    #[test]
    fn draining_member_is_emptied(layout in tiny_layouts(), draining in 0..3_u32) {
        let mut layout = layout;
        layout.set_move_role(draining, MoveRole::Draining);
        // This tolerance allows any member to accept any replica.
        let wanted = PlacementGoal { separation: Separation::Members, tolerance: 100_000 };
        let found = fill(&layout, wanted).unwrap();
        let after = after(&layout, &found);
        let members = layout.members().len();
        for group in groups(&layout).filter(|it| layout.holders(*it).len() < members) {
            prop_assert!(!after.holders(group).contains(&draining), "{:?}", found);
        }
    }
}

proptest! {
    #![proptest_config(proptest_config(8))]

    #[test]
    fn medium_layouts_satisfy_properties(layout in layouts(16, 60), wanted in any_wanted()) {
        check_properties(&layout, wanted);
        check_properties(&with_varied_sizes(&layout, 100), wanted);
    }
}
