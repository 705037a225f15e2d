//! Moving data between members.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{ClusterSpec, ScaleOut};
use crate::database_change::DatabaseChange;
use crate::engine::Unsupported;
use crate::topology::Topology;

/// A move of a region group's replicas to a different set of members. The number of replicas stays
/// the same.
#[derive(Clone, Copy, Debug)]
pub struct GroupMove<'a> {
    pub group: i64,
    pub database: &'a str,
    /// The database version that the stack sets. Members already run this version, because upgrades
    /// come before moves.
    pub version: &'a str,
    /// The addresses of the members that hold the group's replicas before the move.
    pub from: &'a BTreeSet<String>,
    /// The addresses of the members that hold the group's replicas after the move.
    pub to: &'a BTreeSet<String>,
}

/// How a database adds region groups for future writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPolicy {
    /// True if a database gets exactly its configured number of groups. Otherwise the number
    /// depends on the members and the devices.
    pub is_fixed: bool,
    /// True if a database gets all groups that [`Movement::raise_group_count`] allows.
    pub creates_raised_groups: bool,
    /// The change that must precede [`Movement::raise_group_count`], if any.
    pub unlock: Option<DatabaseChange>,
    /// The change that undoes `unlock`.
    pub restore: DatabaseChange,
}

pub trait Movement {
    /// Checks that the cluster's settings and its topology, if known, support this `scale_out`
    /// mode.
    ///
    /// # Errors
    /// The reason, and the supported modes.
    fn check_scale_out(
        &self,
        choice: ScaleOut,
        settings: &BTreeMap<String, String>,
        topology: Option<&Topology>,
    ) -> Result<(), Unsupported>;

    /// The change that splits a region group into two groups with new IDs. `None` if
    /// [`Movement::check_scale_out`] rejects splitting.
    fn split_group(&self, _group: i64, _reason: String) -> Option<DatabaseChange> {
        None
    }

    /// `None` if the engine splits existing groups with [`Movement::split_group`] instead.
    fn group_policy(
        &self,
        _version: &str,
        _settings: &BTreeMap<String, String>,
    ) -> Option<GroupPolicy> {
        None
    }

    /// The change that raises a database's region group count from `_current` to `_wanted`, for
    /// future writes only. `None` if that is impossible for this release and database.
    fn raise_group_count(
        &self,
        _version: &str,
        _database: &str,
        _current: u64,
        _wanted: u64,
    ) -> Option<DatabaseChange> {
        None
    }

    /// The changes, in order, that move a region group. Empty if [`Movement::check_scale_out`]
    /// rejects moves.
    fn move_group(&self, _group: &GroupMove<'_>, _reason: &str) -> Vec<DatabaseChange> {
        Vec::new()
    }

    /// The change that removes the constraints that keep data off compute-only members, once the
    /// stack has no such members.
    fn remove_constraints(&self, _: &ClusterSpec, _: &Topology) -> Option<DatabaseChange> {
        None
    }

    /// The change that limits migration to this many bytes per second and member. A `None` limit
    /// restores the configured value. Returns `None` if the engine has no such limit.
    fn limit_migration(
        &self,
        _settings: &BTreeMap<String, String>,
        _limit: Option<u64>,
    ) -> Option<DatabaseChange> {
        None
    }

    /// True if the database's description of a running operation refers to a region group move and
    /// nothing else.
    fn is_group_move(&self, _change: &str) -> bool {
        false
    }
}
