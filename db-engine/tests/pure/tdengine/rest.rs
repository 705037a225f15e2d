//! TDengine's REST codec, tested with recorded and arbitrary bytes.

use db_engine::statement::{Answer, Mode, ResultTable, Statement};
use db_engine::tdengine::rest;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::moments::lines;
use crate::config::proptest_config;

fn refusals() -> Vec<Value> {
    lines(include_str!("../recorded/tdengine/refusals.jsonl"))
}

fn parsed(line: &Value) -> Result<Answer, String> {
    let http = line["http"].as_u64().and_then(|http| http.try_into().ok()).unwrap();
    let body = match &line["answer"] {
        Value::Null => line["answer_text"].as_str().unwrap().to_owned(),
        answer => answer.to_string(),
    };
    rest::parse(http, body.as_bytes()).map_err(|error| error.to_string())
}

/// The `timing` field is unused, so the comparison ignores it.
#[test]
fn recorded_responses_round_trip() {
    for line in refusals() {
        let Ok(answer) = parsed(&line) else { continue };
        let mut sent = line["answer"].clone();
        sent.as_object_mut().unwrap().remove("timing");
        assert_eq!(json!([line["http"], sent]), json!(rest::render(&answer)), "{line}");
    }
}

/// An unreachable database is reported with HTTP 200 after 20 s. The statement's outcome is then unknown.
#[test]
fn connection_failure_is_not_a_refusal() {
    let errors: Vec<String> = refusals().iter().filter_map(|line| parsed(line).err()).collect();
    assert_eq!(errors.len(), 2, "{errors:?}");
    assert!(
        errors[0].contains("outcome of the statement is unknown")
            && errors[0].contains("Unable to establish"),
        "{errors:?}"
    );
    assert!(
        errors[1].contains("HTTP 404: the response is not a JSON object: 404 page"),
        "{errors:?}"
    );
    for code in [32, 981, 983] {
        let body = json!({ "code": code, "desc": "goes on in the background" }).to_string();
        assert!(rest::parse(200, body.as_bytes()).is_err(), "{code}");
    }
}

/// An accepted statement therefore never proves that the change happened.
#[test]
fn community_edition_accepts_ignored_statements() {
    let lines = refusals();
    let split = lines.iter().find(|line| line["sql"] == "SPLIT VGROUP 4").unwrap();
    assert_eq!(parsed(split), Ok(Answer::Accepted));
}

#[test]
fn requests_round_trip() {
    for statement in [Statement::read("SHOW DNODES"), Statement::long_running("DROP DNODE 4")] {
        let (path, body) = rest::request(&statement);
        assert_eq!((path, body.as_str()), ("/rest/sql", statement.text.as_str()));
        assert_eq!(rest::parse_request(path, body.as_bytes()), Ok(statement));
    }
    let change = Statement { mode: Mode::Change, ..Statement::long_running("DROP DNODE 4") };
    assert_eq!(rest::request(&change).0, "/rest/sql");
}

/// The expected errors were recorded for the same request bodies.
#[test]
fn empty_statement_is_rejected() {
    for line in refusals() {
        let sql = line["sql"].as_str().unwrap();
        if !sql.trim().is_empty() {
            continue;
        }
        let path = if line["http"] == 404 { "/rest/nosuch" } else { rest::SQL };
        let (http, body) = rest::parse_request(path, sql.as_bytes()).unwrap_err();
        assert_eq!(json!(http), line["http"]);
        match &line["answer"] {
            Value::Null => assert_eq!(json!(body), line["answer_text"]),
            answer => {
                let body: Value = serde_json::from_str(&body).unwrap();
                assert_eq!(body["code"], answer["code"]);
            }
        }
    }
}

#[test]
fn rows_must_match_columns() {
    for body in [
        json!({"code": 0, "column_meta": [["a", "INT", 4]], "data": [[1, 2]], "rows": 1}),
        json!({"code": 0, "column_meta": [["a", "INT", 4]], "data": [[1]], "rows": 2}),
        json!({"code": 0, "column_meta": [["a", "INT", 4]], "data": [1], "rows": 1}),
        json!({"code": 0, "column_meta": [4], "data": [], "rows": 0}),
        json!({"code": 0, "column_meta": [["a", "INT", 4]], "data": []}),
        json!({"code": 0}),
        // The response format of TDengine 2.
        json!({"status": "succ", "head": ["a"], "data": [[1]], "rows": 1}),
        json!([]),
    ] {
        assert!(rest::parse(200, body.to_string().as_bytes()).is_err(), "{body}");
    }
    let body = json!({"code": 0, "column_meta": [["a", "INT", 4]], "data": [[1]], "rows": 1});
    assert!(rest::parse(200, body.to_string().as_bytes()).is_ok());
    assert!(
        rest::parse(503, body.to_string().as_bytes()).is_err(),
        "a success body with an HTTP error status is an error"
    );
}

proptest! {
    #![proptest_config(proptest_config(256))]

    #[test]
    fn arbitrary_bytes_never_panic(http: u16, body: Vec<u8>) {
        let _ = rest::parse(http, &body);
        let _ = rest::parse_request(rest::SQL, &body);
    }

    /// IDs exceed the precision of a floating-point number.
    #[test]
    fn rectangular_tables_round_trip_exactly(
        rows in prop::collection::vec((any::<i64>(), ".*", any::<Option<bool>>()), 0..5),
    ) {
        let row = |(number, text, flag)| vec![json!(number), json!(text), json!(flag)];
        let columns = ["id", "name", "restored"].map(str::to_owned).into();
        let rows = rows.into_iter().map(row).collect();
        let answer = Answer::ResultTable(ResultTable { columns, rows });
        let (http, body) = rest::render(&answer);
        prop_assert_eq!(rest::parse(http, body.to_string().as_bytes()), Ok(answer));
    }
}

#[test]
fn only_a_heading_or_an_index_name_may_end_inside_a_character() {
    let parse = |column: &str| {
        let head =
            format!(r#"{{"code":0,"column_meta":[["{column}","VARCHAR",192]],"data":[["site_"#);
        rest::parse(200, &[head.as_bytes(), b"\xe5\x8d\"]],\"rows\":1}"].concat())
    };
    let heading = b"{\"code\":0,\"column_meta\":[[\"\xe5\",\"INT\",4]],\"data\":[[1]],\"rows\":1}";
    assert!(matches!(rest::parse(200, heading), Ok(Answer::ResultTable(_))));
    assert!(matches!(parse("index_name"), Ok(Answer::ResultTable(_))));
    assert_eq!(parse("table_name").unwrap_err().reason, "the response is not valid UTF-8");
}
