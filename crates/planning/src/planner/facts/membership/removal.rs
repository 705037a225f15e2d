//! The planned removal of one member from its database.

use db_engine::database_change::DatabaseChange;
use db_engine::engine::Unsupported;
use db_engine::statement::Statement;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::LiveObject;

use crate::planner::facts::membership::forced_removal::ForcedRemoval;
use crate::planner::facts::objects::nodes::{self, PodNodeState};
use crate::planner::input::PlanInput;

/// A member that a scale-in removes.
pub struct DepartingMember {
    pub ordinal: u32,
    pub pod: ObjectKey,
    pub(crate) address: String,
    /// True if the member is down and will not recover, for example because its node failed. No
    /// step waits for a lost member.
    pub is_lost: bool,
    /// The member's entry in the database, if it is still listed.
    pub listed: Option<ListedMember>,
}

impl DepartingMember {
    /// True if the plan removes the member without a drain.
    pub fn is_forced(&self) -> bool {
        let removal = self.listed.as_ref().and_then(|listed| listed.removal.as_ref());
        removal.is_some_and(|removal| removal.forced.is_some())
    }
}

pub struct ListedMember {
    pub(crate) id: i64,
    pub(crate) regions: u64,
    /// The status that the database reports, if the member is not running.
    pub down_status: Option<String>,
    /// The statements that remove the member from the database, or `None` if the removal is already
    /// in progress.
    pub removal: Option<Removal>,
}

pub struct Removal {
    pub(crate) statement: Statement,
    /// The changes that prepare the member for the statement that removes it.
    pub(crate) before: Vec<DatabaseChange>,
    /// Set if the member is force-removed without a drain.
    pub forced: Option<ForcedRemoval>,
}

/// The reason that a scale-in cannot remove a member. The `ObjectKey` in a variant is the member's
/// pod.
pub enum DepartureError {
    /// The member votes in the metadata quorum, and the database engine cannot remove voting
    /// members.
    PermanentVoters,
    Unreachable,
    /// The member was stopped before it was decommissioned.
    StoppedEarly(ObjectKey),
    /// A stopped member cannot be removed, and no apply restarts it because its pool is undeclared.
    /// The fields are the member's ordinal and the cause.
    RetiredAndStopped(u32, Box<Self>),
    Engine(Unsupported),
    /// The member is down, and only a forced removal is possible.
    NeedsForce(ObjectKey, Unsupported, Box<ForcedRemoval>),
    /// The user has consented to a forced removal that the engine refuses.
    CannotForce(ObjectKey, Unsupported),
    /// The user has consented to a forced removal, but not to its data loss.
    DataLoss(ObjectKey, Box<ForcedRemoval>),
}

/// Returns the pod of a lost member if its node is down, so that no kubelet will stop it.
pub fn pod_to_force_delete<'a>(
    input: &PlanInput<'a>,
    departing_member: &DepartingMember,
) -> Option<&'a LiveObject> {
    let live = input.observed.objects.get(&departing_member.pod)?;
    (departing_member.is_lost && nodes::node_state(input, live) == PodNodeState::Down)
        .then_some(live)
}
