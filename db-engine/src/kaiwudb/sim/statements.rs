//! Statement execution in the simulated KaiwuDB cluster.

use super::super::commands::{LIVENESS_PROBE, NO_WAIT};
use super::super::compute::{EXCLUDE_COMPUTE, UNCONSTRAINED};
use super::super::queries::WAITS_FOR_INIT;
use super::super::{databases, pools, settings};
use super::{JOIN_MS, KaiwudbSim, cli_output, tables};
use crate::statement::{Answer, Statement, sqlstate};

impl KaiwudbSim {
    /// The response of the node at `address`, or `None` if it does not respond.
    pub(super) fn reply(&mut self, address: &str, text: &str, now_ms: u64) -> Option<Answer> {
        self.move_replicas(now_ms);
        if self.waiting.contains_key(address) {
            return self.reply_before_join(address, text, now_ms);
        }
        self.running_node(address)?;
        let all = split_statements(text);
        if all.len() > 1 {
            // Run the statements in order, and stop at the first error.
            let mut answers = all.into_iter().map(|one| self.reply(address, one, now_ms));
            return answers
                .find(|answer| *answer != Some(Answer::Accepted))
                .unwrap_or(Some(Answer::Accepted));
        }
        let mut words = text.split_whitespace();
        match (words.next(), words.next(), words.next()) {
            // Observed: "cluster has already been initialized" or "already connected to cluster".
            // Both count as success.
            (Some("init"), None, _) => Some(Answer::Accepted),
            (Some("debug"), ..) => Some(Answer::Accepted),
            _ if !self.has_quorum() => None,
            (Some("node"), Some("decommission"), _) if text.ends_with(NO_WAIT) => {
                Some(Answer::ResultTable(cli_output::decommission_status(self, text, now_ms)))
            }
            (Some("node"), Some("decommission"), Some(id)) => Some(self.decommission(id, true)),
            (Some("node"), Some("recommission"), Some(id)) => Some(self.decommission(id, false)),
            (Some("node"), Some("ranges"), Some(id)) => {
                Some(tables::replicas_on_node(self, id, now_ms))
            }
            (Some("CREATE"), Some("TS" | "DATABASE"), _) => Some(self.create_database(text)),
            (Some("ALTER"), Some("TS"), _) => Some(self.set_retentions(text)),
            (Some("ALTER"), Some("USER"), Some("root")) => {
                let quoted = text.split_once('\'').and_then(|(_, rest)| rest.strip_suffix('\''));
                self.password = quoted.map(|password| password.replace("''", "'"));
                Some(Answer::Accepted)
            }
            (Some("ALTER"), ..) => Some(self.configure(text)),
            (Some("SET"), Some("CLUSTER"), Some("SETTING")) => Some(self.set(text)),
            (Some("allocate"), Some("range"), _) => {
                Some(Answer::ResultTable(self.allocator_result()))
            }
            _ if self.is_range_query(text) => {
                Some(Answer::ResultTable(tables::range_on_node(self, text)))
            }
            _ => Some(
                tables::table(self, text, now_ms).map_or_else(syntax_error, Answer::ResultTable),
            ),
        }
    }

    /// The response of a node that has not joined a cluster.
    fn reply_before_join(&mut self, address: &str, text: &str, now_ms: u64) -> Option<Answer> {
        match text {
            "init" if !self.is_bootstrapped => {
                self.is_bootstrapped = true;
                // The node that receives `init` gets the first ID.
                let store = self.waiting.remove(address)?;
                let others = std::mem::take(&mut self.waiting);
                self.waiting.insert(address.to_owned(), store);
                self.admit_waiting(now_ms);
                self.waiting = others;
                self.moved_ms = now_ms + JOIN_MS;
                self.admit_waiting(now_ms);
                Some(Answer::Accepted)
            }
            text if text.starts_with(self.grpc_command_prefix()) => {
                let message = format!("{WAITS_FOR_INIT}; Admin not available");
                Some(Answer::Refused { code: 14, message })
            }
            _ => None,
        }
    }

    /// The prefix of the commands that use gRPC, and therefore get an immediate response before
    /// bootstrap.
    fn grpc_command_prefix(&self) -> &'static str {
        if self.dialect().direct.is_some() { "node " } else { LIVENESS_PROBE.text }
    }

    fn is_range_query(&self, text: &str) -> bool {
        let direct = self.dialect().direct.as_ref();
        direct.is_some_and(|direct| text.starts_with(direct.tables.ranges_on_node))
    }

    fn decommission(&mut self, id: &str, is_decommissioning: bool) -> Answer {
        let node = id.parse().ok().and_then(|id: i64| self.nodes.get_mut(&id));
        let Some(node) = node else {
            let message =
                format!("during liveness update {id} -> true: node not in the liveness table");
            return Answer::Refused { code: 2, message };
        };
        node.is_decommissioning = is_decommissioning;
        Answer::Accepted
    }

    /// Simulates `ALTER ... CONFIGURE ZONE` for the replica count, the range size or the
    /// compute-node constraint.
    fn configure(&mut self, text: &str) -> Answer {
        if let Some((target, constraints)) = text.split_once(pools::CLAUSE)
            && let Some(name) = target.strip_prefix("ALTER DATABASE \"")
        {
            return self.constrain_database(name.trim_end_matches('"'), constraints);
        }

        let index = text.find(" CONFIGURE ZONE ").unwrap_or(text.len());
        let (zone, clause) = text.split_at(index);
        let Some(zone) = zone.strip_prefix("ALTER ") else { return syntax_error() };
        if let Some((_, largest)) = clause.split_once(" range_max_bytes = ") {
            let Ok(largest) = largest.parse() else { return syntax_error() };
            self.range_max_bytes = Some(largest);
            self.split_ranges();
            return Answer::Accepted;
        }
        let number = clause.strip_prefix(" CONFIGURE ZONE USING num_replicas = ");
        let number = number.and_then(|number| number.parse().ok());
        let database = databases::zone_database(zone).filter(|name| *name != "system");
        if let Some((name, number)) = database.zip(number) {
            return self.replicate_database(name, number);
        }
        let exclude_compute = self.dialect().zones.exclude_compute;
        match number {
            Some(number) if zone == "RANGE default" => self.replicas = u64::from(number),
            Some(number) => self.system_replicas = u64::from(number),
            None if Some(clause.trim_start()) == exclude_compute => {
                self.closed_zones.insert(zone.to_owned());
            }
            None if Some(&*clause.trim_start().replace(UNCONSTRAINED, EXCLUDE_COMPUTE))
                == exclude_compute =>
            {
                self.closed_zones.remove(zone);
            }
            None => return syntax_error(),
        }
        Answer::Accepted
    }

    /// Simulates `SET CLUSTER SETTING name = value`.
    fn set(&mut self, text: &str) -> Answer {
        let assigned = text.split_whitespace().nth(3).zip(text.split_once('='));
        let Some((name, (_, value))) = assigned else { return syntax_error() };
        let value = value.trim();
        let quoted = value.strip_prefix('\'').and_then(|value| value.strip_suffix('\''));
        let value = quoted.map_or_else(|| value.to_owned(), |value| value.replace("''", "'"));
        let normalized = match self.setting(name) {
            Some(current) => settings::normalize(&value, &current),
            // The setting lists of the other dialects are incomplete.
            None => (!self.variant.is_default()).then(|| settings::normalize_untyped(&value)),
        };
        match normalized {
            Some(normalized) => {
                self.settings.insert(name.to_owned(), normalized);
                Answer::Accepted
            }
            // This error is assumed: the recordings cover only values that are too small.
            None => Answer::Refused {
                code: sqlstate("XXUUU"),
                message: format!("unknown cluster setting '{name}', or no value of it"),
            },
        }
    }

    pub(super) fn setting(&self, name: &str) -> Option<String> {
        let default = || self.default_settings().find(|(known, _)| *known == name);
        self.settings.get(name).cloned().or_else(|| default().map(|(_, value)| value.to_owned()))
    }
}

/// Splits a text at the semicolons outside quotes.
fn split_statements(text: &str) -> Vec<&str> {
    let (mut is_quoted, mut begin, mut all) = (false, 0, Vec::new());
    for (at, character) in text.char_indices() {
        is_quoted ^= character == '\'';
        if character == ';' && !is_quoted {
            all.extend(text.get(begin..at));
            begin = at + 1;
        }
    }
    all.extend(text.get(begin..));
    all.into_iter().map(str::trim).filter(|one| !one.is_empty()).collect()
}

pub(super) fn syntax_error() -> Answer {
    Answer::Refused {
        code: sqlstate("42601"),
        message: "at or near the statement: syntax error".to_owned(),
    }
}

/// The statement's text without trailing semicolons.
pub(super) fn trimmed_text(statement: &Statement) -> &str {
    statement.text.trim().trim_end_matches(';').trim_end()
}
