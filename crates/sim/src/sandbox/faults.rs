//! Fault injection: crash-looping pods, unreachable nodes, stalled storage and misbehaving
//! databases. Each fault lasts for a span of virtual time.

use std::collections::BTreeMap;
use std::time::Duration;

use db_engine::process::FollowerFault;
use tsinfra_model::k8s::object::Labels;
use tsinfra_model::k8s::object::{Kind, LABEL_ZONE, ObjectKey};

use super::cluster::{SimCluster, millis};
use super::controllers::nodes;
use super::databases;
use super::databases::SimMember;
use super::fault_state::{DatabaseFault, FaultTarget, InjectedFaults};
use super::values::has_ready_condition;
use super::values::{items_mut, node_name, uid};

impl SimCluster {
    pub(super) fn end_time_ms(&self, duration: Duration) -> u64 {
        self.clock_ms.saturating_add(millis(duration))
    }

    /// Makes a pod's containers crash now, and on every start during `duration`.
    pub fn crash(&mut self, pod: &ObjectKey, duration: Duration) {
        let until = self.end_time_ms(duration);
        self.faults.crashing.insert(pod.clone(), until);
        self.kill_pod(pod);
    }

    /// Stops a pod's process gracefully, so that its container restarts.
    pub fn restart_process(&mut self, pod: &ObjectKey) {
        let Some(live) = self.get_shared(pod) else { return };
        nodes::restart_in_place(self, pod, uid(&live.value)).expect("the pod has this UID");
    }

    /// Kills a pod's containers as the kernel does when they exceed their memory limit. They fail to
    /// start during `duration`.
    pub fn exhaust_memory(&mut self, pod: &ObjectKey, duration: Duration) {
        self.crash(pod, duration);
        self.modify("kubelet", pod, |pod| {
            for container in items_mut(pod, "/status/containerStatuses") {
                container["lastState"]["terminated"]["reason"] = "OOMKilled".into();
                container["restartCount"] =
                    (container["restartCount"].as_i64().unwrap_or(0) + 1).into();
            }
        });
    }

    pub(crate) fn has_ready_pod(&self) -> bool {
        self.of_kind(Kind::Pod).any(|(_, pod)| has_ready_condition(pod))
    }

    /// Restores the databases from an earlier snapshot, and restarts their members.
    pub(crate) fn restore_databases(&mut self, backup: &Self) {
        self.databases.clone_from(&backup.databases);
        for (key, pod) in backup.of_kind(Kind::Pod) {
            // The snapshot lists the process as running, and a pod without a node never restarts.
            if self.get(key).is_none_or(|pod| pod["spec"]["nodeName"].is_null()) {
                databases::notify_exited(self, key, pod);
                databases::notify_dns_removed(self, key, pod);
            }
        }
        for pod in self.keys_of(Kind::Pod) {
            self.crash(&pod, Duration::from_secs(1));
        }
    }

    /// Makes a member's process stop responding while its container keeps running. Only a restart
    /// ends the fault.
    pub fn hang(&mut self, pod: &ObjectKey) {
        let Some(live) = self.get_shared(pod).filter(|live| has_ready_condition(&live.value))
        else {
            return;
        };
        databases::notify_killed(self, pod, &live.value);
        databases::notify_exited(self, pod, &live.value);
        nodes::fail_readiness(self, pod);
    }

    /// Deletes an object at once, as removing its finalizers does.
    pub fn force_delete(&mut self, object: &ObjectKey) {
        self.remove(object);
    }

    /// Disconnects a member from its peers, while its pod stays Ready. Only a restart ends the fault.
    pub fn isolate(&mut self, pod: &ObjectKey) {
        if let Some(live) = self.get_shared(pod) {
            databases::notify_exited(self, pod, &live.value);
        }
    }

    /// Makes a member's replicas miss some rows, although no lag and no unclean stop shows it.
    pub fn lose_batch(&mut self, pod: &ObjectKey) {
        let of_pod = self.get(pod).and_then(|live| SimMember::of(pod, live));
        if let Some(database) = of_pod.and_then(|member| self.databases.get_mut(&member.database)) {
            database.lose_batch(&pod.name);
        }
    }

    /// Keeps the Raft followers on a member behind their leaders.
    pub fn hold_back_followers(&mut self, pod: &ObjectKey, fault: FollowerFault) {
        if let Some(member) = self.get(pod).and_then(|live| SimMember::of(pod, live))
            && let Some(database) = self.databases.get_mut(&member.database)
        {
            database.hold_back_followers(&member.address, fault);
        }
    }

    pub fn add_node(&mut self, name: &str, labels: &Labels) {
        nodes::add_node(self, name, labels);
    }

    /// Makes a node unreachable for `duration`, and stops its pods.
    pub fn fail_node(&mut self, node: &str, duration: Duration) {
        let until = self.end_time_ms(duration);
        self.faults.unreachable_nodes.insert(node.to_owned(), until);
        nodes::set_node_ready(self, node, false);
        for pod in self.keys_where(Kind::Pod, |_, pod| node_name(pod) == node) {
            self.kill_pod(&pod);
        }
    }

    /// Returns the names of the nodes in each zone. Nodes without a zone label are left out.
    pub fn zones(&self) -> BTreeMap<String, Vec<String>> {
        let mut zones: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (key, node) in self.of_kind(Kind::Node) {
            if let Some(zone) = node["metadata"]["labels"][LABEL_ZONE].as_str() {
                zones.entry(zone.to_owned()).or_default().push(key.name.clone());
            }
        }
        zones
    }

    /// Makes every node of a zone unreachable for `duration`.
    pub fn fail_zone(&mut self, zone: &str, duration: Duration) {
        for node in self.zones().remove(zone).unwrap_or_default() {
            self.fail_node(&node, duration);
        }
    }

    pub fn stall_storage(&mut self, duration: Duration) {
        self.faults.storage_stalls = self.end_time_ms(duration);
    }

    /// Blocks a volume's deletion for `duration`. `message` is the driver's error message, if any.
    pub fn block_volume_deletion(
        &mut self,
        volume: &ObjectKey,
        message: Option<&str>,
        duration: Duration,
    ) {
        let until = self.end_time_ms(duration);
        self.faults.undeletable.insert(volume.clone(), (message.map(str::to_owned), until));
    }

    /// Injects a fault into a database (`namespace/cluster`) for `duration`.
    pub fn fail_database(&mut self, database: &str, fault: DatabaseFault, duration: Duration) {
        let until = self.end_time_ms(duration);
        self.faults.databases.insert(database.to_owned(), (fault, until));
        self.revision += 1;
    }

    /// Returns the active faults, with remaining durations instead of end times.
    pub fn remaining_faults(&self) -> InjectedFaults {
        let shorten = |until: &mut u64| {
            *until = until.saturating_sub(self.clock_ms);
            *until > 0
        };
        let mut faults = self.faults.clone();
        let InjectedFaults { crashing, unreachable_nodes, storage_stalls, undeletable, databases } =
            &mut faults;
        crashing.retain(|_, until| shorten(until));
        undeletable.retain(|_, (_, until)| shorten(until));
        databases.retain(|_, (_, until)| shorten(until));
        // Keep expired outages, because those nodes have yet to be marked Ready.
        for until in unreachable_nodes.values_mut().chain([storage_stalls]) {
            shorten(until);
        }
        faults
    }

    pub(super) fn clear_fault(&mut self, target: &FaultTarget) {
        match target {
            FaultTarget::Node(node) => {
                self.faults.unreachable_nodes.entry(node.clone()).and_modify(|until| *until = 0);
                nodes::recover_nodes(self, self.clock_ms);
            }
            FaultTarget::Zone(zone) => {
                for node in self.zones().remove(zone).unwrap_or_default() {
                    self.clear_fault(&FaultTarget::Node(node));
                }
            }
            FaultTarget::Member(pod) => {
                self.faults.crashing.remove(pod);
            }
            FaultTarget::Database(database) => {
                self.faults.databases.remove(database);
            }
            FaultTarget::Repository => self.backups.is_unreachable = false,
            FaultTarget::RepositoryData => self.backups.is_corrupt = false,
        }
        self.idle_tracker.wake_all();
        self.revision += 1;
    }

    pub fn clear_faults(&mut self) {
        nodes::recover_nodes(self, u64::MAX);
        self.faults = InjectedFaults::default();
        (self.backups.is_unreachable, self.backups.is_corrupt) = (false, false);
        self.idle_tracker.wake_all();
        self.revision += 1;
    }

    fn kill_pod(&mut self, pod: &ObjectKey) {
        let Some(live) = self.get_shared(pod) else { return };
        if nodes::crash_containers(self, pod) {
            databases::notify_killed(self, pod, &live.value);
            databases::notify_exited(self, pod, &live.value);
        }
    }
}
