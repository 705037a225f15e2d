//! Safety rule 8: the PVCs and the volumes of a `retain` tier remain.

use std::collections::BTreeSet;

use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_TIER};

use super::data_location;
use super::state::SafetyMonitor;
use crate::sandbox::SimCluster;
use crate::sandbox::values::{label, text, uid};

impl SafetyMonitor {
    /// Rule 8: PVCs in a `retain` tier are not deleted. A removed member's PVC may be deleted, but
    /// its volume must remain.
    pub(super) fn check_retained_claims(&mut self, cluster: &SimCluster) {
        let mut deleted = BTreeSet::new();
        for (claim, (claim_uid, volume)) in &self.retained_claims {
            if cluster.get(claim).map(uid) == Some(claim_uid.as_str()) {
                continue;
            }
            let stays = volume.is_empty() || cluster.volume(volume).is_some();
            if stays && self.deletable_claims.contains(claim) {
                deleted.insert(claim.clone());
            } else {
                self.violations.insert(format!(
                    "rule 8: {claim} was deleted although its tier sets `reclaim = \"retain\"`"
                ));
            }
        }
        self.retained_claims.retain(|claim, _| !deleted.contains(claim));
        for (key, claim) in cluster.of_kind(Kind::PersistentVolumeClaim) {
            let is_retained = self.retained_tiers.contains(label(claim, LABEL_TIER))
                && !self.discarded_clusters.contains(label(claim, LABEL_CLUSTER));
            if !self.is_ours(claim) || !is_retained {
                continue;
            }
            let claim_uid = uid(claim).to_owned();
            let name = text(claim, "/spec/volumeName");
            let kept =
                self.retained_claims.entry(key.clone()).or_insert((claim_uid, String::new()));
            name.clone_into(&mut kept.1);
            if !name.is_empty()
                && cluster.volume(name).is_none()
                && !data_location::has_directory(cluster, &self.names, key, claim)
            {
                self.violations
                    .insert(format!("rule 8: {key} lost a volume that must be retained"));
            }
        }
    }
}
