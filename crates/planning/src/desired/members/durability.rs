//! Chooses the replication mode if the stack omits `durability`: synchronous for a new cluster, unchanged for an existing one.

use db_engine::cluster::{Durability, Role};
use tsinfra_model::k8s::object::{LABEL_DOMAIN, LABEL_STACK, ObjectKey};
use tsinfra_model::observed::{Observed, replication};
use tsinfra_model::stack::{Cluster, Stack};

/// Returns whether a pool replicates synchronously or asynchronously: as the stack sets, or else as the pool or the cluster's
/// other pools do now. `None` if the stack sets no mode and no existing pod template configures one.
pub(in crate::desired) fn for_pool(
    stack: &Stack,
    observed: &Observed,
    cluster: &Cluster,
    set: &ObjectKey,
) -> Option<Durability> {
    let inherited = || {
        let own = observed.objects.get(set).map(|live| &live.value["spec"]["template"]);
        let orphan = || observed.pods_of(set).next().map(|(_, pod)| &*pod.value);
        let sibling = || {
            let sets = observed
                .sets_of(&cluster.name)
                .filter(|(_, it)| it.label(LABEL_STACK) == Some(&stack.name));
            let mut templates = sets.map(|(_, live)| &live.value["spec"]["template"]);
            templates.find(|it| it["metadata"]["labels"][LABEL_DOMAIN] != Role::Control.as_str())
        };
        replication::durability(cluster.engine, own.or_else(orphan).or_else(sibling)?)
    };
    cluster.durability.or_else(inherited)
}
