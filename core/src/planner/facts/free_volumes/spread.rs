//! How the members of a pool are spread over machines, where the stack demands it: Kubernetes puts no member on a
//! machine that has more of them than another one it may go to.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::desired::DesiredPool;
use crate::desired::storage::{self, hostname};
use crate::object::{Kind, at};
use crate::planner::facts::{free_volumes, machines};
use crate::planner::input::PlanInput;
use crate::stack::PodOptions;

/// Members of a pool by machine, those it may go to among them also where they have none.
#[derive(Clone)]
pub struct Spread(BTreeMap<String, usize>);

impl Spread {
    /// As it is; `None`: it is not demanded.
    pub fn of(input: &PlanInput<'_>, pool: &DesiredPool, options: &PodOptions) -> Option<Self> {
        let set = &input.desired.objects.get(&pool.set)?.manifest;
        let what = "/spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable";
        if at(set, what).and_then(Value::as_str) != Some("DoNotSchedule") {
            return None;
        }
        let nodes = input.observed.of_kind(Kind::Node);
        let open = nodes.filter(|(_, live)| machines::takes(live, options));
        let mut members: BTreeMap<String, usize> =
            open.map(|(key, live)| (hostname(key, live), 0)).collect();
        for ordinal in 0..pool.replicas() {
            let of_member = pool.claims_of(ordinal);
            let with_volume =
                of_member.filter(|claim| !free_volumes::is_without_volume(input, claim));
            // All volumes of a member are on one machine.
            let machine = with_volume
                .filter_map(|claim| storage::machine_of_claim(input.observed, &claim))
                .next();
            if let Some(machine) = machine {
                let machine = storage::host_called(input.observed, machine)
                    .unwrap_or_else(|| machine.to_owned());
                *members.entry(machine).or_default() += 1;
            }
        }
        Some(Self(members))
    }

    /// Whether one more may go to a machine, as `PodTopologySpread` of kube-scheduler says it, with a `maxSkew` of 1.
    pub fn allows(&self, machine: &str) -> bool {
        let here = self.members_on(machine);
        here == 0 || self.0.values().all(|members| here <= *members)
    }

    /// One more went there.
    pub fn take(&mut self, machine: &str) {
        *self.0.entry(machine.to_owned()).or_default() += 1;
    }

    /// How many are on a machine.
    pub fn members_on(&self, machine: &str) -> usize {
        self.0.get(machine).copied().unwrap_or(0)
    }
}
