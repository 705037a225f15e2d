//! Resolves a pod name from the user to a member.

use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::names;
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::stack::Stack;
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::nearest::nearest;

use crate::desired::Desired;

/// The error for a name that matches no member of the stack.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberNameError {
    /// The member exists, but the stack does not declare its pool.
    #[error(
        "cannot replace `{0}` because the stack no longer declares its pool. Add the pool back to the stack first"
    )]
    UndeclaredPool(String),
    #[error("member `{name}` does not exist in the stack; {}", suggestion(.near.as_deref()))]
    NotFound { name: String, near: Option<String> },
}

fn suggestion(near: Option<&str>) -> String {
    match near {
        Some(near) => format!("did you mean `{near}`?"),
        None => "use a pod name from `tsinfra status STACK`".to_owned(),
    }
}

/// Returns the pod key and the pool address of the member called `name`.
///
/// # Errors
///
/// Returns [`MemberNameError`] if the stack has no such member.
pub fn resolve(
    stack: &Stack,
    desired: &Desired,
    observed: &Observed,
    name: &str,
) -> Result<(ObjectKey, ResourceAddress), MemberNameError> {
    let pools = desired.clusters.iter().flat_map(|(cluster, desired)| {
        desired.pools.iter().map(move |pool| (stack.pool_address(cluster, &pool.name), pool))
    });
    let members = pools.flat_map(|(address, pool)| {
        (0..pool.replicas()).map(move |ordinal| (names::pod(&pool.stateful_set, ordinal), address.clone()))
    });
    let members: Vec<(ObjectKey, ResourceAddress)> = members.collect();
    let has_name = |pod: &ObjectKey| pod.name == name || pod.to_string() == name;
    if let Some(found) = members.iter().find(|(pod, _)| has_name(pod)) {
        return Ok(found.clone());
    }
    let belongs_to_member = |(key, live): (&ObjectKey, &LiveObject)| {
        live.label(LABEL_STACK) == Some(&stack.name)
            && (key.kind == Kind::Pod && has_name(key)
                || stack.names.member_of_claim(key) == Some(name))
    };
    if observed.objects.iter().any(belongs_to_member) {
        return Err(MemberNameError::UndeclaredPool(name.to_owned()));
    }
    let near = nearest(name, members.iter().map(|(pod, _)| pod.name.as_str()));
    Err(MemberNameError::NotFound { name: name.to_owned(), near: near.map(str::to_owned) })
}
