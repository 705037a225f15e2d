//! What the nodes of a simulated cluster answer to what they are told.

use super::super::commands::{AT_ONCE, GREETING};
use super::super::compute::{ANYWHERE, OFF};
use super::super::talk::WAITS_FOR_INIT;
use super::super::{databases, settings};
use super::{JOIN_MS, KaiwudbSim, printed, tables};
use crate::statement::{Answer, Statement, sqlstate};

impl KaiwudbSim {
    /// What the node at `asked` answers; `None`: silence.
    pub(super) fn reply(&mut self, asked: &str, text: &str, now_ms: u64) -> Option<Answer> {
        self.move_replicas(now_ms);
        if self.waiting.contains_key(asked) {
            return self.reply_before(asked, text, now_ms);
        }
        self.at(asked)?;
        let all = each(text);
        if all.len() > 1 {
            // One after the other, until one is refused.
            let mut answers = all.into_iter().map(|one| self.reply(asked, one, now_ms));
            return answers
                .find(|it| *it != Some(Answer::Accepted))
                .unwrap_or(Some(Answer::Accepted));
        }
        let mut words = text.split_whitespace();
        match (words.next(), words.next(), words.next()) {
            // Seen: "cluster has already been initialized", or "already connected to cluster"; both mean that it is done.
            (Some("init"), None, _) => Some(Answer::Accepted),
            (Some("debug"), ..) => Some(Answer::Accepted),
            _ if !self.acts() => None,
            (Some("node"), Some("decommission"), _) if text.ends_with(AT_ONCE) => {
                Some(Answer::Table(printed::held(self, text, now_ms)))
            }
            (Some("node"), Some("decommission"), Some(id)) => Some(self.decommission(id, true)),
            (Some("node"), Some("recommission"), Some(id)) => Some(self.decommission(id, false)),
            (Some("CREATE"), Some("TS" | "DATABASE"), _) => Some(self.create_database(text)),
            (Some("ALTER"), Some("TS"), _) => Some(self.set_retentions(text)),
            (Some("ALTER"), ..) => Some(self.configure(text)),
            (Some("SET"), Some("CLUSTER"), Some("SETTING")) => Some(self.set(text)),
            (Some("allocate"), Some("range"), _) => Some(Answer::Table(self.allocated())),
            _ if self.is_about_ranges(text) => Some(Answer::Table(tables::range_on(self, text))),
            _ => Some(tables::table(self, text, now_ms).map_or_else(unparsed, Answer::Table)),
        }
    }

    /// What is answered where nobody has let a node in.
    fn reply_before(&mut self, asked: &str, text: &str, now_ms: u64) -> Option<Answer> {
        match text {
            "init" if !self.is_founded => {
                self.is_founded = true;
                // Whoever is told is the first.
                let store = self.waiting.remove(asked)?;
                let others = std::mem::take(&mut self.waiting);
                self.waiting.insert(asked.to_owned(), store);
                self.let_in(now_ms);
                self.waiting = others;
                self.moved_ms = now_ms + JOIN_MS;
                self.let_in(now_ms);
                Some(Answer::Accepted)
            }
            text if text.starts_with(self.says_that_it_waits_to()) => {
                let message = format!("{WAITS_FOR_INIT}; Admin not available");
                Some(Answer::Refused { code: 14, message })
            }
            _ => None,
        }
    }

    /// What it answers at once before its cluster has begun, and so by gRPC.
    fn says_that_it_waits_to(&self) -> &'static str {
        if self.dialect().direct.is_some() { "node " } else { GREETING.text }
    }

    fn is_about_ranges(&self, text: &str) -> bool {
        let direct = self.dialect().direct.as_ref();
        direct.is_some_and(|direct| text.starts_with(direct.tables.held_by))
    }

    fn decommission(&mut self, id: &str, is_to_leave: bool) -> Answer {
        let node = id.parse().ok().and_then(|id: i64| self.nodes.get_mut(&id));
        let Some(node) = node else {
            let message =
                format!("during liveness update {id} -> true: node not in the liveness table");
            return Answer::Refused { code: 2, message };
        };
        node.is_decommissioning = is_to_leave;
        Answer::Accepted
    }

    /// `ALTER ... CONFIGURE ZONE USING num_replicas = n`, or whether data keep off nodes that only compute.
    fn configure(&mut self, text: &str) -> Answer {
        let place = text.find(" CONFIGURE ZONE ").unwrap_or(text.len());
        let (zone, said) = text.split_at(place);
        let Some(zone) = zone.strip_prefix("ALTER ") else { return unparsed() };
        if let Some((_, largest)) = said.split_once(" range_max_bytes = ") {
            let Ok(largest) = largest.parse() else { return unparsed() };
            self.largest = Some(largest);
            self.split_ranges();
            return Answer::Accepted;
        }
        let number = said.strip_prefix(" CONFIGURE ZONE USING num_replicas = ");
        let number = number.and_then(|it| it.parse().ok());
        let database = databases::of_zone(zone).filter(|name| *name != "system");
        if let Some((name, number)) = database.zip(number) {
            return self.replicate_database(name, number);
        }
        let keep_off = self.dialect().zones.keep_off;
        match number {
            Some(number) if zone == "RANGE default" => self.replicas = u64::from(number),
            Some(number) => self.own_replicas = u64::from(number),
            None if Some(said.trim_start()) == keep_off => {
                self.closed_zones.insert(zone.to_owned());
            }
            None if Some(&*said.trim_start().replace(ANYWHERE, OFF)) == keep_off => {
                self.closed_zones.remove(zone);
            }
            None => return unparsed(),
        }
        Answer::Accepted
    }

    /// `SET CLUSTER SETTING name = value`.
    fn set(&mut self, text: &str) -> Answer {
        let assigned = text.split_whitespace().nth(3).zip(text.split_once('='));
        let Some((name, (_, value))) = assigned else { return unparsed() };
        let value = value.trim();
        let quoted = value.strip_prefix('\'').and_then(|value| value.strip_suffix('\''));
        let value = quoted.map_or_else(|| value.to_owned(), |value| value.replace("''", "'"));
        let shown = match self.setting(name) {
            Some(seen) => settings::shown(&value, &seen),
            // Of the others not all are known.
            None => (!self.branch.is_usual()).then(|| settings::guessed(&value)),
        };
        match shown {
            Some(shown) => {
                self.settings.insert(name.to_owned(), shown);
                Answer::Accepted
            }
            // Assumed: the recordings only have values that are too small.
            None => Answer::Refused {
                code: sqlstate("XXUUU"),
                message: format!("unknown cluster setting '{name}', or no value of it"),
            },
        }
    }

    pub(super) fn setting(&self, name: &str) -> Option<String> {
        let begun = || self.first_settings().find(|(known, _)| *known == name);
        self.settings.get(name).cloned().or_else(|| begun().map(|(_, value)| value.to_owned()))
    }
}

/// The statements in a text.
fn each(text: &str) -> Vec<&str> {
    let (mut is_quoted, mut begin, mut all) = (false, 0, Vec::new());
    for (at, sign) in text.char_indices() {
        is_quoted ^= sign == '\'';
        if sign == ';' && !is_quoted {
            all.extend(text.get(begin..at));
            begin = at + 1;
        }
    }
    all.extend(text.get(begin..));
    all.into_iter().map(str::trim).filter(|one| !one.is_empty()).collect()
}

pub(super) fn unparsed() -> Answer {
    Answer::Refused {
        code: sqlstate("42601"),
        message: "at or near the statement: syntax error".to_owned(),
    }
}

/// What is said to it, without what may end it.
pub(super) fn plain(statement: &Statement) -> &str {
    statement.text.trim().trim_end_matches(';').trim_end()
}
