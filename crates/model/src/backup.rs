//! Backups as data: the catalog of a repository, manifests, retention, and the tasks and Jobs that
//! move the files.
//!
//! A repository holds restic snapshots, which their tags link to one backup: the files of each
//! member, the manifest, and the records of drills, damage and reviews. A backup exists only if its
//! manifest does. A slice belongs to every backup whose manifest names it.

pub mod summary;
pub mod catalog;
pub mod pins;
pub mod retention;
pub mod cache;
pub mod manifest;
pub mod shrunk;
pub mod recorded_pools;
pub mod slices;
pub mod stamps;
pub mod counted_files;
pub mod batches;
pub mod choice;
pub mod contents;
pub mod database_names;
pub mod worker;
pub mod restic;
pub mod transfers;
pub mod job;
pub mod request;
pub mod task;
pub mod scratch;

/// Converts a timestamp of [`World::timestamp`](crate::world::World::timestamp) to Unix seconds.
pub fn unix_seconds(timestamp: &str) -> i64 {
    parse_time(timestamp).unwrap_or(0)
}

/// Parses an RFC 3339 timestamp as Unix seconds.
pub fn parse_time(timestamp: &str) -> Option<i64> {
    timestamp.parse().ok().map(jiff::Timestamp::as_second)
}

/// Formats Unix seconds in RFC 3339.
pub fn format_time(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds)
        .map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
