//! The replicas of each member, largest first.

use crate::placement::layout::Layout;
use crate::placement::to_u32;

/// An index from member to replicas, stored as one list with an offset per member.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaIndex {
    starts: Vec<u32>,
    replicas: Vec<u32>,
}

impl ReplicaIndex {
    /// Indexes the replicas of the selected members. Time: one sort of these replicas.
    pub(crate) fn new(layout: &Layout, is_selected: impl Fn(u32) -> bool) -> Self {
        let members = layout.members().len();
        let mut starts = vec![0_u32; members + 1];
        let all =
            || layout.all_holders().iter().enumerate().filter(|(_, holder)| is_selected(**holder));
        for (_, holder) in all() {
            starts[*holder as usize + 1] += 1;
        }
        for member in 0..members {
            starts[member + 1] += starts[member];
        }
        let mut next = starts.clone();
        let mut replicas = vec![0_u32; starts[members] as usize];
        for (index, holder) in all() {
            let next = &mut next[*holder as usize];
            replicas[*next as usize] = to_u32(index);
            *next += 1;
        }
        let mut sized: Vec<(std::cmp::Reverse<u64>, u32)> = Vec::new();
        for member in 0..members {
            let slice = &mut replicas[starts[member] as usize..starts[member + 1] as usize];
            let bytes = |replica: &u32| layout.all_bytes()[*replica as usize];
            sized.clear();
            sized.extend(slice.iter().map(|replica| (std::cmp::Reverse(bytes(replica)), *replica)));
            sized.sort_unstable();
            for (replica, (_, sorted)) in slice.iter_mut().zip(&sized) {
                *replica = *sorted;
            }
        }
        Self { starts, replicas }
    }

    /// A member's replicas, largest first.
    pub(crate) fn on(&self, member: u32) -> &[u32] {
        let member = member as usize;
        &self.replicas[self.starts[member] as usize..self.starts[member + 1] as usize]
    }
}
