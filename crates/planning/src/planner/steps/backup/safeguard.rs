//! Relates the risky steps of a plan to the backups of their cluster: shows the age of those backups, and takes one first if the
//! stack sets `before_risky_steps`.

use crate::planner::model::cluster::ClusterModel;
use std::collections::{BTreeMap, BTreeSet};

use db_engine::engine::TopologyPart;
use tsinfra_model::backup::cache;
use tsinfra_model::backup::catalog::BackupSummary;
use tsinfra_model::backup::task::BackupTask;
use tsinfra_model::k8s::object::{LABEL_CLUSTER, ObjectKey};
use tsinfra_model::plan::effect::StepEffect;
use tsinfra_model::plan::impact::why_irreversible;
use tsinfra_model::plan::operation::Operation;
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::plan::step::{Action, Risk, StepId};
use tsinfra_model::stack::{BackupRequest, BackupSpec};
use tsinfra_model::wording::approximate_duration;

use super::create;
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::planner::refusal::RefusalDraft;

/// The steps of one cluster that change something, and the objects of those that cannot be undone.
#[derive(Default)]
struct ClusterSteps {
    acting: Vec<StepId>,
    at_risk: BTreeSet<ObjectKey>,
    /// True if a step that cannot be undone is not a restart.
    deletes: bool,
}

/// A backup that precedes the changes to its cluster.
pub struct SafetyBackup {
    pub last_step: StepId,
    pub changes: Vec<StepId>,
}

/// Adds the backups and the notes.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) -> Vec<SafetyBackup> {
    if input.stack.backups.is_empty() {
        return Vec::new();
    }
    let clusters = by_cluster(input, plan);
    let mut planned: Vec<SafetyBackup> = Vec::new();
    for backup in input.stack.backups.values() {
        let steps = clusters.get(backup.cluster.as_str()).filter(|steps| !steps.at_risk.is_empty());
        let Some((steps, cluster)) = steps.zip(input.model.cluster(&backup.cluster)) else {
            continue;
        };
        plan.findings.note_for(&steps.at_risk, describe(input, backup));
        let address = backup.address();
        if !backup.before_risky_steps {
            continue;
        } else if input.consents.contains(&address) {
            plan.findings.used_consents.insert(address);
            continue;
        } else if !steps.deletes && is_upgrade_blocking_backup(input, cluster) {
            let note = "This plan takes no new backup, because it resumes an upgrade, and the members that still run the old \
                        version cannot list the databases.";
            plan.findings.note_for(&steps.at_risk, note.to_owned());
            continue;
        }
        match check(input, backup, cluster) {
            Ok(members) => {
                let after =
                    planned.last().map(|earlier| earlier.last_step.clone()).into_iter().collect();
                let last_step = create::steps(input, plan, backup, cluster, members, after);
                planned.push(SafetyBackup { last_step, changes: steps.acting.clone() });
            }
            Err(refusal) => {
                plan.findings.refuse(&address, Rule::Backup, refusal.with_consents([&address]))
            }
        }
    }
    planned
}

/// Returns the members that export a safety backup, or why it cannot be taken.
fn check(
    input: &PlanInput<'_>,
    backup: &BackupSpec,
    cluster: &ClusterModel<'_>,
) -> Result<Vec<String>, RefusalDraft> {
    let required = "`before_risky_steps` requires a backup before this plan";
    let skip =
        format!("continue without a new backup, confirm with --consent {}", backup.address());
    let members = create::exporting_members(cluster)
        .map_err(|why| RefusalDraft::new(format!("{required}, but {why}"), format!("to {skip}")))?;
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
                "name the backup to restore with `--at {id}`. `tsinfra backups STACK` lists the IDs. To {skip}"
            ),
        ));
    }
    Ok(members)
}

/// True if the members run different images, and the database cannot list its databases until the upgrade has finished.
fn is_upgrade_blocking_backup(input: &PlanInput<'_>, cluster: &ClusterModel<'_>) -> bool {
    let pods = cluster.pools.iter().flat_map(|pool| input.observed.pods_of(&pool.stateful_set));
    let images: BTreeSet<&str> =
        pods.filter_map(|(_, pod)| pod.as_pod().main_container()?.image()).collect();
    let topology = cluster.topology;
    images.len() > 1
        && topology.is_some_and(|topology| topology.unknown.contains_key(&TopologyPart::Databases))
}

fn by_cluster<'a>(input: &PlanInput<'a>, plan: &PlanDraft) -> BTreeMap<&'a str, ClusterSteps> {
    let of_object = |key: &ObjectKey| -> Option<&'a str> {
        let live = input.observed.objects.get(key);
        let claim = live.and_then(|it| it.claim_ref());
        let set = input.stack.names.set_of(claim.as_ref().unwrap_or(key));
        let declared = set.and_then(|set| input.desired.pool_of(&set)).map(|(name, ..)| name);
        declared.or(live?.label(LABEL_CLUSTER))
    };
    let mut all: BTreeMap<&str, ClusterSteps> = BTreeMap::new();
    for (id, step) in plan.steps.all() {
        if let Some(action) = step.action.backup()
            && let Some(cluster) = input.model.cluster(&action.database.cluster)
        {
            let steps = all.entry(cluster.name).or_default();
            steps.acting.push(id.clone());
            // Retention deletes backups, not the cluster's data.
            if action.task == BackupTask::Load && step.risk == Risk::Deletes {
                steps.at_risk.extend(cluster.sets().cloned());
                steps.deletes = true;
            }
        }
        let Some((object, cluster)) =
            step.action.object().and_then(|it| Some((it, of_object(it)?)))
        else {
            continue;
        };
        let steps = all.entry(cluster).or_default();
        steps.acting.push(id.clone());
        // An expansion cannot be undone either, but it puts no data at risk, and a full disk must not wait for a backup.
        if why_irreversible(step).is_some() && !matches!(step.action, Action::Expand { .. }) {
            steps.at_risk.insert(object.clone());
            steps.deletes |= !step.has_effect(StepEffect::RestartsMember);
        }
    }
    all
}

fn describe(input: &PlanInput<'_>, backup: &BackupSpec) -> String {
    let backups = cache::read_current(input.stack, input.observed, backup);
    let age = |it: &BackupSummary| {
        approximate_duration(input.observed.time.saturating_sub(it.time).max(0).unsigned_abs())
    };
    let (cluster, address) = (input.stack.cluster_address(&backup.cluster), backup.address());
    let drill = format!("To verify it, run `tsinfra drill STACK {}`.", backup.name);
    match (backups.last(), backups.iter().rfind(|it| it.verified.is_some())) {
        (None, _) => format!(
            "Warning: {address} has no backup of {cluster}. To take one, run `tsinfra backup STACK {}`.",
            backup.name
        ),
        (Some(newest), None) => format!(
            "Warning: no backup of {cluster} in {address} is verified. The age of the newest is {}. {drill}",
            age(newest)
        ),
        (Some(newest), Some(verified)) if newest == verified => format!(
            "The last verified backup of {cluster} is {}. Its age is {}.",
            verified.id,
            age(verified)
        ),
        (Some(newest), Some(verified)) => format!(
            "The last verified backup of {cluster} is {}. Its age is {}. The age of the newest backup is {}. {drill}",
            verified.id,
            age(verified),
            age(newest)
        ),
    }
}
