//! The [`Step`] type: an action with its reason, preconditions and completion condition.

mod action;
mod expect;
mod name;
mod replicas;
mod until;

use std::collections::BTreeSet;
use std::fmt;

pub use action::{Action, JobPeer, PodShutdown};
pub use expect::Expect;
pub use name::{MemberFilter, StepName};
pub use replicas::{GroupSelection, GroupSelector};
use serde::{Deserialize, Serialize};
pub use until::Until;

use super::effect::Effect;
use crate::stack::Repair;

/// A step's ID, such as `create/StatefulSet/tsdb/history-hot`. The ID depends only on what the step
/// does, and is stable across plans.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StepId(pub String);

/// The prefix that marks a step ID as an optional dependency. No real ID has this prefix, because
/// IDs start with a letter.
const OPTIONAL: char = '?';

impl StepId {
    /// Marks a step ID as an optional dependency, which is ignored if that step is not planned.
    /// Finished plans have no marks.
    #[must_use]
    pub fn if_planned(self) -> Self {
        let (mut id, _) = self.split_optional();
        id.0.insert(0, OPTIONAL);
        id
    }

    /// Removes the optional-dependency mark ([`Self::if_planned`]) from a step ID. Also returns
    /// whether the mark was present.
    pub fn split_optional(mut self) -> (Self, bool) {
        let is_optional = self.0.starts_with(OPTIONAL);
        self.0.drain(..usize::from(is_optional));
        (self, is_optional)
    }
}

impl fmt::Display for StepId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    pub action: Action,
    /// A description for the user, starting with a verb.
    pub title: String,
    /// Why the step is needed, as a clause that is printed after "because".
    pub because: String,
    /// The preconditions, checked just before the action.
    pub expects: Vec<Expect>,
    /// The steps that must finish first.
    pub after: BTreeSet<StepId>,
    pub until: Until,
    #[serde(rename = "limit_seconds")]
    pub timeout_seconds: u64,
    pub effect: Effect,
    /// The kind of repair that the step belongs to, if it repairs the stack as it was last
    /// applied. Every other step counts as a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<Repair>,
    /// The seconds for which the step is known to wait for pods that Kubernetes has to kill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_wait_seconds: Option<u64>,
}

impl Step {
    /// Creates a step that completes as soon as its action is accepted.
    pub fn immediate(
        action: Action,
        effect: Effect,
        title: String,
        because: impl Into<String>,
        after: BTreeSet<StepId>,
        timeout_seconds: u64,
    ) -> Self {
        Self {
            action,
            effect,
            ..Self::waiting(title, because, after, Until::Accepted, timeout_seconds)
        }
    }

    /// Copies a step that deletes a pod, so that the copy deletes the re-created pod with the UID
    /// `new` instead.
    #[must_use]
    pub fn with_pod_uid(&self, new: &str) -> Self {
        let mut step = self.clone();
        let mut uids: Vec<&mut String> = Vec::new();
        if let Action::Delete { uid, .. } = &mut step.action {
            uids.push(uid);
        }
        if let Until::Recreated { uid, .. } = &mut step.until {
            uids.push(uid);
        }
        uids.extend(step.expects.iter_mut().filter_map(|expect| match expect {
            Expect::NotReady { uid, .. } => Some(uid),
            _ => None,
        }));
        uids.into_iter().for_each(|uid| new.clone_into(uid));
        step
    }

    /// Returns the original name of the cluster whose database the step uses or waits for. Any
    /// other step belongs to the cluster of its object, or else to the stack.
    pub fn database(&self) -> Option<&str> {
        match (&self.action, &self.until) {
            (Action::Backup(action), _) => Some(&action.database.cluster),
            (Action::Execute { database, .. }, _) => Some(&database.cluster),
            (
                _,
                Until::Database { cluster, .. }
                | Until::Joined { cluster, .. }
                | Until::MemberRemoved { cluster, .. },
            ) => Some(cluster),
            _ => None,
        }
    }

    /// True if the step only waits, or only annotates PVCs with their members' IDs. Such a step
    /// needs no approval.
    pub fn is_passive(&self) -> bool {
        matches!(self.action, Action::Await | Action::Identify { .. })
    }

    pub fn waiting(
        title: String,
        because: impl Into<String>,
        after: BTreeSet<StepId>,
        until: Until,
        timeout_seconds: u64,
    ) -> Self {
        Self {
            action: Action::Await,
            title,
            because: because.into(),
            expects: Vec::new(),
            after,
            until,
            timeout_seconds,
            effect: Effect::HARMLESS,
            repair: None,
            grace_wait_seconds: None,
        }
    }
}
