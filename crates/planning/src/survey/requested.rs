//! Resolves the arguments of a command, such as the name of a member, into an [`Operation`].

use std::collections::BTreeSet;

use tsinfra_model::diagnosis::affinity::node_of_volume;
use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::operation::{Maintenance, Operation};
use tsinfra_model::plan::selection::{Address, ObjectOwner, Selection, UnknownAddress};
use tsinfra_model::stack::Stack;
use tsinfra_model::stack::addresses::ResourceAddress;
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::world::World;

use super::{PlanError, StackSurvey, observe};
use crate::planner::facts::objects::parts;
use crate::survey::member_name::{self, NamedMember};

/// The most cluster addresses that an error lists.
const SUGGESTIONS_MAX: usize = 6;

/// Requests a restart of the members at `address`, which is a cluster, a pool, a module or a
/// member. Without an address, every member restarts.
pub async fn restart(
    world: &dyn World,
    stack: &Stack,
    address: Option<&str>,
) -> Result<Operation, PlanError> {
    let survey = observe(world, stack, |_| ()).await?;
    let StackSurvey { stack, desired, observed, .. } = &survey;
    let parts = parts::parts(stack, desired, observed);
    let (member, targets) = match address.map(|text| (text, text.parse::<Address>())) {
        None => (None, Vec::new()),
        Some((_, Ok(Address::Object(key)))) if key.kind == Kind::StatefulSet => {
            (None, vec![Address::Object(key)])
        }
        Some((_, Ok(part @ (Address::ObjectOwner(_) | Address::Module(_))))) => (None, vec![part]),
        Some((name, _)) if clusters(stack, Some(name)).is_ok() => {
            (None, vec![Address::ObjectOwner(ResourceAddress::cluster(name))])
        }
        Some((name, _)) => {
            let NamedMember { pod, pool } = member_name::resolve(&survey, name)?;
            (Some(pod), vec![Address::ObjectOwner(pool)])
        }
    };
    let selection = Selection { targets, ..Selection::default() };
    selection.check(&parts, &BTreeSet::new(), ["the address"; 2])?;
    let sets =
        desired.clusters.values().flat_map(|cluster| &cluster.pools).map(|pool| &pool.stateful_set);
    let is_named = |set: &&_| {
        selection.is_all()
            || parts.get(*set).is_some_and(|part| {
                selection.targets.iter().any(|target| target.matches(set, part))
            })
    };
    let pods = sets.filter(is_named).flat_map(|set| observed.pods_of(set));
    let pods = pods.filter(|(key, _)| member.as_ref().is_none_or(|member| member == *key));
    let pods = pods.map(|(_, pod)| pod.uid().to_owned()).collect();
    Ok(Operation::Restart {
        command: command("restart", address),
        pods,
        targets: selection.targets,
    })
}

/// Requests a repair of `member`, if given, and of every member with a recorded unclean stop.
pub async fn repair(
    world: &dyn World,
    stack: &Stack,
    member: Option<&str>,
) -> Result<Operation, PlanError> {
    let mut named = BTreeSet::new();
    if let Some(name) = member {
        let survey = observe(world, stack, |_| ()).await?;
        named.insert(member_name::resolve(&survey, name)?.pod.name);
    }
    Ok(Operation::Repair { command: command("repair", member), members: named })
}

/// Requests the replacement of a member.
pub async fn replace(
    world: &dyn World,
    stack: &Stack,
    member: &str,
) -> Result<Operation, PlanError> {
    let survey = observe(world, stack, |_| ()).await?;
    let NamedMember { pod, pool } = member_name::resolve(&survey, member)?;
    Ok(Operation::Replace { pod, pool })
}

fn command(subcommand: &str, argument: Option<&str>) -> String {
    format!("{subcommand} STACK {}", argument.unwrap_or_default()).trim_end().to_owned()
}

/// Requests a stop of the clusters at `address`, or of all clusters.
pub fn stop(stack: &Stack, address: Option<&str>) -> Result<Operation, PlanError> {
    let task = Maintenance::Stop(clusters(stack, address)?);
    Ok(Operation::Maintenance { command: command("stop", address), task })
}

/// Requests a start of the clusters at `address`, or of all clusters.
pub fn start(stack: &Stack, address: Option<&str>) -> Result<Operation, PlanError> {
    let task = Maintenance::Start(clusters(stack, address)?);
    Ok(Operation::Maintenance { command: command("start", address), task })
}

/// The error for a node that `vacate` cannot find.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeNameError {
    #[error(
        "cannot list the Kubernetes nodes; grant the permissions that `tsinfra rbac STACK` prints"
    )]
    Unlisted,
    #[error("node `{name}` does not exist; {}", .near.as_ref().map_or_else(
        || "use a name from the NODE column of `tsinfra status STACK`".to_owned(),
        |near| format!("did you mean `{near}`?"),
    ))]
    NotFound { name: String, near: Option<String> },
}

/// Requests that all members leave a node, given by its name or its hostname label.
pub async fn vacate(world: &dyn World, stack: &Stack, name: &str) -> Result<Operation, PlanError> {
    let observed = observe(world, stack, |scope| scope.nodes = true).await?.observed;
    let nodes = || observed.of_kind(Kind::Node).map(|(key, _)| key.name.as_str());
    if nodes().next().is_none() {
        return Err(NodeNameError::Unlisted.into());
    }
    let given = name.strip_prefix("Node/").or(name.strip_prefix("node/")).unwrap_or(name);
    let labeled = || observed.objects.nodes_named(given).next().map(|(key, _)| key.name.as_str());
    // The volumes of a deleted Node still refer to it.
    let volumes = observed.of_kind(Kind::PersistentVolume);
    let deleted = || {
        volumes
            .filter_map(|(_, volume)| node_of_volume(&observed, &volume.value))
            .find(|node| *node == given)
    };
    let Some(node) = nodes().find(|node| *node == given).or_else(labeled).or_else(deleted) else {
        let near = nearest(given, nodes()).map(str::to_owned);
        return Err(NodeNameError::NotFound { name: given.to_owned(), near }.into());
    };
    let task = Maintenance::Vacate(node.to_owned());
    Ok(Operation::Maintenance { command: command("vacate", Some(node)), task })
}

/// The names of the clusters that a cluster address or a module address selects.
fn clusters(stack: &Stack, address: Option<&str>) -> Result<BTreeSet<String>, UnknownAddress> {
    let all = || stack.clusters.keys().map(|name| stack.cluster_address(name).name().to_owned());
    let Some(text) = address else { return Ok(all().collect()) };
    let is_selected = |name: &String| match text.parse() {
        Ok(module @ Address::Module(_)) => {
            let part = ObjectOwner { cluster: Some(name.clone()), ..ObjectOwner::default() };
            module.matches(&stack.stateful_set(name, ""), &part)
        }
        _ => ResourceAddress::from_cluster_argument(text).name() == name,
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
