//! The effects of a step, derived from its action. Summaries of a plan are built from them.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;
use db_engine::drivers::driver;
use serde::{Deserialize, Serialize};

use super::step::{Action, Expect, Risk, Step, Until};
use crate::k8s::object::Kind;

/// One thing that a step does to the cluster or to its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepEffect {
    Creates,
    Updates,
    RestartsMember,
    StopsDatabase,
    /// Some client reads and writes can fail while the step runs.
    InterruptsRequests,
    MovesData,
    DeletesObject,
    DeletesData,
    /// Makes the database reachable from outside Kubernetes.
    Exposes,
    /// Overwrites fields that another manager has set.
    TakesOverFields,
}

impl Step {
    /// Returns the step's effects. A step that only waits has none.
    pub fn effects(&self) -> BTreeSet<StepEffect> {
        use StepEffect::*;
        let restart = |stops: bool| {
            vec![RestartsMember, if stops { StopsDatabase } else { InterruptsRequests }]
        };
        let action_effects = match &self.action {
            Action::Create { .. } => vec![Creates],
            Action::Update { force: true, .. } => vec![Updates, TakesOverFields],
            Action::Scale { .. } if self.risk == Risk::Stops => vec![Updates, StopsDatabase],
            Action::Update { .. }
            | Action::Hold { .. }
            | Action::SetReclaim { .. }
            | Action::Reserve { .. }
            | Action::Relabel { .. }
            | Action::TakeOver { .. }
            | Action::ResumeJob { .. }
            | Action::Expand { .. }
            | Action::Scale { .. }
            | Action::Identify { .. } => vec![Updates],
            Action::Delete { object, .. } => match (object.kind, &self.until, self.risk) {
                (Kind::Pod, _, Risk::Stops) => restart(true),
                // Plans before format 1.15 mark an upgrade of all members at once only in this way.
                (Kind::Pod, Until::Recreated { .. }, Risk::None) => restart(true),
                // The member serves no clients.
                (Kind::Pod, Until::Recreated { .. }, _) => vec![RestartsMember],
                (Kind::Pod, Until::MemberRejoined { .. }, _) => restart(false),
                (Kind::StatefulSet, Until::PodsGone { .. }, _)
                    if !self.deletes_unstarted_pool() =>
                {
                    vec![DeletesObject, StopsDatabase]
                }
                _ => vec![DeletesObject],
            },
            Action::Restart { .. } => restart(self.risk == Risk::Stops),
            Action::ForceDeletePod { .. }
            | Action::Purge { .. }
            | Action::DeleteCompletedJob { .. }
            | Action::DeleteEmptySet { .. }
            | Action::Orphan { .. } => vec![DeletesObject],
            Action::Execute { database, .. } => {
                let interrupts = (self.risk == Risk::Moves || self.moved_group().is_some())
                    && !driver(database.engine).info().rebalances_automatically;
                [Updates].into_iter().chain(interrupts.then_some(InterruptsRequests)).collect()
            }
            Action::Backup(action) if action.task.changes_database() => vec![Updates],
            Action::Backup(_) | Action::Await => Vec::new(),
        };
        let risk_effect = match self.risk {
            Risk::Moves => Some(MovesData),
            Risk::Deletes => Some(DeletesData),
            Risk::Exposes => Some(Exposes),
            Risk::None | Risk::Restarts | Risk::Stops => None,
        };
        action_effects.into_iter().chain(risk_effect).collect()
    }

    fn deletes_unstarted_pool(&self) -> bool {
        self.expects.iter().any(|expect| matches!(expect, Expect::NeverBound { .. }))
    }

    /// Returns the region group whose replica the step moves.
    pub fn moved_group(&self) -> Option<i64> {
        match &self.until {
            Until::Database { fact: DatabaseCondition::ReplicasOn { group, .. }, .. } => {
                Some(*group)
            }
            _ => None,
        }
    }

    /// Returns whether the step removes a failed member from its database, which then re-creates
    /// the replicas from the other members.
    pub fn removes_failed_member(&self) -> bool {
        matches!(self.action, Action::Execute { .. })
            && self.expects.iter().any(|expect| matches!(expect, Expect::MemberLost { .. }))
    }

    pub fn has_effect(&self, effect: StepEffect) -> bool {
        self.effects().contains(&effect)
    }
}
