//! The rows that a client writes during the test, in each engine's SQL, and their comparison.
//!
//! Row `n` has the value `n` and the timestamp `start + n` milliseconds, so a retried write
//! overwrites the same row.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use db_engine::cluster::EngineKind;
use db_engine::statement::{ResultTable, Statement};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::client::Client;

/// Rows are spread over this many series, so that they land in several regions or vgroups.
const SERIES: u64 = 8;

/// IoTDB gets several databases, because a small database may have only one data region.
const IOTDB_DATABASES: u64 = 2;

const FIRST_ROWS: u64 = 2_000;

/// IoTDB's REST service returns at most 10,000 rows.
const ROWS_PER_QUERY: usize = 5_000;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_PAUSE: Duration = Duration::from_millis(300);

/// The database of the rows. The stack declares it, except for IoTDB.
pub(crate) fn database(engine: EngineKind) -> &'static str {
    if engine == EngineKind::Tdengine { "metering" } else { "conformance" }
}

/// The statements that create the table of the rows in a database.
pub(crate) fn schema(engine: EngineKind, database: &str) -> Vec<Statement> {
    let text = match engine {
        EngineKind::Iotdb => return Vec::new(),
        EngineKind::Tdengine => format!(
            "CREATE STABLE IF NOT EXISTS {database}.readings (ts TIMESTAMP, n BIGINT) TAGS (series INT)"
        ),
        EngineKind::Kaiwudb(_) => format!(
            "CREATE TABLE IF NOT EXISTS {database}.readings (ts TIMESTAMP NOT NULL, n BIGINT) TAGS \
             (series INT NOT NULL) PRIMARY TAGS (series)"
        ),
    };
    vec![Statement::change(text)]
}

/// Inserts rows into the series that `series` selects.
pub(crate) fn insert(
    engine: EngineKind,
    database: &str,
    series: u64,
    start_ms: u64,
    numbers: impl Iterator<Item = u64>,
) -> Statement {
    let series = series % SERIES;
    let (target, tag) = match engine {
        EngineKind::Iotdb => {
            let part = series % IOTDB_DATABASES;
            (format!("root.{database}{part}.s{series}(time, n)"), String::new())
        }
        EngineKind::Tdengine => (
            format!("{database}.s{series} USING {database}.readings TAGS ({series})"),
            String::new(),
        ),
        EngineKind::Kaiwudb(_) => (format!("{database}.readings"), format!(", {series}")),
    };
    let values: Vec<String> = numbers.map(|n| format!("({}, {n}{tag})", start_ms + n)).collect();
    let separator = if engine == EngineKind::Tdengine { " " } else { ", " };
    Statement::change(format!("INSERT INTO {target} VALUES {}", values.join(separator)))
}

/// The query whose [`numbers`] add up to the number of rows.
pub(crate) fn count(engine: EngineKind, database: &str) -> Statement {
    Statement::read(match engine {
        EngineKind::Iotdb => format!("SELECT count(n) FROM root.{database}*.*"),
        // The expression makes KWDB read the rows. Its `count(n)` is too low while they are in memory.
        _ => format!("SELECT count(n + 0) FROM {database}.readings"),
    })
}

/// The values of a result. IoTDB returns the time and one column for each series.
pub(crate) fn numbers(table: &ResultTable) -> impl Iterator<Item = u64> {
    let skipped = usize::from(table.columns.first().is_some_and(|name| name == "Time"));
    let cells = table.rows.iter().flat_map(move |row| row.iter().skip(skipped));
    cells.filter(|cell| !cell.is_null()).map(|cell| number(cell).unwrap_or(u64::MAX))
}

/// PostgreSQL's protocol returns strings, and IoTDB infers a floating-point type for a new series.
fn number(cell: &Value) -> Option<u64> {
    let text = cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
    text.strip_suffix(".0").unwrap_or(&text).parse().ok()
}

/// The rows that the database must have, and those that it may have.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    engine: EngineKind,
    start_ms: u64,
    /// The number of rows that were sent. A row whose write has failed may exist too.
    sent: u64,
    acknowledged: BTreeSet<u64>,
    /// The longest time between two acknowledged writes of one command.
    pub(crate) longest_gap: Duration,
}

impl Ledger {
    pub(crate) fn new(engine: EngineKind, start_ms: u64) -> Self {
        Self {
            engine,
            start_ms,
            sent: 0,
            acknowledged: BTreeSet::new(),
            longest_gap: Duration::ZERO,
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    /// Requires this ledger's rows, and permits those that were sent until `later`.
    pub(crate) fn allowing_rows_of(&self, later: &Self) -> Self {
        Self { sent: later.sent, ..self.clone() }
    }

    pub(crate) async fn write_first_rows(&mut self, client: &Client<'_>) -> Result<(), Error> {
        let (engine, database) = (self.engine, database(self.engine));
        let inserts = (0..SERIES).map(|series| {
            let numbers = (0..FIRST_ROWS).filter(|n| n % SERIES == series);
            insert(engine, database, series, self.start_ms, numbers)
        });
        let all: Vec<Statement> = schema(engine, database).into_iter().chain(inserts).collect();
        client.run(&client.any_pod().await?, &all).await?;
        (self.sent, self.acknowledged) = (FIRST_ROWS, (0..FIRST_ROWS).collect());
        Ok(())
    }

    /// Reads all rows of a database through one pod, and compares them with the ledger.
    pub(crate) async fn compare(
        &self,
        client: &Client<'_>,
        pod: &str,
        database: &str,
    ) -> Result<(), Error> {
        let select = |first: u64| {
            let end = first + ROWS_PER_QUERY as u64;
            Statement::read(match self.engine {
                EngineKind::Iotdb => {
                    let (first, end) = (self.start_ms + first, self.start_ms + end);
                    format!(
                        "SELECT n FROM root.{database}*.* WHERE time >= {first} AND time < {end}"
                    )
                }
                _ => format!("SELECT n FROM {database}.readings WHERE n >= {first} AND n < {end}"),
            })
        };
        let queries: Vec<Statement> = (0..=self.sent).step_by(ROWS_PER_QUERY).map(select).collect();
        let results = client.run(pod, &queries).await?;
        let checked = self.check(results.iter().flat_map(numbers));
        Ok(checked.map_err(|error| format!("query of {database} on {pod}: {error}"))?)
    }

    /// Checks that each acknowledged row was found exactly once, and no row that was never sent.
    fn check(&self, numbers: impl Iterator<Item = u64>) -> Result<(), String> {
        let mut found: BTreeMap<u64, u32> = BTreeMap::new();
        numbers.for_each(|n| *found.entry(n).or_default() += 1);
        let missing: Vec<&u64> =
            self.acknowledged.iter().filter(|n| !found.contains_key(n)).collect();
        let extra = found.iter().filter(|(n, count)| **n >= self.sent || **count > 1).count();
        if missing.is_empty() && extra == 0 {
            return Ok(());
        }
        Err(format!(
            "of {} acknowledged rows, {} are missing (first: {:?}); {extra} are duplicated or were \
             never written",
            self.acknowledged(),
            missing.len(),
            &missing[..missing.len().min(10)],
        ))
    }
}

/// Writes one row after another, through all Ready pods in turn.
pub(crate) async fn write_forever(client: &Client<'_>, ledger: &RefCell<Ledger>) -> Infallible {
    let mut last_success = Instant::now();
    loop {
        let Ledger { engine, start_ms, sent: n, .. } = *ledger.borrow();
        ledger.borrow_mut().sent += 1;
        let write = async {
            let pods = client.pods().await?;
            let pod = pods.get(usize::try_from(n)? % pods.len().max(1)).ok_or("no pod is Ready")?;
            client.run_once(pod, &[insert(engine, database(engine), n, start_ms, n..=n)]).await
        };
        let result = timeout(WRITE_TIMEOUT, write).await;

        let gap = last_success.elapsed().max(ledger.borrow().longest_gap);
        ledger.borrow_mut().longest_gap = gap;
        if let Ok(Ok(_)) = result {
            ledger.borrow_mut().acknowledged.insert(n);
            last_success = Instant::now();
        }
        sleep(WRITE_PAUSE).await;
    }
}

#[test]
fn missing_duplicated_and_unknown_rows_are_detected() {
    let ledger =
        Ledger { sent: 4, acknowledged: [0, 1, 2].into(), ..Ledger::new(EngineKind::Iotdb, 0) };
    let check = |values: Value| {
        let columns = vec!["Time".to_owned(), "a".to_owned(), "b".to_owned()];
        ledger
            .check(numbers(&ResultTable { columns, rows: serde_json::from_value(values).unwrap() }))
    };
    assert_eq!(check(serde_json::json!([[7, 0, null], [8, null, 1.0], [9, "2", null]])), Ok(()));
    // Row 3 was sent, but not acknowledged.
    assert_eq!(check(serde_json::json!([[7, 0, 1], [8, 2, 3]])), Ok(()));
    for wrong in [
        serde_json::json!([]),
        serde_json::json!([[7, 0, 2]]),
        // The count is right, but row 1 is missing.
        serde_json::json!([[7, 0, 2], [8, 2, null]]),
        serde_json::json!([[7, 0, 1], [8, 2, 2]]),
        serde_json::json!([[7, 0, 1], [8, 2, 4]]),
        serde_json::json!([[7, 0, 1], [8, 2, "x"]]),
    ] {
        assert!(check(wrong.clone()).is_err(), "{wrong}");
    }
}
