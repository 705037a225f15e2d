//! A desired member with its pod, node, volumes and entry in the database's topology.

use std::ops::Deref;

use db_engine::engine::TopologyMember;
use tsinfra_model::k8s::object::{Kind, ObjectKey};
use tsinfra_model::observed::{LiveObject, Member, Observed};
use tsinfra_model::stack::Stack;

use crate::desired::{DesiredPool, members};

pub struct MemberModel<'a> {
    /// The member's ordinal, pod and existing PVCs.
    observed: Member<'a>,
    /// The address under which the member registers with its database.
    pub address: &'a String,
    /// The member's entry in the database's member list, matched by exact address.
    pub entry: Option<&'a TopologyMember>,
    pub node: Option<&'a str>,
    /// The volumes that the member should have, with the data volume first.
    pub storage: Vec<VolumeModel<'a>>,
}

pub struct VolumeModel<'a> {
    pub key: ObjectKey,
    pub claim: Option<&'a LiveObject>,
    pub volume: Option<&'a LiveObject>,
}

impl<'a> MemberModel<'a> {
    pub(super) fn new(
        stack: &Stack,
        observed: &'a Observed,
        cluster: &str,
        pool: &'a DesiredPool,
        ordinal: u32,
    ) -> Option<Self> {
        let member = observed.member(cluster, &pool.stateful_set, ordinal);
        let address =
            pool.addresses.get(&members::address(stack, &pool.stateful_set.name, ordinal))?;
        let join = |key: ObjectKey| {
            let claim = observed.objects.get(&key);
            let name = claim.and_then(|claim| claim.as_claim().volume_name());
            let volume = name.and_then(|name| {
                observed.objects.get(&ObjectKey::cluster_scoped(Kind::PersistentVolume, name))
            });

            VolumeModel { key, claim, volume }
        };
        Some(Self {
            address,
            entry: observed.topology(cluster).and_then(|topology| topology.members.get(address)),
            node: member.pod.and_then(|pod| pod.as_pod().node_name()),
            storage: pool.claims_of(ordinal).map(join).collect(),
            observed: member,
        })
    }
}

impl<'a> Deref for MemberModel<'a> {
    type Target = Member<'a>;

    fn deref(&self) -> &Member<'a> {
        &self.observed
    }
}
