//! The state of one member that a snapshot is fetched from.

use alloc::collections::VecDeque;

use super::Effect;
use crate::{
    core::Outbox,
    groups::bonds::frames::{Frame, Manifest},
    ids::PeerId,
    limits,
    time::Instant,
};

/// An outstanding request for a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingChunk {
    /// The fetch attempt that the request belongs to.
    pub(super) attempt: u64,
    pub(super) chunk: u64,
}

/// A member that a snapshot is fetched from, until its channel closes.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// The snapshot that the member offers.
    pub(super) offer: Option<Manifest>,
    pub(super) asked_manifest: bool,
    /// The number of chunks that may be requested from the member at once.
    pub(super) max_pending: usize,
    /// The outstanding chunk requests, in the order of their responses.
    asked: VecDeque<PendingChunk>,
    /// When the member last responded, or was sent a request while idle.
    heard: Instant,
}

impl Source {
    pub(super) fn new(now: Instant) -> Self {
        Self { max_pending: limits::FETCH_ASKS, heard: now, ..Self::default() }
    }

    /// Returns when the member times out, if it has outstanding requests.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.has_pending().then(|| self.heard + limits::FETCH_SILENCE)
    }

    fn has_pending(&self) -> bool {
        self.asked_manifest || !self.asked.is_empty()
    }

    pub(super) const fn hear(&mut self, now: Instant) {
        self.heard = now;
    }

    pub(super) fn ask_manifest(&mut self, me: PeerId, now: Instant, out: &mut Outbox<Effect>) {
        if self.asked_manifest {
            return;
        }
        if !self.has_pending() {
            self.heard = now;
        }
        self.asked_manifest = true;
        out.push(Effect::Send(me, Frame::FetchManifest));
    }

    /// True if the member may be asked for one more chunk.
    pub(super) fn has_room(&self) -> bool {
        self.asked.len() < self.max_pending
    }

    /// Returns the number of outstanding chunk requests.
    pub(super) fn load(&self) -> usize {
        self.asked.len()
    }

    pub(super) fn ask(&mut self, chunk: u64, attempt: u64, now: Instant) {
        if !self.has_pending() {
            self.heard = now;
        }
        self.asked.push_back(PendingChunk { attempt, chunk });
    }

    /// Records a response, and returns the request that it answers.
    pub(super) fn answer(&mut self, now: Instant) -> Option<PendingChunk> {
        self.heard = now;
        self.asked.pop_front()
    }

    /// Returns the chunks of this attempt that are still outstanding.
    pub(super) fn chunks_of(&self, attempt: u64) -> impl Iterator<Item = u64> + '_ {
        self.asked.iter().filter(move |asked| asked.attempt == attempt).map(|asked| asked.chunk)
    }

    /// Returns `true` if the member offers no snapshot and has no outstanding requests.
    pub(super) fn is_unused(&self) -> bool {
        self.offer.is_none() && !self.has_pending()
    }
}
