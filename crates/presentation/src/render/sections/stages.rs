//! The later stages of a change, and the bounds of its approval, both for text and for HTML.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::bounds::Bounds;
use tsinfra_model::plan::effect::StepEffect;
use tsinfra_model::plan::note::{Note, Severity};
use tsinfra_model::plan::policy::StepKind;
use tsinfra_model::plan::{ChangeOperation, Plan};

use super::impact::{ImpactRow, table};
use super::step_groups;
use crate::render::paint::Paint;
use crate::render::text::{bytes, count, paragraph};

/// The most names in a row of the bounds, except with `--full`.
const NAMES_MAX: usize = 12;

pub(crate) const BOUNDS_HEADING: &str =
    "One approval covers these stages. A stage that exceeds these bounds needs another approval";

/// A later stage, or the work that remains after the last known stage.
pub(crate) struct StageOutline {
    pub(crate) heading: String,
    pub(crate) lines: Vec<String>,
}

pub(crate) fn outlines(plan: &Plan, is_full: bool) -> Vec<StageOutline> {
    let mut outlines = Vec::new();

    let mut printed = BTreeSet::from_iter(&plan.notes);
    for (stage, number) in plan.later_stages().iter().zip(plan.stage_number() + 1..) {
        let mut lines = Vec::new();
        if stage.refusals.is_empty() {
            lines.extend(step_groups::titles(stage, is_full));
            lines.extend(kept_volumes(stage));
        }

        // The approval covers the stage, so its warnings cannot wait until it starts.
        let warnings = stage.notes.iter().filter(|note| note.severity == Severity::Warning);
        lines.extend(warnings.filter(|note| printed.insert(note)).map(Note::to_string));

        for refusal in &stage.refusals {
            lines.push(format!(
                "Warning: this stage would be refused for {} ({}): {}. To prevent that: {}",
                refusal.address, refusal.code, refusal.reason, refusal.help
            ));
        }
        outlines.push(StageOutline { heading: format!("Stage {number} (forecast)"), lines });
    }

    if plan.has_unknown_stages() {
        let mut lines = Vec::new();
        if plan.restores().next().is_some() {
            let configure = "configure the restored cluster. This approval covers the statements \
                             that restart, move and delete nothing";
            lines.push(configure.to_owned());
        }

        for (title, _) in plan.unlisted_tasks() {
            lines.push(format!("{title}, after another approval"));
        }
        lines.push("any other work that remains, after another approval".to_owned());
        outlines.push(StageOutline { heading: "Later stages (no forecast)".to_owned(), lines });
    }
    outlines
}

/// Counts the objects of one kind that a plan keeps instead of deleting them.
pub(crate) fn count_kept(plan: &Plan, kind: Kind) -> usize {
    let of_kind = plan.changes.iter().filter(|(key, _)| key.kind == kind);
    of_kind.filter(|(_, change)| change.operation == ChangeOperation::Keep).count()
}

/// Explains why the deletion of PVCs deletes no data.
fn kept_volumes(stage: &Plan) -> Option<String> {
    match count_kept(stage, Kind::PersistentVolume) {
        0 => None,
        number => Some(format!("keep {}, with the data", count(number, "PersistentVolume"))),
    }
}

/// Returns no rows if the approval covers only the plan's own steps.
pub(crate) fn bound_rows(plan: &Plan, is_full: bool) -> Vec<ImpactRow> {
    if plan.later_stages().iter().all(|stage| !stage.refusals.is_empty()) {
        return Vec::new();
    }

    let Bounds { effects, restarts, bytes_moved, deletions } = Bounds::new(plan);
    // The bounds do not name helper Jobs, or objects that are created again.
    let deleted = if deletions.is_empty() && effects.contains(&StepEffect::DeletesObject) {
        "only helper Jobs, and objects that it re-creates".to_owned()
    } else {
        list(shorten_addresses(&deletions), is_full)
    };
    let kinds = effects.into_iter().map(|effect| StepKind::Effect(effect).as_str().to_owned());
    let restarts = restarts.into_iter().map(|(member, times)| match times {
        1 => member,
        times => format!("{member} ({times} times)"),
    });
    let moved = match bytes_moved {
        None => "no limit, because the database does not report the size".to_owned(),
        Some(0) => "none".to_owned(),
        Some(limit) => format!("at most {}", bytes(limit)),
    };

    [
        ("Kinds", list(kinds.filter(|kind| !kind.is_empty()).collect(), true)),
        ("May restart", list(restarts.collect(), is_full)),
        ("May move", moved),
        ("May delete", deleted),
    ]
    .map(|(label, value)| ImpactRow { label, value })
    .into()
}

/// Leaves the kind and the namespace only on the first of the sorted names that share them.
fn shorten_addresses(names: &BTreeSet<String>) -> Vec<String> {
    let mut shortened = Vec::new();
    let mut previous = "";

    for name in names {
        let is_address = !name.contains(' ');
        let prefix = name.rfind('/').filter(|_| is_address).map_or("", |at| &name[..=at]);
        shortened.push(if prefix == previous { &name[prefix.len()..] } else { name }.to_owned());
        previous = prefix;
    }
    shortened
}

fn list(names: Vec<String>, is_full: bool) -> String {
    match names.len() {
        0 => "none".to_owned(),
        all if is_full || all <= NAMES_MAX => names.join(", "),
        all => format!(
            "{} and {} more (`--full` lists all)",
            names[..NAMES_MAX].join(", "),
            all - NAMES_MAX
        ),
    }
}

pub(crate) fn text(plan: &Plan, is_full: bool, paint: Paint) -> String {
    let mut text = String::new();

    for StageOutline { heading, lines } in outlines(plan, is_full) {
        text.push_str(&format!("\n{heading}:\n"));
        text.extend(lines.iter().map(|line| paragraph(line, "    -  ", "       ")));
    }

    let rows = bound_rows(plan, is_full);
    if !rows.is_empty() {
        text.push_str(&format!("\n{}", paragraph(&format!("{BOUNDS_HEADING}:"), "", "")));
        text.push_str(&table(&rows, |_| false, paint));
    }
    text
}
