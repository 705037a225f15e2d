//! Process starts and stops in a simulated cluster: which nodes join, and which bootstrap a second
//! cluster.

use super::IotdbSim;
use super::member::{IotdbNode, MemberKind, StartParameters};

impl IotdbSim {
    /// Handles the start of a process.
    ///
    /// A process with a registered data directory rejoins under its old ID once the ConfigNodes
    /// have a quorum. The seed ConfigNode bootstraps the cluster. Any other new process needs a
    /// quorum, a running seed and an unregistered address, and crash-loops until then. A member
    /// that was removed while down crash-loops forever on its old data.
    pub fn member_up(&mut self, process: &StartParameters, now_ms: u64) {
        self.finish_due(now_ms);
        if self.exiting.contains_key(&process.address) {
            return;
        }
        if let Some((id, _)) = self
            .nodes
            .find_by_address(&process.address)
            .filter(|(_, node)| node.matches_process(process))
        {
            self.nodes.update([id], |node| {
                if !node.up {
                    (node.up, node.is_waiting, node.changed_ms) = (true, true, now_ms);
                    node.is_read_only = process.is_read_only;
                    node.version.clone_from(&process.version);
                }
                if node.data.is_empty() {
                    node.data.clone_from(&process.data);
                }
            });
            self.pending_joins.retain(|joiner| joiner.address != process.address);
        } else if let Some(second) =
            self.second_cluster.as_mut().filter(|second| second.has_process(process))
        {
            second.member_up(process, now_ms);
        } else if !self.pending_joins.contains(process) {
            self.member_down(&process.address, now_ms);
            self.pending_joins.push(process.clone());
        }
        self.admit_waiting(now_ms);
    }

    /// Lets waiting nodes join and runs queued removals, if the quorum or the seed node that they
    /// need is now available.
    pub(super) fn admit_waiting(&mut self, now_ms: u64) {
        if self.has_quorum() {
            self.nodes.update(self.nodes.waiting(), |node| {
                (node.is_waiting, node.changed_ms) = (false, now_ms)
            });
        }
        self.update_removal_targets(now_ms);
        self.run_queued_removals(now_ms);
        while let Some(at) =
            self.pending_joins.iter().position(|joiner| self.joins_second_cluster(joiner))
        {
            let process = self.pending_joins.remove(at);
            let bootstrap = &self.bootstrap;
            let second_cluster = || {
                let cluster_id = format!("{}-again", bootstrap.cluster_id);
                Box::new(Self::new(super::IotdbBootstrap { cluster_id, ..bootstrap.clone() }))
            };
            self.second_cluster.get_or_insert_with(second_cluster).member_up(&process, now_ms);
        }
        while let Some(at) = self.pending_joins.iter().position(|joiner| self.can_admit(joiner)) {
            let StartParameters { kind, address, ports, data, is_read_only, version, .. } =
                self.pending_joins.remove(at);
            self.rows.unclean_stops.remove(&address);
            let node = IotdbNode {
                kind,
                address,
                ports,
                up: true,
                is_waiting: false,
                changed_ms: now_ms,
                removal_started_ms: None,
                removal_fails_ms: None,
                data,
                is_read_only,
                version,
            };
            self.nodes.insert(self.next_id, node);
            self.next_id += 1;
        }
        self.advance_replication(now_ms);
    }

    /// Handles the exit of the process at `address`, clean or not. The member stays registered.
    pub fn member_down(&mut self, address: &str, now_ms: u64) {
        self.finish_due(now_ms);
        self.exiting.remove(address);
        self.pending_joins.retain(|joiner| joiner.address != address);
        let running =
            self.nodes.find_by_address(address).filter(|(_, node)| node.up).map(|(id, _)| id);
        self.nodes.update(running, |node| {
            (node.up, node.is_waiting, node.changed_ms) = (false, false, now_ms)
        });
        running.into_iter().for_each(|id| self.open_gaps_after_stop(id, now_ms));
        self.second_cluster.iter_mut().for_each(|second| second.member_down(address, now_ms));
        self.update_removal_targets(now_ms);
    }

    /// Returns whether this cluster has a node or a waiting process with the data directory of
    /// `process`.
    fn has_process(&self, process: &StartParameters) -> bool {
        self.pending_joins.contains(process)
            || self
                .nodes
                .values()
                .any(|node| !process.data.is_empty() && node.matches_process(process))
    }

    /// Returns the cluster of the process at `address`: `self`, or a second cluster that a wiped
    /// seed ConfigNode bootstrapped.
    pub(super) fn cluster_at(&self, address: &str) -> &Self {
        let is_running =
            |cluster: &&Self| cluster.nodes.values().any(|node| node.up && node.address == address);
        let second = self.second_cluster.as_deref().filter(|_| !is_running(&self));
        second.map(|second| second.cluster_at(address)).filter(is_running).unwrap_or(self)
    }

    fn seed<'a>(&'a self, joiner: &'a StartParameters) -> &'a str {
        if joiner.seed.is_empty() { &self.bootstrap.seed } else { &joiner.seed }
    }

    /// True if a new process ends up in a second, separate cluster. An empty ConfigNode that is its
    /// own seed always bootstraps a new cluster, and nodes that use that ConfigNode as their seed
    /// join the new cluster (recorded).
    fn joins_second_cluster(&self, joiner: &StartParameters) -> bool {
        let seed = self.seed(joiner);
        let is_new = !self.removed_data_dirs.contains(&joiner.data);
        let bootstraps = joiner.kind == MemberKind::ConfigNode && joiner.address == seed;
        let seed_in_second_cluster = self
            .second_cluster
            .as_ref()
            .is_some_and(|second| second.cluster_at(seed).nodes.find_by_address(seed).is_some());
        let seed_is_local = self.nodes.find_by_address(seed).is_some_and(|(_, node)| node.up);
        is_new && !self.nodes.is_empty() && (bootstraps || seed_in_second_cluster && !seed_is_local)
    }

    fn can_admit(&self, joiner: &StartParameters) -> bool {
        let seed = self.seed(joiner);
        if self.nodes.is_empty() {
            return joiner.kind == MemberKind::ConfigNode && joiner.address == seed;
        }
        let mut config_nodes = self.nodes.config_nodes();
        self.has_quorum()
            && config_nodes.any(|(_, node)| node.is_running() && node.address == seed)
            && self.nodes.find_by_address(&joiner.address).is_none()
            && !self.removed_data_dirs.contains(&joiner.data)
    }
}
