//! Moves vgroups to chosen dnodes with `REDISTRIBUTE VGROUP`, after `SPLIT VGROUP` for those that
//! are too large.
//!
//! `BALANCE VGROUP` is not used: it chooses its own targets by vnode count, and blocks all other
//! changes until the last move ends.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::ScaleOut;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{GroupMove, Movement, Topology, Unsupported};
use crate::statement::Statement;
use crate::tdengine::Tdengine;

/// The edition name that `ins_cluster` reports for the community edition, in which `SPLIT VGROUP`
/// does nothing (recorded).
pub(super) const COMMUNITY: &str = "community";

impl Movement for Tdengine {
    fn check_scale_out(
        &self,
        choice: ScaleOut,
        _: &BTreeMap<String, String>,
        topology: Option<&Topology>,
    ) -> Result<(), Unsupported> {
        check_scale_out(choice, topology)
    }

    fn split_group(&self, group: i64, reason: String) -> Option<DatabaseChange> {
        Some(split_group(group, reason))
    }

    fn move_group(&self, group: &GroupMove<'_>, reason: &str) -> Vec<DatabaseChange> {
        vec![move_group(group.group, group.to, reason.to_owned())]
    }

    fn is_group_move(&self, change: &str) -> bool {
        change.starts_with("red-vgroup")
    }
}

/// Checks that the cluster's edition, if known, supports the scale-out strategy.
///
/// # Errors
/// [`Unsupported`] for splitting in the community edition, which accepts `SPLIT VGROUP` but does
/// nothing (recorded).
pub fn check_scale_out(choice: ScaleOut, topology: Option<&Topology>) -> Result<(), Unsupported> {
    match choice {
        ScaleOut::None | ScaleOut::Migrate => Ok(()),
        ScaleOut::Split if topology.is_none_or(|topology| topology.edition != COMMUNITY) => Ok(()),
        ScaleOut::Split => Err(Unsupported::new(
            "only the enterprise edition can split vgroups (the community edition reports success \
             but does nothing)",
            "use `scale_out = \"migrate\"` to move whole vgroups. For new databases, set \
             `vgroups` to the largest number of members that you expect",
        )),
    }
}

/// Returns the change that splits a vgroup. Two vgroups with the next IDs replace it, each with
/// half of its tables. This is taken from the source (`mndSplitVgroup` in taosdata/TDengine at
/// f06cf229) and was not recorded.
pub fn split_group(group: i64, reason: String) -> DatabaseChange {
    DatabaseChange {
        name: format!("split/{group}"),
        title: format!("split vgroup {group}"),
        reason,
        member: None,
        statement: Some(Statement::long_running(format!("SPLIT VGROUP {group}"))),
        condition: DatabaseCondition::GroupSplit { group },
    }
}

/// Returns the change that moves a vgroup to exactly `members`. Their number must equal its replica
/// count (otherwise code 951). TDengine replaces one replica at a time, and responds when it has
/// finished.
pub fn move_group(group: i64, members: &BTreeSet<String>, reason: String) -> DatabaseChange {
    let start = Statement::long_running(format!("REDISTRIBUTE VGROUP {group}"));
    let statement = members
        .iter()
        .fold(start, |statement, address| statement.then(" DNODE ").member_id(address));
    DatabaseChange {
        name: format!("vgroup/{group}"),
        title: format!("move vgroup {group}"),
        reason,
        member: None,
        statement: Some(statement),
        condition: DatabaseCondition::ReplicasOn { group, members: members.clone() },
    }
}
