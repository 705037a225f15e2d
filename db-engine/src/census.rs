//! What is true in a simulated database, whatever the database reports. Tests compare tsinfra's
//! statements with this, so it must not be derived from a topology or a query.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// True if the metadata has a quorum, and a running member accepts clients.
    pub is_available: bool,
    /// The pods that hold the metadata, if it is not in `groups`.
    pub voters: Vec<String>,
    /// The groups that hold data or schemas, by ID. One group stands for all ranges of KaiwuDB.
    pub groups: BTreeMap<i64, GroupCensus>,
    /// The acknowledged rows that no replica of their group has.
    pub lost_rows: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCensus {
    /// The database whose rows the group holds. `None` for a schema group, and for KaiwuDB.
    pub database: Option<String>,
    pub accepts_writes: bool,
    /// The replicas by the ID of their member.
    pub replicas: BTreeMap<i64, ReplicaCensus>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaCensus {
    pub pod: String,
    pub bytes: u64,
    /// False if the replica lacks rows that another replica has.
    pub is_complete: bool,
}

impl Census {
    pub fn accepts_all_writes(&self) -> bool {
        self.is_available && self.groups.values().all(|group| group.accepts_writes)
    }

    /// Returns the bytes that members have received for the groups that existed in `earlier`.
    pub fn bytes_copied_since(&self, earlier: &Self) -> u64 {
        let mut copied = 0;
        for (id, group) in &self.groups {
            let Some(before) = earlier.groups.get(id) else { continue };
            for (member, replica) in &group.replicas {
                let held = before.replicas.get(member).map_or(0, |replica| replica.bytes);
                copied += replica.bytes.saturating_sub(held);
            }
        }
        copied
    }
}
