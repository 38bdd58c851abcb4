//! A test harness with two members and an in-memory connection. Each side does the routing of
//! `GroupsCore`, but leaves the bond events to the test.

use alloc::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use super::super::*;
use crate::{
    Digest,
    core::Outbox,
    crypto::SecretKey,
    discovery::{Catalog, LocalEntry, PeerEntry},
    groups::{CoreOutput, Env, context::Link, context::Shared},
    ids::{LinkId, Side as LinkSide},
    links::{Path, Paths},
    raft::{Lineage, LogIndex, Position, StorageId},
    rng::Rng,
    support::channels::Opened,
    tickets::{Expiration, InvalidTicket, Ticket, TicketValidator},
    time::{Instant, Now, UnixMillis},
};

pub(super) const WALL: u64 = 1_700_000_000_000;
pub(super) const GROUP: &str = "a group";

/// Returns an announcement with the given replica id and lineage.
pub(super) fn announcement(storage_id: u8, lineage: Option<u8>) -> Announcement {
    Announcement {
        lineage: lineage.map(|lineage| Lineage([lineage; 16])),
        storage_id: StorageId([storage_id; 16]),
        life: frames::BootId { boot: 1, start: u64::from(storage_id) },
        can_vote: true,
        holds: false,
        leads: false,
        follows: None,
        established: false,
        commands: 0,
        end: Position::default(),
        parent: None,
        left: false,
        details: frames::Details::default(),
    }
}

/// A test validator whose tickets are their expiry time in Unix milliseconds. Malformed tickets are
/// refused.
pub(super) struct Until;

impl TicketValidator for Until {
    fn class(&self) -> Digest {
        Digest::from("until")
    }
    fn signature(&self) -> Digest {
        Digest::from("until v1")
    }
    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let millis = ticket.try_into().map_err(|_| InvalidTicket)?;
        Ok(Expiration::at(UnixMillis(u64::from_be_bytes(millis))))
    }
}

pub(super) fn config() -> GroupConfig {
    GroupConfig::new(GroupId::from(GROUP), Digest::from("the secret"))
}

pub(super) fn with_tickets() -> GroupConfig {
    let mut config = config();
    config.validators.push(Arc::new(Until));
    config
}

/// One of the two members in the harness.
pub(super) struct Side {
    pub(super) entry: LocalEntry,
    pub(super) me: PeerId,
    pub(super) now: Now,
    pub(super) bonds: Bonds,
    pub(super) shared: Shared,
    pub(super) catalog: Catalog,
    pub(super) paths: Paths,
    pub(super) out: Outbox<CoreOutput>,
    pub(super) events: Vec<BondEvent>,
    pub(super) actions: Vec<CoreOutput>,
}

impl Side {
    pub(super) fn new(key: u8, config: &GroupConfig) -> Self {
        let network = Digest::from("net");
        let mut entry =
            LocalEntry::new(network, SecretKey::from_bytes(&[key; 32]), UnixMillis(WALL));
        let group = config.id;
        entry
            .edit(UnixMillis(WALL), |draft| {
                draft.groups().insert(group);
            })
            .expect("small");
        let me = entry.id();
        let catalog = Catalog::new(network, me);
        let shared = Shared::new(Rng::new([key; 32]));
        Self {
            entry,
            me,
            now: Now { mono: Instant::from_millis(1), wall: UnixMillis(WALL) },
            bonds: Bonds::new(config),
            shared,
            catalog,
            paths: Paths::default(),
            out: Outbox::new(),
            events: Vec::new(),
            actions: Vec::new(),
        }
    }

    /// Runs `act` on this side's bonds and collects the resulting events.
    pub(super) fn act<R>(&mut self, act: impl FnOnce(&mut Bonds, &mut Cx<'_>) -> R) -> R {
        let env = Env { now: self.now, catalog: &self.catalog, paths: &self.paths };
        let (me, shared, out) = (self.me, &mut self.shared, &mut self.out);
        let result = act(&mut self.bonds, &mut Cx { env, me, shared, out });
        while let Some(event) = self.bonds.next_event() {
            self.events.push(event);
        }
        result
    }

    pub(super) fn learn(&mut self, entry: &LocalEntry) {
        self.catalog.set(entry.signed().clone());
        let peer = entry.id();
        self.act(|bonds, cx| bonds.consider(&peer, cx));
    }

    pub(super) fn connect(&mut self, peer: PeerId, link: u64, binding: u8) {
        let path = Path { link: LinkId(link), rtt: Duration::ZERO, side: LinkSide::Dialer };
        self.paths.set(peer, Some(path));
        self.shared.links.insert(peer, Link { link: LinkId(link), binding: [binding; 32] });
        self.act(|bonds, cx| bonds.consider(&peer, cx));
    }

    pub(super) fn disconnect(&mut self, peer: PeerId) {
        self.paths.set(peer, None);
        self.shared.links.remove(&peer);
        self.shared.channels.on_disconnected(&peer);
        self.act(|bonds, cx| bonds.on_disconnected(&peer, cx));
    }

    pub(super) fn accept(&mut self, peer: PeerId, channel: ChannelId) {
        self.shared.channels.accept(peer, channel, self.now.mono);
    }

    pub(super) fn data(&mut self, channel: ChannelId, mut chunk: Bytes) {
        let first = self.shared.channels.first_frame(channel, &mut chunk, frames::opening_limit);
        if let Some(opened) = first {
            self.open(opened.expect("tests open well"));
        }
        while let Some((_, peer)) = self.shared.channels.owner(channel) {
            if !self.act(|bonds, cx| bonds.on_data(&peer, channel, &mut chunk, cx)) {
                return;
            }
        }
    }

    fn open(&mut self, Opened { peer, channel, frame, reader }: Opened) {
        let (open, sealed) = frames::read_open(&frame.payload).expect("tests open well");
        let kept =
            self.act(|bonds, cx| bonds.on_opened(peer, (channel, reader), &open, &sealed, cx));
        if let Err(code) = kept {
            self.out.push(CoreOutput::Close { channel, code });
        }
    }

    pub(super) fn down(&mut self, channel: ChannelId) {
        if let Some((_, peer)) = self.shared.channels.end(channel) {
            self.act(|bonds, cx| bonds.on_channel_down(&peer, channel, cx));
        }
    }

    /// Advances the clock and fires the timers that are due.
    pub(super) fn advance(&mut self, millis: u64) {
        let by = Duration::from_millis(millis);
        self.now.mono = self.now.mono + by;
        self.now.wall = UnixMillis(self.now.wall.0 + millis);
        while let Some(timer) = self.shared.timers.pop_due(self.now.mono) {
            self.act(|bonds, cx| match timer {
                Timer::Bond(_, peer) => bonds.on_timer(&peer, cx),
                Timer::Recheck(_, peer) => bonds.recheck(&peer, cx),
                Timer::Group(_)
                | Timer::Probe(_)
                | Timer::Tombstones(_)
                | Timer::DeletedLeases
                | Timer::Listing(_)
                | Timer::SaveStores => {}
            });
        }
    }

    /// Replaces this side's tickets with one that is valid for `millis` from now.
    pub(super) fn issue_ticket(&mut self, millis: u64) {
        let until = self.now.wall.0 + millis;
        let ticket = Ticket::new(Until.class(), Bytes::copy_from_slice(&until.to_be_bytes()));
        self.entry
            .edit(self.now.wall, |draft| {
                draft.tickets().clear();
                draft.tickets().insert(ticket.id(), ticket);
            })
            .expect("small");
    }

    pub(super) fn is_up(&self, peer: &PeerId) -> bool {
        self.bonds.get(peer).is_some()
    }

    /// Returns the bond events since the last call.
    pub(super) fn take_events(&mut self) -> Vec<BondEvent> {
        core::mem::take(&mut self.events)
    }
}

/// A channel event that is in flight to the other side.
#[derive(Clone, Debug)]
pub(super) enum Due {
    Up,
    Data(Bytes),
    Down,
}

/// Two members and the frames in flight between them. `sides[0]` has the smaller id.
pub(super) struct Harness {
    pub(super) sides: [Side; 2],
    /// For each side, maps its channel ids to the other side's.
    channels: [BTreeMap<ChannelId, ChannelId>; 2],
    /// The events in flight to each side, in the order in which they were sent.
    pub(super) queues: [VecDeque<(ChannelId, Due)>; 2],
    /// The codes with which each side closed channels.
    pub(super) closed: [Vec<CloseCode>; 2],
    next: u64,
}

impl Harness {
    /// Creates two members that are not yet connected.
    pub(super) fn new(configs: [&GroupConfig; 2]) -> Self {
        let mut sides = [Side::new(3, configs[0]), Side::new(4, configs[1])];
        if sides[0].me > sides[1].me {
            sides = [Side::new(4, configs[0]), Side::new(3, configs[1])];
        }
        let (channels, queues, closed) = Default::default();
        Self { sides, channels, queues, closed, next: 1 }
    }

    /// Creates two members that have met, before any frame of their handshake is delivered.
    pub(super) fn meeting(lineage: Option<u8>) -> Self {
        let mut harness = Self::new([&config(), &config()]);
        harness.meet(lineage);
        harness
    }

    /// Creates two members that have completed the handshake.
    pub(super) fn bonded() -> Self {
        let mut harness = Self::meeting(Some(7));
        harness.run();
        assert!(harness.is_up(), "a bond");
        harness.sides.iter_mut().for_each(|side| drop(side.take_events()));
        harness
    }

    pub(super) fn announce(&mut self, first: Announcement, second: Announcement) {
        self.sides[0].act(|bonds, cx| bonds.announce(first, cx));
        self.sides[1].act(|bonds, cx| bonds.announce(second, cx));
    }

    /// Gives each side the other's current peer record.
    pub(super) fn introduce(&mut self) {
        let [first, second] = &mut self.sides;
        first.learn(&second.entry);
        second.learn(&first.entry);
    }

    pub(super) fn link(&mut self) {
        self.next += 1;
        let [first, second] = &mut self.sides;
        first.connect(second.me, self.next, self.next as u8);
        second.connect(first.me, self.next, self.next as u8);
    }

    /// Makes both sides announce, exchange records and connect, without delivering any frames.
    pub(super) fn meet(&mut self, lineage: Option<u8>) {
        self.announce(announcement(1, lineage), announcement(2, lineage));
        self.introduce();
        self.link();
    }

    pub(super) fn unlink(&mut self) {
        self.collect();
        self.queues.iter_mut().for_each(VecDeque::clear);
        self.channels.iter_mut().for_each(BTreeMap::clear);
        let [first, second] = &mut self.sides;
        first.disconnect(second.me);
        second.disconnect(first.me);
    }

    pub(super) fn is_up(&self) -> bool {
        let [first, second] = &self.sides;
        first.is_up(&second.me) && second.is_up(&first.me)
    }

    /// Drains the actions of both sides into the delivery queues.
    pub(super) fn collect(&mut self) {
        for at in 0..2 {
            let actions: Vec<_> = self.sides[at].out.drain().collect();
            for action in actions {
                match &action {
                    CoreOutput::Open { channel, .. } => {
                        self.next += 1;
                        let theirs = ChannelId::driver(self.next);
                        self.channels[at].insert(*channel, theirs);
                        self.channels[1 - at].insert(theirs, *channel);
                        self.queues[1 - at].push_back((theirs, Due::Up));
                    }
                    CoreOutput::Write { channel, head, body } => {
                        let bytes = [head.as_slice(), body].concat().into();
                        self.send(at, *channel, Due::Data(bytes));
                    }
                    CoreOutput::Close { channel, code } => {
                        self.closed[at].push(*code);
                        self.send(at, *channel, Due::Down);
                    }
                    _ => {}
                }
                self.sides[at].actions.push(action);
            }
        }
    }

    fn send(&mut self, from: usize, channel: ChannelId, due: Due) {
        if let Some(theirs) = self.channels[from].get(&channel) {
            self.queues[1 - from].push_back((*theirs, due));
        }
    }

    /// Delivers the next queued event to side `to`. Returns false if there is none.
    pub(super) fn deliver(&mut self, to: usize) -> bool {
        self.collect();
        let Some((channel, due)) = self.queues[to].pop_front() else { return false };
        let from = self.sides[1 - to].me;
        let side = &mut self.sides[to];
        match due {
            Due::Up => side.accept(from, channel),
            Due::Data(bytes) => side.data(channel, bytes),
            Due::Down => side.down(channel),
        }
        true
    }

    /// Delivers events until both queues are empty.
    pub(super) fn run(&mut self) {
        while self.deliver(0) || self.deliver(1) {}
    }

    pub(super) fn advance(&mut self, millis: u64) {
        self.sides.iter_mut().for_each(|side| side.advance(millis));
        self.run();
    }
}

/// Returns a Raft vote request for the given lineage and replica id.
pub(super) fn vote(lineage: u8, storage_id: u8) -> Frame {
    let message = crate::raft::Message::Vote {
        term: crate::raft::Term(1),
        last: Position { term: crate::raft::Term(1), index: LogIndex(1) },
        transfer: false,
    };
    Frame::Raft {
        lineage: Lineage([lineage; 16]),
        storage_id: StorageId([storage_id; 16]),
        message,
    }
}
