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
