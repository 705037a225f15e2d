//! The most even distribution of leaders that is possible without moving a replica.

use super::layout::{Layout, MoveRole};

/// The number of groups that each member leads, by member index, if the sum of the squared counts
/// is minimal. The sorted counts are the same for every such choice of leaders.
///
/// A draining member leads only the groups that no staying member can lead. A group whose holders
/// are all frozen keeps its leader.
///
/// This is an optimal semi-matching, found by divide and conquer (Fakcharoenphol, Laekhanukit and
/// Nanongkai 2014). Each range of counts takes one maximum flow, and the recursion has a depth of
/// `log(groups)`.
pub fn balanced_counts(layout: &Layout) -> Vec<u32> {
    let members = layout.members().len();
    let mut leaders = LeaderAssignment {
        eligible: vec![Vec::new(); members],
        leaders: Vec::with_capacity(layout.group_count()),
        counts: vec![0; members],
        levels: vec![OUTSIDE; members],
        cursors: vec![0; members],
    };
    for group in layout.groups() {
        leaders.add_group(&candidates(layout, group));
    }
    leaders.balance(&(0..members).collect::<Vec<usize>>());
    leaders.counts
}

fn candidates(layout: &Layout, group: u32) -> Vec<usize> {
    let holders = || layout.holders(group).iter().copied();
    let with_roles = |roles: &[MoveRole]| {
        let matching = holders().filter(|member| roles.contains(&layout.member(*member).move_role));
        Some(matching.map(|member| member as usize).collect::<Vec<_>>())
            .filter(|members| !members.is_empty())
    };
    with_roles(&[MoveRole::Balanced, MoveRole::SourceOnly])
        .or_else(|| with_roles(&[MoveRole::Draining]))
        .unwrap_or_else(|| layout.leader(group).iter().map(|leader| *leader as usize).collect())
}

/// The search depth that marks a member outside the subset whose leader counts are being balanced.
const OUTSIDE: usize = usize::MAX;
/// The search depth that marks a member that cannot pass a leadership to any member with too few
/// leaderships.
const UNREACHED: usize = usize::MAX - 1;

/// The leader chosen for each region group, and the state for improving that choice. Lists other
/// than `leaders` are by member.
struct LeaderAssignment {
    /// The groups that each member may lead, as indexes into `leaders`.
    eligible: Vec<Vec<usize>>,
    leaders: Vec<usize>,
    counts: Vec<u32>,
    /// For each member, the number of leader changes needed to pass a leadership to a member with
    /// too few leaderships.
    levels: Vec<usize>,
    /// For each member, the position in its `eligible` list at which the search for a leadership to
    /// take over resumes.
    cursors: Vec<usize>,
}

impl LeaderAssignment {
    fn add_group(&mut self, candidates: &[usize]) {
        let Some(&leader) = candidates.iter().min_by_key(|member| self.counts[**member]) else {
            return;
        };
        for member in candidates {
            self.eligible[*member].push(self.leaders.len());
        }
        self.leaders.push(leader);
        self.counts[leader] += 1;
    }

    /// Moves as many leaderships as possible from members above the middle count to members below
    /// it. The members then form two sets, and no transfer between the sets improves the balance.
    fn balance(&mut self, members: &[usize]) {
        let counts = || members.iter().map(|member| self.counts[*member]);
        let (least, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
        if most - least <= 1 {
            return;
        }
        let threshold = least.midpoint(most);
        while self.assign_levels(members, threshold) {
            for &member in members {
                while self.counts[member] < threshold && self.take_leadership(member, threshold) {}
            }
        }
        let (upper, lower): (Vec<usize>, Vec<usize>) =
            members.iter().partition(|member| self.levels[**member] == UNREACHED);
        for member in members {
            self.levels[*member] = OUTSIDE;
        }
        self.balance(&lower);
        self.balance(&upper);
    }

    /// Searches breadth-first from the members that lead fewer than `threshold` groups. True if it
    /// reaches one that leads more.
    fn assign_levels(&mut self, members: &[usize], threshold: u32) -> bool {
        for &member in members {
            self.levels[member] = if self.counts[member] < threshold { 0 } else { UNREACHED };
            self.cursors[member] = 0;
        }
        let mut queue: Vec<usize> =
            members.iter().copied().filter(|member| self.levels[*member] == 0).collect();
        let mut next = 0;
        while let Some(&member) = queue.get(next) {
            next += 1;
            for leader in self.eligible[member].iter().map(|group| self.leaders[*group]) {
                if self.levels[leader] == UNREACHED {
                    self.levels[leader] = self.levels[member] + 1;
                    queue.push(leader);
                }
            }
        }
        queue.iter().any(|member| self.counts[*member] > threshold)
    }

    /// Transfers one leadership to `taker` from a member above the threshold, along a path of
    /// rising levels (Dinic 1970). Each member on the path takes a group from the next member.
    /// Returns whether there was such a path.
    fn take_leadership(&mut self, taker: usize, threshold: u32) -> bool {
        let (mut path, mut member) = (Vec::new(), taker);
        while self.counts[member] <= threshold {
            match self.eligible[member].get(self.cursors[member]) {
                Some(&group) if self.levels[self.leaders[group]] == self.levels[member] + 1 => {
                    path.push((member, group));
                    member = self.leaders[group];
                }
                Some(_) => self.cursors[member] += 1,
                None => {
                    let Some((previous, _)) = path.pop() else { return false };
                    member = previous;
                    self.cursors[member] += 1;
                }
            }
        }
        self.counts[member] -= 1;
        self.counts[taker] += 1;
        for (leader, group) in path {
            self.leaders[group] = leader;
        }
        true
    }
}
