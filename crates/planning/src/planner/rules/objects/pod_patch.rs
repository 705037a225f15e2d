//! Refuses a `pod.patch` that overwrites a part of the pod template that tsinfra manages, and warns about secrets in a patch.

use db_engine::secret::looks_secret;
use tsinfra_model::plan::rule::Rule;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;
use crate::planner::model::pool::PoolModel;

pub fn check(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> Findings {
    let mut found = Findings::default();
    let desired = input.desired.objects.get(&pool.stateful_set);
    if let Some(path) = desired.and_then(|set| set.patch_conflicts.first()) {
        found.block(
            &pool.address,
            Rule::Conflict,
            format!("`pod.patch` changes {path}, which tsinfra manages"),
            "remove the field from the patch, or use a different name for the added entry",
        );
    }
    let variables = pool.declared.pod.patch.literal_env();
    for (name, _) in variables.filter(|(name, value)| looks_secret(name, value)) {
        found.note(format!(
            "Warning: variable `{name}` in the pod patch of {} appears to be a secret. The value is stored as plain \
             text in saved plans and in Kubernetes objects. Store the value in a Secret, and use \
             `valueFrom.secretKeyRef` instead.",
            input.stack.cluster_address(&pool.cluster.name)
        ));
    }
    found
}
