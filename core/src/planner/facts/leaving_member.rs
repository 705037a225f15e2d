//! A member that leaves, and what its database is told of it.

use db_engine::database_change::DatabaseChange;
use db_engine::statement::Statement;

use crate::object::ObjectKey;
use crate::observed::LiveObject;
use crate::planner::facts::machines::{self, MachineState};
use crate::planner::input::PlanInput;

/// A member that leaves.
pub struct LeavingMember {
    /// Its pod.
    pub pod: ObjectKey,
    pub(crate) address: String,
    /// Whether it is gone with its machine, or by the word of the user: nobody waits for it.
    pub is_lost: bool,
    /// What is left to be done about it in the database; nothing if it is not listed there.
    pub listed: Option<ListedMember>,
}

/// A member the database lists.
pub struct ListedMember {
    pub(crate) id: i64,
    pub(crate) regions: u64,
    /// How the database calls its state, if it does not run.
    pub away: Option<String>,
    /// What it is told; `None`: it is leaving already.
    pub told: Option<Removal>,
}

/// What the database is told of a member.
pub struct Removal {
    pub(crate) statement: Statement,
    /// What the member itself is told before.
    pub(crate) before: Option<DatabaseChange>,
    /// Whether what it holds is given up: it will not hand that over any more; what becomes of it then.
    pub gives_up: Option<Consequence>,
}

/// What becomes of what a member held that is given up.
pub struct Consequence {
    /// In words.
    pub said: String,
    /// Whether something is lost for good.
    pub is_loss: bool,
}

/// The pod of a member that has left, if nobody will stop it.
pub fn pod_to_force_delete<'a>(
    input: &PlanInput<'a>,
    leaving_member: &LeavingMember,
) -> Option<&'a LiveObject> {
    let live = input.observed.objects.get(&leaving_member.pod)?;
    (leaving_member.is_lost && machines::machine_state(input, live) == MachineState::Gone)
        .then_some(live)
}
