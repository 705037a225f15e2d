//! Suggests the next command if a cluster does not tolerate the failure that its `spread` key
//! promises to survive.

use std::collections::BTreeSet;

use tsinfra_desired::desired::DesiredPool;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::fix::{Fix, StackChange, Subcommand};
use tsinfra_model::plan::invocation::Invocation;
use tsinfra_model::stack::Spread;
use tsinfra_model::wording::summarize_names;
use tsinfra_planning::cluster_model::tolerance::SEPARATE_POOLS;
use tsinfra_planning::cluster_model::tolerance::deployment::{Deployment, PlacedGroup};
use tsinfra_planning::cluster_model::tolerance::loss::LossImpact;
use tsinfra_planning::cluster_model::tolerance::{FailureTolerance, Survival};
use tsinfra_planning::survey::StackSurvey;

use super::{Advice, command_for_plan};

/// Returns advice for the first cluster whose promise is broken, or cannot be checked because its
/// placement is unknown. Unreadable lag does not count: one failed scrape would raise an alert, and
/// some clusters never expose their lag.
pub(super) fn next(
    survey: &StackSurvey,
    plan: Option<&Plan>,
    invocation: &Invocation,
) -> Option<Advice> {
    survey.desired.clusters.iter().find_map(|(name, cluster)| {
        let spread = survey.stack.clusters.get(name)?.spread?;
        let deployment = Deployment::observe(&survey.observed, &cluster.database)?;
        let (address, domain) = (survey.stack.cluster_address(name), spread.as_str());
        let promise = format!("{address} sets `spread = \"{domain}\"`, but");
        let advice =
            |why: String, command: Subcommand| Advice::new(&survey.stack, invocation, why, command);
        let impact = match FailureTolerance::of(&deployment).promised(spread).clone() {
            Survival::Survives | Survival::LagUnknown(_) => return None,
            Survival::Unknown(why) => {
                let why = format!(
                    "{promise} its failure tolerance is unknown: {why}. Check again after that is \
                     resolved."
                );
                return Some(advice(why, Subcommand::Status));
            }
            Survival::Fails { impact, .. } => impact,
        };
        let problem = format!(
            "Risk of downtime or data loss: {promise} cannot survive the loss of one {domain}."
        );
        let give_up = StackChange::RemoveSpread(address.clone());
        let after_edits = |why: String, edits: Vec<StackChange>, command: Subcommand| {
            let fixes = edits.into_iter().map(Fix::Edit).chain([command.into()]);
            Advice::in_steps(&survey.stack, invocation, why, fixes.collect())
        };
        let down = deployment.down();
        let plan = plan.filter(|plan| !plan.steps.is_empty() || !plan.refusals.is_empty());
        // If every member runs, the replicas that are down belong to a member's predecessor.
        let topology = survey.observed.topology(name).filter(|topology| topology.all_running());
        let unsynced = topology.and_then(|topology| topology.out_of_sync.first());
        Some(if let Some(unsynced) = unsynced.filter(|_| !down.is_empty()) {
            advice(format!("{problem} Cause: {unsynced}. Then check again."), Subcommand::Status)
        } else if !down.is_empty() {
            let why = format!(
                "{problem} Wait for {} to recover, then check again.",
                summarize_names(&down)
            );
            advice(why, Subcommand::Status)
        } else if impact.serves_writes() != Some(false) {
            advice(
                format!("{problem} Wait for replication to catch up, then check again."),
                Subcommand::Status,
            )
        } else if let Some(plan) = plan {
            advice(
                format!("{problem} The stack has pending changes, which may fix this."),
                command_for_plan(plan),
            )
        } else if spread == Spread::Node && deployment.has_colocated_pools(&impact) {
            let why = format!(
                "{problem} Members of different pools share a node. {SEPARATE_POOLS}. To accept \
                 the risk, {give_up}. Then check the plan:"
            );
            after_edits(why, vec![give_up], Subcommand::Plan)
        } else if deployment.is_colocated(&impact) {
            let why = format!(
                "{problem} Replicas or voters share a {domain}, and no apply can separate them \
                 now. Make sure that the members run in at least three {domain}s, or {give_up}. \
                 Then check the plan's warnings:"
            );
            after_edits(why, vec![give_up], Subcommand::Plan)
        } else {
            let edits = more_replicas(survey, name, &impact);
            if edits.is_empty() {
                let why = format!(
                    "{problem} Without one {domain}, {}. {}. To accept the risk instead, \
                     {give_up}, which restarts all members. Then run:",
                    impact.summary(deployment.terms),
                    redundancy_fix(&deployment, &impact)
                );
                return Some(after_edits(why, vec![give_up], Subcommand::Apply));
            }
            let texts = Vec::from_iter(edits.iter().map(ToString::to_string)).join(", and ");
            let why =
                format!("{problem} To replicate the databases that would stop, {texts}. Then run:");
            after_edits(why, edits, Subcommand::Apply)
        })
    })
}

/// The fewest replicas that keep a majority after a failure.
const SAFE_REPLICAS: u32 = 3;

fn failing_groups<'a>(impact: &LossImpact<'a>) -> impl Iterator<Item = &'a PlacedGroup<'a>> {
    impact.unwritable.iter().chain(&impact.without_replica).copied()
}

/// Returns an edit for each affected database that has its own replica count, if the cluster has
/// the members for more replicas.
fn more_replicas(survey: &StackSurvey, name: &str, impact: &LossImpact<'_>) -> Vec<StackChange> {
    let pools = survey.desired.clusters[name].pools.iter().filter(|pool| pool.role.stores_data());
    if pools.map(DesiredPool::replicas).sum::<u32>() < SAFE_REPLICAS {
        return Vec::new();
    }
    let affected = BTreeSet::from_iter(failing_groups(impact).map(|group| group.database));
    let mut edits = Vec::new();
    for (database, current) in
        survey.observed.topology(name).into_iter().flat_map(|topology| &topology.databases)
    {
        if current.replicas < SAFE_REPLICAS && affected.contains(database.as_str()) {
            let cluster = survey.stack.cluster_address(name);
            edits.push(StackChange::SetReplicas {
                cluster,
                database: database.clone(),
                replicas: SAFE_REPLICAS,
            });
        }
    }
    edits
}

/// Names what the cluster has too few of, as an imperative.
fn redundancy_fix(deployment: &Deployment<'_>, impact: &LossImpact<'_>) -> String {
    let is_asynchronous = deployment.groups.iter().any(|group| group.lag.is_some());
    match failing_groups(impact).next() {
        Some(group) if is_asynchronous => {
            let key =
                if group.lag.is_some() { "data_replication = 2" } else { "schema_replication = 3" };
            format!("Restore `{}` into a new cluster with `{key}`", group.database)
        }
        Some(_) => "Run at least three storage members".to_owned(),
        None if impact.lost_quorum.is_some() => {
            format!("Run at least three {}s", deployment.terms.voter)
        }
        None => "Run at least two members that serve clients".to_owned(),
    }
}
