//! Scores the moves of every algorithm in the same way, independently of the measured code.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::{Layout, MoveRole};
use db_engine::placement::separation::{Separation, SeparationRule};

/// The allowed deviation from a member's share, in thousandths.
pub(crate) const TOLERANCE: u32 = 10;

/// Each member's target load in bytes. Shares are equal across the cluster, or within each zone if every group needs a replica in
/// every zone.
pub(crate) struct TargetShares {
    pub(crate) even: Vec<u64>,
    pub(crate) lo: Vec<u64>,
    pub(crate) hi: Vec<u64>,
    /// The sets of members that can exchange replicas.
    pub(crate) partitions: Vec<Vec<u32>>,
}

impl TargetShares {
    /// Assumes three replicas per group and equal member weights.
    pub(crate) fn new(layout: &Layout, apart: Separation) -> Self {
        let is_closed = apart == Separation::Zones && zones(layout).len() == 3;
        let mut partitions: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        for (index, member) in (0..).zip(layout.members()) {
            partitions.entry(if is_closed { member.zone } else { 0 }).or_default().push(index);
        }
        let (held, none) = (layout.bytes_per_member(), vec![0; layout.members().len()]);
        let (mut even, mut lo, mut hi) = (none.clone(), none.clone(), none);
        for partition in partitions.values_mut() {
            let bytes: u128 =
                partition.iter().map(|member| u128::from(held[*member as usize])).sum();
            partition.retain(|member| layout.member(*member).move_role == MoveRole::Balanced);
            let by = 1000 * partition.len() as u128;
            let share = |parts: u32| u64::try_from(bytes * u128::from(parts) / by);
            for index in partition.iter().map(|member| *member as usize) {
                even[index] = share(1000).unwrap_or(u64::MAX);
                lo[index] = share(1000 - TOLERANCE).unwrap_or(u64::MAX);
                hi[index] = share(1000 + TOLERANCE).unwrap_or(u64::MAX).saturating_add(1);
            }
        }
        Self { even, lo, hi, partitions: partitions.into_values().collect() }
    }

    /// A lower bound on the bytes to move, rounded up to whole replicas if all have the same size.
    pub(crate) fn bound(&self, layout: &Layout) -> u64 {
        let (held, bytes) = (layout.bytes_per_member(), layout.all_bytes());
        let one = bytes.first().filter(|first| bytes.iter().all(|size| size == *first));
        let round_up = |bytes: u64| one.map_or(bytes, |one| bytes.next_multiple_of(*one));
        let partition_bound = |partition: &Vec<u32>| {
            let indexes = || partition.iter().map(|member| *member as usize);
            let over: u64 =
                indexes().map(|index| round_up(held[index].saturating_sub(self.hi[index]))).sum();
            let under: u64 =
                indexes().map(|index| round_up(self.lo[index].saturating_sub(held[index]))).sum();
            over.max(under)
        };
        self.partitions.iter().map(partition_bound).sum()
    }
}

/// The zones of the members that accept replicas.
pub(crate) fn zones(layout: &Layout) -> BTreeSet<u32> {
    let takes = layout.members().iter().filter(|member| member.move_role == MoveRole::Balanced);
    takes.map(|member| member.zone).collect()
}

pub(crate) struct Score {
    pub(crate) moved: u64,
    /// The lowest and highest load, relative to the member's share.
    pub(crate) emptiest: f64,
    pub(crate) fullest: f64,
    pub(crate) outside: usize,
    /// The largest difference in replica count within a partition.
    pub(crate) spread: u32,
    /// Groups that violate member or zone separation, moves of nonexistent replicas, and replicas left on draining members.
    pub(crate) violations: usize,
}

pub(crate) fn score_moves(layout: &Layout, apart: Separation, moves: &[ReplicaMove]) -> Score {
    let mut after = layout.clone();
    after.apply_moves(moves);
    let moved = moves.iter().map(|transfer| transfer.bytes).sum();
    let is_missing =
        |transfer: &&ReplicaMove| !layout.holders(transfer.group).contains(&transfer.from);
    let invalid = moves.iter().filter(is_missing).count();
    let changed = after.all_holders().iter().zip(layout.all_holders());
    let lost = moves.len().abs_diff(changed.filter(|(is, was)| is != was).count());
    let (held, mut counts) = (after.bytes_per_member(), vec![0; layout.members().len()]);
    after.all_holders().iter().for_each(|holder| counts[*holder as usize] += 1);
    let shares = TargetShares::new(layout, apart);
    let mut score = Score {
        moved,
        emptiest: f64::MAX,
        fullest: 0.0,
        outside: 0,
        spread: 0,
        violations: invalid + lost + separation_violations(&after, apart) + stranded(&after),
    };
    for partition in &shares.partitions {
        for index in partition.iter().map(|member| *member as usize) {
            let ratio = held[index] as f64 / shares.even[index] as f64;
            score.emptiest = score.emptiest.min(ratio);
            score.fullest = score.fullest.max(ratio);
            let is_inside = (shares.lo[index]..=shares.hi[index]).contains(&held[index]);
            score.outside += usize::from(!is_inside);
        }
        let partition_counts = || partition.iter().map(|member| counts[*member as usize]);
        let spread = partition_counts().max().unwrap_or(0) - partition_counts().min().unwrap_or(0);
        score.spread = score.spread.max(spread);
    }
    score
}

/// Counts the groups that violate separation.
fn separation_violations(layout: &Layout, apart: Separation) -> usize {
    let rule = SeparationRule::for_moves(layout, apart);
    let is_broken = |group: &u32| {
        let holders = layout.holders(*group);
        let zone = |member: &u32| layout.member(*member).zone;
        let most = rule.per_zone(layout, *group) as usize;
        holders.iter().any(|one| {
            holders.iter().filter(|other| *other == one).count() > 1
                || holders.iter().filter(|other| zone(other) == zone(one)).count() > most
        })
    };
    (0..u32::try_from(layout.group_count()).unwrap_or(u32::MAX)).filter(is_broken).count()
}

/// Counts the replicas left on draining members.
fn stranded(layout: &Layout) -> usize {
    let is_stranded = |holder: &&u32| layout.member(**holder).move_role == MoveRole::Draining;
    layout.all_holders().iter().filter(is_stranded).count()
}
