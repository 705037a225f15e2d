//! The scale-out with `scale_out = "split"`, and the table that makes a split necessary.

use std::ops::Range;
use std::time::Duration;

use db_engine::cluster::EngineKind;
use db_engine::statement::Statement;

use super::{Outcome, Run};
use crate::client::Client;
use crate::layout::STORAGE_POOL;
use crate::{Error, rows};

/// IoTDB adds region groups only if the devices use at least half of its 1,000 series slots.
const IOTDB_DEVICES: u64 = 2_000;

/// KWDB splits only more than 64 MiB, and counts each row at its declared width of 4,000 bytes.
const KAIWUDB_ROWS: u64 = 40_000;

/// KWDB splits the ranges of a time-series table by the hash of the primary tag.
const KAIWUDB_DEVICES: u64 = 100;

const ROWS_PER_INSERT: u64 = 500;

/// The time of the first rows: 2026-03-01.
const START_MS: u64 = 1_772_323_200_000;

/// The length of IoTDB's time partitions.
const WEEK_MS: u64 = 604_800_000;

/// KWDB's stores report their sizes every 10 seconds.
const SIZE_REPORT_WAIT: Duration = Duration::from_secs(25);

const COMMUNITY_REFUSAL: &str = "only the enterprise edition can split vgroups";

impl Run<'_> {
    /// Adds a storage member with `split`, and removes it again.
    pub(super) async fn split(&mut self) -> Result<Outcome, Error> {
        let (engine, before) = (self.deployment.engine.kind, self.deployment.shape.clone());
        self.write_fleet(START_MS).await?;
        self.deployment.reshape(|shape| shape.splits = true)?;

        // Only a plan for the running database shows the edition.
        self.declare_members(STORAGE_POOL, 1).await?;
        if engine == EngineKind::Tdengine && self.is_split_refused().await? {
            self.deployment.reshape(|shape| *shape = before)?;
            return Ok(Outcome::Skipped("TDengine's community edition cannot split vgroups"));
        }

        let output = self.apply_pool_size(STORAGE_POOL).await?;
        let step = match engine {
            EngineKind::Iotdb => "increase the data region groups",
            EngineKind::Tdengine => "split vgroup",
            EngineKind::Kaiwudb(_) => "split ranges larger than",
        };
        if !output.contains(step) {
            return Err(format!("the apply had no step `{step}`").into());
        }

        // IoTDB creates the new groups with the next time partition.
        self.write_fleet(START_MS + WEEK_MS).await?;
        self.deployment.reshape(|shape| shape.splits = false)?;
        self.scale_in(STORAGE_POOL, 1).await?;
        Ok(Outcome::Passed)
    }

    async fn is_split_refused(&self) -> Result<bool, Error> {
        let Err(error) = self.deployment.quietly("plan").await else { return Ok(false) };
        let words = Vec::from_iter(error.to_string().split_whitespace().map(str::to_owned));
        if words.join(" ").contains(COMMUNITY_REFUSAL) { Ok(true) } else { Err(error) }
    }

    async fn write_fleet(&mut self, start_ms: u64) -> Result<(), Error> {
        let Some(client) = self.deployment.client() else { return Ok(()) };
        let Some(fleet) = Fleet::of(client.cluster.engine) else { return Ok(()) };

        let pod = client.any_pod().await?;
        client.run(&pod, &fleet.schema()).await?;
        for first in (0..fleet.rows()).step_by(usize::try_from(ROWS_PER_INSERT)?) {
            client.run(&pod, &[fleet.insert(start_ms, first..first + ROWS_PER_INSERT)]).await?;
        }
        self.fleet_rows += fleet.rows();

        // KWDB reports its sizes periodically, and a plan without them splits nothing.
        if fleet == Fleet::Kaiwudb {
            tokio::time::sleep(SIZE_REPORT_WAIT).await;
        }
        Ok(())
    }
}

/// Creates KWDB's table before any other table has rows. Its ranges would otherwise inherit the
/// row width of the previous table, and stay too small for a split (observed on 3.2.1).
pub(super) async fn prepare(client: &Client<'_>) -> Result<(), Error> {
    if Fleet::of(client.cluster.engine) == Some(Fleet::Kaiwudb) {
        client.run(&client.any_pod().await?, &Fleet::Kaiwudb.schema()).await?;
    }
    Ok(())
}

/// Checks that the table has as many rows as were written.
pub(super) async fn compare(client: &Client<'_>, written: u64) -> Result<(), Error> {
    let Some(fleet) = Fleet::of(client.cluster.engine) else { return Ok(()) };
    if written == 0 {
        return Ok(());
    }

    let count = client.run(&client.any_pod().await?, &[fleet.count()]).await?;
    let found: u64 = count.iter().flat_map(rows::numbers).sum();
    if found != written {
        return Err(format!("the table of the split has {found} of {written} rows").into());
    }
    Ok(())
}

/// A table with many devices.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fleet {
    Iotdb,
    Kaiwudb,
}

impl Fleet {
    /// `None` for TDengine, which splits a vgroup of any size.
    fn of(engine: EngineKind) -> Option<Self> {
        match engine {
            EngineKind::Iotdb => Some(Self::Iotdb),
            EngineKind::Tdengine => None,
            EngineKind::Kaiwudb(_) => Some(Self::Kaiwudb),
        }
    }

    /// The number of rows in one time partition.
    fn rows(self) -> u64 {
        match self {
            Self::Iotdb => IOTDB_DEVICES,
            Self::Kaiwudb => KAIWUDB_ROWS,
        }
    }

    fn schema(self) -> Vec<Statement> {
        match self {
            Self::Iotdb => [
                "CREATE DATABASE IF NOT EXISTS fleet",
                "CREATE TABLE IF NOT EXISTS fleet.meters(device STRING TAG, n INT64 FIELD)",
            ]
            .map(|text| Statement::change(text).with_table_dialect())
            .into(),
            Self::Kaiwudb => vec![Statement::change(
                "CREATE TABLE IF NOT EXISTS bulk.meters (ts TIMESTAMP NOT NULL, n BIGINT, note \
                 VARCHAR(4000)) TAGS (device INT NOT NULL) PRIMARY TAGS (device)",
            )],
        }
    }

    fn insert(self, start_ms: u64, numbers: Range<u64>) -> Statement {
        let values = Vec::from_iter(numbers.map(|n| match self {
            Self::Iotdb => format!("({start_ms}, 'd{n}', {n})"),
            Self::Kaiwudb => format!("({}, {n}, 'x', {})", start_ms + n, n % KAIWUDB_DEVICES),
        }));
        let values = values.join(", ");

        match self {
            Self::Iotdb => Statement::change(format!(
                "INSERT INTO fleet.meters(time, device, n) VALUES {values}"
            ))
            .with_table_dialect(),
            Self::Kaiwudb => Statement::change(format!("INSERT INTO bulk.meters VALUES {values}")),
        }
    }

    fn count(self) -> Statement {
        match self {
            Self::Iotdb => {
                Statement::read("SELECT count(n) FROM fleet.meters").with_table_dialect()
            }
            // See `rows::count`.
            Self::Kaiwudb => Statement::read("SELECT count(n + 0) FROM bulk.meters"),
        }
    }
}
