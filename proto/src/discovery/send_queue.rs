//! The per-connection send queue of discovery, with its flow control and rate limits.

use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};

use bytes::Bytes;

use super::{
    Catalog, EndpointAddr, PeerEntryVersion,
    frames::{self, ItemHash, Range},
};
use crate::{
    ids::PeerId,
    limits,
    support::{paths::LinkRole, sorted::SortedMap},
    time::{Instant, Now},
    wire::{self, HEADER_LEN},
};

/// Discovery's send queue for one connection.
///
/// Items are queued as peer ids and read from the catalog when sent, so repeated updates coalesce
/// (DISC-20). Frames are sent while less than half of [`limits::CHANNEL_DEBT`] is unsent. The order
/// is: requested items, announcements, control frames, pushed items, alarms, suspicions.
#[derive(Debug)]
pub(super) struct SendQueue {
    pub(super) peer: PeerId,
    /// True once this node has asked to close the connection. Nothing more is read or sent.
    pub(super) closed: bool,
    pub(super) gossip: Gossip,
    pub(super) role: LinkRole,
    /// True while the transport reports that the peer does not answer.
    pub(super) silent: bool,
    /// True if the peer was marked down until it connected, and has not synced since.
    pub(super) revived: bool,
    /// True from a digest in either direction until the end of its round.
    pub(super) comparing: bool,
    /// True once the peer has ended a sync round that this node started.
    pub(super) served: bool,
    /// True if our wall clock time is due to be sent.
    pub(super) clock: bool,
    /// The zone-only advertisement that is due to be sent.
    pub(super) hidden: Option<Bytes>,
    /// The peers whose items must be sent before the frames in `marks`.
    promised: BTreeSet<PeerId>,
    marks: VecDeque<SyncFrame>,
    /// The peers with an update to gossip.
    dirty: BTreeSet<PeerId>,
    /// The peers whose items are to be announced, and whether their batch is due.
    announcements: BTreeSet<PeerId>,
    announce_now: bool,
    alarms: SortedMap<PeerId, PeerEntryVersion>,
    suspects: SortedMap<PeerId, PeerEntryVersion>,
    unsent: u64,
    /// The remaining budget of catalog records that the peer's syncs may scan; see
    /// [`limits::SYNC_WALK`].
    walk: u64,
    walk_at: Instant,
    /// The remaining budget of updates that the peer may send; see [`limits::NEWS_PER_SECOND`].
    news: u64,
    news_at: Instant,
}

/// Whether and how a connection carries the items of other nodes (DISC-25).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gossip {
    /// One end cannot pull or is a monitoring client, so every item is pushed.
    Flood,
    /// No end has started a sync round. Items are pushed only in a full mesh.
    Idle,
    /// A join was redirected, so the connection carries no gossip.
    Redirected,
    /// A sync round has been started. Items are pushed in a small network, and otherwise announced.
    Active,
}

/// A sync control frame, which is sent only after the items queued for the sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SyncFrame {
    /// Sends the fingerprint of our catalog.
    Probe(u64),
    /// Requests the peer's version list, because the fingerprints differ.
    List(u64),
    /// Sends our version list, starting after the id `after`.
    Have { nonce: u64, after: Option<PeerId> },
    /// Requests the items that we lack from the peer's list.
    Need { nonce: u64, last: bool, peers: Vec<PeerId> },
    /// Signals that all requested items were sent.
    Done(u64),
    /// Confirms that all received items were merged.
    Synced(u64),
    /// Sends the sums of our items' hashes.
    Digest { nonce: u64, sums: Vec<u64> },
    /// Names the buckets of a digest that differ, after their items were announced.
    Diff { nonce: u64, differs: Vec<bool> },
    /// Requests announced items.
    Pull(Vec<ItemHash>),
    /// Signals that the items of a pull request were sent.
    Pulled,
    /// Names the peers that a new node should sync with.
    Redirect { nonce: u64, contacts: Vec<EndpointAddr> },
}

/// An encoded frame: its kind and its payload.
pub(super) type EncodedFrame = (u8, Bytes);

impl SendQueue {
    pub(super) const fn new(peer: PeerId, now: Instant) -> Self {
        Self {
            peer,
            closed: false,
            gossip: Gossip::Flood,
            role: LinkRole::Default,
            silent: false,
            revived: false,
            comparing: false,
            served: false,
            clock: false,
            hidden: None,
            promised: BTreeSet::new(),
            marks: VecDeque::new(),
            dirty: BTreeSet::new(),
            announcements: BTreeSet::new(),
            announce_now: false,
            alarms: SortedMap::new(),
            suspects: SortedMap::new(),
            unsent: 0,
            walk: limits::SYNC_WALK,
            walk_at: now,
            news: limits::NEWS_AT_ONCE,
            news_at: now,
        }
    }

    /// Reuses the queue for a new connection to the same peer. Gossip is kept, and sync state is
    /// dropped.
    pub(super) fn renewed(mut self) -> Self {
        self.dirty.append(&mut self.promised);
        self.marks.clear();
        self.hidden = None;
        self.unsent = 0;
        self.announcements.clear();
        self.alarms.clear();
        self.role = LinkRole::Default;
        (self.closed, self.silent, self.served) = (false, false, false);
        self
    }

    /// Returns true if the connection carries gossip, in a network that is `large` or not.
    pub(super) const fn gossips(&self, large: bool) -> bool {
        match self.gossip {
            Gossip::Flood | Gossip::Active => true,
            Gossip::Idle => !large,
            Gossip::Redirected => false,
        }
    }

    /// Queues the hash of a peer's item for the next batch, or ahead of the next control frame.
    pub(super) fn announce(&mut self, peer: PeerId) {
        self.announcements.insert(peer);
    }

    pub(super) fn cancel_announcement(&mut self, peer: &PeerId) {
        self.announcements.remove(peer);
    }

    /// Lets the queued announcements be sent. Returns true if there are any.
    pub(super) fn release_announcements(&mut self) -> bool {
        self.announce_now = !self.announcements.is_empty();
        self.announce_now
    }

    /// Queues an alarm, or a suspicion if the peer does not understand alarms.
    pub(super) fn alarm(&mut self, peer: PeerId, version: PeerEntryVersion) {
        let queue =
            if self.gossip == Gossip::Flood { &mut self.suspects } else { &mut self.alarms };
        queue.insert(peer, version);
    }

    /// Queues a peer's record or tombstone to be sent unasked.
    pub(super) fn push(&mut self, peer: PeerId) {
        self.dirty.insert(peer);
    }

    /// Drops the queued gossip about a peer, because the other side already has that version.
    pub(super) fn cancel_gossip(&mut self, peer: &PeerId) {
        self.dirty.remove(peer);
        self.announcements.remove(peer);
    }

    /// Queues an item that must be sent as part of a sync.
    pub(super) fn promise(&mut self, peer: PeerId) {
        self.promised.insert(peer);
    }

    /// Queues a report that `peer` is suspected to have failed.
    pub(super) fn suspect(&mut self, peer: PeerId, version: PeerEntryVersion) {
        self.suspects.insert(peer, version);
    }

    /// Queues a sync control frame. Returns false, without queueing it, if too many are waiting.
    pub(super) fn mark(&mut self, mark: SyncFrame) -> bool {
        let room = self.marks.len() < limits::SYNC_MARKS;
        if room {
            self.marks.push_back(mark);
        }
        room
    }

    /// Queues the frame that opens a sync round. There is only one round at a time.
    pub(super) fn begin(&mut self, frame: SyncFrame) {
        self.comparing |= matches!(frame, SyncFrame::Digest { .. });
        self.marks.push_back(frame);
    }

    /// Drops everything that has not been sent yet.
    pub(super) fn clear(&mut self) {
        self.promised.clear();
        self.marks.clear();
        self.dirty.clear();
        self.announcements.clear();
        self.alarms.clear();
        self.suspects.clear();
    }

    /// Adds a written frame to the count of unsent bytes.
    pub(super) const fn sent(&mut self, payload: &Bytes) {
        self.unsent += (payload.len() + HEADER_LEN) as u64;
    }

    /// Subtracts bytes that the transport accepted. Saturates, because the count includes frames of
    /// the links core.
    pub(super) fn drained(&mut self, bytes: u32) {
        self.unsent = self.unsent.saturating_sub(u64::from(bytes));
    }

    /// Charges a scan of `records` catalog records to the peer's budget. Returns false if that is
    /// exceeded.
    pub(super) fn charge(&mut self, now: Instant, records: u64) -> bool {
        let elapsed = u64::try_from(now.since(self.walk_at).as_millis()).unwrap_or(u64::MAX);
        if elapsed > 0 {
            let more = (limits::SYNC_WALK / 1000).saturating_mul(elapsed);
            self.walk = self.walk.saturating_add(more).min(limits::SYNC_WALK);
            self.walk_at = now;
        }
        let allowed = self.walk >= records;
        self.walk = self.walk.saturating_sub(records);
        allowed
    }

    /// Charges one update to the peer's budget. Returns false if it exceeds
    /// [`limits::NEWS_PER_SECOND`].
    pub(super) fn take_gossip_token(&mut self, now: Instant) -> bool {
        let elapsed = u64::try_from(now.since(self.news_at).as_millis()).unwrap_or(u64::MAX);
        let more = limits::NEWS_PER_SECOND.saturating_mul(elapsed) / 1000;
        if more > 0 {
            self.news = self.news.saturating_add(more).min(limits::NEWS_AT_ONCE);
            self.news_at = now;
        }
        let allowed = self.news > 0;
        self.news = self.news.saturating_sub(1);
        allowed
    }

    /// Returns the next frame, if there is one and the connection has room. `now` is local time,
    /// and `dated` is corrected to the common time.
    pub(super) fn next(
        &mut self,
        catalog: &Catalog,
        (now, dated): (Now, Now),
    ) -> Option<EncodedFrame> {
        if self.closed || self.unsent >= limits::CHANNEL_DEBT / 2 {
            return None;
        }
        if let Some(guest) = catalog.local().filter(|ours| ours.is_guest()) {
            // INS-04: a monitoring client must not affect peer discovery or the common time.
            let ours = |peer: &PeerId| *peer == guest.id();
            self.promised.retain(ours);
            self.dirty.retain(ours);
            self.suspects.clear();
            self.clock = false;
        }
        let clock = core::mem::take(&mut self.clock);
        let clock = clock.then(|| (frames::CLOCK, wire::encode(&now.wall)));
        let hidden = || self.hidden.take().map(|hidden| (frames::HIDDEN, hidden));
        let encode_next = clock.or_else(hidden).or_else(|| self.encode_next(catalog, dated))?;
        self.sent(&encode_next.1);
        Some(encode_next)
    }

    fn encode_next(&mut self, catalog: &Catalog, now: Now) -> Option<EncodedFrame> {
        if let Some(items) = batch(catalog, &mut self.promised, &mut self.dirty) {
            return Some((frames::ITEMS, items));
        }
        if let Some(hashes) = self.encode_announcements(catalog) {
            return Some((frames::ANNOUNCE, hashes));
        }
        if let Some(mark) = self.marks.pop_front() {
            return Some(self.encode_sync_frame(mark, catalog, now));
        }
        if let Some(items) = batch(catalog, &mut self.dirty, &mut BTreeSet::new()) {
            return Some((frames::ITEMS, items));
        }
        if let Some(alarm) = self.alarms.pop_first() {
            return Some((frames::ALARM, wire::encode(&alarm)));
        }
        Some((frames::SUSPECT, wire::encode(&self.suspects.pop_first()?)))
    }

    fn encode_announcements(&mut self, catalog: &Catalog) -> Option<Bytes> {
        if !self.announce_now && self.marks.is_empty() {
            return None;
        }
        let peers = core::iter::from_fn(|| self.announcements.pop_first());
        let hashes = peers.filter_map(|peer| catalog.offer(&peer)).take(limits::SYNC_BATCH / 8);
        let payload = frames::hashes((), hashes);
        self.announce_now &= !self.announcements.is_empty();
        (!payload.is_empty()).then_some(payload)
    }

    fn encode_sync_frame(&mut self, mark: SyncFrame, catalog: &Catalog, now: Now) -> EncodedFrame {
        match mark {
            SyncFrame::Probe(nonce) => {
                (frames::PROBE, wire::encode(&(nonce, catalog.fingerprint())))
            }
            SyncFrame::List(nonce) => (frames::LIST, wire::encode(&nonce)),
            SyncFrame::Have { nonce, after } => {
                let (payload, upto) = have(catalog, now, nonce, after);
                if upto.is_some() {
                    self.marks.push_front(SyncFrame::Have { nonce, after: upto });
                }
                (frames::HAVE, payload)
            }
            SyncFrame::Need { nonce, last, peers } => {
                (frames::NEED, frames::list((nonce, last), peers))
            }
            SyncFrame::Done(nonce) => (frames::DONE, wire::encode(&nonce)),
            SyncFrame::Synced(nonce) => (frames::SYNCED, wire::encode(&nonce)),
            SyncFrame::Digest { nonce, sums } => (frames::DIGEST, frames::hashes(nonce, sums)),
            SyncFrame::Diff { nonce, differs } => (frames::DIFF, frames::list(nonce, differs)),
            SyncFrame::Pull(hashes) => (frames::PULL, frames::hashes((), hashes)),
            SyncFrame::Pulled => (frames::PULLED, Bytes::new()),
            SyncFrame::Redirect { nonce, contacts } => {
                (frames::REDIRECT, frames::list(nonce, contacts))
            }
        }
    }
}

/// Encodes one frame of items for the peers in `from`, removing them from both `from` and `also`.
fn batch(
    catalog: &Catalog,
    from: &mut BTreeSet<PeerId>,
    also: &mut BTreeSet<PeerId>,
) -> Option<Bytes> {
    let mut payload = Vec::new();
    while payload.len() < limits::SYNC_BATCH {
        let Some(peer) = from.pop_first() else { break };
        also.remove(&peer);
        if let Some(item) = catalog.item(&peer) {
            wire::encode_into(&item, &mut payload);
        }
    }
    debug_assert!(payload.len() <= limits::SYNC_FRAME_BYTES as usize);
    (!payload.is_empty()).then(|| payload.into())
}

/// Encodes one `Have` frame for the peers after `after`. Also returns where the next frame starts,
/// if one is needed.
fn have(catalog: &Catalog, now: Now, nonce: u64, after: Option<PeerId>) -> (Bytes, Option<PeerId>) {
    let mut list = Vec::with_capacity(1024);
    let mut peers = catalog.range(after, None).peekable();
    let mut end = None;
    while list.len() < limits::SYNC_BATCH {
        let Some(peer) = peers.next() else { break };
        end = Some(peer);
        if let Some((version, listed)) = catalog.listed(now, &peer) {
            wire::encode_into(&(peer, version, listed), &mut list);
        }
    }
    let upto = if peers.peek().is_some() { end } else { None };
    let mut payload = Vec::with_capacity(80 + list.len());
    wire::encode_into(&Range { nonce, after, upto, last: upto.is_none() }, &mut payload);
    payload.extend_from_slice(&list);
    (payload.into(), upto)
}
