//! The members whose local volumes are in directories that the stack no longer declares, and the
//! records that an interrupted move leaves.
//!
//! Before a move deletes a member's volume, it creates a released volume for the old directory. That
//! record shows where the data is, and later keeps other members off the outdated files.

use std::collections::BTreeMap;

use db_engine::cluster::VolumeContent;
use tsinfra_model::k8s::object::{
    ANNOTATION_MOVED_TO, Kind, LABEL_FORCE_REMOVED, LABEL_MOVING, LABEL_TIER, ObjectKey,
};
use tsinfra_model::observed::LiveObject;
use tsinfra_model::plan::actions::expansion::bytes;
use tsinfra_model::plan::actions::job::NodeDirectory;
use tsinfra_model::stack::Tier;

use crate::desired::{preparation, volume_names};
use crate::model::cluster::ClusterModel;
use crate::model::member::MemberModel;
use crate::model::pool::PoolModel;
use crate::model::roster::KeyedObject;
use crate::model::volume::VolumeModel;
use crate::planner::facts::objects::ownership;
use crate::planner::input::PlanInput;

/// A member's PVC on a local tier, with the volume that it names.
#[derive(Clone)]
pub struct LocalClaim<'a> {
    pub key: &'a ObjectKey,
    pub object: &'a LiveObject,
    pub content: VolumeContent,
    pub requested_bytes: u64,
    pub tier: &'a Tier,
    pub volume: ObjectKey,
    /// `None` between the deletion and the re-creation of the volume.
    pub live: Option<&'a LiveObject>,
    /// The record of an unfinished move.
    pub record: Option<KeyedObject<'a>>,
}

impl<'a> LocalClaim<'a> {
    fn new(
        input: &PlanInput<'a>,
        storage: &'a VolumeModel<'a>,
        records: &Records<'a>,
    ) -> Option<Self> {
        let claim = storage.claim?;
        let tier = input.stack.storage.get(claim.label(LABEL_TIER)?)?;
        let name = claim.as_claim().volume_name()?;
        if !tier.is_local() {
            return None;
        }

        Some(Self {
            key: &storage.key,
            object: claim,
            content: input.stack.names.content_of_claim(&storage.key)?,
            requested_bytes: bytes(claim.as_claim().request()?),
            tier,
            volume: ObjectKey::cluster_scoped(Kind::PersistentVolume, name),
            live: storage.volume,
            record: records.get(name).copied(),
        })
    }

    /// Returns the volume or the record that names the directory of the data.
    pub fn source(&self) -> Option<&'a LiveObject> {
        self.live.or(self.record.map(|(_, record)| record))
    }

    pub fn directory(&self) -> Option<NodeDirectory> {
        preparation::directory(&self.source()?.value)
    }

    /// The UID of the volume that moves. It stays the same until the move has ended.
    pub fn move_id(&self) -> &'a str {
        let recorded = self.record.and_then(|(_, record)| record.as_volume().claim_uid());
        recorded.or(self.live.map(LiveObject::uid)).unwrap_or_default()
    }

    /// True if an earlier run has begun to replace the volume.
    pub fn is_moving(&self) -> bool {
        self.record.is_some() || self.live.is_none()
    }

    fn is_displaced(&self, input: &PlanInput<'_>) -> bool {
        let is_movable = |live: &LiveObject| {
            ownership::is_managed(input.stack, input.observed, &self.volume, live)
                && live.as_volume().claim_uid() == Some(self.object.uid())
                && self.directory().is_some()
        };
        !input.desired.objects.contains_key(&self.volume) && self.live.is_none_or(is_movable)
    }

    /// Returns what remains of an earlier move, unless that move is still due.
    fn leftover(&self, input: &PlanInput<'_>) -> Option<Leftover> {
        self.object.label(LABEL_MOVING)?;
        let Some((_, record)) = self.record else {
            return (!self.is_displaced(input)).then_some(Leftover::Finished);
        };

        if self.directory() != preparation::directory(&record.value) {
            return Some(Leftover::Finished);
        }
        if self.is_displaced(input) {
            return None;
        }

        let has_volume = self.live.is_some_and(|live| !live.is_terminating());
        Some(if has_volume { Leftover::Canceled } else { Leftover::CanceledWithoutVolume })
    }
}

/// The state of a move whose PVC still has the label.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Leftover {
    /// Only the label remains.
    Finished,
    /// The stack declares the old directory again, and the member's volume is there.
    Canceled,
    /// The stack declares the old directory again, but the move has deleted the member's volume.
    CanceledWithoutVolume,
}

/// A declared member with at least one PVC on a local tier.
#[derive(Clone)]
pub struct LocalMember<'a> {
    pub cluster: &'a ClusterModel<'a>,
    pub pool: &'a PoolModel<'a>,
    pub member: &'a MemberModel<'a>,
    /// The PVCs whose directories the stack no longer declares.
    pub displaced: Vec<LocalClaim<'a>>,
    pub staying: Vec<LocalClaim<'a>>,
    pub leftovers: Vec<(LocalClaim<'a>, Leftover)>,
}

impl LocalMember<'_> {
    pub fn is_moving(&self) -> bool {
        self.displaced.iter().any(LocalClaim::is_moving)
    }

    /// Returns the hostname of the node to which an interrupted move has copied files.
    pub fn begun_destination(&self) -> Option<&str> {
        self.displaced.iter().find_map(|claim| claim.record?.1.annotation(ANNOTATION_MOVED_TO))
    }

    /// Returns the hostname of the node that the member leaves.
    pub fn old_node(&self) -> Option<String> {
        self.displaced.iter().find_map(|claim| Some(claim.directory()?.node))
    }
}

/// The records of unfinished moves, by the name of the volume that moves.
type Records<'a> = BTreeMap<&'a str, KeyedObject<'a>>;

/// Returns the members that have a displaced volume or a leftover record, in the order in which they
/// move.
pub fn members<'a>(input: &PlanInput<'a>) -> Vec<LocalMember<'a>> {
    let mut records = Records::new();
    for (key, live) in input.observed.volumes() {
        if let Some(name) = volume_names::moving_volume(input.observed, live) {
            records.insert(name, (key, live));
        }
    }

    let mut found = Vec::new();
    for cluster in &input.model.clusters {
        for pool in &cluster.pools {
            for member in pool.members.iter().filter(|member| keeps_its_data(input, member)) {
                let claims = member.storage.iter();
                let claims = claims.filter_map(|storage| LocalClaim::new(input, storage, &records));

                let mut local = LocalMember {
                    cluster,
                    pool,
                    member,
                    displaced: Vec::new(),
                    staying: Vec::new(),
                    leftovers: Vec::new(),
                };
                for claim in claims {
                    if let Some(leftover) = claim.leftover(input) {
                        local.leftovers.push((claim, leftover));
                    } else if claim.is_displaced(input) {
                        local.displaced.push(claim);
                    } else {
                        local.staying.push(claim);
                    }
                }
                if !local.displaced.is_empty() || !local.leftovers.is_empty() {
                    found.push(local);
                }
            }
        }
    }
    found
}

/// False if the member has left its database, or is being replaced by an empty one.
fn keeps_its_data(input: &PlanInput<'_>, member: &MemberModel<'_>) -> bool {
    let is_discarded = |(key, claim): &KeyedObject<'_>| {
        claim.is_terminating()
            || claim.label(LABEL_FORCE_REMOVED).is_some()
            || !ownership::is_managed(input.stack, input.observed, key, claim)
    };
    !member.has_left()
        && !input.is_declared_lost(&member.key)
        && !member.claims.iter().any(is_discarded)
}
