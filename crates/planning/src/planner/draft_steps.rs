//! The steps of a plan under construction. A step is never changed or removed once added, and can
//! only gain dependencies.

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::names::NameIndex;
use tsinfra_model::plan::step::{Step, StepId, Until};

use crate::planner::timeouts::API_TIMEOUT_SECONDS;

/// A barrier between two groups of steps becomes a real step only if both groups have more than
/// this many steps.
const EDGES_MAX: usize = 16;

/// A step and its dependencies. The dependencies are stored beside the step, so the step's own
/// `after` is empty.
type StepEntry = (Step, BTreeSet<StepId>);

/// An append-only set of steps. Every dependency must exist in the end, unless it is marked with
/// [`StepId::if_planned`].
///
/// An unknown dependency, or two different steps with one ID, leave a step that can never start.
/// `Plan::order` then rejects the plan, as it does for a dependency cycle.
#[derive(Clone, Debug, Default)]
pub struct DraftSteps {
    steps: BTreeMap<StepId, StepEntry>,
    fallbacks: BTreeMap<StepId, StepEntry>,
    milestones: BTreeMap<StepId, StepEntry>,
    names: NameIndex,
    /// An index of steps by cluster or StatefulSet name.
    subjects: BTreeMap<String, BTreeSet<StepId>>,
    /// The dependencies that are not optional.
    required: BTreeSet<StepId>,
    reserved: BTreeSet<StepId>,
    /// The IDs of the steps that were not added, because a later operation had reserved those IDs.
    skipped: BTreeSet<StepId>,
}

impl DraftSteps {
    pub fn new(names: NameIndex) -> Self {
        Self { names, ..Self::default() }
    }

    /// Adds a step, unless its ID is reserved. Adding an equal step again has no effect.
    pub fn add(&mut self, id: StepId, step: Step) {
        self.insert(|all| &mut all.steps, id, step);
    }

    /// Adds a step that the plan gets only if [`Self::add`] is never called with its ID.
    pub fn add_fallback(&mut self, id: StepId, step: Step) {
        self.insert(|all| &mut all.fallbacks, id, step);
    }

    /// Adds a barrier between two large groups of steps, whose direct dependencies would grow
    /// quadratically with the stack. A step lists the milestone in `after`, like any other
    /// dependency.
    pub fn add_milestone(&mut self, id: StepId, title: String, why: &str, after: BTreeSet<StepId>) {
        let step = Step::waiting(title, why, after, Until::Accepted, API_TIMEOUT_SECONDS);
        self.insert(|all| &mut all.milestones, id, step);
    }

    fn insert(
        &mut self,
        map: fn(&mut Self) -> &mut BTreeMap<StepId, StepEntry>,
        id: StepId,
        mut step: Step,
    ) {
        if self.reserved.contains(&id) {
            self.skipped.insert(id);
            return;
        }
        let after = self.register(std::mem::take(&mut step.after));
        for name in subjects(&self.names, &step) {
            self.subjects.entry(name).or_default().insert(id.clone());
        }
        match map(self).get_mut(&id) {
            None => {
                map(self).insert(id, (step, after));
            }
            Some((first, before)) if *first == step && after.is_subset(before) => {}
            Some((_, before)) => {
                before.insert(id);
            }
        }
    }

    /// Records which dependencies in `after` are required, and returns all of the IDs without their
    /// optional marks.
    fn register(&mut self, after: BTreeSet<StepId>) -> BTreeSet<StepId> {
        let after = after.into_iter().map(StepId::split_optional);
        let after = after.inspect(|(id, is_optional)| {
            self.required.extend((!is_optional).then(|| id.clone()));
        });
        after.map(|(id, _)| id).collect()
    }

    /// Reserves `ids` for a later operation. Until the next call, such steps are skipped, and
    /// depending on them is optional.
    pub fn reserve(&mut self, ids: BTreeSet<StepId>) {
        self.reserved = ids;
    }

    /// Makes each step in `dependents` wait for the steps in `after`. Ignores dependents that are
    /// not planned yet.
    pub fn order_after(
        &mut self,
        dependents: impl IntoIterator<Item = StepId>,
        after: impl IntoIterator<Item = StepId>,
    ) {
        let after = self.register(after.into_iter().collect());
        for id in dependents {
            if let Some((_, before)) = self.steps.get_mut(&id).or(self.fallbacks.get_mut(&id)) {
                before.extend(after.iter().cloned());
            }
        }
    }

    fn entry(&self, id: &StepId) -> Option<(&StepId, &StepEntry)> {
        self.steps.get_key_value(id).or_else(|| self.fallbacks.get_key_value(id))
    }

    pub fn get(&self, id: &StepId) -> Option<&Step> {
        self.entry(id).map(|(_, (step, _))| step)
    }

    pub fn contains(&self, id: &StepId) -> bool {
        self.entry(id).is_some()
    }

    /// The regular steps added so far, without fallback steps and without barriers between groups
    /// of steps.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (&StepId, &Step)> {
        self.steps.iter().map(|(id, (step, _))| (id, step))
    }

    /// The steps that act on or wait for the named StatefulSets, their members or the named
    /// clusters. May include a few other steps.
    pub fn about<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<(&StepId, &Step)> {
        let ids: BTreeSet<&StepId> =
            names.into_iter().filter_map(|name| self.subjects.get(name)).flatten().collect();
        ids.into_iter().filter_map(|id| self.entry(id)).map(|(id, (step, _))| (id, step)).collect()
    }

    /// The direct dependencies of a step so far, including optional ones that are not planned.
    pub fn dependencies(&self, id: &StepId) -> impl Iterator<Item = &StepId> + use<'_> {
        self.entry(id).into_iter().flat_map(|(_, (_, after))| after)
    }

    /// Replaces each milestone (a barrier step) in `after` with the milestone's own dependencies,
    /// marked as optional.
    pub fn expand_milestones(&self, after: BTreeSet<StepId>) -> BTreeSet<StepId> {
        let expand = |id: StepId| match self.milestones.get(&id.clone().split_optional().0) {
            Some((_, before)) => before.iter().cloned().map(StepId::if_planned).collect(),
            None => vec![id],
        };
        after.into_iter().flat_map(expand).collect()
    }

    /// Builds the plan's final steps. A milestone (a barrier between groups of steps) becomes a
    /// step if that saves many dependency edges. Otherwise, the steps after the milestone depend
    /// directly on the steps before it.
    pub fn build(self) -> BTreeMap<StepId, Step> {
        let Self { steps, fallbacks: mut all, milestones, required, skipped, .. } = self;
        all.extend(steps);
        let mut kept: BTreeSet<StepId> = required.difference(&skipped).cloned().collect();
        kept.extend(all.keys().cloned());
        let mut dependents: BTreeMap<StepId, usize> = BTreeMap::new();
        for id in all.values().flat_map(|(_, after)| after).filter(|id| milestones.contains_key(id))
        {
            *dependents.entry(id.clone()).or_default() += 1;
        }
        let mut inherited = BTreeMap::new();
        for (id, (step, mut after)) in milestones {
            after.retain(|before| kept.contains(before));
            if dependents.get(&id).is_some_and(|count| after.len().min(*count) > EDGES_MAX) {
                kept.insert(id.clone());
                all.insert(id, (step, after));
            } else {
                kept.remove(&id);
                inherited.insert(id, after);
            }
        }
        let build = |(id, (step, mut after)): (StepId, StepEntry)| {
            let more: Vec<_> = after.iter().filter_map(|id| inherited.get(id)).flatten().collect();
            after.retain(|before| kept.contains(before));
            after.extend(more.into_iter().cloned());
            (id, Step { after, ..step })
        };
        all.into_iter().map(build).collect()
    }
}

/// The names of the cluster and StatefulSets that a step concerns.
fn subjects(names: &NameIndex, step: &Step) -> impl Iterator<Item = String> {
    let (cluster, awaited) = match &step.until {
        Until::Joined { cluster, .. }
        | Until::Database { cluster, .. }
        | Until::MemberRemoved { cluster, .. } => (Some(cluster.clone()), None),
        Until::RolledOut { object, .. } => (None, Some(object)),
        _ => (None, None),
    };
    let sets = step.action.object().into_iter().chain(awaited).filter_map(|key| names.set_of(key));
    let backed_up = step.action.backup().map(|action| action.database.cluster.clone());
    sets.map(|set| set.name).chain(cluster).chain(backed_up)
}
