//! Counts the values of one replica from the statistics in its data files. A query cannot do that,
//! because IoTDB sends every query to the region's leader. `counts.sh` runs in the DataNode's
//! container.

use serde_json::Value;

use crate::engine::{CommandOutput, MalformedOutput, PodCommand, ResponseError};
use crate::iotdb::backup::sql;
use crate::iotdb::databases::is_tree_model;
use crate::iotdb::queries::ALL_TTL;
use crate::iotdb::repair::script_argv;
use crate::iotdb::scripts;
use crate::replication::comparison::{BucketCounts, ComparisonStatements, ReplicaCounts};
use crate::rows::Rows;
use crate::statement::{Answer, QuerySpec, Statement};

/// The first word of a statement that runs the script instead of SQL.
pub const PROGRAM: &str = "count-values";

/// The output of the script, with one [`BucketCounts`] in each row.
pub const COUNTS: QuerySpec = QuerySpec {
    text: "the count of a replica's values",
    columns: &["bucket", "least", "most", "first", "last"],
};

pub(super) fn statements(group: i64, database: &str) -> ComparisonStatements {
    let count = Statement::read(format!("{PROGRAM} {group}"));
    if is_tree_model(database) {
        let flush = Statement::change(format!("FLUSH {database}"));
        return ComparisonStatements { retention: Statement::read(ALL_TTL.text), flush, count };
    }
    let database = sql::identifier(database);
    ComparisonStatements {
        retention: Statement::read(format!("SHOW TABLES FROM {database}")).with_table_dialect(),
        flush: Statement::change(format!("FLUSH {database}")).with_table_dialect(),
        count,
    }
}

pub(super) fn read(response: &Answer) -> Result<ReplicaCounts, ResponseError> {
    let rows = Rows::new(COUNTS, Some(response))?;
    let signed = |column| rows.column(column, Value::as_i64);
    let (buckets, first, last) = (signed("bucket")?, signed("first")?, signed("last")?);
    let (least, most) = (rows.counts("least")?, rows.counts("most")?);
    let counts = |at: usize| BucketCounts {
        least: least[at],
        most: most[at],
        first: first[at],
        last: last[at],
    };
    Ok(ReplicaCounts(buckets.into_iter().zip((0..).map(counts)).collect()))
}

/// In both dialects, a row starts with a path or a table, and its TTL.
pub(super) fn expires_rows(database: &str, response: &Answer) -> bool {
    let Answer::ResultTable(table) = response else { return true };
    table.rows.iter().any(|row| {
        let [name, ttl, ..] = row.as_slice() else { return true };
        let path = name.as_str().unwrap_or_default().trim_end_matches(".**");
        let applies = !is_tree_model(database)
            || sql::is_below(path, database)
            || sql::is_below(database, path);
        applies && sql::ttl_millis(ttl).is_some()
    })
}

/// Returns the pod command if the statement invokes the script.
pub(in crate::iotdb) fn command(statement: &Statement) -> Option<PodCommand> {
    let argv = script_argv(statement, PROGRAM, scripts::COUNTS)?;
    Some(PodCommand { container: "datanode", argv, parse_response })
}

fn parse_response(output: &CommandOutput) -> Result<Answer, MalformedOutput> {
    if output.exit_code != 0 {
        // The script prints a dot for each file, so that proxies do not close an idle connection.
        let message = output.stderr.lines().last().unwrap_or_default().trim_matches('.').to_owned();
        return Ok(Answer::Refused { code: output.exit_code, message });
    }
    let number = |word: &str| word.parse::<i64>().map_or(Value::Null, Value::from);
    let rows = output.stdout.lines().map(|line| line.split(' ').map(number).collect()).collect();
    Ok(Answer::ResultTable(COUNTS.table(rows)))
}
