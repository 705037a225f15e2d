//! The DNS cluster domain in the members' addresses. Members register their addresses at their first start, so the
//! domain comes from the live objects rather than from the stack.

use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER};
use tsinfra_model::k8s::views::{ContainerView, PodView};
use tsinfra_model::observed::{DatabaseView, Observed};
use tsinfra_model::stack::Stack;

/// Returns the cluster domain of the existing members, or `None` if no member's environment contains one.
pub fn from_members(stack: &Stack, observed: &Observed) -> Option<String> {
    let domain = format!(".{}.svc.", stack.namespace);
    [Kind::StatefulSet, Kind::Pod].into_iter().find_map(|kind| {
        let ours = observed.of_kind(kind).filter(|(key, live)| {
            live.has_stack_labels(&stack.name, &stack.namespace, key)
                && live.label(LABEL_CLUSTER).is_some_and(|it| is_bootstrapped(stack, observed, it))
        });
        let pods =
            ours.map(
                |(_, live)| {
                    if kind == Kind::Pod { live.as_pod() } else { live.as_set().template() }
                },
            );
        pods.flat_map(PodView::containers).find_map(|container| dns_name_after(container, &domain))
    })
}

/// True if a cluster in the stack has been bootstrapped. Only then have its members registered their DNS addresses.
fn is_bootstrapped(stack: &Stack, observed: &Observed, cluster: &str) -> bool {
    let responds = matches!(observed.databases.get(cluster), Some(DatabaseView::Available(_)));
    let is_known = observed.stored_cluster_id(cluster).is_some();
    stack.clusters.contains_key(cluster) && (is_known || responds)
}

/// Returns the DNS name that follows `before` in a container's environment variables.
fn dns_name_after(container: ContainerView<'_>, before: &str) -> Option<String> {
    container.literal_env().find_map(|(_, value)| {
        let (_, rest) = value.split_once(before)?;
        let is_dns_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        let end = rest.find(|c| !is_dns_char(c)).unwrap_or(rest.len());
        Some(rest[..end].to_owned())
    })
}
