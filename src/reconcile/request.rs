//! Requests to converge a stack or to restart, repair or replace members, and their conversion into plans.

use std::collections::BTreeMap;

use super::replan::ApplyScope;
use crate::k8s::object::ObjectKey;
use crate::plan::invocation::Invocation;
use crate::plan::selection::Selection;
use crate::plan::step::{GroupSelector, Step};
use crate::plan::{Plan, PlanPurpose};
use crate::stack::{BackupRequest, RequestedOperation, Stack};
use crate::survey::{
    PlanError, PlanRequest, maintenance, requested, {self},
};
use crate::world::World;

/// The work to plan. Everything except `Converge` is a one-time request that the stack file does not declare.
#[derive(Clone, Copy, Debug)]
pub enum ReconcileOperation<'a> {
    /// Runs the requested command, such as `apply` or `destroy`, on the selected part of the stack.
    Converge(&'a Selection),
    /// Restarts the members of the given resource address, or all members if `None`.
    Restart(Option<&'a str>),
    /// Repairs the replicas of every member with a recorded unclean stop, and of the named member, if any.
    Repair(Option<&'a str>),
    Replace(&'a str),
    /// Shuts down the clusters at the given address, or all clusters if `None`.
    Stop(Option<&'a str>),
    /// Starts the clusters at the given address, or all clusters if `None`.
    Start(Option<&'a str>),
    /// Moves all members off the named Kubernetes node.
    Vacate(&'a str),
    /// A backup command, with its command line. `STACK` stands for the stack file.
    Backup(&'a BackupRequest, &'a str),
    /// Releases the whole stack. Holds the command line.
    Eject(&'a str),
    /// Expands single PVCs, each to the given size.
    Expand(&'a BTreeMap<ObjectKey, String>),
}

impl ReconcileOperation<'_> {
    /// True if the operation is complete only when planning it again finds nothing to do.
    pub(super) fn is_maintenance(self) -> bool {
        matches!(self, Self::Stop(_) | Self::Start(_) | Self::Vacate(_))
    }
}

/// A stack, the files that it was loaded from, and the operation to run on it.
#[derive(Clone, Debug)]
pub struct ReconcileRequest<'a> {
    pub planning: PlanRequest<'a>,
    pub operation: ReconcileOperation<'a>,
    /// The stack file and the connection options, for suggested commands.
    pub invocation: &'a Invocation,
    /// The digest of each source file of the stack.
    pub sources: &'a BTreeMap<String, String>,
}

impl ReconcileRequest<'_> {
    /// Creates the first plan without writing anything.
    pub async fn plan(&self, world: &dyn World) -> Result<Plan, PlanError> {
        self.resolve(world).await?.plan(world).await
    }

    /// Determines once which members to restart or repair. All later plans reuse the result, so no member restarts twice.
    pub(super) async fn resolve(
        &self,
        world: &dyn World,
    ) -> Result<ResolvedRequest<'_>, PlanError> {
        let (stack, all) = (self.planning.stack, Selection::default());
        let (stack, selection) = match self.operation {
            ReconcileOperation::Converge(selection) => (stack.clone(), selection.clone()),
            ReconcileOperation::Restart(address) => {
                requested::restart(world, stack, address).await?
            }
            ReconcileOperation::Repair(member) => {
                (requested::repair(world, stack, member).await?, all)
            }
            ReconcileOperation::Replace(_) => (stack.clone(), all),
            ReconcileOperation::Stop(address) => (maintenance::stop(stack, address)?, all),
            ReconcileOperation::Vacate(node) => {
                (maintenance::vacate(world, stack, node).await?, all)
            }
            ReconcileOperation::Backup(request, command) => {
                let requested = RequestedOperation::Backup {
                    command: command.to_owned(),
                    request: request.clone(),
                };
                (Stack { requested, ..stack.clone() }, all)
            }
            ReconcileOperation::Eject(command) => (
                Stack { requested: RequestedOperation::Eject(command.to_owned()), ..stack.clone() },
                all,
            ),
            ReconcileOperation::Expand(sizes) => (
                Stack { requested: RequestedOperation::Expand(sizes.clone()), ..stack.clone() },
                all,
            ),
            ReconcileOperation::Start(address) => (maintenance::start(stack, address)?, all),
        };
        Ok(ResolvedRequest { original: self, stack, selection })
    }

    /// The command-line arguments, other than the stack, that reproduce this request.
    fn extra_args(&self) -> Vec<String> {
        let mut args = Vec::new();
        for consent in self.planning.consents {
            args.extend(["--consent".to_owned(), consent.clone()]);
        }
        if let ReconcileOperation::Converge(selection) = self.operation {
            // `adopt` and `forget` take addresses as positional arguments.
            let has_flag =
                !matches!(self.planning.purpose, PlanPurpose::Adopt | PlanPurpose::Forget);
            for target in &selection.targets {
                args.extend(has_flag.then(|| "--target".to_owned()));
                args.push(target.to_string());
            }
            for exclude in &selection.excludes {
                args.extend(["--exclude".to_owned(), exclude.to_string()]);
            }
        }
        args
    }
}

/// A reconcile request converted to the planner's input: a stack and the selected part of it.
pub(super) struct ResolvedRequest<'a> {
    original: &'a ReconcileRequest<'a>,
    stack: Stack,
    selection: Selection,
}

impl ResolvedRequest<'_> {
    /// Records the moves of an applied plan, so that no follow-up plan moves the same region group for balance.
    pub(super) fn note_moves(&mut self, applied: &Plan) {
        for selection in applied.steps.values().filter_map(Step::catch_up_before) {
            if let GroupSelector::Move(group) = selection.selector {
                self.selection.moved.entry(selection.cluster.to_owned()).or_default().insert(group);
            }
        }
    }

    pub(super) fn planning(&self) -> PlanRequest<'_> {
        PlanRequest { stack: &self.stack, ..self.original.planning.clone() }
    }

    pub(super) fn scope(&self) -> ApplyScope<'_> {
        match self.original.operation {
            ReconcileOperation::Replace(member) => ApplyScope::Replacement(member),
            _ => ApplyScope::Selected(&self.selection),
        }
    }

    pub(super) async fn plan(&self, world: &dyn World) -> Result<Plan, PlanError> {
        let request = &self.planning();
        let mut plan = match self.scope() {
            ApplyScope::Selected(selection) => {
                survey::plan_selection(world, request, selection).await?
            }
            ApplyScope::Replacement(member) => {
                survey::plan_replacement(world, request, member).await?
            }
        };
        let ReconcileRequest { invocation, sources, .. } = *self.original;
        plan.basis.stack_file = Some(invocation.file.clone());
        plan.basis.sources.clone_from(sources);
        let extra_args = self.original.extra_args();
        Ok(plan.with_invocation(Invocation { extra_args, ..invocation.clone() }))
    }
}
