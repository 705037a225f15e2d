//! The results of plain queries, and their comparison.

use std::collections::BTreeMap;

use db_engine::statement::{ResultTable, Statement};
use serde_json::Value;

use crate::Error;
use crate::client::Client;

/// The sorted rows that each query returns.
pub(crate) type Dump = BTreeMap<String, Vec<String>>;

pub(crate) async fn read(client: &Client<'_>, queries: &[Statement]) -> Result<Dump, Error> {
    let results = client.run(&client.any_pod().await?, queries).await?;
    let texts = queries.iter().map(|query| query.text.clone());
    Ok(texts.zip(results.iter().map(sorted_rows)).collect())
}

fn sorted_rows(table: &ResultTable) -> Vec<String> {
    let text = |row: &Vec<Value>| {
        let mut cells = Vec::from_iter(row.iter().enumerate());
        // IoTDB returns the series of a device in no particular order.
        if table.columns.first().is_some_and(|name| name == "Time") {
            cells.sort_by_key(|(index, _)| &table.columns[*index]);
        }
        Value::from_iter(cells.into_iter().map(|(_, cell)| cell.clone())).to_string()
    };
    let mut rows = Vec::from_iter(table.rows.iter().map(text));
    rows.sort();
    rows
}

pub(crate) fn compare(wanted: &Dump, found: &Dump) -> Result<(), String> {
    let first_difference = |rows: &[String], others: &[String]| {
        let row = rows.iter().find(|row| others.binary_search(row).is_err());
        row.map_or("none", String::as_str).to_owned()
    };
    let mut differences = Vec::new();
    for (query, wanted) in wanted {
        let found = &found[query];
        if found != wanted {
            differences.push(format!(
                "`{query}` returns {} rows, expected {}\n  first missing: {}\n  first unexpected: {}",
                found.len(),
                wanted.len(),
                first_difference(wanted, found),
                first_difference(found, wanted),
            ));
        }
    }
    if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
}

/// Removes the rows of IoTDB's tables that have no field value and were not restored, and returns
/// their number. The manual lists this limit: `LOAD` can skip a row whose columns were all dropped.
pub(crate) fn remove_skipped_rows(wanted: &mut Dump, found: &Dump) -> usize {
    // The fields follow the time and the only tag.
    let has_no_value = |row: &str| {
        let cells: Vec<Value> = serde_json::from_str(row).unwrap_or_default();
        cells.len() > 2 && cells[2..].iter().all(Value::is_null)
    };
    let mut removed = 0;
    for (query, rows) in wanted {
        if query.starts_with("SELECT * FROM \"") {
            let before = rows.len();
            rows.retain(|row| !has_no_value(row) || found[query].binary_search(row).is_ok());
            removed += before - rows.len();
        }
    }
    removed
}

#[test]
fn only_a_table_row_without_values_may_be_skipped() {
    let is_accepted = |query: &str, row: &str| {
        let mut wanted = Dump::from([(query.to_owned(), vec![row.to_owned()])]);
        let found = Dump::from([(query.to_owned(), Vec::new())]);
        remove_skipped_rows(&mut wanted, &found);
        compare(&wanted, &found).is_ok()
    };
    assert!(is_accepted(r#"SELECT * FROM "a"."b""#, r#"[1,"site",null,null]"#));
    assert!(!is_accepted(r#"SELECT * FROM "a"."b""#, r#"[1,"site",null,0]"#));
    assert!(!is_accepted("SELECT * FROM root.a.b", "[1,5,null]"));
}

#[test]
fn only_the_order_of_rows_and_series_may_differ() {
    let dump = |columns: [&str; 3], rows: &str| {
        let columns = columns.map(str::to_owned).to_vec();
        let table = ResultTable { columns, rows: serde_json::from_str(rows).unwrap() };
        Dump::from([("SELECT".to_owned(), sorted_rows(&table))])
    };
    let source = dump(["Time", "a", "b"], "[[1, 5, 6], [2, 7, null]]");
    assert_eq!(compare(&source, &dump(["Time", "b", "a"], "[[2, null, 7], [1, 6, 5]]")), Ok(()));
    for wrong in
        ["[[1, 5, 6]]", "[[1, 6, 5], [2, 7, null]]", "[[1, 5, 6], [1, 5, 6], [2, 7, null]]"]
    {
        assert!(compare(&source, &dump(["Time", "a", "b"], wrong)).is_err(), "{wrong}");
    }
}
