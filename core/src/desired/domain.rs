//! The cluster domain that members are known by. It is part of the addresses they were registered with at their first
//! start, so it is read from what runs, and not from the stack.

use serde_json::Value;

use crate::object::{Kind, LABEL_CLUSTER, at};
use crate::observed::{DatabaseView, Observed};
use crate::stack::Stack;

/// The domain of the members that are there; `None`: there are none, or none says.
pub fn of_members(stack: &Stack, observed: &Observed) -> Option<String> {
    let places =
        [(Kind::StatefulSet, "/spec/template/spec/containers"), (Kind::Pod, "/spec/containers")];
    let domain = format!(".{}.svc.", stack.namespace);
    places.into_iter().find_map(|(kind, containers)| {
        let ours = observed.of_kind(kind).filter(|(key, live)| {
            live.bears_the_name_of(&stack.name, &stack.namespace, key)
                && live.label(LABEL_CLUSTER).is_some_and(|it| is_founded(stack, observed, it))
        });
        let mut containers =
            ours.filter_map(|(_, live)| at(&live.value, containers)?.as_array()).flatten();
        containers.find_map(|container| in_environment(container, &domain))
    })
}

/// Whether a declared cluster has a database: before that nobody is known by any name.
fn is_founded(stack: &Stack, observed: &Observed, cluster: &str) -> bool {
    let answers = matches!(observed.databases.get(cluster), Some(DatabaseView::Seen(_)));
    let is_known = observed.recorded_id(cluster).is_some();
    stack.clusters.contains_key(cluster) && (is_known || answers)
}

/// What follows some text in a container's environment, as far as it is a DNS name.
fn in_environment(container: &Value, before: &str) -> Option<String> {
    let mut values = container["env"].as_array()?.iter().filter_map(|it| it["value"].as_str());
    values.find_map(|value| {
        let (_, rest) = value.split_once(before)?;
        let is_of_a_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        let end = rest.find(|c| !is_of_a_name(c)).unwrap_or(rest.len());
        Some(rest[..end].to_owned())
    })
}
