//! How adding or removing members affects region replicas: the planned moves, and how data would
//! spread without any moves.

pub mod leaders;

use db_engine::cluster::EngineKind;
use leaders::LeaderCounts;
use serde::{Deserialize, Serialize};

/// How adding or removing storage members affects the region replicas of one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionImpact {
    /// The cluster's current name.
    pub cluster: String,
    /// The database engine, which determines the terms in the output, such as "region" or "vgroup".
    #[serde(default, skip_serializing_if = "EngineKind::is_default")]
    pub engine: EngineKind,
    pub groups: u64,
    pub replicas: u64,
    /// The total size of all replicas in bytes, if the database reports sizes.
    pub bytes: Option<u64>,
    /// The number of members that hold regions now.
    pub members: u64,
    pub joining: u64,
    /// The pod names of the members being removed.
    #[serde(rename = "leaving")]
    pub departing: Vec<String>,
    /// The number of replicated groups whose replicas are all on one Kubernetes node now.
    #[serde(rename = "on_one_machine", default)]
    pub on_one_node: u64,
    /// The number of replicated groups that span several nodes but only one zone now, although
    /// other zones exist.
    #[serde(default)]
    pub in_one_zone: u64,
    /// The number of region groups that each member leads before any replica is moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaders: Option<LeaderCounts>,
    /// A forecast of how much data new members receive from new writes alone, if no replica is
    /// moved.
    #[serde(rename = "comes")]
    pub forecast: Option<GrowthForecast>,
    /// The replica moves that drain removed members, or that give new members their share of the
    /// data immediately. Moves onto new members may be only an estimate, which the plan does not
    /// run.
    pub moving: Option<MoveSummary>,
    /// True if the moves separate replicas that share a node or a zone, instead of balancing or
    /// draining members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub separates: bool,
    /// The databases that the moves take to their `pools`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub placed_databases: Vec<String>,
}

impl RegionImpact {
    /// Returns the bytes that the plan itself moves, either to drain members or, if `rebalances` is
    /// set, to rebalance. Returns 0 if the database does not report sizes.
    pub fn bytes_moved(&self, rebalances: bool) -> u64 {
        let is_planned = (rebalances || !self.departing.is_empty()) && self.bytes.is_some();
        self.moving.as_ref().filter(|_| is_planned).map_or(0, |moving| moving.moved)
    }
}

/// A forecast of the data that new members gain from new writes alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthForecast {
    /// The new members' share of future writes, in thousandths.
    #[serde(rename = "of_new")]
    pub new_member_share: u32,
    /// The length of a time partition in seconds.
    pub interval: u64,
    /// The start of any one time partition, in Unix seconds.
    #[serde(default)]
    pub origin: i64,
    /// The bytes written per time partition, across all replicas.
    pub partition_bytes: u64,
    /// The number of time partitions retained, or `None` if unlimited or unknown.
    #[serde(rename = "kept", default)]
    pub retained_partitions: Option<u64>,
    /// The forecast distribution of data over the members, at several future times counted in time
    /// partitions.
    #[serde(rename = "after")]
    pub points: Vec<ForecastPoint>,
    /// The number of time partitions until every member's share of the data is within
    /// [`GrowthForecast::tolerance`], or `None` if no such time is forecast.
    #[serde(rename = "even_after")]
    pub balanced_after: Option<u64>,
    /// How far a member's data may deviate from its fair share and still count as balanced, in
    /// thousandths of that share.
    pub tolerance: u32,
}

/// The forecast distribution of data over a cluster's members after a number of time partitions
/// have been written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForecastPoint {
    pub partitions: u64,
    /// The new members' share of all data, in thousandths.
    #[serde(rename = "of_new")]
    pub new_member_share: u32,
    /// The data on the fullest member, in thousandths of its fair share.
    pub fullest: u64,
    /// The data on the emptiest member, in thousandths of its fair share.
    pub emptiest: u64,
}

/// A set of replica moves, with its cost and the resulting balance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveSummary {
    /// The moves, by region group.
    pub moves: Vec<RegionMove>,
    /// The bytes moved, or the number of replicas if the database reports no sizes. For a rebalance
    /// the value is an upper bound: any replica may be the copy source, so each move counts the
    /// size of its group's largest replica.
    pub moved: u64,
    /// A lower bound on the data (bytes, or replicas if sizes are unknown) that any set of moves
    /// needs for an equal balance.
    pub bound: u64,
    /// The data on the fullest member after the moves, in thousandths of its fair share.
    pub fullest: u64,
    /// The data on the emptiest member after the moves, in thousandths of its fair share.
    pub emptiest: u64,
    #[serde(rename = "outside")]
    pub members_out_of_bounds: u64,
    /// True if it is proven that moving less data cannot bring every member within the allowed
    /// range around its fair share.
    #[serde(rename = "is_least", default)]
    pub is_minimal: bool,
    /// Why some members still hold too much or too little data after the moves, or why more than
    /// the minimum amount is moved.
    #[serde(rename = "hindrance", default)]
    pub obstacle: Option<String>,
    /// The number of consecutive batches (rounds) that the moves need, given the engine's limit on
    /// transfers per member.
    pub rounds: u64,
    /// A lower bound on the number of batches of moves: the number that the member with the most
    /// transfers needs.
    pub rounds_bound: u64,
    /// The estimated minimum and maximum duration of the moves in seconds, if the database reports
    /// sizes.
    pub seconds: Option<(u64, u64)>,
    /// The slowest and fastest transfer speed that the estimate assumes, in bytes per second.
    pub speed: (u64, u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionMove {
    pub region: i64,
    /// The pod name of the source member.
    pub from: String,
    /// The pod name of the target member.
    pub to: String,
    /// The pod name of the group's leader, which sends the copy. Empty if the leader is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sender: String,
    /// The size of the moved replica in bytes, counted as for [`MoveSummary::moved`], or 0 if
    /// unknown.
    pub bytes: u64,
    /// The batch of concurrent moves that this move belongs to, starting at 0.
    pub round: u64,
    /// Why the replica is moved, in one line.
    pub because: String,
}
