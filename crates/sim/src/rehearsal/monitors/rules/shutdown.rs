//! The rules for stopping and starting a whole cluster, which replace rules 2 to 6 while the
//! cluster is marked as stopped.

use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_STOPPED, ObjectKey};

use super::state::SafetyMonitor;
use crate::rehearsal::monitors::queries::{domain, pods_of, replicas};
use crate::sandbox::SimCluster;
use crate::sandbox::values::{is_ready, label, node_name};

impl SafetyMonitor {
    /// Checks the scaling of a StatefulSet that is marked as stopped. Returns false if the scaling
    /// is not a stop or a start, so that the rules for a scale-in apply.
    pub(super) fn check_shutdown(
        &mut self,
        known: &SimCluster,
        set: &ObjectKey,
        live: &Value,
        to: u64,
    ) -> bool {
        let (name, recorded) =
            (label(live, LABEL_CLUSTER), label(live, LABEL_STOPPED).parse::<u64>());
        let from = replicas(live);
        let is_stop = to == 0 && recorded == Ok(from);
        let is_start = from == 0 && recorded == Ok(to);
        if !is_stop && !is_start {
            return false;
        }
        let peers = self.sets_of(known, set, name).into_iter();
        let mut peers = peers.filter(|(_, peer)| domain(peer) != domain(live));
        let is_reachable = |pod: &Value| known.node(node_name(pod)).is_some_and(is_ready);
        let violation = match (is_stop, domain(live) == "control") {
            (true, true) => peers
                .any(|(key, peer)| replicas(peer) > 0 || pods_of(known, key).any(is_reachable))
                .then_some("stops before the storage members that depend on it"),
            (false, false) => peers
                .any(|(_, peer)| replicas(peer) == 0)
                .then_some("starts before the control members"),
            _ => None,
        };
        if let Some(violation) = violation {
            self.report(format!("order: {set} {violation}"));
        }
        true
    }

    /// Exempts the clusters that are marked as stopped from the quorum rules, until all their
    /// members are ready again.
    pub(super) fn exempt_stopped_clusters(&mut self, cluster: &SimCluster) {
        let sets = cluster.of_kind(Kind::StatefulSet).map(|(_, set)| set);
        let marked = sets.filter(|set| self.is_ours(set) && !label(set, LABEL_STOPPED).is_empty());
        for name in marked.map(|set| label(set, LABEL_CLUSTER)).collect::<Vec<&str>>() {
            self.full_size.retain(|group, _| group.cluster != name);
            self.bootstrapped.insert(name.to_owned());
        }
    }
}
