//! Whether members of two versions work together.

use db_engine::cluster::version_numbers;
use db_engine::drivers::driver;
use db_engine::engine::Topology;
use serde_json::Value;

use crate::object::at;
use crate::observed::{DatabaseView, LiveObject};
use crate::planner::facts::machines::{self, MachineState};
use crate::planner::facts::ownership;
use crate::planner::input::PlanInput;

/// How many numbers a version has at least: `3.3.7`.
const VERSION_PARTS: usize = 3;

/// The pools of a cluster have one wait for its database to be at rest.
pub const ALL_POOLS: &str = "all";

/// The version that runs and the declared one, where members of the two do not take part in one cluster.
pub fn work_apart<'a>(input: &PlanInput<'a>, cluster: &str) -> Option<(&'a str, &'a str)> {
    let declared = input.stack.clusters.get(cluster)?;
    let to = declared.version.as_str();
    let parts = |from: &&str| !driver(declared.engine).versions_interoperate(from, to);
    let seen = match input.observed.databases.get(cluster) {
        Some(DatabaseView::Seen(topology)) => Some(topology),
        _ => None,
    };
    let runs = seen.map(|topology| topology.version.as_str()).filter(parts);
    // Once some have restarted, they may answer alone, or nobody does.
    let is_whole = seen.is_some_and(Topology::all_run);
    let left = || older_pods(input, cluster, to).into_iter().find(parts).filter(|_| !is_whole);
    runs.or_else(left).map(|from| (from, to))
}

/// Whether all members of a cluster have to restart at once.
pub fn is_at_once(input: &PlanInput<'_>, cluster: &str) -> bool {
    work_apart(input, cluster).is_some()
}

/// The versions of a cluster's pods that an upgrade has not reached, where images are named by versions.
fn older_pods<'a>(input: &PlanInput<'a>, cluster: &str, declared: &str) -> Vec<&'a str> {
    let version = |(has, wanted): (&'a str, &str)| {
        let (has, wanted) = (version_of(has)?, version_numbers(version_of(wanted)?));
        let is_older = wanted == version_numbers(declared) && version_numbers(has) < wanted;
        is_older.then_some(has)
    };
    images(input, cluster).filter_map(version).collect()
}

/// The image each of a cluster's members runs and the one it is to run; not of those that nobody can end on their machine,
/// and that take part in nothing.
pub fn images<'a>(
    input: &PlanInput<'a>,
    cluster: &str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let desired = input.desired;
    let pods = ownership::pods_of_cluster(input, cluster).filter(|(_, pod)| {
        !pod.is_leaving() && machines::machine_state(input, pod) == MachineState::Runs
    });
    pods.filter_map(|(key, pod)| {
        let set = &desired.objects.get(&key.set_of_pod()?)?.manifest;
        let member = at(set, "/spec/template/spec/containers/0")?;
        let mut containers = at(&pod.value, "/spec/containers")?.as_array()?.iter();
        let same = containers.find(|one| one["name"] == member["name"])?;
        Some((same["image"].as_str()?, member["image"].as_str()?))
    })
}

/// The newest version that a member of a cluster has started with: what it stores may be written by that one.
pub fn newest_started<'a>(input: &PlanInput<'a>, cluster: &str) -> Option<&'a str> {
    let has_run = |status: &Value| {
        let has = |place: &str| at(status, place).is_some();
        has("/state/running") || has("/state/terminated") || has("/lastState/terminated")
    };
    let started = |pod: &'a LiveObject| {
        let name = at(&pod.value, "/spec/containers/0/name")?;
        let mut all = at(&pod.value, "/status/containerStatuses")?.as_array()?.iter();
        let ran = all.any(|status| status["name"] == *name && has_run(status));
        version_of(pod.text("/spec/containers/0/image")?).filter(|_| ran)
    };
    let pods = ownership::pods_of_cluster(input, cluster);
    pods.filter_map(|(_, pod)| started(pod)).max_by_key(|version| version_numbers(version))
}

/// The version in an image's tag, if it looks like one.
fn version_of(image: &str) -> Option<&str> {
    let named = image.split('@').next()?;
    let (_, tag) = named.rsplit_once(':')?;
    let tag = tag.strip_prefix('v').unwrap_or(tag);
    (version_numbers(tag).len() >= VERSION_PARTS).then_some(tag)
}
