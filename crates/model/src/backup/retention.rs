//! Decides which backups a retention policy deletes.

use std::collections::BTreeSet;

use super::catalog::BackupSummary;
use crate::stack::Retention;

/// Returns the IDs of the backups that no rule keeps. `backups` are those of one series, oldest
/// first.
///
/// A rule keeps the last backup of each of its most recent periods that have one, so a pause in the
/// backups deletes nothing. The newest backup and the newest verified backup are always kept.
pub fn expired(backups: &[BackupSummary], keep: Retention) -> BTreeSet<String> {
    if keep == Retention::default() {
        return BTreeSet::new();
    }
    let newest_first = || backups.iter().rev();
    let mut kept: BTreeSet<&str> = BTreeSet::new();
    let always = newest_first()
        .take(keep.last.max(1) as usize)
        .chain(newest_first().find(|backup| backup.verified.is_some()));
    kept.extend(always.map(|backup| backup.id.as_str()));
    let rules = [
        (keep.hourly, "%F %H"),
        (keep.daily, "%F"),
        (keep.weekly, "%G %V"),
        (keep.monthly, "%Y %m"),
        (keep.yearly, "%Y"),
    ];
    for (count, format) in rules {
        let mut periods = BTreeSet::new();
        let period = |backup: &BackupSummary| {
            jiff::Timestamp::from_second(backup.time)
                .unwrap_or_default()
                .strftime(format)
                .to_string()
        };
        let last_of_each = newest_first().filter(|backup| periods.insert(period(backup)));
        kept.extend(last_of_each.take(count as usize).map(|backup| backup.id.as_str()));
    }
    backups
        .iter()
        .filter(|backup| !kept.contains(backup.id.as_str()))
        .map(|backup| backup.id.clone())
        .collect()
}
