//! Splits a member's memory limit into Java heap, direct memory and JVM overhead.
//!
//! The image's start scripts size the JVM from the host's memory, not the container's limit:
//! releases before apache/iotdb `scripts/conf/iotdb-common.sh` at 313a390d read only `free -m`
//! (issue 17764, OOM-killed pods). So tsinfra always sets the sizes. It splits the JVM's share as
//! `calculate_memory_sizes` in `scripts/conf/datanode-env.sh` at 0e9ab549 splits `MEMORY_SIZE`, in
//! whole MiB. The heap gets 3/4 below 4 GiB, 4/5 below 16 GiB, 7/8 below 128 GiB, and otherwise all
//! but 16 GiB. The rest is direct memory. The JVM options and the env script's `MEMORY_SIZE`
//! therefore give the same sizes.
//!
//! Each data region reserves a write-ahead log (WAL) buffer, and each schema region a Ratis buffer,
//! from at most 4/5 of the direct memory (`SystemInfo.addDirectBufferMemoryCost` and its callers).
//! Beyond that, creating a region fails ("Total allocated memory for direct buffer will be …, which
//! is greater than limit mem cost"). With 1 GiB and the default buffers, this happens at the fourth
//! database, so small members get a smaller WAL buffer.
//!
//! The overhead (class metadata, compiled code, 512 KiB thread stacks, GC tables) is 1/8 of the
//! limit, and at least 192 MiB. This is conservative: a 2.0.1-beta ConfigNode with a 256 MiB heap
//! used 139-300 MiB in total.

use crate::cluster::Role;

const MIB: u64 = 1024 * 1024;

/// The smallest memory limit, in MiB, that can be divided into heap, direct memory and overhead.
/// The JVM would exceed a lower limit, so tsinfra refuses limits below [`min_bytes`].
const MIN_LIMIT_MIB: u64 = 512;

const MIN_OVERHEAD_MIB: u64 = 192;

/// The default of `wal_buffer_size_in_byte`: the bytes that each data region reserves.
pub const WAL_BUFFER: u64 = 32 * MIB;

/// The default of `schema_region_ratis_log_appender_buffer_size_max`: the bytes that each schema
/// region reserves. Data regions reserve the same amount under RatisConsensus.
pub const RATIS_BUFFER: u64 = 16 * MIB;

/// The smallest WAL buffer that tsinfra sets. A real cluster has run with this size.
const MIN_WAL_BUFFER: u64 = 2 * MIB;

/// The minimum number of databases, each with one schema and one data region, whose buffers must
/// fit in a member's direct memory. A 2 GiB member holds this many with the default buffer sizes.
const MIN_DATABASES: u64 = 7;

/// A container's memory limit, divided into Java heap, direct memory and JVM overhead, in MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JvmMemory {
    /// The Java heap (`-Xms` and `-Xmx`).
    pub heap_mib: u64,
    /// The direct memory (`-XX:MaxDirectMemorySize`), in which regions reserve their buffers.
    pub direct_mib: u64,
    /// The JVM's own overhead.
    pub overhead_mib: u64,
}

impl JvmMemory {
    /// Returns heap plus direct memory, in MiB. IoTDB's start scripts call this sum `MEMORY_SIZE`.
    pub fn size_mib(self) -> u64 {
        self.heap_mib + self.direct_mib
    }

    /// Returns the total direct memory that regions may reserve, in bytes.
    pub fn region_buffer_bytes(self) -> u64 {
        self.direct_mib * MIB / 5 * 4
    }

    /// Returns a reduced WAL buffer size in bytes for a member with little memory: the largest
    /// power of two that fits for each data region. `None` if IoTDB's default size fits.
    pub fn wal_buffer(self) -> Option<u64> {
        let available = (self.region_buffer_bytes() / MIN_DATABASES).saturating_sub(RATIS_BUFFER);
        let power = available.max(MIN_WAL_BUFFER).ilog2();
        Some(1 << power).filter(|buffer| *buffer < WAL_BUFFER)
    }

    /// Returns the JVM options for the heap and direct memory sizes, in the unit `M`, which IoTDB's
    /// start scripts can parse.
    pub fn jvm_options(self) -> String {
        let Self { heap_mib, direct_mib, .. } = self;
        format!("-Xms{heap_mib}M -Xmx{heap_mib}M -XX:MaxDirectMemorySize={direct_mib}M")
    }
}

/// Divides a memory limit, in bytes, into heap, direct memory and JVM overhead, which together stay
/// within the limit. A limit below 512 MiB is treated as 512 MiB, because the JVM does not start
/// with less.
pub fn split(limit_bytes: u64) -> JvmMemory {
    let limit = (limit_bytes / MIB).max(MIN_LIMIT_MIB);
    let overhead_mib = (limit / 8).max(MIN_OVERHEAD_MIB);
    let size = limit - overhead_mib;
    let heap_mib = if size < 4096 {
        size / 4 * 3
    } else if size < 16_384 {
        size / 5 * 4
    } else if size < 131_072 {
        size / 8 * 7
    } else {
        size - 16_384
    };
    JvmMemory { heap_mib, direct_mib: size - heap_mib, overhead_mib }
}

/// Returns the minimum memory limit for a role, in bytes: 512 MiB for a ConfigNode (measured with a
/// 256 MiB heap), and 1 GiB for a DataNode (measured with 384 MiB and more).
pub fn min_bytes(role: Role) -> u64 {
    match role {
        Role::Control => 512 * MIB,
        Role::Mixed | Role::Compute | Role::Storage => 1024 * MIB,
    }
}
