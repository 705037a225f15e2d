//! A drill: restores a backup into a temporary stack, deletes that stack, and records the result in
//! the repository.
//!
//! Each part is an ordinary plan. The user approves the first one, which shows what the drill
//! creates.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, Ordering};

use db_engine::drivers::driver;

use super::journal::RunJournal;
use super::{ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler, RunLimits};
use crate::apply::ApplyOutcome;
use crate::backup::task::BackupResult;
use crate::backup::{cache, scratch};
use crate::inventory::history::CommandKind;
use crate::plan::operation::Operation;
use crate::plan::{Plan, PlanPurpose};
use crate::stack::{BackupRequest, BackupSpec, Cluster, Stack};
use crate::survey::{self, PlanError, PlanRequest, StackSurvey};
use crate::world::StepOutput;
use crate::world::records::StackRecords;

/// The most plans that delete a temporary stack: its members, its PVCs, its volumes, and what
/// remains.
const TEARDOWN_PLANS_MAX: usize = 6;

#[derive(Clone, Debug)]
pub struct DrillRequest<'a> {
    pub backup: &'a BackupSpec,
    /// The backup's ID, or `None` for the newest backup.
    pub id: Option<String>,
    /// Restores into the cluster as it runs now, applies the stack's changes to the copy, and
    /// compares the rows again.
    pub with_plan: bool,
}

impl DrillRequest<'_> {
    /// The command line that repeats this drill.
    fn command(&self) -> String {
        let at = self.id.iter().map(|id| format!(" --at {id}")).collect::<String>();
        let with_plan = if self.with_plan { " --with-plan" } else { "" };
        format!("drill STACK {}{at}{with_plan}", self.backup.name)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum DrillError {
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    NoDrillPath(#[from] scratch::NoDrillPath),
    /// Holds the ID that was requested, if any.
    #[error("the repository has no backup {}", .0.as_deref().unwrap_or("to restore"))]
    NoBackup(Option<String>),
}

impl Reconciler<'_> {
    /// Runs a drill. `original` is the request for the stack that declares the backup, and
    /// `on_part` announces each part.
    pub async fn drill(
        &self,
        original: &ReconcileRequest<'_>,
        drill: &DrillRequest<'_>,
        on_part: &dyn Fn(&str),
    ) -> Result<ReconcileEnd, DrillError> {
        let Stack { namespace, name: stack, .. } = original.planning.stack;
        let records = StackRecords { world: self.world, namespace, stack };
        let journal = RunJournal::new(
            records,
            self.holder,
            CommandKind::Drill,
            &drill.command().replacen(" STACK", "", 1),
            self.limits.repair,
        );
        let causes = RefCell::new(Vec::new());
        let on_event = |event: ReconcileEvent<'_>| {
            causes.borrow_mut().extend(event.problems());
            (self.on_event)(event);
        };
        journal.begin().await;
        let parts = Reconciler {
            limits: &RunLimits { is_part: true, ..RunLimits::default() },
            on_event: &on_event,
            ..*self
        };
        let result = parts.drill_parts(original, drill, on_part).await;
        let cause =
            result.as_ref().err().map(DrillError::to_string).or(causes.take().into_iter().next());
        let end = result.as_ref().unwrap_or(&ReconcileEnd::Refused);
        if let Err(why) = journal.end(end, &cause.unwrap_or_default()).await {
            (self.on_event)(ReconcileEvent::NotRecorded(&why));
        }
        result
    }

    async fn drill_parts(
        &self,
        original: &ReconcileRequest<'_>,
        drill: &DrillRequest<'_>,
        on_part: &dyn Fn(&str),
    ) -> Result<ReconcileEnd, DrillError> {
        let (stack, backup) = (original.planning.stack, drill.backup);
        let Some(declared) = stack.clusters.get(&backup.cluster) else {
            return Ok(ReconcileEnd::Refused);
        };
        scratch::stack(stack, backup, declared, None)?;
        match self.refresh_backups(original, backup).await? {
            ReconcileEnd::Complete => {}
            end => return Ok(end),
        }
        let survey = survey::observe(self.world, stack, |_| ()).await.map_err(PlanError::from)?;
        let mut ids =
            cache::read(stack, &survey.observed, backup).into_iter().map(|backup| backup.id);
        let id = ids.rfind(|id| drill.id.as_ref().is_none_or(|wanted| wanted == id));
        let id = id.ok_or_else(|| DrillError::NoBackup(drill.id.clone()))?;
        let copy = |cluster: &Cluster| scratch::stack(stack, backup, cluster, Some(id.clone()));
        let (changed, current) = (copy(declared)?, copy(&as_running(declared, &survey))?);
        let consents = scratch::consents(original.planning.consents, declared, &changed);
        let planning = PlanRequest { consents: &consents, ..original.planning.clone() };
        let original = &ReconcileRequest { planning, ..original.clone() };

        let (is_approved, restored, started) =
            (Cell::new(false), RefCell::new(None), Cell::new(None));
        let approve = |plan: &Plan| {
            is_approved.set(is_approved.get() || (self.approve)(plan));
            is_approved.get()
        };
        let on_event = |event: ReconcileEvent<'_>| {
            match event {
                ReconcileEvent::Applying(plan) if plan.purpose == PlanPurpose::Apply => {
                    started.set(started.get().or(Some(self.world.elapsed())))
                }
                ReconcileEvent::Applied { outcome, .. } => {
                    let took =
                        self.world.elapsed().saturating_sub(started.get().unwrap_or_default());
                    // A backup whose users or privileges did not come back is not verified.
                    if let Some(backup) =
                        restored_backups(outcome).find(|backup| backup.not_restored.is_empty())
                    {
                        restored.replace(Some((backup.id.to_owned(), took.as_secs())));
                    }
                }
                _ => {}
            }
            (self.on_event)(event);
        };
        let parts = DrillParts {
            reconciler: Reconciler { approve: &approve, on_event: &on_event, ..*self },
            original,
            command: &drill.command(),
            on_part,
        };

        let removed = parts.tear_down(&changed, "Removing what an earlier drill has left.").await?;
        if removed != ReconcileEnd::Complete {
            return Ok(removed);
        }
        on_part("Restoring the backup into a temporary stack.");
        let mut end = parts.apply(&current).await;
        if drill.with_plan && matches!(end, Ok(ReconcileEnd::Complete)) {
            on_part("Applying the stack's changes to the restored copy.");
            end = parts.apply(&changed).await;
        }
        if drill.with_plan && matches!(end, Ok(ReconcileEnd::Complete)) {
            on_part("Comparing the rows of the changed copy with the backup.");
            end = parts.compare(&changed).await;
        }
        // The copy is removed even after a failure or Ctrl-C. A second Ctrl-C ends the process.
        let uninterrupted = Reconciler { stop: &AtomicBool::new(false), ..parts.reconciler };
        let cleanup = DrillParts { reconciler: uninterrupted, ..parts };
        let removed = if is_approved.get() {
            cleanup.tear_down(&changed, "Removing the temporary stack.").await
        } else {
            Ok(ReconcileEnd::Complete)
        };
        let (end, removed) = (end?, removed?);
        let (Some((id, seconds)), ReconcileEnd::Complete, ReconcileEnd::Complete) =
            (restored.take(), &end, &removed)
        else {
            // A restore that finds damage cancels the backup's verification.
            if is_approved.get() && !self.stop.load(Ordering::Relaxed) {
                self.refresh_backups(original, backup).await?;
            }
            return Ok([end, removed]
                .into_iter()
                .find(|end| *end != ReconcileEnd::Complete)
                .unwrap_or(ReconcileEnd::Refused));
        };
        on_part("Checking the repository, and recording the result.");
        let request = BackupRequest::Record { backup: backup.name.clone(), id, seconds };
        let operation = Operation::Backup { command: drill.command(), request };
        Ok(parts.reconciler.run(&original.with_operation(operation)).await?.1)
    }

    /// Updates the cached list of backups. Like `tsinfra backups`, this shows no plan and needs no
    /// approval.
    async fn refresh_backups(
        &self,
        original: &ReconcileRequest<'_>,
        backup: &BackupSpec,
    ) -> Result<ReconcileEnd, PlanError> {
        let on_event = |event: ReconcileEvent<'_>| match event {
            ReconcileEvent::Planned(plan) if plan.refusals.is_empty() => {}
            ReconcileEvent::Applied { is_complete: true, .. } => {}
            event => (self.on_event)(event),
        };
        let request = BackupRequest::List(vec![backup.name.clone()]);
        let operation =
            Operation::Backup { command: format!("drill STACK {}", backup.name), request };
        let reconciler = Reconciler { approve: &|_| true, on_event: &on_event, ..*self };
        Ok(reconciler.run(&original.with_operation(operation)).await?.1)
    }
}

#[derive(Clone, Copy)]
struct DrillParts<'a> {
    reconciler: Reconciler<'a>,
    original: &'a ReconcileRequest<'a>,
    command: &'a str,
    on_part: &'a dyn Fn(&str),
}

impl DrillParts<'_> {
    fn request<'a>(&'a self, stack: &'a Stack, operation: Operation) -> ReconcileRequest<'a> {
        let planning = PlanRequest { stack, operation, ..self.original.planning.clone() };
        ReconcileRequest { planning, ..self.original.clone() }
    }

    async fn apply(&self, stack: &Stack) -> Result<ReconcileEnd, PlanError> {
        let request = self.request(stack, Operation::Drill { command: self.command.to_owned() });
        Ok(self.reconciler.run(&request).await?.1)
    }

    async fn compare(&self, stack: &Stack) -> Result<ReconcileEnd, PlanError> {
        let (command, request) = (self.command.to_owned(), BackupRequest::Compare);
        let request = self.request(stack, Operation::Backup { command, request });
        Ok(self.reconciler.run(&request).await?.1)
    }

    async fn tear_down(
        &self,
        stack: &Stack,
        announcement: &str,
    ) -> Result<ReconcileEnd, PlanError> {
        let request = self.request(stack, Operation::EndDrill { command: self.command.to_owned() });
        for round in 0..TEARDOWN_PLANS_MAX {
            if request.plan(self.reconciler.world).await?.is_empty() {
                return Ok(ReconcileEnd::Complete);
            }
            if round == 0 {
                (self.on_part)(announcement);
            }
            match self.reconciler.run(&request).await?.1 {
                ReconcileEnd::Complete => {}
                end => return Ok(end),
            }
        }
        Ok(ReconcileEnd::Interrupted)
    }
}

pub(super) struct RestoredBackup<'a> {
    id: &'a str,
    /// The definitions that the restore has not brought back.
    pub(super) not_restored: &'a [String],
}

/// Returns the backups that an apply has restored.
pub(super) fn restored_backups(outcome: &ApplyOutcome) -> impl Iterator<Item = RestoredBackup<'_>> {
    outcome.outputs.values().filter_map(|output| {
        let StepOutput::Backup(result) = output else { return None };
        let BackupResult::Restored { backup, not_restored, .. } = &**result else { return None };
        Some(RestoredBackup { id: &backup.id, not_restored })
    })
}

/// Returns a cluster with the image and the pool sizes that it has now. If it does not exist, the
/// declared values apply.
fn as_running(declared: &Cluster, StackSurvey { stack, observed, .. }: &StackSurvey) -> Cluster {
    let mut cluster = declared.clone();
    let Some(original) = stack
        .clusters
        .values()
        .find(|cluster| stack.cluster_address(&cluster.name).name() == declared.name)
    else {
        return cluster;
    };
    let state =
        observed.inventory.as_ref().and_then(|inventory| inventory.clusters.get(&original.name));
    if let Some(state) =
        state.filter(|state| !state.version.is_empty() && state.version != declared.version)
    {
        driver(cluster.engine).normalize_version(&state.version).clone_into(&mut cluster.version);
        // A tag of the stack's own would select the new version.
        let image = observed
            .sets_of(&original.name)
            .find_map(|(_, set)| set.as_set().template().main_container()?.image());
        cluster.image.tag = cluster.image.tag.and(
            image.and_then(|image| Some(image.rsplit('/').next()?.split_once(':')?.1.to_owned())),
        );
    }
    for name in original.pools.keys() {
        let live = observed.objects.get(&stack.stateful_set(&original.name, name));
        let replicas = live
            .and_then(|live| u32::try_from(live.as_set().replicas()?).ok())
            .filter(|replicas| *replicas > 0);
        if let Some((pool, replicas)) =
            cluster.pools.get_mut(stack.pool_address(&original.name, name).name()).zip(replicas)
        {
            pool.nodes = replicas;
        }
    }
    cluster
}
