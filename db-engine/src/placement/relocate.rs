//! Moves misplaced replicas onto the members that their database may use.
//!
//! For one class of groups, the members outside its restriction are the same as draining members.
//! So each class is evacuated in turn, with the other groups as fixed load.

use std::collections::BTreeMap;

use super::ReplicaMove;
use super::certificate::Certificate;
use super::evacuate::{EvacuationError, evacuate_with_widest_separation};
use super::fill::PlacementOutcome;
use super::layout::{Layout, MoveRole, RegionKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelocationOutcome {
    pub outcome: PlacementOutcome,
    pub failures: Vec<RelocationFailure>,
}

/// Misplaced groups that all stay, because one of their replicas has no target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelocationFailure {
    /// The groups, which may all use the same members.
    pub groups: Vec<u32>,
    /// False if too few of those members accept replicas, whatever their free space.
    pub lacks_space: bool,
}

/// Misplaced groups that move together.
struct RelocationBatch {
    groups: Vec<u32>,
    /// The database, if the groups are young ones of that database.
    young: Option<u32>,
}

/// Computes the moves that end all violations of the layout's restrictions. Only the groups with a
/// misplaced replica move, and each keeps the widest separation that its members allow.
///
/// A group of at most `young_bytes` is young. The young groups of a database are spread by their
/// number, because they would otherwise all go to the emptiest member, and grow there.
///
/// Time: one evacuation and one pass over the members for each class and for each database with
/// young groups, and again for those that fail.
pub fn relocate(layout: &Layout, young_bytes: u64) -> RelocationOutcome {
    let mut batches = batches(layout, young_bytes);
    let mut draft = RelocationDraft::new(layout);

    // A batch gets a second turn, because the others may have left its members.
    batches.retain(|batch| draft.move_batch(batch).is_err());
    let mut failures = Vec::new();
    for batch in batches {
        if let Err(error) = draft.move_batch(&batch) {
            let lacks_space = match error {
                EvacuationError::Capacity { .. } => has_enough_targets(layout, &batch),
                EvacuationError::TargetsFull { .. } => true,
                EvacuationError::NoValidTarget { .. } => false,
            };
            failures.push(RelocationFailure { groups: batch.groups, lacks_space });
        }
    }

    let mut moves = draft.moves;
    moves.sort_by_key(|one| one.group);
    let certificate = Certificate::for_required_moves(layout, &moves);
    RelocationOutcome { outcome: PlacementOutcome { moves, certificate }, failures }
}

/// Returns the batches in their order: large groups first, and those with the fewest choices.
fn batches(layout: &Layout, young_bytes: u64) -> Vec<RelocationBatch> {
    let mut groups: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    for group in layout.misplaced_groups() {
        let is_young =
            layout.all_bytes()[layout.replicas(group)].iter().all(|size| *size <= young_bytes);
        let young = is_young.then_some(layout.group(group).database);
        groups.entry((young, layout.class_of(group))).or_default().push(group);
    }

    let mut batches = Vec::from_iter(
        groups.into_iter().map(|((young, _), groups)| RelocationBatch { groups, young }),
    );
    batches.sort_by_cached_key(|batch| (batch.young.is_some(), targets(layout, batch).count()));
    batches
}

fn targets(layout: &Layout, batch: &RelocationBatch) -> impl Iterator<Item = u32> {
    layout.member_indexes().filter(|member| {
        layout.member(*member).move_role == MoveRole::Balanced
            && layout.allows(batch.groups[0], *member)
    })
}

fn has_enough_targets(layout: &Layout, batch: &RelocationBatch) -> bool {
    batch.groups.iter().all(|group| {
        let holders = layout.holders(*group);
        let misplaced = holders.iter().filter(|holder| !layout.allows(*group, **holder)).count();
        targets(layout, batch).filter(|member| !holders.contains(member)).count() >= misplaced
    })
}

struct RelocationDraft<'a> {
    layout: &'a Layout,
    /// The bytes of each member after `moves`.
    held: Vec<u64>,
    /// The data replicas of each database after `moves`, by database and member.
    counts: BTreeMap<u32, BTreeMap<u32, u64>>,
    moves: Vec<ReplicaMove>,
}

impl<'a> RelocationDraft<'a> {
    fn new(layout: &'a Layout) -> Self {
        let mut counts: BTreeMap<u32, BTreeMap<u32, u64>> = BTreeMap::new();
        for group in layout.groups().filter(|group| layout.group(*group).kind == RegionKind::Data) {
            let on_members = counts.entry(layout.group(group).database).or_default();
            for holder in layout.holders(group) {
                *on_members.entry(*holder).or_default() += 1;
            }
        }
        Self { layout, held: layout.bytes_per_member(), counts, moves: Vec::new() }
    }

    fn move_batch(&mut self, batch: &RelocationBatch) -> Result<(), EvacuationError> {
        let layout = self.layout;
        let subset = match batch.young {
            None => subset(layout, &batch.groups, self.held.clone()),
            Some(database) => self.counted_subset(database, &batch.groups),
        };
        let (outcome, _) = evacuate_with_widest_separation(&subset, 0)?;

        for ReplicaMove { group, from, to, .. } in outcome.moves {
            let group = batch.groups[group as usize];
            let replica = layout.replicas(group).find(|at| layout.all_holders()[*at] == from);
            let bytes = replica.map_or(0, |replica| layout.all_bytes()[replica]);
            self.moves.push(ReplicaMove { group, from, to, bytes });

            self.held[from as usize] -= bytes;
            self.held[to as usize] += bytes;
            let counts = self.counts.entry(layout.group(group).database).or_default();
            counts.entry(from).and_modify(|count| *count -= 1);
            *counts.entry(to).or_default() += 1;
        }
        Ok(())
    }

    /// Returns a layout of `groups` whose unit is one replica of their database.
    fn counted_subset(&self, database: u32, groups: &[u32]) -> Layout {
        let layout = self.layout;
        let sizes = groups.iter().flat_map(|group| &layout.all_bytes()[layout.replicas(*group)]);
        let largest = sizes.copied().max().unwrap_or(0).max(1);

        let mut counted =
            layout.subset(groups, |_| true, &vec![0; self.held.len()]).with_unit_sizes();
        let mut counts = Vec::new();
        for member in layout.member_indexes() {
            let count = self.counts[&database].get(&member).copied().unwrap_or(0);
            let room = layout.member(member).capacity.saturating_sub(self.held[member as usize]);
            counted.set_capacity(member, count.saturating_add(room / largest));
            counts.push(count);
        }

        let allowed = layout.member_indexes().filter(|member| layout.allows(groups[0], *member));
        counted.restrict(database, &allowed.collect());
        subset(&counted, &Vec::from_iter(counted.groups()), counts)
    }
}

/// Returns a layout of `groups` in which the members that they may not use are draining. `load` is
/// what each member holds, with those groups.
fn subset(layout: &Layout, groups: &[u32], mut load: Vec<u64>) -> Layout {
    for replica in groups.iter().flat_map(|group| layout.replicas(*group)) {
        load[layout.all_holders()[replica] as usize] -= layout.all_bytes()[replica];
    }
    layout.subset(groups, |member| layout.allows(groups[0], member), &load)
}
