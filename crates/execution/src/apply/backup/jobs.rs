//! Starts and stops the Jobs that run restic, and runs commands in them.

use std::time::Duration;

use db_engine::drivers::driver;
use db_engine::engine::CommandOutput;
use serde_json::Value;
use tsinfra_model::backup::job::{
    LABEL_BACKUP, StagingVolume, {self},
};
use tsinfra_model::backup::request::{DataOperation, DataRequest, DataResponse, MemberHandle};
use tsinfra_model::backup::task::JobPlacement;
use tsinfra_model::backup::worker::WorkerCommand;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::{LiveObject, Observed, ReadScope};
use tsinfra_model::plan::actions::job::has_condition;
use tsinfra_model::plan::step::Action;
use tsinfra_model::wording::seconds;

use super::session::{MemberProcess, TaskRun, Worker, failed, out_of_order};
use crate::apply::outcome::StepOutcome;
use crate::apply::step_progress::StepProgress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for the Job of another run. If that run has died, its Job ends within 140 s.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a Job's pod may take to start, including the image pull.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// How long the pods of deleted Jobs may take to stop. Their grace period is 30 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

async fn observe(
    run: TaskRun<'_>,
    jobs: &[ObjectKey],
    others: &[ObjectKey],
) -> Result<Observed, StepOutcome> {
    let (gets, events_in) = ([jobs, others].concat(), Some(run.action.database.namespace.clone()));
    Ok(run
        .context
        .world
        .observe(&ReadScope { gets, pods_of: jobs.to_vec(), events_in, ..ReadScope::default() })
        .await?)
}

pub(super) fn process(pod: &ObjectKey, live: &LiveObject) -> Option<MemberProcess> {
    Some(MemberProcess {
        pod: pod.clone(),
        uid: live.uid().to_owned(),
        container: live.as_pod().main_container()?.name()?.to_owned(),
        started_at: live.as_pod().started_at().filter(|_| !live.is_terminating())?.to_owned(),
    })
}

pub(super) async fn start(run: TaskRun<'_>, placement: &JobPlacement) -> Result<(), StepOutcome> {
    let (stack, namespace, repository) =
        (&run.context.plan.stack, &run.action.database.namespace, &run.action.repository);
    match placement {
        JobPlacement::Anywhere(spec) => {
            let key = job::key(namespace, &format!("{}-repository", run.action.database.cluster));
            check_claims(run, &[], 1).await?;
            await_absence(run, &key).await?;
            create(run, &key, job::for_repository(&key, stack, repository, spec), None).await?;
        }
        JobPlacement::Members(names) => {
            let pods: Vec<ObjectKey> =
                names.iter().map(|it| ObjectKey::namespaced(Kind::Pod, namespace, it)).collect();
            for pod in &pods {
                await_absence(run, &job::key(namespace, &pod.name)).await?;
            }
            let observed = observe(run, &[], &pods).await?;
            let members = pods
                .iter()
                .map(|pod| find_member(run, &observed, pod))
                .collect::<Result<Vec<_>, _>>()?;
            let nodes: std::collections::BTreeSet<_> =
                members.iter().map(|(live, ..)| live.as_pod().node_name()).collect();
            check_claims(
                run,
                &members.iter().map(|(.., volume)| volume.claim.as_str()).collect::<Vec<_>>(),
                nodes.len(),
            )
            .await?;
            for (live, process, volume) in members {
                let key = job::key(namespace, &process.pod.name);
                create(
                    run,
                    &key,
                    job::for_member(&key, stack, repository, (live, &volume)),
                    Some(process),
                )
                .await?;
            }
        }
    }
    await_pods(run).await
}

fn find_member<'a>(
    run: TaskRun<'_>,
    observed: &'a Observed,
    pod: &ObjectKey,
) -> Result<(&'a LiveObject, MemberProcess, StagingVolume), StepOutcome> {
    let live = observed.objects.get(pod).and_then(|live| Some((live, process(pod, live)?)));
    let (live, process) = live.ok_or_else(|| failed(format!("{} is not running", pod.name)))?;
    let directory = driver(run.action.database.engine)
        .info()
        .backups
        .ok_or_else(out_of_order)?
        .staging_directory();
    let volume = StagingVolume::find(&live.value, directory);
    Ok((
        live,
        process,
        volume.ok_or_else(|| failed(format!("{directory} is not on a PVC in {}", pod.name)))?,
    ))
}

/// Fails if the access modes of the PVCs would leave a Job's pod pending.
async fn check_claims(run: TaskRun<'_>, members: &[&str], nodes: usize) -> Result<(), StepOutcome> {
    let key = |name: &str| {
        ObjectKey::namespaced(Kind::PersistentVolumeClaim, &run.action.database.namespace, name)
    };
    let repository = run.action.repository.claim.as_deref();
    let gets = members.iter().copied().chain(repository).map(key).collect();
    let observed = run.context.world.observe(&ReadScope { gets, ..ReadScope::default() }).await?;
    let has_mode = |name: &str, mode: &str| {
        Some(observed.objects.get(&key(name))?.as_claim().access_modes().any(|it| it == mode))
    };
    if let Some(name) = members.iter().find(|name| has_mode(name, "ReadWriteOncePod") == Some(true))
    {
        return Err(failed(format!(
            "PVC {name} has the access mode ReadWriteOncePod, so no Job can mount it beside its member"
        )));
    }
    match repository.map(|name| (name, has_mode(name, "ReadWriteMany"))) {
        Some((name, None)) => Err(failed(format!(
            "the repository's PVC {name} does not exist. Create it in the stack's namespace"
        ))),
        Some((name, Some(false))) if nodes > 1 => Err(failed(format!(
            "the members run on {nodes} nodes, so the repository's PVC {name} needs the access mode ReadWriteMany"
        ))),
        _ => Ok(()),
    }
}

async fn await_absence(run: TaskRun<'_>, key: &ObjectKey) -> Result<(), StepOutcome> {
    let deadline = run.context.world.elapsed() + TAKEOVER_TIMEOUT;
    loop {
        let observed = observe(run, std::slice::from_ref(key), &[]).await?;
        match observed.objects.get(key) {
            None if observed.pods_of(key).next().is_none() => return Ok(()),
            Some(live) if live.label(LABEL_BACKUP) != Some(&run.context.plan.stack) => {
                return Err(failed(format!("{key} exists, and this stack did not create it")));
            }
            Some(live)
                if !live.is_terminating()
                    && ["Complete", "Failed"].iter().any(|it| has_condition(&live.value, it)) =>
            {
                run.context
                    .world
                    .perform(&Action::delete(key.clone(), live.uid().to_owned()))
                    .await?;
            }
            _ => {}
        }
        if run.context.world.elapsed() >= deadline {
            return Err(failed(format!(
                "another backup or restore is using {key}. Try again after it has finished"
            )));
        }
        run.tick(&format!("waiting for {key}, which another run has started")).await?;
        run.sleep(POLL_INTERVAL * 4).await;
    }
}

async fn create(
    run: TaskRun<'_>,
    key: &ObjectKey,
    manifest: Value,
    member: Option<MemberProcess>,
) -> Result<(), StepOutcome> {
    run.context.world.perform(&Action::Create { object: key.clone(), manifest }).await?;
    let observed = run
        .context
        .world
        .observe(&ReadScope { gets: vec![key.clone()], ..ReadScope::default() })
        .await?;
    let uid = observed
        .objects
        .get(key)
        .ok_or_else(|| failed(format!("{key} was deleted")))?
        .uid()
        .to_owned();
    run.session.workers.borrow_mut().push(Worker { job: key.clone(), pod: None, uid, member });
    Ok(())
}

async fn await_pods(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    let deadline = run.context.world.elapsed() + START_TIMEOUT;
    let jobs: Vec<ObjectKey> =
        run.session.workers.borrow().iter().map(|it| it.job.clone()).collect();
    loop {
        let observed = observe(run, &jobs, &[]).await?;
        for worker in run.session.workers.borrow_mut().iter_mut() {
            let running =
                observed.pods_of(&worker.job).find(|(_, pod)| pod.as_pod().started_at().is_some());
            worker.pod = running.map(|(key, _)| key.clone());
        }
        let Some(job) = run
            .session
            .workers
            .borrow()
            .iter()
            .find(|it| it.pod.is_none())
            .map(|it| it.job.clone())
        else {
            return Ok(());
        };
        let why = match crate::apply::jobs::progress(&job, &observed) {
            StepProgress::Pending { why, .. } => {
                why.into_iter().next().unwrap_or_else(|| format!("{job} has no pod yet"))
            }
            StepProgress::Failed(why) => return Err(failed(why)),
            _ => return Err(failed(format!("{job} has ended"))),
        };
        if run.context.world.elapsed() >= deadline {
            return Err(StepOutcome::TimedOut(format!(
                "not done after {}: {why}",
                seconds(START_TIMEOUT.as_secs())
            )));
        }
        run.tick(&why).await?;
        run.sleep(POLL_INTERVAL).await;
    }
}

/// Deletes the Jobs, and waits until their pods are gone. It also runs after Ctrl-C.
pub(super) async fn stop(run: TaskRun<'_>) -> Result<(), StepOutcome> {
    let (world, workers) = (run.context.world, run.session.workers.take());
    let jobs: Vec<ObjectKey> = workers.iter().map(|it| it.job.clone()).collect();
    let observed = observe(run, &jobs, &[]).await?;
    for Worker { job, uid, member, .. } in workers {
        let is_ours = observed.objects.get(&job).is_some_and(|live| live.uid() == uid);
        let is_running = observed
            .pods_of(&job)
            .any(|(_, pod)| pod.as_pod().started_at().is_some() && !pod.is_terminating());
        // A killed Job has not removed its hard links, which keep compacted files on the disk. Another run's Job has.
        if let Some(MemberProcess { pod, container, .. }) = member.filter(|_| !is_running) {
            let member = MemberHandle { pod, container, id: 0, version: String::new() };
            let _ = world
                .access_data(&DataRequest::Operate(
                    &run.action.database,
                    &member,
                    DataOperation::Clean,
                ))
                .await;
        }
        if is_ours {
            world.perform(&Action::delete(job, uid)).await?;
        }
    }
    let deadline = world.elapsed() + STOP_TIMEOUT;
    loop {
        let observed = observe(run, &jobs, &[]).await?;
        let Some((pod, _)) = jobs.iter().find_map(|job| observed.pods_of(job).next()) else {
            return Ok(());
        };
        if world.elapsed() >= deadline {
            return Err(StepOutcome::TimedOut(format!(
                "{pod} has not stopped after {}",
                seconds(STOP_TIMEOUT.as_secs())
            )));
        }
        if let Some(lock) = run.lock {
            lock.renew().await?;
        }
        run.sleep(POLL_INTERVAL).await;
    }
}

/// The Job that runs the commands that need no particular member.
pub(super) fn first(run: TaskRun<'_>) -> Result<Worker, StepOutcome> {
    run.session.workers.borrow().first().cloned().ok_or_else(out_of_order)
}

/// Runs a command to its end, whatever its exit code.
pub(super) async fn try_command(
    run: TaskRun<'_>,
    worker: &Worker,
    command: &WorkerCommand,
) -> Result<CommandOutput, StepOutcome> {
    let pod = worker.pod.as_ref().ok_or_else(out_of_order)?;
    match run.context.world.access_data(&DataRequest::Worker(pod, command)).await {
        Ok(DataResponse::Worker(output)) => Ok(output),
        Ok(_) => Err(out_of_order()),
        Err(why) => {
            Err(failed(why_ended(run, worker).await.unwrap_or_else(|| format!("{pod}: {why}"))))
        }
    }
}

/// Runs a command that must succeed, and returns its output.
pub(super) async fn command(
    run: TaskRun<'_>,
    worker: &Worker,
    command: &WorkerCommand,
) -> Result<String, StepOutcome> {
    stdout(run, (worker, command), try_command(run, worker, command).await?).await
}

/// Returns the output of a command, or explains its failure.
pub(super) async fn stdout(
    run: TaskRun<'_>,
    (worker, command): (&Worker, &WorkerCommand),
    output: CommandOutput,
) -> Result<String, StepOutcome> {
    if output.exit_code == 0 {
        return Ok(output.stdout);
    }
    Err(failed(
        why_ended(run, worker)
            .await
            .unwrap_or_else(|| command.explain(&output, &run.action.repository)),
    ))
}

/// Puts the loss of a member or a Job before an error, because the loss also makes queries and other commands fail.
pub(super) async fn with_cause(run: TaskRun<'_>, error: String) -> String {
    let workers = run.session.workers.borrow().clone();
    for worker in &workers {
        match why_ended(run, worker).await {
            Some(cause) if cause == error => break,
            Some(cause) => return format!("{cause}. The resulting error: {error}"),
            None => {}
        }
    }
    error
}

/// Explains why a Job is no longer running, or returns `None` if it is.
async fn why_ended(run: TaskRun<'_>, Worker { job, pod, member, .. }: &Worker) -> Option<String> {
    let members = Vec::from_iter(member.iter().map(|it| it.pod.clone()));
    let observed = observe(run, std::slice::from_ref(job), &members).await.ok()?;
    let live = |key: &ObjectKey| observed.objects.get(key).filter(|it| !it.is_terminating());
    if let Some(member) =
        member.as_ref().filter(|it| live(&it.pod).is_none_or(|pod| pod.uid() != it.uid))
    {
        return Some(format!(
            "the pod of member {} was deleted, which also ends its Job",
            member.pod.name
        ));
    }
    let Some(pod) = live(pod.as_ref()?) else {
        return Some(format!("{job} or its pod was deleted"));
    };
    let end = pod.as_pod().main_status()?.termination()?;
    Some(format!(
        "{job} has ended with code {} ({})",
        end["exitCode"],
        end["reason"].as_str().unwrap_or("no reason")
    ))
}
