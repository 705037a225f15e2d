//! Postpones the rest of an upgrade while a pool grows in order to replace a lost member.
//!
//! No member can restart until the lost one is replaced, and the replacement may need one more
//! member. The user cannot revert `version` instead, because other members already run the new one.

use std::borrow::Cow;

use db_engine::cluster::version_numbers;
use tsinfra_model::diagnosis::member::MemberCondition;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::stack::{Cluster, Pool, Stack};

use super::image_version::pod_version;

/// Returns the cluster from which the pool's StatefulSet is built. It is an owned copy with the
/// previous version if the pool's upgrade is postponed.
pub(super) fn cluster_for_pool<'a>(
    stack: &Stack,
    observed: &Observed,
    cluster: &'a Cluster,
    pool: &Pool,
    set: &ObjectKey,
) -> Cow<'a, Cluster> {
    let Some((version, tag)) = previous_release(stack, observed, cluster, pool, set) else {
        return Cow::Borrowed(cluster);
    };

    let mut previous = cluster.clone();
    version.clone_into(&mut previous.version);
    previous.image.tag = Some(tag.to_owned());
    Cow::Owned(previous)
}

/// Returns the version and the image tag that the pool must keep.
fn previous_release<'a>(
    stack: &Stack,
    observed: &'a Observed,
    cluster: &Cluster,
    pool: &Pool,
    set: &ObjectKey,
) -> Option<(&'a str, &'a str)> {
    let live = observed.objects.get(set)?.as_set();
    let previous = pod_version(live.template())?;
    let is_upgraded = |pool: &String| {
        let set = observed.objects.get(&stack.stateful_set(&cluster.name, pool));
        set.and_then(|set| pod_version(set.as_set().template())) == Some(&cluster.version)
    };
    let is_behind = version_numbers(previous) < version_numbers(&cluster.version);
    if !is_behind || !cluster.pools.keys().any(is_upgraded) {
        return None;
    }

    let live_size = u32::try_from(live.replicas()?).ok()?;
    let is_lost = |ordinal: u32| {
        let member = observed.member(&cluster.name, set, ordinal);
        let is_listed = member.listed.is_some();
        member.has_lost_volumes()
            || is_listed && matches!(member.condition(), MemberCondition::NodeLost { .. })
    };
    if pool.nodes <= live_size || !(0..live_size).any(is_lost) {
        return None;
    }

    let (_, tag) = live.template().main_container()?.image()?.rsplit_once(':')?;
    Some((previous, tag))
}
