//! Decides when a store may do background work beside its log (STORE-88).

use std::time::Duration;

use mosaik_proto::time::Instant;

/// The pause after a step, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 7;
/// The longest pause, so that one slow step does not stop the work.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// How long after a write the log counts as busy.
const BUSY: Duration = Duration::from_millis(50);
/// The bytes of work that are done for each byte of the log, without a pause if need be. Pauses
/// therefore let the log grow by about a third of a snapshot while that is written.
const WORK_PER_LOG_BYTE: u64 = 3;
/// The most work that remains due from earlier syncs. If a snapshot's writer was slow for a while,
/// one write would otherwise wait for all that it has missed.
const MAX_CARRIED_BYTES: u64 = 4 * 1024 * 1024;

/// Leaves most of the disk's time to a busy log, unless the work would fall behind it.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// The end of the current pause.
    resumes: Option<Instant>,
    busy_until: Instant,
    /// The bytes of work that the log's growth has made due.
    owed: u64,
}

impl Pacer {
    /// Records the writes that one sync covers.
    pub(super) fn on_logged(&mut self, bytes: u64, now: Instant) {
        self.busy_until = now + BUSY;
        self.owed = self.owed.min(MAX_CARRIED_BYTES) + bytes * WORK_PER_LOG_BYTE;
    }

    pub(super) fn on_step(&mut self, bytes: u64, started: Instant, now: Instant) {
        self.owed = self.owed.saturating_sub(bytes);
        let pause = (now.since(started) * PAUSE_FACTOR).min(MAX_PAUSE);
        self.resumes = (started < self.busy_until).then(|| now + pause);
    }

    /// Records that no work is waiting.
    pub(super) const fn on_idle(&mut self) {
        self.owed = 0;
    }

    /// Returns true if a step of `bytes` has to precede the next write.
    pub(super) const fn is_behind(&self, bytes: u64) -> bool {
        self.owed >= bytes
    }

    /// Ends the pause if its time has passed, and returns whether it lasts.
    pub(super) fn is_paused(&mut self, now: Instant) -> bool {
        self.resumes.take_if(|resumes| *resumes <= now);
        self.resumes.is_some()
    }

    /// Returns the end of the pause.
    pub(super) const fn resumes(&self) -> Option<Instant> {
        self.resumes
    }
}
