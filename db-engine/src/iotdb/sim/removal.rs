//! Simulates `REMOVE DATANODE id` and `REMOVE CONFIGNODE id`.
//!
//! Unless noted, the error codes, the messages and the order of the checks were recorded from
//! 2.0.7.

use super::IotdbSim;
use super::errors::{
    forwarded, leader_transfer_failed, not_listed, refused, removal_in_progress,
    replica_holder_down, too_few_data_nodes,
};
use super::member::{IotdbNode, MemberKind, RUNNING, UNKNOWN, status};
use crate::iotdb::compute::READ_ONLY;
use crate::statement::Answer;

/// The time that the ConfigNodes need to elect a new leader when the leader is removed (recorded).
const NEW_LEADER_MS: u64 = 5_500;

/// How long IoTDB takes to abort a blocked DataNode removal after a target for its regions becomes
/// available (recorded).
const ABORT_MS: u64 = 25_000;

impl IotdbSim {
    /// Runs a `REMOVE` statement. Without a ConfigNode quorum, the statement gets no response and
    /// runs when quorum returns (recorded: 14 minutes later).
    pub(super) fn remove(&mut self, text: &str, now_ms: u64) -> Option<Answer> {
        let (kind, id) = match parse_removal(text) {
            Ok(parsed) => parsed,
            Err(refusal) => return Some(refusal),
        };
        if !self.has_quorum() {
            self.queued_removals.push(text.to_owned());
            return None;
        }
        let known = self.nodes.get(&id).filter(|node| node.kind == kind);
        if known.is_none() {
            return Some(not_listed(kind));
        }
        let since = match kind {
            MemberKind::DataNode => self.check_data_node_removal(id, now_ms).map(|()| now_ms),
            MemberKind::ConfigNode => self.check_config_node_removal(id, now_ms),
        };
        Some(match since {
            Ok(since) => {
                self.nodes.update([id], |node| node.removal_started_ms = Some(since));
                Answer::Accepted
            }
            Err(refusal) => refusal,
        })
    }

    /// Applies the checks of `RemoveDataNodeHandler` to the removal of a DataNode.
    fn check_data_node_removal(&self, id: i64, now_ms: u64) -> Result<(), Answer> {
        let bootstrap = &self.bootstrap;
        let is_reachable =
            |id: i64| self.nodes.get(&id).is_some_and(|node| status(id, node, now_ms) != UNKNOWN);
        let is_available = |(id, node): &(&i64, &IotdbNode)| {
            node.kind == MemberKind::DataNode
                && matches!(status(**id, node, now_ms), RUNNING | READ_ONLY)
        };
        let available = self.nodes.iter().filter(is_available).count();
        let replicas = bootstrap.schema_replication.max(bootstrap.data_replication) as usize;
        if available < replicas + usize::from(is_reachable(id)) {
            return Err(too_few_data_nodes(available, replicas));
        }
        let is_running =
            self.nodes.get(&id).is_some_and(|node| status(id, node, now_ms) == RUNNING);
        if bootstrap.schema_replication.min(bootstrap.data_replication) < 2 && !is_running {
            return Err(forwarded(1003, "Failed to remove all requested data nodes"));
        }
        let is_departing = |(_, node): &(&i64, &IotdbNode)| {
            node.kind == MemberKind::DataNode && node.removal_started_ms.is_some()
        };
        if let Some((other, node)) = self.nodes.iter().find(is_departing) {
            return Err(removal_in_progress(*other, node));
        }
        let down = self.regions.peers(id).into_iter().find(|other| !is_reachable(*other));
        down.map_or(Ok(()), |other| Err(replica_holder_down(other)))
    }

    /// Checks that a ConfigNode can be removed, and returns when the removal starts: now, or for
    /// the leader, after an election.
    fn check_config_node_removal(&self, id: i64, now_ms: u64) -> Result<u64, Answer> {
        let running = |(id, node): &(i64, &IotdbNode)| status(*id, node, now_ms) == RUNNING;
        let count = self.nodes.config_nodes().filter(running).count();
        match count {
            // Not recorded; taken from `NodeManager.checkConfigNodeBeforeRemove`.
            0 | 1 => Err(refused(
                305,
                "Remove ConfigNode failed: Remove ConfigNode failed because there is only one \
                 ConfigNode in current Cluster."
                    .to_owned(),
            )),
            _ if self.leader(now_ms) != Some(id) => Ok(now_ms),
            // Recorded for the leader of three ConfigNodes, one of which was already being removed.
            _ if self.nodes.config_nodes().any(|(_, node)| node.removal_started_ms.is_some()) => {
                Err(leader_transfer_failed())
            }
            _ => Ok(now_ms + NEW_LEADER_MS),
        }
    }

    /// Returns the ConfigNode leader: the oldest one that is Running. A real cluster can elect any
    /// of them.
    pub(super) fn leader(&self, now_ms: u64) -> Option<i64> {
        let leader =
            self.nodes.config_nodes().find(|(id, node)| status(*id, node, now_ms) == RUNNING);
        leader.map(|(id, _)| id)
    }

    /// Runs the removals that were submitted without a quorum, if quorum has returned.
    pub(super) fn run_queued_removals(&mut self, now_ms: u64) {
        if self.has_quorum() {
            for text in std::mem::take(&mut self.queued_removals) {
                // The client has disconnected, so any error is dropped.
                let _ = self.remove(&text, now_ms);
            }
        }
    }

    /// Checks whether other DataNodes can take the regions of each node that is being removed. If
    /// at any time they cannot, the removal fails silently: it hangs until a target is available,
    /// and then the member returns to Running (recorded).
    pub(super) fn update_removal_targets(&mut self, now_ms: u64) {
        let departing: Vec<(i64, bool)> = self
            .nodes
            .departing()
            .map(|(id, _)| (id, self.regions.can_drain(id, &self.target_nodes())))
            .collect();
        for (id, can_drain) in departing {
            self.nodes.update([id], |node| {
                node.removal_fails_ms = match (can_drain, node.removal_fails_ms) {
                    (false, _) => Some(u64::MAX),
                    (true, Some(u64::MAX)) => Some(now_ms + ABORT_MS),
                    (true, fails_ms) => fails_ms,
                };
            });
        }
    }

    fn target_nodes(&self) -> Vec<i64> {
        let accepts_replicas = |(_, node): &(&i64, &IotdbNode)| {
            node.kind == MemberKind::DataNode
                && node.is_running()
                && node.removal_started_ms.is_none()
                && !node.is_read_only
        };
        self.nodes.iter().filter(accepts_replicas).map(|(id, _)| *id).collect()
    }
}

fn parse_removal(text: &str) -> Result<(MemberKind, i64), Answer> {
    let rest = text.get("REMOVE".len()..).unwrap_or_default().trim_start();
    let (kind, name) = if rest.to_uppercase().starts_with("CONFIGNODE") {
        (MemberKind::ConfigNode, "CONFIGNODE")
    } else {
        (MemberKind::DataNode, "DATANODE")
    };
    let ids = rest.get(name.len()..).unwrap_or_default().trim_start();
    let digits = ids.find(|character: char| !character.is_ascii_digit()).unwrap_or(ids.len());
    let (id, remainder) = ids.split_at(digits);
    let syntax_error = |suffix: &str, message: String| {
        Err(refused(700, format!("line 1:{} {message}", text.len() - suffix.len())))
    };
    let word = |suffix: &str| suffix.split_whitespace().next().unwrap_or_default().to_owned();
    match (id.parse(), remainder.trim_start()) {
        (Ok(id), "") => Ok((kind, id)),
        (Ok(_), rest) if remainder.starts_with(' ') => syntax_error(
            rest,
            format!("extraneous input '{}' expecting {{<EOF>, ';'}}", word(rest)),
        ),
        (Ok(_), rest) => {
            let character: String = rest.chars().take(1).collect();
            syntax_error(rest, format!("mismatched input '{character}' expecting {{<EOF>, ';'}}"))
        }
        (Err(_), "") => syntax_error("", "missing INTEGER_LITERAL at '<EOF>'".to_owned()),
        (Err(_), _) => {
            syntax_error(ids, format!("mismatched input '{}' expecting INTEGER_LITERAL", word(ids)))
        }
    }
}
