//! Measures the balance among members that received replicas, regardless of the other members' load.

use std::collections::BTreeSet;

use db_engine::placement::ReplicaMove;
use db_engine::placement::layout::Layout;
use db_engine::placement::separation::Separation;

use crate::fill::judge::TargetShares;

/// The largest load of a receiving member, relative to the water-filling level of the drained bytes. That level is a lower bound,
/// because it ignores zone and holder constraints.
pub(super) fn max_target_load(layout: &Layout, apart: Separation, moves: &[ReplicaMove]) -> f64 {
    let mut after = layout.clone();
    after.apply_moves(moves);
    let (before, after) = (layout.bytes_per_member(), after.bytes_per_member());
    let targets: BTreeSet<u32> = moves.iter().map(|transfer| transfer.to).collect();
    let mut max = 0.0_f64;
    for partition in &TargetShares::new(layout, apart).partitions {
        let sum = |held: &[u64]| partition.iter().map(|member| held[*member as usize]).sum::<u64>();
        let held: Vec<u64> = partition.iter().map(|member| before[*member as usize]).collect();
        let water_level = water_level(held, sum(&after).saturating_sub(sum(&before)));
        let partition_targets = partition.iter().filter(|member| targets.contains(member));
        let fullest = partition_targets.map(|member| after[*member as usize]).max().unwrap_or(0);
        max = max.max(fullest as f64 / water_level);
    }
    max
}

/// The water-filling level after adding `bytes` to the loads in `held`.
fn water_level(mut held: Vec<u64>, bytes: u64) -> f64 {
    held.sort_unstable();
    let (mut below, mut water_level) = (0.0, f64::MAX);
    for (count, held) in (1_u32..).zip(held) {
        if held as f64 >= water_level {
            break;
        }
        below += held as f64;
        water_level = (below + bytes as f64) / f64::from(count);
    }
    water_level
}
