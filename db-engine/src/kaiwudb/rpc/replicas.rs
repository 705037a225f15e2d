//! The gRPC call that lists the replicas on one node, with their log indexes.
//!
//! The field numbers are those of `status.proto`, `state.proto` and `metadata.proto` in KWDB 3.2.1.

use prost::Message as _;
use serde_json::{Value, json};

use super::read_status;
use crate::engine::{GrpcCall, MalformedOutput};
use crate::statement::{Answer, QuerySpec, ResultTable};

/// A node ID follows the text. `voters` is an array of node IDs.
pub(crate) const QUERY: QuerySpec =
    QuerySpec { text: "node ranges", columns: &["range_id", "applied", "voters", "is_leader"] };

const LEADER: &str = "StateLeader";

/// The type of a replica that is neither being added nor being removed.
const FULL_VOTER: i32 = 0;

#[derive(Clone, PartialEq, prost::Message)]
struct RangesRequest {
    #[prost(string, tag = "1")]
    node_id: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangesResponse {
    #[prost(message, repeated, tag = "1")]
    replicas: Vec<LocalReplica>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RaftState {
    #[prost(string, tag = "4")]
    role: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct LocalReplica {
    #[prost(message, required, tag = "2")]
    raft: RaftState,
    #[prost(message, required, tag = "4")]
    storage: StorageInfo,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StorageInfo {
    #[prost(message, required, tag = "1")]
    state: AppliedState,
}

/// Unlike the Raft state, this is also reported for a range that has been idle since the node started.
#[derive(Clone, PartialEq, prost::Message)]
struct AppliedState {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(message, required, tag = "3")]
    range: RangeDescriptor,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeDescriptor {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    replicas: Vec<ReplicaDescriptor>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ReplicaDescriptor {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(int32, tag = "4")]
    kind: i32,
}

impl LocalReplica {
    fn row(&self) -> Vec<Value> {
        let AppliedState { index, range } = &self.storage.state;
        let voters = range.replicas.iter().filter(|replica| replica.kind == FULL_VOTER);
        vec![
            json!(range.id),
            json!(index),
            voters.map(|replica| replica.node_id).collect(),
            json!(self.raft.role == LEADER),
        ]
    }

    fn from_row(row: &[Value]) -> Option<Self> {
        let [id, index, Value::Array(voters), Value::Bool(is_leader)] = row else { return None };
        let voter = |node_id: u64| ReplicaDescriptor { node_id, kind: FULL_VOTER };
        let range = RangeDescriptor {
            id: id.as_u64()?,
            replicas: voters.iter().filter_map(Value::as_u64).map(voter).collect(),
        };
        let state = AppliedState { index: index.as_u64()?, range };
        let role = if *is_leader { LEADER } else { "StateFollower" }.to_owned();
        Some(Self { raft: RaftState { role }, storage: StorageInfo { state } })
    }
}

/// Any node forwards the call to the node with this ID.
pub(super) fn call(path: &'static str, node_id: u32) -> GrpcCall {
    let message = RangesRequest { node_id: node_id.to_string() }.encode_to_vec();
    GrpcCall { path, message, parse_response }
}

fn parse_response(status: i64, text: &str, message: &[u8]) -> Result<Answer, MalformedOutput> {
    if status != 0 {
        return read_status(status, text, message);
    }
    let response = RangesResponse::decode(message)
        .map_err(|cause| MalformedOutput::Protobuf { message: "the replica list", cause })?;
    Ok(Answer::ResultTable(QUERY.table(response.replicas.iter().map(LocalReplica::row).collect())))
}

pub(super) fn decode_command(message: &[u8]) -> Option<String> {
    let id: u32 = RangesRequest::decode(message).ok()?.node_id.parse().ok()?;
    Some(format!("{} {id}", QUERY.text))
}

pub(super) fn encode(table: &ResultTable) -> Vec<u8> {
    let replicas = table.rows.iter().filter_map(|row| LocalReplica::from_row(row)).collect();
    RangesResponse { replicas }.encode_to_vec()
}
