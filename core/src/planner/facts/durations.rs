//! How long members may take to start, to stop and to hand over what they store.

use crate::desired::DesiredPool;
use crate::observed::LiveObject;
use crate::planner::input::PlanInput;
use crate::planner::limits::{DRAIN_BYTES_A_SECOND, STOP_SECONDS_MIN};

/// How long a member may take at least to hand over what it stores, in seconds.
const DRAIN_SECONDS_MIN: u64 = 1800;

/// What a replica takes besides, in seconds: IoTDB took 25 to move two with hardly anything in them (recorded).
const REPLICA_SECONDS: u64 = 13;

/// What a stop may take beyond the grace period, in seconds: for nodes that are slow to tell.
const STOP_MARGIN_SECONDS: u64 = 300;

/// How long a member may take to hand over all that a claim of this size can hold, in seconds.
pub fn drain_seconds(size: u64) -> u64 {
    in_whole_minutes(size / DRAIN_BYTES_A_SECOND)
}

/// How long a region group of this size may take to come onto another member of a cluster, in seconds.
pub fn move_seconds(input: &PlanInput<'_>, cluster: &str, size: u64) -> u64 {
    in_whole_minutes(size / migration_speed(input, cluster).0)
}

/// How many bytes a second a member of a cluster hands over, at least and at most, while region groups move.
pub fn migration_speed(input: &PlanInput<'_>, cluster: &str) -> (u64, u64) {
    let limit = input.stack.clusters.get(cluster).and_then(|it| it.migration_speed);
    let most = limit.map_or(2 * DRAIN_BYTES_A_SECOND, |it| it.bytes().max(2));
    (most.min(2 * DRAIN_BYTES_A_SECOND) / 2, most)
}

fn in_whole_minutes(seconds: u64) -> u64 {
    // Nobody reads seconds of hours.
    DRAIN_SECONDS_MIN.saturating_add(seconds).next_multiple_of(60)
}

/// How long all that the stack does not ask for may take to hand over what it holds in a cluster, in seconds, if the
/// database tells how much that is: who goes first may hand over to those that go later.
pub fn seconds_of_stored(input: &PlanInput<'_>, cluster: &str) -> Option<u64> {
    let held = input.observed.holdings.get(cluster)?.told().filter(|held| held.is_sized)?;
    let pools = &input.desired.clusters.get(cluster)?.pools;
    let stays = |address: &String| pools.iter().any(|pool| pool.addresses.contains(address));
    let stays: Vec<bool> = held.members.iter().map(stays).collect();
    let replicas = held.layout.all_holders().iter().zip(held.layout.all_bytes());
    let theirs = replicas.filter(|(member, _)| !stays[**member as usize]);
    let (replicas, bytes) = theirs
        .fold((0_u64, 0_u64), |(count, sum), (_, bytes)| (count + 1, sum.saturating_add(*bytes)));
    Some(in_whole_minutes(bytes / DRAIN_BYTES_A_SECOND + replicas * REPLICA_SECONDS))
}

/// How long all members of a pool may take until they are ready, one after the other.
pub fn ready_seconds(pool: &DesiredPool) -> u64 {
    pool.ready_within_seconds * u64::from(pool.replicas().max(1))
}

/// How long the members of a pool may take to stop, in seconds.
pub fn stop_seconds(set: &LiveObject) -> u64 {
    let grace = set.number("/spec/template/spec/terminationGracePeriodSeconds").unwrap_or(0);
    (grace.unsigned_abs() + STOP_MARGIN_SECONDS).max(STOP_SECONDS_MIN)
}
