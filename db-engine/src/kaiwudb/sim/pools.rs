//! Simulated zone constraints that keep a database off some pools.
//!
//! The other ranges are only counted. A database gets one range of its own with its first
//! constraint, so that something has to move.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::KaiwudbSim;
use crate::engine::Topology;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ConstrainedRange {
    pub(super) excluded: BTreeSet<String>,
    /// The IDs of the nodes with a replica.
    pub(super) holders: BTreeSet<i64>,
}

impl KaiwudbSim {
    pub(super) fn exclude_pools(&mut self, database: &str, excluded: BTreeSet<String>) {
        let oldest = self.nodes.iter().filter(|(_, node)| self.is_target(node)).map(|(id, _)| *id);
        let holders = oldest.take(self.replicas_of(database)).collect();

        let new = ConstrainedRange { excluded: BTreeSet::new(), holders };
        self.constrained.entry(database.to_owned()).or_insert(new).excluded = excluded;
    }

    pub(super) fn adopt_constraints(&mut self, observed: &Topology) {
        self.constrained.clear();

        for (database, constraints) in &observed.database_constraints {
            let members = constraints.holders.keys().filter_map(|at| observed.members.get(at));
            let mut range = ConstrainedRange {
                excluded: constraints.excluded.clone(),
                holders: BTreeSet::new(),
            };

            // The range has the misplaced replicas, if there are any.
            let mut ids = Vec::from_iter(members.map(|member| member.id));
            ids.sort_by_key(|id| !self.is_excluded(&range, *id));
            range.holders.extend(ids.into_iter().take(self.replicas_of(database)));
            self.constrained.insert(database.clone(), range);
        }
    }

    /// Moves one replica off an excluded or a departing node. Returns false if none can move.
    pub(super) fn move_constrained_replica(&mut self) -> bool {
        let Some((database, source, target)) = self.next_constrained_move() else { return false };

        if let Some(range) = self.constrained.get_mut(&database) {
            range.holders.remove(&source);
            range.holders.insert(target);
        }
        true
    }

    /// True if a node has a replica of a constrained database. Its decommission cannot end then.
    pub(super) fn holds_constrained_replica(&self, id: i64) -> bool {
        self.constrained.values().any(|range| range.holders.contains(&id))
    }

    fn next_constrained_move(&self) -> Option<(String, i64, i64)> {
        for (database, range) in &self.constrained {
            let must_leave = |id: &&i64| {
                self.is_excluded(range, **id)
                    || self.nodes.get(id).is_none_or(|node| self.is_draining(node))
            };
            let Some(source) = range.holders.iter().find(must_leave) else { continue };

            for (id, node) in &self.nodes {
                let is_free = self.is_target(node) && !range.holders.contains(id);
                if is_free && !self.is_excluded(range, *id) {
                    return Some((database.clone(), *source, *id));
                }
            }
        }
        None
    }

    fn is_excluded(&self, range: &ConstrainedRange, id: i64) -> bool {
        let pool = self.nodes.get(&id).and_then(|node| self.pools.get(&node.address));
        pool.is_some_and(|pool| range.excluded.contains(pool))
    }
}
