//! Keeps the removal of a dnode from leaving the mnodes with a checkpoint that they cannot read.
//!
//! Each mnode writes `sdb.data` every `mndSdbWriteDelta` log entries, and when it stops gracefully.
//! `DROP DNODE` marks the dnode before it drops the dnode's qnode and snode (`mndDropDnode` in
//! `mndDnode.c` at 80e229ce). A checkpoint from that time has a qnode or an snode without a dnode.
//! The running mnode does not notice, but cannot start again after a crash (recorded on 3.3.6.6).

use super::streams;
use crate::cluster::ClusterSpec;
use crate::database_change::{DatabaseChange, DatabaseCondition};
use crate::engine::{Topology, host};
use crate::statement::{Mode, Statement};

/// The setting for the number of log entries between two checkpoints.
const INTERVAL_SETTING: &str = "mndSdbWriteDelta";

pub(super) const DEFAULT_INTERVAL: u32 = 200;

/// A statement that changes nothing, but adds two entries to the mnodes' log. 100 of them replaced
/// the checkpoint of all three mnodes in 4 seconds (recorded on 3.3.6.6).
const PADDING: &str = "ALTER USER root ENABLE 1";

/// Returns the changes that drop a running dnode's qnode and snode, so that `DROP DNODE` finds
/// neither.
pub(super) fn before_removal(
    cluster: &ClusterSpec,
    topology: &Topology,
    address: &str,
) -> Vec<DatabaseChange> {
    let mut changes = Vec::new();
    if topology.compute_members.contains(address) {
        changes.push(drop_qnode(address));
    }
    changes.extend(streams::vacate_snode(&cluster.seed_host, topology, address, reason("snode")));
    changes
}

fn drop_qnode(address: &str) -> DatabaseChange {
    let name = host(address);
    DatabaseChange {
        name: format!("qnode/{name}/drop"),
        title: format!("drop the qnode on dnode {name}: `DROP QNODE ON DNODE`"),
        reason: reason("qnode"),
        member: Some(address.to_owned()),
        statement: Some(Statement::long_running("DROP QNODE ON DNODE ").member_id(address)),
        condition: DatabaseCondition::NoComputeRole { address: address.to_owned() },
    }
}

fn reason(component: &str) -> String {
    format!("dropping a dnode with its {component} can leave an unreadable mnode checkpoint")
}

/// Returns the change that makes every running mnode replace its checkpoint. An offline dnode
/// cannot drop its qnode or snode first.
///
/// No statement requests a checkpoint, and a restart of the mnodes would risk the very crash that
/// they cannot survive. The change therefore fills the log up to the next checkpoint.
pub(super) fn after_forced_removal(topology: &Topology, address: &str) -> DatabaseChange {
    let configured = topology.settings.get(INTERVAL_SETTING).and_then(|value| value.parse().ok());
    // One entry per statement is enough, in case a release logs fewer than 3.3.6.6.
    let times = configured.unwrap_or(DEFAULT_INTERVAL);

    DatabaseChange {
        name: format!("checkpoint/{}", host(address)),
        title: format!("make the mnodes write a new checkpoint: `{PADDING}`, {times} times"),
        reason: "a checkpoint from during a forced removal can keep an mnode from starting"
            .to_owned(),
        member: Some(address.to_owned()),
        statement: Some(Statement::new(PADDING, Mode::Repeated { times })),
        condition: DatabaseCondition::Unobservable,
    }
}
