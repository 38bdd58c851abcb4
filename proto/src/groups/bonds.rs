//! Bonds, the authenticated channels between group members: handshake, announcements and requests.
//!
//! [`Bonds`] holds the peers and the [`Bond`] with each, and alone opens or closes one. Each other
//! part owns one concern, keeps its state private, and gets what it needs as arguments:
//!
//! | part | state |
//! |---|---|
//! | [`Identity`] | the ids under which records and tombstones name the group |
//! | [`Admission`] | the predicate and the ticket validators |
//! | [`Types`] | this member's schema, and the layouts of its commands |
//! | [`AwaitedPeers`] | the members without a bond that may have the group's data |
//! | [`StoredPeers`] | the peers without a bond, present or departed, that have a store of the group |
//! | [`ZoneAccess`] | whether peers may hide the group from this node |
//! | [`Liveness`] | how long each probed writer has been silent |
//!
//! A bond passes through [`Bonds::consider`] or [`Bonds::on_opened`], then [`Bonds::mark_up`], and
//! finally [`Bonds::end`]. The parts learn of it there, and the group through a [`BondEvent`].

mod admission;
mod awaited;
mod bond;
mod deleted;
pub(super) mod frames;
pub(super) mod health;
mod identity;
mod invariants;
pub(crate) mod key;
mod liveness;
mod peers;
mod proof;
mod request_channels;
mod retry;
pub(super) mod schemas;
mod stored;
mod zone;

use alloc::{
    collections::{BTreeSet, VecDeque},
    string::String,
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;

use self::{
    admission::Admission,
    awaited::AwaitedPeers,
    bond::{Bond, Channel, ChannelKey, Phase},
    frames::{Announcement, Class, Decoded, Frame, Open, Signal},
    identity::Identity,
    key::{End, Prover},
    liveness::Liveness,
    proof::{seal_for, verify},
    retry::Retry,
    schemas::Types,
    stored::StoredPeers,
    zone::ZoneAccess,
};
use super::{
    Counter, GroupConfig, StorageOutput,
    context::{Cx, Timer},
};
use crate::{
    authorization::Stage,
    discovery::PeerEntry,
    ids::{ChannelId, GroupId, PeerId},
    limits,
    schema::layout::history::LayoutHistory,
    support::{refusals::By, sorted::SortedMap},
    time::Instant,
    wire::{self, CloseCode, FrameReader},
};

/// An event on one of a group's bonds. The group drains these after every call, so [`Bonds::get`]
/// still returns the announcement that was current when a frame was sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BondEvent {
    /// The handshake with a member completed, and its announcement is available.
    Up(PeerId),
    /// A member's announcement changed.
    Changed(PeerId),
    /// A bond closed. Frames in flight to the member may be lost.
    Down(PeerId),
    /// A member sent a frame.
    Frame { peer: PeerId, frame: Frame },
    /// Part of a frame arrived, which shows that the member is alive during a long transfer.
    Progress { peer: PeerId, class: Class },
    /// The transport accepted queued bytes, so the channel may have room again.
    Drained { peer: PeerId, class: Class },
    /// A request channel closed, and its frames in flight are lost. The requesting side reopens it
    /// on demand.
    Closed { peer: PeerId, class: Class, accepted: bool },
}

/// The connection state of a member or potential member.
#[derive(Debug, Default)]
struct Peer {
    bond: Option<Bond>,
    retry: Retry,
    /// The last known record, which is checked while the catalog has none.
    record: Option<PeerEntry>,
}

/// The bonds with the other members of one group.
#[derive(Debug)]
pub(super) struct Bonds {
    group: GroupId,
    pub(super) identity: Identity,
    pub(super) types: Types,
    pub(super) admission: Admission,
    /// The heartbeat interval of this member when it leads.
    heartbeat: Duration,
    /// This member's announcement. No bond is opened or accepted until it is set.
    mine: Option<Announcement>,
    peers: SortedMap<PeerId, Peer>,
    /// Voters that are dialled whether or not the catalog has them.
    pinned: BTreeSet<PeerId>,
    awaited: AwaitedPeers,
    pub(super) stored: StoredPeers,
    pub(super) zone: ZoneAccess,
    liveness: Liveness,
    /// The number of bonds that are up.
    up: usize,
    events: VecDeque<BondEvent>,
}

/// The close code with which a bond is refused or terminated.
type Refusal = CloseCode;

impl Bonds {
    /// Creates an empty set. Bonding starts with the first [`announce`](Self::announce).
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            group: config.id,
            identity: Identity::new(config),
            types: Types::new(config),
            admission: Admission::new(config),
            heartbeat: config.timing.heartbeat_interval,
            mine: None,
            peers: SortedMap::new(),
            pinned: BTreeSet::new(),
            awaited: AwaitedPeers::default(),
            stored: StoredPeers::default(),
            zone: ZoneAccess::default(),
            liveness: Liveness::default(),
            up: 0,
            events: VecDeque::new(),
        }
    }

    /// True if a peer's record lists this group under any of its ids.
    pub(super) fn is_listed_by(&self, entry: &PeerEntry) -> bool {
        self.identity.common(entry).is_some()
    }

    /// Returns the connected members whose schema is incompatible, with their announcements and the
    /// reasons.
    pub(super) fn mismatches(&self) -> impl Iterator<Item = (PeerId, &Announcement, &String)> {
        let peers = self.types.are_known().then(|| self.peers()).into_iter().flatten();
        peers.filter_map(|(peer, announced)| {
            Some((peer, announced, self.bond(&peer)?.mismatch.as_ref()?))
        })
    }

    // --- for the group ---------------------------------------------------------------------

    /// Removes and returns the oldest pending event.
    #[inline]
    pub(super) fn next_event(&mut self) -> Option<BondEvent> {
        // `up` counts the `Up` events less the `Down` events.
        debug_assert_eq!(self.up, self.peers().count(), "INV-GRP-2");
        self.events.pop_front()
    }

    /// Returns the events that the group has not taken yet.
    pub(super) const fn events(&self) -> &VecDeque<BondEvent> {
        &self.events
    }

    /// Returns the connected members and their announcements, ordered by peer id.
    pub(super) fn peers(&self) -> impl Iterator<Item = (PeerId, &Announcement)> {
        self.peers.iter().filter_map(|(id, peer)| {
            let bond = peer.bond.as_ref().filter(|bond| bond.is_up())?;
            Some((*id, bond.theirs.as_ref()?))
        })
    }

    /// Returns the latest announcement of a connected member.
    pub(super) fn get(&self, peer: &PeerId) -> Option<&Announcement> {
        self.bond(peer)?.theirs.as_ref()
    }

    /// Returns the heartbeat interval that a connected member uses as leader, if it has sent one.
    pub(super) fn heartbeat(&self, peer: &PeerId) -> Option<Duration> {
        self.bond(peer)?.heartbeat
    }

    /// GRP-22, GRP-62: returns true if a connected member may write.
    pub(super) fn may_write(&self, peer: &PeerId) -> bool {
        self.bond(peer).is_some_and(Bond::may_write)
    }

    /// Sends a signal to a member. Returns false if it is not connected.
    pub(super) fn signal(&mut self, to: &PeerId, signal: Signal, cx: &mut Cx<'_>) -> bool {
        let sent = self.send(to, &Frame::Signal(signal), cx);
        if let Some(bond) = self.bond_mut(to).filter(|_| sent && signal == Signal::Ping) {
            bond.health.pings += 1;
        }
        sent
    }

    /// Sends a frame to all members.
    pub(super) fn broadcast(&mut self, frame: &Frame, cx: &mut Cx<'_>) {
        for peer in self.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            self.send(&peer, frame, cx);
        }
    }

    /// Returns this member's latest announcement.
    pub(super) const fn mine(&self) -> Option<&Announcement> {
        self.mine.as_ref()
    }

    /// Returns the bytes queued for a member on the channels of `class` that the transport has not
    /// yet accepted.
    pub(super) fn undrained(&self, peer: &PeerId, class: Class) -> u64 {
        let Some(bond) = self.bond(peer) else { return 0 };
        if class == Class::Bond {
            return bond.main.undrained;
        }
        let undrained = |accepted| {
            bond.channel_state(ChannelKey { class, accepted })
                .map_or(0, |channel_state| channel_state.undrained)
        };
        undrained(false) + undrained(true)
    }

    /// Announces this member's state to all current and future bonds. Later frames implicitly use
    /// the announced lineage and replica id (GRP-05), so announce before sending them.
    pub(super) fn announce(&mut self, announcement: Announcement, cx: &mut Cx<'_>) {
        if self.mine.as_ref() == Some(&announcement) {
            return;
        }
        let before = self.mine.replace(announcement);
        let Some(before) = before else { return self.check_all_peers(cx) };
        let Some(mine) = &self.mine else { return };
        let moved = (before.lineage, before.storage_id) != (mine.lineage, mine.storage_id);
        for kept in self.peers.values_mut() {
            let Some(bond) = &mut kept.bond else { continue };
            let sealed = seal_for(bond, mine, cx.me);
            bond.main.put(frames::ANNOUNCE, &sealed, cx);
            bond.count.announced += 1;
            if moved {
                bond.count.moved = bond.count.announced;
            }
        }
        self.close_stalled(cx);
    }

    /// GRP-09: closes the bonds whose send queue exceeds its limit because the member does not
    /// read.
    fn close_stalled(&mut self, cx: &mut Cx<'_>) {
        let deaf = |peer: &Peer| {
            peer.bond.as_ref().is_some_and(|bond| bond.main.undrained > limits::BOND_DEBT)
        };
        for peer in
            self.peers.iter().filter(|(_, peer)| deaf(peer)).map(|(id, _)| *id).collect::<Vec<_>>()
        {
            self.end(&peer, CloseCode::GROUP_TIMEOUT, cx);
        }
    }

    /// Sends a frame to a connected member. Returns false if there is no bond, if a Raft frame
    /// names the wrong lineage or replica id, or if a request channel has reached
    /// [`limits::CHANNEL_DEBT`].
    pub(super) fn send(&mut self, to: &PeerId, frame: &Frame, cx: &mut Cx<'_>) -> bool {
        let which = ChannelKey { class: frame.class(), accepted: frame.is_answer() };
        if which.class != Class::Bond && !(self.get(to).is_some() && self.has_room(to, which, cx)) {
            return false;
        }
        let mine = self.mine.as_ref().and_then(|mine| mine.lineage);
        let Some(bond) = self.bond_mut(to) else {
            return false;
        };
        let Some(theirs) = bond.theirs.as_ref().filter(|_| bond.phase == Phase::Up) else {
            return false;
        };
        if let Frame::Raft { lineage, storage_id, .. } = frame
            && (mine != Some(*lineage)
                || theirs.lineage != Some(*lineage)
                || theirs.storage_id != *storage_id)
        {
            return false;
        }
        let heard = bond.count.heard;
        let Some(channel_state) = bond.channel_state_mut(which) else { return false };
        let before = channel_state.undrained;
        channel_state.put_frame(frame, heard, cx);
        let (bytes, undrained) = (channel_state.undrained - before, channel_state.undrained);
        cx.count(Counter::Sent(self.group, bytes as u32));
        if which.class == Class::Bond && undrained > limits::BOND_DEBT {
            // GRP-09: disconnect a member that does not read instead of buffering without limit.
            self.end(to, CloseCode::GROUP_TIMEOUT, cx);
            return false;
        }
        true
    }

    /// Closes the bond with a member, sending `code` as the reason. The bond is retried after a
    /// backoff.
    pub(super) fn refuse(&mut self, peer: &PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        if self.peers.get(peer).is_some_and(|peer| peer.bond.is_some()) {
            cx.count(Counter::BondRefused(self.group, code));
            cx.shared.refused(self.group, *peer, By::Us, code, cx.now());
            self.end(peer, code, cx);
        }
    }

    /// Closes all bonds permanently.
    pub(super) fn close_all(&mut self, code: CloseCode, cx: &mut Cx<'_>) {
        self.mine = None;
        cx.set_timer(Timer::Recheck(self.group, cx.me), None);
        self.pin(BTreeSet::new(), cx);
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.end(&peer, code, cx);
            self.forget(&peer, cx);
        }
    }

    // --- the handshake ---------------------------------------------------------------------

    /// Starts the handshake with a peer if this node has the smaller id.
    fn attempt(&mut self, peer: &PeerId, prover: Prover, cx: &mut Cx<'_>) {
        let Some(mine) = self.mine.as_ref().filter(|_| cx.me < *peer) else { return };
        let Some(kept) = self.peers.get_mut(peer).filter(|kept| kept.bond.is_none()) else {
            return;
        };
        let Some(link) = cx.shared.links.get(peer).copied() else { return };
        let channel = cx.open(link.link, (self.group, *peer));
        let serial = cx.next_serial();
        let channel_state = Channel::new(channel, FrameReader::new());
        let mut bond =
            Bond::new(Phase::Opening, serial, prover, link.binding, channel_state, cx.now());
        let sealed = seal_for(&bond, mine, cx.me);

        let open = Open { group: prover.group, class: Class::Bond, serial };
        bond.main.put_open(&open, &sealed, cx);
        kept.bond = Some(bond);
        cx.set_timer(
            Timer::Bond(self.group, *peer),
            Some(cx.now() + kept.retry.handshake_timeout()),
        );
    }

    /// Accepts a channel that a peer opened, or returns the code to close it with.
    pub(super) fn on_opened(
        &mut self,
        peer: PeerId,
        (channel, reader): (ChannelId, FrameReader),
        open: &Open,
        sealed: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        if open.class != Class::Bond {
            return self.on_request_channel(peer, (channel, reader), open.class, cx);
        }
        let (Some(mine), Some(link)) = (&self.mine, cx.shared.links.get(&peer).copied()) else {
            return Err(CloseCode::GROUP_NOT_FOUND);
        };
        let mine = mine.clone();
        let prover = self.identity.prover(open.group).ok_or(CloseCode::GROUP_NOT_FOUND)?;
        // Check the proof first, so that outsiders cannot learn that this node is in the group.
        let theirs = verify(&prover, &link.binding, &peer, End::Opener, sealed)?;
        if cx.me < peer {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        }
        let entry = cx.env.catalog.get(&peer).ok_or(CloseCode::UNKNOWN_PEER)?;
        self.admission.check(entry, Stage::New, cx).with_code(CloseCode::GROUP_NOT_ALLOWED)?;
        self.refuse_deleted(&peer, &theirs, cx)?;
        let before = self.peers.get(&peer).and_then(|kept| kept.bond.as_ref());
        if before.is_some_and(|before| before.serial >= open.serial) {
            return Err(CloseCode::GROUP_ALREADY_BONDED);
        }
        // The peer has abandoned its previous bond.
        self.end(&peer, CloseCode::GROUP_ALREADY_BONDED, cx);
        if !self.peers.contains_key(&peer) && !self.admit(&peer, cx) {
            return Err(CloseCode::BUSY);
        }
        let channel_state = Channel::new(channel, reader);
        let (phase, binding) = (Phase::Answered, link.binding);
        let mut bond = Bond::new(phase, open.serial, prover, binding, channel_state, cx.now());
        bond.theirs = Some(theirs);
        bond.count.heard = 1;
        let sealed = seal_for(&bond, &mine, cx.me);

        cx.shared.channels.assign(channel, (self.group, peer));
        let kept = self.peers.entry(peer).or_default();
        kept.bond = Some(bond);
        let timeout = kept.retry.handshake_timeout();
        // The opener's bond is up with our announcement, so it needs our types before that.
        self.exchange_types(&peer, cx);
        if let Some(bond) = self.bond_mut(&peer) {
            bond.main.put(frames::ANNOUNCE, &sealed, cx);
        }
        cx.set_timer(Timer::Bond(self.group, peer), Some(cx.now() + timeout));
        Ok(())
    }

    /// Marks a bond as up, unless it already is.
    fn mark_up(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(bond) = self.peers.get_mut(&peer).and_then(|kept| kept.bond.as_mut()) else {
            return;
        };
        if bond.phase != Phase::Up {
            bond.phase = Phase::Up;
            bond.since = cx.now();
            self.up += 1;
            // The announcement says what the peer has, which is all that the wait was for.
            self.awaited.remove(&peer);
            // RAFT-21: our followers adapt their election timeouts to this interval.
            bond.main.put(frames::HEARTBEAT, &frames::encode_heartbeat(self.heartbeat), cx);
            cx.set_timer(Timer::Bond(self.group, peer), None);
            cx.count(Counter::Bonds(self.group, self.up));
            cx.shared.refusals.forget(&(self.group, peer));
            self.events.push_back(BondEvent::Up(peer));
        }
    }

    /// GRP-81, GRP-87: tells an authenticated peer our types.
    fn exchange_types(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(bond) = self.peers.get_mut(peer).and_then(|kept| kept.bond.as_mut()) {
            self.types.send_schema(peer, bond, cx);
        }
        self.exchange_layouts(peer, cx);
    }

    fn exchange_layouts(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let bond = self.peers.get_mut(peer).and_then(|kept| kept.bond.as_mut());
        let extended = bond.and_then(|bond| self.types.exchange_layouts(peer, bond, cx));
        let Some(ours) = extended else { return };
        // The store and the other members get the new layouts before any command that has them.
        cx.report(self.group, StorageOutput::Layouts(ours.clone()));
        let encoded = wire::encode(ours);
        let bonds = self.peers.values_mut().filter_map(|kept| kept.bond.as_mut());
        for bond in bonds.filter(|bond| bond.has_our_layouts) {
            bond.main.put(frames::LAYOUTS, &encoded, cx);
        }
    }

    // --- channels --------------------------------------------------------------------------

    /// Reads the next frame from the front of `chunk`. Returns false if the chunk holds no further
    /// complete frame or the channel is closed.
    pub(super) fn on_data(
        &mut self,
        peer: &PeerId,
        channel: ChannelId,
        chunk: &mut Bytes,
        cx: &mut Cx<'_>,
    ) -> bool {
        debug_assert!(self.bond_mut(peer).and_then(|it| it.which(channel)).is_some(), "INV-GRP-1");
        let bond = self.peers.get_mut(peer).and_then(|kept| kept.bond.as_mut());
        let Some(bond) = bond else { return false };
        self.liveness.retract_silence(self.group, peer, bond, cx);
        bond.last_data = cx.now();
        let Some(which) = bond.which(channel) else { return false };
        let Some(channel_state) = bond.channel_state_mut(which) else { return false };
        let limit = |kind| frames::limit(which.class, which.accepted, kind);
        let result = match channel_state.reader.read(chunk, limit) {
            Ok(Some(frame)) => {
                let bytes = wire::HEADER_LEN + frame.payload.len();
                cx.count(Counter::Received(self.group, bytes as u32));
                self.on_frame(peer, which, frame.kind, &frame.payload, cx)
            }
            Ok(None) => {
                if channel_state.reader.held() > 0 && bond.is_up() {
                    self.events.push_back(BondEvent::Progress { peer: *peer, class: which.class });
                }
                return false;
            }
            Err(_) => Err(CloseCode::PROTOCOL_VIOLATION),
        };
        if let Err(code) = result {
            if code == CloseCode::PROTOCOL_VIOLATION {
                cx.count(Counter::Violation(self.group));
            }
            self.refuse(peer, code, cx);
        }
        true
    }

    fn on_frame(
        &mut self,
        peer: &PeerId,
        which: ChannelKey,
        kind: u8,
        payload: &Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        const VIOLATION: CloseCode = CloseCode::PROTOCOL_VIOLATION;
        let Some(bond) = self.peers.get(peer).and_then(|kept| kept.bond.as_ref()) else {
            return Ok(());
        };
        match (which.class, kind, bond.phase) {
            (Class::Bond, frames::ANNOUNCE, _) => return self.on_announce(peer, payload, cx),
            (Class::Bond, frames::SCHEMA, _) => return self.on_schema(peer, payload),
            (Class::Bond, frames::LAYOUTS, _) => return self.on_layouts(peer, payload, cx),
            (Class::Bond, frames::READY, Phase::Answered) => {
                self.mark_up(*peer, cx);
                return Ok(());
            }
            // A request channel overtook this frame, so the bond is already up.
            (Class::Bond, frames::READY, _) if bond.end == End::Acceptor => return Ok(()),
            (Class::Bond, frames::HEARTBEAT, Phase::Up) => {
                let heartbeat = frames::read_heartbeat(payload).map_err(|_| VIOLATION)?;
                if let Some(bond) = self.bond_mut(peer) {
                    bond.heartbeat = Some(heartbeat);
                }
                self.events.push_back(BondEvent::Changed(*peer));
                return Ok(());
            }
            (_, _, Phase::Up) => {}
            _ => return Err(VIOLATION),
        }
        let theirs = bond.theirs.as_ref().ok_or(VIOLATION)?;
        let frame = match frames::read(kind, payload).map_err(|_| VIOLATION)? {
            Decoded::Frame(frame) => frame,
            Decoded::Raft { heard, message } => {
                if heard > bond.count.announced {
                    return Err(VIOLATION);
                }
                let mine = self.mine.as_ref().and_then(|mine| mine.lineage);
                if heard < bond.count.moved {
                    // GRP-06: the message was meant for our previous lineage or replica id.
                    return Ok(());
                }
                let lineage = theirs.lineage.filter(|_| mine == theirs.lineage).ok_or(VIOLATION)?;
                Frame::Raft { lineage, storage_id: theirs.storage_id, message }
            }
        };
        debug_assert!(bond.is_up(), "INV-GRP-3");
        self.events.push_back(BondEvent::Frame { peer: *peer, frame });
        Ok(())
    }

    fn on_announce(
        &mut self,
        peer: &PeerId,
        sealed: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        let Some(bond) = self.peers.get(peer).and_then(|kept| kept.bond.as_ref()) else {
            return Ok(());
        };
        let (binding, end) = (&bond.binding, bond.end.other());
        let announcement = verify(&bond.prover, binding, peer, end, sealed)?;
        let opening = bond.phase == Phase::Opening;
        self.refuse_deleted(peer, &announcement, cx)?;
        if opening {
            self.exchange_types(peer, cx);
        }
        let Some(bond) = self.bond_mut(peer) else { return Ok(()) };
        bond.count.heard += 1;
        bond.could_vote |=
            bond.theirs.replace(announcement).is_some_and(|announced| announced.can_vote);
        match bond.phase {
            Phase::Opening => {
                bond.main.put(frames::READY, &[], cx);
                self.mark_up(*peer, cx);
            }
            Phase::Answered => {}
            Phase::Up => self.events.push_back(BondEvent::Changed(*peer)),
        }
        Ok(())
    }

    fn on_schema(&mut self, peer: &PeerId, payload: &[u8]) -> Result<(), Refusal> {
        let theirs = wire::decode(payload).map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
        let mismatch = self.types.compare_schema(peer, &theirs);
        if let Some(bond) = self.bond_mut(peer) {
            bond.mismatch = mismatch;
        }
        Ok(())
    }

    fn on_layouts(
        &mut self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        let theirs = LayoutHistory::decode(payload).ok_or(CloseCode::PROTOCOL_VIOLATION)?;
        let Some(bond) = self.bond_mut(peer) else { return Ok(()) };
        bond.layouts = Some(theirs);
        // An acceptor proves its membership only with the announcement that follows.
        if bond.phase != Phase::Opening {
            self.exchange_layouts(peer, cx);
        }
        Ok(())
    }

    /// Records that the transport accepted `bytes` from a channel's send queue. For the main channel
    /// of a bond, returns how many bytes of appends it takes now (WIN-12).
    pub(super) fn on_drained(
        &mut self,
        peer: &PeerId,
        channel: ChannelId,
        bytes: u32,
        now: Instant,
    ) -> Option<usize> {
        let bond = self.bond_mut(peer)?;
        let which = bond.which(channel)?;
        let channel_state = bond.channel_state_mut(which)?;
        channel_state.undrained = channel_state.undrained.saturating_sub(u64::from(bytes));
        if which.class != Class::Bond {
            self.events.push_back(BondEvent::Drained { peer: *peer, class: which.class });
            return None;
        }
        let rate = bond.drain_rate.record(bytes.into(), limits::BOND_QUEUE_TIME, now);
        let limit = rate.clamp(limits::BOND_QUEUE_MIN, limits::APPEND_WINDOW as u64);
        Some(limit.saturating_sub(bond.main.undrained) as usize)
    }

    /// Handles a channel closed by the peer. Closing the main channel ends the bond; a request
    /// channel is reopened on demand.
    pub(super) fn on_channel_down(&mut self, peer: &PeerId, channel: ChannelId, cx: &mut Cx<'_>) {
        let Some(bond) = self.bond_mut(peer) else {
            return;
        };
        match bond.which(channel) {
            Some(ChannelKey { class: Class::Bond, .. }) => self.end(peer, CloseCode::CANCELLED, cx),
            Some(which) => self.forget_request_channel(peer, which),
            None => {}
        }
    }

    /// Closes the bond with `peer`, if any, and all its channels, and schedules a retry.
    fn end(&mut self, peer: &PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(kept) = self.peers.get_mut(peer) else { return };
        let Some(mut bond) = kept.bond.take() else { return };
        // Before the announcement is taken, which shows whether the peer is a writer.
        self.liveness.keep_last_data(peer, &bond);
        let announced = bond.theirs.take();
        let was_up = bond.is_up();
        if was_up && cx.now().since(bond.since) >= limits::BOND_RETRY_MAX {
            kept.retry = Retry::default();
        } else if !was_up {
            kept.retry.on_failed_handshake(cx.now().since(bond.since));
        }
        bond.close(code, cx);
        let declined = !was_up && code == CloseCode::CANCELLED;
        let wait = cx.shared.rng.jittered(kept.retry.after(declined), 4);
        cx.set_timer(Timer::Bond(self.group, *peer), Some(cx.now() + wait));
        if was_up && let Some(announced) = announced {
            // First, because `on_lost` asks whether this was the last bond.
            self.up -= 1;
            self.on_lost(*peer, &announced, cx.now());
            cx.count(Counter::Bonds(self.group, self.up));
            self.events.push_back(BondEvent::Down(*peer));
        }
    }

    #[inline]
    fn bond(&self, peer: &PeerId) -> Option<&Bond> {
        self.peers.get(peer)?.bond.as_ref().filter(|bond| bond.is_up())
    }

    #[inline]
    fn bond_mut(&mut self, peer: &PeerId) -> Option<&mut Bond> {
        self.peers.get_mut(peer)?.bond.as_mut()
    }
}

#[cfg(test)]
mod tests;
