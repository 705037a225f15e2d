//! Tests the time ranges and the comparison of fingerprints, and IoTDB's part of a backup.

mod by_device;
mod dropped;
mod unused_schemas;
mod iotdb;
mod scale;
mod windows;

use db_engine::backup::fingerprint::{StableFingerprint, Strictness};
use db_engine::backup::{
    Answers, Backups, DatabaseDefinition, ExportMethod, Fingerprint, SeriesDigest, Slice,
    SliceExport, TimeRange, ranges,
};
use db_engine::statement::Answer;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::Value;

use crate::config::proptest_config;

const NOW: i64 = 1_800_000_000;

fn digest(values: &[f64]) -> SeriesDigest {
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    let variance = values.iter().map(|it| (it - mean).powi(2)).sum::<f64>() / values.len() as f64;
    SeriesDigest::new(values.len() as u64, vec![Some(mean), Some(variance.sqrt())])
}

fn fingerprint(series: &[(&str, &[f64])]) -> Fingerprint {
    series.iter().map(|(name, values)| ((*name).to_owned(), digest(values))).collect()
}

#[test]
fn only_series_that_did_not_change_are_compared() {
    let before = fingerprint(&[("still", &[1.0, 2.0]), ("late", &[1.0]), ("deleted", &[1.0])]);
    let after = fingerprint(&[("still", &[1.0, 2.0]), ("late", &[1.0, 5.0]), ("new", &[3.0])]);
    let stable = StableFingerprint::between(&before, &after);
    assert_eq!(stable.counts(), (2, 3));
    for good in [&before, &after] {
        assert_eq!(stable.mismatches(good, Strictness::Exact), []);
    }
    let check = |series: &[(&str, &[f64])]| {
        [Strictness::Exact, Strictness::AtLeast].map(|it| {
            String::from_iter(
                stable.mismatches(&fingerprint(series), it).iter().map(ToString::to_string),
            )
        })
    };
    assert_eq!(check(&[]), ["still has 0 values instead of 2"; 2]);
    // The count and the sum are right.
    assert_eq!(check(&[("still", &[0.0, 3.0])]), ["still has 2 values, but they differ", ""]);
    assert_eq!(
        check(&[("still", &[1.0, 2.0]), ("other", &[1.0])]),
        ["other has 1 values instead of 0", ""]
    );
}

#[test]
fn a_different_checksum_is_a_mismatch() {
    let digest = |checksum| SeriesDigest { checksum: Some(checksum), ..digest(&[1.0]) };
    assert!(digest(u64::MAX).matches(&digest(u64::MAX)));
    assert!(!digest(u64::MAX).matches(&digest(u64::MAX - 1)));
}

pub(crate) fn slices(backups: &dyn Backups) -> &'static dyn SliceExport {
    let ExportMethod::Slices(slices) = backups.export_method() else { panic!("no slices") };
    slices
}

/// Returns a slice with all tables of a database.
pub(crate) fn slice(database: &DatabaseDefinition, range: TimeRange) -> Slice {
    Slice {
        range,
        tables: database.tables.iter().map(|table| table.name.clone()).collect(),
        is_reused: false,
    }
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn order_of_rows_is_no_mismatch(
        values in prop::collection::vec(-1.0..1.0_f64, 1..200),
        scale in prop::sample::select(vec![1e-9, 1.0, 1e12]),
        offset in prop::sample::select(vec![0.0, 1.0, 1e9]),
    ) {
        // With their negations, the values of a series without an offset sum to zero.
        let mut values: Vec<f64> = values.iter().flat_map(|it| [scale * (offset + it), scale * (offset - it)]).collect();
        let first = digest(&values);
        values.sort_by(f64::total_cmp);
        prop_assert!(first.matches(&digest(&values)), "{first:?} {:?}", digest(&values));
    }

    #[test]
    fn ranges_cover_all_past_rows_that_do_not_expire_soon(
        start in prop_oneof![Just(i64::MIN), -NOW * 1000..NOW * 1001],
        length in prop_oneof![Just(i64::MAX), 1..NOW * 1000],
        retention_seconds in prop::option::of(prop_oneof![Just(u64::MAX), 1..400_000_000_u64]),
        file_seconds in prop::option::of(prop_oneof![Just(i64::MAX), 3_600..300_000_000_i64]),
    ) {
        let database = DatabaseDefinition { ticks_per_second: 1000, retention_seconds, ..Default::default() };
        let bounds = TimeRange { start, end: start.saturating_add(length) };
        let all = ranges::divide(&database, bounds, NOW, file_seconds);
        let most = if file_seconds.is_some() { 15 } else { 11 };
        prop_assert!(all.len() <= most && all.windows(2).all(|it| it[0].end == it[1].start));
        prop_assert!(all.iter().all(|it| it.start < it.end && !ranges::has_expired_rows(&database, *it, NOW)));
        let safe = retention_seconds.and_then(|it| i64::try_from(it).ok()).map_or(i64::MIN, |it| (NOW - it + 3600) * 1000);
        let (first, last) = (start.max(safe), bounds.end.min(NOW * 1000));
        if first < last {
            prop_assert!(all[0].start <= first && all[all.len() - 1].end >= last, "{all:?}");
        }
        prop_assert!(all.last().is_none_or(|it| it.end <= (NOW + 1) * 1000));
    }
}

#[test]
fn daily_backups_of_files_keep_most_of_their_ranges() {
    const DAY: i64 = 86_400;
    for days in [30, 400, 3_000] {
        let retention_seconds = Some((days * DAY).unsigned_abs());
        let database =
            DatabaseDefinition { ticks_per_second: 1, retention_seconds, ..Default::default() };
        let on_day = |day: i64| {
            let now = NOW + day * DAY;
            ranges::divide(&database, TimeRange { start: 0, end: now }, now, Some(DAY))
        };
        let mut new_seconds = 0;
        for day in 1..=640 {
            let earlier = on_day(day - 1);
            let new = on_day(day).into_iter().filter(|range| !earlier.contains(range));
            new_seconds += new.map(|range| range.end - range.start).sum::<i64>();
        }
        let days_per_backup = new_seconds / DAY / 640;
        assert!(days_per_backup <= 20 + days / 20, "{days_per_backup} of {days} days");
    }
}

/// Damages one text cell of the responses, and reads the definitions. The read may fail, but must not panic.
pub(crate) fn read_damaged(
    backups: &dyn Backups,
    answers: &Answers,
    (cell, at, inserted): (Index, Index, Option<&str>),
) {
    let mut answers = answers.clone();
    let tables = answers.0.values_mut().filter_map(|answer| match answer {
        Answer::ResultTable(table) => Some(table.rows.iter_mut().flatten()),
        _ => None,
    });
    let mut cells: Vec<&mut Value> = tables.flatten().filter(|it| it.is_string()).collect();
    // Long cells hold the statements, which are parsed.
    cells.sort_by_key(|it| std::cmp::Reverse(it.as_str().map(str::len)));
    let share = cell.index(cells.len()) + 1;
    let cell = &mut *cells[at.index(share)];
    let text: Vec<char> = cell.as_str().unwrap().chars().collect();
    let (start, end) = text.split_at(at.index(text.len() + 1));
    let end = inserted.map(|it| it.chars().chain(end.iter().copied()));
    *cell = Value::String(start.iter().copied().chain(end.into_iter().flatten()).collect());
    drop(backups.definitions(&answers));
}

/// Selects a cell and a position, at which the cell is cut off or a token is inserted.
pub(crate) fn damage() -> impl Strategy<Value = (Index, Index, Option<&'static str>)> {
    let tokens = vec!["'", "\"", "`", "\\", "(", ")", ",", ";", ".", " ", "温", "e'", "\\u", "-1"];
    (any::<Index>(), any::<Index>(), prop::option::weighted(0.7, prop::sample::select(tokens)))
}
