//! Rules for starting, restarting and removing members.

pub mod departures;
pub mod replacements;
pub mod forced_removals;
pub mod capacity;
pub mod compute_pools;
pub mod memory;
pub mod region_memory;
pub mod removals;
pub mod seed_pool;
pub mod shape;
pub mod node_fit;
pub mod grace_wait;
pub mod spread;
pub mod quorum;
pub mod rollout;
pub mod node_volumes;
pub mod failed_members;
pub mod down_members;
pub mod hung_leader;
pub mod restarts;
pub mod zone_quorum;
pub mod health;
pub mod declared_layout;
