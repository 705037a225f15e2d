//! Properties of the duration estimate for moves.

use std::ops::RangeInclusive;
use std::time::Duration;

use db_engine::placement::ReplicaMove;
use db_engine::placement::estimate::Speed;
use db_engine::placement::rounds::Rounds;
use proptest::prelude::*;

use crate::config::proptest_config;

const GIB: u64 = 1 << 30;

fn speed(per_member: RangeInclusive<u64>, overhead: RangeInclusive<u64>) -> Speed {
    let overhead = Duration::from_secs(*overhead.start())..=Duration::from_secs(*overhead.end());
    Speed { per_member, overhead }
}

/// The estimate for moves of these sizes, with `at_once` moves in each round.
fn estimate(sizes: &[u64], at_once: usize, speed: &Speed) -> RangeInclusive<u64> {
    let moves: Vec<ReplicaMove> =
        sizes.iter().map(|bytes| ReplicaMove { group: 0, from: 0, to: 1, bytes: *bytes }).collect();
    let indexes: Vec<usize> = (0..moves.len()).collect();
    let rounds = indexes.chunks(at_once).map(<[usize]>::to_vec).collect();
    speed.seconds(&moves, &Rounds { rounds, bound: 0 })
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn narrower_speed_gives_narrower_estimate(
        sizes in prop::collection::vec(0..90 * GIB, 0..40), at_once in 1..5_usize,
        slowest in 1..GIB, faster in 0..GIB, least in 0..9_u64, longer in 0..90_u64,
    ) {
        let fastest = slowest + faster;
        let wide = estimate(&sizes, at_once, &speed(slowest..=fastest, least..=least + longer));
        let better = speed(slowest.midpoint(fastest)..=fastest, least..=least + longer / 2);
        let narrow = estimate(&sizes, at_once, &better);
        prop_assert_eq!(narrow.start(), wide.start());
        prop_assert!(narrow.start() <= narrow.end() && narrow.end() <= wide.end());
    }
}

/// Two moves at 10 to 20 bytes/s with 1 to 4 s of overhead each.
#[test]
fn duration_follows_from_speed() {
    let speed = speed(10..=20, 1..=4);
    assert_eq!(estimate(&[100, 200], 1, &speed), 5 + 1 + 10 + 1..=10 + 4 + 20 + 4);
}

#[test]
fn concurrent_moves_share_the_speed_of_their_member() {
    let speed = speed(10..=20, 1..=4);
    assert_eq!(estimate(&[100, 200], 2, &speed), 15 + 1..=30 + 4);

    let from_two =
        [(0, 100), (2, 200)].map(|(from, bytes)| ReplicaMove { group: from, from, to: 1, bytes });
    let together = Rounds { rounds: vec![vec![0, 1]], bound: 0 };
    assert_eq!(speed.seconds(&from_two, &together), 10 + 1..=20 + 4);
}

#[test]
fn no_moves_take_no_time() {
    assert_eq!(estimate(&[], 1, &speed(1..=1, 9..=9)), 0..=0);
}

/// The maximum size at the slowest speed saturates the duration.
#[test]
fn duration_saturates() {
    let speed = Speed { per_member: 0..=1, overhead: Duration::MAX..=Duration::MAX };
    assert_eq!(estimate(&[u64::MAX; 100], 1, &speed), u64::MAX..=u64::MAX);
}

#[test]
fn one_move_takes_its_transfer_time_plus_overhead() {
    assert_eq!(estimate(&[100], 1, &speed(10..=20, 0..=3)), 5..=13);
}
