//! How long steps may take that need no member to start, and what several kinds of steps reckon with.

/// How long Kubernetes may take for what needs no member to start, in seconds.
pub const PROMPT_SECONDS: u64 = 60;

/// How long members that are ready may take until the database lists them as running, in seconds:
/// a new DataNode was seen to be `Unknown` for 2-5 s, a busy one far longer.
pub const JOIN_SECONDS: u64 = 300;

/// How long a volume may take to be freed by its driver, in seconds.
pub const FREE_SECONDS: u64 = 600;

/// How long members may take to stop at least, in seconds.
pub const STOP_SECONDS_MIN: u64 = 900;

/// How long what a database is at may take when something else waits for it, in seconds. If it takes longer, the next
/// apply waits again.
pub const QUIET_SECONDS: u64 = 1800;

/// Bytes a second a member hands over at least: half of the least an engine limits itself to
/// (`region_migration_speed_limit_bytes_per_second` of IoTDB, 48 MiB).
pub const DRAIN_BYTES_A_SECOND: u64 = 24 * 1024 * 1024;
