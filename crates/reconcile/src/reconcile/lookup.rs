//! Reads a repository before a restore is planned, so that the plan names its backup, and refuses a
//! backup that does not fit.

use std::cell::RefCell;

use tsinfra_model::backup::contents::BackupLookup;
use tsinfra_model::backup::task::{BackupResult, BackupTask};
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::stack::{BackupRequest, RestorePurpose};
use tsinfra_planning::survey::PlanError;

use super::{ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler, RunLimits};

/// The result of a plan that only reads a repository.
pub(super) struct QuietRun {
    pub(super) end: ReconcileEnd,
    pub(super) lookup: Option<BackupLookup>,
    pub(super) problems: Vec<String>,
}

impl Reconciler<'_> {
    /// Plans a request. If the plan restores a backup, adds that backup to the request, and plans
    /// again.
    pub(super) async fn plan_with_lookups(
        &self,
        request: &mut ReconcileRequest<'_>,
    ) -> Result<Plan, PlanError> {
        // A drill has chosen its backup, and an unattended run only continues a restore.
        if request.selection.lookups.is_some() || self.limits.repair.is_some() {
            return request.plan(self.world).await;
        }
        request.selection.lookups = Some(Default::default());
        let plan = request.plan(self.world).await?;
        // Without the namespace, the Job has no place and no Secret.
        let has_namespace = plan.basis.has_namespace();
        if plan.restores().next().is_none() || !plan.refusals.is_empty() || !has_namespace {
            return Ok(plan);
        }
        for (_, action) in plan.backup_actions() {
            let BackupTask::Select { source, part, .. } = &action.task else { continue };
            (self.on_event)(ReconcileEvent::ReadingRepository(&source.repository.title()));
            let cluster = action.database.cluster.clone();
            let describe = BackupRequest::Describe {
                cluster: cluster.clone(),
                source: source.clone(),
                purpose: RestorePurpose::Restore,
                part: part.clone(),
            };
            let QuietRun { lookup, problems, .. } =
                self.read_repository(request, describe, &|_| ()).await?;
            let lookup = lookup.unwrap_or_else(|| BackupLookup::Failed {
                reason: format!("cannot read the backup: {}", problems.join(". ")),
                help: "fix the cause and run the command again, or choose a different backup with \
                       `at` or --at"
                    .to_owned(),
            });
            request.selection.lookups.get_or_insert_default().insert(cluster, lookup);
        }
        request.plan(self.world).await
    }

    /// Runs a request that only reads a repository. Like `tsinfra backups`, it needs no approval.
    pub(super) async fn read_repository(
        &self,
        original: &ReconcileRequest<'_>,
        request: BackupRequest,
        on_event: &dyn Fn(ReconcileEvent<'_>),
    ) -> Result<QuietRun, PlanError> {
        let (lookup, problems) = (RefCell::new(None), RefCell::new(Vec::new()));
        let on_event = |event: ReconcileEvent<'_>| {
            problems.borrow_mut().extend(event.problems());
            for result in event.backup_results() {
                if let BackupResult::Described { lookup: found } = result {
                    lookup.replace(Some(found.clone()));
                }
            }
            on_event(event);
        };
        let command = original.planning.operation.command().unwrap_or("backups STACK").to_owned();
        let request = original.with_operation(Operation::Backup { command, request });
        let plan = ReconcileRequest { selection: Selection::default(), ..request }
            .plan(self.world)
            .await?;
        let limits = &RunLimits { is_part: true, ..RunLimits::default() };
        let reconciler = Reconciler { limits, approve: &|_| true, on_event: &on_event, ..*self };
        let end = reconciler.approve_and_execute(&plan, None, &mut None).await;
        Ok(QuietRun { end, lookup: lookup.take(), problems: problems.take() })
    }
}
