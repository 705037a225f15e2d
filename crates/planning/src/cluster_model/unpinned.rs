//! The `hostPath` volumes without a node affinity. Kubernetes can start their members on any node,
//! where the directory is empty.

use tsinfra_model::diagnosis::affinity::is_unpinned;
use tsinfra_model::k8s::object::{Kind, LABEL_HOSTNAME, ObjectKey};
use tsinfra_model::observed::{LiveObject, Observed};
use tsinfra_model::plan::fix::HOSTNAME_PLACEHOLDER;

use super::cluster::ClusterModel;
use super::member::{MemberIntent, MemberModel};
use super::roster::RosterFilter;

pub struct UnpinnedVolume<'m, 'a> {
    pub member: &'m MemberModel<'a>,
    pub pvc: &'m ObjectKey,
    pub pvc_uid: &'a str,
    pub key: ObjectKey,
    pub live: &'a LiveObject,
    pub location: DataLocation<'a>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DataLocation<'a> {
    /// The member runs in its database, on the node with this hostname.
    Node(&'a str),
    /// The database does not report the member as running. The member may already have started on
    /// the wrong node.
    Unknown,
}

/// True unless Kubernetes is known to have a single node. There, a pin protects nothing, and would
/// keep the members from starting after the node is renamed.
pub fn can_pods_move(observed: &Observed) -> bool {
    observed.nodes().take(2).count() != 1
}

impl<'a> ClusterModel<'a> {
    /// Returns the unpinned volumes of the members that run or should run.
    pub fn unpinned_volumes(&self, observed: &'a Observed) -> Vec<UnpinnedVolume<'_, 'a>> {
        self.unpinned_volumes_of(observed, RosterFilter::Current)
    }

    /// Omits the volumes of members that have not joined the database yet, or have been drained.
    pub fn unpinned_volumes_of(
        &self,
        observed: &'a Observed,
        members: RosterFilter,
    ) -> Vec<UnpinnedVolume<'_, 'a>> {
        let mut found = Vec::new();
        if !can_pods_move(observed) {
            return found;
        }

        let pools = self.roster.managed_pools();
        for member in pools.flat_map(|pool| pool.all_members(members)) {
            for storage in member.volumes_with_undeclared() {
                let Some((pvc, live)) = storage.pvc.zip(storage.volume) else { continue };
                let is_bound = live.as_volume().pvc_uid() == Some(pvc.uid());
                if !is_unpinned(&live.value) || !is_bound || pvc.is_terminating() {
                    continue;
                }
                let Some(location) = self.data_location(observed, member) else { continue };

                let name = pvc.as_pvc().volume_name().unwrap_or_default();
                found.push(UnpinnedVolume {
                    member,
                    pvc: &storage.key,
                    pvc_uid: pvc.uid(),
                    key: ObjectKey::cluster_scoped(Kind::PersistentVolume, name),
                    live,
                    location,
                });
            }
        }
        found
    }

    fn data_location(
        &self,
        observed: &Observed,
        member: &MemberModel<'a>,
    ) -> Option<DataLocation<'a>> {
        // A member on an empty directory can become Ready, even with a new database of its own.
        let is_other_database = observed.has_cluster_id_mismatch(self.name);
        let is_listed_as_running = member.listed.is_some_and(|(_, entry)| entry.is_reachable());
        let has_its_data = member.has_ready_pod() && is_listed_as_running && !is_other_database;

        let hostname = member.live_node().and_then(|node| node.label(LABEL_HOSTNAME));
        if has_its_data && let Some(hostname) = hostname {
            return Some(DataLocation::Node(hostname));
        }
        if member.intent == MemberIntent::Surplus && member.is_unlisted() {
            return None;
        }

        let may_have_joined =
            observed.stored_cluster_id(self.name).is_some() && !member.is_unlisted();
        (member.has_intact_data() || may_have_joined).then_some(DataLocation::Unknown)
    }
}

impl UnpinnedVolume<'_, '_> {
    /// Returns the instruction that precedes the kubectl command for a volume whose node is unknown.
    pub fn describe_search(&self) -> String {
        let path = self.live.as_volume().host_path().unwrap_or_default();
        format!(
            "find the node on which {path} holds the data, and use its hostname for \
             {HOSTNAME_PLACEHOLDER}"
        )
    }
}
