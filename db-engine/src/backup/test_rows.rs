//! The rows with which a drill proves that a restored database keeps working.

use serde_json::Value;

use super::{Answers, DatabaseDefinition, Definition, QueryResult};
use crate::statement::Statement;

/// The name of the table that receives the rows.
pub const TABLE: &str = "tsinfra_drill";

/// The number of rows in each database. TDengine gets a table for each, which is enough to reuse the
/// free pages of its table index.
pub const ROWS: u32 = 500;

/// A shorter TTL could delete the rows before they are read.
const RETENTION_SECONDS_MIN: u64 = 86_400;

/// An engine's statements for the test rows of one database.
pub struct TestRows {
    /// Creates the tables, inserts [`ROWS`] rows, and flushes them.
    pub write: Vec<Statement>,
    /// Returns the number of rows in the column `n`.
    pub count: Statement,
}

impl TestRows {
    pub fn read_count(&self, answers: &Answers) -> QueryResult<u64> {
        let answer = answers.table(&self.count)?;

        // An aggregate of no rows has no row in some databases.
        let Some(row) = answer.table.rows.first() else { return Ok(0) };
        let cell = answer.table.column("n").and_then(|column| row.get(column));
        let count = match cell {
            Some(Value::String(text)) => text.parse().ok(),
            Some(number) => number.as_u64(),
            None => None,
        };
        count.ok_or_else(|| answer.invalid("n"))
    }
}

/// False if the database's TTL is too short for a test.
pub fn can_keep(database: &DatabaseDefinition) -> bool {
    database.retention_seconds.is_none_or(|seconds| seconds >= RETENTION_SECONDS_MIN)
}

/// Returns one tuple for each row, from its number and its timestamp. `now` is in Unix seconds.
pub(crate) fn tuples(
    database: &DatabaseDefinition,
    now: i64,
    tuple: impl Fn(u32, i64) -> String,
) -> Vec<String> {
    (0..ROWS).map(|number| tuple(number, database.ticks(now) - i64::from(number))).collect()
}

/// True if the statement that creates the database contains these words.
pub(crate) fn is_created_with(database: &DatabaseDefinition, words: &str) -> bool {
    let creation = database.definitions.iter().find(|found| found.key == Definition::DATABASE);
    creation.is_some_and(|creation| creation.statement("", "").text.contains(words))
}
