//! Fetching a snapshot from the members that have it.
//!
//! ```text
//!            the leader names a              all chunks received,
//!   Idle ───────────────────────► Fetching ────────────────────────► Installing ───► Idle
//!    ▲   snapshot                    │  ▲    the header matches         │
//!    └── not needed, or no ──────────┘  └─────── corrupt: refetch ──────┘
//!        source has it                           from one source
//! ```
//!
//! The leader names the snapshot to fetch (GRP-42), and chunks come from every member that has the
//! same bytes. Each member responds in order, so responses are matched to requests by position.
//! Late responses are recognised by the request's attempt number (GRP-43).

mod source;
mod target;

use alloc::{borrow::ToOwned as _, boxed::Box, string::String, vec::Vec};

use bytes::Bytes;

use self::{
    source::Source,
    target::{Target, Trust},
};
use crate::{
    core::Outbox,
    groups::{
        InstallFault, Output,
        bonds::frames::{Frame, Manifest},
        context::Cx,
    },
    ids::PeerId,
    limits,
    raft::{Lineage, LogIndex, Position},
    support::sorted::{SortedMap, sort_by_key},
    time::{Backoff, Instant},
};

/// An effect of fetching or serving.
#[derive(Clone, Debug)]
pub(super) enum Effect {
    /// Send this frame to a connected member.
    Send(PeerId, Frame),
    /// Pass this output to the host.
    Output(Output),
    /// Close the snapshot channel to an unresponsive member.
    CloseChannel(PeerId),
    /// Disconnect a member that violated the protocol.
    Violation(PeerId),
    /// Report a member that was the only source of a corrupt snapshot.
    Faulty(PeerId),
}

/// A snapshot that has been fetched and installed.
#[derive(Debug)]
pub(in crate::groups) struct Fetched {
    /// The description of the snapshot, with the leader's term, which Raft needs.
    pub(in crate::groups) manifest: Manifest,
    /// The encoded sessions.
    pub(in crate::groups) sessions: Bytes,
}

/// MEM-21: the snapshots that fit in this member's memory. By default all do.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct SnapshotLimit {
    /// The last entry of the snapshot whose content the leader has announced, and whether that fits.
    pub(in crate::groups) announced: Option<(LogIndex, bool)>,
    /// The largest size of any other snapshot.
    pub(in crate::groups) unannounced_bytes: u64,
    /// The largest size of either kind.
    pub(in crate::groups) most_bytes: u64,
}

impl SnapshotLimit {
    pub(in crate::groups) fn admits(self, last: LogIndex, bytes: u64) -> bool {
        let announced = self.announced.filter(|(at, _)| *at == last);
        bytes <= self.most_bytes
            && announced.map_or(bytes <= self.unannounced_bytes, |(_, fits)| fits)
    }
}

impl Default for SnapshotLimit {
    fn default() -> Self {
        Self { announced: None, unannounced_bytes: u64::MAX, most_bytes: u64::MAX }
    }
}

/// The state of fetching at one member. See the module's documentation.
#[derive(Debug, Default)]
pub(in crate::groups) struct Fetch {
    /// The leader that names the snapshot, and the entry that the snapshot must cover.
    leader: Option<(PeerId, Position)>,
    target: Option<Target>,
    sources: SortedMap<PeerId, Source>,
    /// The number of the current attempt, which increases on every restart of the fetch.
    attempt: u64,
    /// The member that was last asked for its manifest; the search continues after it.
    asked_last: Option<PeerId>,
    /// The end of the backoff after the host failed to install a snapshot.
    backoff_until: Option<Instant>,
    /// The reason for the last failed installation, and the number of consecutive failures.
    refused: Option<(String, u32)>,
    pub(super) limit: SnapshotLimit,
    /// The last entry and the size of the snapshot that last exceeded the limit.
    pub(in crate::groups) oversized: Option<(LogIndex, u64)>,
}

impl Fetch {
    /// True while a snapshot is being fetched or installed.
    pub(super) const fn is_busy(&self) -> bool {
        self.target.is_some()
    }

    /// True from [`Output::Install`] to its answer: nothing may be applied meanwhile (GRP-47).
    pub(in crate::groups) fn is_installing(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.installing)
    }

    /// Returns why this member could not install the snapshot that it needs, if it failed.
    pub(in crate::groups) fn refused(&self) -> Option<&str> {
        self.refused.as_ref().map(|(why, _)| why.as_str())
    }

    /// Returns when the next source times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.target.as_ref()?;
        self.sources.values().filter_map(Source::deadline).min()
    }

    /// Clears all fetch state, because this member has left its cluster.
    pub(super) fn reset(&mut self, out: &mut Outbox<Effect>) {
        self.cancel(out);
        self.leader = None;
        self.backoff_until = None;
        self.refused = None;
        self.oversized = None;
        self.sources.values_mut().for_each(|source| source.offer = None);
    }

    /// Fetches a snapshot, because Raft needs compacted entries. Called again on every heartbeat of
    /// the leader. `peers` are the connected members of this cluster.
    pub(super) fn need(
        &mut self,
        from: PeerId,
        base: Position,
        peers: impl Iterator<Item = PeerId>,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        if self.is_installing() || self.backoff_until.is_some_and(|until| now < until) {
            return;
        }
        self.backoff_until = None;
        self.leader = Some((from, base));
        if self.target.as_ref().is_some_and(|target| target.last() < base.index) {
            self.cancel(out);
        }
        if self.all_sources_failed() {
            self.cancel(out);
            self.backoff_until = Some(now + limits::FETCH_SILENCE);
            return;
        }
        if self.holders() == 0 {
            self.source(from, now).ask_manifest(from, now, out);
        }
        self.search(peers, now, out);
        self.pump(now, out);
    }

    /// GRP-59: records that a snapshot is needed, but the state machine cannot be restored from
    /// one.
    pub(super) fn on_unsupported(&mut self, from: PeerId, base: Position) {
        self.leader = Some((from, base));
        self.note_refusal("its state machine does not support snapshots");
    }

    /// GRP-47: cancels the fetch if the entries up to `handed` have made it unnecessary.
    pub(super) fn passed(&mut self, handed: LogIndex, out: &mut Outbox<Effect>) {
        if self.leader.is_some_and(|(_, base)| base.index <= handed) {
            self.refused = None;
            self.oversized = None;
        }
        let is_passed = |target: &Target| !target.installing && target.last() <= handed;
        if self.target.as_ref().is_some_and(is_passed) {
            self.cancel(out);
        }
    }

    /// Restarts a source's timeout, because bytes arrived from it.
    pub(super) fn heard(&mut self, from: PeerId, now: Instant) {
        if let Some(source) = self.sources.get_mut(&from) {
            source.hear(now);
        }
    }

    /// Handles the manifest of the snapshot that a member offers.
    pub(super) fn on_manifest(
        &mut self,
        from: PeerId,
        manifest: Option<Manifest>,
        lineage: Lineage,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        let Some(source) = self.sources.get_mut(&from).filter(|source| source.asked_manifest)
        else {
            return out.push(Effect::Violation(from));
        };
        source.hear(now);
        source.asked_manifest = false;
        if manifest.as_ref().is_some_and(|manifest| !is_valid(manifest)) {
            return out.push(Effect::Violation(from));
        }
        source.offer = manifest.filter(|manifest| manifest.snapshot.lineage == lineage);
        if source.is_unused() {
            self.sources.remove(&from);
        } else {
            self.consider(from, out);
        }
        self.pump(now, out);
    }

    /// GRP-42: starts fetching the leader's snapshot, if no fetch is running or its snapshot has no
    /// source left.
    fn consider(&mut self, from: PeerId, out: &mut Outbox<Effect>) {
        let Some((leader, base)) = self.leader.filter(|_| !self.is_installing()) else { return };
        let offer = self.sources.get(&from).and_then(|source| source.offer.as_ref());
        let Some(offer) = offer.filter(|offer| offer.snapshot.last.index >= base.index) else {
            return;
        };
        if leader == from && self.backoff_until.is_none() && self.holders() == 0 {
            let offer = offer.clone();
            if self.limit.admits(offer.snapshot.last.index, offer.bytes) {
                self.begin(offer, out);
            } else {
                self.oversized = Some((offer.snapshot.last.index, offer.bytes));
                self.cancel(out);
            }
        }
    }

    /// Returns true if the snapshot that is being fetched no longer fits.
    pub(super) fn exceeds_limit(&self) -> bool {
        let target = self.target.as_ref().filter(|target| !target.installing);
        target.is_some_and(|target| !self.limit.admits(target.last(), target.manifest.bytes))
    }

    /// Gives up the snapshot, because it does not fit in memory.
    pub(super) fn on_oversized(&mut self, out: &mut Outbox<Effect>) {
        self.oversized = self.target.as_ref().map(|target| (target.last(), target.manifest.bytes));
        self.cancel(out);
    }

    /// Handles a received chunk, or `None` if the member no longer has it.
    pub(super) fn on_chunk(
        &mut self,
        from: PeerId,
        chunk: u64,
        data: Option<Bytes>,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        let asked = self.sources.get_mut(&from).and_then(|source| source.answer(now));
        match asked.filter(|asked| asked.chunk == chunk) {
            Some(asked) if asked.attempt == self.attempt => {
                self.take(from, chunk, data, now, out);
            }
            // GRP-43: an answer of an earlier attempt is late, but no violation.
            Some(_) => {}
            None => return out.push(Effect::Violation(from)),
        }
        self.pump(now, out);
    }

    fn take(
        &mut self,
        from: PeerId,
        chunk: u64,
        data: Option<Bytes>,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        let Some(target) = self.target.as_mut().filter(|target| !target.installing) else { return };
        match data {
            Some(data) if target.may_come_from(from) && target.is_whole(chunk, &data) => {
                target.take(from, chunk, data, out);
                self.check_end(now, out);
            }
            Some(_) => {
                target.lose([chunk]);
                if target.trust.bad.insert(from) {
                    out.push(Effect::Faulty(from));
                }
            }
            None => {
                target.lose([chunk]);
                if let Some(source) = self.sources.get_mut(&from) {
                    source.offer = None;
                }
            }
        }
    }

    /// WIN-09: resizes the fetch window for the source with the highest round-trip time, after the
    /// host has stored a chunk.
    pub(super) fn tune(&mut self, cx: &Cx<'_>) {
        let Some(target) = &mut self.target else { return };
        let rtt = self.sources.keys().filter_map(|peer| cx.env.paths.long_rtt(peer)).max();
        let window = target.tune(rtt, &cx.shared.resources.budget, cx.now());
        for source in self.sources.values_mut() {
            source.max_pending = window;
        }
    }

    /// Records that the host has stored one chunk.
    pub(super) fn kept(&mut self, now: Instant, out: &mut Outbox<Effect>) {
        if let Some(target) = &mut self.target {
            target.keep(out);
            if !target.installing {
                self.check_end(now, out);
            }
            self.pump(now, out);
        }
    }

    /// Drops a source whose bond or channel closed.
    pub(super) fn lost(&mut self, peer: PeerId, now: Instant, out: &mut Outbox<Effect>) {
        let Some(source) = self.sources.remove(&peer) else { return };
        if let Some(target) = &mut self.target {
            target.lose(source.chunks_of(self.attempt));
        }
        self.pump(now, out);
    }

    /// GRP-44: drops unresponsive sources. Their channels are closed, so that a late response
    /// cannot match a later request.
    pub(super) fn on_timeout(&mut self, now: Instant, out: &mut Outbox<Effect>) {
        let silent = |source: &Source| source.deadline().is_some_and(|at| at <= now);
        while let Some(peer) = self.sources.iter().find(|(_, s)| silent(s)).map(|(peer, _)| *peer) {
            out.push(Effect::CloseChannel(peer));
            self.lost(peer, now, out);
        }
    }

    /// Completes the fetch after the state machine was restored from the snapshot.
    pub(super) fn on_installed(&mut self, last: LogIndex) -> Option<Fetched> {
        self.refused = None;
        self.target
            .take_if(|target| target.installing && target.last() == last)
            .map(Target::into_fetched)
    }

    /// Handles a failed snapshot installation, which left the state machine unchanged.
    pub(super) fn on_install_failed(
        &mut self,
        last: LogIndex,
        why: &InstallFault,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        if !self.target.as_ref().is_some_and(|target| target.installing && target.last() == last) {
            return;
        }
        match why {
            InstallFault::Digest => {
                self.on_corrupt_data(now, out);
                self.pump(now, out);
            }
            InstallFault::Refused(what) => self.on_fetch_failed(what, now, out),
        }
    }

    /// Records that the host cannot store or install the snapshot. The cause may be fixed, so the
    /// fetch is retried with exponential backoff.
    pub(super) fn on_fetch_failed(&mut self, what: &str, now: Instant, out: &mut Outbox<Effect>) {
        let times = self.note_refusal(what);
        self.cancel(out);
        let backoff = Backoff { min: limits::FETCH_SILENCE, max: limits::FETCH_SILENCE * 32 };
        self.backoff_until = Some(now + backoff.delay(times));
    }

    // --- inside ----------------------------------------------------------------------------

    /// Records a failed installation, and returns the number of earlier failures.
    fn note_refusal(&mut self, what: &str) -> u32 {
        let (why, times) = self.refused.take().unwrap_or_default();
        if why != what {
            tracing::warn!(%what, "this member cannot catch up: it failed to install the snapshot that it needs");
        }
        self.refused = Some((what.to_owned(), times.saturating_add(1)));
        times
    }

    fn source(&mut self, peer: PeerId, now: Instant) -> &mut Source {
        self.sources.entry(peer).or_insert_with(|| Source::new(now))
    }

    fn begin(&mut self, manifest: Manifest, out: &mut Outbox<Effect>) {
        let (snapshot, bytes) = (Box::new(manifest.snapshot.clone()), manifest.bytes);
        out.push(Effect::Output(Output::FetchBegin { snapshot, bytes }));
        self.attempt += 1;
        self.target = Some(Target::new(manifest));
    }

    fn cancel(&mut self, out: &mut Outbox<Effect>) {
        if self.target.take().is_some() {
            self.attempt += 1;
            out.push(Effect::Output(Output::FetchCancel));
        }
    }

    /// Returns the number of members that have the snapshot being fetched.
    fn holders(&self) -> usize {
        let held = |target: &Target| self.sources.values().filter(|s| target.is_held_by(s)).count();
        self.target.as_ref().map_or(0, held)
    }

    /// GRP-45: returns `true` if every source sent corrupt data and no other member is being asked.
    /// The fetch then restarts after a delay.
    fn all_sources_failed(&self) -> bool {
        let Some(target) = &self.target else { return false };
        let is_bad = |(peer, source): (&PeerId, &Source)| {
            target.trust.bad.contains(peer) || !target.is_held_by(source) && !source.asked_manifest
        };
        self.holders() > 0 && self.sources.iter().all(is_bad)
    }

    /// Requests manifests from members whose snapshots are unknown, a few at a time in round-robin
    /// order.
    fn search(
        &mut self,
        peers: impl Iterator<Item = PeerId>,
        now: Instant,
        out: &mut Outbox<Effect>,
    ) {
        let asked = self.sources.values().filter(|source| source.asked_manifest).count();
        let room = limits::FETCH_SOURCES.saturating_sub(self.holders() + asked);
        let known = |source: &Source| {
            source.asked_manifest || self.target.as_ref().is_some_and(|t| t.is_held_by(source))
        };
        let mut unknown =
            peers.filter(|peer| !self.sources.get(peer).is_some_and(known)).collect::<Vec<_>>();
        sort_by_key(&mut unknown, |peer| (Some(*peer) <= self.asked_last, *peer));
        for peer in unknown.into_iter().take(room) {
            self.asked_last = Some(peer);
            self.source(peer, now).ask_manifest(peer, now, out);
        }
    }

    /// Requests chunks, each from the source with the fewest outstanding requests.
    fn pump(&mut self, now: Instant, out: &mut Outbox<Effect>) {
        self.choose();
        let Some(target) = self.target.as_mut().filter(|target| !target.installing) else { return };
        loop {
            let ready = |(peer, source): &(&PeerId, &mut Source)| {
                source.has_room() && target.is_held_by(source) && target.may_come_from(**peer)
            };
            let idle = self.sources.iter_mut().filter(ready);
            let Some((peer, source)) = idle.min_by_key(|(_, source)| source.load()) else { return };
            let Some(chunk) = target.next(source.load() == 0) else { return };
            source.ask(chunk, self.attempt, now);
            let digest = target.manifest.digest;
            let frame = Frame::FetchChunk { last: target.last(), digest, chunk };
            out.push(Effect::Send(*peer, frame));
        }
    }

    /// GRP-45: after corrupt data, picks a single source: the leader if it still has the snapshot,
    /// or else another member.
    fn choose(&mut self) {
        let Some(target) = self.target.as_mut().filter(|target| target.trust.alone) else { return };
        let good = |peer: &PeerId| {
            !target.trust.bad.contains(peer)
                && self.sources.get(peer).is_some_and(|source| target.is_held_by(source))
        };
        if !target.trust.only.as_ref().is_some_and(good) {
            let leader = self.leader.map(|(peer, _)| peer).filter(good);
            target.trust.only = leader.or_else(|| self.sources.keys().copied().find(good));
        }
    }

    /// Asks the host to verify and install the snapshot once all chunks have arrived.
    fn check_end(&mut self, now: Instant, out: &mut Outbox<Effect>) {
        let Some(target) = self.target.as_mut().filter(|target| target.is_complete()) else {
            return;
        };
        if !target.decode_header() {
            return self.on_corrupt_data(now, out);
        }
        target.installing = true;
        let Manifest { snapshot, head, bytes, digest, term: _ } = target.manifest.clone();
        let snapshot = Box::new(snapshot);
        out.push(Effect::Output(Output::Install { snapshot, head, bytes, digest }));
    }

    /// GRP-45: restarts the fetch after corrupt data, using one source at a time.
    fn on_corrupt_data(&mut self, now: Instant, out: &mut Outbox<Effect>) {
        let Some(Target { manifest, trust, .. }) = self.target.take() else { return };
        let Trust { used, mut bad, .. } = trust;
        if let (Some(culprit), 1) = (used.first(), used.len()) {
            bad.insert(*culprit);
            out.push(Effect::Faulty(*culprit));
        }
        self.begin(manifest, out);
        if let Some(target) = &mut self.target {
            (target.trust.bad, target.trust.alone) = (bad, true);
        }
        self.choose();
        if self.target.as_ref().is_some_and(|target| target.trust.only.is_none()) {
            // All members were tried.
            self.cancel(out);
            self.backoff_until = Some(now + limits::FETCH_SILENCE);
        }
    }
}

/// Returns `true` if the manifest is well formed.
fn is_valid(manifest: &Manifest) -> bool {
    let Manifest { term, snapshot, head, bytes, digest: _ } = manifest;
    snapshot.membership.is_valid()
        && (LogIndex(1)..).contains(&snapshot.last.index)
        && snapshot.last.term <= *term
        && *head as usize <= limits::SNAPSHOT_HEAD_BYTES
        && (1..=*bytes).contains(&u64::from(*head))
}

#[cfg(test)]
mod tests;
