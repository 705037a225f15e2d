//! Simulates `MIGRATE REGION r FROM a TO b`.
//!
//! The error codes, the messages and the order of the checks were recorded from 2.0.1-beta.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::IotdbSim;
use super::errors::refused;
use super::member::{MemberKind, RUNNING, status};
use super::regions::Region;
use crate::statement::Answer;

/// The time for which the new replica is `Adding`. Recorded with almost no data: 1 to 10 s.
const ADDING_MS: u64 = 4_000;

/// The total duration of a migration, until the old replica is deleted. Recorded: 22 s.
const MIGRATION_MS: u64 = 22_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Migration {
    pub(super) from: i64,
    pub(super) to: i64,
    since_ms: u64,
}

/// Returns `Adding` or `Removing` if the replica on `node` is in that phase of a migration.
pub(super) fn replica_status(region: &Region, node: i64, now_ms: u64) -> Option<&'static str> {
    let migration = region.migration?;
    let is_added = now_ms >= migration.since_ms + ADDING_MS;
    match node {
        _ if node == migration.to && !is_added => Some("Adding"),
        _ if node == migration.from && is_added => Some("Removing"),
        _ => None,
    }
}

impl IotdbSim {
    pub(super) fn migrate(&mut self, words: &[&str], now_ms: u64) -> Answer {
        let number = |at: usize| words.get(at).and_then(|word| word.parse::<i64>().ok());
        let (Some(id), Some(from), Some(to)) = (number(2), number(4), number(6)) else {
            return refused(700, "line 1:15 mismatched input expecting INTEGER_LITERAL".to_owned());
        };
        let has_id = |(at, region): (usize, &Region)| {
            region.id.or_else(|| i64::try_from(at).ok()) == Some(id)
        };
        let Some(index) = self.regions.0.iter().enumerate().position(has_id) else {
            return refused(900, "get region group id fail".to_owned());
        };
        let region = &self.regions.0[index];
        if let Some(reason) = self.migration_refusal(region, id, from, to, now_ms) {
            let message = format!("Submit RegionMigrateProcedure failed, because {reason}");
            return refused(900, message);
        }
        let migration = Migration { from, to, since_ms: now_ms };
        Arc::make_mut(&mut self.regions.0)[index].migration = Some(migration);
        Answer::Accepted
    }

    fn migration_refusal(
        &self,
        region: &Region,
        id: i64,
        from: i64,
        to: i64,
        now_ms: u64,
    ) -> Option<String> {
        let data_node =
            |id: i64| self.nodes.get(&id).filter(|node| node.kind == MemberKind::DataNode);
        let target = data_node(to);
        let is_running = target.is_some_and(|node| status(to, node, now_ms) == RUNNING);
        let is_departing =
            |id: &i64| data_node(*id).is_some_and(|node| node.removal_started_ms.is_some());
        Some(if data_node(from).is_none() {
            format!("no original DataNode {from}")
        } else if target.is_none() {
            format!("no target DataNode {to}")
        } else if region.migration.is_some() {
            format!(
                "another RegionMigrateProcedure of the same consensus group {id} is already in \
                 processing. A consensus group is able to have at most 1 RegionMigrateProcedure \
                 at the same time. For further information, please search [pid22] in log. "
            )
        } else if !region.nodes.contains(&from) {
            format!("the original DataNode {from} doesn't contain Region {id}")
        } else if region.nodes.contains(&to) {
            format!("the target DataNode {to} already contains Region {id}")
        } else if region.nodes.iter().chain([&to]).any(is_departing) {
            "another RemoveDataNodesProcedure is already in processing which conflicts with this \
             RegionMigrateProcedure."
                .to_owned()
        } else if !is_running {
            format!("the destDataNode {to} is ReadOnly or Unknown.")
        } else {
            return None;
        })
    }

    pub(super) fn has_migrations(&self) -> bool {
        self.regions.0.iter().any(|region| region.migration.is_some())
    }

    /// Completes the migrations that are due. Silently rolls back those whose source or target is
    /// down (recorded).
    pub(super) fn finish_migrations(&mut self, now_ms: u64) {
        if !self.has_migrations() {
            return;
        }
        let is_running = |id: i64| {
            self.nodes.get(&id).is_some_and(|node| node.is_running() && !node.is_removed(now_ms))
        };
        let finished: Vec<(usize, bool)> = (0..)
            .zip(self.regions.0.iter())
            .filter_map(|(at, region)| {
                let Migration { from, to, since_ms } = region.migration?;
                let is_complete = now_ms >= since_ms + MIGRATION_MS;
                let fails = !is_running(to) || !is_running(from);
                (is_complete || fails).then_some((at, !fails))
            })
            .collect();
        if finished.is_empty() {
            return;
        }
        let regions = Arc::make_mut(&mut self.regions.0);
        for (at, has_moved) in finished {
            let region = &mut regions[at];
            let Some(Migration { from, to, .. }) = region.migration.take() else { continue };
            let replica = region.nodes.iter_mut().find(|node| **node == from && has_moved);
            replica.into_iter().for_each(|node| *node = to);
        }
    }
}
