//! Tests the diagnosis of Raft followers from their log indexes.

use std::time::Duration;

use db_engine::replication::followers::{FollowerCondition, FollowerWatch};
use db_engine::topology::FollowerProgress;

/// Takes one reading a second, from 0 to `seconds`. The functions return the index at each second.
fn condition(
    seconds: i64,
    follower: impl Fn(i64) -> i64,
    leader: impl Fn(i64) -> i64,
) -> FollowerCondition {
    let (mut watch, mut condition) = (FollowerWatch::default(), FollowerCondition::Current);
    for second in 0..=seconds {
        let reading = FollowerProgress {
            group: 2,
            address: "a".to_owned(),
            index: follower(second),
            leader_index: leader(second),
        };
        let lagging = watch.lagging([&reading], Duration::from_secs(second.unsigned_abs()));
        condition = match (lagging.stuck.len(), lagging.catching_up.len()) {
            (0, 0) => FollowerCondition::Current,
            (0, _) => FollowerCondition::CatchingUp,
            _ => FollowerCondition::Stuck,
        };
    }
    condition
}

#[test]
fn delayed_reports_under_writes_are_no_alarm() {
    for rate in [0, 1, 1000] {
        for delay in -3..=3 {
            let found =
                condition(3, |second| rate * (10 + second - delay), |second| rate * (10 + second));
            assert_eq!(found, FollowerCondition::Current, "{rate} writes a second, {delay} s late");
        }
    }
}

#[test]
fn follower_that_stands_still_is_stuck_whether_behind_or_ahead() {
    for index in [925, 1130, 5000] {
        for rate in [0, 7] {
            let leader = |second| 1129 + rate * second;
            assert_eq!(condition(9, |_| index, leader), FollowerCondition::CatchingUp);
            assert_eq!(condition(10, |_| index, leader), FollowerCondition::Stuck);
        }
    }
}

#[test]
fn slow_follower_is_not_stuck() {
    assert_eq!(condition(60, |second| second / 9, |_| 1129), FollowerCondition::CatchingUp);
}
