//! Plans restores: of a new cluster from its `restore` key, or of one database from `tsinfra restore`.
//!
//! The state records a restore until it is verified. The client Service of a restored cluster is created last, so a cluster that
//! has the Service is never restored again.

use crate::planner::model::cluster::ClusterModel;
use std::collections::BTreeSet;

use db_engine::cluster::Role;
use db_engine::engine::host;
use tsinfra_model::backup::format_time;
use tsinfra_model::backup::task::{BackupTask, RestoreTarget};
use tsinfra_model::plan::rule::Rule;
use tsinfra_model::plan::step::{Risk, StepId};
use tsinfra_model::stack::{DatabaseRestore, RestoreSource};

use super::chain::TaskChain;
use super::create::running_members;
use crate::desired::services;
use crate::planner::draft::{PlanDraft, create_id};
use crate::planner::facts::databases::restores::{
    ClusterRestore, cluster_restore, is_recorded, skip_consent,
};
use crate::planner::input::PlanInput;
use crate::planner::refusal::RefusalDraft;
use crate::planner::steps::waits;

pub struct Restore<'a> {
    pub source: &'a RestoreSource,
    /// The database to restore, or `None` for the whole cluster.
    pub part: Option<&'a DatabaseRestore>,
    pub target: RestoreTarget,
    /// The pod that loads the data.
    pub loader: String,
}

/// Plans the restore of a whole cluster after the steps in `after`. Returns the step that admits clients, and the step that it must
/// follow.
pub fn cluster(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    mut after: BTreeSet<StepId>,
) -> Option<(StepId, StepId)> {
    let (source, target) = match cluster_restore(input, cluster.name) {
        ClusterRestore::None => return None,
        ClusterRestore::Due(source, target) => (source, target),
        ClusterRestore::Abandoned { is_confirmed: true } => {
            plan.findings.used_consents.insert(skip_consent(input, cluster.name));
            return None;
        }
        ClusterRestore::Abandoned { is_confirmed: false } => {
            let consent = skip_consent(input, cluster.name);
            let help = format!(
                "add the `restore` key again to finish the restore. To admit clients to the incomplete data, confirm with --consent {consent}"
            );
            let refusal = RefusalDraft::new(
                "the cluster's restore is not complete, and the stack no longer has `restore`",
                help,
            );
            plan.findings.refuse(&cluster.address, Rule::Backup, refusal.with_consents([consent]));
            return None;
        }
    };
    for pool in cluster.pools.iter().filter(|pool| pool.role != Role::Control) {
        waits::ensure_pool_wait(input, plan, pool, "a restore needs a running database");
    }
    after.extend(cluster.pools.iter().flat_map(|pool| waits::join_steps(pool)));
    let pool = cluster.storage_pools().next()?;
    let loader = tsinfra_model::names::pod(&pool.stateful_set, 0).name;
    let last = steps(input, plan, cluster, &Restore { source, part: None, target, loader }, after);
    Some((create_id(&services::client_key(input.stack, cluster.declared)), last))
}

/// Plans `tsinfra restore`.
pub fn database(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    source: &RestoreSource,
    part: &DatabaseRestore,
) {
    let name = &cluster.database.cluster;
    let address = input.stack.cluster_address(name);
    match check(input, plan, cluster, part) {
        Ok((loader, target)) => {
            let restore = Restore { source, part: Some(part), target, loader };
            steps(input, plan, cluster, &restore, BTreeSet::new());
        }
        Err(refusal) => plan.findings.refuse(address, Rule::Backup, refusal),
    }
}

/// Returns the member that loads the database, and what the target may already contain.
fn check(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    part: &DatabaseRestore,
) -> Result<(String, RestoreTarget), RefusalDraft> {
    let (name, target) = (&cluster.database.cluster, &part.target);
    let help = "restore the backup into a new cluster with the `restore` key, and copy the rows from there";
    let engine = cluster.engine.info().backups.filter(|_| cluster.database.url.is_none());
    let engine = engine.ok_or_else(|| {
        RefusalDraft::new("the cluster's engine or its `connect.url` rules out a restore", help)
    })?;
    let can_rename = engine.check_rename(&part.database, "copy").is_ok();
    let beside = if can_rename { "add `--as NAME` to restore beside it" } else { help };
    if part.database != *target {
        let help = if can_rename { "choose a different name for --as" } else { help };
        engine.check_rename(&part.database, target).map_err(|why| RefusalDraft::new(why, help))?;
    }
    let members = running_members(cluster)
        .map_err(|why| RefusalDraft::new(why, "run `tsinfra status STACK` for the next step"))?;
    let topology = input.observed.topology(name);
    let is_declared = |pod: &&String| {
        cluster.pools.iter().flat_map(|it| &it.addresses).any(|it| host(it) == *pod)
    };
    let loader = members.iter().find(is_declared).or(members.first()).cloned().unwrap_or_default();
    let has_name = |it: &String| it.eq_ignore_ascii_case(target);
    if !topology
        .is_some_and(|it| it.databases.keys().chain(it.database_options.keys()).any(has_name))
    {
        return Ok((loader, RestoreTarget::New));
    }
    let consent = format!("{}.database.{target}.overwrite", input.stack.cluster_address(name));
    let (exists, is_whole) =
        (format!("database `{target}` exists"), part.from.is_none() && part.to.is_none());
    match (input.consents.contains(&consent) && is_whole, is_recorded(input, name, target)) {
        (true, _) => {
            plan.findings.used_consents.insert(consent);
            plan.findings.note(format!(
                "Warning: data loss. The backup's rows overwrite the rows of `{target}` that have the same series and timestamp. \
                 Other rows stay, so the restore checks only that no row is missing."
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
                "{beside}. To overwrite its rows with those of the backup, confirm with --consent {consent}"
            );
            Err(RefusalDraft::new(exists, help).with_consents([consent]))
        }
    }
}

fn steps(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    cluster: &ClusterModel<'_>,
    restore: &Restore<'_>,
    after: BTreeSet<StepId>,
) -> StepId {
    let (&Restore { source, part, target, ref loader }, address) = (restore, &cluster.address);
    let mut chain = TaskChain::new(input, address.to_string(), cluster, &source.repository, after);
    chain.open(plan, vec![loader.clone()], false);
    let backup = match (&source.id, target) {
        (Some(id), _) => format!("backup {id}"),
        (None, RestoreTarget::Resumed) => {
            "the backup that the interrupted restore selected, or else of the newest backup"
                .to_owned()
        }
        (None, _) => "the newest backup".to_owned(),
    };
    let select =
        BackupTask::Select { source: Box::new(source.clone()), part: part.cloned(), target };
    chain.then(
        plan,
        select,
        format!("read the manifest of {backup}"),
        "it lists the files and the definitions",
    );
    let what = match part {
        None => format!("all databases and users into {address}"),
        Some(part) if part.database == part.target => format!("database `{}`", part.database),
        Some(part) => format!("database `{}` as `{}`", part.database, part.target),
    };
    let risk = if target == RestoreTarget::Existing { Risk::Deletes } else { Risk::None };
    chain.then_with_risk(
        plan,
        BackupTask::Load,
        format!("restore {what}, through {loader}"),
        "a restore was requested",
        risk,
    );
    let bounds = part.into_iter().flat_map(|it| [("from", it.from), ("before", it.to)]);
    let bounds: Vec<String> =
        bounds.filter_map(|(word, time)| Some(format!("{word} {}", format_time(time?)))).collect();
    let trim = if bounds.is_empty() {
        String::new()
    } else {
        format!(", and keep only the rows {}", bounds.join(" and "))
    };
    chain.then(
        plan,
        BackupTask::Verify,
        format!("compare the restored rows with the manifest{trim}"),
        "a tool's exit code does not prove a restore",
    );
    chain.close(plan, None)
}
