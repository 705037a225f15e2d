//! The fingerprint of a backup of files: the number of values in each table. TDengine counts rows
//! from the indexes of its blocks.

use std::collections::BTreeMap;

use serde_json::Value;

use super::digest::COLUMNS_PER_QUERY;
use super::schema::{self, TaosColumn, TaosTable, TaosType};
use super::sql;
use crate::backup::cluster_files::TableCensus;
use crate::backup::{
    Answers, DatabaseDefinition, Fingerprint, FingerprintMethod, QueryResult, SeriesDigest,
    TableWidth, TimeRange, gather,
};
use crate::statement::Statement;

pub(super) fn widths(database: &DatabaseDefinition) -> BTreeMap<String, TableWidth> {
    schema::tables(database).iter().map(|table| (table.name.clone(), width_of(table))).collect()
}

fn width_of(table: &TaosTable) -> TableWidth {
    // A child table has its name and its tags.
    let child_table = if table.tags.is_empty() { 0 } else { table.tags.len() as u64 + 1 };
    TableWidth { row: table.columns.len() as u64 + child_table, child_table }
}

/// With [`FingerprintMethod::Decoded`], the queries also read every value. TDengine rejects them if
/// a page fails its checksum.
pub(super) fn fingerprint(
    method: FingerprintMethod,
    database: &DatabaseDefinition,
    range: TimeRange,
    answers: &Answers,
) -> QueryResult<Fingerprint> {
    let read = |table: &TaosTable| {
        let path = sql::path(&database.name, &table.name);
        let width = database.widths.get(&table.name).copied().unwrap_or_else(|| width_of(table));
        let (rows, width) = if range != TimeRange::TIMELESS {
            let source = format!("{path} WHERE {}", table.filter(range));
            let groups = match method {
                FingerprintMethod::Decoded => table.columns.chunks(COLUMNS_PER_QUERY).collect(),
                _ => vec![&[][..]],
            };
            let counts =
                gather(groups.into_iter().map(|decoded| count(&source, decoded, answers)))?;
            (counts.into_iter().min().unwrap_or(0), width.row)
        } else if width.child_table > 0 {
            (count(&format!("(SELECT TAGS tbname FROM {path})"), &[], answers)?, width.child_table)
        } else {
            (0, 0)
        };
        // Retention compares the total with that of backups in slices, which count values.
        Ok((table.name.clone(), SeriesDigest::new(rows.saturating_mul(width), Vec::new())))
    };
    let all = gather(schema::tables(database).iter().map(read))?;
    Ok(all.into_iter().filter(|(_, digest)| digest.count > 0).collect())
}

fn count(source: &str, decoded: &[TaosColumn], answers: &Answers) -> QueryResult<u64> {
    let sums =
        String::from_iter(decoded.iter().map(|column| format!(", SUM({})", as_number(column))));
    let response =
        answers.table(&Statement::read(format!("SELECT COUNT(*){sums} FROM {source}")))?;
    // With `countAlwaysReturnValue` off, a range without rows gives no result row.
    let Some(row) = response.table.rows.first() else { return Ok(0) };
    row.first().and_then(Value::as_u64).ok_or_else(|| response.invalid("COUNT(*)"))
}

/// A dropped table leaves its rows in the files, so only the list of tables shows the change.
pub(super) fn table_census(
    database: &str,
    created_until: Option<i64>,
    answers: &Answers,
) -> QueryResult<Option<TableCensus>> {
    let created = "CAST(create_time AS BIGINT)";
    let limit = created_until.map(|time| format!(" AND {created} <= {time}")).unwrap_or_default();
    // The sum of whole IDs would overflow.
    let response = answers.table(&Statement::read(format!(
        "SELECT COUNT(*), SUM(uid & 4294967295), MAX({created}) \
         FROM information_schema.ins_tables WHERE db_name = {}{limit}",
        sql::literal(database)
    )))?;
    let Some(row) = response.table.rows.first() else { return Ok(None) };
    let number = |column: usize| {
        row.get(column).and_then(Value::as_u64).ok_or_else(|| response.invalid("ins_tables"))
    };
    let count = number(0)?;
    if count == 0 {
        return Ok(None);
    }
    Ok(Some(TableCensus { created_until: number(2)?.cast_signed(), count, id_sum: number(1)? }))
}

/// Returns an expression that a block's statistics cannot answer.
fn as_number(column: &TaosColumn) -> String {
    use TaosType::*;
    let name = column.quoted();
    match column.kind {
        Bool | Int | Integer | Timestamp | Float | Double | Decimal => {
            format!("CAST({name} AS BIGINT)")
        }
        Varchar | Nchar | Varbinary | Geometry | Json | Blob | Unknown => format!("LENGTH({name})"),
    }
}
