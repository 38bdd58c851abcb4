//! A snapshot that is being fetched.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{Effect, Fetched, source::Source};
use crate::{
    core::Outbox,
    groups::{Output, bonds::frames::Manifest, snapshots::header},
    ids::PeerId,
    limits,
    raft::LogIndex,
    support::{
        budget::{Budget, Reservation},
        meter::Meter,
        sorted::{SortedMap, SortedSet},
    },
    time::Instant,
};

const CHUNK: u64 = limits::SNAPSHOT_CHUNK as u64;
/// The default window in chunks, and the most chunks that wait for the host.
const WINDOW: u64 = (limits::FETCH_WINDOW / limits::SNAPSHOT_CHUNK) as u64;

/// Tracks which sources were used, and which sent corrupt data.
#[derive(Debug, Default)]
pub(super) struct Trust {
    /// Members that sent chunks.
    pub(super) used: BTreeSet<PeerId>,
    /// Members that sent wrong chunks.
    pub(super) bad: BTreeSet<PeerId>,
    /// True if one member is asked at a time, because one sent wrong bytes.
    pub(super) alone: bool,
    /// The single source to use while `alone` is set.
    pub(super) only: Option<PeerId>,
}

/// The progress of the snapshot being fetched. The chunk counters satisfy `kept <= delivered <=
/// next <= kept + window`.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) manifest: Manifest,
    chunks: u64,
    /// The first chunk that was never asked for.
    next: u64,
    /// Chunks that must be requested again.
    again: SortedSet<u64>,
    /// Chunks that arrived out of order.
    early: SortedMap<u64, Bytes>,
    /// The first chunk that was not handed to the host.
    delivered: u64,
    /// The first chunk that the host has not stored yet.
    kept: u64,
    /// The number of chunks that may be requested but not yet stored by the host (WIN-09).
    window: u64,
    /// Measures the rate at which the host stores chunks.
    meter: Meter,
    /// The part of the window beyond the default.
    reservation: Option<Reservation>,
    /// The chunk that was also requested from a second source, because it blocks progress.
    hedged: Option<u64>,
    /// The snapshot's header as received so far. When it is complete, `sessions` is taken from it.
    head: Vec<u8>,
    sessions: Bytes,
    pub(super) trust: Trust,
    /// True once the host was told to install the snapshot.
    pub(super) installing: bool,
}

impl Target {
    pub(super) fn new(manifest: Manifest) -> Self {
        Self {
            chunks: manifest.bytes.div_ceil(CHUNK),
            manifest,
            next: 0,
            again: SortedSet::new(),
            early: SortedMap::new(),
            delivered: 0,
            kept: 0,
            window: WINDOW,
            meter: Meter::default(),
            reservation: None,
            hedged: None,
            head: Vec::new(),
            sessions: Bytes::new(),
            trust: Trust::default(),
            installing: false,
        }
    }

    /// The last entry that the snapshot covers.
    pub(super) const fn last(&self) -> LogIndex {
        self.manifest.snapshot.last.index
    }

    /// GRP-42: returns `true` if the manifest describes the same snapshot: same cluster, index and
    /// bytes.
    pub(super) fn is(&self, manifest: &Manifest) -> bool {
        let Manifest { snapshot, bytes, digest, head, term: _ } = &self.manifest;
        *snapshot == manifest.snapshot
            && (bytes, digest, head) == (&manifest.bytes, &manifest.digest, &manifest.head)
    }

    pub(super) fn may_come_from(&self, peer: PeerId) -> bool {
        !self.trust.bad.contains(&peer) && (!self.trust.alone || self.trust.only == Some(peer))
    }

    /// Returns `true` if `source` offers this snapshot.
    pub(super) fn is_held_by(&self, source: &Source) -> bool {
        source.offer.as_ref().is_some_and(|offer| self.is(offer))
    }

    /// The next chunk to ask a member for.
    pub(super) fn next(&mut self, idle: bool) -> Option<u64> {
        if let Some(chunk) = self.again.pop_first() {
            return Some(chunk);
        }
        if self.next < self.chunks.min(self.kept + self.window) {
            self.next += 1;
            return Some(self.next - 1);
        }
        // One slow member must not hold up the others.
        let waited_for = self.delivered < self.next
            && self.is_wanted(self.delivered)
            && self.hedged != Some(self.delivered);
        if idle && waited_for {
            self.hedged = Some(self.delivered);
            return self.hedged;
        }
        None
    }

    /// Schedules chunks to be requested again, because their source was lost.
    pub(super) fn lose(&mut self, chunks: impl IntoIterator<Item = u64>) {
        for chunk in chunks {
            if self.is_wanted(chunk) {
                self.again.insert(chunk);
            }
        }
    }

    fn is_wanted(&self, chunk: u64) -> bool {
        chunk >= self.delivered && !self.early.contains_key(&chunk)
    }

    /// True if a chunk has its whole size, which is the same for all but the last.
    pub(super) fn is_whole(&self, chunk: u64, data: &Bytes) -> bool {
        data.len() as u64 == (self.manifest.bytes - chunk * CHUNK).min(CHUNK)
    }

    /// Accepts a received chunk, and passes all chunks that are now in order to the host.
    pub(super) fn take(&mut self, from: PeerId, chunk: u64, data: Bytes, out: &mut Outbox<Effect>) {
        if !self.is_wanted(chunk) {
            return;
        }
        self.trust.used.insert(from);
        self.again.remove(&chunk);
        self.early.insert(chunk, data);
        self.deliver(out);
    }

    /// Passes the next in-order chunks to the host, as far as it has room.
    fn deliver(&mut self, out: &mut Outbox<Effect>) {
        while self.delivered < self.kept + WINDOW
            && let Some(data) = self.early.remove(&self.delivered)
        {
            let missing = self.manifest.head as usize - self.head.len();
            self.head.extend_from_slice(&data[..missing.min(data.len())]);
            self.delivered += 1;
            out.push(Effect::Output(Output::FetchChunk(data)));
        }
    }

    /// Records that the host has stored one chunk.
    pub(super) fn keep(&mut self, out: &mut Outbox<Effect>) {
        self.kept = (self.kept + 1).min(self.delivered);
        self.deliver(out);
    }

    /// Resizes the window after the host stored a chunk, and returns its size in chunks.
    pub(super) fn tune(&mut self, rtt: Option<Duration>, budget: &Budget, now: Instant) -> usize {
        let needed = self.meter.window(CHUNK, rtt, now).min(limits::FETCH_ASKS_MAX as u64 * CHUNK);
        self.reservation = self.reservation.take().or_else(|| budget.reserve());
        if let Some(reservation) = &mut self.reservation {
            let growth = reservation.allowance(needed.saturating_sub(WINDOW * CHUNK), 0);
            self.window = WINDOW + growth / CHUNK;
            let unkept = self.window.max(self.next - self.kept).min(self.chunks - self.kept);
            reservation.set(unkept.saturating_sub(WINDOW) * CHUNK);
        }
        self.window as usize
    }

    /// True if the host has all chunks.
    pub(super) const fn is_complete(&self) -> bool {
        self.delivered == self.chunks
    }

    /// GRP-42: decodes the snapshot's header, and returns `true` if it matches the leader's
    /// manifest.
    pub(super) fn decode_header(&mut self) -> bool {
        let head = Bytes::from(core::mem::take(&mut self.head));
        let Some((snapshot, sessions)) = header::decode(&head) else { return false };
        self.sessions = sessions;
        snapshot == self.manifest.snapshot
    }

    pub(super) fn into_fetched(self) -> Fetched {
        Fetched { manifest: self.manifest, sessions: self.sessions }
    }
}
