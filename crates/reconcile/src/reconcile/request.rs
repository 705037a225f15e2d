//! A request to reconcile a stack, and its plans.

use std::collections::BTreeMap;

use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::selection::Selection;
use tsinfra_model::plan::step::{GroupSelector, Step};
use tsinfra_model::plan::{Plan, PlanPurpose};
use tsinfra_model::world::World;
use tsinfra_planning::survey::{self, PlanError, PlanRequest};

/// A stack, the files that it was loaded from, and the operation to run on it.
#[derive(Clone, Debug)]
pub struct ReconcileRequest<'a> {
    pub planning: PlanRequest<'a>,
    /// The part of the stack that the user selected.
    pub selection: Selection,
    /// The stack file and the connection options, for suggested commands.
    pub invocation: &'a Invocation,
    /// The digest of each source file of the stack.
    pub sources: &'a BTreeMap<String, String>,
}

impl ReconcileRequest<'_> {
    #[must_use]
    pub fn with_operation(&self, operation: Operation) -> Self {
        Self { planning: PlanRequest { operation, ..self.planning.clone() }, ..self.clone() }
    }

    /// Creates a plan without writing anything.
    pub async fn plan(&self, world: &dyn World) -> Result<Plan, PlanError> {
        let mut plan = survey::plan_selection(world, &self.planning, &self.selection).await?;
        plan.basis.stack_file = Some(self.invocation.file.clone());
        plan.basis.sources.clone_from(self.sources);
        Ok(plan.with_invocation(Invocation {
            extra_args: self.extra_args(),
            ..self.invocation.clone()
        }))
    }

    /// Records the moves of an applied plan, so that no follow-up plan moves the same region group
    /// for balance.
    pub(super) fn note_moves(&mut self, applied: &Plan) {
        for groups in applied.steps.values().filter_map(Step::catch_up_before) {
            if let GroupSelector::Move(group) = groups.selector {
                self.selection.moved.entry(groups.cluster.to_owned()).or_default().insert(group);
            }
        }
    }

    /// The command-line arguments, other than the stack, that reproduce this request.
    fn extra_args(&self) -> Vec<String> {
        let mut args = Vec::new();
        for consent in self.planning.consents {
            args.extend(["--consent".to_owned(), consent.clone()]);
        }
        // `adopt` and `forget` take addresses as positional arguments.
        let has_flag =
            !matches!(self.planning.operation.purpose(), PlanPurpose::Adopt | PlanPurpose::Forget);
        for target in &self.selection.targets {
            args.extend(has_flag.then(|| "--target".to_owned()));
            args.push(target.to_string());
        }
        for exclude in &self.selection.excludes {
            args.extend(["--exclude".to_owned(), exclude.to_string()]);
        }
        args
    }
}
