//! How an engine bootstraps a cluster, and how its replicas move.

use crate::statement::Statement;

/// How a cluster is created, and how a new member finds it.
#[derive(Clone, Debug)]
pub enum BootstrapMethod {
    /// The seed node bootstraps a cluster whenever its volume is empty, unless `seed_variable` names
    /// another member. Members read the variable only at their first start, so its value can change.
    ///
    /// The value may be a list that begins with `seed_host`. While the seed node is being replaced,
    /// the value is one other member's address.
    MovableSeed { seed_variable: &'static str },

    /// The member that `seed_variable` names bootstraps a cluster whenever its volume is empty. The
    /// value changes only at the end of a seed pool migration.
    FixedSeed {
        seed_variable: &'static str,
        /// The variable for the cluster's ID, set once tsinfra's state records the ID. With that
        /// variable, an empty member waits until the database has dropped its predecessor.
        cluster_id_variable: &'static str,
    },

    /// The seed node receives `statement` once. No member bootstraps a cluster without it.
    Statement {
        statement: Statement,
        /// The start of the argument that lists the members through which a new member joins.
        join_argument: &'static str,
    },
}

impl BootstrapMethod {
    /// True if a seed node on an empty volume can bootstrap a second cluster.
    pub fn is_automatic(&self) -> bool {
        self.statement().is_none()
    }

    pub fn statement(&self) -> Option<&Statement> {
        match self {
            Self::Statement { statement, .. } => Some(statement),
            Self::MovableSeed { .. } | Self::FixedSeed { .. } => None,
        }
    }

    pub fn has_movable_seed(&self) -> bool {
        self.movable_seed_variable().is_some()
    }

    pub fn movable_seed_variable(&self) -> Option<&'static str> {
        match *self {
            Self::MovableSeed { seed_variable } => Some(seed_variable),
            Self::FixedSeed { .. } | Self::Statement { .. } => None,
        }
    }

    pub fn fixed_seed_variable(&self) -> Option<&'static str> {
        match *self {
            Self::FixedSeed { seed_variable, .. } => Some(seed_variable),
            Self::MovableSeed { .. } | Self::Statement { .. } => None,
        }
    }

    /// The variable that keeps an empty member from bootstrapping a cluster.
    pub fn cluster_id_variable(&self) -> Option<&'static str> {
        match *self {
            Self::FixedSeed { cluster_id_variable, .. } => Some(cluster_id_variable),
            Self::MovableSeed { .. } | Self::Statement { .. } => None,
        }
    }
}

/// Whether tsinfra or the database moves replicas between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rebalancing {
    /// tsinfra chooses the target of each replica, and moves it with a statement.
    Planned,
    /// The database fills new members, empties compute members and rebuilds lost replicas. Unless
    /// `scale_out` is `none`, `apply` waits until the members' replica counts are balanced.
    Automatic,
}
