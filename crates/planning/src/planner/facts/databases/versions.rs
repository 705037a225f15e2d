//! The database versions that members run, and whether those versions interoperate.

use std::collections::BTreeMap;

use db_engine::cluster::version_numbers;
use db_engine::database_change::DatabaseChange;
use db_engine::drivers::driver;
use db_engine::engine::Topology;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::k8s::views::StatefulSetView;
use tsinfra_model::names;
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::Change;
use tsinfra_model::plan::impact::is_newer_image;
use tsinfra_model::stack::Cluster;

use crate::model::cluster::ClusterModel;
use crate::planner::facts::databases::certificates::is_down_after_expiry;
use crate::planner::facts::objects::nodes::{self, PodNodeState};
use crate::planner::facts::objects::ownership;
use crate::planner::input::PlanInput;

/// The minimum number of components in a version, as in `3.3.7`.
const VERSION_PARTS: usize = 3;

/// The pool name used in the ID of a step that waits for an idle database on behalf of all pools of
/// a cluster.
pub const ALL_POOLS: &str = "all";

/// Returns the release that a cluster runs after the apply: the one in `image.tag`, or else
/// `version`.
pub fn release<'a>(input: &PlanInput<'_>, cluster: &'a Cluster) -> &'a str {
    let is_own_number = input.has_consent(tag_consent(input, cluster));
    tagged_release(input, cluster).filter(|_| !is_own_number).unwrap_or(&cluster.version)
}

/// Returns the database release in `image.tag`, if it contradicts `version`. Returns `None` if the
/// image appears to use its own version numbers, because the release that the database reports
/// matches no pod's tag.
pub fn tagged_release<'a>(input: &PlanInput<'_>, cluster: &'a Cluster) -> Option<&'a str> {
    let tagged = tag_version(cluster.image.tag.as_deref()?)?;
    let is_same = |one: &str, other: &str| {
        version_numbers(one).iter().zip(version_numbers(other)).all(|(one, other)| *one == other)
    };
    let has_own_numbers = input.observed.topology(&cluster.name).is_some_and(|topology| {
        let mut tags = images(input, &cluster.name).map(|(has, _)| version_of(has)).peekable();
        tags.peek().is_some()
            && tags.all(|tag| tag.is_some_and(|tag| !is_same(tag, &topology.version)))
    });
    let differs = version_numbers(tagged) != version_numbers(&cluster.version);
    (differs && !has_own_numbers).then_some(tagged)
}

/// Returns the `--consent` address with which a user confirms that the number in `image.tag` is not
/// a database release.
pub fn tag_consent(input: &PlanInput<'_>, cluster: &Cluster) -> String {
    format!("{}.image-tag", input.stack.cluster_address(&cluster.name))
}

/// Returns a cluster's running and declared versions, if members on those two versions cannot work
/// together.
pub fn incompatible_versions<'a>(
    input: &PlanInput<'a>,
    cluster: &str,
) -> Option<(&'a str, &'a str)> {
    let declared = input.stack.clusters.get(cluster)?;
    let to = release(input, declared);
    let is_incompatible = |from: &&str| !driver(declared.engine).versions_interoperate(from, to);
    let seen = input.observed.topology(cluster);
    let running_version = seen.map(|topology| topology.version.as_str()).filter(is_incompatible);
    // During an upgrade, only the restarted members may respond, or none.
    let all_running = seen.is_some_and(Topology::all_running);
    let outdated_version = || {
        older_pod_versions(input, cluster, to)
            .into_iter()
            .find(is_incompatible)
            .filter(|_| !all_running)
    };
    running_version.or_else(outdated_version).map(|from| (from, to))
}

/// Returns the database changes that must precede a cluster's upgrade.
pub fn upgrade_preparation(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
) -> Vec<DatabaseChange> {
    let to = release(input, cluster.declared);
    let changes = cluster.topology.map(|topology| cluster.engine.upgrade_preparation(to, topology));
    changes.unwrap_or_default()
}

/// Returns whether all members of a cluster must restart at once.
pub fn needs_full_restart(input: &PlanInput<'_>, cluster: &str) -> bool {
    incompatible_versions(input, cluster).is_some() || is_down_after_expiry(input, cluster)
}

/// Returns the versions of the pods that an upgrade has not reached, if their image tags are
/// versions.
fn older_pod_versions<'a>(input: &PlanInput<'a>, cluster: &str, declared: &str) -> Vec<&'a str> {
    let version = |(has, wanted): (&'a str, &str)| {
        let (has, wanted) = (version_of(has)?, version_numbers(version_of(wanted)?));
        let is_older = wanted == version_numbers(declared) && version_numbers(has) < wanted;
        is_older.then_some(has)
    };
    images(input, cluster).filter_map(version).collect()
}

/// Returns the current and the desired image of each member. Omits terminating pods and pods
/// without a running node, which take no part in the cluster.
pub fn images<'a>(
    input: &PlanInput<'a>,
    cluster: &str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let desired = input.desired;
    let pods = ownership::pods_of_cluster(input, cluster).filter(|(_, pod)| {
        !pod.is_terminating() && nodes::node_state(input, pod) == PodNodeState::Ready
    });
    pods.filter_map(|(key, pod)| {
        let set = &desired.objects.get(&names::set_of_pod(key)?)?.manifest;
        let member = StatefulSetView(set).template().main_container()?;
        let same = pod.as_pod().containers().find(|one| one.name() == member.name())?;
        same.image().zip(member.image())
    })
}

/// True if a change gives a container of an existing StatefulSet a newer image.
pub fn upgrades(
    input: &PlanInput<'_>,
    changes: &BTreeMap<ObjectKey, Change>,
    set: &ObjectKey,
) -> bool {
    let Some((live, desired)) = input.observed.objects.get(set).zip(input.desired.objects.get(set))
    else {
        return false;
    };
    let (live, desired) = (live.as_set().template(), StatefulSetView(&desired.manifest).template());
    changes.contains_key(set)
        && desired.containers().any(|new| {
            let old =
                live.containers().find(|old| old.name() == new.name()).and_then(|old| old.image());
            old.zip(new.image()).is_some_and(|(old, new)| is_newer_image(old, new))
        })
}

/// Returns the newest version that any member of a cluster has started, and so may have written its
/// data with.
pub fn newest_started<'a>(input: &PlanInput<'a>, cluster: &str) -> Option<&'a str> {
    let started = |pod: &'a LiveObject| {
        let container = pod.as_pod().main_container()?;
        let status = pod.as_pod().statuses().find(|status| status.name() == container.name())?;
        let has_run =
            status.running().or(status.termination()).or(status.last_termination()).is_some();
        version_of(container.image()?).filter(|_| has_run)
    };
    let pods = ownership::pods_of_cluster(input, cluster);
    pods.filter_map(|(_, pod)| started(pod)).max_by_key(|version| version_numbers(version))
}

/// Returns the version in an image's tag, if there is one.
fn version_of(image: &str) -> Option<&str> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    tag_version(tag)
}

/// Returns the version at the start of a tag, such as `2.0.5` for `v2.0.5-standalone@sha256:...`.
fn tag_version(tag: &str) -> Option<&str> {
    let tag = tag.strip_prefix('v').unwrap_or(tag);
    let numbers = tag
        .split(|character: char| !character.is_ascii_digit() && character != '.')
        .next()?
        .trim_end_matches('.');
    (version_numbers(numbers).len() >= VERSION_PARTS).then_some(numbers)
}
