//! Detects region groups that lose separation: their replicas end up on fewer hosts or zones, or
//! more of them share one.
//!
//! One failure takes a group down if it hits all replicas, or the majority of a consensus group.
//! Neither becomes possible unless the fullest failure domain gains a replica.

use std::collections::{BTreeMap, BTreeSet};

use super::ReplicaMove;
use super::layout::{Layout, LayoutMember, MoveRole};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureDomain {
    Host,
    Zone,
}

impl FailureDomain {
    /// Both kinds of failure domain: hosts, then zones.
    pub const ALL: [Self; 2] = [Self::Host, Self::Zone];

    pub fn id_for(self, member: &LayoutMember) -> u32 {
        match self {
            Self::Host => member.host,
            Self::Zone => member.zone,
        }
    }

    fn ids_for(self, layout: &Layout, members: &[u32]) -> Vec<u32> {
        members.iter().map(|member| self.id_for(layout.member(*member))).collect()
    }

    /// The number of members that accept replicas on each host, or in each zone.
    fn targets(self, layout: &Layout) -> BTreeMap<u32, usize> {
        let mut targets = BTreeMap::new();
        for member in
            layout.members().iter().filter(|member| member.move_role == MoveRole::Balanced)
        {
            *targets.entry(self.id_for(member)).or_default() += 1;
        }
        targets
    }
}

/// True if replicas end up in fewer failure domains, or if the fullest domain gains one. Each list
/// has one domain per replica.
pub fn loses_separation<T: PartialEq>(before: &[T], after: &[T]) -> bool {
    distinct(after) < distinct(before) || fullest(after) > fullest(before)
}

fn distinct<T: PartialEq>(domains: &[T]) -> usize {
    (0..domains.len()).filter(|at| !domains[..*at].contains(&domains[*at])).count()
}

fn fullest<T: PartialEq>(domains: &[T]) -> usize {
    domains
        .iter()
        .map(|one| domains.iter().filter(|other| *other == one).count())
        .max()
        .unwrap_or(0)
}

/// The region groups whose replicas will or may become less spread out, listed separately for hosts
/// and for zones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeparationLoss(BTreeSet<(FailureDomain, u32)>);

impl SeparationLoss {
    /// The groups that lose separation through any one of these moves, because an apply may stop
    /// after any of them. The moves must be sorted by group, and in execution order within a group.
    pub fn from_moves(layout: &Layout, moves: &[ReplicaMove]) -> Self {
        let mut found = BTreeSet::new();
        for moves in moves.chunk_by(|one, next| one.group == next.group) {
            let mut holders = layout.holders(moves[0].group).to_vec();
            for one in moves {
                let before = holders.clone();
                holders
                    .iter_mut()
                    .filter(|holder| **holder == one.from)
                    .for_each(|holder| *holder = one.to);
                let lost = FailureDomain::ALL.into_iter().filter(|domain| {
                    loses_separation(
                        &domain.ids_for(layout, &before),
                        &domain.ids_for(layout, &holders),
                    )
                });
                found.extend(lost.map(|domain| (domain, one.group)));
            }
        }
        Self(found)
    }

    /// The groups that may lose separation if the database removes these members one at a time, and
    /// moves each replica to any member that accepts replicas and does not hold the group.
    ///
    /// There are no false negatives, and no false positives if only one member is removed. Time:
    /// the number of replicas times the square of a group's size.
    pub fn from_removal(layout: &Layout, removed: &BTreeSet<u32>) -> Self {
        let mut found = BTreeSet::new();
        for domain in FailureDomain::ALL {
            let targets = domain.targets(layout);
            let mut largest: Vec<(usize, u32)> = targets.iter().map(|(id, n)| (*n, *id)).collect();
            largest.sort_unstable_by(|one, other| other.cmp(one));
            for group in layout.groups() {
                let holders = layout.holders(group);
                if holders.iter().any(|holder| removed.contains(holder)) {
                    let used = usage(layout, domain, holders, removed, &targets);
                    let unused = largest.iter().find(|(_, id)| !used.contains_key(id));
                    if may_lose_separation(&used, unused.map_or(0, |(targets, _)| *targets)) {
                        found.insert((domain, group));
                    }
                }
            }
        }
        Self(found)
    }

    /// The groups in `groups` that may lose separation if the database places their replicas again,
    /// on any members that accept replicas.
    pub fn from_new_placement(layout: &Layout, groups: &[u32]) -> Self {
        let mut found = BTreeSet::new();
        for domain in FailureDomain::ALL {
            let mut sizes: Vec<usize> = domain.targets(layout).into_values().collect();
            sizes.sort_unstable_by(|one, other| other.cmp(one));
            for group in groups {
                let now = domain.ids_for(layout, layout.holders(*group));
                let packed = sizes.iter().zip(0..).flat_map(|(n, id)| std::iter::repeat_n(id, *n));
                let packed: Vec<u32> = packed.take(now.len()).collect();
                if packed.len() == now.len() && loses_separation(&now, &packed) {
                    found.insert((domain, *group));
                }
            }
        }
        Self(found)
    }

    /// Marks each of `groups` with several replicas as at risk of losing separation, because its
    /// next host or zone is unknown.
    pub fn add_unknown(&mut self, layout: &Layout, domain: FailureDomain, groups: &BTreeSet<u32>) {
        let replicated = groups.iter().filter(|group| layout.holders(**group).len() > 1);
        self.0.extend(replicated.map(|group| (domain, *group)));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn count(&self, domain: FailureDomain) -> usize {
        self.0.range((domain, 0)..=(domain, u32::MAX)).count()
    }

    pub fn contains(&self, group: u32) -> bool {
        FailureDomain::ALL.into_iter().any(|domain| self.0.contains(&(domain, group)))
    }
}

#[derive(Clone, Copy, Default)]
struct DomainUsage {
    replicas: usize,
    /// The number of a region group's replicas in one host or zone that are on members being
    /// removed.
    departing: usize,
    /// The number of members in one host or zone that could accept a replica of the region group.
    free: usize,
}

fn usage(
    layout: &Layout,
    domain: FailureDomain,
    holders: &[u32],
    removed: &BTreeSet<u32>,
    targets: &BTreeMap<u32, usize>,
) -> BTreeMap<u32, DomainUsage> {
    let mut used = BTreeMap::new();
    for holder in holders {
        let member = layout.member(*holder);
        let free = targets.get(&domain.id_for(member)).copied().unwrap_or(0);
        let usage = used
            .entry(domain.id_for(member))
            .or_insert(DomainUsage { free, ..DomainUsage::default() });
        usage.replicas += 1;
        usage.departing += usize::from(removed.contains(holder));
        usage.free -= usize::from(member.move_role == MoveRole::Balanced);
    }
    used
}

/// Whether the departing replicas can be placed so that the group loses separation. `unused` is the
/// number of accepting members in the largest domain that has no replica of the group.
fn may_lose_separation(used: &BTreeMap<u32, DomainUsage>, unused: usize) -> bool {
    let sum = |field: fn(&DomainUsage) -> usize| used.values().map(field).sum::<usize>();
    let (departing, free) = (sum(|usage| usage.departing), sum(|usage| usage.free));
    let fullest = used.values().map(|usage| usage.replicas).max().unwrap_or(0);
    let grows = used
        .values()
        .any(|usage| usage.replicas + usage.free.min(departing - usage.departing) > fullest);
    let mut vacated = used.values().filter(|usage| usage.departing == usage.replicas);
    grows
        || unused.min(departing) > fullest
        || unused > 1 && vacated.clone().count() > 1
        || vacated.any(|usage| free - usage.free >= usage.departing)
}
