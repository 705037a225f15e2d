//! Orders the operations of `tsinfra stop`, `start` and `vacate`.

use std::collections::BTreeSet;

use super::clear_stall_of;
use crate::plan::step::{Step, StepId};
use crate::planner::draft::PlanDraft;
use crate::planner::input::PlanInput;
use crate::planner::rules::databases::replication;
use crate::planner::steps::maintenance::{start, stop};
use crate::stack::Maintenance;

pub fn plan(input: &PlanInput<'_>, plan: &mut PlanDraft, task: &Maintenance) {
    let named = |names: &BTreeSet<String>| {
        let clusters = input.model.clusters.iter();
        clusters.filter(|it| names.contains(it.address.name())).collect::<Vec<_>>()
    };
    match task {
        Maintenance::Stop(names) => {
            named(names).into_iter().for_each(|it| stop::steps(input, plan, it))
        }
        Maintenance::Start(names) => {
            named(names).into_iter().for_each(|it| start::steps(input, plan, it))
        }
    }
    for cluster in &input.model.clusters {
        let waits = |(_, step): &(&StepId, &Step)| {
            step.catch_up_before().or(step.catch_up_after()).is_some()
        };
        if replication::steps_of(input, plan, cluster.name).iter().any(waits) {
            clear_stall_of(input, plan, (cluster.name, cluster));
        }
    }
}
