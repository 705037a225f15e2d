//! Members that do not run, and that nothing in a plan brings back or waits for: as long as there are any, nobody may say that
//! a stack is as its file says.

use std::collections::BTreeSet;

use db_engine::engine::{MemberState, host};

use crate::object::{Kind, ObjectKey};
use crate::observed::{DatabaseView, LiveObject};
use crate::plan::Plan;
use crate::plan::selection::{Parts, Selection};
use crate::plan::step::{Step, Until};
use crate::planner::input::PlanInput;

/// They, by their pods: those the stack declares, and those only the database still lists.
pub fn members(
    input: &PlanInput<'_>,
    plan: &Plan,
    (selection, parts): (&Selection, &Parts),
) -> Vec<String> {
    let (mut missing, touched) = (BTreeSet::new(), Touched::by(plan));
    for (name, cluster) in &input.desired.clusters {
        let topology = match input.observed.databases.get(name) {
            Some(DatabaseView::Seen(topology)) => Some(topology),
            _ => None,
        };
        let pools = cluster.pools.iter().filter(|pool| selection.names(&pool.set, parts));
        for pool in pools {
            let serves = |address: &String| {
                let pod = ObjectKey::within(Kind::Pod, &input.stack.namespace, host(address));
                let live = input.observed.objects.get(&pod);
                live.is_some_and(LiveObject::serves)
                    && topology.is_none_or(|topology| topology.running(address).is_ok())
            };
            let is_seen_to = |address: &String| {
                touched.objects.contains(&pool.set) || touched.names.contains(host(address))
            };
            let idle = pool.addresses.iter().filter(|it| !serves(it) && !is_seen_to(it));
            missing.extend(idle.map(|address| host(address).to_owned()));
        }
        let declared =
            |address: &String| cluster.pools.iter().any(|it| it.addresses.contains(address));
        let listed = topology.into_iter().flat_map(|topology| &topology.members);
        let lost = listed.filter(|(address, member)| {
            let leaves =
                |it: &Step| matches!(&it.until, Until::Left { address: of, .. } if of == *address);
            member.state == MemberState::Unknown
                && !declared(address)
                && selection.is_all()
                && !plan.steps.values().any(leaves)
        });
        missing.extend(lost.map(|(address, _)| host(address).to_owned()));
    }
    missing.into_iter().collect()
}

/// What the steps of a plan change or wait for.
#[derive(Default)]
struct Touched<'a> {
    objects: BTreeSet<&'a ObjectKey>,
    /// The names of those objects, and of members that are to join.
    names: BTreeSet<&'a str>,
}

impl<'a> Touched<'a> {
    fn by(plan: &'a Plan) -> Self {
        let mut touched = Self::default();
        for step in plan.steps.values() {
            touched.objects.extend(step.action.object());
            match &step.until {
                Until::Joined { addresses, .. } => {
                    touched.names.extend(addresses.iter().map(|it| host(it)))
                }
                Until::Rolled { object, .. }
                | Until::Back { object, .. }
                | Until::Restarted { object, .. } => {
                    touched.objects.insert(object);
                }
                _ => {}
            }
        }
        touched.names.extend(touched.objects.iter().map(|object| object.name.as_str()));
        touched
    }
}
