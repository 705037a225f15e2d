//! Refuses to manage a copy of a stack that was restored into a different namespace.

use tsinfra_model::inventory::apply_set_id;
use tsinfra_model::k8s::object::{Kind, LABEL_PART_OF, LABEL_STACK, ObjectKey};
use tsinfra_model::plan::PlanPurpose;
use tsinfra_model::plan::rule::Rule;

use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

/// Recognizes a copy by its state, or else by the ApplySet label of its StatefulSets, which depends on the namespace.
pub fn check(input: &PlanInput<'_>) -> Findings {
    let mut found = Findings::default();
    let (stack, namespace) = (&input.stack.name, &input.stack.namespace);
    let has_copied_set = || {
        let own_id = apply_set_id(namespace, stack);
        input.observed.of_kind(Kind::StatefulSet).any(|(_, set)| {
            set.label(LABEL_STACK) == Some(stack)
                && set.label(LABEL_PART_OF).is_some_and(|id| id != own_id)
        })
    };
    let is_checked = input.purpose() == PlanPurpose::Apply && input.observed.inventory.is_none();
    let first = match &input.observed.copied_from {
        Some(first) => format!("namespace `{first}`"),
        None if is_checked && has_copied_set() => "a different namespace".to_owned(),
        None => return found,
    };
    found.block(
        ObjectKey::cluster_scoped(Kind::Namespace, namespace),
        Rule::Foreign,
        format!(
            "the objects of stack `{stack}` in this namespace were copied from {first}. Members keep the addresses of \
             their first namespace, so the copies cannot form a database here, and they may contact the original members"
        ),
        "delete the copy with kubectl. Restore the backup under the original namespace name, in a different \
         Kubernetes cluster if the original still runs",
    );
    found
}
