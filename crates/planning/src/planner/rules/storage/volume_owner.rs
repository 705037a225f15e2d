//! Refuses a user change that would leave members unable to write their files. Kubernetes changes a volume's group ownership, but
//! never its user.

use serde_json::Value;
use tsinfra_model::k8s::views::StatefulSetView;
use tsinfra_model::plan::rule::Rule;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::pool::PoolModel;

/// Refuses to change `runAsUser` to a non-root user while `fsGroup` stays the same.
pub fn check(_: &PlanInput<'_>, pool: &PoolModel<'_>) -> Findings {
    let mut found = Findings::default();
    let Some(live) = pool.live.map(|live| &*live.value) else { return found };
    let ids =
        |name: &str| (security_context_id(live, name), security_context_id(pool.manifest, name));
    let ((Some(old_user), Some(new_user)), (old_group, new_group)) =
        (ids("runAsUser"), ids("fsGroup"))
    else {
        return found;
    };
    if old_user != new_user && new_user != 0 && old_group == new_group {
        found.block(
            &pool.address,
            Rule::Owner,
            format!(
                "the pool's files are owned by user {old_user}. User {new_user} could not write to them, because the \
                 group does not change"
            ),
            "remove `group`, or set a different group. Kubernetes then changes the group ownership of all \
             files on the volumes",
        );
    }
    found
}

fn security_context_id(set: &Value, name: &str) -> Option<i64> {
    StatefulSetView(set).template().security_context()?.get(name)?.as_i64()
}
