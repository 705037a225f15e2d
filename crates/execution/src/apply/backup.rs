//! Runs the steps of backups and restores. Such a step sends many requests, and keeps its results in a session for the next step.

mod session;
mod jobs;
mod repository;
mod databases;
mod cut;
mod create;
mod load;
mod verify;

use std::rc::Rc;

pub(super) use session::Sessions;
use session::TaskRun;
use tsinfra_model::backup::task::{BackupAction, BackupResult, BackupTask};
use tsinfra_model::world::StepOutput;

use super::event::StepEventKind;
use super::outcome::{StepOutcome, StepResult};
use super::step_context::StepContext;

pub(super) async fn run(
    context: &StepContext<'_>,
    sessions: &Sessions<'_>,
    action: &BackupAction,
    report: &dyn Fn(StepEventKind),
) -> StepResult {
    context.is_waiting.set(true);
    let session: Rc<_> = sessions.get(action);
    let lock = context.guards.map(|(lock, _)| lock);
    let run = TaskRun {
        context,
        request: sessions.lock_request,
        action,
        session: &session,
        lock,
        report,
    };
    match perform(run, sessions).await {
        Ok(result) => Ok(result.map(|result| StepOutput::Backup(Box::new(result)))),
        Err(StepOutcome::Refused(why)) => {
            Err(StepOutcome::Refused(jobs::with_cause(run, why).await))
        }
        Err(outcome) => Err(outcome),
    }
}

async fn perform(
    run: TaskRun<'_>,
    sessions: &Sessions<'_>,
) -> Result<Option<BackupResult>, StepOutcome> {
    match &run.action.task {
        BackupTask::Open { jobs, create } => {
            jobs::start(run, jobs).await?;
            repository::open(run, *create).await.map(|()| None)
        }
        BackupTask::Survey { name } => create::survey(run, name).await.map(|()| None),
        BackupTask::Cut { every_replica } => cut::run(run, *every_replica).await.map(|()| None),
        BackupTask::Upload => create::upload(run).await.map(|()| None),
        BackupTask::Commit => create::commit(run).await.map(Some),
        BackupTask::Expire { ids, keep } => repository::expire(run, ids, *keep).await,
        BackupTask::Select { source, part, target } => {
            load::select(run, source, part.as_ref(), *target).await.map(|()| None)
        }
        BackupTask::Load => load::run(run).await.map(|()| None),
        BackupTask::Verify => verify::run(run).await.map(Some),
        BackupTask::Check => repository::check(run).await.map(|()| None),
        BackupTask::Record { id, seconds } => repository::record(run, id, *seconds).await.map(Some),
        BackupTask::Close { name } => {
            let saved = repository::save_catalog(run, name.as_deref()).await;
            sessions.remove(run.action);
            jobs::stop(run).await.and(saved).map(|()| None)
        }
    }
}

/// Deletes the Jobs that failed or interrupted steps have left. Any other Job ends when its heartbeats stop.
pub(super) async fn abandon(context: &StepContext<'_>, sessions: &Sessions<'_>) {
    for (action, session) in sessions.take_all() {
        let (request, report) = (sessions.lock_request, &|_| ());
        let lock = context.guards.map(|(lock, _)| lock);
        let run = TaskRun { context, request, action: &action, session: &session, lock, report };
        let name = session.draft.borrow().as_ref().map(|it| it.manifest.backup.series.name.clone());
        // The backup may be complete although its retention has failed.
        let _ = repository::save_catalog(run, name.as_deref()).await;
        let _ = jobs::stop(run).await;
    }
}
