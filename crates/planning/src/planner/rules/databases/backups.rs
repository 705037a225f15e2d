//! The conditions for taking a backup, and for restoring one.

use std::collections::BTreeSet;

use db_engine::engine::{Topology, TopologyPart, host};
use tsinfra_model::backup::cache;
use tsinfra_model::backup::catalog::BackupSummary;
use tsinfra_model::backup::task::RestoreTarget;
use tsinfra_model::k8s::object::ObjectKey;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::stack::{BackupRequest, BackupSpec, DatabaseRestore, RestoreSource};
use tsinfra_model::wording::approximate_duration;

use crate::model::cluster::ClusterModel;
use crate::planner::facts::databases::restores::{
    ClusterRestore, cluster_restore, is_recorded, skip_consent,
};
use crate::planner::findings::{Checked, Findings, RefusalDraft};
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::release_limits;

/// Why a cluster's members cannot export or load data now.
#[derive(Debug, thiserror::Error)]
enum BackupObstacle {
    #[error("the database is not running, or does not respond")]
    Unresponsive,
    #[error("{status}")]
    MemberDown { status: String },
    #[error("no member stores data")]
    NoStorageMembers,
    #[error("the cluster's restore is not complete")]
    RestoreIncomplete,
    #[error("{operation}")]
    Busy { operation: String },
}

const SEE_STATUS: &str = "run `tsinfra status STACK` for the next step";

/// Returns the pods of the storage members, if all of them are running.
fn running_members(cluster: &ClusterModel<'_>) -> Result<Vec<String>, BackupObstacle> {
    let topology = cluster.topology.ok_or(BackupObstacle::Unresponsive)?;
    let mut pods = Vec::new();
    for (address, member) in &topology.members {
        // The stack may have removed a member that still holds data.
        if member.regions > 0
            || cluster.storage_pools().any(|pool| pool.addresses.contains(address))
        {
            topology
                .running(address)
                .map_err(|why| BackupObstacle::MemberDown { status: why.to_string() })?;
            pods.push(host(address).to_owned());
        }
    }
    if pods.is_empty() { Err(BackupObstacle::NoStorageMembers) } else { Ok(pods) }
}

/// Like [`running_members`], and also requires that the cluster's data is complete and at rest.
fn exporting_members(cluster: &ClusterModel<'_>) -> Result<Vec<String>, BackupObstacle> {
    let members = running_members(cluster)?;
    if cluster.state.is_some_and(|state| state.restoring.contains("")) {
        return Err(BackupObstacle::RestoreIncomplete);
    }
    let copies_files = cluster.engine.info().replication.is_some();
    match cluster.topology.and_then(Topology::busy_reason) {
        Some(operation) if copies_files => Err(BackupObstacle::Busy { operation }),
        _ => Ok(members),
    }
}

/// Returns the members that export a requested backup.
pub fn check_backup(backup: &BackupSpec, cluster: &ClusterModel<'_>) -> Checked<Vec<String>> {
    let members = exporting_members(cluster).map_err(|why| {
        RefusalDraft::new(format!("{} cannot be backed up now: {why}", cluster.address), SEE_STATUS)
    });
    let members = release_limits::check_running(cluster).map_err(RefusalDraft::from).and(members);
    Findings::default().conclude(backup.address(), Rule::Backup, members)
}

/// Reports the age of the backups of the objects `at_risk`, and returns the members that export a
/// new backup if the plan must take one first. `deletes` is false if the plan only restarts them.
pub fn check_safety_backup(
    input: &PlanInput<'_>,
    backup: &BackupSpec,
    cluster: &ClusterModel<'_>,
    at_risk: &BTreeSet<ObjectKey>,
    deletes: bool,
) -> Checked<Vec<String>> {
    let (mut found, address) = (Findings::default(), backup.address());
    // A release without backups has its own warning, and the suggested commands would be refused.
    if release_limits::check_running(cluster).is_ok() {
        found.note_for(at_risk, describe_age(input, backup));
    }
    if !backup.before_risky_steps || found.use_consent(input, &address) {
        return Checked { value: None, findings: found };
    }
    if !deletes && is_upgrade_blocking_backup(input, cluster) {
        let note = "This plan takes no new backup, because it resumes an upgrade, and the members \
                    that still run the old version cannot list the databases.";
        found.note_for(at_risk, note.to_owned());
        return Checked { value: None, findings: found };
    }
    let members = safety_backup_members(input, backup, cluster);
    found.conclude(
        &address,
        Rule::Backup,
        members.map_err(|refusal| refusal.with_consents([&address])),
    )
}

/// Returns the members that export a safety backup, or why it cannot be taken.
fn safety_backup_members(
    input: &PlanInput<'_>,
    backup: &BackupSpec,
    cluster: &ClusterModel<'_>,
) -> Result<Vec<String>, RefusalDraft> {
    let required = "`before_risky_steps` requires a backup before this plan";
    let skip =
        format!("continue without a new backup, confirm with --consent {}", backup.address());
    let refuse =
        |why: String| RefusalDraft::new(format!("{required}, but {why}"), format!("to {skip}"));
    release_limits::check_running(cluster).map_err(|unsupported| refuse(unsupported.reason))?;
    let members = exporting_members(cluster).map_err(|why| refuse(why.to_string()))?;
    // The new backup would be the newest, so the restore would write the live rows back.
    if let Operation::Backup { request: BackupRequest::Restore { source, .. }, .. } =
        input.operation
        && **source == backup.source(&input.stack.name, None)
    {
        let newest = cache::read_current(input.stack, input.observed, backup).pop();
        let id = newest.map_or("ID".to_owned(), |newest| newest.id);
        return Err(RefusalDraft::new(
            format!("{required}, and the restore would then select that backup as the newest"),
            format!(
                "name the backup to restore with `--at {id}`. `tsinfra backups STACK` lists the \
                 IDs. To {skip}"
            ),
        ));
    }
    Ok(members)
}

/// True if the members run different images, and the database cannot list its databases until the
/// upgrade has finished.
fn is_upgrade_blocking_backup(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> bool {
    let pods = cluster.pools.iter().flat_map(|pool| input.observed.pods_of(&pool.stateful_set));
    let images: BTreeSet<&str> =
        pods.filter_map(|(_, pod)| pod.as_pod().main_container()?.image()).collect();
    let topology = cluster.topology;
    images.len() > 1
        && topology.is_some_and(|topology| topology.unknown.contains_key(&TopologyPart::Databases))
}

fn describe_age(input: &PlanInput<'_>, backup: &BackupSpec) -> String {
    let backups = cache::read_current(input.stack, input.observed, backup);
    let age = |backup: &BackupSummary| {
        approximate_duration(input.observed.time.saturating_sub(backup.time).max(0).unsigned_abs())
    };
    let (cluster, address) = (input.stack.cluster_address(&backup.cluster), backup.address());
    let drill = format!("To verify it, run `tsinfra drill STACK {}`.", backup.name);
    match (backups.last(), backups.iter().rfind(|backup| backup.verified.is_some())) {
        (None, _) => format!(
            "Warning: {address} has no backup of {cluster}. To take one, run `tsinfra backup \
             STACK {}`.",
            backup.name
        ),
        (Some(newest), None) => format!(
            "Warning: no backup of {cluster} in {address} is verified. The age of the newest is \
             {}. {drill}",
            age(newest)
        ),
        (Some(newest), Some(verified)) if newest == verified => format!(
            "The last verified backup of {cluster} is {}. Its age is {}.",
            verified.id,
            age(verified)
        ),
        (Some(newest), Some(verified)) => format!(
            "The last verified backup of {cluster} is {}. Its age is {}. The age of the newest \
             backup is {}. {drill}",
            verified.id,
            age(verified),
            age(newest)
        ),
    }
}

/// Refuses to admit clients to a cluster whose restore was interrupted and is no longer declared.
pub fn check_abandoned_restore(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> Findings {
    let mut found = Findings::default();
    if matches!(cluster_restore(input, cluster), ClusterRestore::Abandoned { .. }) {
        let consent = skip_consent(input, cluster.name);
        let reason = "the cluster's restore is not complete, and the stack no longer has `restore`";
        let help = format!(
            "add the `restore` key again to finish the restore. To admit clients to the \
             incomplete data, confirm with --consent {consent}"
        );
        found.require_consent(
            input,
            &consent,
            &cluster.address,
            Rule::Backup,
            RefusalDraft::new(reason, help),
        );
    }
    found
}

pub struct RestoreRequest<'a> {
    pub source: &'a RestoreSource,
    /// The database to restore, or `None` for the whole cluster.
    pub part: Option<&'a DatabaseRestore>,
    pub target: RestoreTarget,
    /// The pod that loads the data.
    pub loader: String,
}

/// Checks the restore of one database into a running cluster.
pub fn check_restore<'a>(
    input: &PlanInput<'_>,
    cluster: &ClusterModel<'_>,
    source: &'a RestoreSource,
    part: &'a DatabaseRestore,
) -> Checked<RestoreRequest<'a>> {
    let mut found = Findings::default();
    let restore = loader_and_target(input, &mut found, cluster, part)
        .map(|(loader, target)| RestoreRequest { source, part: Some(part), target, loader });
    found.conclude(&cluster.address, Rule::Backup, restore)
}

/// Returns the member that loads the database, and what the target may already contain.
fn loader_and_target(
    input: &PlanInput<'_>,
    found: &mut Findings,
    cluster: &ClusterModel<'_>,
    part: &DatabaseRestore,
) -> Result<(String, RestoreTarget), RefusalDraft> {
    let target = &part.target;
    let help = "restore the backup into a new cluster with the `restore` key, and copy the rows \
                from there";
    let engine = cluster.engine.info().backups.filter(|_| cluster.database.url.is_none());
    let engine = engine.ok_or_else(|| {
        RefusalDraft::new("the cluster's engine or its `connect.url` rules out a restore", help)
    })?;
    release_limits::check_running(cluster)?;
    let can_rename = engine.check_rename(&part.database, "copy").is_ok();
    let beside = if can_rename { "add `--as NAME` to restore beside it" } else { help };
    if part.database != *target {
        let help = if can_rename { "choose a different name for --as" } else { help };
        engine
            .check_rename(&part.database, target)
            .map_err(|error| RefusalDraft::new(error.to_string(), help))?;
    }
    let consent = format!("{}.database.{target}.overwrite", cluster.address);
    let is_whole = part.from.is_none() && part.to.is_none();
    let members = running_members(cluster).map_err(|why| {
        // The restore may need the consent once the members have recovered.
        found.use_consent(input, &consent);
        RefusalDraft::new(why.to_string(), SEE_STATUS)
    })?;
    let topology = cluster.topology;
    let is_declared = |pod: &&String| {
        cluster.pools.iter().flat_map(|pool| &pool.addresses).any(|address| host(address) == *pod)
    };
    let loader = members.iter().find(is_declared).or(members.first()).cloned().unwrap_or_default();
    let has_name = |name: &String| name.eq_ignore_ascii_case(target);
    if !topology.is_some_and(|topology| {
        topology.databases.keys().chain(topology.database_options.keys()).any(has_name)
    }) {
        return Ok((loader, RestoreTarget::New));
    }

    let exists = format!("database `{target}` exists");
    match (is_whole && found.use_consent(input, &consent), is_recorded(input, cluster.name, target))
    {
        (true, _) => {
            found.note(format!(
                "Warning: data loss. The backup's rows overwrite the rows of `{target}` that have \
                 the same series and timestamp. Other rows stay, so the restore checks only that \
                 no row is missing."
            ));
            Ok((loader, RestoreTarget::Existing))
        }
        (false, true) => Ok((loader, RestoreTarget::Resumed)),
        (false, false) if !is_whole => Err(RefusalDraft::new(
            format!("{exists}, and a time range needs a database of its own"),
            beside,
        )),
        (false, false) => {
            let help = format!(
                "{beside}. To overwrite its rows with those of the backup, confirm with --consent \
                 {consent}"
            );
            Err(RefusalDraft::new(exists, help).with_consents([consent]))
        }
    }
}
