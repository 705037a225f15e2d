//! A member with its pod, node, zone, volumes and entry in the database's topology.

use std::ops::Deref;

use db_engine::cluster::VolumeContent;
use db_engine::engine::{TopologyMember, host};
use tsinfra_model::k8s::object::{Kind, LABEL_STACK, LABEL_ZONE, ObjectKey};
use tsinfra_model::k8s::scheduling::zone_of_volume;
use tsinfra_model::names;
use tsinfra_model::observed::{DatabaseScope, LiveObject, Member, Observed};
use tsinfra_model::stack::Stack;

use crate::desired::{DesiredPool, members};

#[derive(Clone)]
pub struct MemberModel<'a> {
    /// The member's ordinal, pod and existing PVCs.
    live: Member<'a>,
    /// The address under which the member registers with its database.
    pub address: &'a String,
    /// The member's entry in the database's member list, matched by exact address.
    pub entry: Option<&'a TopologyMember>,
    /// The name of the pod's Kubernetes node.
    pub node: Option<&'a str>,
    /// The volumes that the member should have, with the data volume first.
    pub storage: Vec<VolumeModel<'a>>,
    observed: &'a Observed,
}

#[derive(Clone)]
pub struct VolumeModel<'a> {
    pub key: ObjectKey,
    pub claim: Option<&'a LiveObject>,
    pub volume: Option<&'a LiveObject>,
}

impl<'a> VolumeModel<'a> {
    fn new(observed: &'a Observed, key: ObjectKey) -> Self {
        let claim = observed.objects.get(&key);
        let name = claim.and_then(|claim| claim.as_claim().volume_name());
        let volume = name.and_then(|name| {
            observed.objects.get(&ObjectKey::cluster_scoped(Kind::PersistentVolume, name))
        });
        Self { key, claim, volume }
    }
}

impl<'a> MemberModel<'a> {
    pub(super) fn declared(
        stack: &Stack,
        observed: &'a Observed,
        cluster: &str,
        pool: &'a DesiredPool,
        ordinal: u32,
    ) -> Option<Self> {
        let live = observed.member(cluster, &pool.stateful_set, ordinal);
        let address =
            pool.addresses.get(&members::address(stack, &pool.stateful_set.name, ordinal))?;
        let storage = pool.claims_of(ordinal).map(|key| VolumeModel::new(observed, key));
        Some(Self { storage: storage.collect(), ..Self::join(observed, cluster, live, address) })
    }

    /// Returns the member with this address or pod name, whether or not the stack declares it.
    ///
    /// Such a member has no desired `storage`. If the database does not list the member, `address`
    /// is the given name. A name that no StatefulSet produces has the ordinal 0 and no PVCs.
    pub fn named(observed: &'a Observed, database: &DatabaseScope, name: &'a String) -> Self {
        let cluster = &database.cluster;
        let key = ObjectKey::namespaced(Kind::Pod, &database.namespace, host(name));
        let owner = names::set_of_pod(&key).zip(names::ordinal(&key));
        let mut live = match &owner {
            Some((set, ordinal)) => observed.member(cluster, set, *ordinal),
            None => observed.member(cluster, &key, 0),
        };
        live.claims.retain(|_| owner.is_some());
        live.pod = observed.objects.get(&key);
        live.listed = observed.topology(cluster).and_then(|topology| topology.on_host(&key.name));
        live.key = key;
        let address = live.listed.map_or(name, |(address, _)| address);
        Self::join(observed, cluster, live, address)
    }

    fn join(observed: &'a Observed, cluster: &str, live: Member<'a>, address: &'a String) -> Self {
        let topology = observed.topology(cluster);
        Self {
            address,
            entry: topology.and_then(|topology| topology.members.get(address)),
            node: live.pod.and_then(|pod| pod.as_pod().node_name()),
            storage: Vec::new(),
            live,
            observed,
        }
    }

    /// Returns the Node of the member's pod, if the Node was read and exists.
    pub fn live_node(&self) -> Option<&'a LiveObject> {
        self.observed.node(self.node?).flatten()
    }

    /// Returns the zone of the pod's Node, if the Node has one.
    pub fn zone(&self) -> Option<&'a str> {
        self.live_node()?.label(LABEL_ZONE).filter(|zone| !zone.is_empty())
    }

    /// Returns the zone to which the member's volumes are tied, if they were read.
    pub fn volume_zone(&self) -> Option<&'a str> {
        self.volumes_for_scheduling().find_map(|volume| zone_of_volume(&volume.value))
    }

    /// Returns the member's existing PVC for this content.
    pub fn claim(&self, content: VolumeContent) -> Option<(&'a ObjectKey, &'a LiveObject)> {
        let names = self.observed.names();
        self.claims.iter().copied().find(|(key, _)| names.content_of_claim(key) == Some(content))
    }
}

impl<'a> Deref for MemberModel<'a> {
    type Target = Member<'a>;

    fn deref(&self) -> &Member<'a> {
        &self.live
    }
}

/// Returns the names of the pods that have the labels of a database's cluster and stack.
pub fn labeled_pods<'a>(
    observed: &'a Observed,
    database: &DatabaseScope,
) -> impl Iterator<Item = &'a String> {
    let stack = database.labels.get(LABEL_STACK).map(String::as_str);
    let objects = observed.objects.of_cluster(&database.cluster);
    objects
        .filter(move |(key, live)| key.kind == Kind::Pod && live.label(LABEL_STACK) == stack)
        .map(|(key, _)| &key.name)
}
