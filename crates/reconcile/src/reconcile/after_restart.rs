//! Moves replicas off compute members after a restart. IoTDB can place new regions on a stopped
//! compute member, which rejects their writes once it is back.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use db_engine::cluster::Role;
use tsinfra_model::diagnosis::member::MemberCondition;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::Risk;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Address;
use tsinfra_model::plan::step::Action;
use tsinfra_planning::model::pool::PoolModel;
use tsinfra_planning::survey::{self, PlanError};

use super::{ReconcileEnd, ReconcileEvent, ReconcileRequest, Reconciler};

impl Reconciler<'_> {
    /// Applies the moves that a completed restart has made necessary. Returns the last plan that
    /// ran, and its end.
    pub(super) async fn empty_compute_members(
        &self,
        request: &ReconcileRequest<'_>,
        restart: Plan,
    ) -> (Plan, ReconcileEnd) {
        match self.plan_if_compute_holds_replicas(request, &restart).await {
            Ok(None) => {}
            Ok(Some(plan)) if only_moves_replicas(&plan) && !self.stop.load(Ordering::Relaxed) => {
                (self.on_event)(ReconcileEvent::FollowUp);
                // A new plan could contain other changes, which a restart must not apply.
                let end = self.approve_and_execute(&plan, None, &mut None).await;
                return (plan, end);
            }
            Ok(Some(plan)) => (self.on_event)(ReconcileEvent::FollowUpSkipped(&plan)),
            Err(_) => (self.on_event)(ReconcileEvent::CheckFailed(&restart)),
        }
        (restart, ReconcileEnd::Complete)
    }

    async fn plan_if_compute_holds_replicas(
        &self,
        request: &ReconcileRequest<'_>,
        restart: &Plan,
    ) -> Result<Option<Plan>, PlanError> {
        let stack = request.planning.stack;
        let mut declared = stack.clusters.values().flat_map(|cluster| cluster.pools.values());
        if !declared.any(|pool| pool.role == Role::Compute) {
            return Ok(None);
        }
        let survey = survey::observe(self.world, stack, |_| ()).await?;
        let restarted =
            BTreeSet::from_iter(restart.steps.values().filter_map(|step| step.action.object()));
        let model = survey.model();
        let holds_replicas = |pool: &&PoolModel<'_>| {
            pool.role == Role::Compute
                && pool.members.iter().any(|member| {
                    restarted.contains(&member.key)
                        && matches!(member.condition(), MemberCondition::ReadOnly { .. })
                })
        };
        let mut moves = request.with_operation(Operation::Apply);
        for pool in model.pools().filter(holds_replicas) {
            moves
                .selection
                .targets
                .push(Address::ObjectOwner(survey.stack.cluster_address(&pool.cluster.name)));
        }
        if moves.selection.is_all() {
            return Ok(None);
        }
        moves.plan(self.world).await.map(Some)
    }
}

fn only_moves_replicas(plan: &Plan) -> bool {
    let mut steps = plan.steps.values();
    plan.refusals.is_empty()
        && !plan.steps.is_empty()
        && steps.all(|step| match step.action {
            Action::Await => true,
            Action::Execute { .. } => step.risk() == Risk::Moves,
            _ => false,
        })
}
