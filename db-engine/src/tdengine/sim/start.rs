//! Simulates tsinfra's start script (`start.sh`).

use serde::{Deserialize, Serialize};

use super::hosts::{CHECK_MS, DnodeIdentity, Host};
use super::statements::TdengineChange;
use super::{TdengineSim, endpoint};

/// The limit of `wait_for_dnode_names`.
const NAMES_TIMEOUT_MS: u64 = 300_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entrypoint {
    /// The image's entrypoint, which pods of earlier tsinfra versions use.
    #[default]
    Vendor,
    Tsinfra {
        /// True if tsinfra's state already recorded the cluster's ID when the container started.
        has_cluster_id: bool,
    },
}

impl Entrypoint {
    pub(super) fn is_vendor(&self) -> bool {
        *self == Self::Vendor
    }
}

impl TdengineSim {
    /// Simulates the container's start script until it has to wait. The script starts taosAdapter
    /// once the local taosd responds.
    pub(super) fn run_start_script(&mut self, address: &str, now_ms: u64) {
        let Some(host) = self.hosts.get(address) else { return };
        if host.taosd_ms.is_none() {
            let has_peers = self.hosts.len() > 1;
            if has_peers && let Some(at) = host.resolves_ms.filter(|at| *at > now_ms) {
                self.entrypoint_polls.insert((at, address.to_owned()));
                return;
            }
            if let Some(at) = self.dnode_names_due_ms(host).filter(|at| *at > now_ms) {
                // A new pod wakes the waiting hosts.
                self.waiting.insert(address.to_owned());
                self.entrypoint_polls.insert((at, address.to_owned()));
                return;
            }
            if host.identity().is_some() || self.bootstraps(address) {
                self.start(address, now_ms);
                self.wake(now_ms + CHECK_MS);
            } else if !self.join(address, now_ms) {
                self.waiting.insert(address.to_owned());
                return;
            }
        }
        let Some(host) = self.hosts.get_mut(address) else { return };
        match host.taosd_ms.map(|since| since + CHECK_MS) {
            Some(at) if at > now_ms => {
                self.entrypoint_polls.insert((at, address.to_owned()));
            }
            _ => host.adapter_ms = Some(now_ms),
        }
    }

    /// Returns until when the first mnode of a stopped cluster waits for the names of all dnodes.
    fn dnode_names_due_ms(&self, host: &Host) -> Option<u64> {
        let DnodeIdentity { cluster: index, dnode, .. } = host.identity()?;
        let cluster = &self.clusters[index];
        if !cluster.mnodes.contains_key(&dnode) || cluster.running_voters().next().is_some() {
            return None;
        }
        Some(self.dnodes_resolve_ms(index, dnode).min(host.up_ms + NAMES_TIMEOUT_MS))
    }

    /// True if the member at `address`, which has no data, bootstraps a new cluster. The seed node
    /// always does so if no simulated cluster exists, even with a recorded cluster ID, as when the
    /// simulation copies a stopped cluster.
    fn bootstraps(&self, address: &str) -> bool {
        let entrypoint = self.hosts.get(address).map(|host| host.entrypoint);
        let is_recorded = entrypoint == Some(Entrypoint::Tsinfra { has_cluster_id: true });
        address == self.seed_of(address)
            && (self.clusters.is_empty() && !self.awaits_files
                || !is_recorded && self.running_seed(address).is_none())
    }

    pub(super) fn seed_of(&self, address: &str) -> &str {
        self.hosts.get(address).and_then(|host| host.seed.as_ref()).unwrap_or(&self.bootstrap.seed)
    }

    /// Checks ordinals 0 to 2 of the seed node's pool, and returns the cluster index of the first
    /// member that is running.
    fn running_seed(&self, address: &str) -> Option<usize> {
        let seed = self.seed_of(address);
        (0..3).find_map(|ordinal| {
            let host = self.hosts.get(&seed.replacen("-0.", &format!("-{ordinal}."), 1))?;
            Some(host.taosd_ms.and(host.identity())?.cluster)
        })
    }

    /// Registers an empty member and starts its taosd. Returns `false` if the member has to wait.
    fn join(&mut self, address: &str, now_ms: u64) -> bool {
        let (Some(index), Some(host)) = (self.running_seed(address), self.hosts.get_mut(address))
        else {
            return false;
        };
        let cluster = &mut self.clusters[index];
        if !cluster.can_change() || cluster.password != host.password {
            return false;
        }
        let own_endpoint = endpoint(address);
        if cluster.by_endpoint(&own_endpoint).is_none() {
            // A conflicting transaction can refuse this. The member is woken when that transaction
            // ends.
            let _ = cluster.change(TdengineChange::CreateDnode(own_endpoint.clone()), now_ms);
        }
        let is_unused = cluster.by_endpoint(&own_endpoint).is_some_and(|id| {
            !cluster.vnode_counts().contains_key(&id)
                && !cluster.mnodes.contains_key(&id)
                && !cluster.qnodes.contains_key(&id)
                && !cluster.snodes.contains_key(&id)
                && cluster.dnodes.get(&id).is_some_and(|dnode| !dnode.dropping)
        });
        if is_unused {
            host.taosd_ms = Some(now_ms);
            self.send_status_to(address, Some(index), now_ms);
        }
        is_unused
    }
}
