//! The error responses of a simulated cluster, with the recorded codes and messages.

use super::member::{IotdbNode, MemberKind};
use crate::iotdb::rest::WRONG_ENDPOINT;
use crate::statement::Answer;

const NO_CONFIG_NODE: &str = "Fail to connect to any config node. Please check status of \
                              ConfigNodes or logs of connected DataNode";

pub(super) fn refused(code: i64, message: String) -> Answer {
    Answer::Refused { code, message }
}

pub(super) fn wrong_endpoint() -> Answer {
    let (code, message) = WRONG_ENDPOINT;
    refused(code, message.to_owned())
}

/// Returns the error for a result that exceeds the row limit. The message was recorded from a
/// server with a smaller limit.
pub(super) fn too_many_rows(limit: usize) -> Answer {
    refused(708, format!("Dataset row size exceeded the given max row size ({limit})"))
}

/// Returns the error of a DataNode that cannot reach a ConfigNode quorum. A real DataNode responds
/// after 39 to 101 s (recorded).
pub(super) fn no_quorum(upper: &str) -> Answer {
    refused(
        305,
        match upper {
            "SHOW DATANODES" => {
                format!("Error in calling method showDataNodes, because: {NO_CONFIG_NODE}")
            }
            _ => NO_CONFIG_NODE.to_owned(),
        },
    )
}

/// Returns the error of a DataNode that cannot read a newer ConfigNode's list of databases. It
/// takes about 15 s (recorded).
pub(super) fn unreadable_databases() -> Answer {
    refused(305, format!("Error in calling method showDatabase, because: {NO_CONFIG_NODE}"))
}

/// Returns a ConfigNode error as a DataNode forwards it.
pub(super) fn forwarded(code: i64, message: &str) -> Answer {
    refused(code, format!("TSStatus(code:{code}, message:{message})"))
}

pub(super) fn not_listed(kind: MemberKind) -> Answer {
    let kind = kind.name();
    refused(
        305,
        format!(
            "The {kind} to be removed is not in the cluster, or the input format is incorrect."
        ),
    )
}

pub(super) fn too_few_data_nodes(available: usize, replicas: usize) -> Answer {
    let signed = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let allowed = signed(available) - signed(replicas);
    forwarded(
        1003,
        &format!(
            "Can't remove datanode due to the limit of replication factor, availableDataNodeSize: \
             {available}, maxReplicaFactor: {replicas}, max allowed removed Data Node size is: \
             {allowed}"
        ),
    )
}

pub(super) fn removal_in_progress(id: i64, node: &IotdbNode) -> Answer {
    let (address, ports) = (&node.address, node.ports);
    let [rpc, internal, exchange, data, schema] =
        [ports.rpc, ports.internal, ports.exchange, ports.data, ports.schema]
            .map(|port| format!("TEndPoint(ip:{address}, port:{port})"));
    forwarded(
        1006,
        &format!(
            "Submit RemoveDataNodesProcedure failed, because another RemoveDataNodesProcedure \
             [TDataNodeLocation(dataNodeId:{id}, clientRpcEndPoint:{rpc}, \
             internalEndPoint:{internal}, mPPDataExchangeEndPoint:{exchange}, \
             dataRegionConsensusEndPoint:{data}, schemaRegionConsensusEndPoint:{schema})] is \
             already in processing. IoTDB is able to have at most 1 RemoveDataNodesProcedure at \
             the same time. For further information, please search [pid{id}] in log. "
        ),
    )
}

/// Returns the error for a removal while node `id`, which holds a replica of an affected region, is
/// down.
pub(super) fn replica_holder_down(id: i64) -> Answer {
    forwarded(
        1006,
        &format!(
            "Submit RemoveDataNodesProcedure failed, because when there are other unknown or \
             readonly nodes in the consensus group that are not remove nodes, the remove \
             operation cannot be performed for security reasons. Please check the status of the \
             node {id} and ensure it is running."
        ),
    )
}

pub(super) fn leader_transfer_failed() -> Answer {
    let reason = "Remove ConfigNode failed because transfer ConfigNode leader failed.";
    refused(305, format!("Remove ConfigNode failed: {reason}"))
}

/// The keywords that can start a statement in 2.0.1-beta, as its syntax errors list them.
const FIRST_KEYWORDS: &str = "ALTER, CALL, CLEAR, COUNT, CREATE, DEACTIVATE, DEBUG, DELETE, DROP, \
                              EXPLAIN, FLUSH, GRANT, INSERT, KILL, LIST, LOAD, MIGRATE, REMOVE, \
                              REVOKE, SELECT, SET, SETTLE, SHOW, START, STOP, UNLOAD, UNSET, \
                              VERIFY";

/// Returns a syntax error. Valid statements that are not simulated, such as data access, also get
/// this error.
pub(super) fn syntax_error(text: &str, words: &[&str]) -> Answer {
    let first = words.first().copied().unwrap_or("<EOF>");
    let known = FIRST_KEYWORDS.split(", ").any(|word| word.eq_ignore_ascii_case(first));
    let message = if known {
        let second = words.get(1).copied().unwrap_or_default();
        let rest = text.get(first.len()..).unwrap_or_default();
        let column = first.len() + rest.len() - rest.trim_start().len();
        let input = format!("{first} {second}");
        format!("line 1:{column} no viable alternative at input '{}'", input.trim_end())
    } else {
        format!("line 1:0 mismatched input '{first}' expecting {{{FIRST_KEYWORDS}}}")
    };
    refused(700, message)
}
