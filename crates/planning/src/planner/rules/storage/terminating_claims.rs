//! Checks for terminating PVCs, which Kubernetes deletes as soon as their members restart.

use tsinfra_model::names;
use tsinfra_model::plan::rule::Rule;

use crate::desired::DesiredPool;
use crate::model::pool::PoolModel;
use crate::planner::facts::storage::claims;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Refuses to restart a pool that has a terminating PVC, because the restart would delete its data.
pub fn refuse_restart(input: &PlanInput<'_>, pool: &DesiredPool) -> Findings {
    let mut found = Findings::default();
    let terminating = claims::mounted(input, pool)
        .filter(|(key, claim)| claim.is_terminating() && !pool.names.is_log_claim(key));

    for (key, _) in terminating {
        let pod = names::ordinal(key)
            .map(|ordinal| names::pod(&pool.stateful_set, ordinal).name)
            .unwrap_or_default();
        found.block(
            key,
            Rule::LeavingClaim,
            "data loss: the PVC is being deleted. Restarting the PVC's member would complete the \
             deletion and delete the data",
            format!(
                "Kubernetes cannot cancel the deletion. Back up the member's data, revert this \
                 change, and run `kubectl delete pod -n {} {pod}`. Then follow the advice from \
                 `tsinfra status STACK`, and make the change again",
                input.stack.namespace
            ),
        );
    }
    found
}

/// Warns about terminating PVCs and volumes, even if the plan restarts nothing.
pub fn warn_terminating(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> Findings {
    let mut found = Findings::default();
    for (key, claim) in claims::mounted(input, pool) {
        if claim.is_terminating() && !pool.names.is_log_claim(key) {
            let pod = input.stack.names.member_of_claim(key).unwrap_or_default();
            found.note(format!(
                "Warning: possible data loss. {key} is being deleted, and Kubernetes cannot \
                 cancel the deletion. {pod} can use the PVC until the pod stops, and then \
                 restarts empty. Do not restart {pod} unless another member has a replica of its \
                 data."
            ));
        }
        if let Some((volume, _)) =
            claims::volume_of(input, claim).filter(|(_, volume)| volume.is_terminating())
        {
            let pod = input.stack.names.member_of_claim(key).unwrap_or_default();
            found.note(format!(
                "Warning: possible data loss. {volume}, the volume of {pod}, is being deleted, \
                 and Kubernetes cannot cancel the deletion. The volume remains as long as PVC {} \
                 exists, but a CSI driver may not attach it again. Do not delete the PVC or \
                 restart {pod} unless another member has a replica of its data.",
                key.name
            ));
        }
    }
    found
}
