//! Describes what a stack still has on a node that none of its members uses any longer.

use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::observed::LiveObject;

use crate::planner::facts::membership::residents::VacatedNode;
use crate::planner::input::PlanInput;
use crate::planner::rules::maintenance::vacating::cordon_command;

/// Returns the result of `vacate`, in full sentences.
pub fn conclusions(input: &PlanInput<'_>, node: VacatedNode<'_>) -> Vec<String> {
    let (stack, name) = (&input.stack.name, node.name);
    let is_ours = |live: &LiveObject| live.label(LABEL_STACK) == Some(stack);
    let was_ours = |volume: &LiveObject| {
        let set = volume.claim_ref().and_then(|claim| input.stack.names.set_of_claim(&claim));
        set.is_some_and(|set| input.desired.pool_of(&set).is_some())
            || volume
                .claim_ref()
                .and_then(|claim| input.observed.objects.get(&claim))
                .is_some_and(is_ours)
    };
    let volumes = input.observed.of_kind(Kind::PersistentVolume);
    let volumes = volumes
        .filter(|(_, volume)| node.has_volume(volume) && (is_ours(volume) || was_ours(volume)));
    let mut remaining: Vec<String> =
        volumes.map(|(key, live)| describe_volume(input, key, live)).collect();
    let pods =
        input.observed.of_kind(Kind::Pod).filter(|(_, pod)| is_ours(pod) && node.has_pod(pod));
    remaining.extend(pods.map(|(key, _)| {
        format!("{key} belongs to a helper Job. `tsinfra apply STACK` deletes it.")
    }));
    let mut lines = vec![if remaining.is_empty() {
        format!("Stack `{stack}` has nothing left on node {name}.")
    } else {
        format!("No member of stack `{stack}` is on node {name}, but these objects remain there:")
    }];
    lines.extend(remaining);
    if node.live.is_some_and(|live| !live.as_node().is_cordoned()) {
        let cordon = cordon_command(input, "cordon", name);
        lines.push(format!("The node is not cordoned. To keep new members off it, run {cordon}."));
    }
    lines
}

fn describe_volume(input: &PlanInput<'_>, key: &ObjectKey, volume: &LiveObject) -> String {
    let claim = volume.claim_ref();
    let bound = claim.as_ref().and_then(|claim| input.observed.objects.get(claim));
    let is_bound = bound.is_some_and(|claim| claim.as_claim().volume_name() == Some(&key.name));
    match claim {
        Some(claim) if is_bound => format!(
            "Warning: {key} holds the retained data of {claim}. Removing the node causes data loss if you still need that data."
        ),
        Some(claim) => format!(
            "{key} is released. It keeps the old data of {}, which no member uses.",
            claim.name
        ),
        None => format!("{key} is unused."),
    }
}
