//! Which controllers have nothing to do until something they look at changes: a note that saves work,
//! and no part of the state.

use crate::object::Kind;

/// How many controllers there are.
pub(super) const CONTROLLERS_COUNT: usize = 14;

/// What changed when, and who was idle when, both as revisions of the world.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Idleness {
    changed: [u64; Kind::ALL.len()],
    idle: [Option<u64>; CONTROLLERS_COUNT],
    /// When all pods were last seen ready or ended, and none leaving.
    pods_rest: Option<u64>,
    /// When no pod was due for its next stage, and when the first one will be, on the virtual clock.
    pods_wait: Option<(u64, u64)>,
    /// Since when nothing has changed but who holds a lock, on the virtual clock.
    quiet_since_ms: Option<u64>,
}

/// After so long without a change nothing comes of itself any more but what has its own hour: no pod takes as long to its
/// next stage, and no database to see who runs.
const QUIET_MS: u64 = 120_000;

impl Idleness {
    /// An object of a kind has changed.
    pub(super) fn note_change(&mut self, kind: Kind, revision: u64) {
        self.changed[kind as usize] = revision;
        if kind != Kind::Lease {
            self.quiet_since_ms = None;
        }
    }

    /// A warning was given, or something is in trouble: the world is not quiet, though no object changes.
    pub(super) fn note_unrest(&mut self) {
        self.quiet_since_ms = None;
    }

    /// A moment passes.
    pub(super) fn note_time(&mut self, now_ms: u64) {
        self.quiet_since_ms.get_or_insert(now_ms);
    }

    /// Whether nothing has changed for so long that nothing will.
    pub(super) fn is_quiet(&self, now_ms: u64) -> bool {
        self.quiet_since_ms.is_some_and(|since| now_ms >= since + QUIET_MS)
    }

    /// A controller had nothing to do.
    pub(super) fn note_idle(&mut self, number: usize, revision: u64) {
        self.idle[number] = Some(revision);
    }

    /// No pod has a next stage.
    pub(super) fn note_pods_rest(&mut self, revision: u64) {
        self.pods_rest = Some(revision);
    }

    /// Whether no pod had a next stage, and none has changed since.
    pub(super) fn do_pods_rest(&self) -> bool {
        self.pods_rest.is_some_and(|since| self.last_change(&[Kind::Pod]) <= since)
    }

    /// No pod is due for its next stage before this time.
    pub(super) fn note_pods_wait(&mut self, revision: u64, until_ms: u64) {
        self.pods_wait = Some((revision, until_ms));
    }

    /// Whether no pod is due for its next stage yet, and none has changed.
    pub(super) fn do_pods_wait(&self, now_ms: u64) -> bool {
        let holds =
            |(since, until_ms)| now_ms < until_ms && self.last_change(&[Kind::Pod]) <= since;
        self.pods_wait.is_some_and(holds)
    }

    /// A pod has entered another stage, which its status may not show.
    pub(super) fn note_stage(&mut self) {
        self.pods_wait = None;
    }

    /// Everyone has to look again.
    pub(super) fn wake_all(&mut self) {
        self.pods_wait = None;
        self.idle = Default::default();
        self.quiet_since_ms = None;
    }

    /// The revision at which an object of one of these kinds has changed last.
    pub(super) fn last_change(&self, kinds: &[Kind]) -> u64 {
        kinds.iter().map(|kind| self.changed[*kind as usize]).max().unwrap_or(0)
    }

    /// Whether a controller had nothing to do, and nothing it looks at has changed since.
    pub(super) fn is_idle(&self, number: usize, reads: &[Kind]) -> bool {
        self.idle[number].is_some_and(|since| self.last_change(reads) <= since)
    }
}

impl PartialEq for Idleness {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
