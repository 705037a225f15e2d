//! Checks a step's preconditions and performs its action. Retries after a transient condition, such
//! as a missed probe or a busy database, are time-limited and reported to the user.

use std::borrow::Cow;
use std::time::Duration;

use db_engine::engine::host;
use db_engine::replication::CatchUp;
use db_engine::statement::Mode;
use tsinfra_model::observed::{Observed, ReadScope};
use tsinfra_model::plan::step::{Action, Step, StepId, Until};
use tsinfra_model::wording::seconds;
use tsinfra_model::world::{StepOutput, WriteError};

use super::catch_up::comparison::{Comparisons, UncomparedGroups};
use super::event::StepEventKind;
use super::identity::ClusterIds;
use super::late_response::{LateResponse, RUNNING_ACTIVITY};
use super::lock_guard::POLL_INTERVAL;
use super::outcome::StepOutcome;
use super::step_context::StepContext;
use super::step_progress::StepProgress;
use super::{catch_up, expect, jobs, rollback, wait, wait_loop};

/// How long a step's precondition may keep failing before the plan is declared stale. The delay
/// tolerates a missed readiness probe: probes run every few seconds, and one success makes a pod
/// ready again.
pub(super) const RECHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to retry a statement while the database is busy. IoTDB cleans up for a few seconds
/// after a region migration, and a manual migration may take minutes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(600);

const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// Retries a step's action while a precondition fails, the database is busy or replicas lag. Each
/// cause has a timeout.
pub(super) async fn act_with_retries<'a>(
    context: &StepContext<'a>,
    id: &StepId,
    step: &Step,
) -> Result<ActionAttempt<'a>, StepOutcome> {
    let world = context.world;
    let (mut unmet_since, mut busy_since, mut backoff) = (None, None, POLL_INTERVAL);
    let (mut replicas, mut lagging_since, mut reported_at) = (CatchUp::default(), None, None);
    // A step without a completion condition can spend its whole timeout on retries.
    let retry_timeout = if step.until.waits() {
        BUSY_TIMEOUT
    } else {
        BUSY_TIMEOUT.max(Duration::from_secs(step.timeout_seconds))
    };
    let mut comparisons = Comparisons::default();
    loop {
        match act(context, id, step, &mut replicas, &comparisons).await? {
            ActionAttempt::Uncompared(groups) => {
                Box::pin(comparisons.run_round(context, groups)).await?;
                (unmet_since, lagging_since, replicas) = (None, None, CatchUp::default());
            }
            ActionAttempt::Lagging(why) => {
                let since = *lagging_since.get_or_insert(world.elapsed());
                if world.elapsed().saturating_sub(since) >= catch_up::TIMEOUT {
                    return Err(catch_up::timed_out(&why));
                }
                if reported_at.is_none_or(|at| world.elapsed() >= at + POLL_INTERVAL) {
                    reported_at = Some(world.elapsed());
                    context.report(StepEventKind::waiting(why));
                }
                unmet_since = None;
                context.sleep(catch_up::POLL_INTERVAL).await?;
            }
            ActionAttempt::PreconditionUnmet(why) => {
                replicas = CatchUp::default();
                let since = *unmet_since.get_or_insert(world.elapsed());
                if world.elapsed().saturating_sub(since) >= RECHECK_TIMEOUT {
                    return Err(StepOutcome::Stale(why));
                }
                context.report(StepEventKind::waiting(why));
                context.sleep(POLL_INTERVAL).await?;
            }
            ActionAttempt::Busy(why) => {
                let since = *busy_since.get_or_insert(world.elapsed());
                if world.elapsed().saturating_sub(since) >= retry_timeout {
                    let timeout = seconds(retry_timeout.as_secs());
                    return Err(StepOutcome::Refused(format!("{why} (retried for {timeout})")));
                }
                let next = format!("retrying in {}", seconds(backoff.as_secs()));
                let why = vec![why, next];
                context.report(StepEventKind::Waiting {
                    done: 0,
                    total: 0,
                    counts: Vec::new(),
                    why,
                });
                context.sleep(backoff).await?;
                (unmet_since, lagging_since, backoff) = (None, None, BACKOFF_MAX.min(backoff * 2));
                replicas = CatchUp::default();
            }
            attempt => return Ok(attempt),
        }
    }
}

pub(super) enum ActionAttempt<'a> {
    Done(Option<StepOutput>),
    /// The statement was sent, and the database has not responded yet.
    Running(LateResponse<'a>),
    /// Skipped: the operation is already in progress or complete.
    Skipped,
    /// Not performed: a precondition failed, but may hold shortly.
    PreconditionUnmet(String),
    /// Not performed: the database is busy with another operation.
    Busy(String),
    /// Not performed: a replica has not caught up.
    Lagging(String),
    /// Not performed: the replicas that the action copies must be compared first.
    Uncompared(UncomparedGroups),
}

async fn act<'a>(
    context: &StepContext<'a>,
    id: &StepId,
    step: &Step,
    replicas: &mut CatchUp,
    comparisons: &Comparisons,
) -> Result<ActionAttempt<'a>, StepOutcome> {
    let fence = context.lock.filter(|_| step.action.object().is_some());
    // Take the permit before observing, so that no other step writes between the check and the
    // action.
    let permit = match fence {
        Some(lock_guard) => Some(lock_guard.write_permit().await),
        None => None,
    };
    let mut action = Cow::Borrowed(&step.action);
    let users = wait::user_scopes(&step.until, context.plan);
    if !step.expects.is_empty() || !users.is_empty() {
        let mut scope = expect::scope(step, context.plan);
        // The topology shows whether a different database responds.
        scope.databases.extend(users.iter().map(|scope| scope.database.clone()));
        scope.users = users;
        scope.followers = step.follower_check().is_some();
        let observed = context.world.observe(&scope).await?;
        if let Some(cluster_ids) = context.cluster_ids
            && cluster_ids.compare(&observed)?
        {
            // Saving the state needs the permit too, and the observation is out of date
            // afterwards.
            drop(permit);
            cluster_ids.verify_and_save(&observed).await?;
            return Box::pin(act(context, id, step, replicas, comparisons)).await;
        }
        // An earlier apply or an operator has already started the removal.
        if rollback::is_removal_started(&step.until, &observed) {
            return Ok(ActionAttempt::Skipped);
        }
        if let Some(why) = expect::find_violation(step, &observed) {
            return if expect::is_transient(step, &observed) {
                Ok(ActionAttempt::PreconditionUnmet(why))
            } else {
                Err(StepOutcome::Stale(why))
            };
        }
        // An earlier apply or an operator has already run the statement, and the database would
        // reject a repeat.
        if matches!(step.until, Until::Database { .. } | Until::User { .. })
            && wait::evaluate(&step.until, &observed) == StepProgress::Done
        {
            return Ok(ActionAttempt::Skipped);
        }
        if let Some(why) =
            catch_up::check_lag(context, step.catch_up_before(), &observed, replicas).await?
        {
            return Ok(ActionAttempt::Lagging(why));
        }
        if let Some(why) = catch_up::check_followers(context, step, &observed, replicas) {
            return Ok(ActionAttempt::Lagging(why));
        }
        if let Some(groups) = comparisons.pending(context.plan, step, &observed) {
            return Ok(ActionAttempt::Uncompared(groups));
        }
        action = resolve_member_ids(&step.action, &observed)?;
    }
    if let Action::ResumeJob { peer: Some(_), .. } = step.action {
        action = Cow::Owned(Box::pin(resolve_peer(context, &step.action)).await?);
    }
    let action = match fence.zip(context.cluster_ids) {
        Some((lock_guard, cluster_ids)) => {
            lock_guard.begin(id).await?;
            cluster_ids.pin(&action)
        }
        None => Cow::Borrowed(action.as_ref()),
    };
    // No await may separate this check from the action.
    if let Some(Err(mismatch)) = context.cluster_ids.map(ClusterIds::allow_action) {
        if let Some(lock_guard) = fence {
            lock_guard.finish(id).await;
        }
        return Err(mismatch);
    }
    let performed = match action.as_ref() {
        Action::Execute { statement, .. }
            if statement.mode == Mode::LongRunning && !statement.needs_response() =>
        {
            match LateResponse::send(context.world, action.into_owned()).await {
                Ok(response) => response,
                Err(late) => {
                    context.has_written.set(true);
                    return Ok(ActionAttempt::Running(late));
                }
            }
        }
        Action::Execute { member, statement, .. } => {
            let (activity, timeout) = if statement.needs_response() {
                let activity = format!("{} is running the statement", member.name);
                (activity, Duration::from_secs(step.timeout_seconds))
            } else {
                // Any member may receive an ordinary change, and the request has its own timeout.
                (RUNNING_ACTIVITY.to_owned(), Duration::MAX)
            };

            let response = context.world.perform(&action);
            let watched = Box::pin(wait_loop::watch(context, &activity, timeout, response)).await;
            // The database may still complete a statement whose response is no longer awaited.
            watched.inspect_err(|_| context.has_written.set(true))?
        }
        _ => context.world.perform(&action).await,
    };
    let not_done = matches!(
        performed,
        Err(WriteError::Stale(_) | WriteError::Denied(_) | WriteError::Busy(_))
    );
    if !not_done && step.action != Action::Await {
        context.has_written.set(true);
    }
    if not_done && let Some(lock_guard) = context.lock {
        lock_guard.finish(id).await;
    }
    drop(permit);
    match performed {
        Err(WriteError::Busy(why)) => Ok(ActionAttempt::Busy(why)),
        performed => Ok(performed.map(ActionAttempt::Done)?),
    }
}

/// Adds the endpoint of the pod to which a Job connects. An earlier step has started that pod.
async fn resolve_peer(context: &StepContext<'_>, action: &Action) -> Result<Action, StepOutcome> {
    let mut action = action.clone();
    if let Action::ResumeJob { peer: Some(peer), .. } = &mut action {
        let scope = ReadScope {
            gets: vec![peer.job.clone()],
            pods_of: vec![peer.job.clone()],
            ..ReadScope::default()
        };
        let observed = context.world.observe(&scope).await?;
        peer.endpoint = jobs::endpoint(&peer.job, &observed)
            .ok_or_else(|| StepOutcome::Stale(format!("{} no longer runs", peer.job)))?;
    }
    Ok(action)
}

/// Replaces member addresses in a statement with their current IDs. IDs are assigned when members
/// join, which may be after planning.
fn resolve_member_ids<'a>(
    action: &'a Action,
    observed: &Observed,
) -> Result<Cow<'a, Action>, StepOutcome> {
    let Action::Execute { member, database, statement } = action else {
        return Ok(Cow::Borrowed(action));
    };
    let Some(topology) = observed.topology(&database.cluster) else {
        return Ok(Cow::Borrowed(action));
    };
    let statement = topology.with_ids(statement).map_err(|member| {
        StepOutcome::Stale(format!("the database does not list {}", host(&member.address)))
    })?;
    let (member, database) = (member.clone(), database.clone());
    Ok(Cow::Owned(Action::Execute { member, database, statement }))
}
