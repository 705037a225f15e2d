//! Turns the events of an apply into log lines, and into a block that a terminal keeps current.

use std::collections::BTreeMap;
use std::time::Duration;

use tsinfra_execution::apply::event::{StepEvent, StepEventKind};
use tsinfra_model::backup::task::BackupTask;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::impact::typical_seconds;
use tsinfra_model::plan::step::{Step, StepId, Until};

use super::events;
use super::paint::Paint;
use super::plan::PlanDetail;
use super::sections::impact::format_estimate;
use super::sections::steps::numbers;
use super::text::wrap_progress;

/// How long a step waits before the log gives the reason. Shorter waits are routine.
const QUIET_PERIOD: Duration = Duration::from_secs(30);

/// The shortest time between two reasons of a step that differ only in their numbers.
const COUNTER_INTERVAL: Duration = Duration::from_secs(60);

/// The most running steps that the block lists. Hundreds of steps may be waiting.
const LISTED_MAX: usize = 6;

/// The most lines that one step has in the block.
const STEP_LINES_MAX: usize = 3;

#[derive(Debug)]
pub struct ApplyProgress {
    detail: PlanDetail,
    done: usize,
    total: usize,
    estimated_seconds: u64,
    /// The sums of the typical seconds of the finished steps, and of all steps.
    finished_work: u64,
    total_work: u64,
    /// The number of each step in the plan's list. Steps can finish in a different order.
    numbers: BTreeMap<StepId, usize>,
    running: BTreeMap<usize, RunningStep>,
    has_irreversible_started: bool,
}

/// A line of the log.
#[derive(Debug)]
pub struct ProgressLine {
    pub text: String,
    /// True if the line must also stay on a terminal, above the block.
    pub is_notice: bool,
}

#[derive(Debug, Default)]
struct RunningStep {
    started_at: Duration,
    /// The step's title, and the reason why it waits.
    status: String,
    logged_reason: String,
    logged_at: Duration,
}

impl ApplyProgress {
    pub fn new(plan: &Plan, detail: PlanDetail) -> Self {
        let numbers = numbers(&plan.order().unwrap_or_default());
        Self {
            detail,
            done: 0,
            total: plan.steps.len(),
            estimated_seconds: plan.impact().estimated_seconds,
            finished_work: 0,
            total_work: plan.steps.values().map(typical_seconds).fold(0, u64::saturating_add),
            numbers: numbers.into_iter().map(|(id, number)| (id.clone(), number)).collect(),
            running: BTreeMap::new(),
            has_irreversible_started: false,
        }
    }

    /// Records an event. Returns its line for a log, if it has one.
    pub fn record(
        &mut self,
        plan: &Plan,
        event: &StepEvent,
        paint: Paint,
        width: usize,
    ) -> Option<ProgressLine> {
        let (step, title) = (plan.steps.get(&event.step), events::title(plan, event));
        let number = self.numbers.get(&event.step).copied().unwrap_or_default();
        let running = self.running.entry(number).or_insert_with(|| RunningStep {
            started_at: event.at,
            status: title.clone(),
            ..RunningStep::default()
        });

        let mut announcement = None;
        let is_logged = match &event.kind {
            StepEventKind::Started => {
                announcement = self.announce_irreversible(step?, &title);
                announcement.is_some()
            }
            StepEventKind::Warning { .. } => true,
            StepEventKind::Waiting { why, .. } => {
                running.status = events::waiting(&title, &event.kind);
                let is_routine = event.at < running.started_at + QUIET_PERIOD;
                let is_shown = !is_routine || self.detail == PlanDetail::Full;
                is_shown && running.note_reason(why.join("; "), event.at)
            }
            StepEventKind::Failed { .. } => {
                self.running.remove(&number);
                true
            }
            StepEventKind::Done { .. } => {
                let has_logged_wait = !running.logged_reason.is_empty();
                self.running.remove(&number);
                self.done += 1;
                self.finished_work =
                    self.finished_work.saturating_add(step.map_or(0, typical_seconds));
                self.detail < PlanDetail::Outline
                    || has_logged_wait
                    || step.is_some_and(is_milestone)
            }
        };
        if !is_logged {
            return None;
        }

        let label = self.label(number);
        let width = width.saturating_sub(label.len() + 1);
        let text = match announcement {
            Some(text) => wrap_progress(&text, width),
            None => events::line_within(plan, event, paint, width),
        };

        let is_routine =
            matches!(event.kind, StepEventKind::Waiting { .. } | StepEventKind::Done { .. });
        Some(ProgressLine { text: format!("{label} {text}"), is_notice: !is_routine })
    }

    /// Reports the first irreversible step when it starts. That step does not wait for all steps
    /// with lower numbers, so its number alone does not show when it is too late for Ctrl-C.
    fn announce_irreversible(&mut self, step: &Step, title: &str) -> Option<String> {
        let reason = step.effect.obstacle()?;
        // A drill changes only its own copy.
        if self.has_irreversible_started || self.detail == PlanDetail::Outline {
            return None;
        }

        self.has_irreversible_started = true;
        Some(format!("{title}: started; irreversible, because {reason}"))
    }

    fn label(&self, number: usize) -> String {
        let total = self.total.to_string();
        format!("[step {number:>width$}/{total}]", width = total.len())
    }

    /// Returns the number of finished steps and the time left.
    pub fn summary(&self) -> String {
        let remaining = self.total_work.saturating_sub(self.finished_work);
        let left = self.estimated_seconds.saturating_mul(remaining) / self.total_work.max(1);
        format!("{} of {} steps done, {} left", self.done, self.total, format_estimate(left))
    }

    /// Lists the running steps, each with the reason why it waits.
    pub fn running_steps(&self, width: usize) -> String {
        let mut lines = Vec::new();
        for (number, step) in self.running.iter().take(LISTED_MAX) {
            let status = format!("{} {}", self.label(*number), step.status);
            let text = wrap_progress(&status, width.saturating_sub(2));
            lines.extend(text.lines().take(STEP_LINES_MAX).map(|line| format!("  {line}")));
        }
        let more = self.running.len().saturating_sub(LISTED_MAX);
        lines.extend((more > 0).then(|| format!("  and {more} more")));
        lines.join("\n")
    }
}

impl RunningStep {
    /// Returns whether a reason is new enough for the log, and remembers it if so.
    fn note_reason(&mut self, reason: String, now: Duration) -> bool {
        let words = |text: &str| text.replace(|ch: char| ch.is_ascii_digit() || ch == '.', "");
        let is_new = words(&reason) != words(&self.logged_reason)
            || reason != self.logged_reason && now >= self.logged_at + COUNTER_INTERVAL;
        let is_logged = is_new && !reason.is_empty();
        if is_logged {
            (self.logged_reason, self.logged_at) = (reason, now);
        }
        is_logged
    }
}

/// True if a drill reports the step: it starts or stops members, or it works with the backup.
fn is_milestone(step: &Step) -> bool {
    match step.action.backup().map(|action| &action.task) {
        // Every part of a drill has these steps.
        Some(BackupTask::Open { .. } | BackupTask::Select { .. } | BackupTask::Close { .. }) => {
            false
        }
        Some(_) => true,
        None => matches!(step.until, Until::RolledOut { .. }),
    }
}
