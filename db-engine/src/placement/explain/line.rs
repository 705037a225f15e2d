//! Formats the reason for a move.

use super::{MoveReason, SkippedMembers, SourceReason, TargetReason};
use crate::wording::format_permille;

impl MoveReason {
    /// Formats the reason, using the given functions to name members and groups. Example: `d3 is being drained; d9 has 45.0% of
    /// its fair share (emptier members skipped: 2 already holding region 7)`.
    pub fn line(&self, member: impl Fn(u32) -> String, group: impl Fn(u32) -> String) -> String {
        let described = self.explained_move();
        let (from, to) = (member(described.from), member(described.to));
        let source = match self.source {
            SourceReason::Draining => format!("{from} is being drained"),
            SourceReason::Surplus(fill) => {
                format!("{from} has {} of its fair share", format_permille(fill))
            }
            SourceReason::Exchange(other) => {
                format!(
                    "{from} receives {} from {} in exchange",
                    group(other.group),
                    member(other.from)
                )
            }
        };
        let target = match self.target {
            TargetReason::Deficit(fill) => {
                format!("{to} has {} of its fair share", format_permille(fill))
            }
            TargetReason::Exchange(other) => {
                format!("{to} sends {} to {} in exchange", group(other.group), member(other.to))
            }
        };
        let skipped = self.skipped.line(&group(described.group));
        match self.opposite {
            None => format!("{source}; {target}{skipped}"),
            Some(opposite) if described == self.subject => {
                format!(
                    "{source}; {target}{skipped}; {} moves the other way in exchange",
                    group(opposite.group)
                )
            }
            Some(opposite) => {
                let larger = if opposite.bytes > self.subject.bytes { "the larger " } else { "" };
                format!("exchanged for {larger}{}: {source}; {target}", group(opposite.group))
            }
        }
    }
}

impl SkippedMembers {
    fn line(&self, group: &str) -> String {
        let all = [
            (self.barred.holders, format!("already holding {group}")),
            (self.barred.hosts, format!("on a node that holds {group}")),
            (self.barred.zones, format!("in a zone that holds {group}")),
            (self.barred.closed, "not accepting replicas".to_owned()),
            (self.full, "without enough free space".to_owned()),
            (self.receiving, "receiving other replicas".to_owned()),
            (self.idle, "eligible but not chosen".to_owned()),
        ];
        let described = all.iter().filter(|(count, _)| *count > 0);
        let described: Vec<String> =
            described.map(|(count, cause)| format!("{count} {cause}")).collect();
        if described.is_empty() {
            return String::new();
        }
        format!(" (emptier members skipped: {})", described.join(", "))
    }
}
