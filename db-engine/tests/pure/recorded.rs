//! Requests and responses recorded from a real IoTDB cluster.

use db_engine::iotdb::rest;
use db_engine::statement::{Answer, Mode, ResultTable, SqlDialect, Statement};
use serde_json::Value;

/// One recorded request and its response.
pub(crate) struct RecordedLine {
    pub(crate) fields: Value,
}

impl RecordedLine {
    pub(crate) fn text(&self, name: &str) -> &str {
        self.fields[name].as_str().unwrap_or_default()
    }

    pub(crate) fn http(&self) -> u16 {
        self.fields["http"].as_u64().and_then(|http| http.try_into().ok()).unwrap()
    }

    /// The response body as sent, except for whitespace.
    pub(crate) fn body(&self) -> Vec<u8> {
        match &self.fields["answer"] {
            Value::Null => self.text("answer_text").as_bytes().to_vec(),
            answer => answer.to_string().into_bytes(),
        }
    }

    pub(crate) fn statement(&self) -> Statement {
        let reads = [rest::QUERY, rest::TABLE_QUERY].contains(&self.text("path"));
        let mode = if reads { Mode::Read } else { Mode::Change };
        Statement { dialect: self.dialect(), ..Statement::new(self.text("sql"), mode) }
    }

    pub(crate) fn dialect(&self) -> SqlDialect {
        let is_table_dialect =
            [rest::TABLE_QUERY, rest::TABLE_NON_QUERY].contains(&self.text("path"));
        if is_table_dialect { SqlDialect::TableModel } else { SqlDialect::Standard }
    }

    pub(crate) fn answer(&self) -> Answer {
        rest::parse(self.dialect(), self.http(), &self.body()).unwrap()
    }

    pub(crate) fn table(&self) -> ResultTable {
        match self.answer() {
            Answer::ResultTable(table) => table,
            other => panic!("{}: {other:?} is not a table", self.text("sql")),
        }
    }
}

/// Responses to the topology queries at several moments, four lines each.
pub(crate) fn survey() -> Vec<RecordedLine> {
    lines(include_str!("recorded/survey.jsonl"))
}

/// Each statement that the simulator answers with a table.
pub(crate) fn statements() -> Vec<RecordedLine> {
    lines(include_str!("recorded/statements.jsonl"))
}

/// Refusals and invalid responses.
pub(crate) fn refusals() -> Vec<RecordedLine> {
    lines(include_str!("recorded/refusals.jsonl"))
}

/// Member states and region leaders while the cluster is not fully healthy.
pub(crate) fn settled() -> Vec<RecordedLine> {
    lines(include_str!("recorded/settled.jsonl"))
}

/// Responses of IoTDB 2.0.7 to member removals, and to statements sent without a ConfigNode quorum.
pub(crate) fn removals() -> Vec<RecordedLine> {
    lines(include_str!("recorded/removals.jsonl"))
}

/// Statements that create databases and set their TTL, between the responses that list the databases.
pub(crate) fn databases() -> Vec<RecordedLine> {
    lines(include_str!("recorded/databases.jsonl"))
}

/// Statements with effects that only a later statement shows, such as `SET CONFIGURATION`.
pub(crate) fn side_effects() -> Vec<RecordedLine> {
    lines(include_str!("recorded/side-effects.jsonl"))
}

/// Responses of 1.3 and 2.0.12 during failures.
pub(crate) fn incidents() -> Vec<RecordedLine> {
    lines(include_str!("recorded/incidents.jsonl"))
}

/// The users `grafana` and `ingest` of each engine.
pub(crate) fn users() -> Vec<RecordedLine> {
    lines(include_str!("recorded/users.jsonl"))
}

fn lines(file: &str) -> Vec<RecordedLine> {
    file.lines().map(|line| RecordedLine { fields: serde_json::from_str(line).unwrap() }).collect()
}
