//! Compares the replicas of a region group by their value counts, to find rows that replication has
//! lost without any lag.
//!
//! Clients keep writing, and each replica seals and compacts its files at different moments. The
//! counts are therefore bounds, and a comparison takes several rounds. It reports a gap only if the
//! counts prove one.

use std::collections::{BTreeMap, BTreeSet};

use crate::statement::Statement;

/// Each round costs a flush and a read of every file's index. In most rounds, a series ends at the
/// same row on all replicas.
pub const ROUNDS_MAX: u32 = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ComparisonStatements {
    /// The query that shows whether rows expire, for any member.
    pub retention: Statement,
    /// Seals the files of all replicas at nearly the same moment, for any member.
    pub flush: Statement,
    /// The command that each holder runs on its own files.
    pub count: Statement,
}

/// The values of some series. Every replica puts a series into the same bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketCounts {
    /// The replica has at least this many distinct values.
    pub least: u64,
    /// The replica has at most this many distinct values.
    pub most: u64,
    /// A checksum of the first timestamps of the series.
    pub first: i64,
    /// A checksum of the last timestamps of the series.
    pub last: i64,
}

/// The counts of one replica, by bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounts(pub BTreeMap<i64, BucketCounts>);

impl ReplicaCounts {
    fn bucket(&self, bucket: i64) -> BucketCounts {
        self.0.get(&bucket).copied().unwrap_or_default()
    }
}

/// The counts of all replicas after one flush. The replicas must have caught up since the previous
/// round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The counts by member address.
    pub replicas: BTreeMap<String, ReplicaCounts>,
    /// False if the flush failed, so that a replica's newest rows may not be in its files.
    pub is_flushed: bool,
    /// True if rows can expire. Each replica deletes expired rows at a different moment.
    pub expires_rows: bool,
}

/// The member at `address` lacks at least `values` values that `peer` has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaGap {
    pub address: String,
    pub peer: String,
    pub values: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ComparisonVerdict {
    NoGap,
    NeedsRound,
    Gap(ReplicaGap),
}

#[derive(Clone, Debug, Default)]
pub struct ReplicaComparison {
    rounds: u32,
    previous: Round,
    /// The buckets that had no deficit in a round in which their series ended at the same rows.
    equal: BTreeSet<i64>,
    /// The buckets that had a deficit in such a round. A late row that was still in flight can
    /// cause that once.
    suspects: BTreeMap<i64, ReplicaGap>,
}

impl ReplicaComparison {
    pub fn add(&mut self, round: Round) -> ComparisonVerdict {
        self.rounds += 1;
        let buckets: BTreeSet<i64> =
            round.replicas.values().flat_map(|counts| counts.0.keys().copied()).collect();
        let mut is_undecided = false;
        for bucket in &buckets - &self.equal {
            if let Some(gap) = deficit(&round, &self.previous, bucket).filter(|_| round.is_flushed)
                && deficit(&round, &round, bucket).is_some()
            {
                return ComparisonVerdict::Gap(gap);
            }
            let ends: BTreeSet<i64> =
                round.replicas.values().map(|counts| counts.bucket(bucket).last).collect();
            match deficit(&round, &round, bucket) {
                _ if ends.len() > 1 => is_undecided = true,
                Some(gap) if self.suspects.contains_key(&bucket) => {
                    return ComparisonVerdict::Gap(gap);
                }
                Some(gap) => {
                    self.suspects.insert(bucket, gap);
                }
                None => {
                    self.equal.insert(bucket);
                    self.suspects.remove(&bucket);
                }
            }
        }
        self.previous = round;
        // A suspect gets more rounds than a bucket without any sign of a gap.
        match self.suspects.values().next() {
            Some(gap) if self.rounds >= 2 * ROUNDS_MAX => ComparisonVerdict::Gap(gap.clone()),
            Some(_) => ComparisonVerdict::NeedsRound,
            None if is_undecided && self.rounds < ROUNDS_MAX => ComparisonVerdict::NeedsRound,
            None => ComparisonVerdict::NoGap,
        }
    }
}

/// Finds a replica that has fewer values of a bucket in `round` than another replica has in
/// `reference`.
fn deficit(round: &Round, reference: &Round, bucket: i64) -> Option<ReplicaGap> {
    round.replicas.iter().find_map(|(address, own)| {
        let mut peers = reference.replicas.iter().filter(|(peer, _)| *peer != address);
        peers.find_map(|(peer, theirs)| {
            let (own, theirs) = (own.bucket(bucket), theirs.bucket(bucket));
            let may_have_expired =
                round.expires_rows && (own.most == 0 || own.first != theirs.first);
            let values = theirs.least.saturating_sub(own.most);
            (values > 0 && !may_have_expired).then(|| ReplicaGap {
                address: address.clone(),
                peer: peer.clone(),
                values,
            })
        })
    })
}
