//! Facts about members: which exist, which are down, and which join or are removed.

pub mod orphans;
pub mod members;
pub mod live_pools;
pub mod residents;
pub mod destinations;
pub mod durations;
pub mod retired_pools;
pub mod seed;
pub mod stage;
pub mod quorum;
pub mod forced_removal;
pub mod dead_member;
pub mod removal;
pub mod departures;
pub mod deleted_members;
pub mod missing_seed;
pub mod deferred_work;
