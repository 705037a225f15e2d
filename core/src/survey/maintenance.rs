//! Turns the arguments of `tsinfra stop`, `start` and `vacate` into a request for the planner.

use std::collections::BTreeSet;

use super::PlanError;
use crate::plan::selection::{Address, ObjectOwner, UnknownAddress};
use crate::stack::addresses::ResourceAddress;
use crate::stack::nearest::nearest;
use crate::stack::{Maintenance, RequestedOperation, Stack};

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
