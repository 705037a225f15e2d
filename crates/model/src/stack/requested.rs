//! The one-time operations that a command requests on top of the stack file.

use std::collections::{BTreeMap, BTreeSet};

use super::backup;
use crate::k8s::object::ObjectKey;

/// An operation that is requested on the command line rather than declared in the stack file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RequestedOperation {
    #[default]
    Nothing,
    Restart {
        /// The tsinfra command that requested the restart, with `STACK` in place of the file name: `restart STACK cluster.db`.
        command: String,
        /// The UIDs of the pods to restart.
        pods: BTreeSet<String>,
    },
    Repair {
        /// The tsinfra command that requested the repair, with `STACK` in place of the file name.
        command: String,
        /// The pods to repair, in addition to the pods that are recorded as having stopped uncleanly.
        members: BTreeSet<String>,
    },
    /// `tsinfra replace`, with the pod of the failed member.
    Replace(ObjectKey),
    /// Finishes a pod replacement that found replication stalled in its last step. Clears the stall and labels the new PVCs.
    FinishReplacement,
    Maintenance {
        /// The tsinfra command that requested the task, with `STACK` in place of the file name.
        command: String,
        task: Maintenance,
    },
    Backup {
        /// The tsinfra command that made the request, with `STACK` in place of the file name.
        command: String,
        request: backup::BackupRequest,
    },
    /// Marks the temporary stack of a drill, whose `destroy` deletes all data. Holds the command that started the drill.
    Drill(String),
    /// `tsinfra eject`, with its command line. The plan releases every object, although the stack declares it.
    Eject(String),
    /// An unattended run expands these PVCs, each to the given size.
    Expand(BTreeMap<ObjectKey, String>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Maintenance {
    /// `tsinfra stop`, with the current names of the clusters.
    Stop(BTreeSet<String>),
    /// `tsinfra start`, with the current names of the clusters.
    Start(BTreeSet<String>),
    /// `tsinfra vacate`, with the name of the Node.
    Vacate(String),
}

impl RequestedOperation {
    /// Returns the command line of a requested operation. A replacement's command is derived from its plan instead.
    pub fn command(&self) -> Option<&str> {
        match self {
            Self::Restart { command, .. } | Self::Repair { command, .. } => Some(command),
            Self::Maintenance { command, .. }
            | Self::Backup { command, .. }
            | Self::Eject(command) => Some(command),
            Self::Nothing
            | Self::Replace(_)
            | Self::FinishReplacement
            | Self::Drill(_)
            | Self::Expand(_) => None,
        }
    }

    /// Returns the command line that plans the operation again. Unlike [`Self::command`], it includes a drill, whose plans are
    /// ordinary applies.
    pub fn rerun_command(&self) -> Option<&str> {
        if let Self::Drill(command) = self { Some(command) } else { self.command() }
    }

    pub fn vacated_node(&self) -> Option<&str> {
        match self {
            Self::Maintenance { task: Maintenance::Vacate(node), .. } => Some(node),
            _ => None,
        }
    }

    /// Returns whether a restart is requested for the pod with this UID.
    pub fn restarts(&self, uid: &str) -> bool {
        matches!(self, Self::Restart { pods, .. } if pods.contains(uid))
    }

    /// Returns whether the plan contains only the requested operation, and ignores other differences from the stack.
    pub fn ignores_changes(&self) -> bool {
        matches!(
            self,
            Self::Repair { .. }
                | Self::FinishReplacement
                | Self::Maintenance { .. }
                | Self::Backup { .. }
                | Self::Expand(_)
        )
    }
}
