//! Explains why a lost member cannot be replaced.

use db_engine::cluster::Role;
use tsinfra_model::k8s::object::LABEL_FORCE_REMOVED;

use crate::planner::facts::membership::dead_member::{DeadMember, ReplacementError};
use crate::planner::input::PlanInput;
use crate::planner::model::pool::PoolModel;
use crate::planner::refusal::RefusalDraft;
use crate::planner::rules::membership::forced_removals::{FIX_RESCHEDULE, data_loss_refusal};

pub fn refusal(
    input: &PlanInput<'_>,
    lost: &DeadMember<'_>,
    error: ReplacementError,
) -> RefusalDraft {
    let about_set = |what: &str| {
        let help = format!("{}, then replace the member", restore_pool_help(lost.pool));
        RefusalDraft::new(format!("its StatefulSet {what}"), help)
    };
    match error {
        ReplacementError::Unreachable => unreachable_refusal(input, lost),
        ReplacementError::MayBeJoining => RefusalDraft::new(
            "its pod is ready and may still be joining the cluster",
            format!(
                "wait a few minutes. If the database still does not list the member, label its PVC \
                 {LABEL_FORCE_REMOVED}=true, then replace the member"
            ),
        ),
        ReplacementError::NotListedAsRunning => RefusalDraft::new(
            "its pod is ready, but the database does not report it as running",
            "check `tsinfra status STACK`. The member may just need more time to start",
        ),
        ReplacementError::OldTemplate => RefusalDraft::new(
            "its pod template is from an older tsinfra version, so on an empty volume it would bootstrap a second \
             cluster",
            "run `tsinfra apply STACK` to update the pod template, then replace the member",
        ),
        ReplacementError::VolumeSurvives => RefusalDraft::new(
            "its volume is not tied to a node, so it survives a node failure",
            format!(
                "if its node is Ready, run `tsinfra status STACK` to see what the pod is waiting for. Otherwise, \
                 {FIX_RESCHEDULE}"
            ),
        ),
        ReplacementError::SetTerminating => about_set("is being deleted"),
        ReplacementError::SetTooSmall => about_set("has too few replicas to include this member"),
        ReplacementError::SetMissing => about_set("does not exist"),
        ReplacementError::Engine(unsupported) => unsupported.into(),
        ReplacementError::DataLoss(removal) => data_loss_refusal(&removal, None),
    }
}

/// The reason that the member cannot be force-removed yet, if the database responded.
pub fn removal_refusal(input: &PlanInput<'_>, lost: &DeadMember<'_>) -> Option<RefusalDraft> {
    lost.removal_error(input).map(|error| refusal(input, lost, error))
}

/// Refuses to replace a member while its database is down. Suggests `apply --target`, because a full apply may be refused too.
fn unreachable_refusal(input: &PlanInput<'_>, lost: &DeadMember<'_>) -> RefusalDraft {
    let gone = lost.cluster.pools.iter().filter(|pool| pool.live.is_none());
    let help = match gone.min_by_key(|pool| pool.role != Role::Control) {
        Some(pool) => {
            format!("{} does not exist, so {}", pool.stateful_set, restore_pool_help(pool))
        }
        None => "restore access to the database first".to_owned(),
    };
    let why = describe_outage(input, lost.name);
    RefusalDraft::new(
        format!("cannot check for data loss while the database does not respond: {why}"),
        help,
    )
}

pub fn describe_outage<'a>(input: &PlanInput<'a>, cluster: &str) -> &'a str {
    input
        .model
        .cluster(cluster)
        .and_then(|it| it.outage)
        .map_or("no member is ready", |why| &why.message)
}

/// Returns help text that advises `apply --target` to restore a pool whose StatefulSet was deleted or scaled down.
pub fn restore_pool_help(pool: &PoolModel<'_>) -> String {
    format!("first run `tsinfra apply STACK --target {}`", pool.address)
}
