//! IoTDB's REST codec, tested with recorded and arbitrary bytes.

use db_engine::iotdb::rest;
use db_engine::statement::{Answer, ResultTable, SqlDialect, Statement};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::config::proptest_config;
use crate::recorded;

#[test]
fn recorded_responses_round_trip() {
    let lines = recorded::survey().into_iter().chain(recorded::statements());
    for line in lines.chain(recorded::refusals()) {
        let Ok(answer) = rest::parse(line.dialect(), line.http(), &line.body()) else {
            assert!(line.fields["answer"].is_null(), "{}", line.fields);
            continue;
        };
        if line.text("sql").starts_with("SELECT s") {
            // Data rows are parsed, but the simulated server renders only `SHOW` responses.
            continue;
        }
        assert_eq!(
            rest::render(line.dialect(), &answer),
            (line.http(), line.fields["answer"].clone())
        );
    }
}

#[test]
fn html_is_an_error_and_bad_credentials_a_refusal() {
    let lines = recorded::refusals();
    let html: Vec<_> = lines.iter().filter(|line| line.fields["answer"].is_null()).collect();
    assert_eq!(html.iter().map(|line| line.http()).collect::<Vec<_>>(), [500, 404]);
    for line in html {
        let error = rest::parse(line.dialect(), line.http(), &line.body()).unwrap_err();
        assert!(
            error.to_string().contains(&format!("not a JSON object: Error {} ", line.http())),
            "{error}"
        );
    }
    let denied = lines.iter().filter(|line| line.http() == 401).map(recorded::RecordedLine::answer);
    let codes: Vec<i64> = denied
        .map(|answer| match answer {
            Answer::Refused { code, .. } => code,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(codes, [800, 801]);
}

#[test]
fn select_includes_time_column() {
    let lines = recorded::refusals();
    let select = |sql: &str| lines.iter().find(|line| line.text("sql") == sql).unwrap().table();
    let two = select("SELECT s0,s1 FROM root.sg1.d0");
    assert_eq!(two.columns, ["Time", "root.sg1.d0.s0", "root.sg1.d0.s1"]);
    assert_eq!(two.rows[0], [json!(1_700_000_000_000_i64), json!(0.5), json!(0.0)]);
    assert_eq!(select("SELECT s9 FROM root.sg1.d0").rows.len(), 0);
}

#[test]
fn requests_use_the_right_endpoint_and_round_trip() {
    let two = [Statement::read("SHOW CLUSTER"), Statement::change("FLUSH \"x\\\n")];
    for statement in two.clone().into_iter().chain(two.map(Statement::with_table_dialect)) {
        let (path, body) = rest::request(&statement);
        assert_eq!(rest::parse_request(path, body.to_string().as_bytes()), Ok(statement));
    }
    let status = |path: &str, body: &str| rest::parse_request(path, body.as_bytes()).unwrap_err().0;
    assert_eq!(status("/rest/v2/nosuch", "{}"), 404);
    assert_eq!(status(rest::QUERY, "not json"), 500);
    let (http, body) = rest::parse_request(rest::QUERY, b"{}").unwrap_err();
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((http, &body["code"]), (200, &json!(305)));
}

#[test]
fn inconsistent_lists_are_rejected() {
    for body in [
        json!({"column_names": ["a", "b"], "values": [[1, 2], [3]]}),
        json!({"column_names": ["a"], "values": [[1], [2]]}),
        json!({"column_names": ["a"], "values": [1]}),
        json!({"column_names": [1], "values": []}),
        json!({"values": {}}),
        json!({"message": "code is missing"}),
        json!([]),
    ] {
        assert!(
            rest::parse(SqlDialect::Standard, 200, body.to_string().as_bytes()).is_err(),
            "{body}"
        );
    }
    assert!(
        rest::parse(SqlDialect::Standard, 503, br#"{"code":200}"#).is_err(),
        "a success body with an HTTP error status is an error"
    );
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn arbitrary_bytes_never_panic(http: u16, body: Vec<u8>) {
        let _ = rest::parse(SqlDialect::Standard, http, &body);
        let _ = rest::parse_request(rest::QUERY, &body);
    }

    #[test]
    fn malformed_response_never_panics(
        names in prop::collection::vec(".{0,4}", 0..4),
        values in prop::collection::vec(prop::collection::vec(any::<i64>(), 0..3), 0..4),
        times in prop::option::of(prop::collection::vec(any::<i64>(), 0..3)),
        which in prop::sample::select(vec!["column_names", "expressions"]),
    ) {
        let body = json!({which: names, "values": values, "timestamps": times});
        let _ = rest::parse(SqlDialect::Standard, 200, body.to_string().as_bytes());
    }

    #[test]
    fn rectangular_tables_round_trip(
        rows in prop::collection::vec((any::<i64>(), ".*"), 0..5),
    ) {
        let rows = rows.into_iter().map(|(number, text)| vec![json!(number), json!(text)]);
        let columns = vec!["Number".to_owned(), "Text".to_owned()];
        let answer = Answer::ResultTable(ResultTable { columns, rows: rows.collect() });
        for dialect in [SqlDialect::Standard, SqlDialect::TableModel] {
            let (http, body) = rest::render(dialect, &answer);
            let parsed = rest::parse(dialect, http, body.to_string().as_bytes());
            prop_assert_eq!(parsed.as_ref(), Ok(&answer));
        }
    }
}

/// 2.0.12 has empty lists where earlier releases have null.
#[test]
fn aggregate_has_no_time_column() {
    for absent in ["null", "[]"] {
        let body = format!(
            r#"{{"expressions": ["c0"], "column_names": {absent}, "timestamps": {absent}, "values": [[77]]}}"#
        );
        let Ok(Answer::ResultTable(table)) =
            rest::parse(SqlDialect::Standard, 200, body.as_bytes())
        else {
            panic!("{body}")
        };
        assert_eq!((table.columns, table.rows), (vec!["c0".to_owned()], vec![vec![77.into()]]));
    }
}

#[test]
fn responses_of_the_current_release_are_tables() {
    for line in include_str!("recorded/rest-2.0.12.jsonl").lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let dialect =
            if line["dialect"] == "table" { SqlDialect::TableModel } else { SqlDialect::Standard };
        let Ok(Answer::ResultTable(table)) =
            rest::parse(dialect, 200, line["response"].to_string().as_bytes())
        else {
            panic!("{line}")
        };
        assert_eq!(
            table.columns[0] == "Time",
            line["sql"].as_str().unwrap().starts_with("select"),
            "{line}"
        );
    }
}
