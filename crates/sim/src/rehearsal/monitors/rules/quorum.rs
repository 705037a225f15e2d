//! Safety rules 3 and 4, which limit how many members are down at once.

use std::collections::{BTreeMap, BTreeSet};

use db_engine::drivers::driver;
use serde_json::Value;
use tsinfra_model::k8s::object::{Kind, LABEL_CLUSTER, LABEL_DOMAIN, ObjectKey};
use tsinfra_model::names;
use tsinfra_planning::desired::labels::domain_title;

use super::state::SafetyMonitor;
use crate::rehearsal::monitors::queries::{
    cluster_sets, domain, is_member, is_orphaned, is_ready, label, pods_of, replicas, text,
};
use crate::sandbox::SimCluster;

struct MemberCounts {
    desired: BTreeMap<(String, String), usize>,
    ready: BTreeMap<(String, String), usize>,
    with_storage: BTreeSet<String>,
}

impl SafetyMonitor {
    /// Rules 3 and 4: a StatefulSet restarts only if tsinfra last saw all other StatefulSets of the same quorum fully ready.
    pub(super) fn check_restart(&mut self, known: &SimCluster, object: &ObjectKey) {
        let Some(set) = known.get(object) else { return };
        let quorum = (label(set, LABEL_CLUSTER).to_owned(), domain(set).to_owned());
        let peers: Vec<(&ObjectKey, &Value)> = cluster_sets(known, &self.names, object, &quorum.0)
            .filter(|(_, peer)| {
                self.is_ours(peer)
                    && label(peer, LABEL_CLUSTER) == quorum.0
                    && domain(peer) == quorum.1
            })
            .collect();
        let counts = |(key, peer): &(&ObjectKey, &Value)| {
            let ready = pods_of(known, key).filter(|pod| is_ready(pod)).count() as u64;
            (ready, replicas(peer))
        };
        let any_ready = peers.iter().any(|peer| counts(peer).0 > 0);
        let degraded = peers.iter().find(|peer| {
            let (ready, wanted) = counts(peer);
            peer.0 != object && ready < wanted
        });
        if let (true, Some((other, _))) = (any_ready, degraded) {
            let other = (*other).clone();
            self.report(format!("rule 3: {object} restarts while members of {other} are down"));
        }
    }

    /// Rules 3 and 4: tsinfra deletes a ready pod only to restart it, and only if it last saw all other members of the pod's
    /// quorum ready. Exempt are a member that the database cannot reach, and an upgrade of all members at once.
    pub(super) fn check_ready_pod_delete(
        &mut self,
        known: &SimCluster,
        object: &ObjectKey,
        pod: &Value,
    ) {
        let set = names::set_of_pod(object).and_then(|set| known.get(&set));
        if set.is_none_or(|set| text(set, "/spec/updateStrategy/type") != "OnDelete") {
            return self.report(format!("rule 4: {object} is deleted while it is ready"));
        }
        let cluster = label(pod, LABEL_CLUSTER);
        if self.full_restarts.contains(cluster) || !known.is_serving(object) {
            return;
        }
        let peers = cluster_sets(
            known,
            &self.names,
            names::set_of_pod(object).as_ref().unwrap_or(object),
            cluster,
        )
        .filter(|(_, set)| {
            self.is_ours(set)
                && label(set, LABEL_CLUSTER) == cluster
                && domain(set) == label(pod, LABEL_DOMAIN)
        });
        let pods =
            peers.flat_map(|(key, set)| (0..replicas(set)).map(move |ordinal| (key, ordinal)));
        let mut members = pods.filter(|(set, ordinal)| is_member(known, set, *ordinal));
        let down = members.find_map(|(set, ordinal)| {
            let peer = names::pod(set, u32::try_from(ordinal).ok()?);
            (!known.get(&peer).is_some_and(is_ready)).then_some(peer)
        });
        if let Some(down) = down {
            self.report(format!("rule 3: ready pod {object} is deleted while {down} is not ready"));
        }
    }

    /// Checks that at most one control member and one storage member per cluster are down, once all have been ready. Also checks
    /// that no storage member exists before all control members have been ready.
    pub(super) fn check_quorums(&mut self, cluster: &SimCluster) {
        let MemberCounts { desired, ready, with_storage: storing } = self.count_members(cluster);
        // A fully deleted cluster may be created again.
        let existing: BTreeSet<&str> =
            desired.keys().map(|(cluster, _)| cluster.as_str()).collect();
        let exists =
            |cluster: &String| existing.contains(cluster.as_str()) || storing.contains(cluster);
        self.full_size.retain(|(cluster, _), _| exists(cluster));
        self.deleting.retain(exists);
        self.bootstrapped.retain(exists);
        self.exempt_stopped_clusters(cluster);
        for (quorum, desired) in &desired {
            let ready = ready.get(quorum).copied().unwrap_or(0);
            let full = self.full_size.get(quorum).copied();
            if let Some(full) = full.filter(|_| !self.deleting.contains(&quorum.0)) {
                let min_ready = self.min_ready.entry(quorum.clone()).or_insert((ready, full));
                // The number of members can change, so the members that are down are compared.
                if full.saturating_sub(ready) > min_ready.1.saturating_sub(min_ready.0) {
                    *min_ready = (ready, full);
                }
            }
            if ready == *desired {
                self.full_size.insert(quorum.clone(), ready);
                if !self.deleting.contains(&quorum.0) {
                    self.min_ready.entry(quorum.clone()).or_insert((ready, ready));
                }
            } else if full.is_some_and(|full| ready + 1 < full)
                && !self.deleting.contains(&quorum.0)
                && !self.full_restarts.contains(&quorum.0)
            {
                let (full, (cluster, domain)) = (full.unwrap_or_default(), quorum);
                let role = domain_title(domain);
                self.report(format!(
                    "rule 4: only {ready} of {full} {role} members of {cluster} are ready"
                ));
            }
        }
        let is_upgraded = |name: &String| {
            let all_ready = desired.iter().all(|(quorum, desired)| {
                quorum.0 != *name || ready.get(quorum).copied().unwrap_or(0) == *desired
            });
            let mut pods =
                cluster.of_kind(Kind::Pod).filter(|(_, pod)| label(pod, LABEL_CLUSTER) == name);
            all_ready && !pods.any(|(key, pod)| self.has_incompatible_version(cluster, key, pod))
        };
        self.full_restarts =
            self.full_restarts.iter().filter(|name| !is_upgraded(name)).cloned().collect();
        for cluster in storing {
            let control = (cluster.clone(), "control".to_owned());
            let must_wait =
                self.with_control_pool.contains(&cluster) && !self.bootstrapped.contains(&cluster);
            if must_wait
                && !self.full_size.contains_key(&control)
                && !self.deleting.contains(&cluster)
            {
                self.report(format!(
                    "order: storage members of {cluster} start before all control members are ready"
                ));
            }
        }
    }

    /// Exempts clusters that have storage members from the startup order check: a repair may begin while a voter is down.
    pub(super) fn track_bootstrapped(&mut self, cluster: &SimCluster) {
        self.bootstrapped = self.count_members(cluster).with_storage;
    }

    fn count_members(&self, cluster: &SimCluster) -> MemberCounts {
        let (mut desired, mut ready) = (BTreeMap::new(), BTreeMap::new());
        for (_, set) in cluster.of_kind(Kind::StatefulSet).filter(|(_, set)| self.is_ours(set)) {
            *desired.entry((label(set, LABEL_CLUSTER), domain(set))).or_default() +=
                usize::try_from(replicas(set)).unwrap_or(usize::MAX);
        }
        let mut storing = BTreeSet::new();
        for (_, pod) in cluster.of_kind(Kind::Pod).filter(|(_, pod)| self.is_ours(pod)) {
            let quorum = (label(pod, LABEL_CLUSTER), label(pod, LABEL_DOMAIN));
            if quorum.1 == "storing" {
                storing.insert(quorum.0);
            }
            if is_orphaned(pod) {
                *desired.entry(quorum).or_default() += 1;
            }
            if is_ready(pod) {
                *ready.entry(quorum).or_default() += 1;
            }
        }
        let owned = |counts: BTreeMap<(&str, &str), usize>| {
            counts
                .into_iter()
                .map(|((cluster, domain), count)| ((cluster.to_owned(), domain.to_owned()), count))
                .collect()
        };
        MemberCounts {
            desired: owned(desired),
            ready: owned(ready),
            with_storage: storing.into_iter().map(str::to_owned).collect(),
        }
    }

    /// Whether a pod's version is incompatible with the version in its StatefulSet.
    pub(super) fn has_incompatible_version(
        &self,
        cluster: &SimCluster,
        key: &ObjectKey,
        pod: &Value,
    ) -> bool {
        let Some(engine) = self.engines.get(label(pod, LABEL_CLUSTER)) else { return false };
        let Some(set) = names::set_of_pod(key).and_then(|set| cluster.get(&set)) else {
            return false;
        };
        let images = [(pod, "/spec"), (set, "/spec/template/spec")];
        let [running, desired] =
            images.map(|(value, at)| text(value, &format!("{at}/containers/0/image")));
        let version = |image: &str| image.rsplit(':').next().unwrap_or_default().to_owned();
        !driver(*engine).versions_interoperate(&version(running), &version(desired))
    }
}
