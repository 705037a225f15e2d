//! Asynchronous replication: how far each replica of a region group is behind each other replica.
//!
//! Every holder of a group numbers the write requests that it accepted from clients, and copies
//! them to each peer. Only the sender reports this progress, so the metrics of every holder are
//! needed.

mod catch_up;
pub mod comparison;
pub mod followers;

use std::collections::BTreeMap;
use std::fmt;

pub use catch_up::{
    BLOCKED, CatchUp, FirstSeen, STALL, UNDETECTED_STALLS, UNMETERED_WAIT,
    UNREPLICATED_AT_FULL_STOP, Verdict,
};

use crate::topology::{MemberState, Topology, host};
use crate::wording::format_thousands;

/// The replication progress from one member to one peer for a region group, counted in write
/// requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamProgress {
    /// The number of the last request that the sender accepted.
    pub written: u64,
    /// The number of the last request that the peer confirmed.
    pub copied: u64,
    /// True if the sender has sent a batch of write requests that the peer has not confirmed yet.
    pub is_sending: bool,
    /// True if two readings of the replication metrics showed the same backlog, with no batch being
    /// sent.
    pub is_stalled: bool,
}

impl StreamProgress {
    pub fn lag(self) -> u64 {
        self.written.saturating_sub(self.copied)
    }

    /// True if write requests are waiting to be replicated but none is being sent. This state is
    /// normal for a few milliseconds.
    pub fn is_idle_with_backlog(self) -> bool {
        self.lag() > 0 && !self.is_sending
    }
}

/// The replication progress from one member to each of its peers, by region group id and peer
/// address.
pub type Streams = BTreeMap<(i64, String), StreamProgress>;

/// The replication metrics of one member, or the reason why there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gauges {
    /// The member's consensus protocol acknowledges a write only after a majority has it.
    Synchronous,
    /// The member serves no metrics that tsinfra can reach.
    Unmetered,
    /// The replication metrics could not be read. Holds the reason.
    Unreadable(String),
    Read(Streams),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationReport {
    /// Identifies the member's current process. It changes with every restart.
    pub process: String,
    /// The member's progress in replicating its writes to its peers.
    pub gauges: Gauges,
}

/// The replication of a region group's writes from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicationLink<'a> {
    pub group: i64,
    pub sender: &'a str,
    pub peer: &'a str,
    pub state: LinkState<'a>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkState<'a> {
    Measured(StreamProgress),
    /// The replication progress cannot be measured. Holds the process ids of the sender and the
    /// peer.
    Unmetered([&'a str; 2]),
    /// The replication metrics should exist but are missing, for the given reason. The replica
    /// never counts as caught up.
    Unknown(&'a str),
}

/// Every link between two available holders of a group. `reports` is keyed by pod name.
///
/// A member that is down can neither send nor receive, so its links are left out, unless its
/// address is `required`. Links to a read-only member are left out too: that member rejects
/// replicated writes.
pub fn links<'a>(
    topology: &'a Topology,
    groups: impl Iterator<Item = i64>,
    reports: &'a BTreeMap<String, ReplicationReport>,
    required: Option<&str>,
) -> Vec<ReplicationLink<'a>> {
    let state_of = |address: &str| topology.members.get(address).map(|member| member.state);
    let is_up = |address: &&String| {
        required == Some(address.as_str())
            || state_of(address).is_some_and(|state| state != MemberState::Unknown)
    };
    let mut links = Vec::new();
    for (group, data) in groups.filter_map(|id| Some((id, topology.data_groups.get(&id)?))) {
        let holders = || data.holders.iter().filter(is_up);
        for sender in holders() {
            let peers = holders().filter(|peer| *peer != sender);
            for peer in peers.filter(|peer| state_of(peer) != Some(MemberState::ReadOnly)) {
                let state = link_state(reports, group, sender, peer);
                links.extend(state.map(|state| ReplicationLink { group, sender, peer, state }));
            }
        }
    }
    links
}

/// The state of a region group's replication from `sender` to `peer`. `None` if the sender
/// replicates synchronously.
fn link_state<'a>(
    reports: &'a BTreeMap<String, ReplicationReport>,
    group: i64,
    sender: &str,
    peer: &str,
) -> Option<LinkState<'a>> {
    let Some(report) = reports.get(host(sender)) else {
        return Some(LinkState::Unknown("the sender's pod does not exist"));
    };
    Some(match &report.gauges {
        Gauges::Synchronous => return None,
        Gauges::Unmetered => match reports.get(host(peer)) {
            Some(other) => LinkState::Unmetered([&report.process, &other.process]),
            None => LinkState::Unknown("the receiver's pod does not exist"),
        },
        Gauges::Unreadable(reason) => LinkState::Unknown(reason),
        Gauges::Read(streams) => match streams.get(&(group, peer.to_owned())) {
            Some(stream) => LinkState::Measured(*stream),
            None => LinkState::Unknown("the sender's metrics have no gauge for this replica"),
        },
    })
}

impl ReplicationLink<'_> {
    /// The number of write requests that the peer lacks, if it was measured.
    pub fn lag(&self) -> Option<u64> {
        match self.state {
            LinkState::Measured(progress) => Some(progress.lag()),
            LinkState::Unmetered(_) | LinkState::Unknown(_) => None,
        }
    }
}

impl fmt::Display for ReplicationLink<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, sender, peer) = (self.group, host(self.sender), host(self.peer));
        match &self.state {
            LinkState::Measured(stream) => {
                let (lag, plural) =
                    (format_thousands(stream.lag()), if stream.lag() == 1 { "" } else { "s" });
                write!(f, "region {group} on {peer} is {lag} request{plural} behind {sender}")
            }
            LinkState::Unmetered(_) => {
                write!(f, "tsinfra cannot read replication metrics from {sender}")
            }
            LinkState::Unknown(reason) => {
                write!(f, "the lag of region {group} from {sender} to {peer} is unknown: {reason}")
            }
        }
    }
}
