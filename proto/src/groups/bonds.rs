//! Bonds with other members: finding them, proof, announcements, channels.

mod bond;
pub(super) mod frames;
mod further;
mod gate;
pub(super) mod key;
mod presence;
mod proof;
mod retry;
mod roster;
pub(super) mod schemas;

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;

use self::{
    bond::{Bond, Lane, Phase, Which},
    frames::{Announcement, Class, Frame, Heard, Open, Signal},
    gate::Gate,
    key::{End, Prover},
    presence::Silence,
    proof::{seal, verify},
    retry::Retry,
    schemas::Versioned,
};
use super::{
    Counter, GroupConfig,
    context::{Cx, Timer},
};
use crate::{
    discovery::Abilities,
    ids::{ChannelId, GroupId, PeerId},
    limits,
    refusals::By,
    time::Instant,
    wire::{self, CloseCode, FrameReader},
};

/// News from the bonds of a group. One call makes few of them, and the group takes them before the
/// next: so [`Bonds::get`] still has the announcement that was in force when a frame was sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BondEvent {
    /// A bond is up; the member's announcement can be had.
    Up(PeerId),
    /// A member's announcement changed.
    Changed(PeerId),
    /// A bond ended. What was under way to the member may be lost.
    Down(PeerId),
    /// A member sent a frame.
    Frame { peer: PeerId, frame: Frame },
    /// Bytes of an unfinished frame came: the member is alive, however long the frame takes.
    Progress { peer: PeerId, class: Class },
    /// The transport took bytes: there may be room again.
    Drained { peer: PeerId, class: Class },
    /// A further channel ended, and what was under way on it is lost. The end that opened it opens
    /// another when it has something to say.
    Closed { peer: PeerId, class: Class, accepted: bool },
}

/// A peer that is or may be a member.
#[derive(Debug, Default)]
struct Peer {
    bond: Option<Bond>,
    retry: Retry,
}

/// The bonds of one group.
#[derive(Debug)]
pub(super) struct Bonds {
    group: GroupId,
    /// A prover for each id of the group: today's first, then those of earlier versions.
    provers: Vec<Prover>,
    versioned: Option<Versioned>,
    gate: Gate,
    /// The heartbeat interval of this member when it leads.
    heartbeat: Duration,
    /// Our own announcement; without one there are no bonds.
    mine: Option<Announcement>,
    peers: BTreeMap<PeerId, Peer>,
    /// Voters that are dialled whether or not the catalog has them.
    pinned: BTreeSet<PeerId>,
    /// Peers that a bootstrap waits for, and since when.
    awaited: BTreeMap<PeerId, Instant>,
    /// Writers that are being probed.
    probed: BTreeMap<PeerId, Silence>,
    /// The number of bonds that are up.
    up: usize,
    events: VecDeque<BondEvent>,
}

/// The reason why a bond cannot begin or go on.
type Refusal = CloseCode;

impl Bonds {
    /// A group without bonds; they begin with the first [`announce`](Self::announce).
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            group: config.id,
            provers: alloc::vec![Prover::new(config.id, &config.secret)],
            versioned: None,
            gate: Gate::new(config),
            heartbeat: config.timing.heartbeat_interval,
            mine: None,
            peers: BTreeMap::new(),
            pinned: BTreeSet::new(),
            awaited: BTreeMap::new(),
            probed: BTreeMap::new(),
            up: 0,
            events: VecDeque::new(),
        }
    }

    // --- for the group ---------------------------------------------------------------------

    /// The next event, in order.
    pub(super) fn next_event(&mut self) -> Option<BondEvent> {
        self.events.pop_front()
    }

    /// The bonded members with what they announced, in the order of their ids.
    pub(super) fn peers(&self) -> impl Iterator<Item = (PeerId, &Announcement)> {
        self.peers.iter().filter_map(|(id, peer)| {
            let bond = peer.bond.as_ref().filter(|bond| bond.is_up())?;
            Some((*id, bond.theirs.as_ref()?))
        })
    }

    /// The last announcement of a bonded member.
    pub(super) fn get(&self, peer: &PeerId) -> Option<&Announcement> {
        self.bond(peer)?.theirs.as_ref()
    }

    /// The heartbeat interval of a bonded member when it leads, if it told that.
    pub(super) fn heartbeat(&self, peer: &PeerId) -> Option<Duration> {
        self.bond(peer)?.heartbeat
    }

    /// GRP-22, GRP-62: true if a bonded member may write.
    pub(super) fn may_write(&self, peer: &PeerId) -> bool {
        self.bond(peer).is_some_and(|bond| {
            bond.writes || bond.theirs.as_ref().is_some_and(|said| said.can_vote)
        })
    }

    /// Notes that a bonded member writes without a vote.
    pub(super) fn allow_writes(&mut self, peer: &PeerId) {
        if let Some(bond) = self.bond_mut(peer) {
            bond.writes = true;
        }
    }

    /// Sends a signal to a bonded member. False if there is no bond, or its version cannot read signals.
    pub(super) fn signal(&mut self, to: &PeerId, signal: Signal, cx: &mut Cx<'_>) -> bool {
        !cx.is_legacy(to) && self.send(to, &Frame::Signal(signal), cx)
    }

    /// Our last announcement.
    pub(super) const fn mine(&self) -> Option<&Announcement> {
        self.mine.as_ref()
    }

    /// Bytes written to a member and not yet drained, on its channels of a class.
    pub(super) fn debt(&self, peer: &PeerId, class: Class) -> u64 {
        let Some(bond) = self.bond(peer) else { return 0 };
        if class == Class::Bond {
            return bond.main.debt;
        }
        let debt = |accepted| bond.lane(Which { class, accepted }).map_or(0, |lane| lane.debt);
        debt(false) + debt(true)
    }

    /// Announces our state to all bonded members, and to every later one. What is sent afterwards
    /// is said in this lineage and by this seat (GRP-05), so the announcement comes first.
    pub(super) fn announce(&mut self, announcement: Announcement, cx: &mut Cx<'_>) {
        if self.mine.as_ref() == Some(&announcement) {
            return;
        }
        let before = self.mine.replace(announcement);
        let Some(before) = before else { return self.look_around(cx) };
        let Some(mine) = &self.mine else { return };
        let moved = (before.lineage, before.seat) != (mine.lineage, mine.seat);
        let bytes = wire::encode(mine);
        for bond in self.peers.values_mut().filter_map(|peer| peer.bond.as_mut()) {
            let sealed = seal(&bond.prover, bond, cx.me, &bytes);
            bond.main.put_announce(&sealed, cx);
            bond.count.said += 1;
            if moved {
                bond.count.moved = bond.count.said;
            }
        }
        self.end_deaf(cx);
    }

    /// GRP-09: ends the bonds with members that do not read.
    fn end_deaf(&mut self, cx: &mut Cx<'_>) {
        let deaf =
            |peer: &Peer| peer.bond.as_ref().is_some_and(|bond| bond.main.debt > limits::BOND_DEBT);
        for peer in
            self.peers.iter().filter(|(_, peer)| deaf(peer)).map(|(id, _)| *id).collect::<Vec<_>>()
        {
            self.end(&peer, CloseCode::GROUP_TIMEOUT, cx);
        }
    }

    /// Sends a frame to a bonded member. False if there is no bond, if the member is not of that
    /// lineage or seat (Raft), or if [`limits::CHANNEL_DEBT`] is reached (commands, snapshots).
    pub(super) fn send(&mut self, to: &PeerId, frame: &Frame, cx: &mut Cx<'_>) -> bool {
        let mine = self.mine.as_ref().and_then(|mine| mine.lineage);
        let Some(bond) = self.bond_mut(to) else {
            return false;
        };
        let Some(theirs) = bond.theirs.as_ref().filter(|_| bond.phase == Phase::Up) else {
            return false;
        };
        if let Frame::Raft { lineage, seat, .. } = frame
            && (mine != Some(*lineage) || theirs.lineage != Some(*lineage) || theirs.seat != *seat)
        {
            return false;
        }
        let which = Which { class: frame.class(), accepted: frame.is_answer() };
        if which.class != Class::Bond && !self.has_room(to, which, cx) {
            return false;
        }
        let Some(bond) = self.bond_mut(to) else {
            return false;
        };
        let heard = bond.count.heard;
        let Some(lane) = bond.lane_mut(which) else { return false };
        let before = lane.debt;
        lane.put_frame(frame, heard, cx);
        let (bytes, debt) = (lane.debt - before, lane.debt);
        cx.count(Counter::Sent(self.group, bytes as u32));
        if which.class == Class::Bond && debt > limits::BOND_DEBT {
            // GRP-09: a member that does not read is not waited for.
            self.end(to, CloseCode::GROUP_TIMEOUT, cx);
            return false;
        }
        true
    }

    /// Ends the bond with a member, and tells it why. Another bond is tried after a while.
    pub(super) fn refuse(&mut self, peer: &PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        if self.peers.get(peer).is_some_and(|peer| peer.bond.is_some()) {
            cx.count(Counter::BondRefused(self.group, code));
            cx.shared.refused(self.group, *peer, By::Us, code);
            self.end(peer, code, cx);
        }
    }

    /// Ends all bonds, for good.
    pub(super) fn close_all(&mut self, code: CloseCode, cx: &mut Cx<'_>) {
        self.mine = None;
        self.pin(BTreeSet::new(), cx);
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.end(&peer, code, cx);
            self.forget(&peer, cx);
        }
    }

    // --- the handshake ---------------------------------------------------------------------

    /// Opens a bond, if we have the smaller id.
    fn attempt(&mut self, peer: &PeerId, prover: Prover, cx: &mut Cx<'_>) {
        let Some(mine) = self.mine.as_ref().filter(|_| cx.me < *peer) else { return };
        let Some(kept) = self.peers.get_mut(peer).filter(|kept| kept.bond.is_none()) else {
            return;
        };
        let Some(link) = cx.shared.links.get(peer).copied() else { return };
        let channel = cx.open(link.link, (self.group, *peer));
        let serial = cx.next_serial();
        let lane = Lane::new(channel, FrameReader::new());
        let mut bond = Bond::new(Phase::Opening, serial, prover, link.binding, lane, cx.now());
        let sealed = seal(&prover, &bond, cx.me, &wire::encode(mine));
        bond.count.said = 1;
        bond.count.moved = 1;
        let open = Open { group: prover.group, class: Class::Bond, serial };
        bond.main.put_open(&open, &sealed, cx);
        kept.bond = Some(bond);
        cx.set_timer(Timer::Bond(self.group, *peer), Some(cx.now() + limits::BOND_TIMEOUT));
    }

    /// Takes a channel that a peer opened, or says why not.
    pub(super) fn on_opened(
        &mut self,
        peer: PeerId,
        (channel, reader): (ChannelId, FrameReader),
        open: &Open,
        sealed: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        if open.class != Class::Bond {
            return self.on_further(peer, (channel, reader), open.class, cx);
        }
        let (Some(mine), Some(link)) = (&self.mine, cx.shared.links.get(&peer).copied()) else {
            return Err(CloseCode::GROUP_NOT_FOUND);
        };
        let mine = wire::encode(mine);
        let prover = self.provers.iter().find(|prover| prover.group == open.group).copied();
        let prover = prover.ok_or(CloseCode::GROUP_NOT_FOUND)?;
        // The proof comes first: nobody else is to learn that this node is in the group.
        let theirs = verify(&prover, &link.binding, &peer, End::Opener, sealed)?;
        if cx.me < peer {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        }
        let entry = cx.env.catalog.get(&peer).ok_or(CloseCode::UNKNOWN_PEER)?;
        self.gate.judge(entry, cx)?;
        let before = self.peers.get(&peer).and_then(|kept| kept.bond.as_ref());
        if before.is_some_and(|before| before.serial >= open.serial) {
            return Err(CloseCode::GROUP_ALREADY_BONDED);
        }
        // The opener gave its earlier bond up.
        self.end(&peer, CloseCode::GROUP_ALREADY_BONDED, cx);
        if !self.peers.contains_key(&peer) && !self.admit(&peer, cx) {
            return Err(CloseCode::BUSY);
        }
        let lane = Lane::new(channel, reader);
        let (phase, binding) = (Phase::Answered, link.binding);
        let mut bond = Bond::new(phase, open.serial, prover, binding, lane, cx.now());
        bond.theirs = Some(theirs);
        bond.count.heard = 1;
        let sealed = seal(&prover, &bond, cx.me, &mine);
        bond.count.said = 1;
        bond.count.moved = 1;
        cx.shared.channels.assign(channel, (self.group, peer));
        self.peers.entry(peer).or_default().bond = Some(bond);
        self.send_schema(&peer, cx);
        if let Some(bond) = self.bond_mut(&peer) {
            bond.main.put_announce(&sealed, cx);
        }
        cx.set_timer(Timer::Bond(self.group, peer), Some(cx.now() + limits::BOND_TIMEOUT));
        Ok(())
    }

    /// Notes that a bond is up, if it was not yet.
    fn raise(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(bond) = self.bond_mut(&peer) else {
            return;
        };
        if bond.phase != Phase::Up {
            bond.phase = Phase::Up;
            bond.since = cx.now();
            self.up += 1;
            self.awaited.remove(&peer);
            self.tell_heartbeat(&peer, cx);
            cx.set_timer(Timer::Bond(self.group, peer), None);
            cx.count(Counter::Bonds(self.group, self.up));
            cx.shared.refusals.forget(&(self.group, peer));
            self.events.push_back(BondEvent::Up(peer));
        }
    }

    /// RAFT-21: tells a member our heartbeat interval, unless it is too old to read that.
    fn tell_heartbeat(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let entry = cx.env.catalog.get(peer);
        let reads = entry.is_some_and(|entry| entry.abilities().has(Abilities::HEARTBEATS));
        let heartbeat = self.heartbeat;
        if let Some(bond) = self.bond_mut(peer).filter(|_| reads) {
            bond.main.put_heartbeat(heartbeat, cx);
        }
    }

    // --- channels --------------------------------------------------------------------------

    /// Reads the next frame from the front of `chunk`. False if there is none: the chunk is used up,
    /// or the channel is closed.
    pub(super) fn on_data(
        &mut self,
        peer: &PeerId,
        channel: ChannelId,
        chunk: &mut Bytes,
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some(bond) = self.bond_mut(peer) else {
            return false;
        };
        bond.last_data = cx.now();
        let Some(which) = bond.which(channel) else { return false };
        let Some(lane) = bond.lane_mut(which) else { return false };
        let limit = |kind| frames::limit(which.class, which.accepted, kind);
        let result = match lane.reader.read(chunk, limit) {
            Ok(Some(frame)) => {
                let bytes = wire::HEADER_LEN + frame.payload.len();
                cx.count(Counter::Received(self.group, bytes as u32));
                self.on_frame(peer, which, frame.kind, &frame.payload, cx)
            }
            Ok(None) => {
                if lane.reader.held() > 0 && bond.is_up() {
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
        which: Which,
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
            (Class::Bond, frames::READY, Phase::Answered) => {
                self.raise(*peer, cx);
                return Ok(());
            }
            // A further channel overtook this frame, and the bond is up already.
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
            Heard::Frame(frame) => frame,
            Heard::Raft { heard, message } => {
                if heard > bond.count.said {
                    return Err(VIOLATION);
                }
                let mine = self.mine.as_ref().and_then(|mine| mine.lineage);
                if heard < bond.count.moved {
                    // GRP-06: the message was meant for our former lineage or seat.
                    return Ok(());
                }
                let lineage = theirs.lineage.filter(|_| mine == theirs.lineage).ok_or(VIOLATION)?;
                Frame::Raft { lineage, seat: theirs.seat, message }
            }
        };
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
        if bond.phase == Phase::Opening {
            self.send_schema(peer, cx);
        }
        let Some(bond) = self.bond_mut(peer) else {
            return Ok(());
        };
        bond.count.heard += 1;
        bond.could_vote |= bond.theirs.replace(announcement).is_some_and(|said| said.can_vote);
        match bond.phase {
            Phase::Opening => {
                bond.main.put_ready(cx);
                self.raise(*peer, cx);
            }
            Phase::Answered => {}
            Phase::Up => self.events.push_back(BondEvent::Changed(*peer)),
        }
        Ok(())
    }

    /// Notes that the transport took bytes of ours.
    pub(super) fn on_drained(&mut self, peer: &PeerId, channel: ChannelId, bytes: u32) {
        let Some(bond) = self.bond_mut(peer) else {
            return;
        };
        let Some(which) = bond.which(channel) else { return };
        if let Some(lane) = bond.lane_mut(which) {
            lane.debt = lane.debt.saturating_sub(u64::from(bytes));
            if which.class != Class::Bond {
                let (peer, class) = (*peer, which.class);
                self.events.push_back(BondEvent::Drained { peer, class });
            }
        }
    }

    /// Notes that the other end closed a channel. Without its main channel a bond is over; a
    /// further one is opened again when it is needed.
    pub(super) fn on_channel_down(&mut self, peer: &PeerId, channel: ChannelId, cx: &mut Cx<'_>) {
        let Some(bond) = self.bond_mut(peer) else {
            return;
        };
        match bond.which(channel) {
            Some(Which { class: Class::Bond, .. }) => self.end(peer, CloseCode::CANCELLED, cx),
            Some(which) => self.forget_further(peer, which),
            None => {}
        }
    }

    /// Ends a bond, if there is one, with all its channels. Another is tried later.
    fn end(&mut self, peer: &PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(kept) = self.peers.get_mut(peer) else { return };
        let Some(mut bond) = kept.bond.take() else { return };
        let said = bond.theirs.take();
        let was_up = bond.is_up();
        if was_up && cx.now().since(bond.since) >= limits::BOND_RETRY_MAX {
            kept.retry = Retry::default();
        }
        bond.close(code, cx);
        let declined = !was_up && code == CloseCode::CANCELLED;
        let wait = cx.shared.rng.jittered(kept.retry.after(declined), 4);
        cx.set_timer(Timer::Bond(self.group, *peer), Some(cx.now() + wait));
        if was_up && let Some(said) = said {
            self.up -= 1;
            self.on_lost(*peer, &said, cx.now());
            cx.count(Counter::Bonds(self.group, self.up));
            self.events.push_back(BondEvent::Down(*peer));
        }
    }

    fn bond(&self, peer: &PeerId) -> Option<&Bond> {
        self.peers.get(peer)?.bond.as_ref().filter(|bond| bond.is_up())
    }

    fn bond_mut(&mut self, peer: &PeerId) -> Option<&mut Bond> {
        self.peers.get_mut(peer)?.bond.as_mut()
    }
}

#[cfg(test)]
mod tests;
