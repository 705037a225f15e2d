//! Warns if a new cluster or pool cannot do what its declaration suggests. These choices are hard
//! to change once the members hold data.

use std::collections::BTreeSet;

use db_engine::cluster::{Role, VolumeContent};
use db_engine::engine::CountKind;
use tsinfra_desired::desired::spread::constraints::selected_zone;
use tsinfra_model::plan::note::Note;
use tsinfra_model::stack::Tier;
use tsinfra_model::wording::count;

use crate::cluster_model::cluster::ClusterModel;
use crate::cluster_model::pool::PoolModel;
use crate::cluster_model::tolerance::SAFE_NODES;
use crate::planner::findings::Findings;
use crate::planner::input::PlanInput;

pub fn warn(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    // A drill copies the layout of an existing cluster.
    if input.operation.is_drill() {
        return found;
    }
    if cluster.pools.iter().all(is_new) {
        let warnings =
            [two_schema_replicas(cluster), too_few_voters(cluster), voters_in_one_zone(cluster)];
        for warning in warnings.into_iter().flatten() {
            found.note_for(cluster.sets(), warning);
        }
    }
    for pool in cluster.pools.iter().filter(|pool| is_new(pool)) {
        if let Some(warning) = volume_within_reserve(input, pool) {
            found.note_for([&pool.stateful_set], warning);
        }
    }
    found
}

fn is_new(pool: &PoolModel<'_>) -> bool {
    pool.live.is_none() && pool.members.iter().all(|member| member.pvcs.is_empty())
}

fn two_schema_replicas(cluster: &ClusterModel<'_>) -> Option<Note> {
    let key = cluster.engine.info().engine_count(CountKind::SchemaReplicas)?.key.name;
    (cluster.declared.schema_replication == 2).then(|| {
        Note::warning(format!(
            "downtime if one member of {} fails or restarts. Two schema replicas have no \
             majority without both. Set `{key} = 3` now, because the value cannot change later.",
            cluster.address
        ))
    })
}

/// `spread` promises that the cluster survives a failure, and `status` reports a broken promise.
fn too_few_voters(cluster: &ClusterModel<'_>) -> Option<Note> {
    let domain = cluster.declared.spread?.as_str();
    let pool = cluster.seed_pool()?;
    let info = cluster.engine.info();
    let voters = match info.voters_count() {
        Some(_) => cluster.declared.voters,
        None if pool.role == Role::Control => pool.replicas(),
        // All members vote.
        None => cluster.storage_pools().map(|pool| pool.replicas()).sum(),
    };

    let voters = usize::try_from(voters).ok().filter(|voters| *voters < SAFE_NODES)?;
    Some(Note::warning(format!(
        "downtime if one {domain} fails, although {} sets `spread`. With {}, a failure can \
         leave no quorum. Run at least three, or remove `spread` now: a later change of that key \
         restarts all members.",
        cluster.address,
        count(voters, info.terms.voter),
    )))
}

/// Once the cluster runs, `zone_quorum` checks where its voters really are.
fn voters_in_one_zone(cluster: &ClusterModel<'_>) -> Option<Note> {
    let pool = cluster.seed_pool()?;
    let info = cluster.engine.info();
    if pool.role != Role::Control && info.voters_count().is_none() {
        // All members vote.
        return None;
    }
    let zone = selected_zone(pool.template())?;
    let zones: BTreeSet<&str> =
        cluster.pools.iter().filter_map(|pool| selected_zone(pool.template())).collect();
    (zones.len() > 1).then(|| {
        Note::warning(format!(
            "downtime if {zone} fails, although {} has pools in {} zones. All {}s run in \
             {}. Remove the zone from that pool's node selector, and set `spread = \"zone\"`.",
            cluster.address,
            zones.len(),
            info.terms.voter,
            pool.address
        ))
    })
}

fn volume_within_reserve(input: &PlanInput<'_>, pool: &PoolModel<'_>) -> Option<Note> {
    let storage = &pool.declared.data;
    // A local volume has the size of its node's file system.
    if input.stack.storage.get(&storage.tier).is_some_and(Tier::is_local) {
        return None;
    }
    let reserve = pool.disk_reserve(VolumeContent::Data)?;
    let size = storage.size;
    (size.bytes() <= reserve.bytes(size.bytes())).then(|| {
        Note::warning(format!(
            "{} will reject every write. Its {size} volumes are no larger than the free \
             space that `{}` requires. Increase `size`, or lower that setting.",
            pool.address, reserve.setting
        ))
    })
}
