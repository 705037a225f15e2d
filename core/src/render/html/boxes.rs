//! Which steps share a box of the graph, and what each box comes after.
//!
//! In a small graph these are steps that wait for the same and are waited for by the same. Where that is too wide for a page,
//! they are steps of one kind with neighbours of the same kinds: a hundred sites then look like one.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{effect, home};
use crate::object::Kind;
use crate::plan::Plan;
use crate::render::steps::Entry;

/// Boxes at most: nobody follows more, and what is implied by other lines is found by holding each against all.
const BOXES_MAX: usize = 300;

/// Lines between steps that are followed at most: a second's work.
const ARROWS_MAX: usize = 300_000;

/// How often neighbours are compared: a difference that is further away leaves steps alike.
const ROUNDS: usize = 12;

/// What a step is to a reader of the graph: what it does to things, by which verb, and to what kind of object.
type Sort = (&'static str, String, Option<Kind>);

/// The entries of the list, and what each comes after.
pub(super) struct Arrows {
    sorts: Vec<Sort>,
    before: Vec<BTreeSet<usize>>,
}

/// Steps that share a box, by their entries of the list.
pub(super) struct Shared {
    /// The entries, in order.
    pub(super) entries: Vec<usize>,
    /// The boxes it comes after, all earlier than it is itself.
    pub(super) after: Vec<usize>,
}

impl Arrows {
    /// Of the whole list; `None`: there are too many to be followed.
    pub(super) fn of(plan: &Plan, entries: &[Entry<'_>]) -> Option<Self> {
        let arrows: usize = entries.iter().map(|entry| entry.after.len()).sum();
        let sort = |entry: &Entry<'_>| {
            let step = &plan.steps[entry.steps[0]];
            let verb = entry.title.split(' ').next().unwrap_or_default().to_owned();
            (effect(step), verb, step.action.object().map(|it| it.kind))
        };
        let before =
            |entry: &Entry<'_>| entry.after.iter().map(|number| home(*number, entries)).collect();
        (arrows <= ARROWS_MAX).then(|| Self {
            sorts: entries.iter().map(sort).collect(),
            before: entries.iter().map(before).collect(),
        })
    }

    /// Boxes of steps that wait for just the same, and are waited for by just the same.
    pub(super) fn exact(&self) -> Option<Vec<Shared>> {
        let all: Vec<usize> = (0..self.before.len()).collect();
        (all.len() <= BOXES_MAX).then(|| self.merged(shared(&self.before, &all)))
    }

    /// Boxes of steps of one kind, with neighbours of the same kinds.
    pub(super) fn alike(&self) -> Option<Vec<Shared>> {
        let (later, layers) = (turned(&self.before), layers(&self.before));
        let mut sorts = numbered(layers.iter().zip(&self.sorts));
        for _ in 0..ROUNDS {
            let of =
                |near: &BTreeSet<usize>| near.iter().map(|it| sorts[*it]).collect::<BTreeSet<_>>();
            let finer =
                (0..sorts.len()).map(|it| (sorts[it], of(&self.before[it]), of(&later[it])));
            let finer = numbered(finer);
            let is_done = finer.iter().max() == sorts.iter().max();
            sorts = finer;
            if is_done {
                break;
            }
        }
        let boxes = shared(&self.before, &sorts);
        (boxes.len() <= BOXES_MAX).then(|| self.merged(boxes))
    }

    /// The same with one box for those that stand between the same others.
    fn merged(&self, boxes: Vec<Shared>) -> Vec<Shared> {
        let after: Vec<BTreeSet<usize>> =
            boxes.iter().map(|it| it.after.iter().copied().collect()).collect();
        let before = direct(&after);
        let later = turned(&before);
        let effect = |it: usize| self.sorts[boxes[it].entries[0]].0;
        let same = numbered((0..boxes.len()).map(|it| (&before[it], &later[it], effect(it))));
        let mut merged = shared(&before, &same);
        for it in &mut merged {
            it.entries = it.entries.iter().flat_map(|one| &boxes[*one].entries).copied().collect();
            it.entries.sort_unstable();
        }
        merged
    }
}

/// The boxes by the number each entry has, in an order in which each comes after those before it.
fn shared(before: &[BTreeSet<usize>], numbers: &[usize]) -> Vec<Shared> {
    let layers = layers(before);
    let mut groups: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    numbers.iter().enumerate().for_each(|(entry, it)| groups.entry(*it).or_default().push(entry));
    let mut groups: Vec<Vec<usize>> = groups.into_values().collect();
    groups.sort_by_key(|group| (layers[group[0]], group[0]));
    let mut homes = vec![0; before.len()];
    for (at, group) in groups.iter().enumerate() {
        group.iter().for_each(|entry| homes[*entry] = at);
    }
    let after = |group: &Vec<usize>| -> BTreeSet<usize> {
        group.iter().flat_map(|entry| &before[*entry]).map(|it| homes[*it]).collect()
    };
    let boxes = groups
        .into_iter()
        .map(|entries| Shared { after: after(&entries).into_iter().collect(), entries });
    boxes.collect()
}

/// How many steps each has before it, one after the other.
fn layers(before: &[BTreeSet<usize>]) -> Vec<usize> {
    let mut layers: Vec<usize> = Vec::with_capacity(before.len());
    for all in before {
        layers.push(all.iter().map(|it| layers[*it] + 1).max().unwrap_or(0));
    }
    layers
}

/// What each comes after, without what those come after themselves.
fn direct(before: &[BTreeSet<usize>]) -> Vec<BTreeSet<usize>> {
    let mut earlier: Vec<BTreeSet<usize>> = Vec::with_capacity(before.len());
    let mut direct = Vec::with_capacity(before.len());
    for all in before {
        let implied: BTreeSet<usize> = all.iter().flat_map(|it| &earlier[*it]).copied().collect();
        direct.push(all - &implied);
        earlier.push(all | &implied);
    }
    direct
}

/// What comes after each.
fn turned(before: &[BTreeSet<usize>]) -> Vec<BTreeSet<usize>> {
    let mut later = vec![BTreeSet::new(); before.len()];
    for (at, all) in before.iter().enumerate() {
        all.iter().for_each(|it| {
            later[*it].insert(at);
        });
    }
    later
}

/// A number for each value, the same for the same.
fn numbered<T: Ord>(values: impl Iterator<Item = T>) -> Vec<usize> {
    let mut known = BTreeMap::new();
    let number = |value| {
        let next = known.len();
        *known.entry(value).or_insert(next)
    };
    values.map(number).collect()
}
