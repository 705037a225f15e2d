//! Reads the replication metrics of every cluster, for a plan or for `status`.

use std::time::Duration;

use db_engine::replication::Streams;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::replication::holders;
use tsinfra_model::observed::{Observed, ReadScope};
use tsinfra_model::world::{ReadError, World, pause};

use crate::desired::Desired;

/// The pause between two reads of the replication metrics, to distinguish a stalled sender from one
/// that is assembling a batch.
const CONFIRMATION: Duration = Duration::from_secs(2);

/// Adds replication metrics to `observed`. If a sender has a backlog but no batch in flight, reads
/// them again to detect a stall.
pub async fn read(
    world: &dyn World,
    desired: &Desired,
    observed: &mut Observed,
) -> Result<(), ReadError> {
    let mut scope = ReadScope::default();
    for (name, cluster) in &desired.clusters {
        if let Some(topology) =
            observed.topology(name).filter(|topology| !topology.data_groups.is_empty())
        {
            let groups = topology.data_groups.keys().copied();
            scope.add_metrics(&cluster.database, holders(&cluster.database, topology, groups));
        }
    }
    if scope.metrics.is_empty() {
        return Ok(());
    }
    let mut metrics = world.observe(&scope).await?.metrics;
    let streams = metrics.values().flatten().flat_map(Streams::values);
    if streams.into_iter().any(|stream| stream.is_idle_with_backlog()) {
        pause(world, CONFIRMATION).await;
        let first = std::mem::replace(&mut metrics, world.observe(&scope).await?.metrics);
        let before = |pod: &ObjectKey, key| first.get(pod)?.as_ref().ok()?.get(key).copied();
        for (pod, streams) in &mut metrics {
            for (key, stream) in streams.iter_mut().flatten() {
                stream.is_stalled = stream.is_idle_with_backlog()
                    && before(pod, key).is_some_and(|earlier| {
                        earlier.is_idle_with_backlog() && earlier.copied == stream.copied
                    });
            }
        }
    }
    observed.metrics = metrics;
    Ok(())
}
