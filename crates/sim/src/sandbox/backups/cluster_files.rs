//! Simulates the scripts that copy and install TDengine's data directories.
//!
//! A simulated file holds only series, so the mnode's state travels as the name of one.

use db_engine::backup::Slice;
use db_engine::backup::cluster_files::FileTask;
use db_engine::engine::host;
use db_engine::simulated::Simulated;
use db_engine::tdengine::sim::MnodeFiles;
use serde_json::json;
use tsinfra_model::backup::request::{DataOperation, MemberHandle};
use tsinfra_model::k8s::object::{LABEL_CLUSTER, ObjectKey};
use tsinfra_model::observed::{DatabaseScope, DatabaseView};

use super::rows;
use super::state::{SimRows, SimSeries};
use crate::sandbox::cluster::{SimCluster, database_key};
use crate::sandbox::databases::SimDataError;
use crate::sandbox::values::label;

pub(super) fn run(
    cluster: &mut SimCluster,
    scope: &DatabaseScope,
    view: &DatabaseView,
    member: &MemberHandle,
    task: FileTask<'_>,
) -> Result<Vec<String>, SimDataError> {
    let staging = rows::staging(cluster, scope, member)?;
    let topology = || match view {
        DatabaseView::Available(topology) => Ok(topology),
        _ => Err(SimDataError::NoResponse),
    };
    let name = database_key(&scope.namespace, &scope.cluster);
    let now = cluster.clock_ms;
    cluster.revision += 1;
    cluster.idle_tracker.wake_all();
    let Some(Simulated::Tdengine(sim)) = cluster.databases.get_mut(&name) else {
        return Err(SimDataError::DatabaseStopped);
    };
    let backups = &mut *cluster.backups;
    let directory = backups.staging.entry(staging.clone()).or_default();
    match task {
        FileTask::DigestMetadata | FileTask::CutMetadata => {
            let Some(files) = sim.copy_mnode() else { return Ok(vec![FileTask::BUSY.to_owned()]) };
            if matches!(task, FileTask::CutMetadata) {
                if !files.can_open() {
                    return Err(SimDataError::database("the mnode cannot start from its files"));
                }
                let carrier = SimSeries { start: 0, end: 0, value: 0, bytes: 0 };
                directory
                    .files
                    .insert("dnode".to_owned(), [(json!(files).to_string(), carrier)].into());
                directory.files.insert("mnode".to_owned(), SimRows::new());
            }
            return Ok(vec![json!(topology()?.groups).to_string()]);
        }
        FileTask::ReadPositions(units) => {
            return Ok(units.iter().map(|unit| format!("{unit} 0")).collect());
        }
        FileTask::Flush(_) | FileTask::FindDamagedIndexes => {}
        FileTask::ListFiles(units, _) => {
            return Ok(rows::list_files(cluster, scope, topology()?, units));
        }
        FileTask::Cut(units, _) => {
            rows::operate(cluster, scope, topology()?, member, DataOperation::Export(units))?;
            cluster.backups.clean(None);
            return Ok(rows::list_files(cluster, scope, topology()?, units));
        }
        FileTask::Receive { .. } => {
            directory.received.append(&mut directory.files);
            return Ok(directory.received.keys().cloned().collect());
        }
        FileTask::Install(installation) => {
            let text = directory.received.get("dnode").and_then(|unit| unit.keys().next());
            let files: MnodeFiles = serde_json::from_str(text.map_or("", |text| text))
                .map_err(SimDataError::database)?;
            let databases =
                backups.rows.entry(format!("{name}/{}", files.cluster_id())).or_default();
            // A destroyed cluster of the same name had the same ID.
            if !sim.has_cluster() {
                databases.clear();
            }
            for (unit, rows) in &directory.received {
                if let Some(database) = unit.parse().ok().and_then(|id| files.database_of(id)) {
                    databases.entry(database.to_owned()).or_default().extend(rows.clone());
                }
            }
            sim.install(&files, installation.member.id, installation.addresses, now);
        }
        FileTask::Start => sim.start_installed(now),
        FileTask::SetPassword => sim.take_declared_password(),
        FileTask::ExportFrom { address, database, slice } => {
            let pod = ObjectKey { name: host(address).to_owned(), ..member.pod.clone() };
            let rows = rows_at(cluster, &pod, &database.name).ok_or(SimDataError::NoResponse)?;
            let rows = rows.iter().filter_map(|(name, series)| {
                Some((name.clone(), rows::clip(series, slice.range)?))
            });
            let files = [(Slice::DIRECTORY.to_owned(), rows.collect())].into();
            cluster.backups.staging.entry(staging).or_default().files = files;
        }
    }
    cluster.backups.clean(None);
    Ok(Vec::new())
}

fn rows_at<'a>(cluster: &'a SimCluster, pod: &ObjectKey, database: &str) -> Option<&'a SimRows> {
    let name = database_key(pod.namespace.as_deref()?, label(cluster.get(pod)?, LABEL_CLUSTER));
    let Simulated::Tdengine(sim) = cluster.databases.get(&name)? else { return None };
    cluster.backups.rows.get(&format!("{name}/{}", sim.copy_mnode()?.cluster_id()))?.get(database)
}
