//! Encodes and decodes the REST v2 API of a DataNode, for both the client and the mock server of
//! the live tests.
//!
//! The formats were recorded from 2.0.1-beta, 2.0.10 and 2.0.12. Responses are column-oriented:
//! `values` has one list per entry of `column_names`, or is `[]` if there are no rows. The
//! table-dialect endpoint requires a database name, and returns one list per row. Errors use HTTP
//! 200 with `code` and `message`, except codes 800 (no credentials) and 801 (wrong credentials),
//! which use 401. A non-JSON body (an HTML page with status 404, 405, 415 or 500) is not a valid
//! response.

pub(super) mod password;

use serde_json::{Map, Value, json};

use crate::statement::{Answer, MalformedResponse, Mode, ResultTable, SqlDialect, Statement};

/// The error code for an unknown user or a wrong password (recorded).
pub const INVALID_CREDENTIALS: i64 = 801;

pub const QUERY: &str = "/rest/v2/query";
/// The REST path for tree-dialect statements that make changes.
pub const NON_QUERY: &str = "/rest/v2/nonQuery";
pub const TABLE_QUERY: &str = "/rest/table/v1/query";
/// The path for table-dialect statements that make changes.
pub const TABLE_NON_QUERY: &str = "/rest/table/v1/nonQuery";

/// The database name to send in table-dialect requests, which require one. This database exists in
/// every cluster.
const ANY_DATABASE: &str = "information_schema";

/// The row limit that tsinfra sends with table-dialect queries. The REST service's default is too
/// low, because that dialect cannot split `SHOW REGIONS` into pages.
pub(super) const TABLE_ROWS_MAX: u32 = 1_000_000;

/// The tree-dialect queries that get the same row limit.
const LONG_LISTS: [&str; 2] = ["SHOW DEVICES", "SHOW TIMESERIES"];

/// The error for a query sent to the non-query endpoint, or vice versa (both recorded).
pub const WRONG_ENDPOINT: (i64, &str) = (301, "EXECUTE_STATEMENT_ERROR");

const SUCCESS: i64 = 200;

/// Returns the path and the `application/json` body of the POST request for a statement.
pub fn request(statement: &Statement) -> (&'static str, Value) {
    let sql = &statement.text;
    match (statement.dialect, statement.mode) {
        (SqlDialect::Standard, Mode::Read)
            if LONG_LISTS.iter().any(|query| sql.starts_with(query)) =>
        {
            (QUERY, json!({ "sql": sql, "row_limit": TABLE_ROWS_MAX }))
        }
        (SqlDialect::Standard, Mode::Read) => (QUERY, json!({ "sql": sql })),
        (SqlDialect::Standard, Mode::Change | Mode::LongRunning | Mode::Repeated { .. }) => {
            (NON_QUERY, json!({ "sql": sql }))
        }
        (SqlDialect::TableModel, Mode::Read) => (
            TABLE_QUERY,
            json!({ "database": ANY_DATABASE, "sql": sql, "row_limit": TABLE_ROWS_MAX }),
        ),
        (SqlDialect::TableModel, Mode::Change | Mode::LongRunning | Mode::Repeated { .. }) => {
            (TABLE_NON_QUERY, json!({ "database": ANY_DATABASE, "sql": sql }))
        }
    }
}

/// Parses the response to any statement in `dialect`.
///
/// # Errors
/// [`MalformedResponse`] if the body is not JSON in a known format. The statement's outcome is then
/// unknown.
pub fn parse(dialect: SqlDialect, status: u16, body: &[u8]) -> Result<Answer, MalformedResponse> {
    let invalid = |reason| MalformedResponse::new(status, reason, body);
    let Ok(Value::Object(fields)) = serde_json::from_slice(body) else {
        return Err(invalid("the response is not a JSON object"));
    };
    if fields.contains_key("values") {
        let table = match dialect {
            SqlDialect::Standard => parse_columns(&fields),
            SqlDialect::TableModel => parse_rows(&fields),
        };
        return table
            .map(Answer::ResultTable)
            .ok_or_else(|| invalid("the response is not a valid table"));
    }
    let code = fields
        .get("code")
        .and_then(Value::as_i64)
        .ok_or_else(|| invalid("the response has no `code` field"))?;
    if code == SUCCESS {
        let is_http_ok = status == 200;
        return is_http_ok.then_some(Answer::Accepted).ok_or_else(|| {
            invalid("the response reports success, but the HTTP status is not 200")
        });
    }
    let message = fields.get("message").and_then(Value::as_str).unwrap_or_default();
    Ok(Answer::Refused { code, message: message.to_owned() })
}

/// Returns the HTTP status and JSON body of a response. The status is 401 for missing or wrong
/// credentials (codes 800 and 801), and otherwise 200.
pub fn render(dialect: SqlDialect, response: &Answer) -> (u16, Value) {
    match response {
        Answer::Accepted => (200, json!({ "code": SUCCESS, "message": "SUCCESS_STATUS" })),
        Answer::Refused { code, message } => {
            let status = if matches!(code, 800 | 801) { 401 } else { 200 };
            (status, json!({ "code": code, "message": message }))
        }
        Answer::ResultTable(table) if dialect == SqlDialect::TableModel => {
            let body = json!({
                "column_names": table.columns,
                "data_types": null,
                "values": table.rows,
            });
            (200, body)
        }
        Answer::ResultTable(table) => {
            let columns = if table.rows.is_empty() { 0 } else { table.columns.len() };
            let column = |at: usize| -> Vec<Value> {
                table.rows.iter().map(|row| row.get(at).cloned().unwrap_or_default()).collect()
            };
            let values: Vec<Vec<Value>> = (0..columns).map(column).collect();
            let body = json!({
                "expressions": null,
                "column_names": table.columns,
                "data_types": null,
                "timestamps": null,
                "values": values,
            });
            (200, body)
        }
    }
}

/// Parses a POST request into its statement.
///
/// # Errors
/// The HTTP status and body that reject the request: an HTML page for an unknown path (404) or a
/// non-JSON body (500), or code 305 for a body without `sql`.
pub fn parse_request(path: &str, body: &[u8]) -> Result<Statement, (u16, String)> {
    let (dialect, mode) = match path {
        QUERY => (SqlDialect::Standard, Mode::Read),
        NON_QUERY => (SqlDialect::Standard, Mode::Change),
        TABLE_QUERY => (SqlDialect::TableModel, Mode::Read),
        TABLE_NON_QUERY => (SqlDialect::TableModel, Mode::Change),
        _ => return Err((404, error_page("Error 404 Not Found"))),
    };
    let Ok(Value::Object(fields)) = serde_json::from_slice(body) else {
        return Err((500, error_page("Error 500 Request failed.")));
    };
    match fields.get("sql").and_then(Value::as_str) {
        Some(sql) => Ok(Statement { dialect, ..Statement::new(sql, mode) }),
        None => {
            let refusal = json!({ "code": 305, "message": "sql should not be null" });
            Err((200, refusal.to_string()))
        }
    }
}

fn error_page(title: &str) -> String {
    format!(
        "<html>\n<head>\n<title>{title}</title>\n</head>\n<body><h2>{title}</h2></body>\n</html>\n"
    )
}

/// Parses a row-oriented result. Returns `None` if a row's length does not match the columns.
fn parse_rows(fields: &Map<String, Value>) -> Option<ResultTable> {
    let columns = names(fields.get("column_names"))?;
    let rows = fields.get("values")?.as_array()?.iter().map(|row| row.as_array().cloned());
    let rows: Vec<Vec<Value>> = rows.collect::<Option<_>>()?;
    rows.iter().all(|row| row.len() == columns.len()).then_some(ResultTable { columns, rows })
}

/// Transposes a column-oriented result into rows. Returns `None` if the lengths are inconsistent.
fn parse_columns(fields: &Map<String, Value>) -> Option<ResultTable> {
    let lists = fields.get("values")?.as_array()?;
    let mut columns = names(fields.get("column_names"))?;
    let mut lists: Vec<&Vec<Value>> = lists.iter().map(Value::as_array).collect::<Option<_>>()?;
    if columns.is_empty() {
        // A SELECT names its columns in `expressions` and returns the timestamps separately.
        columns = names(fields.get("expressions"))?;
        // An aggregate has no timestamps. That field is null up to 2.0.10, and an empty list in
        // 2.0.12.
        let times = fields.get("timestamps").and_then(Value::as_array);
        if let Some(times) =
            times.filter(|times| !times.is_empty() || lists.iter().all(|list| list.is_empty()))
        {
            columns.insert(0, "Time".to_owned());
            if !lists.is_empty() {
                lists.insert(0, times);
            }
        }
    }
    if lists.is_empty() {
        return Some(ResultTable { columns, rows: Vec::new() });
    }
    let height = lists.first()?.len();
    if lists.len() != columns.len() || lists.iter().any(|list| list.len() != height) {
        return None;
    }
    let row = |at: usize| lists.iter().filter_map(|list| list.get(at).cloned()).collect();
    Some(ResultTable { columns, rows: (0..height).map(row).collect() })
}

/// Parses a list of strings, treating an absent or null value as empty.
fn names(value: Option<&Value>) -> Option<Vec<String>> {
    match value {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(Value::Array(names)) => {
            names.iter().map(|name| name.as_str().map(str::to_owned)).collect()
        }
        Some(_) => None,
    }
}
