//! A catch-up that outlives its channel and, through checkpoints, its process (EVT-19).

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::{
    delta::{Checkpoint, Encoder, Fact},
    events::CatchUp,
    state::Parts,
    transfer::Transfer,
    vector::{Dot, Vector},
};
use crate::{
    ids::PeerId,
    limits,
    time::{Backoff, Instant},
};

/// The received parts of a catch-up. They are not shown, because their causes may be missing.
#[derive(Debug)]
pub(super) struct Staged {
    pub(super) transfer: Transfer,
    /// All that the senders of the parts had seen. Only a member that has it too can send the rest.
    needed: Vector,
    source: Source,
    /// How often a source has stalled and was replaced.
    stalls: u32,
    saved: Option<Saved>,
    /// The checkpoint that is being written.
    saving: Option<Parts>,
    next_checkpoint: Instant,
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Peer(PeerId),
    PausedSince(Instant),
}

/// What the log has, or will have when the current checkpoint is written.
#[derive(Debug)]
struct Saved {
    /// The log's generation. A snapshot drops all checkpoints.
    generation: u64,
    seen: Vector,
    needed: Vector,
}

impl Staged {
    /// Starts a paused catch-up. A short one ends before its first checkpoint.
    pub(super) fn new(transfer: Transfer, now: Instant) -> Self {
        Self {
            transfer,
            needed: Vector::default(),
            source: Source::PausedSince(now),
            stalls: 0,
            saved: None,
            saving: None,
            next_checkpoint: now + limits::EVENTUAL_CHECKPOINT,
        }
    }

    /// Continues a catch-up whose checkpoints are in this generation of the log.
    pub(super) fn loaded(transfer: Transfer, needed: Vector, generation: u64) -> Self {
        let seen = transfer.state.content().seen().clone();
        let saved = Some(Saved { generation, seen, needed: needed.clone() });
        Self { needed, saved, ..Self::new(transfer, Instant::ZERO) }
    }

    pub(super) const fn seen(&self) -> &Vector {
        self.transfer.state.content().seen()
    }

    /// Returns the record after which a start ignores the checkpoints, if there are any.
    pub(super) fn cancellation(&self) -> Option<Bytes> {
        self.saved.as_ref().map(|_| header(Checkpoint::Begin, [].into_iter()).into())
    }

    pub(super) const fn source(&self) -> Option<PeerId> {
        if let Source::Peer(peer) = self.source { Some(peer) } else { None }
    }

    pub(super) const fn paused_since(&self) -> Option<Instant> {
        if let Source::PausedSince(since) = self.source { Some(since) } else { None }
    }

    /// Returns true if a member that `has` these writes can send the rest.
    pub(super) fn can_resume(&self, has: &Vector, shown: &Vector) -> bool {
        self.needed.iter().all(|dot| has.contains(dot) || shown.contains(dot))
    }

    /// Returns until when a channel of this age is not pulled from if it cannot resume: its answer
    /// may replace all progress, and one that can may be about to connect.
    pub(super) fn reserved_until(&self, opened: Instant) -> Instant {
        match self.source {
            Source::Peer(_) => Instant::ZERO,
            Source::PausedSince(since) => since.max(opened) + self.patience(),
        }
    }

    /// Returns how long the source may send nothing. It grows, because on a congested link every
    /// source stalls.
    pub(super) fn patience(&self) -> Duration {
        let min = limits::EVENTUAL_PULL_STALL * 5;
        Backoff { min, max: min * 16 }.delay(self.stalls)
    }

    /// Makes `peer` the source, and returns the one that it replaces.
    pub(super) const fn assign(&mut self, peer: PeerId) -> Option<PeerId> {
        let stalled = self.source();
        self.stalls = self.stalls.saturating_add(stalled.is_some() as u32);
        self.source = Source::Peer(peer);
        stalled
    }

    /// Records that the source, which `has` these writes, begins to send.
    pub(super) fn begin(&mut self, has: &Vector) {
        has.iter().for_each(|dot| self.needed.raise(dot));
        self.transfer.redundant = 0;
    }

    pub(super) fn pause(&mut self, peer: PeerId, now: Instant) {
        if self.source() == Some(peer) {
            (self.source, self.next_checkpoint) = (Source::PausedSince(now), now);
        }
    }

    pub(super) fn progress(&self, shown: &Vector) -> CatchUp {
        let (received, missing) = (self.seen().ahead_of(shown), self.needed.ahead_of(self.seen()));
        CatchUp { received, total: received.saturating_add(missing), source: self.source() }
    }

    /// Returns the next record of a checkpoint, if one is being written, is due or is `forced`. The
    /// log, which is in this `generation`, has all that is `shown`.
    pub(super) fn next_record(
        &mut self,
        shown: &Vector,
        generation: u64,
        forced: bool,
        now: Instant,
    ) -> Option<Bytes> {
        if self.saved.take_if(|saved| saved.generation != generation).is_some() {
            (self.saving, self.next_checkpoint) = (None, now);
        }
        if let Some(parts) = self.saving.as_mut().and_then(Parts::next) {
            return Some(Checkpoint::Entries.mark(&parts).into());
        }
        self.saving = None;
        // A paused catch-up gets no further step, so all of it is saved.
        let due = forced || self.source().is_none() || self.next_checkpoint <= now;
        if !due {
            return None;
        }
        let mut known = self.saved.as_ref().map(|saved| saved.seen.clone()).unwrap_or_default();
        if self.seen().above(&known).all(|dot| shown.contains(dot)) {
            return None;
        }
        shown.iter().for_each(|dot| known.raise(dot));
        // Removals of known entries are left out: the rest of the catch-up lists them again.
        self.saving = Some(self.transfer.state.additions_since(known));
        self.next_checkpoint = now + limits::EVENTUAL_CHECKPOINT / 4;
        let saved = Saved { generation, seen: self.seen().clone(), needed: self.needed.clone() };
        Some(match self.saved.replace(saved) {
            Some(before) => header(Checkpoint::Needs, self.needed.above(&before.needed)).into(),
            None => {
                let needs = header(Checkpoint::Needs, self.needed.iter());
                [header(Checkpoint::Begin, [].into_iter()), needs].concat().into()
            }
        })
    }
}

/// Encodes the rows of a vector as parts of a checkpoint.
fn header(kind: Checkpoint, rows: impl Iterator<Item = Dot>) -> Vec<u8> {
    let mut encoder = Encoder::default();
    rows.for_each(|top| encoder.push(Fact::dead(top)));
    encoder.end_part(true);
    kind.mark(&encoder.into_bytes())
}
