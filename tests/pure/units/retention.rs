//! Properties of the retention policy, for generated histories of backups.

use std::collections::BTreeSet;

use proptest::prelude::*;
use tsinfra::backup::catalog::{BackupSummary, Verification};
use tsinfra::backup::retention::expired;
use tsinfra::stack::Retention;

/// 2025-12-01T00:00:00Z, so that most histories cross the end of a year.
const START: i64 = 1_764_547_200;

fn history() -> impl Strategy<Value = Vec<BackupSummary>> {
    let gap = prop_oneof![1..7_200_i64, 1..200_000_i64, 1..6_000_000_i64];
    prop::collection::vec((gap, prop::bool::weighted(0.1)), 1..40).prop_map(|gaps| {
        let mut time = START;
        let backup = |(gap, is_verified): (i64, bool)| {
            time += gap;
            let verified = is_verified.then(Verification::default);
            BackupSummary { id: time.to_string(), time, verified, ..BackupSummary::default() }
        };
        gaps.into_iter().map(backup).collect()
    })
}

fn policy() -> impl Strategy<Value = Retention> {
    let counts = prop::array::uniform6(prop_oneof![Just(0), 1..5_u32]);
    counts.prop_map(|[last, hourly, daily, weekly, monthly, yearly]| Retention {
        last,
        hourly,
        daily,
        weekly,
        monthly,
        yearly,
    })
}

/// Numbers the hour, day, week, month and year of a time. 1970-01-01 was a Thursday.
fn periods(time: i64) -> [i64; 5] {
    let date =
        jiff::Timestamp::from_second(time).expect("a time").to_zoned(jiff::tz::TimeZone::UTC);
    let (day, year) = (time / 86_400, i64::from(date.year()));
    [time / 3_600, day, (day + 3) / 7, year * 12 + i64::from(date.month()), year]
}

/// Decides for one backup, by counting the periods that follow it.
fn is_kept(backups: &[BackupSummary], at: usize, keep: Retention) -> bool {
    let (backup, later) = (&backups[at], &backups[at + 1..]);
    let counts = [keep.hourly, keep.daily, keep.weekly, keep.monthly, keep.yearly];
    let ends_period = (0..5).any(|rule| {
        let later: BTreeSet<i64> = later.iter().map(|it| periods(it.time)[rule]).collect();
        !later.contains(&periods(backup.time)[rule]) && later.len() < counts[rule] as usize
    });
    keep == Retention::default()
        || later.len() < keep.last.max(1) as usize
        || backup.verified.is_some() && later.iter().all(|it| it.verified.is_none())
        || ends_period
}

proptest! {
    #![proptest_config(crate::config::proptest_config(200))]

    #[test]
    fn exactly_the_uncovered_backups_expire(backups in history(), keep in policy()) {
        let uncovered = (0..backups.len()).filter(|at| !is_kept(&backups, *at, keep));
        let uncovered: BTreeSet<String> = uncovered.map(|at| backups[at].id.clone()).collect();
        prop_assert_eq!(expired(&backups, keep), uncovered);
    }

    /// Retention after every backup never deletes a backup that one run at the end would keep.
    #[test]
    fn repeated_retention_keeps_the_same_backups(backups in history(), keep in policy()) {
        let mut stored = Vec::new();
        for backup in &backups {
            stored.push(backup.clone());
            let ids = expired(&stored, keep);
            stored.retain(|it| !ids.contains(&it.id));
        }
        let ids = expired(&backups, keep);
        prop_assert_eq!(stored, backups.into_iter().filter(|it| !ids.contains(&it.id)).collect::<Vec<_>>());
    }
}
