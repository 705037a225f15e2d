//! Formats a plan as text: its changes, reasons, steps and refusals.
//!
//! A new object takes one line, to keep a first plan readable, and `--full` shows its fields.
//! Updates show every changed field, except for a digest of other fields.

use std::fmt::Write as _;

use tsinfra_model::backup::task::BackupTask;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::DatabaseScope;
use tsinfra_model::plan::drift::StateUpdateKind;
use tsinfra_model::plan::selection::content::ContentAddress;
use tsinfra_model::plan::{
    Change, ChangeOperation, Connection, FieldChange, FieldConflict, Plan, PlanPurpose, Refusal,
};
use tsinfra_model::stack::ResourceMove;
use tsinfra_model::state::history::CommandKind;

use super::paint::Paint;
pub use super::sections::impact::{deleted_amount, moved_amount};
use super::sections::{drift, impact, layout, region_impact, stages, step_groups, steps, values};
use super::text::{NAME_MAX, count, escape_untrusted, line_width, paragraph, truncate, wrap};

#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    pub paint: Paint,
    pub detail: PlanDetail,
}

/// How much of a plan to show, from most to least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlanDetail {
    /// Every field of new objects, and every step separately.
    Full,
    /// One line for each kind of step.
    #[default]
    Grouped,
    /// No list of steps, for an approved plan whose progress follows.
    WithoutSteps,
    /// Only the StatefulSets and the notes, for the temporary stack of a drill.
    Outline,
}

impl PlanDetail {
    pub fn from_flag(is_full: bool) -> Self {
        if is_full { Self::Full } else { Self::Grouped }
    }
}

pub fn plan(plan: &Plan, style: Style) -> String {
    let mut text = drift::section(plan, style.paint);
    if plan.purpose == PlanPurpose::Refresh {
        text.push_str(&state_updates(plan, style.paint));
        text.push_str(&notes(plan, style.paint));
        return text + &blocked(plan, style.paint);
    }
    let (is_full, is_outline) =
        (style.detail == PlanDetail::Full, style.detail == PlanDetail::Outline);
    let shown = plan.changes.iter().filter(|(key, _)| !is_outline || key.kind == Kind::StatefulSet);
    let objects = shown.map(|(key, change)| object(plan, key, change, style));
    let contents = plan.content_changes();
    if plan.is_empty() {
        text.push_str(&no_changes(plan, style.paint));
        text.extend(objects);
        text.push_str(&notes(plan, style.paint));
        text.push_str(&partial(plan));
        return text + &skipped(plan, style.paint);
    }
    text.push_str(&paragraph(&format!("{}:", heading(plan)), "", ""));
    text.push_str(&legend(plan, style.paint));
    text.push_str(&moved(plan));
    text.extend(objects);
    text.extend(contents.iter().map(|(address, change)| content(address, change, style.paint)));
    text.push_str(&conflicts(plan));
    let regions = plan.impacts.iter().map(|it| region_impact::format_impact(plan, it, is_full));
    let regions = String::from_iter(regions);
    text.push_str(&regions);
    if !is_outline {
        text.push_str(&layout::section(plan, is_full, !regions.is_empty(), style.paint));
    }

    // A backup or a restore changes no objects, and its duration depends on data whose size is
    // unknown.
    let has_totals = !plan.is_backup_command() && !is_outline;
    let impact = if has_totals { impact::text(plan, style.paint) } else { String::new() };
    let lists_steps = style.detail < PlanDetail::WithoutSteps;

    if lists_steps {
        text.push_str(&impact);
        text.push_str(&if is_full { steps::list(plan) } else { step_groups::list(plan) });
        text.push_str(&stages::text(plan, is_full, style.paint));
    }

    text.push_str(&notes(plan, style.paint));
    text.push_str(&partial(plan));
    if has_totals {
        text.push_str(&summary(plan, style.paint));
    }

    // The progress of an approved plan follows directly, so its impact ends the plan.
    if has_totals && !lists_steps {
        text.push_str(impact.trim_start());
        text.extend(irreversible_step(plan));
    }

    // The refusals come last, where a terminal still shows them after a long plan.
    text + &skipped(plan, style.paint) + &blocked(plan, style.paint)
}

/// Names the step to which the impact refers by its number.
fn irreversible_step(plan: &Plan) -> Option<String> {
    let first = plan.impact().irreversible?;
    let title = escape_untrusted(&plan.steps.get(&first.step)?.title);
    Some(paragraph(&format!("Step {}: {title}", first.number), "    ", "      "))
}

pub fn no_changes(plan: &Plan, paint: Paint) -> String {
    let stack = escape_untrusted(&truncate(&plan.stack, NAME_MAX));
    if !plan.skipped.is_empty() && plan.missing.is_empty() {
        let what = paint.strong("No changes");
        return format!("{what} can be made to stack `{stack}`.\n");
    }
    if plan.selection.is_some() && plan.missing.is_empty() {
        let what = paint.strong("No changes");
        return format!("{what} in the selected part of stack `{stack}`.\n");
    }
    let what = paint.strong("No changes.");
    if !plan.conclusions.is_empty() {
        return format!("{what}\n{}", conclusions(plan));
    }
    let (mut text, command) = match plan.purpose {
        PlanPurpose::Apply if !plan.missing.is_empty() => {
            (not_running_note(&plan.missing), "apply")
        }
        PlanPurpose::Apply => {
            let is_unreachable =
                |database: &DatabaseScope| !plan.basis.databases.contains_key(&database.cluster);
            let caveat = if plan.databases.iter().any(is_unreachable) {
                " (unverified: a database does not respond)"
            } else {
                ""
            };
            (format!("{what} Stack `{stack}` matches its configuration{caveat}.\n"), "apply")
        }
        PlanPurpose::Destroy => {
            let none = format!("{what} Stack `{stack}` has no objects to destroy.\n");
            (none, "destroy")
        }
        PlanPurpose::Refresh => {
            let what = paint.strong("Nothing to refresh.");
            return format!("{what} The state of stack `{stack}` is up to date.\n");
        }
        PlanPurpose::Adopt => {
            return format!("{what} There is nothing to adopt into stack `{stack}`.\n");
        }
        PlanPurpose::Forget if !plan.state_updates.is_empty() => {
            return format!("{what} Only the state of stack `{stack}` will be updated.\n");
        }
        PlanPurpose::Forget => {
            return format!("{what} Stack `{stack}` does not manage any object at that address.\n");
        }
    };
    if plan.is_state_outdated {
        let due =
            format!("The stack's state is missing or out of date; `{command}` will update it.");
        text.push_str(&paragraph(&due, "", ""));
    }
    text
}

/// Formats the result of `stop`, `start` or `vacate`, from the empty plan that confirms it.
pub fn conclusions(plan: &Plan) -> String {
    plan.conclusions.iter().map(|conclusion| format!("\n{}\n", wrap(conclusion, "", ""))).collect()
}

/// Formats the plan of `--refresh-only`, which changes only the state.
fn state_updates(plan: &Plan, paint: Paint) -> String {
    if plan.state_updates.is_empty() {
        return no_changes(plan, paint);
    }
    let head = format!(
        "Plan to update the state of stack `{}` in namespace `{}` {}:",
        plan.stack,
        plan.namespace,
        describe_target(plan)
    );
    let mut text = format!("{}\n\n", wrap(&head, "", ""));
    for update in &plan.state_updates {
        let sign = match update.kind {
            StateUpdateKind::Added => paint.added("+"),
            StateUpdateKind::Removed => paint.removed("-"),
            StateUpdateKind::IdentityChanged | StateUpdateKind::InSync => paint.changed("~"),
        };
        let address = escape_untrusted(&truncate(&update.address, NAME_MAX));
        let line = format!("{address}  {}", drift::describe_state_update(update.kind));
        text.push_str(&paragraph(&line, &format!("  {sign} "), "      "));
    }
    text.push_str("\nOnly the stack's state will be updated.\n");
    text
}

/// Formats the note for a plan that has nothing to apply although some database pods are not
/// running.
pub fn not_running_note(missing: &[String]) -> String {
    let (members, are, them) = match missing {
        [_] => ("1 member".to_owned(), "is", "it"),
        more => (count(more.len(), "member"), "are", "them"),
    };
    let names = missing.iter().map(|name| truncate(name, NAME_MAX)).collect::<Vec<_>>().join(", ");
    let line = format!(
        "{members} {are} not running, and applying the stack will not recover {them}: {names}."
    );
    paragraph(&line, "", "")
}

/// Returns the plan's heading, without the final colon.
pub(super) fn heading(plan: &Plan) -> String {
    // A refused command has no steps.
    let command = plan.command_kind;
    let what = match plan.purpose {
        _ if command == CommandKind::Eject => "eject stack".to_owned(),
        _ if command == CommandKind::Restore => "restore a database of stack".to_owned(),
        _ if plan.backup_actions().any(|(_, action)| action.task == BackupTask::Check) => {
            "verify a backup of stack".to_owned()
        }
        _ if plan.is_backup_command() || command == CommandKind::Backup => {
            "back up stack".to_owned()
        }
        PlanPurpose::Apply | PlanPurpose::Destroy | PlanPurpose::Refresh => {
            format!("{} stack", plan.purpose.command())
        }
        PlanPurpose::Adopt => "adopt objects into stack".to_owned(),
        PlanPurpose::Forget => "stop managing objects in stack".to_owned(),
    };
    format!(
        "Plan to {what} `{}` in namespace `{}` {}",
        plan.stack,
        plan.namespace,
        describe_target(plan)
    )
}

/// Describes the Kubernetes cluster that a plan targets. Plans print it first, so that users notice
/// a wrong cluster in time.
pub fn describe_target(plan: &Plan) -> String {
    let target = escape_untrusted(&truncate(&plan.basis.target, NAME_MAX));
    match &plan.basis.connection {
        Connection::Sandbox => "in the sandbox".to_owned(),
        Connection::Kubernetes { context: Some(context), .. } => {
            format!("on {target} (context `{}`)", escape_untrusted(context))
        }
        Connection::Kubernetes { context: None, .. } => {
            format!("on {target} (the current context)")
        }
    }
}

pub(super) const OPERATIONS: [(ChangeOperation, &str, &str); 8] = [
    (ChangeOperation::Create, "+", "create"),
    (ChangeOperation::Update, "~", "update in place"),
    (ChangeOperation::Delete, "-", "destroy"),
    (ChangeOperation::Replace, "-/+", "re-create (keeps the data)"),
    (ChangeOperation::Recycle, "±", "wipe and re-create"),
    (ChangeOperation::Keep, ".", "keep"),
    (ChangeOperation::Adopt, ">", "adopt"),
    (ChangeOperation::Forget, "<", "stop managing"),
];

fn sign(operation: ChangeOperation, paint: Paint) -> String {
    match operation {
        ChangeOperation::Create => paint.added("+"),
        ChangeOperation::Update => paint.changed("~"),
        ChangeOperation::Delete => paint.removed("-"),
        ChangeOperation::Replace => format!("{}/{}", paint.removed("-"), paint.added("+")),
        ChangeOperation::Recycle => paint.removed("±"),
        ChangeOperation::Keep => ".".to_owned(),
        ChangeOperation::Adopt => paint.added(">"),
        ChangeOperation::Forget => paint.removed("<"),
    }
}

fn legend(plan: &Plan, paint: Paint) -> String {
    let contents = plan.content_changes();
    let all = || plan.changes.values().chain(contents.values());
    let used =
        OPERATIONS.iter().filter(|(operation, _, _)| all().any(|c| c.operation == *operation));
    let parts: Vec<String> =
        used.map(|(operation, _, word)| format!("{} {word}", sign(*operation, paint))).collect();
    match parts.as_slice() {
        [] => String::new(),
        // The signs of a creation and of an update need no explanation.
        [_] if plan.summary().add + plan.summary().change > 0 && plan.summary().destroy == 0 => {
            "\n".to_owned()
        }
        parts => format!("\n  {}\n\n", parts.join("   ")),
    }
}

/// True if the plan's text includes the reason for an object's change.
pub(super) fn shows_reason(plan: &Plan, key: &ObjectKey, change: &Change) -> bool {
    match change.operation {
        // The heading of a destroy already gives the reason for all deletions.
        ChangeOperation::Delete if plan.purpose == PlanPurpose::Destroy => {
            matches!(key.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume)
        }
        ChangeOperation::Create => !change.has_default_reason(),
        ChangeOperation::Adopt | ChangeOperation::Forget => false,
        _ => true,
    }
}

fn object(plan: &Plan, key: &ObjectKey, change: &Change, style: Style) -> String {
    let with_reason = shows_reason(plan, key, change);
    // The address may come from the state, which is untrusted.
    let address = escape_untrusted(&truncate(&key.to_string(), NAME_MAX));
    let sign = sign(change.operation, style.paint);
    let is_full = style.detail == PlanDetail::Full;
    let mut about = vec![escape_untrusted(&change.summary)];
    about.retain(|_| is_full || !change.is_routine_update(key.kind));
    let is_short = matches!(
        change.operation,
        ChangeOperation::Delete | ChangeOperation::Recycle | ChangeOperation::Keep
    );
    if with_reason && is_short {
        about.push(format!("(because {})", escape_untrusted(&change.reason)));
    }
    about.retain(|part| !part.is_empty());
    let about = about.join("  ");
    let mut text = if address.len() + about.chars().count() + 6 > line_width() {
        format!("  {sign} {address}\n{}", paragraph(&about, "      ", "      "))
    } else {
        let line = format!("  {sign} {address}  {}", style.paint.faint(&about));
        format!("{}\n", line.trim_end())
    };
    if with_reason && !is_short {
        let because = format!("because {}", change.reason);
        text.push_str(&paragraph(&because, "      ", "      "));
    }
    if change.operation == ChangeOperation::Adopt && !change.fields.is_empty() {
        text.push_str("      after adoption, the next apply would change:\n");
    }
    let shows_fields = [ChangeOperation::Update, ChangeOperation::Replace, ChangeOperation::Adopt];
    let is_shown = |field: &&FieldChange| is_full || !change.is_redundant(field);
    if shows_fields.contains(&change.operation) || is_full {
        for field in change.fields.iter().filter(is_shown) {
            for line in values::lines(field, "      ", style.paint) {
                let _ = writeln!(text, "{line}");
            }
        }
    }
    text
}

fn content(address: &ContentAddress, change: &Change, paint: Paint) -> String {
    let line = escape_untrusted(&truncate(&address.to_string(), NAME_MAX));
    let about = match change.operation {
        ChangeOperation::Delete => format!("(because {})", change.reason),
        _ => escape_untrusted(&change.summary),
    };

    let sign = sign(change.operation, paint);
    if line.len() + about.len() + 6 > line_width() {
        return format!("  {sign} {line}\n{}", paragraph(&about, "      ", "      "));
    }
    format!("  {sign} {line}  {}\n", paint.faint(&about))
}

/// Lists the renamed clusters, pools and tiers.
fn moved(plan: &Plan) -> String {
    let line = |moved: &ResourceMove| paragraph(&renamed(moved), "  # ", "      ");
    let lines: String = plan.moved.iter().map(line).collect();
    if lines.is_empty() { lines } else { format!("{lines}\n") }
}

pub(super) fn renamed(moved: &ResourceMove) -> String {
    format!("{} is renamed to {}; its objects keep their names", moved.from, moved.to)
}

pub(super) fn conflict(conflict: &FieldConflict) -> String {
    let outcome =
        if conflict.is_forced { "will be overwritten" } else { "will not be overwritten" };
    format!("{} {}: set by `{}`, {outcome}", conflict.object, conflict.field, conflict.manager)
}

fn conflicts(plan: &Plan) -> String {
    if plan.conflicts.is_empty() {
        return String::new();
    }
    let mut text = "\nFields set by other field managers:\n\n".to_owned();
    for conflict in &plan.conflicts {
        text.push_str(&paragraph(&self::conflict(conflict), "  ! ", "      "));
    }
    text
}

/// Returns the heading above the reasons why a plan is blocked, without the final colon.
pub(super) fn refusals_heading(plan: &Plan) -> String {
    format!("Blocked by {}; nothing will be applied", count(plan.refusals.len(), "refusal"))
}

fn blocked(plan: &Plan, paint: Paint) -> String {
    if plan.refusals.is_empty() {
        return String::new();
    }
    refusal_list(&refusals_heading(plan), &plan.refusals, paint)
}

pub(super) const SKIPPED_HEADING: &str =
    "Skipped; an apply makes all other changes, and exits with code 3";

/// Lists the users that a plan leaves unchanged.
pub fn skipped(plan: &Plan, paint: Paint) -> String {
    if plan.skipped.is_empty() {
        return String::new();
    }
    refusal_list(SKIPPED_HEADING, &plan.skipped, paint)
}

fn refusal_list(heading: &str, refusals: &[Refusal], paint: Paint) -> String {
    let mut text = format!("\n{}\n\n", paint.removed(&format!("{heading}:")));
    for refusal in refusals {
        let head = format!("{} ({})", refusal.address, refusal.code);
        text.push_str(&paragraph(&head, "  ! ", "      "));
        text.push_str(&paragraph(&refusal.reason, "      ", "      "));
        text.push_str(&paragraph(&refusal.help, "      help: ", "            "));
    }
    text
}

fn notes(plan: &Plan, paint: Paint) -> String {
    let mut text = String::from(if plan.notes.is_empty() { "" } else { "\n" });
    for note in &plan.notes {
        text.push_str(&paragraph(&note.text, note.severity.label(), "      "));
    }
    paint.labels(&text)
}

fn partial(plan: &Plan) -> String {
    let line =
        partial_plan_note(plan).map(|line| format!("\n{}\n", wrap(&line, "Note: ", "      ")));
    line.unwrap_or_default()
}

/// For a plan limited by `--target` or `--exclude`, lists those flags and counts the omitted steps
/// and refusals.
pub(super) fn partial_plan_note(plan: &Plan) -> Option<String> {
    let selected = plan.selection.as_ref()?;
    let flags = |flag: &str, addresses: &[String]| -> Vec<String> {
        addresses.iter().map(|address| format!("{flag} {}", truncate(address, NAME_MAX))).collect()
    };
    let by = [flags("--target", &selected.target), flags("--exclude", &selected.exclude)];
    let left_out = [(selected.steps_left_out, "step"), (selected.refusals_left_out, "refusal")];
    let counts = left_out.iter().filter(|(number, _)| *number > 0);
    let counts: Vec<String> = counts.map(|(number, what)| count(*number, what)).collect();
    let left_out = if counts.is_empty() {
        if plan.follow_up.is_some() { "no step of this stage is" } else { "nothing is" }.to_owned()
    } else {
        format!(
            "{} {}",
            counts.join(" and "),
            if left_out[0].0 + left_out[1].0 == 1 { "is" } else { "are" }
        )
    };
    Some(format!(
        "This is a partial plan ({}): {left_out} omitted. After you apply the partial plan, plan \
         the whole stack again.",
        by.concat().join(", "),
    ))
}

/// Formats the number of re-created objects for a plan's summary line. Returns an empty string for
/// zero, so that the rare non-zero count stands out.
pub(super) fn optional_count(number: usize, word: &str) -> String {
    if number == 0 { String::new() } else { format!(" {number} {word},") }
}

/// Formats a plan's `Plan:` and `Steps:` summary lines, which scripts may search for.
fn summary(plan: &Plan, paint: Paint) -> String {
    let sum = plan.summary();
    let head = paint.strong("Plan:");
    let waits = count(sum.waits, "wait");
    let what = match plan.purpose {
        PlanPurpose::Apply | PlanPurpose::Destroy | PlanPurpose::Refresh => {
            let optional_count = optional_count(sum.replace, "to re-create");
            let adopted =
                if sum.adopt > 0 { format!("{} to adopt, ", sum.adopt) } else { String::new() };
            format!(
                "{adopted}{} to add, {} to change,{optional_count} {} to destroy",
                sum.add, sum.change, sum.destroy
            )
        }
        PlanPurpose::Adopt => format!("{} to adopt", sum.adopt),
        PlanPurpose::Forget => format!("{} to stop managing", sum.forget),
    };
    format!("\n{head} {what}.\nSteps: {} ({waits}).\n", sum.steps)
}
