//! Collapses consecutive replica moves into one entry of a plan's printed step list.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::region_impact::RegionMove;
use tsinfra_model::plan::step::{StepId, Until};
use tsinfra_model::wording::{bytes, count, format_thousands};

use super::{StepEntry, moved_group};
use crate::render::text::seconds;

const MAX_NAMED_MEMBERS: usize = 4;

/// Returns a single step list entry that summarizes consecutive replica moves.
pub(super) fn collapsed_entry<'a>(
    plan: &Plan,
    steps: &'a [&'a StepId],
    numbers: &BTreeMap<&StepId, usize>,
) -> StepEntry<'a> {
    let collapsed: BTreeSet<&StepId> = steps.iter().copied().collect();
    let all = || steps.iter().map(|id| &plan.steps[*id]);
    let groups: BTreeSet<i64> = all().filter_map(moved_group).collect();
    let cluster = all().find_map(|step| match &step.until {
        Until::Database { cluster, .. } => Some(cluster.as_str()),
        _ => None,
    });
    let impact = cluster.and_then(|cluster| {
        plan.impacts.iter().find(|impact| impact.cluster == plan.called(cluster))
    });
    let moves: Vec<&RegionMove> = impact
        .and_then(|impact| impact.moving.as_ref())
        .into_iter()
        .flat_map(|moving| &moving.moves)
        .filter(|one| groups.contains(&one.region))
        .collect();
    let word = impact.map_or("region replica", |impact| driver(impact.engine).info().terms.replica);
    let size = moves.iter().fold(0_u64, |sum, one| sum.saturating_add(one.bytes));
    let size = if size > 0 { format!(" ({})", bytes(size)) } else { String::new() };
    let members = |endpoint: fn(&RegionMove) -> &str| {
        names_or_count(moves.iter().map(|one| endpoint(one)).collect())
    };
    let (from, to) = (members(|one| &one.from), members(|one| &one.to));
    let title = format!(
        "move {} {word}s{size} from {from} to {to}",
        format_thousands(u64::try_from(moves.len()).unwrap_or(u64::MAX))
    );
    let after: BTreeSet<usize> = all()
        .flat_map(|step| &step.after)
        .filter(|id| !collapsed.contains(id))
        .filter_map(|id| numbers.get(id).copied())
        .collect();
    let timeout = seconds(all().map(|step| step.timeout_seconds).max().unwrap_or(0));
    let until = format!(
        "until each replica has moved and its replica group has a leader (timeout {timeout} each); use `--full` to \
         list each replica"
    );
    StepEntry {
        first: numbers[steps[0]],
        steps,
        title,
        after: after.into_iter().collect(),
        until: Some(until),
        warning: None,
    }
}

/// Lists a few members by name, or counts them if there are many.
fn names_or_count(names: BTreeSet<&str>) -> String {
    let names: Vec<&str> = names.into_iter().collect();
    match names.split_last() {
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) if names.len() <= MAX_NAMED_MEMBERS => {
            format!("{} and {last}", others.join(", "))
        }
        _ => count(names.len(), "member"),
    }
}
