//! Suggests the next command if a cluster does not tolerate the failure that its `spread` key
//! promises to survive.

use tsinfra_model::plan::Plan;
use tsinfra_model::plan::invocation::{Invocation, quoted};
use tsinfra_model::wording::summarize_names;

use super::{Advice, command_for_plan};
use crate::model::tolerance::deployment::Deployment;
use crate::model::tolerance::{FailureTolerance, Survival};
use crate::survey::StackSurvey;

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
            |why: String, template: &str| Advice { why, command: invocation.command(template) };
        let (critical, impact) = match FailureTolerance::of(&deployment).promised(spread).clone() {
            Survival::Survives | Survival::LagUnknown(_) => return None,
            Survival::Unknown(why) => {
                let why = format!(
                    "{promise} its failure tolerance is unknown: {why}. Check again after that is \
                     resolved."
                );
                return Some(advice(why, "status STACK"));
            }
            Survival::Fails { critical, impact } => (critical, impact),
        };
        let problem = format!(
            "Risk of downtime or data loss: {promise} cannot survive the loss of one {domain}."
        );
        let down = deployment.down();
        let plan = plan.filter(|plan| !plan.steps.is_empty() || !plan.refusals.is_empty());
        // If every member runs, the replicas that are down belong to a member's predecessor.
        let topology = survey.observed.topology(name).filter(|topology| topology.all_running());
        let unsynced = topology.and_then(|topology| topology.out_of_sync.first());
        Some(if let Some(unsynced) = unsynced.filter(|_| !down.is_empty()) {
            advice(format!("{problem} Cause: {unsynced}. Then check again."), "status STACK")
        } else if !down.is_empty() {
            let why = format!(
                "{problem} Wait for {} to recover, then check again.",
                summarize_names(&down)
            );
            advice(why, "status STACK")
        } else if impact.serves_writes() != Some(false) {
            advice(
                format!("{problem} Wait for replication to catch up, then check again."),
                "status STACK",
            )
        } else if let Some(plan) = plan {
            advice(
                format!("{problem} The stack has pending changes, which may fix this."),
                command_for_plan(plan),
            )
        } else if deployment.is_colocated(&impact) {
            let why = format!(
                "{problem} Replicas or voters share a {domain}, and no apply can separate them \
                 now. Make sure that the members run in at least three {domain}s, and check the \
                 plan's warnings:"
            );
            advice(why, "plan STACK")
        } else {
            let why = format!(
                "{problem} The cluster has too few replicas, voters or members that serve \
                 clients. To see what would fail, run:"
            );
            let without: String = critical
                .iter()
                .take(1)
                .map(|domain| format!(" --without {}", quoted(domain)))
                .collect();
            advice(why, &format!("status STACK{without}"))
        })
    })
}
