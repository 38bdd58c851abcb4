//! The context that all groups of a node share within a step: connections, channels and timers.

use alloc::{collections::BTreeSet, vec::Vec};

use bytes::Bytes;

use super::{
    CoreOutput, Counter, Env, MissingSeeds, Output, ProcessId,
    existing_network::ExistingNetwork,
    known_stores::{KnownStores, ReportedStores},
    leader_probes::Probes,
    lifecycle::Stopwatch,
    seed_confirmations::SeedConfirmations,
    tombstones::Tombstones,
};
use crate::{
    core::Outbox,
    discovery::{
        Abilities, PeerEntry, SearchObstacles, StoredGroup,
        known_data::{HolderId, padded},
    },
    ids::{ChannelId, GroupId, LinkId, PeerId},
    limits,
    rng::Rng,
    support::{
        by_peer::ByPeer,
        channels::ChannelTable,
        refusals::{By, Refusals},
        resources::Resources,
        sorted::SortedMap,
        title::Title,
    },
    time::{Instant, TimerQueue, UnixMillis},
    wire::{CloseCode, Head, Protocol},
};

/// The timers of the groups core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A bond's handshake times out, or its retry is due.
    Bond(GroupId, PeerId),
    /// Check the authorization of a peer again.
    Recheck(GroupId, PeerId),
    /// The group's own deadline.
    Group(GroupId),
    /// A peer that leads groups is due for a probe.
    Probe(PeerId),
    /// The delivery of tombstones to a peer is retried.
    Tombstones(PeerId),
    /// A lease on a lock of a deleted group may have ended.
    DeletedLeases,
    /// The known stores may have changed since they were saved.
    SaveStores,
    /// This node's record is due to list a group that was joined.
    Listing(GroupId),
}

/// The progress of the node's search of its address sources (GRP-56).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    /// The host has reported no search.
    Unknown,
    Running,
    Done,
}

/// Counts the searches that a node's groups have requested. One runs at a time, and serves all that
/// needed it when it began (GRP-172).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RepeatedSearches {
    pub(super) finished: u64,
    pub(super) is_running: bool,
}

/// An admitted link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) link: LinkId,
    /// The connection's channel binding, a secret known only to its two ends.
    pub(super) binding: [u8; 32],
}

/// State that belongs to all groups of a node together.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) timers: TimerQueue<Timer>,
    /// The group and peer that own each channel. A channel is listed exactly as long as their bond
    /// uses it.
    pub(super) channels: ChannelTable<(GroupId, PeerId)>,
    pub(super) links: SortedMap<PeerId, Link>,
    pub(super) rng: Rng,
    pub(super) resources: Resources,
    pub(super) search: Search,
    /// The seeds that the node has to reach before a group bootstraps.
    pub(super) seeds: Option<MissingSeeds>,
    pub(super) obstacles: SearchObstacles,
    /// The processes of this host that run, and do not answer (GRP-182).
    pub(super) silent_processes: BTreeSet<PeerId>,
    /// True once this node knows that its network was founded (DISC-82).
    pub(super) is_founded: bool,
    /// True once a group of this node has entered a lineage that was restored or recovered.
    pub(super) is_rolled_back: bool,
    /// The id of this run of the node, if the driver can prove the end of others.
    pub(super) process: Option<ProcessId>,
    pub(super) repeated: RepeatedSearches,
    /// `None` unless a bootstrap needs a confirmation of the seeds.
    pub(super) confirmations: Option<SeedConfirmations>,
    /// The end of the node's shutdown, once that has begun.
    pub(super) leave_by: Option<Instant>,
    /// The groups that this node leads and could hand over, and when the next transfer is due (GRP-141).
    pub(super) led: BTreeSet<GroupId>,
    pub(super) next_transfer: Instant,
    pub(super) probes: Probes,
    pub(super) tombstones: Tombstones,
    pub(super) existing: ExistingNetwork,
    pub(super) known_stores: KnownStores,
    pub(super) reported_stores: ReportedStores,
    pub(super) refusals: Refusals<(GroupId, PeerId)>,
    /// A buffer for encoding, kept for its capacity.
    pub(super) scratch: Vec<u8>,
    /// The groups that need a connection to each peer.
    pub(super) concerned: ByPeer<GroupId>,
    /// The outputs that go ahead of the others of the current step.
    pub(super) reports: Vec<CoreOutput>,
    unnamed_waits: SortedMap<(HolderId, UnixMillis), Stopwatch>,
    next_serial: u64,
}

impl Shared {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            timers: TimerQueue::new(),
            channels: ChannelTable::new(limits::BOND_TIMEOUT),
            links: SortedMap::new(),
            rng,
            resources: Resources::unshared(0),
            search: Search::Unknown,
            seeds: None,
            obstacles: SearchObstacles::NONE,
            silent_processes: BTreeSet::new(),
            is_founded: false,
            is_rolled_back: false,
            process: None,
            repeated: RepeatedSearches::default(),
            confirmations: None,
            leave_by: None,
            led: BTreeSet::new(),
            next_transfer: Instant::ZERO,
            probes: Probes::default(),
            tombstones: Tombstones::default(),
            existing: ExistingNetwork::default(),
            known_stores: KnownStores::default(),
            reported_stores: ReportedStores::default(),
            refusals: Refusals::new(),
            scratch: Vec::new(),
            concerned: ByPeer::new(),
            reports: Vec::new(),
            unnamed_waits: SortedMap::new(),
            next_serial: 0,
        }
    }

    /// GRP-91: returns the time that this node's groups have spent on a claim that names no group.
    pub(super) fn unnamed_wait(&mut self, holder: HolderId, claim: UnixMillis) -> &mut Stopwatch {
        let key = (holder, claim);
        if self.unnamed_waits.len() >= limits::BONDS && !self.unnamed_waits.contains_key(&key) {
            self.unnamed_waits.pop_first();
        }
        self.unnamed_waits.entry(key).or_default()
    }

    /// Forgets that time once the peer lists no such store, because a later one is another store.
    pub(super) fn reset_unnamed_wait(&mut self, entry: &PeerEntry) {
        let unnamed = [StoredGroup::Unlisted, StoredGroup::InZone];
        if !unnamed.iter().any(|item| entry.stores(&item.id())) {
            self.unnamed_waits.remove(&(padded(entry.id().as_bytes()), entry.started()));
        }
    }

    /// Records that this node or the peer refused the other as a member, and logs it once.
    pub(super) fn refused(
        &mut self,
        group: GroupId,
        peer: PeerId,
        by: By,
        code: CloseCode,
        now: Instant,
    ) {
        if let Some(refusal) = self.refusals.note((group, peer), by, code, now) {
            if code == CloseCode::GROUP_NOT_FOUND {
                // Normal while a member restarts and opens its store.
                tracing::debug!(%peer, group = %Title(group), "cannot connect to this peer as a group member: {refusal}");
            } else {
                tracing::info!(%peer, group = %Title(group), "cannot connect to this peer as a group member: {refusal}");
            }
        }
    }
}

/// The context of one step: the read-only environment, the shared state and the outbox.
#[derive(Debug)]
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) me: PeerId,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<CoreOutput>,
}

impl Cx<'_> {
    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    /// Returns true if the IP addresses of one record include those of the other, apart from loopback.
    /// One common address is not enough: hosts share those of NATs and container bridges.
    pub(super) fn is_on_host(&self, peer: &PeerId) -> bool {
        let includes = |all: &PeerEntry, some: &PeerEntry| {
            let is_listed = |ip| all.addresses().any(|it| it.socket().ip() == ip);
            let mut ips = some.addresses().map(|it| it.socket().ip()).peekable();
            ips.peek().is_some() && ips.all(|ip| ip.is_loopback() || is_listed(ip))
        };
        let records = self.env.catalog.local().zip(self.env.catalog.last_record(peer));
        records.is_some_and(|(ours, theirs)| includes(ours, theirs) || includes(theirs, ours))
    }

    pub(super) fn has_ability(&self, peer: &PeerId, ability: Abilities) -> bool {
        self.env.catalog.get(peer).is_some_and(|entry| entry.abilities().has(ability))
    }

    /// True if the peer is known to lack one of the abilities. A peer without a record does not count.
    pub(super) fn lacks(&self, peer: &PeerId, abilities: Abilities) -> bool {
        self.env.catalog.get(peer).is_some_and(|entry| !entry.abilities().has(abilities))
    }

    /// STORE-72: true if a restore or a recovery may have discarded whole groups of this network.
    pub(super) fn follows_rollback(&self) -> bool {
        let catalog = self.env.catalog;
        let mut entries = catalog.peers().map(|entry| entry.abilities());
        self.shared.is_rolled_back
            || catalog.local().is_some_and(|ours| ours.abilities().has(Abilities::RESTORED))
            || entries.any(|abilities| abilities.has(Abilities::RESTORED))
    }

    /// Sends a group's output to the host.
    pub(super) fn output(&mut self, group: GroupId, output: Output) {
        self.out.push(CoreOutput::Output { group, output });
    }

    /// Like [`output`](Self::output), but ahead of the step's other outputs.
    pub(super) fn report(&mut self, group: GroupId, output: impl Into<Output>) {
        self.shared.reports.push(CoreOutput::Output { group, output: output.into() });
    }

    pub(super) fn count(&mut self, counter: Counter) {
        self.out.push(CoreOutput::Count(counter));
    }

    pub(super) fn set_timer(&mut self, timer: Timer, at: Option<Instant>) {
        self.shared.timers.set(timer, at);
    }

    /// Opens a channel for the bond with a peer in a group.
    pub(super) fn open(&mut self, link: LinkId, bond: (GroupId, PeerId)) -> ChannelId {
        let channel = self.shared.resources.next_channel(Protocol::Group);
        self.shared.channels.assign(channel, bond);
        self.out.push(CoreOutput::Open { link, channel });
        channel
    }

    /// Returns a number that is higher than all earlier ones, for an `OPEN` frame or a request.
    pub(super) const fn next_serial(&mut self) -> u64 {
        self.shared.next_serial += 1;
        self.shared.next_serial
    }

    pub(super) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        self.out.push(CoreOutput::Write { channel, head, body });
    }

    /// Closes a channel of a bond, unless it is already closed.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) {
        if self.shared.channels.end(channel).is_some() {
            self.out.push(CoreOutput::Close { channel, code });
        }
    }

    pub(super) fn want(&mut self, peer: PeerId, group: GroupId) {
        if self.shared.concerned.add(peer, group) {
            self.out.push(CoreOutput::Want(peer));
        }
    }

    pub(super) fn unwant(&mut self, peer: PeerId, group: GroupId) {
        if self.shared.concerned.remove(&peer, &group) {
            self.out.push(CoreOutput::Unwant(peer));
        }
    }
}
