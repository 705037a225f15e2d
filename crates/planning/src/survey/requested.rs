//! Turns the arguments of `tsinfra restart` and `tsinfra repair` into a request for the planner.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::selection::{Address, Selection};
use tsinfra_model::stack::{RequestedOperation, Stack};
use tsinfra_model::world::World;

use super::{PlanError, StackSurvey, observe};
use crate::planner::facts::objects::parts;
use crate::survey::member_name;

/// Returns a copy of the stack that requests a restart of the members at `address`, and a selection that limits the plan to them.
/// The address is a cluster, a pool, a module or a member; without one, every member restarts.
///
/// The request names pods by UID, so planning again does not restart a member twice.
pub async fn restart(
    world: &dyn World,
    stack: &Stack,
    address: Option<&str>,
) -> Result<(Stack, Selection), PlanError> {
    let StackSurvey { stack: original, desired, observed, .. } =
        observe(world, stack, |_| ()).await?;
    let parts = parts::parts(&original, &desired, &observed);
    let (member, targets) = match address.map(|text| (text, text.parse::<Address>())) {
        None => (None, Vec::new()),
        Some((_, Ok(Address::Object(key)))) if key.kind == Kind::StatefulSet => {
            (None, vec![Address::Object(key)])
        }
        Some((_, Ok(part @ (Address::ObjectOwner(_) | Address::Module(_))))) => (None, vec![part]),
        Some((name, _)) => {
            let (pod, pool) = member_name::resolve(&original, &desired, &observed, name)?;
            (Some(pod), vec![Address::ObjectOwner(pool)])
        }
    };
    let selection = Selection { targets, ..Selection::default() };
    selection.check(&parts, ["the address"; 2])?;
    let sets = desired.clusters.values().flat_map(|it| &it.pools).map(|pool| &pool.stateful_set);
    let is_named = |set: &&_| {
        selection.is_all()
            || parts
                .get(*set)
                .is_some_and(|part| selection.targets.iter().any(|it| it.matches(set, part)))
    };
    let pods = sets.filter(is_named).flat_map(|set| observed.pods_of(set));
    let pods = pods.filter(|(key, _)| member.as_ref().is_none_or(|it| it == *key));
    let pods = pods.map(|(_, pod)| pod.uid().to_owned()).collect();
    let requested = RequestedOperation::Restart { command: command("restart", address), pods };
    Ok((Stack { requested, ..stack.clone() }, selection))
}

/// Returns a copy of the stack that requests a repair of `member`, if given, and of every member with a recorded unclean stop.
pub async fn repair(
    world: &dyn World,
    stack: &Stack,
    member: Option<&str>,
) -> Result<Stack, PlanError> {
    let mut named = BTreeSet::new();
    if let Some(name) = member {
        let StackSurvey { stack: original, desired, observed, .. } =
            observe(world, stack, |_| ()).await?;
        named.insert(member_name::resolve(&original, &desired, &observed, name)?.0.name);
    }
    let requested =
        RequestedOperation::Repair { command: command("repair", member), members: named };
    Ok(Stack { requested, ..stack.clone() })
}

/// Returns a copy of the stack that requests only the completion of a member replacement. The plan then skips follow-up changes,
/// such as a relaxed topology spread, because those would restart members.
pub fn finish_replacement(stack: &Stack) -> Stack {
    Stack { requested: RequestedOperation::FinishReplacement, ..stack.clone() }
}

pub(super) fn command(subcommand: &str, argument: Option<&str>) -> String {
    format!("{subcommand} STACK {}", argument.unwrap_or_default()).trim_end().to_owned()
}
