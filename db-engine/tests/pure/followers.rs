//! Tests the diagnosis of Raft followers from their log indexes.

use std::time::Duration;

use db_engine::replication::CatchUp;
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
            waiting_leader: None,
            group: 2,
            address: "a".to_owned(),
            index: follower(second),
            leader_index: leader(second),
            is_restoring: false,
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

fn reading(group: i64, address: &str, index: i64, leader_index: i64) -> FollowerProgress {
    FollowerProgress {
        waiting_leader: None,
        group,
        address: address.to_owned(),
        index,
        leader_index,
        is_restoring: false,
    }
}

#[test]
fn restoring_follower_and_the_replicas_queued_behind_it_are_catching_up() {
    let restoring = FollowerProgress { is_restoring: true, ..reading(1, "a", 9, 9) };
    let followers = [restoring, reading(2, "a", 5, 9), reading(3, "b", 5, 9)];
    let mut watch = FollowerWatch::default();
    watch.lagging(&followers, Duration::ZERO);
    let lagging = watch.lagging(&followers, Duration::from_secs(600));
    assert_eq!(lagging.catching_up, followers[..2]);
    assert_eq!(lagging.stuck, followers[2..]);
}

#[test]
fn follower_that_gets_stuck_while_another_catches_up_is_found() {
    let mut wait = CatchUp::default();
    let result = (0..60_i64).find_map(|second| {
        let leader = 100 + second;
        let slow = reading(1, "a", leader.min(5 * second), leader);
        let failing = reading(1, "b", leader.min(103), leader);
        let lagging =
            wait.lagging_followers(&[&slow, &failing], Duration::from_secs(second.unsigned_abs()));
        lagging.catching_up.is_empty().then_some(lagging.stuck)
    });
    assert_eq!(Vec::from_iter(result.unwrap().into_iter().map(|follower| follower.address)), ["b"]);
}

#[test]
fn only_a_replica_that_advances_excuses_the_others_on_its_member() {
    for (new_index, stuck) in [(0, 1), (3, 0)] {
        let old = reading(1, "a", 5, 9);
        let mut watch = FollowerWatch::default();
        watch.lagging([&old], Duration::ZERO);
        watch.lagging([&old, &reading(2, "a", 0, 9)], Duration::from_secs(8));
        let lagging =
            watch.lagging([&old, &reading(2, "a", new_index, 9)], Duration::from_secs(10));
        assert_eq!(lagging.stuck.len(), stuck);
    }
}
