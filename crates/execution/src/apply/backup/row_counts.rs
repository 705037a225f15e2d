//! Reads the evidence with which a backup of data directories avoids counting unchanged rows.
//!
//! Whenever evidence is missing, the backup counts the rows before and after its cut.

use std::collections::BTreeMap;

use db_engine::backup::cluster_files::TableCensus;
use db_engine::backup::{DatabaseDefinition, TimeRange};
use db_engine::engine::Topology;
use futures_util::future::join;
use tsinfra_model::backup::catalog::Catalog;
use tsinfra_model::backup::counted_files::{CountBaseline, CountedFiles};
use tsinfra_model::backup::request::{DataRequest, DataResponse};
use tsinfra_model::backup::stamps::StampReport;
use tsinfra_model::backup::summary::{BackupFlag, BackupSeries};
use tsinfra_model::backup::task::FileSources;

use super::databases;
use super::evidence::{note_obstacle, stored_ranges, tolerate};
use super::replica_files::{self, Access};
use super::task_run::{PendingBackup, TaskRun, out_of_order};
use crate::apply::outcome::StepOutcome;

/// Returns the baseline of each database, by name.
pub(super) async fn read_baselines(
    run: TaskRun<'_>,
    catalog: &mut Catalog,
    series: &BackupSeries,
    topology: &Topology,
    sources: &FileSources,
    report: &mut StampReport,
) -> Result<BTreeMap<String, CountBaseline>, StepOutcome> {
    let own = catalog.backups().into_iter().filter(|backup| backup.series == *series);
    // An older backup may have the same counts that a drill has rejected in a damaged one.
    let newest = own.max_by_key(|backup| backup.time);
    let newest = newest.filter(|backup| !backup.has(BackupFlag::Damaged));
    let list = replica_files::read(run, topology, sources, Access::List);
    let list = run.watch("listing the data files", list);
    let (listed, previous) = join(list, stored_ranges(run, catalog, newest.as_ref())).await;
    let listed = note_obstacle(listed.map_err(tolerate), report)?.unwrap_or_default();
    let mut previous = note_obstacle(previous, report)?.unwrap_or_default();

    let mut baselines = BTreeMap::new();
    for (database, files) in listed.listings {
        // Every table with rows in the listed files was created before this census.
        let Some(tables) = census(run, &database, None, report).await? else { continue };
        let mut earlier = previous.remove(&database).unwrap_or_default();
        let recorded = earlier.iter().find_map(|part| part.counted.as_ref());
        if let Some(recorded) = recorded.map(|counted| &counted.tables)
            && *recorded != tables
        {
            let remaining = census(run, &database, Some(recorded.created_until), report).await?;
            if remaining.as_ref() != Some(recorded) {
                earlier.clear();
            }
        }
        baselines.insert(database, CountBaseline { files, tables, earlier });
    }
    Ok(baselines)
}

/// Returns the ranges of a database whose counts from before the cut are also those of the cut.
pub(super) async fn confirm(
    run: TaskRun<'_>,
    backup: &PendingBackup,
    database: &DatabaseDefinition,
    report: &mut StampReport,
) -> Result<BTreeMap<TimeRange, CountedFiles>, StepOutcome> {
    let name = &database.name;
    let mut confirmed = BTreeMap::new();
    let (Some(baseline), Some(cut)) = (backup.baselines.get(name), backup.cut_files.get(name))
    else {
        return Ok(confirmed);
    };
    let created_until = Some(baseline.tables.created_until);
    let Some(later_tables) = census(run, name, created_until, report).await? else {
        return Ok(confirmed);
    };
    for (range, _) in backup.before.get(name).into_iter().flatten() {
        if let Some(counted) = baseline.confirm(database, *range, cut, &later_tables) {
            confirmed.insert(*range, counted);
        }
    }
    Ok(confirmed)
}

/// Returns `None` if the database has no such tables, or cannot list them.
async fn census(
    run: TaskRun<'_>,
    database: &str,
    created_until: Option<i64>,
    report: &mut StampReport,
) -> Result<Option<TableCensus>, StepOutcome> {
    let request = DataRequest::TableCensus(&run.action.database, database, created_until);
    let response = run.watch("counting the tables", databases::request(run, request)).await;
    match note_obstacle(response.map_err(tolerate), report)? {
        Some(DataResponse::TableCensus(census)) => Ok(census),
        Some(_) => Err(out_of_order()),
        None => Ok(None),
    }
}
