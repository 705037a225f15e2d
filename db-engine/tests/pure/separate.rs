//! Separating co-located replicas: safe after every move, minimal by brute force, and finished after one run.

use db_engine::placement::layout::{Group, Layout, LayoutMember, MoveRole, RegionKind, Replica};
use db_engine::placement::random::SplitMix;
use db_engine::placement::separate::separate;
use db_engine::placement::separation_loss::{FailureDomain, SeparationLoss};

fn layout(members: Vec<LayoutMember>, groups: &[Vec<u32>]) -> Layout {
    let mut layout = Layout::new(members);
    for holders in groups {
        let replicas: Vec<Replica> =
            holders.iter().map(|it| Replica { member: *it, bytes: 10 }).collect();
        layout
            .push(Group { kind: RegionKind::Data, database: 0, leader: None }, &replicas)
            .unwrap();
    }
    layout
}

/// Up to eight members on up to six hosts in up to three zones, with three groups of up to three replicas.
fn random_layout(seed: u64) -> Layout {
    let mut random = SplitMix(seed);
    let mut below = |bound: u32| u32::try_from(random.below(bound as usize)).unwrap();
    let (count, hosts, zones) = (3 + below(6), 1 + below(6), 1 + below(3));
    let member = |host| LayoutMember { zone: host % zones, ..LayoutMember::plain(host) };
    let members = (0..count).map(|_| member(below(hosts))).collect();
    let group = |_| {
        let mut free: Vec<u32> = (0..count).collect();
        (0..=below(3)).map(|taken| free.remove(below(count - taken) as usize)).collect()
    };
    layout(members, &(0..3).map(group).collect::<Vec<Vec<u32>>>())
}

/// The numbers of replica pairs that share a zone, and that share a host.
fn shared_pairs(layout: &Layout, holders: &[u32]) -> [usize; 2] {
    [FailureDomain::Zone, FailureDomain::Host].map(|domain| {
        let ids: Vec<u32> = holders.iter().map(|it| domain.id_for(layout.member(*it))).collect();
        (0..ids.len()).map(|at| ids[..at].iter().filter(|it| **it == ids[at]).count()).sum()
    })
}

#[test]
fn moves_are_safe_minimal_and_final() {
    let mut total = 0;
    for seed in 0..1_500 {
        let before = random_layout(seed);
        for domain in FailureDomain::ALL {
            let moves = separate(&before, domain).outcome.moves;
            total += moves.len();
            assert!(SeparationLoss::from_moves(&before, &moves).is_empty(), "seed {seed}");
            let mut after = before.clone();
            after.apply_moves(&moves);
            assert_eq!(separate(&after, domain).outcome.moves, [], "seed {seed}");
            for group in before.groups() {
                let holders = before.holders(group);
                let rank = |members: &[u32]| {
                    let moved = members.iter().filter(|it| !holders.contains(it)).count();
                    let [zones, hosts] = shared_pairs(&before, members);
                    (if domain == FailureDomain::Zone { zones } else { 0 }, hosts, moved)
                };
                let subsets = (0..1_u32 << before.members().len())
                    .filter(|it| it.count_ones() as usize == holders.len());
                let members = |bits: u32| {
                    Vec::from_iter(before.member_indexes().filter(|it| bits >> it & 1 == 1))
                };
                let allowed = subsets
                    .map(members)
                    .filter(|it| shared_pairs(&before, it)[0] <= shared_pairs(&before, holders)[0]);
                let best = allowed.map(|it| rank(&it)).min().unwrap();
                assert_eq!(
                    rank(after.holders(group)),
                    best,
                    "seed {seed}, {domain:?}, group {group}"
                );
                assert_eq!(
                    moves.iter().filter(|it| it.group == group).count(),
                    best.2,
                    "seed {seed}"
                );
            }
        }
    }
    assert!(total > 1_000, "{total}");
}

#[test]
fn full_and_closed_members_receive_nothing() {
    let with_third = |third| {
        layout(
            vec![LayoutMember::plain(0), LayoutMember::plain(0), third],
            &[vec![0, 1], vec![0, 1]],
        )
    };
    let small = separate(
        &with_third(LayoutMember { capacity: 15, ..LayoutMember::plain(1) }),
        FailureDomain::Host,
    );
    assert_eq!((small.groups, small.without_room), (1, 1));
    let closed = LayoutMember { move_role: MoveRole::SourceOnly, ..LayoutMember::plain(1) };
    assert_eq!(separate(&with_third(closed), FailureDomain::Host).outcome.moves, []);
}
