//! The size of the members and of the data.

use db_engine::cluster::EngineKind;
use toml::{Table, toml};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    /// The resources of the shipped stacks.
    Shipped,
    /// For nodes that share one host with 4 CPUs and 16 GB of memory.
    Small,
}

impl Preset {
    pub(crate) fn bulk_rows(self) -> u64 {
        match self {
            Self::Shipped => 2_000_000,
            Self::Small => 200_000,
        }
    }

    /// The table that replaces the `resources` of a pool.
    pub(crate) fn resources(self, engine: EngineKind, role: &str) -> Option<Table> {
        if self == Self::Shipped {
            return None;
        }
        let (cpu_limit, memory) = match (engine, role) {
            (EngineKind::Iotdb, "control") => ("1", "640Mi"),
            (EngineKind::Iotdb, _) => ("1", "1280Mi"),
            (EngineKind::Tdengine, "control") => ("1", "1Gi"),
            (EngineKind::Tdengine | EngineKind::Kaiwudb(_), _) => ("2", "2Gi"),
        };
        let cpu_request = if matches!(role, "control" | "compute") { "150m" } else { "250m" };
        Some(toml! {
            memory = memory
            requests = { cpu = cpu_request }
            limits = { cpu = cpu_limit }
        })
    }

    pub(crate) fn settings(self, engine: EngineKind) -> Table {
        if self == Self::Small && engine == EngineKind::Iotdb {
            // By default, DataNodes reject writes when less than 5% of the host's disk is free.
            toml! { disk_space_warning_threshold = 0.001 }
        } else {
            Table::new()
        }
    }
}
