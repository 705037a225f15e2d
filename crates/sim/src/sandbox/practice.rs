//! The failures that `tsinfra sandbox` injects, so that users can practice the on-call procedures.

use std::collections::BTreeSet;
use std::time::Duration;

use tsinfra_model::k8s::object::{Kind, LABEL_ZONE, Labels, ObjectKey, text_map};
use tsinfra_model::lock::{StackLock, next_epoch};
use tsinfra_model::stack::nearest::nearest;
use tsinfra_model::wording::summarize_names;

use super::cluster::SimCluster;
use super::controllers::nodes::add_node;
use super::fault_state::{DatabaseFault, FaultTarget};

/// The duration of a failure that is not ended explicitly: longer than any sandbox session.
const INDEFINITELY: Duration = Duration::from_secs(3650 * 24 * 3600);

/// The time to advance after a change, so that Kubernetes and the database detect it.
const DETECTION_TIME: Duration = Duration::from_secs(600);

#[derive(Debug, thiserror::Error)]
pub enum FaultTargetError {
    #[error("the sandbox has no node, zone, pod or cluster `{name}`; {hint}")]
    Unknown { name: String, hint: String },
    #[error("`{name}` exists in several namespaces; specify one of {candidates}")]
    Ambiguous { name: String, candidates: String },
}

impl SimCluster {
    /// Finds the node, zone, pod, database cluster (`cluster.NAME`) or repository fault that `name`
    /// refers to.
    pub fn find_fault_target(&self, name: &str) -> Result<FaultTarget, FaultTargetError> {
        match name {
            "repository" => return Ok(FaultTarget::Repository),
            "repository-data" => return Ok(FaultTarget::RepositoryData),
            _ => {}
        }
        let deleted =
            self.deleted_nodes.keys().map(|name| ObjectKey::cluster_scoped(Kind::Node, name));
        let nodes = self.keys_of(Kind::Node).into_iter().chain(deleted);
        let nodes =
            nodes.map(|key| ([key.name.clone(), key.to_string()], FaultTarget::Node(key.name)));
        let emptied = self.deleted_nodes.values().filter_map(|labels| labels.get(LABEL_ZONE));
        let zones =
            BTreeSet::from_iter(self.zones().into_keys().chain(emptied.cloned())).into_iter();
        let zones =
            zones.map(|zone| ([zone.clone(), format!("Zone/{zone}")], FaultTarget::Zone(zone)));
        let pods = self.keys_of(Kind::Pod).into_iter();
        let pods = pods.map(|key| ([key.name.clone(), key.to_string()], FaultTarget::Member(key)));
        let databases = self.databases.keys().map(|full| {
            let short = full.split_once('/').map_or("", |(_, cluster)| cluster);
            ([format!("cluster.{short}"), full.clone()], FaultTarget::Database(full.clone()))
        });
        let all: Vec<([String; 2], FaultTarget)> =
            nodes.chain(zones).chain(pods).chain(databases).collect();
        let given = name.strip_prefix("pod/").or(name.strip_prefix("node/")).unwrap_or(name);
        let is_given =
            |known: &String| known == given || known.strip_prefix("cluster.") == Some(given);
        let named: Vec<_> = all.iter().filter(|(names, _)| names.iter().any(is_given)).collect();
        match named.as_slice() {
            [(_, target)] => Ok(target.clone()),
            [] => {
                let names: Vec<&str> = all.iter().map(|([short, _], _)| short.as_str()).collect();
                let hint = match nearest(name, names.iter().copied()) {
                    Some(near) => format!("did you mean `{near}`?"),
                    None => format!("available: {}", summarize_names(&names)),
                };
                Err(FaultTargetError::Unknown { name: name.to_owned(), hint })
            }
            several => {
                let names: Vec<&str> = several.iter().map(|([_, full], _)| full.as_str()).collect();
                let candidates = summarize_names(&names);
                Err(FaultTargetError::Ambiguous { name: name.to_owned(), candidates })
            }
        }
    }

    /// Makes `target` fail until [`Self::recover`] is called.
    pub fn fail(&mut self, target: &FaultTarget) {
        match target {
            FaultTarget::Node(node) => self.fail_node(node, INDEFINITELY),
            FaultTarget::Zone(zone) => self.fail_zone(zone, INDEFINITELY),
            FaultTarget::Member(pod) => self.crash(pod, INDEFINITELY),
            FaultTarget::Database(database) => {
                self.fail_database(database, DatabaseFault::Unresponsive, INDEFINITELY)
            }
            FaultTarget::Repository => self.backups.is_unreachable = true,
            FaultTarget::RepositoryData => self.backups.is_corrupt = true,
        }
        self.advance(DETECTION_TIME);
    }

    /// Ends the injected failure of `target`, or all failures if `target` is `None`. Returns true
    /// if a failure was active.
    pub fn recover(&mut self, target: Option<&FaultTarget>) -> bool {
        let faults = |cluster: &Self| {
            (cluster.remaining_faults(), cluster.backups.is_unreachable, cluster.backups.is_corrupt)
        };
        let before = faults(self);
        let has_added = self.replace_deleted_nodes(target);
        match target {
            Some(target) => self.clear_fault(target),
            None => self.clear_faults(),
        }
        let has_ended = has_added || faults(self) != before;
        self.advance(DETECTION_TIME);
        has_ended
    }

    /// Adds a node in place of each deleted one that `target` covers. Returns whether it added any.
    fn replace_deleted_nodes(&mut self, target: Option<&FaultTarget>) -> bool {
        let is_covered = |name: &String, labels: &mut Labels| match target {
            Some(FaultTarget::Node(node)) => node == name,
            Some(FaultTarget::Zone(zone)) => labels.get(LABEL_ZONE) == Some(zone),
            other => other.is_none(),
        };
        let covered = Vec::from_iter(self.deleted_nodes.extract_if(.., is_covered));
        covered.iter().for_each(|(name, labels)| add_node(self, name, labels));
        !covered.is_empty()
    }

    /// Cordons or uncordons a node as `kubectl` does, with the taint that the node controller adds.
    /// Returns whether it exists.
    pub fn set_cordon(&mut self, node: &str, is_cordoned: bool) -> bool {
        const TAINT: &str = "node.kubernetes.io/unschedulable";
        let key = ObjectKey::cluster_scoped(Kind::Node, node);
        let Some(live) = self.get(&key) else { return false };
        let mut taints = super::values::list(live, "/spec/taints").to_vec();
        taints.retain(|taint| taint["key"] != TAINT);
        taints.extend(
            is_cordoned.then(|| serde_json::json!({ "key": TAINT, "effect": "NoSchedule" })),
        );
        let taints = Some(taints).filter(|taints| !taints.is_empty());
        let patch = serde_json::json!({ "spec": { "unschedulable": is_cordoned.then_some(true), "taints": taints } });
        self.edit_as("kubectl-cordon", &key, &patch).is_ok()
    }

    /// Deletes an object as `kubectl delete` does. Returns whether it existed.
    pub fn delete_manually(&mut self, object: &ObjectKey) -> bool {
        let exists = self.get(object).is_some();
        if let Some(node) = self.get(object).filter(|_| object.kind == Kind::Node) {
            let labels = text_map(node["metadata"].get("labels"));
            self.deleted_nodes.insert(object.name.clone(), labels);
        }
        self.delete(object);
        self.advance(DETECTION_TIME);
        exists
    }

    /// Builds a stack lock that looks as if a hung apply holds it. The caller stores the lock as
    /// the stack's Lease.
    pub fn hung_lock(&self, namespace: &str, stack: &str) -> StackLock {
        let lease = self.get(&StackLock::key(namespace, stack));
        let epoch = lease.and_then(|lease| lease["spec"]["leaseTransitions"].as_i64()).unwrap_or(0);
        StackLock {
            holder: "practice@sandbox".to_owned(),
            purpose: "apply".to_owned(),
            acquired: self.timestamp(),
            renewed: self.timestamp(),
            epoch: next_epoch(epoch),
            in_progress: BTreeSet::new(),
            more_in_progress: 0,
        }
    }
}
