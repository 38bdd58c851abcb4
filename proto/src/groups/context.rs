//! The context that all groups of a node share within a step: links, channels, timers, wants.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use bytes::Bytes;

use super::{
    Action, Counter, Env, Output,
    facts::{MissingSeeds, Report},
    probes::Probes,
};
use crate::{
    Short,
    by_peer::ByPeer,
    channels::Desk,
    core::Outbox,
    discovery::Abilities,
    ids::{ChannelId, GroupId, LinkId, PeerId},
    limits,
    refusals::{By, Refusals},
    rng::Rng,
    tickets::Leases,
    time::{Instant, TimerQueue},
    wire::{CloseCode, Head, Protocol},
};

/// The timers of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The handshake of a bond is overdue, or it is to be tried again.
    Bond(GroupId, PeerId),
    /// Tickets of a member are to be looked at.
    Tickets(GroupId, PeerId),
    /// The group's own deadline.
    Group(GroupId),
    /// A peer that leads groups is due for a probe.
    Probe(PeerId),
}

/// The progress of the node's search of its address sources (GRP-56).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Search {
    /// The host has reported no search.
    Unknown,
    Running,
    Done,
}

/// An admitted link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) link: LinkId,
    /// A value that the two ends of the link know, and nobody else.
    pub(super) binding: [u8; 32],
}

/// State that belongs to all groups of a node together.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) timers: TimerQueue<Timer>,
    /// A channel belongs to the bond with a peer in a group, exactly as long as the bond has the channel.
    pub(super) channels: Desk<(GroupId, PeerId)>,
    pub(super) links: BTreeMap<PeerId, Link>,
    pub(super) leases: Leases,
    pub(super) rng: Rng,
    pub(super) search: Search,
    /// The seeds that the node has to reach before a group bootstraps.
    pub(super) seeds: Option<MissingSeeds>,
    pub(super) probes: Probes,
    pub(super) refusals: Refusals<(GroupId, PeerId)>,
    /// A buffer for encoding, kept for its capacity.
    pub(super) scratch: Vec<u8>,
    /// The groups that each peer concerns: they want a link to it.
    pub(super) concerned: ByPeer<GroupId>,
    /// Reports that the host has not taken yet.
    pub(super) reports: VecDeque<Report>,
    next_serial: u64,
}

impl Shared {
    pub(super) const fn new(rng: Rng) -> Self {
        Self {
            timers: TimerQueue::new(),
            channels: Desk::new(Protocol::Group, limits::BOND_TIMEOUT),
            links: BTreeMap::new(),
            leases: Leases::new(),
            rng,
            search: Search::Unknown,
            seeds: None,
            probes: Probes::new(),
            refusals: Refusals::new(),
            scratch: Vec::new(),
            concerned: ByPeer::new(),
            reports: VecDeque::new(),
            next_serial: 0,
        }
    }

    /// GRP-56: true while the node may still find a cluster through its address sources or seeds.
    pub(super) fn is_searching(&self) -> bool {
        self.search == Search::Running || self.seeds.is_some()
    }

    /// Notes that one end refused the other as a member. Logged once.
    pub(super) fn refused(&mut self, group: GroupId, peer: PeerId, by: By, code: CloseCode) {
        if let Some(refusal) = self.refusals.note((group, peer), by, code) {
            if code == CloseCode::GROUP_NOT_FOUND {
                // Normal while a member restarts and opens its store.
                tracing::debug!(%peer, group = %Short(group), "no bond with this peer: {refusal}");
            } else {
                tracing::info!(%peer, group = %Short(group), "no bond with this peer: {refusal}");
            }
        }
    }
}

/// One step: facts to look at, state that groups share, and the place for its actions.
#[derive(Debug)]
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) me: PeerId,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Action>,
}

impl Cx<'_> {
    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    /// True if a peer's version knows of decisions about histories (GRP-14).
    pub(super) fn reads_decisions(&self, peer: &PeerId) -> bool {
        self.has_ability(peer, Abilities::CONFLICTS)
    }

    pub(super) fn has_ability(&self, peer: &PeerId, ability: Abilities) -> bool {
        self.env.catalog.get(peer).is_some_and(|entry| entry.abilities().has(ability))
    }

    /// True unless both this node and the peer advertise [`Abilities::LIFECYCLE`].
    pub(super) fn is_legacy(&self, peer: &PeerId) -> bool {
        let catalog = self.env.catalog;
        !self.has_ability(peer, Abilities::LIFECYCLE)
            || catalog.local().is_some_and(|ours| !ours.abilities().has(Abilities::LIFECYCLE))
    }

    /// True if the peer is known to run a released version. A missing entry says nothing.
    pub(super) fn is_outdated(&self, peer: &PeerId) -> bool {
        self.env.catalog.get(peer).is_some() && self.is_legacy(peer)
    }

    /// Tells the host something about a group.
    pub(super) fn output(&mut self, group: GroupId, output: Output) {
        self.out.push(Action::Output { group, output });
    }

    pub(super) fn count(&mut self, counter: Counter) {
        self.out.push(Action::Count(counter));
    }

    pub(super) fn set_timer(&mut self, timer: Timer, at: Option<Instant>) {
        self.shared.timers.set(timer, at);
    }

    /// Opens a channel for the bond with a peer in a group.
    pub(super) fn open(&mut self, link: LinkId, bond: (GroupId, PeerId)) -> ChannelId {
        let channel = self.shared.channels.open(bond);
        self.out.push(Action::Open { link, channel });
        channel
    }

    /// A number for the next `OPEN`.
    pub(super) const fn next_serial(&mut self) -> u64 {
        self.shared.next_serial += 1;
        self.shared.next_serial
    }

    pub(super) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        self.out.push(Action::Write { channel, head, body });
    }

    /// Ends a channel of a bond, unless it has ended.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) {
        if self.shared.channels.end(channel).is_some() {
            self.out.push(Action::Close { channel, code });
        }
    }

    pub(super) fn want(&mut self, peer: PeerId, group: GroupId) {
        if self.shared.concerned.add(peer, group) {
            self.out.push(Action::Want(peer));
        }
    }

    pub(super) fn unwant(&mut self, peer: PeerId, group: GroupId) {
        if self.shared.concerned.remove(&peer, &group) {
            self.out.push(Action::Unwant(peer));
        }
    }
}
