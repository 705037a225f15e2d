//! Names for many steps that many others come after: an arrow from each to each would make a plan grow with the square of its stack.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::step::{Step, StepId, Until};
use crate::planner::limits::PROMPT_SECONDS;

/// A milestone is a step of the plan where more than so many steps come before it, and more than so many after it.
const ARROWS_MAX: usize = 16;

/// The milestones of a plan in the making. A step names one in `after`, as it names another step.
#[derive(Clone, Debug, Default)]
pub struct Milestones(BTreeMap<StepId, Step>);

impl Milestones {
    /// Adds one that is reached once these steps are done.
    pub fn add(&mut self, id: StepId, title: String, because: &str, after: BTreeSet<StepId>) {
        self.0.insert(id, Step::waiting(title, because, after, Until::Accepted, PROMPT_SECONDS));
    }

    /// Puts the steps of each milestone in its place.
    pub fn spell_out(&self, after: &mut BTreeSet<StepId>) {
        for id in std::mem::take(after) {
            match self.0.get(&id) {
                Some(milestone) => after.extend(milestone.after.iter().cloned()),
                None => drop(after.insert(id)),
            }
        }
    }

    /// Makes steps of those that save many arrows. For the others, whoever names one comes after its steps.
    pub fn place(self, steps: &mut BTreeMap<StepId, Step>) {
        let mut followers: BTreeMap<StepId, BTreeSet<StepId>> = BTreeMap::new();
        for (id, step) in steps.iter() {
            for milestone in step.after.iter().filter(|it| self.0.contains_key(it)) {
                followers.entry(milestone.clone()).or_default().insert(id.clone());
            }
        }
        for (id, mut milestone) in self.0 {
            milestone.after.retain(|before| steps.contains_key(before));
            let followers = followers.remove(&id).unwrap_or_default();
            if followers.len().min(milestone.after.len()) > ARROWS_MAX {
                steps.insert(id, milestone);
                continue;
            }
            for follower in followers {
                if let Some(step) = steps.get_mut(&follower) {
                    step.after.extend(milestone.after.iter().cloned());
                }
            }
        }
    }
}
