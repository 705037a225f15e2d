//! Applies infrastructure faults and outside interference to the simulated cluster.

use std::time::Duration;

use serde_json::json;
use tsinfra_model::inventory::Inventory;
use tsinfra_model::k8s::object::{Kind, LABEL_STACK, ObjectKey};
use tsinfra_model::lock::StackLock;

use crate::rehearsal::faults::fault::Fault;
use crate::sandbox::values::label;
use crate::sandbox::{DatabaseFault, SimCluster};

/// The duration of a temporary fault: longer than a member's startup, shorter than a step's
/// timeout.
const FAULT_DURATION: Duration = Duration::from_secs(40);

pub(crate) struct FaultInjection<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) stack: &'a str,
    /// Selects the pod, node or StatefulSet that the fault hits: an index, modulo the number of
    /// candidates.
    pub(crate) pick: usize,
}

impl FaultInjection<'_> {
    /// Injects a fault. For `ServiceReplaced`, returns the deleted Service's key; the caller
    /// creates the replacement.
    pub(crate) fn inject(&self, cluster: &mut SimCluster, fault: Fault) -> Option<ObjectKey> {
        match fault {
            Fault::StorageStalls => cluster.stall_storage(FAULT_DURATION),
            Fault::LockDeleted => cluster.delete(&StackLock::key(self.namespace, self.stack)),
            Fault::RecordDeleted => cluster.delete(&Inventory::key(self.namespace, self.stack)),
            Fault::NodeLost => {
                let nodes = cluster.keys_of(Kind::Node);
                cluster.fail_node(&nodes[self.pick % nodes.len()].name, FAULT_DURATION);
            }
            Fault::ZoneLost => {
                let zones: Vec<String> = cluster.zones().into_keys().collect();
                cluster.fail_zone(&zones[self.pick.checked_rem(zones.len())?], FAULT_DURATION);
            }
            Fault::AnotherDatabase => self.reset_databases(cluster),
            Fault::MemberCrashes => {
                cluster.crash(&self.pick_object(cluster, Kind::Pod)?, FAULT_DURATION)
            }
            Fault::PodDeleted => cluster.delete(&self.pick_object(cluster, Kind::Pod)?),
            Fault::SetDeleted => cluster.delete(&self.pick_object(cluster, Kind::StatefulSet)?),
            Fault::SetOrphaned => cluster.orphan(&self.pick_object(cluster, Kind::StatefulSet)?),
            Fault::Scaled => self.scale(cluster, "kubectl", -1),
            Fault::Autoscaled => self.scale(cluster, "autoscaler", 1),
            Fault::FieldEdited => {
                let set = self.pick_object(cluster, Kind::StatefulSet)?;
                let annotations = json!({ "tsinfra.dev/protect": "x" });
                let patch = json!({ "metadata": { "annotations": annotations } });
                let _ = cluster.edit_as("kubectl-edit", &set, &patch);
            }
            Fault::ServiceReplaced => {
                let service = self.pick_object(cluster, Kind::Service)?;
                cluster.delete(&service);
                return Some(service);
            }
            Fault::DatabaseSilent => fail_databases(cluster, DatabaseFault::Unresponsive),
            Fault::DatabaseRefuses => fail_databases(cluster, DatabaseFault::Rejecting),
            Fault::DatabaseEmpty => fail_databases(cluster, DatabaseFault::Empty),
            // The other faults hit the process or its requests.
            _ => {}
        }
        None
    }

    fn owned_objects(&self, cluster: &SimCluster, kind: Kind) -> Vec<ObjectKey> {
        cluster.keys_where(kind, |_, object| label(object, LABEL_STACK) == self.stack)
    }

    fn pick_object(&self, cluster: &SimCluster, kind: Kind) -> Option<ObjectKey> {
        let all = self.owned_objects(cluster, kind);
        (!all.is_empty()).then(|| all[self.pick % all.len()].clone())
    }

    fn scale(&self, cluster: &mut SimCluster, manager: &str, delta: i64) {
        let Some(set) = self.pick_object(cluster, Kind::StatefulSet) else { return };
        let replicas = cluster.get(&set).and_then(|set| set["spec"]["replicas"].as_i64());
        let patch = json!({ "spec": { "replicas": replicas.unwrap_or(1) + delta } });
        let _ = cluster.edit_as(manager, &set, &patch);
    }

    /// Simulates the loss of all disks: the members restart as a different database.
    fn reset_databases(&self, cluster: &mut SimCluster) {
        cluster.databases.clear();
        // The pods of an imported cluster have no labels before its takeover.
        let unlabeled = cluster
            .keys_where(Kind::Pod, |_, pod| pod["metadata"]["labels"][LABEL_STACK].is_null());
        for pod in self.owned_objects(cluster, Kind::Pod).into_iter().chain(unlabeled) {
            cluster.crash(&pod, Duration::from_secs(1));
        }
    }
}

fn fail_databases(cluster: &mut SimCluster, fault: DatabaseFault) {
    for name in cluster.databases.clone().keys() {
        cluster.fail_database(name, fault, FAULT_DURATION);
    }
}
