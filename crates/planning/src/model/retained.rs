//! Finds the released volumes that still hold the data of members whose PVCs were deleted.

use tsinfra_model::diagnosis::member::may_hold_data;
use tsinfra_model::diagnosis::pod_state::PodState;
use tsinfra_model::diagnosis::volume::VolumeCondition;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::observed::Observed;
use tsinfra_model::plan::Connection;
use tsinfra_model::plan::fix::{Fix, KubectlCall};

use super::cluster::ClusterModel;

pub struct RetainedVolume {
    pub pod: ObjectKey,
    /// The new, empty PVC.
    pub claim: ObjectKey,
    pub volume: ObjectKey,
    /// True if a second database runs on the new volume, and clients may have written to it.
    is_other_database: bool,
}

impl RetainedVolume {
    /// Omits the members that work with their new volumes.
    pub fn find(observed: &Observed, cluster: &ClusterModel<'_>) -> Vec<Self> {
        let mut found = Vec::new();
        let ids = cluster.topology.zip(observed.stored_cluster_id(cluster.name));
        let is_other_database = ids.is_some_and(|(topology, known)| topology.cluster_id != known);
        for member in cluster.members().filter(|member| {
            (!member.is_healthy() || is_other_database) && member.has_replaced_volumes()
        }) {
            // An empty KaiwuDB member becomes ready only by joining as a new node, which then gets
            // data.
            let may_have_joined =
                cluster.topology.is_some() || member.pod_state() != Some(PodState::Starting);
            if cluster.engine.info().rebalances_automatically && may_have_joined {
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
                        is_other_database,
                    });
                }
            }
        }
        found
    }

    /// Returns the steps that start the member on its old volume again.
    pub fn fixes(&self) -> [Fix; 3] {
        [
            KubectlCall::Rebind(self.volume.clone()).into(),
            Fix::delete(&self.claim),
            Fix::delete(&self.pod),
        ]
    }

    pub fn describe(&self, connection: &Connection) -> String {
        let namespace = self.pod.namespace.as_deref().unwrap_or_default();
        let [rebind, claim, pod] = self.fixes().map(|fix| fix.render(connection, namespace));
        let warning = if self.is_other_database {
            "Warning: data loss of the rows written to the new volume, which have no other copy. "
        } else {
            ""
        };
        format!(
            "The released {} still holds the data of {}. To start the member on that volume \
             again, run `{rebind}`. {warning}Then delete its new PVC and its pod: `{claim} \
             --wait=false` and `{pod}`.",
            self.volume, self.pod.name
        )
    }
}
