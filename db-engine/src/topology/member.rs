//! A member as its database lists it. Code outside the engines and the diagnosis does not compare
//! states: it calls the methods here, which cover every state.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyMember {
    /// The engine's id for the member, never used in arithmetic. Map a textual id to a stable,
    /// non-negative number; negative ids denote members that have not joined yet. A member that
    /// returns empty at the same address must get a new id, because `replace` uses the id to
    /// distinguish it from the lost member. If the database lists only names, derive the id from
    /// the name and the join time.
    pub id: i64,
    /// The engine's term for the kind of member, e.g. `DataNode`.
    pub kind: String,
    pub state: MemberState,
    /// The engine's term for the state, e.g. `Running`.
    pub status: String,
    /// The number of region replicas, or of other data units if the engine has no regions. 0 means
    /// that the member has no data to lose.
    pub regions: u64,
    /// The maximum number of region replicas, if the engine has a limit (TDengine:
    /// `supportVnodes`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions_max: Option<u64>,
    /// The member's start time, if the database reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
}

impl TopologyMember {
    /// Returns a stand-in for a member that a plan expects to join. It has no ID yet.
    pub fn expected(kind: &str, regions_max: Option<u64>) -> Self {
        Self {
            id: -1,
            kind: kind.to_owned(),
            state: MemberState::Running,
            status: "Running".to_owned(),
            regions: 0,
            regions_max,
            since: None,
        }
    }

    /// Changes a copy of the topology to what a plan expects after it has waited for the member.
    pub fn assume_running(&mut self) {
        self.state = MemberState::Running;
        "Running".clone_into(&mut self.status);
    }

    /// Changes a copy of the topology so that an engine does not rely on the member.
    pub fn assume_unreachable(&mut self) {
        self.state = MemberState::Unknown;
    }

    /// True if the database reports the member as running, without any restriction.
    pub fn is_active(&self) -> bool {
        self.state.is_active()
    }

    pub fn is_reachable(&self) -> bool {
        match self.state {
            MemberState::Running | MemberState::ReadOnly | MemberState::Leaving => true,
            MemberState::Unknown => false,
        }
    }

    /// True if tsinfra can move the member's replicas. A read-only member hands them over like any
    /// other.
    pub fn can_hand_over(&self) -> bool {
        match self.state {
            MemberState::Running | MemberState::ReadOnly => true,
            MemberState::Leaving | MemberState::Unknown => false,
        }
    }

    pub fn is_read_only(&self) -> bool {
        self.state == MemberState::ReadOnly
    }

    /// True if the database is decommissioning the member.
    pub fn is_draining(&self) -> bool {
        self.state == MemberState::Leaving
    }

    /// True if the database cannot reach the member, and still lists replicas on it.
    pub fn is_down_with_replicas(&self) -> bool {
        !self.is_reachable() && self.regions > 0
    }
}

/// A member of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    #[serde(rename = "leads")]
    pub is_leader: bool,
    pub state: MemberState,
    /// The engine's terms for the role and state, e.g. `follower, ready`.
    pub status: String,
}

impl Voter {
    pub fn is_active(&self) -> bool {
        self.state.is_active()
    }
}

/// A member's health, in engine-independent terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    Running,
    /// The member responds, but accepts no writes.
    ReadOnly,
    Leaving,
    /// The member has not contacted the cluster recently.
    Unknown,
}

impl MemberState {
    fn is_active(self) -> bool {
        match self {
            Self::Running => true,
            Self::ReadOnly | Self::Leaving | Self::Unknown => false,
        }
    }
}
