//! Finds the released volumes that still hold the data of members whose PVCs were deleted.

use tsinfra_model::diagnosis::member::may_hold_data;
use tsinfra_model::diagnosis::pod_state::PodState;
use tsinfra_model::diagnosis::volume::VolumeCondition;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::Connection;
use tsinfra_model::plan::fix::{Fix, KubectlCall};

use super::cluster::ClusterModel;
use super::member::MemberModel;

pub struct RetainedVolume {
    pub pod: ObjectKey,
    /// The new, empty PVC.
    pub claim: ObjectKey,
    pub volume: ObjectKey,
    new_volume: NewVolume,
}

/// What the member's new PVC holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewVolume {
    /// The PVC binds the old volume as soon as that is available.
    Unbound,
    Empty,
    /// A second database runs on the volume, and clients may have written to it.
    OtherDatabase,
}

impl RetainedVolume {
    /// Omits the members that work with their new volumes.
    pub fn find(observed: &Observed, cluster: &ClusterModel<'_>) -> Vec<Self> {
        let mut found = Vec::new();
        let ids = cluster.topology.zip(observed.stored_cluster_id(cluster.name));
        let is_other_database = ids.is_some_and(|(topology, known)| topology.cluster_id != known);
        for member in cluster.members().filter(|member| !member.is_healthy() || is_other_database) {
            let new_volume = if member.has_replaced_volumes() {
                if is_other_database { NewVolume::OtherDatabase } else { NewVolume::Empty }
            } else if awaits_volumes(observed, member) {
                NewVolume::Unbound
            } else {
                continue;
            };
            // An empty KaiwuDB member becomes ready only by joining as a new node, which then gets
            // data.
            let may_have_joined =
                cluster.topology.is_some() || member.pod_state() != Some(PodState::Starting);
            if cluster.engine.info().rebalances_automatically
                && may_have_joined
                && new_volume != NewVolume::Unbound
            {
                continue;
            }
            for storage in &member.storage {
                let released = observed.objects.volumes_for(&storage.key).filter(|(key, live)| {
                    may_hold_data(observed, &storage.key, live)
                        && matches!(
                            VolumeCondition::new(observed, key, live),
                            VolumeCondition::ReleasedWithData
                        )
                });
                // An older volume belongs to a member that was replaced before.
                if let Some((volume, _)) =
                    released.max_by_key(|(_, live)| live.metadata().created_at())
                {
                    found.push(Self {
                        pod: member.key.clone(),
                        claim: storage.key.clone(),
                        volume: volume.clone(),
                        new_volume,
                    });
                }
            }
        }
        found
    }

    /// Returns the steps that start the member on its old volume again.
    pub fn fixes(&self) -> Vec<Fix> {
        let mut fixes = vec![KubectlCall::Rebind(self.volume.clone()).into()];
        if self.new_volume != NewVolume::Unbound {
            fixes.extend([&self.claim, &self.pod].map(Fix::delete));
        }
        fixes
    }

    pub fn describe(&self, connection: &Connection) -> String {
        let namespace = self.pod.namespace.as_deref().unwrap_or_default();
        let commands =
            Vec::from_iter(self.fixes().iter().map(|fix| fix.render(connection, namespace)));
        let rebind = format!(
            "The released {} still holds the data of {}. To start the member on that volume \
             again, run `{}`.",
            self.volume, self.pod.name, commands[0]
        );
        let [_, claim, pod] = commands.as_slice() else { return rebind };
        let warning = if self.new_volume == NewVolume::OtherDatabase {
            "Warning: data loss of the rows written to the new volume, which have no other copy. "
        } else {
            ""
        };
        format!(
            "{rebind} {warning}Then delete its new PVC and its pod: `{claim} --wait=false` and `{pod}`."
        )
    }
}

/// True if all PVCs of a member that the database may expect were re-created, and none has a
/// volume.
fn awaits_volumes(observed: &Observed, member: &MemberModel<'_>) -> bool {
    let Some(state) = &observed.inventory else { return false };
    let is_removed = member.has_topology && member.entry.is_none();
    !is_removed
        && !member.claims.is_empty()
        && member.claims.iter().all(|(key, claim)| {
            claim.as_claim().volume_name().is_none()
                && state.items.get(*key).is_some_and(|item| item.is_recreated_as(claim.uid()))
        })
}
