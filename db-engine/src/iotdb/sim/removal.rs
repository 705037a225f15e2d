//! How members of a simulated cluster are taken off its list: `REMOVE DATANODE id`, `REMOVE CONFIGNODE id`.
//!
//! Codes, words and their order are as recorded from 2.0.7, but for what is noted.

use super::IotdbSim;
use super::member::{MemberKind, Node, RUNNING, UNKNOWN, status};
use super::refusals::{
    another_removal, away_holder, leader_stays, not_listed, passed_on, refused, too_few,
};
use crate::iotdb::compute::READ_ONLY;
use crate::statement::Answer;

/// How long the ConfigNodes take to have another leader, where the one that leads is removed. Recorded.
const NEW_LEADER_MS: u64 = 5_500;

/// After how long a removal is given up whose regions nobody could take, from when somebody can again. Recorded.
const GIVEN_UP_MS: u64 = 25_000;

impl IotdbSim {
    /// What comes of `REMOVE`. One that is said while most ConfigNodes are away is not answered, and is carried out once they
    /// are back (recorded: 14 minutes later).
    pub(super) fn remove(&mut self, text: &str, now_ms: u64) -> Option<Answer> {
        let (kind, id) = match asked(text) {
            Ok(asked) => asked,
            Err(refusal) => return Some(refusal),
        };
        if !self.has_quorum() {
            self.held.push(text.to_owned());
            return None;
        }
        let known = self.nodes.get(&id).filter(|node| node.kind == kind);
        if known.is_none() {
            return Some(not_listed(kind));
        }
        let since = match kind {
            MemberKind::DataNode => self.data_node_goes(id, now_ms).map(|()| now_ms),
            MemberKind::ConfigNode => self.config_node_goes(id, now_ms),
        };
        Some(match since {
            Ok(since) => {
                self.nodes.change([id], |it| it.leaving_ms = Some(since));
                Answer::Accepted
            }
            Err(refusal) => refusal,
        })
    }

    /// Whether a DataNode can be removed, by the checks of `RemoveDataNodeHandler`.
    fn data_node_goes(&self, id: i64, now_ms: u64) -> Result<(), Answer> {
        let founding = &self.founding;
        let is_seen =
            |id: i64| self.nodes.get(&id).is_some_and(|node| status(id, node, now_ms) != UNKNOWN);
        let runs = |(id, node): &(&i64, &Node)| {
            node.kind == MemberKind::DataNode
                && matches!(status(**id, node, now_ms), RUNNING | READ_ONLY)
        };
        let available = self.nodes.iter().filter(runs).count();
        let replicas = founding.schema_replication.max(founding.data_replication) as usize;
        if available < replicas + usize::from(is_seen(id)) {
            return Err(too_few(available, replicas));
        }
        let is_running = self.nodes.get(&id).is_some_and(|it| status(id, it, now_ms) == RUNNING);
        if founding.schema_replication.min(founding.data_replication) < 2 && !is_running {
            return Err(passed_on(1003, "Failed to remove all requested data nodes"));
        }
        let leaves = |(_, node): &(&i64, &Node)| {
            node.kind == MemberKind::DataNode && node.leaving_ms.is_some()
        };
        if let Some((other, node)) = self.nodes.iter().find(leaves) {
            return Err(another_removal(*other, node));
        }
        let away = self.regions.beside(id).into_iter().find(|other| !is_seen(*other));
        away.map_or(Ok(()), |other| Err(away_holder(other)))
    }

    /// From when on a ConfigNode leaves: at once, but for the one that leads.
    fn config_node_goes(&self, id: i64, now_ms: u64) -> Result<u64, Answer> {
        let running = |(id, node): &(i64, &Node)| status(*id, node, now_ms) == RUNNING;
        let count = self.nodes.config_nodes().filter(running).count();
        match count {
            // Not recorded: `checkConfigNodeBeforeRemove` of `NodeManager`.
            0 | 1 => Err(refused(
                305,
                "Remove ConfigNode failed: Remove ConfigNode failed because there is only one \
                 ConfigNode in current Cluster."
                    .to_owned(),
            )),
            _ if self.leader(now_ms) != Some(id) => Ok(now_ms),
            // Recorded of the leader of three of which one was to leave already.
            _ if self.nodes.config_nodes().any(|(_, node)| node.leaving_ms.is_some()) => {
                Err(leader_stays())
            }
            _ => Ok(now_ms + NEW_LEADER_MS),
        }
    }

    /// The eldest ConfigNode seen running leads; the real group elects any one.
    pub(super) fn leader(&self, now_ms: u64) -> Option<i64> {
        let leader =
            self.nodes.config_nodes().find(|(id, node)| status(*id, node, now_ms) == RUNNING);
        leader.map(|(id, _)| id)
    }

    /// Carries out what was said while most ConfigNodes were away.
    pub(super) fn take_up(&mut self, now_ms: u64) {
        if self.has_quorum() {
            for text in std::mem::take(&mut self.held) {
                // Whoever said it has hung up: nobody hears of a refusal.
                let _ = self.remove(&text, now_ms);
            }
        }
    }

    /// Notes for those who leave whether somebody can take their regions. Once nobody could, the removal fails, without a
    /// word: it goes on until somebody can again, and then the member runs as before. Recorded.
    pub(super) fn look_for_takers(&mut self, now_ms: u64) {
        let leaving: Vec<(i64, bool)> = self
            .nodes
            .leaving()
            .map(|(id, _)| (id, self.regions.can_go(id, &self.takers())))
            .collect();
        for (id, can_go) in leaving {
            self.nodes.change([id], |node| {
                node.fails_ms = match (can_go, node.fails_ms) {
                    (false, _) => Some(u64::MAX),
                    (true, Some(u64::MAX)) => Some(now_ms + GIVEN_UP_MS),
                    (true, fails_ms) => fails_ms,
                };
            });
        }
    }

    /// The DataNodes that can be given regions.
    fn takers(&self) -> Vec<i64> {
        let takes = |(_, node): &(&i64, &Node)| {
            node.kind == MemberKind::DataNode
                && node.runs()
                && node.leaving_ms.is_none()
                && !node.is_read_only
        };
        self.nodes.iter().filter(takes).map(|(id, _)| *id).collect()
    }
}

/// Whom a statement would remove.
fn asked(text: &str) -> Result<(MemberKind, i64), Answer> {
    let rest = text.get("REMOVE".len()..).unwrap_or_default().trim_start();
    let (kind, name) = match rest.to_uppercase().starts_with("CONFIGNODE") {
        true => (MemberKind::ConfigNode, "CONFIGNODE"),
        false => (MemberKind::DataNode, "DATANODE"),
    };
    let ids = rest.get(name.len()..).unwrap_or_default().trim_start();
    let digits = ids.find(|it: char| !it.is_ascii_digit()).unwrap_or(ids.len());
    let (id, more) = ids.split_at(digits);
    let unparsed = |of: &str, what: String| {
        Err(refused(700, format!("line 1:{} {what}", text.len() - of.len())))
    };
    let word = |of: &str| of.split_whitespace().next().unwrap_or_default().to_owned();
    match (id.parse(), more.trim_start()) {
        (Ok(id), "") => Ok((kind, id)),
        (Ok(_), rest) if more.starts_with(' ') => {
            unparsed(rest, format!("extraneous input '{}' expecting {{<EOF>, ';'}}", word(rest)))
        }
        (Ok(_), rest) => {
            let sign: String = rest.chars().take(1).collect();
            unparsed(rest, format!("mismatched input '{sign}' expecting {{<EOF>, ';'}}"))
        }
        (Err(_), "") => unparsed("", "missing INTEGER_LITERAL at '<EOF>'".to_owned()),
        (Err(_), _) => {
            unparsed(ids, format!("mismatched input '{}' expecting INTEGER_LITERAL", word(ids)))
        }
    }
}
