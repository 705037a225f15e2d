//! Lifts the rules that kept data off members which only compute, once the last of these members has left. Any earlier, data would
//! move onto members that are about to go.

use std::collections::BTreeSet;

use db_engine::drivers::driver;
use db_engine::engine::{MemberState, Topology, host};

use crate::desired::{DesiredCluster, members};
use crate::object::{Kind, ObjectKey};
use crate::observed::DatabaseView;
use crate::plan::step::StepId;
use crate::planner::draft::{PlanDraft, drain_id};
use crate::planner::input::PlanInput;
use crate::planner::steps::{change_database, move_regions};

/// Adds the step for each cluster whose engine has one due.
pub fn steps(input: &PlanInput<'_>, plan: &mut PlanDraft) {
    for (name, cluster) in &input.desired.clusters {
        if let Some(DatabaseView::Seen(topology)) = input.observed.databases.get(name) {
            step(input, plan, (name, cluster), topology);
        }
    }
}

fn step(
    input: &PlanInput<'_>,
    plan: &mut PlanDraft,
    (name, cluster): (&str, &DesiredCluster),
    topology: &Topology,
) -> Option<StepId> {
    let declared = input.stack.clusters.get(name)?;
    let spec = members::spec(input.stack, declared);
    let change = driver(declared.engine).lift_constraints(&spec, topology)?;
    let mut after = BTreeSet::new();
    for (address, member) in &topology.members {
        let drain = drain_id(ObjectKey::within(Kind::Pod, &input.stack.namespace, host(address)));
        if plan.steps.contains_key(&drain) {
            after.insert(drain);
        } else if topology.queriers.contains(address) || member.state == MemberState::Unknown {
            // Left to a later plan: this member would be given data, or keep the database from ever being idle.
            return None;
        }
    }
    after.extend(move_regions::begin(input, plan, (name, cluster)));
    let what = change.name.clone();
    let step =
        change_database::step(input, cluster, (name, cluster.founding_pool()?), change, after)?;
    Some(plan.add_statement(name, &what, step))
}
