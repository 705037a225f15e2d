//! Selects the replicas that a member sends to meet its quota of bytes.

use crate::placement::packing::draft::PlacementDraft;

/// Selects replicas that total about `quota` bytes, as indexes into `replicas`, which is sorted
/// largest first.
///
/// Repeatedly takes the largest replica that fits. If the total is below `minimum`, adds a replica
/// or substitutes a larger one, whichever overshoots least. Only replicas that satisfy `can_move`
/// are selected.
pub(crate) fn shed(
    draft: &PlacementDraft<'_>,
    replicas: &[u32],
    quota: u64,
    minimum: u64,
    can_move: impl Fn(u32) -> bool,
) -> Vec<usize> {
    let mut chosen = largest(draft, replicas, quota, &can_move);
    let bytes = |at: &usize| draft.bytes(replicas[*at] as usize);
    let shortfall = minimum.saturating_sub(chosen.iter().map(bytes).sum());
    if shortfall > 0 {
        overshoot(draft, replicas, &mut chosen, shortfall, &can_move);
    }
    chosen
}

/// Selects replicas to send, by repeatedly taking the largest one that fits in the rest of the byte
/// quota.
fn largest(
    draft: &PlacementDraft<'_>,
    replicas: &[u32],
    quota: u64,
    can_move: impl Fn(u32) -> bool,
) -> Vec<usize> {
    let mut chosen = Vec::new();
    let (mut remaining, mut from) = (quota, 0);
    while remaining > 0 && from < replicas.len() {
        from +=
            replicas[from..].partition_point(|replica| draft.bytes(*replica as usize) > remaining);
        if from < replicas.len() && !can_move(replicas[from]) {
            from += 1;
        } else if from < replicas.len() {
            remaining -= draft.bytes(replicas[from] as usize);
            chosen.push(from);
            from += 1;
        }
    }
    chosen
}

/// Grows a selection of replicas by at least `shortfall` bytes, by adding a replica or swapping one
/// for a larger one.
fn overshoot(
    draft: &PlacementDraft<'_>,
    replicas: &[u32],
    chosen: &mut Vec<usize>,
    shortfall: u64,
    can_move: impl Fn(u32) -> bool,
) {
    let bytes = |at: usize| draft.bytes(replicas[at] as usize);
    let mut is_chosen = vec![false; replicas.len()];
    for at in &*chosen {
        is_chosen[*at] = true;
    }
    let remaining: Vec<usize> =
        (0..replicas.len()).filter(|at| !is_chosen[*at] && can_move(replicas[*at])).collect();
    // The smallest remaining replica that covers `replaced` bytes plus the shortfall.
    let smallest_over = |replaced: u64| {
        let count =
            remaining.partition_point(|at| bytes(*at) >= replaced.saturating_add(shortfall));
        let at = remaining[..count].last()?;
        Some((bytes(*at) - replaced, *at))
    };
    let more = smallest_over(0).map(|(over, at)| (over, at, None));
    let instead = (0..chosen.len()).filter_map(|index| {
        smallest_over(bytes(chosen[index])).map(|(over, at)| (over, at, Some(index)))
    });
    match more.into_iter().chain(instead).min() {
        Some((_, at, None)) => chosen.push(at),
        Some((_, at, Some(index))) => chosen[index] = at,
        // Only small replicas remain, so take as many as needed.
        None => {
            let mut missing = shortfall;
            for at in remaining {
                if missing == 0 {
                    break;
                }
                missing = missing.saturating_sub(bytes(at));
                chosen.push(at);
            }
        }
    }
}
