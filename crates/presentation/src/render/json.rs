//! The versioned JSON output for plans and events. It uses the field names of Terraform's plan JSON
//! and machine-readable UI where the meaning is the same.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tsinfra_execution::apply::ApplyOutcome;
use tsinfra_execution::apply::event::{StepEvent, StepEventKind};
use tsinfra_execution::apply::progress_counts::ProgressCount;
use tsinfra_model::backup::task::BackupResult;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::lock::StackLock;
use tsinfra_model::plan::bounds::Bounds;
use tsinfra_model::plan::drift::{Drift, DriftKind};
use tsinfra_model::plan::effect::Risk;
use tsinfra_model::plan::policy::UnapprovedStep;
use tsinfra_model::plan::step::{Action, Step, StepId};
use tsinfra_model::plan::{Change, ChangeOperation, FieldChange, Plan};
use tsinfra_model::stack::ResourceMove;
use tsinfra_model::wording::capitalized;

use super::paint::Paint;
use super::sections::steps;
use super::text::{count, unwrap_lines};
use super::{backups, events, outcome};

/// The version of the JSON output. A minor version only adds fields, and a major version may change
/// them.
pub const FORMAT_VERSION: &str = "1.19";

/// Converts a plan to JSON. Values that look like secrets are redacted.
pub fn plan(plan: &Plan) -> Value {
    let order = plan.order().unwrap_or_default();
    json!({
        "format_version": FORMAT_VERSION,
        "tsinfra_version": plan.basis.tsinfra,
        "stack": plan.stack,
        "namespace": plan.namespace,
        "target": plan.basis.target,
        "purpose": plan.purpose,
        "resource_drift": plan.drift.iter().map(drift).collect::<Vec<Value>>(),
        "moved": plan.moved.iter().map(moved).collect::<Vec<Value>>(),
        "resource_changes": resource_changes(plan),
        "steps": order.iter().map(|id| step(id, &plan.steps[*id])).collect::<Vec<Value>>(),
        "blocked": plan.refusals,
        "skipped": plan.skipped,
        "conflicts": plan.conflicts,
        "regions": plan.impacts,
        "layouts": plan.layout_changes(),
        "notes": plan.notes,
        "not_running": plan.missing,
        "summary": plan.summary(),
        "impact": plan.impact(),
        "follow_up": follow_up(plan),
        "has_uncertain_moves": plan.has_uncertain_moves,
        "selection": plan.selection,
        "record_changes": plan.state_updates,
        "applyable": plan.refusals.is_empty() && plan.has_work(),
        "complete": plan.refusals.is_empty() && plan.skipped.is_empty() && plan.selection.is_none() && plan.follow_up.is_none(),
        "errored": false,
    })
}

fn follow_up(plan: &Plan) -> Option<Value> {
    let follow_up = plan.follow_up.as_ref()?;
    let stages = follow_up
        .stages
        .iter()
        .zip(plan.stage_number() + 1..)
        .map(|(stage, number)| forecast(stage, number));

    Some(json!({
        "estimate": follow_up.estimate,
        "stages": Vec::from_iter(stages),
        "minimum": follow_up.minimum,
        "bounds": Bounds::new(plan),
    }))
}

fn forecast(stage: &Plan, number: usize) -> Value {
    let order = stage.order().unwrap_or_default();

    json!({
        "stage": number,
        "resource_changes": resource_changes(stage),
        "steps": Vec::from_iter(order.iter().map(|id| step(id, &stage.steps[*id]))),
        "blocked": stage.refusals,
        "regions": stage.impacts,
        "notes": stage.notes,
        "impact": stage.impact(),
    })
}

fn moved(moved: &ResourceMove) -> Value {
    json!({ "previous_address": moved.from, "address": moved.to })
}

fn actions(operation: ChangeOperation) -> &'static [&'static str] {
    match operation {
        ChangeOperation::Create => &["create"],
        ChangeOperation::Update => &["update"],
        ChangeOperation::Delete => &["delete"],
        ChangeOperation::Replace | ChangeOperation::Recycle => &["delete", "create"],
        ChangeOperation::Keep | ChangeOperation::Forget => &["forget"],
        ChangeOperation::Adopt => &["adopt"],
    }
}

/// Represents drift as Terraform does: as a change from the applied value to the live value.
fn drift(drift: &Drift) -> Value {
    let actions: &[&str] = match drift.kind {
        DriftKind::Changed => &["update"],
        DriftKind::Deleted => &["delete"],
        DriftKind::Replaced => &["delete", "create"],
    };
    let key = &drift.object;
    json!({
        "address": key,
        "type": key.kind.as_str(),
        "namespace": key.namespace,
        "name": key.name,
        "change": { "actions": actions, "fields": fields(&drift.fields) },
    })
}

fn fields(fields: &[FieldChange]) -> Vec<Value> {
    let one = |field: &FieldChange| {
        json!({
            "path": field.path,
            "before": field.before,
            "after": field.after,
            "drifted_by": field.drifted_by,
        })
    };
    fields.iter().map(one).collect()
}

fn resource_changes(plan: &Plan) -> Vec<Value> {
    let mut all =
        Vec::from_iter(plan.changes.iter().map(|(key, change)| resource_change(key, change)));
    for (content, change) in plan.content_changes() {
        all.push(json!({
            "address": content.to_string(),
            "type": capitalized(content.kind.word()),
            "namespace": plan.namespace,
            "name": content.name,
            "summary": change.summary,
            "change": { "actions": actions(change.operation), "fields": [] },
            "action_reason": change.reason,
        }));
    }
    all
}

fn resource_change(key: &ObjectKey, change: &Change) -> Value {
    json!({
        "address": key,
        "type": key.kind.as_str(),
        "namespace": key.namespace,
        "name": key.name,
        "summary": change.summary,
        "change": { "actions": actions(change.operation), "fields": fields(&change.fields) },
        "action_reason": change.reason,
    })
}

fn step(id: &StepId, step: &Step) -> Value {
    json!({
        "id": id,
        "title": step.title,
        "op": match step.action {
            Action::Create { .. } => "create",
            Action::Update { .. } | Action::SetReclaim { .. } | Action::Pin { .. } | Action::Reserve { .. } => "update",
            Action::Delete { .. } | Action::DeleteEmptySet { .. } => "delete",
            Action::Unbind { .. } => "unbind",
            Action::Hold { .. } => "hold",
            Action::Relabel { .. } => "relabel",
            Action::TakeOver { .. } => "take_over",
            Action::Patch { .. } => "patch",
            Action::ForceDeletePod { .. } => "abandon",
            Action::Restart { .. } => "restart",
            Action::Purge { .. } => "purge",
            Action::Execute { .. } => "say",
            Action::ResumeJob { .. } => "start",
            Action::DeleteCompletedJob { .. } => "retire",
            Action::Expand { .. } => "expand",
            Action::Orphan { .. } => "orphan",
            Action::Scale { .. } => "scale",
            Action::Identify { .. } => "identify",
            Action::Backup(_) => "backup",
            Action::Await => "wait",
        },
        "address": step.action.object(),
        "needs": step.after,
        "because": step.because,
        "waits": step.until.waits().then(|| json!({
            "predicate": steps::until(&step.until),
            "timeout_s": step.timeout_seconds,
        })),
        "data_effect": match step.risk() {
            Risk::None => "none",
            Risk::Moves => "moves",
            Risk::Restarts | Risk::Stops => "restarts",
            Risk::Deletes => "deletes",
            Risk::Exposes => "exposes",
        },
        "effects": step.effects(),
        "bytes_deleted": step.effect.bytes_deleted(),
    })
}

/// Returns the first message of a stream, with the tsinfra version and the format version.
pub fn version() -> Value {
    json!({
        "@level": "info",
        "@message": format!("tsinfra {}", env!("CARGO_PKG_VERSION")),
        "@module": "tsinfra",
        "type": "version",
        "tsinfra": env!("CARGO_PKG_VERSION"),
        "ui": FORMAT_VERSION,
    })
}

pub fn planned(created_plan: &Plan) -> Value {
    line("info", "change_summary", "plan created", json!({ "plan": plan(created_plan) }))
}

pub fn event(plan: &Plan, event: &StepEvent) -> Value {
    let message = events::line_within(plan, event, Paint::default(), usize::MAX);
    let (level, kind, more) = match &event.kind {
        StepEventKind::Started => ("info", "apply_start", json!({})),
        StepEventKind::Waiting { done, total, counts, why } => {
            let count = |progress: &ProgressCount| json!({ "what": progress.label, "done": progress.done, "of": progress.total });
            let counts: Vec<Value> = counts.iter().map(count).collect();
            let more = json!({ "done": done, "of": total, "counts": counts, "why": why });
            ("info", "apply_progress", more)
        }
        StepEventKind::Warning { why } => ("warn", "apply_warning", json!({ "why": why })),
        StepEventKind::Done { took, is_skipped } => {
            let more = json!({ "elapsed_seconds": took.as_secs_f64(), "skipped": is_skipped });
            ("info", "apply_complete", more)
        }
        StepEventKind::Failed { label, why } => {
            ("error", "apply_errored", json!({ "how": label, "why": why }))
        }
    };
    let address = plan.steps.get(&event.step).and_then(|step| step.action.object());
    let hook =
        json!({ "id": event.step, "address": address, "at_seconds": event.at.as_secs_f64() });
    line(level, kind, &message, json!({ "hook": hook, "detail": more }))
}

pub fn lock_wait(held: &StackLock) -> Value {
    let message = format!("locked by {}", held.holder);
    line("info", "lock_wait", &message, json!({ "lock": lock(held) }))
}

pub fn lock_taken_over(dead: &StackLock) -> Value {
    let message = format!("lock taken over from {}", dead.holder);
    line("warn", "lock_taken_over", &message, json!({ "lock": lock(dead) }))
}

pub fn lock(lock: &StackLock) -> Value {
    json!({
        "holder": lock.holder,
        "purpose": lock.purpose,
        "acquired": lock.acquired,
        "renewed": lock.renewed,
        "epoch": lock.epoch,
        "begun": lock.in_progress,
        "more_begun": lock.more_in_progress,
    })
}

pub fn delay_message(why: &str) -> Value {
    line("warn", "hindrance", why, json!({}))
}

/// Returns the stream message that explains why a run ended early.
pub fn halt_message(plan: &Plan, outcome: &ApplyOutcome) -> Value {
    let stale = if outcome::is_stale(outcome) { "the plan is stale: " } else { "" };
    diagnostic(&format!("{stale}{}", outcome.reasons(plan).join("; ")))
}

/// Returns the last message of a stream, with the outcome.
pub fn outcome_message(
    plan: &Plan,
    outcome: &ApplyOutcome,
    complete: bool,
    steps_left: usize,
) -> Value {
    let command = plan.purpose.command();
    let stale = !complete && outcome::is_stale(outcome);
    let word = match (complete, outcome::has_acted(plan, outcome), stale) {
        (true, ..) => "complete",
        (false, true, _) => "partially completed",
        (false, false, true) => "not started: the plan is stale",
        (false, false, false) => "not started",
    };
    let more = json!({ "complete": complete, "stale": stale, "steps_left": steps_left, "summary": plan.summary(), "has_later_stages": plan.follow_up.is_some() });
    line(if complete { "info" } else { "error" }, "outcome", &format!("{command} {word}"), more)
}

/// Returns the stream message that lists the steps outside the allow-list.
pub fn not_allowed(steps: &[UnapprovedStep]) -> Value {
    let step = |step: &UnapprovedStep| {
        json!({
            "id": step.step.as_ref().map(|(id, _)| id),
            "stage": step.stage,
            "title": step.title,
            "needs": outcome::allowing_kinds(step),
        })
    };
    let message = format!("--allow does not cover {}", count(steps.len(), "step"));
    let steps: Vec<Value> = steps.iter().map(step).collect();
    line("error", "not_allowed", &message, json!({ "steps": steps }))
}

/// Returns the stream message for a stage that needs another approval.
pub fn beyond_approval(difference: &str) -> Value {
    let message = outcome::beyond_approval(difference);
    line("warn", "beyond_approval", &message, json!({ "difference": difference }))
}

/// Returns the stream message with the stages that a saved plan leaves to `command`.
pub fn remaining_stages(plan: &Plan, command: &str) -> Value {
    let message = outcome::unfinished(plan, command);
    line("warn", "remaining_stages", &message, json!({ "follow_up": follow_up(plan) }))
}

/// Returns the stream message with the result of a command that has no plan of its own.
pub fn report(message: &str, more: Value) -> Value {
    line("info", "report", message, more)
}

/// Returns the stream message with the result of `stop`, `start` or `vacate`.
pub fn data_shares(shares: &BTreeMap<String, u64>) -> Value {
    let message = super::outcome::data_shares(shares);
    line("info", "data_shares", &message, json!({ "estimated_bytes": shares }))
}

pub fn conclusions(plan: &Plan) -> Value {
    line("info", "conclusion", &plan.conclusions.join(" "), json!({ "not_running": plan.missing }))
}

pub fn diagnostic(summary: &str) -> Value {
    line("error", "diagnostic", summary, json!({ "severity": "error", "summary": summary }))
}

fn line(level: &str, kind: &str, message: &str, more: Value) -> Value {
    let mut line = json!({
        "@level": level,
        "@message": message,
        "@module": "tsinfra",
        "type": kind,
    });
    if let (Some(line), Value::Object(more)) = (line.as_object_mut(), more) {
        line.extend(more);
    }
    line
}

/// The event for the result of a backup, a restore or a drill.
pub fn backup_result(result: &BackupResult) -> Value {
    let message = backups::result(result, Paint::default());
    line("info", "backup", &unwrap_lines(&message), backups::result_json(result))
}

/// The event that precedes each part of a drill.
pub fn drill_part(backup: &str, part: &str) -> Value {
    line("info", "drill", part, json!({ "backup": backup }))
}
