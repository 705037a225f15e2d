//! Tests that queries of several devices give the same fingerprints as queries of single series.

use std::cell::Cell;

use db_engine::backup::{
    Backups, ColumnShape, DatabaseDefinition, FingerprintMethod, TableShape, TimeRange, ValueKind,
};
use db_engine::iotdb::Iotdb;
use db_engine::statement::{Answer, ResultTable};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::scale::serve;
use crate::config::proptest_config;

/// How the database responds to `ALIGN BY DEVICE`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Response {
    Complete,
    Rejected,
    OmitsDevice,
    RepeatsDevice,
    OmitsColumn,
}

/// Gives each aggregate of each series a value of its own.
fn value(function: &str, path: &str) -> Value {
    let text = format!("{function} {}", path.replace('`', ""));
    json!(text.bytes().fold(7, |hash: u64, byte| (hash * 31 + u64::from(byte)) % 1_000_003) + 1)
}

fn answer(query: &str, response: Response) -> Answer {
    let (list, rest) = query["SELECT ".len()..].split_once(" FROM ").unwrap();
    let is_by_device = query.ends_with(" ALIGN BY DEVICE");
    let sources = rest.split(" WHERE ").next().unwrap().trim_end_matches(" ALIGN BY DEVICE");

    let mut result = ResultTable { columns: vec!["Device".to_owned()], rows: Vec::new() };
    result.columns.extend(list.split(", ").map(|item| item.rsplit(' ').next().unwrap().to_owned()));
    for source in sources.split(", ") {
        let cells = list.split(", ").map(|item| {
            let (function, rest) = item.split_once('(').unwrap();
            value(function, &format!("{source}.{}", rest.split_once(')').unwrap().0))
        });
        result.rows.push([json!(source)].into_iter().chain(cells).collect());
    }

    match if is_by_device { response } else { Response::Complete } {
        Response::Complete => {}
        Response::Rejected => return Answer::Refused { code: 701, message: "types".to_owned() },
        Response::OmitsDevice => drop(result.rows.remove(1)),
        Response::RepeatsDevice => {
            let mut partial = vec![json!(1); result.columns.len()];
            partial[0] = result.rows[0][0].clone();
            result.rows.insert(0, partial);
        }
        Response::OmitsColumn => result.columns[1].clear(),
    }
    if !is_by_device {
        result.columns.remove(0);
        result.rows[0].remove(0);
    }
    Answer::ResultTable(result)
}

/// Has a device for each width. The first device is the database itself.
fn database(widths: &[usize]) -> DatabaseDefinition {
    let mut columns = Vec::new();
    for (number, width) in widths.iter().enumerate() {
        let device = if number == 0 { String::new() } else { format!("hall.`d.{number}`.") };
        columns.extend((0..*width).map(|at| ColumnShape {
            name: format!("{device}s{at}"),
            kind: if at % 3 == 2 { ValueKind::Text } else { ValueKind::Number },
        }));
    }
    let table = TableShape { name: String::new(), time_column: Some("time".to_owned()), columns };
    DatabaseDefinition { name: "root.a".to_owned(), tables: vec![table], ..Default::default() }
}

const RANGE: TimeRange = TimeRange { start: 0, end: 9 };

proptest! {
    #![proptest_config(proptest_config(48))]

    #[test]
    fn each_series_gets_its_own_aggregates(
        widths in prop::collection::vec(prop::sample::select(vec![1_usize, 4, 130]), 1..40),
        response in prop::sample::select(vec![
            Response::Complete,
            Response::Rejected,
            Response::OmitsDevice,
            Response::RepeatsDevice,
            Response::OmitsColumn,
        ]),
    ) {
        let database = database(&widths);
        let found = serve(
            |query| answer(query, response),
            |answers| Iotdb.fingerprint(FingerprintMethod::Statistics, &database, RANGE, answers),
        ).unwrap();
        let bounds =
            serve(|query| answer(query, response), |answers| Iotdb.time_bounds(&database, answers));

        let mut times = Vec::new();
        prop_assert_eq!(found.len(), database.tables[0].columns.len());
        for column in &database.tables[0].columns {
            let of = |function: &str| value(function, &format!("root.a.{}", column.name));
            let mut aggregates = ["avg", "min_value", "max_value"].map(|name| of(name).as_f64()).to_vec();
            aggregates.retain(|_| column.kind == ValueKind::Number);

            let digest = &found[&column.name];
            prop_assert_eq!((Some(digest.count), &digest.aggregates), (of("count").as_u64(), &aggregates));
            times.extend(["min_time", "max_time"].map(|name| of(name).as_i64().unwrap()));
        }
        times.sort_unstable();
        prop_assert_eq!(bounds, Ok(Some(TimeRange { start: times[0], end: times[times.len() - 1] + 1 })));
    }
}

#[test]
fn similar_devices_share_their_queries() {
    let database = database(&[20; 500]);
    let queries = Cell::new(0);
    let counting = |query: &str| {
        queries.update(|count| count + 1);
        answer(query, Response::Complete)
    };

    serve(counting, |answers| {
        Iotdb.fingerprint(FingerprintMethod::Statistics, &database, RANGE, answers)
    })
    .unwrap();
    assert_eq!(queries.get(), 20);
}
