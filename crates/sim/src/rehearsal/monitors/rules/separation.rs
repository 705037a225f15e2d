//! Rule 16: no statement brings the replicas of a region group onto fewer nodes or zones, or a
//! majority of them into one, without consent.
//!
//! The monitor compares the holders of each group before and after the work that a statement
//! starts. So it also covers the targets that a database chooses itself. It shares no placement
//! code with the planner.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::{Topology, host};
use db_engine::placement::separation_loss::FailureDomain;
use tsinfra_model::k8s::object::{Kind, LABEL_ZONE, ObjectKey};
use tsinfra_model::observed::{DatabaseScope, DatabaseView};
use tsinfra_model::stack::Stack;
use tsinfra_planning::planner::rules::databases::colocation::consent_address;

use super::state::{PlacementWatch, SafetyMonitor, SeparationMonitor};
use crate::sandbox::values::{label, node_name};
use crate::sandbox::{SimCluster, databases};

impl SeparationMonitor {
    /// Creates the monitor for replica placement. `original_name` returns the name that a cluster
    /// was created with.
    pub(super) fn new(
        stack: &Stack,
        original_name: impl Fn(&tsinfra_model::stack::Cluster) -> String,
    ) -> Self {
        let consents = stack.clusters.values().flat_map(|cluster| {
            FailureDomain::ALL.map(|domain| {
                (consent_address(stack, &cluster.name, domain), (original_name(cluster), domain))
            })
        });
        Self { consents: consents.collect(), ..Self::default() }
    }
}

impl SafetyMonitor {
    /// Stops reporting replicas that share a node or zone, for the clusters that these `--consent`
    /// values name.
    pub fn allow_colocation(&mut self, consents: &[String]) {
        let SeparationMonitor { consents: known, allowed, .. } = &mut self.separation;
        allowed.extend(consents.iter().filter_map(|consent| known.get(consent)).cloned());
    }

    /// Records which members hold each region group before a statement runs, and checks the moves
    /// of earlier statements.
    pub(super) fn before_statement(&mut self, cluster: &SimCluster, database: &DatabaseScope) {
        let watch = self.separation.pending.entry(database.cluster.clone());
        watch.or_insert_with(|| PlacementWatch {
            database: database.clone(),
            holders: BTreeMap::new(),
            locations: BTreeMap::new(),
            rescheduled: BTreeSet::new(),
        });
        self.check_separation(cluster, &database.cluster);
    }

    /// Checks the replica placement of each cluster that has finished executing its statements.
    pub(super) fn check_idle_clusters(&mut self, cluster: &SimCluster) {
        let is_done = |watch: &&PlacementWatch| {
            let simulated = cluster.database(&watch.database.namespace, &watch.database.cluster);
            watch.holders.is_empty()
                || simulated.is_none_or(|database| !database.has_pending_work())
        };
        let done = self.separation.pending.values().filter(is_done);
        let done: Vec<(String, bool)> =
            done.map(|watch| (watch.database.cluster.clone(), watch.holders.is_empty())).collect();
        for (name, is_empty) in done {
            if is_empty || self.check_separation(cluster, &name) {
                self.separation.pending.remove(&name);
            }
        }
    }

    /// Reports region groups that are now more exposed to a node or zone failure. True if the
    /// database responded and is idle.
    fn check_separation(&mut self, cluster: &SimCluster, name: &str) -> bool {
        let Some(watch) = self.separation.pending.get_mut(name) else { return true };
        let Some(topology) = topology(cluster, &watch.database) else { return false };
        watch.locate(cluster, &topology, self.ignores_member_counts);
        for (group, after) in &topology.groups {
            let Some(before) = watch.holders.insert(*group, after.clone()) else { continue };
            // A different number of replicas is what the stack asked for.
            if before == *after || before.len() != after.len() {
                continue;
            }
            for (at, (domain, word)) in
                FailureDomain::ALL.into_iter().zip(["node", "zone"]).enumerate()
            {
                let is_allowed = self.separation.allowed.contains(&(name.to_owned(), domain));
                if !is_allowed && watch.is_more_exposed(at, &before, after) {
                    let message = format!(
                        "group {group} of {name} is more vulnerable to the failure of one {word}"
                    );
                    self.violations.insert(format!("rule 16: {message} after a move"));
                }
            }
        }
        topology.busy_reason().is_none()
    }
}

impl PlacementWatch {
    fn locate(&mut self, cluster: &SimCluster, topology: &Topology, is_autoscaled: bool) {
        let is_first = self.locations.is_empty();
        for address in topology.members.keys() {
            let pod = ObjectKey::namespaced(Kind::Pod, &self.database.namespace, host(address));
            let node = cluster.get(&pod).map_or("", node_name);
            let live = cluster.node(node);
            let zone = live.map(|node| label(node, LABEL_ZONE));
            let found = [live.map(|_| node), zone].map(|name| name.map(str::to_owned));
            let is_added = is_autoscaled && !is_first && !self.locations.contains_key(address);
            let first = self.locations.entry(address.clone()).or_insert_with(|| found.clone());
            if is_added || live.is_some() && *first != found {
                self.rescheduled.insert(address.clone());
            }
        }
    }

    /// True if a move leaves a region group on fewer nodes (or zones), or if the failure of one
    /// node (or zone) would now break the group's majority but did not before.
    fn is_more_exposed(
        &self,
        at: usize,
        before: &BTreeSet<String>,
        after: &BTreeSet<String>,
    ) -> bool {
        let named = self.locations.values().filter_map(|location| location[at].as_deref());
        let named: BTreeSet<&str> = named.filter(|name| !name.is_empty()).collect();
        if named.len() < 2 || before.union(after).any(|address| self.rescheduled.contains(address))
        {
            return false;
        }
        let exposure = |holders: &BTreeSet<String>| {
            let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
            for address in holders {
                // A member whose node is gone counts as a domain of its own.
                let domain =
                    self.locations.get(address).and_then(|location| location[at].as_deref());
                *counts.entry(domain.unwrap_or(address)).or_default() += 1;
            }
            (counts.len(), counts.values().any(|count| 2 * count >= holders.len()))
        };
        let ((domains, was_exposed), (domains_after, is_exposed)) =
            (exposure(before), exposure(after));
        domains_after < domains || is_exposed && !was_exposed
    }
}

fn topology(cluster: &SimCluster, database: &DatabaseScope) -> Option<Topology> {
    match databases::view(cluster, database) {
        DatabaseView::Available(topology) => Some(topology),
        DatabaseView::Absent | DatabaseView::Unreachable { .. } => None,
    }
}
