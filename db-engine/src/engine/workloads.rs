//! The processes, volumes and memory of an engine's members.

use std::collections::BTreeMap;

use crate::cluster::{ClusterSpec, PoolSpec, Role, VolumeContent};
use crate::engine::Unsupported;
use crate::placement::layout::RegionCounts;
use crate::topology::Topology;
use crate::workload::Workload;

pub trait Workloads {
    /// Checks that members of this role can keep `content` on a separate volume. `settings` are the
    /// cluster's, overridden by the pool's.
    ///
    /// # Errors
    /// Why a separate volume is not supported.
    fn check_separate_volume(
        &self,
        role: Role,
        content: VolumeContent,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), Unsupported>;

    /// The workload of a pool's members. Cluster settings, overridden by pool settings, become
    /// environment variables named by `setting_variable`, unless statements set them.
    fn workload(&self, cluster: &ClusterSpec, pool: &PoolSpec) -> Workload;

    /// Describes what identifies a member in its data directory.
    fn data_marks(&self, member: &DataOwner<'_>) -> DataMarks;

    /// True if tsinfra itself has added, changed or removed this environment variable since
    /// revision 1 of its pod template. A difference in such a variable does not restart an existing
    /// member.
    fn is_revised_variable(&self, _name: &str) -> bool {
        false
    }

    /// True if earlier releases of tsinfra replaced the stack's value of this variable with their
    /// own. An unchanged stack can then have a different value than its pods.
    fn was_overridden_variable(&self, _name: &str) -> bool {
        false
    }

    /// True if tsinfra's default for this environment variable depends on the database's version.
    fn has_release_default(&self, _name: &str) -> bool {
        false
    }

    fn min_memory_bytes(&self, role: Role) -> u64;

    /// A warning if a member of this role can start with this memory limit but can run out of
    /// memory under load.
    fn low_memory_warning(&self, _role: Role, _bytes: u64) -> Option<&'static str> {
        None
    }

    /// The memory that a member reserves for its regions. `None` if only the disk, or a setting
    /// that the database reports, limits the number of regions.
    fn region_buffers(&self, _cluster: &ClusterSpec, _pool: &PoolSpec) -> Option<RegionBuffers> {
        None
    }

    /// The memory that the databases' own options let all replicas together use for buffers.
    fn buffer_bytes(&self, _cluster: &ClusterSpec, _topology: Option<&Topology>) -> u64 {
        0
    }

    /// Infers how long a pod outlives its database process from `_script`, an argument of the pod's
    /// command or `preStop` hook.
    fn stop_delay(&self, _script: &str) -> StopDelay {
        StopDelay::StableLeader
    }
}

/// A member that has joined its database.
pub struct DataOwner<'a> {
    pub role: Role,
    pub address: &'a str,
    pub id: i64,
    pub cluster_id: Option<&'a str>,
    /// The cluster's settings, overridden by the pool's.
    pub settings: &'a BTreeMap<String, String>,
}

/// The evidence that a data directory belongs to one member: one of `files` contains all `words`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataMarks {
    /// Shell patterns, relative to the member's first persistent directory.
    pub files: Vec<String>,
    /// A word ends at a newline, a comma or a brace. Other whitespace is ignored.
    pub words: Vec<String>,
}

/// How long a stopping pod, and so its DNS name, outlives the database process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopDelay {
    /// The pod stops with the process.
    None,
    /// The pod keeps running until another member is elected leader, but not through a second
    /// election.
    FirstElection,
    /// The pod keeps running for as long as a leader election may need the pod's DNS name.
    StableLeader,
}

/// The bytes that a member reserves for each region before it opens the region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionBuffers {
    pub schema: u64,
    pub data: u64,
    /// The limit for all regions together.
    pub available: u64,
}

impl RegionBuffers {
    pub fn needed_bytes(self, regions: RegionCounts) -> u64 {
        let schema = regions.schema.saturating_mul(self.schema);
        schema.saturating_add(regions.data.saturating_mul(self.data))
    }

    pub fn can_hold(self, regions: RegionCounts) -> bool {
        self.needed_bytes(regions) <= self.available
    }

    /// Returns a lower bound on how many more data regions fit beside `held` replicas of any kind.
    pub fn room(self, held: u64) -> u64 {
        let reserved = held.saturating_mul(self.schema.max(self.data));
        self.available.saturating_sub(reserved).checked_div(self.data).unwrap_or(u64::MAX)
    }
}
