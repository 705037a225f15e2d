//! Groups steps into the boxes of the graph, and computes the edges between boxes.
//!
//! In a small graph, steps share a box if they have the same dependencies and dependents. If that
//! graph is too wide for the page, steps of one kind share a box if their neighbours have the same
//! kinds. A hundred sites then look like one.

use std::collections::{BTreeMap, BTreeSet};

use tsinfra_model::k8s::object::Kind;
use tsinfra_model::plan::Plan;
use tsinfra_model::plan::effect::Risk;
use tsinfra_model::plan::step::{Action, Step};

use crate::render::sections::steps::StepEntry;

/// The maximum number of boxes. More would be unreadable, and the transitive reduction compares all
/// pairs.
const BOXES_MAX: usize = 300;

/// The maximum number of edges between steps. This many take about a second to process.
const EDGES_MAX: usize = 300_000;

/// The most rounds of comparing neighbours when grouping steps. Steps that differ only more edges
/// away count as similar.
const ROUNDS: usize = 12;

/// The properties that similar steps share.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StepCategory {
    css_class: &'static str,
    /// The first word of the title.
    verb: String,
    kind: Option<Kind>,
}

/// The dependency graph of the entries in the step list.
pub(super) struct EntryGraph {
    categories: Vec<StepCategory>,
    before: Vec<BTreeSet<usize>>,
}

pub(super) struct StepBox {
    /// The positions in the plan's step list of the entries that this box shows, in order.
    pub(super) entries: Vec<usize>,
    /// The indices of the boxes that this box depends on, all lower than its own.
    pub(super) after: Vec<usize>,
}

impl EntryGraph {
    /// Builds the graph, or returns `None` if it has too many edges.
    pub(super) fn new(plan: &Plan, entries: &[StepEntry<'_>]) -> Option<Self> {
        let edges: usize = entries.iter().map(|entry| entry.after.len()).sum();
        let category = |entry: &StepEntry<'_>| {
            let step = &plan.steps[entry.steps[0]];
            let verb = entry.title.split(' ').next().unwrap_or_default().to_owned();
            let kind = step.action.object().map(|key| key.kind);
            StepCategory { css_class: css_class(step), verb, kind }
        };
        let before = |entry: &StepEntry<'_>| {
            entry.after.iter().map(|number| entry_index(*number, entries)).collect()
        };
        (edges <= EDGES_MAX).then(|| Self {
            categories: entries.iter().map(category).collect(),
            before: entries.iter().map(before).collect(),
        })
    }

    /// Groups steps that have the same dependencies and dependents into boxes. Returns `None` if
    /// there are too many steps.
    pub(super) fn group_exact(&self) -> Option<Vec<StepBox>> {
        let all: Vec<usize> = (0..self.before.len()).collect();
        (all.len() <= BOXES_MAX).then(|| self.merged(group_into_boxes(&self.before, &all)))
    }

    /// Groups steps into boxes if they have the same category and their neighbours do too. `None`
    /// if there are too many boxes.
    pub(super) fn group_similar(&self) -> Option<Vec<StepBox>> {
        let (dependents, layers) = (reversed(&self.before), layers(&self.before));
        let mut categories = numbered(layers.iter().zip(&self.categories));
        for _ in 0..ROUNDS {
            let of = |neighbours: &BTreeSet<usize>| {
                neighbours.iter().map(|entry| categories[*entry]).collect::<BTreeSet<_>>()
            };
            let finer = (0..categories.len())
                .map(|entry| (categories[entry], of(&self.before[entry]), of(&dependents[entry])));
            let finer = numbered(finer);
            let is_done = finer.iter().max() == categories.iter().max();
            categories = finer;
            if is_done {
                break;
            }
        }
        let boxes = group_into_boxes(&self.before, &categories);
        (boxes.len() <= BOXES_MAX).then(|| self.merged(boxes))
    }

    /// Merges the boxes that have the same CSS class and the same direct dependencies and
    /// dependents.
    fn merged(&self, boxes: Vec<StepBox>) -> Vec<StepBox> {
        let after: Vec<BTreeSet<usize>> =
            boxes.iter().map(|step_box| step_box.after.iter().copied().collect()).collect();
        let before = transitive_reduction(&after);
        let dependents = reversed(&before);
        let effect = |index: usize| self.categories[boxes[index].entries[0]].css_class;
        let same = numbered(
            (0..boxes.len()).map(|index| (&before[index], &dependents[index], effect(index))),
        );
        let mut merged = group_into_boxes(&before, &same);
        for step_box in &mut merged {
            step_box.entries =
                step_box.entries.iter().flat_map(|index| &boxes[*index].entries).copied().collect();
            step_box.entries.sort_unstable();
        }
        merged
    }
}

/// Groups entries with equal `numbers` into boxes, in topological order.
fn group_into_boxes(before: &[BTreeSet<usize>], numbers: &[usize]) -> Vec<StepBox> {
    let layers = layers(before);
    let mut groups: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (entry, number) in numbers.iter().enumerate() {
        groups.entry(*number).or_default().push(entry);
    }
    let mut groups: Vec<Vec<usize>> = groups.into_values().collect();
    groups.sort_by_key(|group| (layers[group[0]], group[0]));
    let mut box_of_entry = vec![0; before.len()];
    for (at, group) in groups.iter().enumerate() {
        group.iter().for_each(|entry| box_of_entry[*entry] = at);
    }
    let after = |group: &Vec<usize>| -> BTreeSet<usize> {
        group
            .iter()
            .flat_map(|entry| &before[*entry])
            .map(|dependency| box_of_entry[*dependency])
            .collect()
    };
    let boxes = groups
        .into_iter()
        .map(|entries| StepBox { after: after(&entries).into_iter().collect(), entries });
    boxes.collect()
}

/// Returns the length of the longest dependency chain that leads to each node.
fn layers(before: &[BTreeSet<usize>]) -> Vec<usize> {
    let mut layers: Vec<usize> = Vec::with_capacity(before.len());
    for all in before {
        layers.push(all.iter().map(|dependency| layers[*dependency] + 1).max().unwrap_or(0));
    }
    layers
}

fn transitive_reduction(before: &[BTreeSet<usize>]) -> Vec<BTreeSet<usize>> {
    let mut earlier: Vec<BTreeSet<usize>> = Vec::with_capacity(before.len());
    let mut transitive_reduction = Vec::with_capacity(before.len());
    for all in before {
        let implied: BTreeSet<usize> =
            all.iter().flat_map(|dependency| &earlier[*dependency]).copied().collect();
        transitive_reduction.push(all - &implied);
        earlier.push(all | &implied);
    }
    transitive_reduction
}

/// Reverses the edges, which gives the dependents of each node.
fn reversed(before: &[BTreeSet<usize>]) -> Vec<BTreeSet<usize>> {
    let mut dependents = vec![BTreeSet::new(); before.len()];
    for (at, all) in before.iter().enumerate() {
        for dependency in all {
            dependents[*dependency].insert(at);
        }
    }
    dependents
}

/// Numbers the values so that equal values get equal numbers.
fn numbered<T: Ord>(values: impl Iterator<Item = T>) -> Vec<usize> {
    let mut known = BTreeMap::new();
    let number = |value| {
        let next = known.len();
        *known.entry(value).or_insert(next)
    };
    values.map(number).collect()
}

/// Returns the index of the entry that contains the step with this number.
pub(super) fn entry_index(number: usize, all: &[StepEntry<'_>]) -> usize {
    all.partition_point(|entry| entry.first <= number).saturating_sub(1)
}

/// Returns a step's CSS class, which shows whether it creates, changes, deletes or only waits.
pub(super) fn css_class(step: &Step) -> &'static str {
    let is_restart = step.action.object().is_some_and(|key| key.kind == Kind::Pod);
    match step.action {
        _ if step.risk() == Risk::Deletes => "goes",
        Action::Create { .. } => "comes",
        Action::Await => "waits",
        Action::Delete { .. } if !is_restart => "goes",
        Action::DeleteEmptySet { .. }
        | Action::Purge { .. }
        | Action::DeleteCompletedJob { .. } => "goes",
        _ => "changes",
    }
}
