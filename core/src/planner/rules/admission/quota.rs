//! Whether a quota that has no room for one more pod has room for a restart: the pod that goes makes some.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::object::at;
use crate::observed::LiveObject;
use crate::stack::quantity::Quantity;

/// How the API server begins to say that a quota is full, followed by its name and, each by resource, what is
/// requested, used and allowed (`pkg/admission/plugin/resourcequota/controller.go` of k8s.io/apiserver 0.36.3).
pub const EXCEEDED: &str = "exceeded quota: ";

/// Whether a refusal is only about a quota in which there is room once the pods that are there are replaced, one after
/// the other, by so many new ones. Where that cannot be read, it is not refused: a restart needs no more than there is.
pub fn gets_room(why: &str, present: &[&LiveObject], members: u32) -> bool {
    let Some((_, said)) = why.split_once(EXCEEDED).filter(|_| !present.is_empty()) else {
        return false;
    };
    let Some([requested, used, limited]) = amounts(said) else { return true };
    limited.iter().all(|(resource, limit)| {
        let of = |amounts: &BTreeMap<&str, u128>| amounts.get(resource).copied().unwrap_or(0);
        let frees = present.iter().map(|pod| uses(&pod.value, resource));
        let least = frees.clone().min().unwrap_or(0);
        let after_one = (of(&used) + of(&requested)).saturating_sub(least);
        let all = of(&used) + of(&requested) * u128::from(members);
        after_one.max(all.saturating_sub(frees.sum())) <= *limit
    })
}

/// What is requested, used and allowed, by resource, in thousandths.
fn amounts(said: &str) -> Option<[BTreeMap<&str, u128>; 3]> {
    let (_, said) = said.split_once(", requested: ")?;
    let (requested, said) = said.split_once(", used: ")?;
    let (used, limited) = said.split_once(", limited: ")?;
    Some([by_resource(requested)?, by_resource(used)?, by_resource(limited)?])
}

fn by_resource(list: &str) -> Option<BTreeMap<&str, u128>> {
    let amounts = list.split(',').map(|entry| {
        let (resource, amount) = entry.split_once('=')?;
        Some((resource, amount.parse::<Quantity>().ok()?.milli().into()))
    });
    amounts.collect()
}

/// What a pod takes of a resource that a quota counts, in thousandths. Containers that only prepare it run before the others.
fn uses(pod: &Value, resource: &str) -> u128 {
    if matches!(resource, "pods" | "count/pods") {
        return 1000;
    }
    let (kind, name) = match resource.split_once('.') {
        Some((kind @ ("requests" | "limits"), name)) => (kind, name),
        _ => ("requests", resource),
    };
    let of = |container: &Value| -> u128 {
        let amount = container.get("resources").and_then(|it| it.get(kind)?.get(name)?.as_str());
        amount.and_then(|it| it.parse::<Quantity>().ok()).map_or(0, |it| it.milli().into())
    };
    let list = |place| at(pod, place).and_then(Value::as_array).into_iter().flatten();
    let stays = |container: &&Value| container["restartPolicy"] == "Always";
    let (beside, before): (Vec<&Value>, Vec<&Value>) =
        list("/spec/initContainers").partition(stays);
    let run: u128 = list("/spec/containers").chain(beside).map(of).sum();
    before.into_iter().map(of).fold(run, u128::max)
}
