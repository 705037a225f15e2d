//! Reads the evidence with which a backup of data directories avoids counting unchanged rows.
//!
//! Whenever evidence is missing, the backup counts the rows before and after its cut.

use std::collections::BTreeMap;

use db_engine::backup::cluster_files::TableCensus;
use db_engine::engine::Topology;
use futures_util::future::try_join;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::counted_files::CountBaseline;
use tsinfra_model::backup::manifest::RangeFingerprint;
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::summary::{BackupFlag, BackupSeries};
use tsinfra_model::backup::task::FileSources;

use super::databases::{self, RowError};
use super::replica_files::{self, Access};
use super::repository;
use super::task_run::{TaskRun, out_of_order};
use crate::apply::outcome::StepOutcome;

/// Returns the baseline of each database, by name.
pub(super) async fn read_baselines(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    series: &BackupSeries,
    topology: &Topology,
    sources: &FileSources,
) -> Result<BTreeMap<String, CountBaseline>, StepOutcome> {
    let listed = async {
        let list = replica_files::read(run, topology, sources, Access::List);
        optional(run.watch("listing the data files", list).await)
    };
    let previous = async { optional(previous_ranges(run, catalog, series).await) };
    let (listed, previous) = try_join(listed, previous).await?;
    let mut previous = previous.unwrap_or_default();
    let mut baselines = BTreeMap::new();
    for (database, files) in listed.unwrap_or_default().listings {
        // Every table with rows in the listed files was created before this census.
        let Some(tables) = census(run, &database, None).await? else { continue };
        let mut earlier = previous.remove(&database).unwrap_or_default();
        let recorded = earlier.iter().find_map(|part| part.counted.as_ref());
        if let Some(recorded) = recorded.map(|counted| &counted.tables)
            && *recorded != tables
            && census(run, &database, Some(recorded.created_until)).await?.as_ref()
                != Some(recorded)
        {
            earlier.clear();
        }
        baselines.insert(database, CountBaseline { files, tables, earlier });
    }
    Ok(baselines)
}

async fn previous_ranges(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    series: &BackupSeries,
) -> Result<BTreeMap<String, Vec<RangeFingerprint>>, RowError> {
    let own = catalog.backups().into_iter().filter(|backup| backup.series == *series);
    // An older backup may have the same counts that a drill has rejected in a damaged one.
    let newest = own.max_by_key(|backup| backup.time);
    let Some(backup) = newest.filter(|backup| !backup.has(BackupFlag::Damaged)) else {
        return Ok(BTreeMap::new());
    };
    Ok(repository::read_manifest(run, catalog, &backup).await?.fingerprints)
}

/// Returns `None` if the database has no such tables, or cannot list them.
pub(super) async fn census(
    run: TaskRun<'_>,
    database: &str,
    created_until: Option<i64>,
) -> Result<Option<TableCensus>, StepOutcome> {
    let request = DataRequest::TableCensus(&run.action.database, database, created_until);
    match optional(run.watch("counting the tables", databases::request(run, request)).await)? {
        Some(DataResponse::TableCensus(census)) => Ok(census),
        Some(_) => Err(out_of_order()),
        None => Ok(None),
    }
}

/// Ignores a failed read. If its cause also prevents the backup, the counts or the cut report it.
fn optional<T>(result: Result<T, RowError>) -> Result<Option<T>, StepOutcome> {
    match result.map_err(StepOutcome::from) {
        Ok(value) => Ok(Some(value)),
        Err(StepOutcome::Refused(_)) => Ok(None),
        Err(outcome) => Err(outcome),
    }
}
