//! What a step does to members, writes and data. The summary, `--allow`, maintenance windows and
//! safety backups all read this one value.

use std::collections::BTreeSet;

use db_engine::cluster::EngineKind;
use db_engine::database_change::DatabaseCondition;
use db_engine::drivers::driver;
use db_engine::engine::Rebalancing;
use serde::{Deserialize, Serialize};

use super::step::{Action, Expect, Step, Until};

/// This type has no default, so that every new step states its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Effect {
    pub restarts: RestartEffect,
    pub writes: WriteEffect,
    pub moves: MovedData,
    pub deletes: DeletedData,
    pub reversibility: Reversibility,
    pub weakens: Option<Protection>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartEffect {
    None,
    /// The step changes a pod template, and the restarts are not steps of this plan.
    Later,
    /// The step restarts the member that it acts on.
    Member,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteEffect {
    Continue,
    /// Some reads and writes can fail while the step runs.
    Interrupted,
    /// The whole database is unavailable.
    Stopped,
}

/// The data that members copy from each other because of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MovedData {
    None,
    Bytes(u64),
    /// These bytes, and any that earlier steps add to the member.
    AtLeast(u64),
    UnknownAmount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeletedData {
    None,
    /// A volume with this capacity in bytes.
    Volume(u64),
    /// A volume with this capacity, whose member has handed all its replicas to other members.
    DrainedVolume(u64),
    Rows,
    Backups,
}

/// Whether a step can be undone, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reversibility {
    Reversible,
    /// An upgrade for which the vendor supports a downgrade.
    ReversibleUpgrade,
    Upgrade,
    ForcedDowngrade,
    Deletion,
    ForcedRemoval,
    Expansion,
    GroupSplit,
    /// A split of ranges that stay on their members.
    RangeSplit,
    /// A scale-out from fewer members than any scale-in can leave.
    FirstScaleOut,
    /// The first node affinity of a volume.
    Pin,
    /// A shorter retention, which takes effect with the next scheduled backup.
    BackupExpiry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protection {
    /// The database is reachable only from inside Kubernetes.
    Isolation,
    /// A write is on disk before it is acknowledged.
    Durability,
    /// Clients keep their password and their privileges. The stack or a Secret requests the change.
    Access,
    /// Like `Access`, for a change that is only a side effect, such as a new password for a Secret
    /// that was deleted.
    UnrequestedAccess,
}

impl Effect {
    /// No member restarts, no write fails, no data moves, and the step can be undone.
    pub const HARMLESS: Self = Self {
        restarts: RestartEffect::None,
        writes: WriteEffect::Continue,
        moves: MovedData::None,
        deletes: DeletedData::None,
        reversibility: Reversibility::Reversible,
        weakens: None,
    };

    pub const SHUTDOWN: Self = Self { writes: WriteEffect::Stopped, ..Self::HARMLESS };

    pub const fn restart(writes: WriteEffect, reversibility: Reversibility) -> Self {
        Self { restarts: RestartEffect::Member, writes, reversibility, ..Self::HARMLESS }
    }

    /// The effect of a data move. Only a database that routinely moves its data hides that from
    /// clients.
    pub fn data_move(engine: EngineKind, moves: MovedData) -> Self {
        let is_hidden = driver(engine).info().rebalancing == Rebalancing::Automatic;
        let writes = if is_hidden { WriteEffect::Continue } else { WriteEffect::Interrupted };
        Self { writes, moves, ..Self::HARMLESS }
    }

    pub const fn deletion(deletes: DeletedData) -> Self {
        Self::HARMLESS.and_deletion(deletes)
    }

    #[must_use]
    pub const fn and_deletion(self, deletes: DeletedData) -> Self {
        Self { deletes, reversibility: Reversibility::Deletion, ..self }
    }

    pub fn moves_data(self) -> bool {
        self.moves != MovedData::None
    }

    pub fn deletes_data(self) -> bool {
        self.deletes != DeletedData::None
    }

    pub fn bytes_moved(self) -> u64 {
        match self.moves {
            MovedData::Bytes(bytes) | MovedData::AtLeast(bytes) => bytes,
            MovedData::None | MovedData::UnknownAmount => 0,
        }
    }

    pub fn bytes_deleted(self) -> u64 {
        self.deleted_volume().unwrap_or(0)
    }

    /// Returns the capacity of the deleted volume, in bytes.
    pub fn deleted_volume(self) -> Option<u64> {
        match self.deletes {
            DeletedData::Volume(bytes) | DeletedData::DrainedVolume(bytes) => Some(bytes),
            DeletedData::None | DeletedData::Rows | DeletedData::Backups => None,
        }
    }

    pub fn deletes_drained_volume(self) -> bool {
        matches!(self.deletes, DeletedData::DrainedVolume(_))
    }

    pub fn locks_out_clients(self) -> bool {
        matches!(self.weakens, Some(Protection::Access | Protection::UnrequestedAccess))
    }

    /// Returns why the step cannot be undone, as a clause.
    pub fn obstacle(self) -> Option<&'static str> {
        if self.deletes_drained_volume() {
            return Some("it deletes a drained volume");
        }
        self.reversibility.obstacle()
    }

    /// True if `before_risky_steps` takes a backup first.
    pub fn puts_rows_at_risk(self) -> bool {
        match self.reversibility {
            Reversibility::Deletion => self.deletes != DeletedData::Backups,
            Reversibility::ReversibleUpgrade
            | Reversibility::Upgrade
            | Reversibility::ForcedDowngrade
            | Reversibility::ForcedRemoval
            | Reversibility::GroupSplit => true,
            // A full disk must not wait for a backup.
            Reversibility::Expansion
            | Reversibility::RangeSplit
            | Reversibility::FirstScaleOut
            | Reversibility::Pin
            | Reversibility::BackupExpiry
            | Reversibility::Reversible => false,
        }
    }

    /// True if `approved` includes every kind of harm in this effect.
    /// The amounts may differ, because clients keep writing.
    pub fn is_within(self, approved: Self) -> bool {
        self.restarts <= approved.restarts
            && self.writes <= approved.writes
            && (!self.moves_data() || approved.moves_data())
            && (!self.deletes_data() || approved.deletes_data())
            && (self.weakens.is_none() || self.weakens == approved.weakens)
    }
}

impl MovedData {
    pub fn from_size(bytes: Option<u64>) -> Self {
        bytes.map_or(Self::UnknownAmount, Self::Bytes)
    }
}

impl Reversibility {
    /// Returns why the step cannot be undone, as a clause.
    pub fn obstacle(self) -> Option<&'static str> {
        Some(match self {
            Self::Reversible | Self::ReversibleUpgrade => return None,
            Self::Upgrade => "an older release may not read the data afterwards",
            Self::ForcedDowngrade => {
                "the older release may damage the data that the newer one wrote"
            }
            Self::Deletion => "it deletes data",
            Self::ForcedRemoval => {
                "the failed member cannot rejoin, and any unreplicated rows are lost"
            }
            Self::Expansion => "a volume cannot shrink",
            Self::GroupSplit => "vgroups cannot be merged",
            Self::RangeSplit => "the ranges of time-series tables never merge again",
            Self::FirstScaleOut => "the cluster cannot return to its current size",
            Self::Pin => "the node affinity of a volume is immutable",
            Self::BackupExpiry => "the next scheduled backup then deletes backups",
        })
    }

    pub fn is_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::ReversibleUpgrade)
    }
}

/// The most serious part of an effect. Plans before format 1.21 store only this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Risk {
    None,
    Moves,
    /// Members restart one at a time.
    Restarts,
    /// The whole database stops.
    Stops,
    Deletes,
    /// The database becomes reachable from outside Kubernetes.
    Exposes,
}

/// The name of a step's action or of a part of its effect, in JSON and for `--allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepEffect {
    Creates,
    Updates,
    RestartsMember,
    StopsDatabase,
    /// Some client reads and writes can fail while the step runs.
    InterruptsRequests,
    MovesData,
    DeletesObject,
    DeletesData,
    /// Makes the database reachable from outside Kubernetes.
    Exposes,
    /// Overwrites fields that another manager has set.
    TakesOverFields,
}

impl Step {
    /// Returns the names of what the step does.
    pub fn effects(&self) -> BTreeSet<StepEffect> {
        use StepEffect::*;
        let Effect { restarts, writes, weakens, .. } = self.effect;
        let of_action: &[StepEffect] = match &self.action {
            _ if restarts == RestartEffect::Member => &[RestartsMember],
            Action::Restart { .. } => &[RestartsMember],
            Action::Create { .. } => &[Creates],
            Action::Update { force: true, .. } => &[Updates, TakesOverFields],
            Action::Update { .. }
            | Action::Hold { .. }
            | Action::SetReclaim { .. }
            | Action::Pin { .. }
            | Action::Reserve { .. }
            | Action::Relabel { .. }
            | Action::TakeOver { .. }
            | Action::Patch { .. }
            | Action::ResumeJob { .. }
            | Action::Expand { .. }
            | Action::Scale { .. }
            | Action::Execute { .. }
            | Action::Identify { .. } => &[Updates],
            Action::Delete { .. }
            | Action::ForceDeletePod { .. }
            | Action::Purge { .. }
            | Action::DeleteCompletedJob { .. }
            | Action::DeleteEmptySet { .. }
            | Action::Unbind { .. }
            | Action::Orphan { .. } => &[DeletesObject],
            Action::Backup(action) if action.task.changes_database() => &[Updates],
            Action::Backup(_) | Action::Await => &[],
        };
        let mut names = BTreeSet::from_iter(of_action.iter().copied());
        names.extend(match writes {
            WriteEffect::Continue => None,
            WriteEffect::Interrupted => Some(InterruptsRequests),
            WriteEffect::Stopped => Some(StopsDatabase),
        });
        if self.effect.moves_data() {
            names.insert(MovesData);
        }
        if self.effect.deletes_data() {
            names.insert(DeletesData);
        }
        if weakens == Some(Protection::Isolation) {
            names.insert(Exposes);
        }
        names
    }

    pub fn risk(&self) -> Risk {
        let effect = self.effect;
        let restarts = effect.restarts != RestartEffect::None;
        // The deletion of a cluster's objects is a change of its own, and needs no further label.
        let stops = effect.writes == WriteEffect::Stopped
            && (restarts || matches!(self.action, Action::Scale { .. }));
        if effect.deletes_data() {
            Risk::Deletes
        } else if stops {
            Risk::Stops
        } else if restarts {
            Risk::Restarts
        } else if effect.moves_data() {
            Risk::Moves
        } else if effect.weakens == Some(Protection::Isolation) {
            Risk::Exposes
        } else {
            Risk::None
        }
    }

    /// Returns the region group whose replica the step moves.
    pub fn moved_group(&self) -> Option<i64> {
        match &self.until {
            Until::Database { fact: DatabaseCondition::ReplicasOn { group, .. }, .. } => {
                Some(*group)
            }
            _ => None,
        }
    }

    /// Returns whether the step removes a failed member from its database, which then re-creates
    /// the replicas from the other members.
    pub fn removes_failed_member(&self) -> bool {
        matches!(self.action, Action::Execute { .. })
            && self.expects.iter().any(|expect| matches!(expect, Expect::MemberLost { .. }))
    }

    pub fn has_effect(&self, effect: StepEffect) -> bool {
        self.effects().contains(&effect)
    }
}
