//! Encodes and decodes the REST API of taosAdapter, for both the client and the mock server of the
//! live tests.
//!
//! All formats were recorded from taosAdapter 3.3.7.5. A request is one statement in plain text; a
//! second statement is silently ignored. A response has rows, described by `column_meta`. A change
//! returns one row with the single column `affected_rows`. Errors use HTTP 200 with `code` and
//! `desc`, except for the adapter's own errors.

use serde_json::{Map, Value, json};

use crate::statement::{Answer, MalformedResponse, Mode, ResultTable, Statement};

pub const SQL: &str = "/rest/sql";

const SUCCESS: i64 = 0;

/// The error codes for a failed login: 849 for a dropped user, and 855 for a wrong password
/// (recorded).
pub const LOGIN_DENIED: [i64; 2] = [849, 855];

/// The code for "Sync leader is restoring": an mnode was elected but is not serving yet (recorded).
pub const LEADER_IS_RESTORING: i64 = 2324;

/// The code for "Unknown transaction error". `CREATE QNODE` was rolled back with this code when the
/// mnode could not yet connect to a new pod, and a second attempt succeeded (recorded).
pub const TRANSACTION_ROLLED_BACK: i64 = 991;

/// The name of the only result column that taosAdapter returns for a statement that changes the
/// database.
const AFFECTED: &str = "affected_rows";

/// The codes that leave a statement's outcome unknown: no connection (11), nodes out of service
/// (32), and continuing in the background (981, 983; `include/util/taoserror.h` of
/// taosdata/TDengine at f06cf229). A change that timed out in this way completed later (recorded).
const UNKNOWN_OUTCOME: [i64; 4] = [11, 32, 981, 983];

const QUERY_KEYWORDS: [&str; 3] = ["SELECT", "SHOW", "DESCRIBE"];

const INDEX_LIST: &str = r#"{"code":0,"column_meta":[["index_name","#;

/// Returns the path and the `text/plain` body of the POST request for a statement.
pub fn request(statement: &Statement) -> (&'static str, String) {
    (SQL, statement.text.clone())
}

/// Parses the response to any statement.
///
/// # Errors
/// [`MalformedResponse`] if the statement's outcome is unknown: the body is not JSON in a known
/// format, or its code leaves the outcome open.
pub fn parse(status: u16, body: &[u8]) -> Result<Answer, MalformedResponse> {
    let invalid = |reason| MalformedResponse::new(status, reason, body);
    // TDengine cuts column headings, error messages and the names of automatic indexes at any byte.
    // Any other value must arrive unchanged.
    let text = String::from_utf8_lossy(body);
    let rows = text.split_once(r#""data":["#).map_or("", |(_, rows)| rows);
    if !body.ends_with(rows.as_bytes()) && !text.starts_with(INDEX_LIST) {
        return Err(invalid("the response is not valid UTF-8"));
    }
    let Ok(Value::Object(fields)) = serde_json::from_str(&text) else {
        return Err(invalid("the response is not a JSON object"));
    };
    let code = fields
        .get("code")
        .and_then(Value::as_i64)
        .ok_or_else(|| invalid("the response has no `code` field"))?;
    if UNKNOWN_OUTCOME.contains(&code) {
        return Err(invalid("the outcome of the statement is unknown"));
    }
    if code != SUCCESS {
        let message = fields.get("desc").and_then(Value::as_str).unwrap_or_default();
        return Ok(Answer::Refused { code, message: message.to_owned() });
    }
    if status != 200 {
        return Err(invalid("the response reports success, but the HTTP status is not 200"));
    }
    let table = table(&fields).ok_or_else(|| invalid("the response is not a valid table"))?;
    Ok(if table.columns == [AFFECTED] { Answer::Accepted } else { Answer::ResultTable(table) })
}

/// Returns the HTTP status and JSON body of a response. The adapter's own errors use 401
/// (unparsable credentials) or
/// 400. Everything else uses 200.
pub fn render(response: &Answer) -> (u16, Value) {
    match response {
        Answer::Accepted => (200, rows(&[AFFECTED.to_owned()], &[vec![json!(0)]])),
        Answer::Refused { code, message } => {
            let status = match code {
                4357 | 4386 | 4388 | 4389 => 401,
                4358 | 4359 | 65535 => 400,
                _ => 200,
            };
            (status, json!({ "code": code, "desc": message }))
        }
        Answer::ResultTable(table) => (200, rows(&table.columns, &table.rows)),
    }
}

/// Parses a POST request into its statement.
///
/// # Errors
/// The HTTP status and body that reject the request: plain text for an unknown path (404), code
/// 4358 for an empty body, or code 4359 for one with only whitespace.
pub fn parse_request(path: &str, body: &[u8]) -> Result<Statement, (u16, String)> {
    if path != SQL {
        return Err((404, "404 page not found".to_owned()));
    }
    let refused = |code: i64, desc: &str| {
        let (status, body) = render(&Answer::Refused { code, message: desc.to_owned() });
        (status, body.to_string())
    };
    if body.is_empty() {
        return Err(refused(4358, "request is empty"));
    }
    let text = String::from_utf8_lossy(body).trim().to_owned();
    if text.is_empty() {
        return Err(refused(4359, "no sql input"));
    }
    let first = text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
    let mode =
        if QUERY_KEYWORDS.contains(&first.as_str()) { Mode::Read } else { Mode::LongRunning };
    Ok(Statement::new(text, mode))
}

/// Renders a result table. Column types are inferred from the first row, which suffices because
/// tsinfra ignores them.
fn rows(columns: &[String], rows: &[Vec<Value>]) -> Value {
    let meta = |(at, name): (usize, &String)| match rows.first().and_then(|row| row.get(at)) {
        Some(Value::Number(_)) if name == AFFECTED => json!([name, "INT", 4]),
        Some(Value::Number(_)) => json!([name, "BIGINT", 8]),
        Some(Value::Bool(_)) => json!([name, "BOOL", 1]),
        _ => json!([name, "VARCHAR", 256]),
    };
    let meta: Vec<Value> = columns.iter().enumerate().map(meta).collect();
    json!({ "code": SUCCESS, "column_meta": meta, "data": rows, "rows": rows.len() })
}

/// Parses a result table. Returns `None` if the rows do not match the columns or the reported row
/// count.
fn table(fields: &Map<String, Value>) -> Option<ResultTable> {
    let name = |column: &Value| column.get(0)?.as_str().map(str::to_owned);
    let columns = fields.get("column_meta")?.as_array()?;
    let columns: Vec<String> = columns.iter().map(name).collect::<Option<_>>()?;
    let row = |row: &Value| row.as_array().filter(|row| row.len() == columns.len()).cloned();
    let rows: Vec<Vec<Value>> =
        fields.get("data")?.as_array()?.iter().map(row).collect::<Option<_>>()?;
    let reported = fields.get("rows").and_then(Value::as_u64)?;
    (u64::try_from(rows.len()) == Ok(reported)).then_some(ResultTable { columns, rows })
}
