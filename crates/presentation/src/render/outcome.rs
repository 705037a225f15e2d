//! Formats the result of an apply: the completed and remaining work.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use tsinfra_execution::apply::event::ReplanEvent;
use tsinfra_execution::apply::{ApplyOutcome, LockError, StepOutcome};
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::lock::StackLock;
use tsinfra_model::plan::policy::UnapprovedStep;
use tsinfra_model::plan::policy::window::Postponement;
use tsinfra_model::plan::step::Action;
use tsinfra_model::plan::upgrade::UpgradeProgress;
use tsinfra_model::plan::{Plan, PlanPurpose, PlanSummary, Refusal};
use tsinfra_model::world::records::RecordError;

use super::paint::Paint;
use super::plan::optional_count;
use super::sections::stages::{self, StageOutline};
use super::text::{count, escape_untrusted, paragraph, wrap};

/// The most steps outside an allow-list that are listed. The plan above shows them all.
const STEPS_SHOWN: usize = 20;

/// The progress of a command when one of its plans does not start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommandProgress {
    #[default]
    NothingApplied,
    StagesApplied,
}

impl CommandProgress {
    pub fn describe(self) -> &'static str {
        match self {
            Self::NothingApplied => "nothing was changed",
            Self::StagesApplied => "only the earlier stages were applied",
        }
    }
}

pub fn complete(plan: &Plan, paint: Paint) -> String {
    if plan.is_state_only() {
        return "The stack's state is up to date.\n".to_owned();
    }
    let sum = plan.summary();
    let stage = format!("Stage {}", plan.stage_number());
    let (head, result) = match plan.purpose {
        PlanPurpose::Apply => {
            let PlanSummary { add, change, replace, destroy, .. } = sum;
            let replaced = optional_count(replace, "re-created");
            (
                if plan.follow_up.is_some() { stage.as_str() } else { "Apply" },
                format!("Resources: {add} added, {change} changed,{replaced} {destroy} destroyed"),
            )
        }
        PlanPurpose::Destroy => {
            ("Destroy", format!("Resources: {} destroyed{}", sum.destroy, kept_storage(plan)))
        }
        PlanPurpose::Refresh => {
            let changes = count(plan.state_updates.len(), "change");
            ("Refresh", format!("{changes} saved to the state; nothing else was modified"))
        }
        PlanPurpose::Adopt => {
            ("Adopt", format!("{} adopted; only labels were changed", count(sum.adopt, "object")))
        }
        PlanPurpose::Forget => {
            let objects = count(sum.forget, "object");
            if plan.requested_by.is_some() {
                ("Eject", format!("{objects} no longer managed. The databases keep running"))
            } else {
                ("Forget", format!("{objects} no longer managed; only labels were changed"))
            }
        }
    };
    let mut text = format!("\n{} {result}.\n", paint.strong(&format!("{head} complete!")));
    if plan
        .selection
        .as_ref()
        .is_some_and(|selection| selection.steps_left_out + selection.refusals_left_out > 0)
    {
        let end = if plan.purpose == PlanPurpose::Destroy { " --destroy" } else { "" };
        let plain = plan.effective_invocation().command(&format!("plan STACK{end}"));
        let line = format!(
            "Only part of the plan was applied. Run `{plain}` to see the remaining changes."
        );
        text.push_str(&paragraph(&line, "Note: ", "      "));
    }
    text
}

/// Counts the PVCs and volumes that remain after a `destroy`, because they still occupy disks.
fn kept_storage(plan: &Plan) -> String {
    let mut counts = Vec::new();
    for (kind, noun) in
        [(Kind::PersistentVolumeClaim, "PVC"), (Kind::PersistentVolume, "PersistentVolume")]
    {
        let number = stages::count_kept(plan, kind);
        counts.extend((number > 0).then(|| count(number, noun)));
    }

    if counts.is_empty() { String::new() } else { format!(", {} kept", counts.join(" and ")) }
}

/// Introduces a follow-up plan. After a plan that announced none, the output has already called the
/// apply complete.
pub fn follow_up(was_announced: bool) -> &'static str {
    if was_announced {
        "\nMore changes remain. tsinfra has planned the next stage.\n\n"
    } else {
        "\ntsinfra has checked the result, and found more changes.\n\n"
    }
}

/// Formats the end of a change whose last applied plan had announced another stage.
pub fn no_further_stage(paint: Paint) -> String {
    format!("\n{} No further stage is needed.\n", paint.strong("Apply complete!"))
}

/// Describes the stages that a saved plan leaves, and the command that runs them.
pub fn remaining_stages(plan: &Plan, command: &str, paint: Paint) -> String {
    let next = unfinished(plan, command);
    let mut text = String::new();
    for StageOutline { heading, lines } in stages::outlines(plan, false) {
        let line = format!("{heading}: {}.", lines.join("; "));
        text.push_str(&paragraph(&line, "  ", "    "));
    }
    paint.labels(&format!("\n{}{text}", paragraph(&next, "Next: ", "      ")))
}

pub(super) fn unfinished(plan: &Plan, command: &str) -> String {
    let is_certain = !plan.later_stages().is_empty() || !plan.unlisted_tasks().is_empty();
    let state = if is_certain { "is not" } else { "may not be" };
    format!("The change {state} finished. To run the remaining stages, run `{command}`.")
}

/// Describes how a plan goes beyond the approval of its change.
pub fn beyond_approval(difference: &str) -> String {
    format!("This stage goes beyond the approved plan: it {difference}.")
}

/// Describes each member's share of the data after a rebalance.
pub fn data_shares(shares: &BTreeMap<String, u64>) -> String {
    let total: u128 = shares.values().map(|bytes| u128::from(*bytes)).sum();
    let mut parts = Vec::new();
    for (member, bytes) in shares {
        let percent = (u128::from(*bytes) * 100 + total / 2) / total.max(1);
        parts.push(format!("{} {percent}%", escape_untrusted(member)));
    }
    format!(
        "Share of the data, by the database's estimate: {}. The database continues to rebalance \
         in the background.",
        parts.join(", ")
    )
}

pub fn not_allowed(steps: &[UnapprovedStep], progress: CommandProgress, paint: Paint) -> String {
    format!(
        "\n{} --allow does not cover {}, and {}.\n{}To review and approve the plan, run the \
         command without --allow.\n",
        paint.removed("Not applied:"),
        count(steps.len(), "step"),
        progress.describe(),
        unapproved_steps(steps)
    )
}

/// Formats the result of `plan --allow`.
pub fn allow_preview(plan: &Plan, steps: &[UnapprovedStep], paint: Paint) -> String {
    if !steps.is_empty() {
        let (head, number) = (paint.removed("Not allowed:"), count(steps.len(), "step"));
        return format!("\n{head} --allow does not cover {number}.\n{}", unapproved_steps(steps));
    }

    let head = paint.added("Allowed:");
    if !plan.has_unknown_stages() {
        return format!("\n{head} --allow covers every step.\n");
    }
    let caveat = "Later stages have no forecast. If one needs more, `apply` stops before that \
                  stage, and exits with code 3.";
    format!("\n{head} --allow covers every known step.\n{}", paragraph(caveat, "", ""))
}

/// Lists the steps that the allow-list does not cover, each with the kinds that would allow it.
fn unapproved_steps(steps: &[UnapprovedStep]) -> String {
    let mut text = String::new();

    // The steps of a later stage have no numbers that a reader could look up.
    let runs = Vec::from_iter(steps.chunk_by(|one, next| {
        one.stage > 1 && one.stage == next.stage && one.needs == next.needs && !one.needs.is_empty()
    }));

    for run in runs.iter().take(STEPS_SHOWN) {
        let step = &run[0];
        let more = match run.len() - 1 {
            0 => String::new(),
            more => format!(", and {}", count(more, "more step")),
        };
        let kinds = Vec::from_iter(allowing_kinds(step).iter().map(|kinds| kinds.join(",")));
        let needs = if kinds.is_empty() {
            "always needs a person".to_owned()
        } else {
            format!("needs {}", kinds.join(" or "))
        };
        let place = match (step.stage, &step.step) {
            (1, Some((_, number))) => format!("{number}."),
            (stage, Some(_)) => format!("Stage {stage}:"),
            (_, None) => "Later:".to_owned(),
        };
        text.push_str(&paragraph(
            &format!("{place} {}{more} ({needs})", step.title),
            "  ! ",
            "    ",
        ));
    }

    let hidden: usize = runs.iter().skip(STEPS_SHOWN).map(|run| run.len()).sum();
    if hidden > 0 {
        let _ = writeln!(text, "  ! and {hidden} more");
    }
    text
}

/// Returns the alternative lists of kinds that allow a step.
pub(super) fn allowing_kinds(step: &UnapprovedStep) -> Vec<Vec<&'static str>> {
    step.needs.iter().map(|kinds| kinds.iter().map(|kind| kind.as_str()).collect()).collect()
}

pub fn not_recorded(why: &RecordError) -> String {
    wrap(&format!("This run is not in the history: {why}"), "Note: ", "      ")
}

pub fn postponed(postponement: &Postponement, progress: CommandProgress, paint: Paint) -> String {
    format!(
        "\n{} {}.\n{}\n",
        paint.removed("Not applied:"),
        progress.describe(),
        wrap(&postponement.why, "", "")
    )
}

/// Describes the holder of a stack's lock, in two lines.
pub fn held_by(lock: &StackLock) -> String {
    let StackLock { holder, purpose, acquired, renewed, .. } = lock;
    let line = format!("The stack is locked by {holder} (`{purpose}`, started at {acquired}).");
    let more = format!(
        "The lock was last renewed at {renewed}. Steps started but not finished: {}.",
        steps_in_progress(lock)
    );
    paragraph(&line, "", "  ") + &paragraph(&more, "", "  ")
}

/// Lists the steps that the lock holder has started but not finished.
fn steps_in_progress(lock: &StackLock) -> String {
    match lock.in_progress.iter().map(String::as_str).collect::<Vec<&str>>().join(", ") {
        none if none.is_empty() => "none".to_owned(),
        steps if lock.more_in_progress > 0 => format!("{steps} and {} more", lock.more_in_progress),
        steps => steps,
    }
}

pub fn taken_over(lock: &StackLock) -> String {
    let StackLock { holder, purpose, renewed, .. } = lock;
    let line = format!(
        "Took over the lock from {holder} (`{purpose}`), which has not renewed it since \
         {renewed}. Steps started but not finished: {}. tsinfra checks the effects of those steps \
         before it makes any change.",
        steps_in_progress(lock)
    );
    wrap(&line, "Note: ", "  ")
}

pub fn lock_wait(lock: &StackLock) -> String {
    format!("{}Waiting for the lock.", held_by(lock))
}

/// Formats a note that an apply whose plan became stale continues with a new plan, retries
/// planning, or stops.
pub fn resume_note(event: ReplanEvent<'_>) -> String {
    let line = match event {
        ReplanEvent::Resumed { why, plan } => {
            let left = match plan.steps.len() {
                0 => "no steps remain".to_owned(),
                steps => format!("the apply continues with the remaining {}", count(steps, "step")),
            };
            format!(
                "Something changed after the plan was created: {why}. tsinfra created a new plan, \
                 and {left}."
            )
        }
        ReplanEvent::Retrying(Refusal { address, reason, .. }) => {
            format!("Retrying, because the new plan is refused for {address}: {reason}.")
        }
        ReplanEvent::Aborted(why) => format!("The apply cannot continue automatically: {why}."),
    };
    wrap(&escape_untrusted(&line), "Note: ", "  ")
}

/// Formats the closing lines of a run that ended early: its progress, the causes and the next step.
pub fn halted(
    plan: &Plan,
    outcome: &ApplyOutcome,
    progress: CommandProgress,
    paint: Paint,
) -> String {
    if let Some(error) = &outcome.lock_error {
        return lock_failure(error, paint);
    }
    let (has_started, is_stale) = (has_acted(plan, outcome), is_stale(outcome));
    let (done, all) = (outcome.done.len(), count(plan.steps.len(), "step"));
    let mut text = match (has_started, is_stale) {
        (true, _) => {
            format!("\n{} {done} of {all} completed.\n", paint.removed("Partially applied:"))
        }
        (false, true) => format!(
            "\n{} the cluster has changed since this plan was created.\n",
            paint.removed("Not applied:")
        ),
        (false, false) => format!("\n{} {}.\n", paint.removed("Not applied:"), progress.describe()),
    };
    for reason in outcome.reasons(plan) {
        text.push_str(&paragraph(&reason, "  ! ", "    "));
    }
    let command = plan.command();
    let is_different_database = outcome.cluster_id_mismatch.is_some()
        || outcome.failed.values().any(|end| matches!(end, StepOutcome::ClusterIdMismatch(_)));
    let next_step = match (has_started, is_stale) {
        _ if is_different_database => "No further changes were made. First check the database's \
                                       seed node and its PVC: the seed node may have lost its \
                                       data and bootstrapped a new cluster."
            .to_owned(),
        _ if plan.is_backup_command() => {
            format!("Resolve the cause, and then run `{command}` again.")
        }
        _ if outcome.is_only_postponed() => {
            format!(
                "The apply stopped at a safe point. To finish, run `{command}` with the same \
                 `--window` when the window opens again. Unattended runs do that for you if they \
                 allow `finish-approved`."
            )
        }
        _ if outcome.has_timed_out() && plan.purpose == PlanPurpose::Apply => format!(
            "{}Run `{}` for the next step, and then `{command}` again.",
            if has_started {
                "Completed steps are not rolled back, and Kubernetes continues any operation that \
                 has started. "
            } else {
                ""
            },
            plan.effective_invocation().command("status STACK")
        ),
        (false, true) => "Create a new plan and apply it.".to_owned(),
        (false, false) => format!("Run `{command}` again to create a new plan."),
        (true, _) => format!(
            "Completed steps are not rolled back, and Kubernetes continues any operation that has \
             started. Run `{command}` again to finish."
        ),
    };
    text.push_str(&paragraph(&next_step, "", ""));
    let upgrades = plan.upgrades.iter().filter(|_| !is_different_database);
    text.extend(upgrades.filter_map(|upgrade| failed_upgrade(plan, outcome, upgrade)));
    text
}

/// Describes the way back, if a step has failed after an upgrade has reached a member.
fn failed_upgrade(
    plan: &Plan,
    outcome: &ApplyOutcome,
    upgrade: &UpgradeProgress,
) -> Option<String> {
    let has_failed = outcome.failed.iter().any(|(id, end)| {
        let is_failure = end.is_timeout() || matches!(end, StepOutcome::Refused(_));
        is_failure && plan.steps.get(id).is_some_and(|step| step.action.backup().is_none())
    });
    let has_restarted = plan.steps.iter().any(|(id, step)| {
        let has_timed_out = outcome.failed.get(id).is_some_and(StepOutcome::is_timeout);
        (outcome.done.contains(id) || has_timed_out) && upgrade.is_advanced_by(step)
    });
    if !has_failed || !(has_restarted || upgrade.has_begun()) {
        return None;
    }
    // Only a new observation shows whether the restarted containers have started.
    let upgrade = UpgradeProgress {
        has_started: true,
        backup: outcome.backup_before(plan, upgrade),
        ..upgrade.clone()
    };
    let text = format!(
        "{} Run `tsinfra status STACK` for each member's version and the log to read. {}",
        upgrade.summary(),
        upgrade.way_back()
    );
    let text = plan.effective_invocation().expand_commands(&text);
    Some(format!("\n{}", paragraph(&text, "", "")))
}

/// Returns whether a run that ended early may have changed anything.
pub(super) fn has_acted(plan: &Plan, outcome: &ApplyOutcome) -> bool {
    let may_have_acted = |end: &StepOutcome| {
        matches!(
            end,
            StepOutcome::TimedOut(_)
                | StepOutcome::PodNotStarted(_)
                | StepOutcome::Interrupted
                | StepOutcome::Unknown(_)
                | StepOutcome::ReadFailed(_)
                | StepOutcome::ClusterIdMismatch(_)
        )
    };
    outcome.has_written
        || plan.steps.iter().any(|(id, step)| {
            let was_attempted =
                outcome.done.contains(id) || outcome.failed.get(id).is_some_and(may_have_acted);
            was_attempted && !matches!(step.action, Action::Await)
        })
}

pub(super) fn is_stale(outcome: &ApplyOutcome) -> bool {
    outcome.stale.is_some()
        || outcome.failed.values().any(|end| matches!(end, StepOutcome::Stale(_)))
}

fn lock_failure(error: &LockError, paint: Paint) -> String {
    let head = paint.removed("Not applied: could not acquire the lock.");
    match error {
        LockError::Taken(lock) => format!(
            "\n{head}\n{}{}\n",
            held_by(lock),
            wrap(
                "To wait longer for the lock, increase --lock-timeout. If the lock holder is \
                 stuck, see `tsinfra unlock --help`.",
                "",
                ""
            )
        ),
        LockError::Failed(why) => format!("\n{head}\n{}\n", wrap(&escape_untrusted(why), "", "  ")),
    }
}
