//! The gRPC calls that bootstrap a cluster, list nodes, and decommission or recommission a node.
//!
//! SQL has no statements for these operations. Each call is identified by its CLI command, which is
//! the same in every dialect.

pub(super) mod replicas;

use prost::Message as _;
use serde_json::{Value, json};

use crate::engine::{GrpcCall, MalformedOutput};
use crate::kaiwudb::decommission::ALLOCATE;
use crate::statement::{Answer, ResultTable};

#[derive(Clone, Copy, Debug)]
pub struct GrpcPaths {
    pub bootstrap: &'static str,
    pub status: &'static str,
    pub decommission: &'static str,
    pub enqueue: &'static str,
    /// `None` if the format of the response has not been checked against a server of the dialect.
    pub ranges: Option<&'static str>,
}

const LIST_NODES: &str = "node status";
/// The columns of the node list, named as `node decommission` prints them.
pub(super) const COLUMNS: [&str; 5] =
    ["id", "is_live", "replicas", "is_decommissioning", "is_draining"];
/// The errors that 3.2.1 returns for a repeated `init`: from the seed node, and from any other
/// node.
pub(super) const ALREADY_INITIALIZED: [&str; 2] =
    ["cluster has already been initialized", "already connected to cluster"];
const NOT_LEASEHOLDER: &str = "does not have the range lease";
/// The gRPC status code for an internal server error.
const INTERNAL: i64 = 13;

/// A request to decommission or recommission nodes. With empty `node_ids`, the request would apply
/// to the node that receives it.
#[derive(Clone, PartialEq, prost::Message)]
struct DecommissionRequest {
    #[prost(int32, repeated, tag = "1")]
    node_ids: Vec<i32>,
    #[prost(bool, tag = "2")]
    decommissioning: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct DecommissionStatusResponse {
    #[prost(message, repeated, tag = "2")]
    status: Vec<DecommissionStatus>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct DecommissionStatus {
    #[prost(int32, tag = "1")]
    node_id: i32,
    #[prost(bool, tag = "2")]
    is_live: bool,
    #[prost(int64, tag = "3")]
    replica_count: i64,
    #[prost(bool, tag = "4")]
    decommissioning: bool,
    #[prost(bool, tag = "5")]
    draining: bool,
}

/// A request to process a range in one of a node's queues immediately and report the result.
#[derive(Clone, PartialEq, prost::Message)]
struct EnqueueRangeRequest {
    #[prost(string, tag = "2")]
    queue: String,
    #[prost(int32, tag = "3")]
    range_id: i32,
    #[prost(bool, tag = "4")]
    skip_should_queue: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EnqueueRangeResponse {
    #[prost(message, repeated, tag = "1")]
    details: Vec<EnqueueRangeDetails>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct EnqueueRangeDetails {
    #[prost(int32, tag = "1")]
    node_id: i32,
    #[prost(string, tag = "3")]
    error: String,
}

impl DecommissionStatus {
    fn row(&self) -> Vec<Value> {
        vec![
            json!(self.node_id),
            json!(self.is_live),
            json!(self.replica_count),
            json!(self.decommissioning),
            json!(self.draining),
        ]
    }

    fn from_row(row: &[Value]) -> Option<Self> {
        let [id, is_live, replicas, decommissioning, draining] = row else { return None };
        Some(Self {
            node_id: id.as_i64()?.try_into().ok()?,
            is_live: is_live.as_bool()?,
            replica_count: replicas.as_i64()?,
            decommissioning: decommissioning.as_bool()?,
            draining: draining.as_bool()?,
        })
    }
}

impl GrpcPaths {
    /// The gRPC call for `init`, `node status`, `node decommission ID`, `node recommission ID`,
    /// `node ranges ID` or `allocate range ID`. `None` for any other text, which may be SQL.
    pub fn call(&self, text: &str) -> Option<GrpcCall> {
        if text == LIST_NODES {
            return Some(GrpcCall {
                path: self.status,
                message: Vec::new(),
                parse_response: read_nodes,
            });
        }
        if text == "init" {
            return Some(GrpcCall {
                path: self.bootstrap,
                message: Vec::new(),
                parse_response: read_bootstrap,
            });
        }
        if let Some(range) = text.strip_prefix(ALLOCATE) {
            let range_id = range.parse::<i32>().ok().filter(|id| *id > 0)?;
            let request = EnqueueRangeRequest {
                queue: "replicate".to_owned(),
                range_id,
                skip_should_queue: true,
            };
            let message = request.encode_to_vec();
            return Some(GrpcCall { path: self.enqueue, message, parse_response: read_enqueued });
        }
        if let Some(id) = text.strip_prefix(replicas::QUERY.text) {
            return Some(replicas::call(self.ranges?, id.trim().parse().ok()?));
        }
        let (request, id) = text.strip_prefix("node ")?.split_once(' ')?;
        let decommissioning = match request {
            "decommission" => true,
            "recommission" => false,
            _ => return None,
        };
        let id = id.parse::<i32>().ok().filter(|id| *id > 0)?;
        let message = DecommissionRequest { node_ids: vec![id], decommissioning }.encode_to_vec();
        Some(GrpcCall { path: self.decommission, message, parse_response: read_status })
    }

    /// The inverse of [`GrpcPaths::call`]. `None` for a request that `call` never creates.
    pub fn decode_command(&self, path: &str, message: &[u8]) -> Option<String> {
        match path {
            _ if path == self.bootstrap => Some("init".to_owned()),
            // A non-empty request asks only for specific nodes.
            _ if path == self.status => message.is_empty().then(|| LIST_NODES.to_owned()),
            _ if path == self.decommission => {
                let request = DecommissionRequest::decode(message).ok()?;
                let [id] = request.node_ids[..] else { return None };
                let word = if request.decommissioning { "decommission" } else { "recommission" };
                Some(format!("node {word} {id}"))
            }
            _ if Some(path) == self.ranges => replicas::decode_command(message),
            _ if path == self.enqueue => {
                let request = EnqueueRangeRequest::decode(message).ok()?;
                (request.queue == "replicate").then(|| format!("{ALLOCATE}{}", request.range_id))
            }
            _ => None,
        }
    }
}

fn read_nodes(status: i64, text: &str, message: &[u8]) -> Result<Answer, MalformedOutput> {
    if status != 0 {
        return read_status(status, text, message);
    }
    let nodes = DecommissionStatusResponse::decode(message);
    let nodes =
        nodes.map_err(|cause| MalformedOutput::Protobuf { message: "the node list", cause })?;
    let columns = COLUMNS.map(str::to_owned).to_vec();
    Ok(Answer::ResultTable(ResultTable {
        columns,
        rows: nodes.status.iter().map(DecommissionStatus::row).collect(),
    }))
}

/// Parses the allocator's result for a range from the range's leaseholder. Other nodes report only
/// that they lack the lease.
fn read_enqueued(status: i64, text: &str, message: &[u8]) -> Result<Answer, MalformedOutput> {
    if status != 0 {
        return read_status(status, text, message);
    }
    let response = EnqueueRangeResponse::decode(message);
    let response = response.map_err(|cause| MalformedOutput::Protobuf {
        message: "the allocator's response",
        cause,
    })?;
    let is_leaseholder = |at: &&EnqueueRangeDetails| !at.error.ends_with(NOT_LEASEHOLDER);
    let errors = response.details.iter().filter(is_leaseholder).map(|at| vec![json!(at.error)]);
    Ok(Answer::ResultTable(ResultTable {
        columns: vec!["error".to_owned()],
        rows: errors.collect(),
    }))
}

fn read_status(status: i64, text: &str, _message: &[u8]) -> Result<Answer, MalformedOutput> {
    Ok(match status {
        0 => Answer::Accepted,
        code => Answer::Refused { code, message: text.to_owned() },
    })
}

fn read_bootstrap(status: i64, text: &str, message: &[u8]) -> Result<Answer, MalformedOutput> {
    if ALREADY_INITIALIZED.iter().any(|known_error| text.contains(known_error)) {
        Ok(Answer::Accepted)
    } else {
        read_status(status, text, message)
    }
}

/// Encodes a response as a server does: the status code, the status message and the body. A table
/// must have the columns that [`GrpcPaths::call`] produces.
pub fn encode_reply(text: &str, answer: &Answer) -> (i64, String, Vec<u8>) {
    if let (Some(_), Answer::ResultTable(table)) = (text.strip_prefix(ALLOCATE), answer) {
        let error = |row: &Vec<Value>| row.first().and_then(Value::as_str).unwrap_or("").to_owned();
        let details =
            table.rows.iter().map(|row| EnqueueRangeDetails { node_id: 1, error: error(row) });
        return (
            0,
            String::new(),
            EnqueueRangeResponse { details: details.collect() }.encode_to_vec(),
        );
    }
    if let Answer::ResultTable(table) = answer
        && text.starts_with(replicas::QUERY.text)
    {
        return (0, String::new(), replicas::encode(table));
    }
    let nodes = match answer {
        Answer::Refused { code, message } => return (*code, message.clone(), Vec::new()),
        Answer::ResultTable(table) => {
            table.rows.iter().map(|row| DecommissionStatus::from_row(row)).collect()
        }
        // An empty list would mean that the cluster has no nodes.
        Answer::Accepted => (text != LIST_NODES).then(Vec::new),
    };
    match nodes {
        Some(status) => (0, String::new(), DecommissionStatusResponse { status }.encode_to_vec()),
        None => (INTERNAL, format!("no answer to `{text}`"), Vec::new()),
    }
}
