//! Data that does not change during the test: awkward values, each kind of object, and one large
//! table. The files in `data` have one statement per line.

use db_engine::cluster::EngineKind;
use db_engine::statement::Statement;

use crate::client::Client;
use crate::dump::{self, Dump};
use crate::{Error, rows};

/// Separates the statements of a file from its queries.
const QUERIES: &str = "\n-- Queries\n";

/// TDengine accepts statements of up to 1 MiB.
const ROWS_PER_INSERT: u64 = 10_000;

/// The time of the first row of the large table: 2026-01-01.
const BULK_START_MS: u64 = 1_767_225_600_000;

struct Script {
    statements: Vec<Statement>,
    queries: Vec<Statement>,
}

fn script(engine: EngineKind) -> Script {
    let text = match engine {
        EngineKind::Iotdb => include_str!("data/iotdb.sql"),
        EngineKind::Tdengine => include_str!("data/tdengine.sql"),
        EngineKind::Kaiwudb(_) => include_str!("data/kaiwudb.sql"),
    };
    let (statements, queries) = text.split_once(QUERIES).expect("a file has queries");
    let lines = |part: &'static str| {
        part.lines().filter(|line| !line.is_empty() && !line.starts_with("--"))
    };
    Script {
        statements: lines(statements).map(Statement::change).collect(),
        queries: lines(queries).map(Statement::read).collect(),
    }
}

pub(crate) async fn load(client: &Client<'_>, bulk_rows: u64) -> Result<(), Error> {
    let (engine, pod) = (client.cluster.engine, client.any_pod().await?);
    client.run_once(&pod, &script(engine).statements).await?;
    client.run(&pod, &rows::schema(engine, "bulk")).await?;
    for (batch, start) in (0..bulk_rows).step_by(usize::try_from(ROWS_PER_INSERT)?).enumerate() {
        let numbers = start..bulk_rows.min(start + ROWS_PER_INSERT);
        let insert = rows::insert(engine, "bulk", batch as u64, BULK_START_MS, numbers);
        client.run(&pod, &[insert]).await?;
    }
    Ok(())
}

/// Checks the size of the large table, and returns what the queries find.
pub(crate) async fn read_loaded(client: &Client<'_>, bulk_rows: u64) -> Result<Dump, Error> {
    let (engine, pod) = (client.cluster.engine, client.any_pod().await?);
    let count = client.run(&pod, &[rows::count(engine, "bulk")]).await?;
    let found: u64 = count.iter().flat_map(rows::numbers).sum();
    if found != bulk_rows {
        return Err(format!("the large table has {found} of {bulk_rows} rows").into());
    }
    println!("the large table has {found} rows");
    dump::read(client, &script(engine).queries).await
}

pub(crate) async fn compare(client: &Client<'_>, wanted: &Dump) -> Result<(), Error> {
    let found = dump::read(client, &script(client.cluster.engine).queries).await?;
    Ok(dump::compare(wanted, &found)?)
}
