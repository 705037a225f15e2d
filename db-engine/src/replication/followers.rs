//! Decides from successive readings of the log indexes whether the followers of a Raft group replicate.
//!
//! A follower's role proves nothing: after its log has diverged, a TDengine vnode stays a restored
//! `follower` and takes no row. One reading proves little either, because the indexes of healthy
//! replicas differ while clients write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::topology::{FollowerProgress, host};

/// How long a follower may stand still apart from its leader. By default, TDengine's followers get a
/// heartbeat every second, and report their index every second.
pub const STUCK_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerCondition {
    /// The follower has everything that the leader had committed at the first reading.
    Current,
    CatchingUp,
    /// The index stands still. TDengine reports the same figures while a follower receives a
    /// snapshot.
    Stuck,
}

/// The readings of one database's followers so far.
#[derive(Clone, Debug, Default)]
pub struct FollowerWatch {
    by_group: BTreeMap<i64, BTreeMap<String, FollowerMark>>,
}

#[derive(Clone, Copy, Debug)]
struct FollowerMark {
    /// The leader's index at the first reading.
    goal: i64,
    index: i64,
    /// When `index` was first seen.
    since: Duration,
    has_advanced: bool,
    is_current: bool,
}

impl FollowerWatch {
    /// Records a reading that was taken at `now`, on any monotonic clock.
    pub fn lagging<'a>(
        &mut self,
        followers: impl IntoIterator<Item = &'a FollowerProgress>,
        now: Duration,
    ) -> LaggingFollowers {
        let mut lagging = LaggingFollowers::default();
        for follower in followers {
            match self.observe(follower, now) {
                FollowerCondition::Current => {}
                FollowerCondition::CatchingUp => lagging.catching_up.push(follower.clone()),
                FollowerCondition::Stuck => lagging.stuck.push(follower.clone()),
            }
        }
        // A member with a backlog may work through its groups one at a time.
        let working = lagging.catching_up.iter().filter(|follower| {
            follower.is_restoring || self.by_group[&follower.group][&follower.address].has_advanced
        });
        let busy = BTreeSet::from_iter(working.map(|follower| follower.address.clone()));
        let queued = lagging.stuck.extract_if(.., |follower| busy.contains(&follower.address));
        lagging.catching_up.extend(queued);
        lagging
    }

    fn observe(&mut self, follower: &FollowerProgress, now: Duration) -> FollowerCondition {
        let FollowerProgress { group, index, leader_index, .. } = *follower;
        let first = FollowerMark {
            goal: leader_index,
            index,
            since: now,
            has_advanced: false,
            is_current: false,
        };
        let mark = self
            .by_group
            .entry(group)
            .or_default()
            .entry(follower.address.clone())
            .or_insert(first);
        if follower.is_restoring {
            *mark = first;
            return FollowerCondition::CatchingUp;
        }
        // A diverged follower can be ahead of the leader, so a high index alone is no evidence.
        mark.is_current |= index == leader_index || index > mark.index && index >= mark.goal;
        if index != mark.index {
            mark.index = index;
            mark.since = now;
            mark.has_advanced = true;
        }
        if mark.is_current {
            FollowerCondition::Current
        } else if now >= mark.since + STUCK_AFTER {
            FollowerCondition::Stuck
        } else {
            FollowerCondition::CatchingUp
        }
    }
}

impl FollowerProgress {
    /// Describes the follower. `term` is the engine's word for a group.
    pub fn describe(&self, term: &str, condition: FollowerCondition) -> String {
        let Self { group, address, index, leader_index, .. } = self;
        let state = match condition {
            FollowerCondition::Current => "is current",
            FollowerCondition::CatchingUp => "is catching up",
            FollowerCondition::Stuck => "makes no progress",
        };
        format!(
            "{term} {group} on {} {state} (log index {index}, leader at {leader_index})",
            host(address)
        )
    }
}

/// The followers that were not current after repeated readings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LaggingFollowers {
    pub stuck: Vec<FollowerProgress>,
    pub catching_up: Vec<FollowerProgress>,
}

impl LaggingFollowers {
    /// Describes each follower, the stuck ones first. `term` is the engine's word for a group.
    pub fn describe(&self, term: &str) -> Vec<String> {
        let stuck =
            self.stuck.iter().map(|follower| follower.describe(term, FollowerCondition::Stuck));
        let behind = self
            .catching_up
            .iter()
            .map(|follower| follower.describe(term, FollowerCondition::CatchingUp));
        stuck.chain(behind).collect()
    }
}
