//! Plans the statements that the old version must run before an upgrade: dropping TDengine's
//! snodes.

use std::collections::BTreeSet;

use db_engine::database_change::DatabaseCondition;
use db_engine::engine::host;
use tsinfra_model::plan::step::{Expect, Step, Until};

use super::change_database::{self, login_id};
use crate::model::cluster::ClusterModel;
use crate::planner::draft::{PlanDraft, delete_id, reconcile_ids};
use crate::planner::facts::databases::versions;
use crate::planner::input::PlanInput;
use crate::planner::steps::waits;

/// Adds the statements, and orders them before the cluster's restarts and StatefulSet changes. Once
/// a StatefulSet has the new image, any re-created pod starts the new version. Call this function
/// after the cluster's pools are planned.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft, cluster: &ClusterModel<'_>) {
    let Some((pool, topology)) = cluster.seed_pool().zip(cluster.topology) else { return };
    for change in versions::upgrade_preparation(input, cluster) {
        let (name, mut after) = (change.name.clone(), BTreeSet::from([login_id(cluster.name)]));
        if let Some(address) = change.member.clone()
            && let Err(why) = topology.running(&address)
        {
            let title = format!("wait for {} to be running", host(&address));
            let fact = DatabaseCondition::MemberRunning { address };
            let until = Until::Database { cluster: cluster.name.to_owned(), fact };
            let wait = Step { title, until, ..waits::sync_step(cluster, &why.to_string(), after) };
            after = [plan.add_idle_wait(cluster.name, &name, wait)].into();
        }
        let Some(step) = change_database::step(input, cluster, pool, change, after) else {
            continue;
        };
        let object = step.action.object().unwrap_or(&pool.stateful_set).clone();
        let expects = vec![
            Expect::Ready { object: object.clone() },
            Expect::NoStreams { object, cluster: cluster.name.to_owned() },
        ];
        let prepared = plan.add_statement(cluster.name, &name, Step { expects, ..step });
        for set in cluster.sets() {
            let pods = input.observed.pods_of(set).map(|(pod, _)| delete_id(pod));
            let later = pods.chain(reconcile_ids(set)).chain([delete_id(set)]);
            plan.steps.order_after(later, [prepared.clone()]);
        }
    }
}
