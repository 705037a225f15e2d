//! Pure algorithms that place region replicas and schedule their moves in rounds.
//!
//! Members and region groups are identified by their index in the caller's list, so memory use does
//! not depend on the database's IDs.

pub mod random;
pub mod separation;
pub mod certificate;
mod packing;
pub mod separation_loss;

pub mod estimate;
pub mod evacuate;
pub mod fill;
pub mod forecast;
pub mod obstacle;
pub mod layout;
pub mod replica_map;
pub mod slots;
pub mod leaders;
pub mod relocate;
pub mod rounds;
pub mod separate;
mod shares;
pub mod split;
pub mod explain;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaMove {
    /// The index of the region group.
    pub group: u32,
    /// The index of the source member.
    pub from: u32,
    /// The index of the target member.
    pub to: u32,
    pub bytes: u64,
}

/// Converts an index or a count to the `u32` that placement data stores. All counts are assumed to
/// fit.
fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn gcd(one: u64, other: u64) -> u64 {
    if other == 0 { one } else { gcd(other, one % other) }
}
