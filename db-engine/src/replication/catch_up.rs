//! Decides from successive readings of the replication metrics when replicas have caught up.
//!
//! While clients write, the lag is rarely zero. The first reading therefore records each sender's
//! latest write as a mark. A peer has caught up when it confirms the write at that mark.

use std::collections::BTreeMap;
use std::time::Duration;

use super::followers::{FollowerWatch, LaggingFollowers};
use super::{LinkState, ReplicationLink, StreamProgress};
use crate::topology::{FollowerProgress, host};

/// Without replication metrics, replicas count as caught up once sender and peer have both been
/// running this long. The longest lag measured after a restart of IoTDB 2.0.1-beta was about 140 s.
pub const UNMETERED_WAIT: Duration = Duration::from_secs(180);

/// The limit of [`UNMETERED_WAIT`], which a plan with such a wait must state.
pub const UNDETECTED_STALLS: &str = "does not detect stalled replication";

/// The risk that a plan must state if it stops all members for a version change.
pub const UNREPLICATED_AT_FULL_STOP: &str =
    "rows that are not yet replicated may never reach the other replicas";

/// How long a backlog may stand still, with no batch in flight, before it counts as stalled. IoTDB
/// clears such a backlog automatically after 30 s without writes.
pub const STALL: Duration = Duration::from_secs(60);

/// How long a batch may be in flight without any confirmation before the sender counts as blocked.
/// IoTDB's replication client has no timeout, so it waits on a connection to a node that lost power
/// until Linux closes it: after 15 minutes or 2 hours.
pub const BLOCKED: Duration = Duration::from_secs(300);

/// If replicas need longer than this to catch up, the check repeats, because rows written meanwhile
/// may not be replicated yet.
const FRESH_MARK: Duration = Duration::from_secs(5);

/// The maximum number of times that the catch-up check repeats, so that a cluster with a constant
/// lag can still be restarted.
const MAX_RENEWALS: u32 = 2;

/// When each process was first seen available, by
/// [`ReplicationReport::process`](super::ReplicationReport::process).
pub type FirstSeen = BTreeMap<String, Duration>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every replica has confirmed all writes that existed when the check started.
    CaughtUp,
    /// A replica is still behind. Holds the explanation.
    Waiting(String),
    /// Replication between two members has made no progress for [`STALL`]. Holds a description of
    /// the lag.
    Stalled(String),
    /// A batch of writes from one member to another has stayed unconfirmed for [`BLOCKED`].
    Blocked {
        /// A description of the region group, the sender, the receiver and the lag.
        link: String,
        sender: String,
    },
}

#[derive(Clone, Debug, Default)]
pub struct CatchUp {
    followers: FollowerWatch,
    marks: BTreeMap<(i64, String, String), Mark>,
    marked_at: Option<Duration>,
    renewals: u32,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    written: u64,
    /// The peer's last confirmed write, whether a batch is being sent, and the time at which either
    /// last changed.
    unchanged: Option<((u64, bool), Duration)>,
}

impl CatchUp {
    /// Decides whether replicas have caught up, from replication metrics read at `now`. Any
    /// monotonic clock works.
    pub fn evaluate(
        &mut self,
        links: &[ReplicationLink<'_>],
        seen: &mut FirstSeen,
        now: Duration,
    ) -> Verdict {
        self.marked_at.get_or_insert(now);
        let verdicts: Vec<Verdict> =
            links.iter().map(|link| self.evaluate_link(link, seen, now)).collect();
        let open = verdicts.into_iter().filter(|verdict| *verdict != Verdict::CaughtUp);
        match open.min_by_key(|verdict| matches!(verdict, Verdict::Waiting(_))) {
            Some(verdict) => verdict,
            None if self.renew_old_marks(now) => self.evaluate(links, seen, now),
            None => Verdict::CaughtUp,
        }
    }

    /// Returns the Raft followers that have not caught up, from log indexes read at `now`.
    pub fn lagging_followers(
        &mut self,
        followers: &[&FollowerProgress],
        now: Duration,
    ) -> LaggingFollowers {
        self.marked_at.get_or_insert(now);
        let lagging = self.followers.lagging(followers.iter().copied(), now);
        if lagging == LaggingFollowers::default() && self.renew_old_marks(now) {
            return self.lagging_followers(followers, now);
        }
        lagging
    }

    /// Discards the marks, and returns true, if a replica may have fallen behind since it reached
    /// its mark.
    fn renew_old_marks(&mut self, now: Duration) -> bool {
        let is_fresh = self.marked_at.is_none_or(|at| now.saturating_sub(at) <= FRESH_MARK);
        if is_fresh || self.renewals >= MAX_RENEWALS {
            return false;
        }
        *self = Self { renewals: self.renewals + 1, ..Self::default() };
        true
    }

    fn evaluate_link(
        &mut self,
        link: &ReplicationLink<'_>,
        seen: &mut FirstSeen,
        now: Duration,
    ) -> Verdict {
        match link.state {
            LinkState::Unknown(_) => Verdict::Waiting(link.to_string()),
            LinkState::Measured(stream) => self.evaluate_stream(link, stream, now),
            LinkState::Unmetered(processes) => {
                let [one, other] =
                    processes.map(|process| *seen.entry(process.to_owned()).or_insert(now));
                if now >= one.max(other) + UNMETERED_WAIT {
                    return Verdict::CaughtUp;
                }
                let seconds = UNMETERED_WAIT.as_secs();
                Verdict::Waiting(format!(
                    "{link}, so it waits {seconds}s for replication to catch up"
                ))
            }
        }
    }

    fn evaluate_stream(
        &mut self,
        link: &ReplicationLink<'_>,
        stream: StreamProgress,
        now: Duration,
    ) -> Verdict {
        let key = (link.group, link.sender.to_owned(), link.peer.to_owned());
        let mark =
            self.marks.entry(key).or_insert(Mark { written: stream.written, unchanged: None });
        // After a crash the sender's counter can go back.
        if stream.copied >= mark.written.min(stream.written) {
            return Verdict::CaughtUp;
        }
        let state = (stream.copied, stream.is_sending);
        mark.unchanged = mark.unchanged.filter(|(before, _)| *before == state);
        let (_, since) = *mark.unchanged.get_or_insert((state, now));
        if !stream.is_sending && now >= since + STALL {
            Verdict::Stalled(link.to_string())
        } else if stream.is_sending && now >= since + BLOCKED {
            Verdict::Blocked { link: link.to_string(), sender: host(link.sender).to_owned() }
        } else {
            Verdict::Waiting(link.to_string())
        }
    }
}
