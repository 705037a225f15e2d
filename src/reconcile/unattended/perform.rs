//! Runs one task of an unattended run, and keeps a repair that has no effect from repeating.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::findings::{Cause, incomplete_key, steps_key};
use super::situation::{Installation, Situation, Skip};
use super::tasks::{REPLACEMENT, Task, Work};
use super::{RunNotes, UnattendedRun};
use crate::inventory::control::Control;
use crate::plan::Plan;
use crate::plan::invocation::Invocation;
use crate::plan::operation::Operation;
use crate::plan::selection::Selection;
use crate::plan::step::StepId;
use crate::reconcile::drill::DrillRequest;
use crate::reconcile::{ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler, RunLimits};
use crate::stack::{BackupAt, BackupRequest, Repair};
use crate::survey::{PlanRequest, requested};

/// How often the same repair runs before it stops, and how often a scheduled backup or drill is
/// tried.
const ATTEMPTS_MAX: u32 = 2;

impl UnattendedRun<'_> {
    /// Plans a task, and applies the plan if the limits permit it. Returns true if the plan
    /// started.
    pub(super) async fn perform(
        &self,
        installation: &Installation,
        situation: &Situation,
        task: &Task,
        notes: &mut RunNotes,
    ) -> Result<bool, Skip> {
        let (world, repair, stack) = (self.reconciler.world, task.repair, &installation.stack);
        let name = if let Work::Scheduled(name) = &task.work { name.as_str() } else { "" };
        let operation = match &task.work {
            Work::Converge(_) => Operation::Apply,
            Work::Restart(member) => requested::restart(world, stack, Some(member)).await?,
            Work::Replace(member) => requested::replace(world, stack, member).await?,
            Work::Expand(sizes) => Operation::Expand(sizes.clone()),
            Work::Scheduled(_) if repair == Repair::Drill => Operation::Apply,
            Work::Scheduled(_) => Operation::Backup {
                command: format!("backup STACK {name}"),
                request: BackupRequest::Create(vec![name.to_owned()]),
            },
            Work::RemoveDrill(name) => {
                return Box::pin(self.remove_drill(installation, name, notes)).await;
            }
            Work::Blocked(why) => {
                notes
                    .findings
                    .add(Cause::lasting(&format!("{repair} blocked: {why}"), why.clone()));
                return Ok(false);
            }
        };
        let planning = PlanRequest { operation, ..installation.planning() };
        let selection = match &task.work {
            Work::Converge(selection) => selection.clone(),
            _ => Selection::default(),
        };
        let (invocation, sources) = (&Invocation::default(), &BTreeMap::new());
        let request = ReconcileRequest { planning, selection, invocation, sources };
        // A replacement may start with a safety backup.
        let kinds =
            if repair == Repair::ReplaceMember { &[repair, Repair::Backup][..] } else { &[repair] };
        let (policy, window) = (Some(situation.policy(kinds)), situation.window(repair));
        let limits = &RunLimits { policy, window, repair: Some(repair), is_part: false };
        let (mut key, mut first_step) = (Control::schedule_key(repair, name), String::new());
        if repair != Repair::Drill {
            let plan = request.plan(world).await?;
            if !is_ready(&plan, limits, repair, world.now(), notes) {
                return Ok(false);
            }
            if name.is_empty() {
                key = steps_key(repair.as_str(), &plan, plan.steps.keys());
                first_step.extend(
                    plan.steps.values().find(|step| !step.is_passive()).map(|step| &*step.title),
                );
            }
        }
        let (control, _) = Situation::check_may_act(self.records(), installation).await?;
        let attempt = control.attempts.get(&key).map_or(0, |attempts| attempts.count) + 1;
        if attempt > ATTEMPTS_MAX {
            return self.stop_repeating(task, &key, &first_step, notes).await.map(|()| false);
        }
        // The attempt is counted first, so that a repair that kills the process cannot repeat
        // forever.
        let started = world.now();
        self.update(|control| {
            let attempts = control.attempts.entry(key.clone()).or_default();
            (attempts.count, attempts.last_needed) = (attempt, started);
            if matches!(task.work, Work::Replace(_)) {
                control.last_done.insert(REPLACEMENT.to_owned(), started);
            }
        })
        .await?;
        let request = ReconcileRequest { invocation: self.invocation, ..request };
        let problems = RefCell::new(Vec::new());
        let on_event = |event: ReconcileEvent<'_>| {
            problems.borrow_mut().extend(event.problems());
            (self.reconciler.on_event)(event);
        };
        let reconciler =
            Reconciler { limits, approve: &|_| true, on_event: &on_event, ..self.reconciler };
        let end = match installation.stack.backups.get(name).filter(|_| repair == Repair::Drill) {
            Some(backup) => {
                let drill = DrillRequest { backup, at: BackupAt::Latest, with_plan: false };
                reconciler.drill(&request, &drill, &|_| ()).await.map_err(|error| error.to_string())
            }
            None => reconciler
                .run(&request)
                .await
                .map(|(_, end)| end)
                .map_err(|error| error.to_string()),
        };
        let title = Control::schedule_key(repair, name).trim_end().to_owned();
        let cause =
            end.as_ref().err().cloned().or(problems.take().into_iter().next()).unwrap_or_default();
        let (is_counted, mut sentence) = describe(end.as_ref().ok(), &title, &cause);
        // The only problem of a finished backup is that it lacks rows. Another attempt would too.
        let is_stored = repair == Repair::Backup && end == Ok(ReconcileEnd::Complete);
        let incomplete = (is_stored && !cause.is_empty()).then(|| {
            sentence = format!("`{title}` stored an incomplete backup.");
            let message = format!("In backup.{name}, {cause}. Export those tables yourself.");
            Cause::lasting(&incomplete_key(name), message)
        });
        let is_over = !name.is_empty()
            && (end == Ok(ReconcileEnd::Complete) || is_counted && attempt == ATTEMPTS_MAX);
        let ended = world.now();
        self.update(|control| {
            control.attempts.entry(key.clone()).and_modify(|attempts| {
                (attempts.count, attempts.last_needed) = (attempt - u32::from(!is_counted), ended)
            });
            if is_over {
                finish_occurrence(control, &key, started);
            }
            if let Some(cause) = &incomplete {
                cause.store(control, ended, true);
            } else if is_stored {
                control.attention.remove(&incomplete_key(name));
            }
        })
        .await?;
        if end == Ok(ReconcileEnd::Interrupted) {
            return Err(Skip::Yielded(sentence));
        }
        notes.sentences.push(sentence);
        Ok(true)
    }

    async fn remove_drill(
        &self,
        installation: &Installation,
        name: &str,
        notes: &mut RunNotes,
    ) -> Result<bool, Skip> {
        let Some(backup) = installation.stack.backups.get(name) else { return Ok(false) };
        let (planning, selection) = (installation.planning(), Selection::default());
        let request = ReconcileRequest {
            planning,
            selection,
            invocation: self.invocation,
            sources: &BTreeMap::new(),
        };
        let reconciler = Reconciler { approve: &|_| true, ..self.reconciler };
        if reconciler.remove_drill(&request, backup, &|_| ()).await? == ReconcileEnd::Complete {
            notes
                .sentences
                .push(format!("The copy that a drill of backup.{name} had left was removed."));
        }
        Ok(true)
    }

    /// Handles a task that has used up its attempts. A backup or a drill waits for its next
    /// scheduled time. A repair stays stopped for as long as it is needed.
    async fn stop_repeating(
        &self,
        task: &Task,
        key: &str,
        step: &str,
        notes: &mut RunNotes,
    ) -> Result<(), Skip> {
        let (now, repair) = (self.reconciler.world.now(), task.repair);
        if matches!(task.work, Work::Scheduled(_)) {
            return self.update(|control| finish_occurrence(control, key, now)).await;
        }
        let message = format!(
            "`{repair}` ran twice without lasting effect, and has stopped. It would {step} again. \
             Run `tsinfra history STACK` to see both runs. Fix the cause, and then run `tsinfra \
             resume STACK`."
        );
        notes.findings.add(Cause::lasting(key, message));
        Ok(())
    }

    async fn update(&self, change: impl Fn(&mut Control)) -> Result<(), Skip> {
        let written = self.records().update(change).await?;
        written.ok_or_else(|| Skip::Failed("the stack has no state".to_owned()))
    }
}

fn finish_occurrence(control: &mut Control, key: &str, at: i64) {
    control.attempts.remove(key);
    control.last_done.insert(key.to_owned(), at);
}

/// Returns true if a task's plan can start now. Otherwise notes why it cannot.
fn is_ready(
    plan: &Plan,
    limits: &RunLimits,
    repair: Repair,
    now: i64,
    notes: &mut RunNotes,
) -> bool {
    let fix = format!(
        "Run `{}`.",
        plan.requested_by.as_ref().map_or("tsinfra status STACK".to_owned(), |_| plan.command())
    );
    let blocked = |why: &str| {
        Cause::transient(&format!("{repair} blocked"), format!("`{repair}` cannot run: {why}"))
    };
    let title =
        |ids: &[StepId]| ids.first().map(|id| plan.steps[id].title.clone()).unwrap_or_default();
    match (plan.refusals.first(), limits.check(plan, now)) {
        (Some(refusal), _) => notes
            .findings
            .add(blocked(&format!("{}. How to fix: {}.", refusal.reason, refusal.help))),
        (None, Some(ReconcileEnd::Postponed(postponement))) if postponement.fits_later => {
            notes.sentences.push(format!("`{repair}` is waiting. {}", postponement.why))
        }
        (None, Some(ReconcileEnd::Postponed(postponement))) => {
            notes.findings.add(blocked(&postponement.why))
        }
        (None, Some(ReconcileEnd::NotAllowed(steps))) => {
            notes.findings.add(blocked(&format!("its plan also needs to {}. {fix}", title(&steps))))
        }
        (None, _) => return plan.steps.values().any(|step| !step.is_passive()),
    }
    false
}

/// Returns whether a result counts as an attempt, and a sentence about it. A run that gave way to a
/// person, or stopped at the end of the window, has not failed.
fn describe(end: Option<&ReconcileEnd>, title: &str, cause: &str) -> (bool, String) {
    match end {
        Some(ReconcileEnd::Complete) => (true, format!("`{title}` is complete.")),
        Some(ReconcileEnd::Interrupted) => (false, format!("`{title}` was interrupted.")),
        Some(ReconcileEnd::Postponed(postponement)) => {
            (false, format!("`{title}` is waiting. {}", postponement.why))
        }
        Some(ReconcileEnd::Halted(outcome)) if outcome.is_only_postponed() => {
            (false, format!("`{title}` is waiting. {cause}"))
        }
        Some(ReconcileEnd::Halted(outcome))
            if matches!(outcome.lock_error, Some(crate::apply::LockError::Taken(_))) =>
        {
            (false, format!("`{title}` did not start: {cause}."))
        }
        Some(ReconcileEnd::NotAllowed(_)) => {
            (true, format!("`{title}` did not start, because its plan has changed."))
        }
        _ => (true, format!("`{title}` failed: {cause}.")),
    }
}
