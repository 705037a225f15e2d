//! The pools of the cluster under test.

use std::ops::Range;

use db_engine::cluster::EngineKind;
use toml::{Table, toml};

/// The pool that stores the data, in every layout.
pub(crate) const STORAGE_POOL: &str = "data";

/// Only the separated layout has this pool.
pub(crate) const COMPUTE_POOL: &str = "query";

/// The storage pool that the scenario `place-database` adds.
pub(crate) const COLD_POOL: &str = "cold";

const CONTROL_POOL: &str = "config";

/// KaiwuDB has no control role, and requires one `mixed` pool.
pub(crate) const KAIWUDB_SEED_POOL: &str = "seed";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The pools of the shipped stack. The same members store the data and serve the clients.
    #[default]
    Mixed,
    /// A seed pool, a compute pool and a storage pool.
    Separated,
}

impl Layout {
    pub(crate) const ALL: [Self; 2] = [Self::Mixed, Self::Separated];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Separated => "separated",
        }
    }

    /// The pool that bootstraps the cluster.
    pub(crate) fn seed_pool(self, engine: EngineKind) -> &'static str {
        match (self, engine) {
            (_, EngineKind::Iotdb) | (Self::Separated, EngineKind::Tdengine) => CONTROL_POOL,
            (Self::Separated, EngineKind::Kaiwudb(_)) => KAIWUDB_SEED_POOL,
            (Self::Mixed, _) => STORAGE_POOL,
        }
    }

    /// Changes the pools of a shipped stack to this layout. A new pool gets the resources of the
    /// shipped data pool.
    pub(crate) fn arrange(self, engine: EngineKind, pools: &mut Table) {
        if self == Self::Mixed {
            return;
        }

        let wanted = match engine {
            EngineKind::Iotdb | EngineKind::Tdengine => toml! {
                config = { role = "control", nodes = 3 }
                query = { role = "compute", nodes = 2 }
                data = { role = "storage", nodes = 3 }
            },
            // With one seed member, every later member depends on that member to join.
            EngineKind::Kaiwudb(_) => toml! {
                seed = { role = "mixed", nodes = 1 }
                query = { role = "compute", nodes = 1 }
                data = { role = "storage", nodes = 2 }
            },
        };

        let shipped = pools[STORAGE_POOL].clone();
        for (name, keys) in wanted {
            let pool = pools.entry(name).or_insert_with(|| shipped.clone());
            pool.as_table_mut().expect("a pool").extend(keys.as_table().expect("a pool").clone());
        }
    }

    /// The indexes of the local nodes that have a pool's first volumes. The first three nodes are
    /// in different zones. Each of them gets one member that stores data, and two serve clients.
    pub(crate) fn first_nodes(self, engine: EngineKind, pool: &str) -> Range<usize> {
        match (self.seed_pool(engine), pool) {
            (KAIWUDB_SEED_POOL, KAIWUDB_SEED_POOL) => 0..1,
            (KAIWUDB_SEED_POOL, COMPUTE_POOL) => 1..2,
            (KAIWUDB_SEED_POOL, STORAGE_POOL) => 1..3,
            (_, COMPUTE_POOL) => 0..2,
            _ => 0..3,
        }
    }
}
