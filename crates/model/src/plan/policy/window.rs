//! Decides whether a disruptive step fits in a maintenance window.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;

use crate::plan::Plan;
use crate::plan::effect::{RestartEffect, StepEffect, WriteEffect};
use crate::plan::step::{Step, Until};
use crate::stack::{MaintenanceWindow, local_time};
use crate::wording::approximate_duration;

/// The time reserved for one member's restart, in seconds. Real IoTDB pods took 31 to 162 s.
const RESTART_SECONDS: u64 = 180;

/// The time reserved for a move in addition to its copy, in seconds.
const MOVE_SECONDS: u64 = 60;

/// The time reserved for a move whose size the database does not report, in seconds.
const UNKNOWN_MOVE_SECONDS: u64 = 1800;

/// Why a step does not start now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Postponement {
    /// The reason in sentences.
    pub why: String,
    /// False if the step is longer than every opening of the window.
    pub fits_later: bool,
}

/// The window of one apply, with what the apply has learned so far.
#[derive(Clone, Debug)]
pub struct WindowGate<'a> {
    window: &'a MaintenanceWindow,
    /// The longest restart so far, in seconds.
    longest_restart: u64,
    /// The longest move so far, in seconds.
    longest_move: u64,
    /// The clusters whose members have begun to stop all at once.
    stopping: BTreeSet<String>,
}

impl<'a> WindowGate<'a> {
    pub fn new(window: &'a MaintenanceWindow) -> Self {
        Self { window, longest_restart: 0, longest_move: 0, stopping: BTreeSet::new() }
    }

    /// Checks a whole change before its first write. Its first disruptive step must fit now, so
    /// that no preparation is in vain. Every other one must fit in some opening of the window.
    pub fn check_plan(self, plan: &Plan, now: i64) -> Result<(), Postponement> {
        let mut first = None;

        for stage in plan.stages() {
            for id in stage.order().unwrap_or_default() {
                let step = &stage.steps[id];
                if !is_disruptive(step) {
                    continue;
                }
                match self.clone().admit(stage, step, now) {
                    Err(postponement) if !postponement.fits_later => return Err(postponement),
                    result => first.get_or_insert(result),
                };
            }
        }

        // Of work without a forecast, only the shortest possible step is known.
        let mut unlisted = plan.unlisted_tasks().into_iter();
        let task = unlisted.find(|(_, effect)| *effect != StepEffect::DeletesObject);
        match (first, task) {
            (Some(result), _) => result,
            (None, Some((title, _))) => self.fit(MOVE_SECONDS, &title, now),
            (None, None) => Ok(()),
        }
    }

    /// Decides whether a step starts at `now`. Once a cluster has begun to stop, the only safe
    /// point is the end of its restart.
    pub fn admit(&mut self, plan: &Plan, step: &Step, now: i64) -> Result<(), Postponement> {
        let stops_all = step.has_effect(StepEffect::StopsDatabase)
            && !matches!(step.until, Until::MemberRejoined { .. });
        let stopped =
            step.action.object().filter(|_| stops_all).map(|object| plan.cluster_of(object));
        if !is_disruptive(step)
            || stopped.as_ref().is_some_and(|cluster| self.stopping.contains(cluster))
        {
            return Ok(());
        }
        let needed = if step.has_effect(StepEffect::MovesData) {
            let planned = copy_seconds(plan, step)
                .map_or(UNKNOWN_MOVE_SECONDS, |copy| copy.saturating_add(MOVE_SECONDS));
            planned.max(self.longest_move)
        } else {
            // The control members start first, and then the others.
            let planned = if stops_all { 2 * RESTART_SECONDS } else { RESTART_SECONDS };
            planned.max(self.longest_restart)
        };
        self.fit(needed, &step.title, now)?;
        self.stopping.extend(stopped);
        Ok(())
    }

    /// Records how long a step took. Later steps of the same sort are expected to take at least as
    /// long.
    pub fn learn(&mut self, step: &Step, seconds: u64) {
        if is_disruptive(step) {
            let moves_data = step.has_effect(StepEffect::MovesData);
            let longest =
                if moves_data { &mut self.longest_move } else { &mut self.longest_restart };
            *longest = seconds.max(*longest);
        }
    }

    fn fit(&self, needed: u64, title: &str, now: i64) -> Result<(), Postponement> {
        let (window, openings) = (self.window, self.window.openings(now));
        let usable = openings
            .iter()
            .find(|opening| opening.start.max(now).saturating_add_unsigned(needed) <= opening.end);
        let time = |instant: i64| local_time(instant, &window.timezone);
        let needs = format!("The step \"{title}\" needs {}", approximate_duration(needed));
        let why = match (usable, openings.first().filter(|opening| opening.start <= now)) {
            (Some(usable), _) if usable.start <= now => return Ok(()),
            (Some(next), Some(open)) => format!(
                "{needs}, but the maintenance window closes on {}. It opens again on {}.",
                time(open.end),
                time(next.start)
            ),
            (Some(next), None) => {
                format!("The maintenance window is closed. It opens on {}.", time(next.start))
            }
            (None, _) => format!(
                "{needs}, which is longer than the maintenance window ({window}). Use a longer \
                 window."
            ),
        };
        Err(Postponement { why, fits_later: usable.is_some() })
    }
}

/// True if clients may notice a step. Restarting a member that is already down is not disruptive.
pub fn is_disruptive(step: &Step) -> bool {
    // Replicas may move back to such a member, but its recovery must not wait.
    if step.effect.restarts == RestartEffect::Member && step.effect.writes == WriteEffect::Continue
    {
        return false;
    }
    let effects = step.effects();
    [StepEffect::StopsDatabase, StepEffect::InterruptsRequests, StepEffect::MovesData]
        .iter()
        .any(|effect| effects.contains(effect))
}

/// Returns the time that a move or a drain needs to copy its data at the slowest expected speed, if
/// the size is known.
fn copy_seconds(plan: &Plan, step: &Step) -> Option<u64> {
    let (Until::Database { cluster, .. } | Until::MemberRemoved { cluster, .. }) = &step.until
    else {
        return None;
    };
    let cluster = plan.called(cluster);
    let moving = plan.impacts.iter().find(|impact| impact.cluster == cluster)?.moving.as_ref()?;
    let (_, all) = moving.seconds?;
    let Until::Database { fact: DatabaseCondition::ReplicasOn { group, .. }, .. } = &step.until
    else {
        return Some(all);
    };
    let bytes = moving
        .moves
        .iter()
        .filter(|planned| planned.region == *group)
        .map(|planned| planned.bytes)
        .max()?;
    bytes.checked_div(moving.speed.0)
}
