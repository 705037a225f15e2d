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

/// Members of a pool by machine.
pub struct Spread(BTreeMap<String, usize>);

impl Spread {
    /// As it is; `None`: it is not demanded.
    pub fn of(input: &PlanInput<'_>, pool: &DesiredPool) -> Option<Self> {
        let set = &input.desired.objects.get(&pool.set)?.manifest;
        let what = "/spec/template/spec/topologySpreadConstraints/0/whenUnsatisfiable";
        if at(set, what).and_then(Value::as_str) != Some("DoNotSchedule") {
            return None;
        }
        let mut members: BTreeMap<String, usize> = BTreeMap::new();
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

    /// The same with the machines that pods may go to and that have no member.
    pub fn with_empty_machines(mut self, input: &PlanInput<'_>, options: &PodOptions) -> Self {
        let nodes = input.observed.of_kind(Kind::Node);
        for (key, live) in nodes.filter(|(_, live)| machines::takes(live, options)) {
            self.0.entry(hostname(key, live)).or_default();
        }
        self
    }

    /// Lowers the places of machines to the members that can come, as `PodTopologySpread` of kube-scheduler says it with a `maxSkew` of
    /// 1: no machine gets more than one above the machine that is full first.
    pub fn limit(&self, places: &mut BTreeMap<String, usize>) {
        let with_places = places.iter().filter(|(_, places)| **places > 0).map(|(name, _)| name);
        let when_full = |name: &String| self.members_on(name) + places.get(name).unwrap_or(&0);
        let Some(fewest) = self.0.keys().chain(with_places).map(when_full).min() else { return };
        for (name, places) in places {
            *places = (fewest + 1).saturating_sub(self.members_on(name)).min(*places);
        }
    }

    /// How many are on a machine.
    pub fn members_on(&self, machine: &str) -> usize {
        self.0.get(machine).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Counts = BTreeMap<String, usize>;

    /// One member after the other, to a machine with the fewest.
    fn scheduled(mut members: Counts, places: &Counts) -> Counts {
        let mut taken: Counts = places.keys().map(|name| (name.clone(), 0)).collect();
        loop {
            let on = |name: &String| members.get(name).copied().unwrap_or(0);
            let mut open = places.keys().filter(|name| taken[*name] < places[*name]);
            let allowed = |name: &&String| members.values().all(|other| on(name) <= *other);
            let fewest = open.clone().map(on).min();
            let Some(name) = open.find(|name| Some(on(name)) == fewest).filter(allowed) else {
                return taken;
            };
            *members.entry(name.clone()).or_default() += 1;
            *taken.entry(name.clone()).or_default() += 1;
        }
    }

    #[test]
    fn as_many_members_come_as_the_scheduler_places_one_by_one() {
        // Each of three machines is unknown, or has 0 to 2.
        let counts = |code: usize| -> Counts {
            let digit = |place: usize| (code >> (2 * place) & 3).checked_sub(1);
            (0..3).filter_map(|place| Some((place.to_string(), digit(place)?))).collect()
        };
        for (members, places) in (0..64 * 64).map(|it| (counts(it / 64), counts(it % 64))) {
            let mut limited = places.clone();
            Spread(members.clone()).limit(&mut limited);
            assert_eq!(limited, scheduled(members.clone(), &places), "{members:?}, {places:?}");
        }
    }
}
