//! The checks that only a saved plan needs, because time has passed since it was created.

use tsinfra_model::observed::{DatabaseView, ReadScope};
use tsinfra_model::plan::{Plan, PlanPurpose, Refusal};
use tsinfra_model::world::{ReadError, World};

#[derive(Debug, thiserror::Error)]
pub enum SavedApplyError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the plan is stale: {0}")]
    Stale(String),
    /// The user lacks permissions, which the plan's author may have had.
    #[error("cannot apply the plan: {}", .0.reason)]
    Forbidden(Box<Refusal>),
}

/// Fails if a plan without steps is stale: a member has gone down, or all members that were down
/// have recovered.
pub(super) async fn check_health_unchanged(
    world: &dyn World,
    plan: &Plan,
) -> Result<(), SavedApplyError> {
    if plan.purpose != PlanPurpose::Apply || plan.selection.is_some() {
        return Ok(());
    }
    let observed = world
        .observe(&ReadScope { databases: plan.databases.clone(), ..ReadScope::default() })
        .await?;
    let outage = plan.databases.iter().find_map(|database| {
        match observed.databases.get(&database.cluster) {
            Some(DatabaseView::Available(topology)) => {
                let mut members = topology.members.keys();
                members.find_map(|address| Some(topology.running(address).err()?.to_string()))
            }
            Some(DatabaseView::Unreachable { why }) => Some(format!(
                "cluster `{}` does not respond: {why}",
                plan.called(&database.cluster)
            )),
            Some(DatabaseView::Absent) | None => {
                Some(format!("cluster `{}` has no ready members", plan.called(&database.cluster)))
            }
        }
    });
    Err(SavedApplyError::Stale(match (plan.missing.is_empty(), outage) {
        (true, Some(outage)) => {
            format!("there was nothing to do when it was created, but now {outage}")
        }
        (false, None) => {
            "members were down when it was created, but all are running now".to_owned()
        }
        (true, None) | (false, Some(_)) => return Ok(()),
    }))
}
