//! The division of a database into time windows, against a model with evenly filled ranges.

use std::cell::RefCell;
use std::collections::BTreeSet;

use db_engine::backup::windows::{self, RangeSize, VALUES_MAX, WindowRequest};
use db_engine::backup::{DatabaseDefinition, SeriesDigest, TableShape, TimeRange};
use proptest::prelude::*;

use super::NOW;
use crate::config::proptest_config;

const YEAR: i64 = 365 * 86_400_000;

/// Rows at every millisecond of a range, each with this many values.
#[derive(Clone, Copy, Debug)]
struct Rows {
    range: TimeRange,
    values: u64,
}

fn database() -> DatabaseDefinition {
    DatabaseDefinition { ticks_per_second: 1000, ..Default::default() }
}

fn values(all: &[Rows], range: TimeRange) -> u64 {
    let inside = all.iter().filter(|rows| rows.range.overlaps(range));
    inside
        .map(|rows| {
            rows.range.end.min(range.end).abs_diff(rows.range.start.max(range.start)) * rows.values
        })
        .sum()
}

struct Backup {
    windows: Vec<TimeRange>,
    /// The windows that have rows and can be reused.
    stored: Vec<TimeRange>,
    exported: u64,
    queries: usize,
}

fn back_up(all: &[Rows], stored: &[TimeRange], now: i64) -> Backup {
    let bounds = TimeRange {
        start: all.iter().map(|rows| rows.range.start).min().unwrap(),
        end: all.iter().map(|rows| rows.range.end).max().unwrap(),
    };
    let (database, queries) = (&database(), RefCell::new(BTreeSet::new()));
    let size = |range| {
        queries.borrow_mut().insert(range);
        Ok(RangeSize { values: values(all, range), overhead: 0 })
    };
    let windows = WindowRequest { database, bounds, stored, now }.plan(&size).unwrap();
    let new = windows.iter().filter(|window| !stored.contains(window));
    let exported = new.map(|window| values(all, *window)).sum();
    let is_kept = |window: &TimeRange| {
        values(all, *window) > 0 && windows::parts(database, *window, now).len() == 1
    };
    let stored = windows.iter().copied().filter(is_kept).collect();
    Backup { windows, stored, exported, queries: queries.take().len() }
}

fn rows() -> impl Strategy<Value = Vec<Rows>> {
    let start = prop_oneof![-60 * YEAR..200 * YEAR, NOW * 1000 - YEAR..NOW * 1000];
    let rows = (start, 1..20_000_000_i64, 1..200_u64).prop_map(|(start, length, values)| Rows {
        range: TimeRange { start, end: start + length },
        values,
    });
    prop::collection::vec(rows, 1..5)
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn windows_are_bounded_and_cover_every_row(earlier in rows(), later in rows()) {
        let first = back_up(&earlier, &[], NOW);
        let all = [earlier, later].concat();
        let Backup { windows, queries, .. } = back_up(&all, &first.stored, NOW + 86_400);
        prop_assert!(windows.windows(2).all(|pair| pair[0].end == pair[1].start));
        let whole = TimeRange { start: i64::MIN, end: i64::MAX };
        prop_assert_eq!(values(&all, TimeRange { end: windows.last().unwrap().end, ..windows[0] }), values(&all, whole));
        prop_assert!(windows[0].start == i64::MIN && windows.last().unwrap().end > (NOW + 86_400) * 1000);
        prop_assert!(windows.iter().all(|window| values(&all, *window) <= VALUES_MAX));
        let needed = (values(&all, whole) / VALUES_MAX) as usize + 12;
        prop_assert!(windows.len() <= 3 * needed + 2 * first.stored.len(), "{} windows", windows.len());
        prop_assert!(queries <= 10 * needed + 3000, "{queries} queries");
    }

    #[test]
    fn an_unchanged_database_exports_only_recent_rows(all in rows()) {
        let first = back_up(&all, &[], NOW);
        let second = back_up(&all, &first.stored, NOW);
        let recent = first.windows.iter().filter(|window| !first.stored.contains(window));
        if recent.map(|window| values(&all, *window)).sum::<u64>() == 0 {
            prop_assert_eq!(second.exported, 0);
        }
    }
}

#[test]
fn one_percent_of_new_rows_exports_under_ten_percent_and_adds_few_windows() {
    for per_millisecond in [1, 30, 1000] {
        let (start, mut now, mut stored) = (NOW * 1000 - 86_400_000, NOW, Vec::new());
        for backup in 0..200 {
            let all =
                [Rows { range: TimeRange { start, end: now * 1000 }, values: per_millisecond }];
            let total = values(&all, all[0].range);
            let next = back_up(&all, &stored, now);
            assert!(
                backup == 0 || next.exported * 10 < total,
                "{backup}: {} of {total}",
                next.exported
            );
            assert!(
                next.stored.len() as u64 <= 40 + 3 * total / VALUES_MAX,
                "{backup}: {}",
                next.stored.len()
            );
            (stored, now) = (next.stored, now + 864);
        }
    }
}

#[test]
fn large_window_ends_before_the_recent_rows() {
    let all =
        [Rows { range: TimeRange { start: NOW * 1000 - 999_000_000, end: NOW * 1000 }, values: 1 }];
    assert_eq!(back_up(&all, &[], NOW).stored.last().unwrap().end, (NOW - 3_600) * 1000);
}

#[test]
fn many_tables_get_fewer_windows() {
    let all = [Rows { range: TimeRange { start: 0, end: 1_000_000 }, values: 1000 }];
    let request =
        WindowRequest { database: &database(), bounds: all[0].range, stored: &[], now: NOW };
    let windows =
        request.plan(&|range| Ok(RangeSize { values: values(&all, range), overhead: 400_000_000 }));
    assert_eq!(windows.unwrap().iter().filter(|window| values(&all, **window) > 0).count(), 3);
}

#[test]
fn only_a_large_relational_table_is_a_slice_of_its_own() {
    let tables =
        [("large", None, 1_000_000), ("small", None, 999_999), ("timed", Some("ts"), 9_000_000)];
    let shapes = tables.map(|(name, time, _)| TableShape {
        name: name.to_owned(),
        time_column: time.map(str::to_owned),
        columns: Vec::new(),
    });
    let rows =
        tables.map(|(name, _, count)| (name.to_owned(), SeriesDigest::new(count, Vec::new())));
    let slices = windows::timeless_slices(
        &DatabaseDefinition { tables: shapes.into(), ..database() },
        &rows.into(),
    );
    let names =
        slices.iter().map(|slice| Vec::from_iter(slice.tables.iter().map(|table| &*table.name)));
    assert_eq!(Vec::from_iter(names), [vec!["small", "timed"], vec!["large"]]);
}
