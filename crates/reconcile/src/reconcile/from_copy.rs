//! Surrounds the restore of one database with the temporary copy that its backup of data
//! directories needs. The copy is the stack of a drill, so `drill --clean-up` removes a leftover.

use std::sync::atomic::AtomicBool;

use tsinfra_execution::permissions::missing;
use tsinfra_model::backup::contents::BackupLookup;
use tsinfra_model::backup::scratch;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::stack::{BackupRequest, Stack};
use tsinfra_planning::survey::PlanRequest;
use tsinfra_planning::survey::drill::DrillStacks;
use tsinfra_planning::survey::{self, PlanError};

use super::drill::{DrillParts, REMOVING_LEFTOVERS};
use super::{ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler, RunLimits};

pub(super) struct TemporaryCopy {
    stack: Stack,
    lookup: BackupLookup,
    upgrade_consent: Option<String>,
}

impl Reconciler<'_> {
    /// Returns the copy that `plan` reads from, if it needs one and is not refused.
    pub(super) async fn temporary_copy(
        &self,
        request: &ReconcileRequest<'_>,
        plan: &Plan,
    ) -> Result<Option<TemporaryCopy>, PlanError> {
        let Operation::Backup { request: BackupRequest::Restore { cluster, source, .. }, .. } =
            &request.planning.operation
        else {
            return Ok(None);
        };
        let mut lookups = request.selection.lookups.iter().flat_map(|lookups| lookups.values());
        let Some(lookup @ BackupLookup::Found(contents)) = lookups.next() else { return Ok(None) };
        let chosen = &contents.chosen.backup;
        if chosen.recorded_cluster().is_none() || !plan.refusals.is_empty() {
            return Ok(None);
        }
        let original = request.planning.stack;
        let survey = survey::observe(self.world, original, |_| ()).await?;
        // The plan has checked that the stack can have such a copy.
        let no_copy = || PlanError::NoTemporaryCopy(chosen.id.clone());
        let backup = source
            .made_by
            .as_ref()
            .and_then(|(_, name)| original.backups.get(name))
            .ok_or_else(no_copy)?;
        let copies =
            DrillStacks::new(original, &survey, backup, Some(contents))?.ok_or_else(no_copy)?;
        let reader = original.clusters.get(cluster).ok_or_else(no_copy)?;

        // The copy starts with the backup's release, but the reader's client needs a server of its
        // own release.
        let upgrade_consent = copies.upgrade_consent();
        let stack = scratch::open_to(copies.upgraded, original, reader);
        Ok(Some(TemporaryCopy { stack, lookup: lookup.clone(), upgrade_consent }))
    }

    /// The approval of `plan`, which describes the copy, also covers the copy's plans.
    pub(super) async fn restore_from_copy(
        &self,
        request: &ReconcileRequest<'_>,
        plan: Plan,
        TemporaryCopy { stack, lookup, upgrade_consent }: &TemporaryCopy,
    ) -> Result<(Plan, ReconcileEnd), PlanError> {
        let plan = missing::refuse(self.world, &plan).await.into_owned();
        (self.on_event)(ReconcileEvent::Planned(&plan));
        if !plan.refusals.is_empty() {
            return Ok((plan, ReconcileEnd::Refused));
        }
        if let Some(end) = self.check_limits(&plan) {
            return Ok((plan, end));
        }
        if !(self.approve)(&plan) {
            return Ok((plan, ReconcileEnd::Declined));
        }
        let on_event = |event: ReconcileEvent<'_>| match event {
            ReconcileEvent::Planned(plan) if plan.refusals.is_empty() => {}
            ReconcileEvent::Applied { is_complete: true, .. } | ReconcileEvent::FollowUp => {}
            event => (self.on_event)(event),
        };
        let limits = &RunLimits { is_part: true, ..RunLimits::default() };
        let selection = Selection {
            lookups: Some([(stack.name.clone(), lookup.clone())].into()),
            ..Selection::default()
        };
        let consents = [request.planning.consents, upgrade_consent.as_slice()].concat();
        let planning = PlanRequest { consents: &consents, ..request.planning.clone() };
        let parts = DrillParts {
            reconciler: Reconciler {
                limits,
                estimator: None,
                approve: &|_| true,
                on_event: &on_event,
                ..*self
            },
            original: &ReconcileRequest { planning, selection, ..request.clone() },
            command: request.planning.operation.command().unwrap_or_default(),
            on_part: &|_| (),
        };
        let mut end = parts.tear_down(stack, REMOVING_LEFTOVERS).await;
        if !matches!(end, Ok(ReconcileEnd::Complete)) {
            return Ok((plan, end?));
        }
        end = parts.apply(stack).await;
        if matches!(end, Ok(ReconcileEnd::Complete)) {
            end = Ok(self.execute(&plan, None).await);
        }
        // The copy is removed even after a failure or Ctrl-C.
        let reconciler = Reconciler { stop: &AtomicBool::new(false), ..parts.reconciler };
        let removed = DrillParts { reconciler, ..parts }.tear_down(stack, "").await;
        // A failed step is already reported, but an error of the teardown is not.
        match (end?, removed?) {
            (ReconcileEnd::Complete, end) | (end, _) => Ok((plan, end)),
        }
    }
}
