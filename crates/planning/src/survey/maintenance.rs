//! Turns the arguments of `tsinfra stop`, `start` and `vacate` into a request for the planner.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::selection::{Address, ObjectOwner, UnknownAddress};
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::stack::{Maintenance, RequestedOperation, Stack};
use tsinfra_model::world::World;

use super::PlanError;
use crate::desired::storage::node_of_volume;

/// The most cluster addresses that an error lists.
const SUGGESTIONS_MAX: usize = 6;

/// Returns a copy of the stack that requests a stop of the clusters at `address`, or of all clusters.
pub fn stop(stack: &Stack, address: Option<&str>) -> Result<Stack, PlanError> {
    Ok(request(stack, ("stop", address), Maintenance::Stop(clusters(stack, address)?)))
}

/// Returns a copy of the stack that requests a start of the clusters at `address`, or of all clusters.
pub fn start(stack: &Stack, address: Option<&str>) -> Result<Stack, PlanError> {
    Ok(request(stack, ("start", address), Maintenance::Start(clusters(stack, address)?)))
}

/// The error for a node that `vacate` cannot find.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeNameError {
    #[error(
        "cannot list the Kubernetes nodes; grant the permissions that `tsinfra rbac STACK` prints"
    )]
    Unlisted,
    #[error("node `{name}` does not exist; {}", .near.as_ref().map_or_else(
        || "use a name from `kubectl get nodes`".to_owned(),
        |near| format!("did you mean `{near}`?"),
    ))]
    NotFound { name: String, near: Option<String> },
}

/// Returns a copy of the stack that requests vacating a node, given by its name or its hostname label.
pub async fn vacate(world: &dyn World, stack: &Stack, name: &str) -> Result<Stack, PlanError> {
    let observed = super::observe(world, stack, |scope| scope.nodes = true).await?.observed;
    let nodes = || observed.of_kind(Kind::Node).map(|(key, _)| key.name.as_str());
    if nodes().next().is_none() {
        return Err(NodeNameError::Unlisted.into());
    }
    let given = name.strip_prefix("Node/").or(name.strip_prefix("node/")).unwrap_or(name);
    let labeled = || observed.objects.nodes_named(given).next().map(|(key, _)| key.name.as_str());
    // The volumes of a deleted Node still refer to it.
    let volumes = observed.of_kind(Kind::PersistentVolume);
    let deleted =
        || volumes.filter_map(|(_, it)| node_of_volume(&it.value)).find(|it| *it == given);
    let Some(node) = nodes().find(|it| *it == given).or_else(labeled).or_else(deleted) else {
        let near = nearest(given, nodes()).map(str::to_owned);
        return Err(NodeNameError::NotFound { name: given.to_owned(), near }.into());
    };
    Ok(request(stack, ("vacate", Some(node)), Maintenance::Vacate(node.to_owned())))
}

fn request(stack: &Stack, (verb, argument): (&str, Option<&str>), task: Maintenance) -> Stack {
    let command = super::requested::command(verb, argument);
    Stack { requested: RequestedOperation::Maintenance { command, task }, ..stack.clone() }
}

/// The names of the clusters that a cluster address or a module address selects.
fn clusters(stack: &Stack, address: Option<&str>) -> Result<BTreeSet<String>, UnknownAddress> {
    let all = || stack.clusters.keys().map(|name| stack.cluster_address(name).name().to_owned());
    let Some(text) = address else { return Ok(all().collect()) };
    let is_selected = |name: &String| match text.parse() {
        Ok(Address::ObjectOwner(ResourceAddress::Cluster(wanted))) => wanted == *name,
        Ok(module @ Address::Module(_)) => {
            let part = ObjectOwner { cluster: Some(name.clone()), ..ObjectOwner::default() };
            module.matches(&stack.stateful_set(name, ""), &part)
        }
        _ => text == name,
    };
    let selected: BTreeSet<String> = all().filter(is_selected).collect();
    if !selected.is_empty() {
        return Ok(selected);
    }
    let valid: Vec<String> =
        all().map(|name| ResourceAddress::cluster(&name).to_string()).collect();
    let near = match nearest(text, valid.iter().map(String::as_str)) {
        Some(near) => vec![near.to_owned()],
        None => valid.into_iter().take(SUGGESTIONS_MAX).collect(),
    };
    Err(UnknownAddress { flag: "the cluster address", address: text.to_owned(), near })
}
