//! The state that all replicas of a node share, and the context of one step.

use super::events::{Action, Config, Env, Report};
use crate::{
    authorization::{Requirements, Stage, Subject},
    core::Outbox,
    ids::{ChannelId, GroupId, LinkId, PeerId},
    limits,
    rng::Rng,
    support::{by_peer::ByPeer, channels::ChannelTable, resources::Resources, sorted::SortedMap},
    time::Instant,
    wire::{CloseCode, Protocol},
};

/// Where a core without shared resources starts to number its channels. Programs may run it beside
/// a streams core, which starts at zero.
const FIRST_UNSHARED: u64 = 1 << 50;

/// The state that belongs to all replicas of a node together.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) me: PeerId,
    pub(super) rng: Rng,
    pub(super) channels: ChannelTable<(GroupId, PeerId)>,
    /// The connection to each peer, with its binding.
    pub(super) links: SortedMap<PeerId, (LinkId, [u8; 32])>,
    /// The collections that need a connection to each peer.
    pub(super) wants: ByPeer<GroupId>,
    pub(super) search: Search,
    pub(super) resources: Resources,
}

/// The node's search for peers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    pub(super) looking: bool,
    pub(super) seeds_until: Option<Instant>,
}

impl Search {
    pub(super) fn is_dialling_seeds(self, now: Instant) -> bool {
        self.seeds_until.is_some_and(|until| until > now)
    }

    pub(super) fn is_running(self, now: Instant) -> bool {
        self.looking || self.is_dialling_seeds(now)
    }
}

impl Shared {
    pub(super) const fn new(me: PeerId, rng: Rng) -> Self {
        // A transport that outlives a core may still deliver data for the channels of that core.
        let first_channel = FIRST_UNSHARED + ((rng.tag() as u64) << 32);
        Self {
            me,
            rng,
            channels: ChannelTable::new(limits::EVENTUAL_HANDSHAKE),
            links: SortedMap::new(),
            wants: ByPeer::new(),
            search: Search { looking: false, seeds_until: None },
            resources: Resources::unshared(first_channel),
        }
    }
}

/// The context of one step of one replica.
#[derive(Debug)]
pub(super) struct Cx<'a> {
    pub(super) id: GroupId,
    pub(super) env: Env<'a>,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Action>,
}

impl Cx<'_> {
    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    pub(super) fn report(&mut self, report: impl Into<Option<Report>>) {
        self.out.extend(report.into().map(|report| Action::Report(self.id, report)));
    }

    pub(super) fn want(&mut self, peer: PeerId, wanted: bool) {
        if wanted && self.shared.wants.add(peer, self.id) {
            self.out.push(Action::Want(peer));
        } else if !wanted && self.shared.wants.remove(&peer, &self.id) {
            self.out.push(Action::Unwant(peer));
        }
    }

    pub(super) fn open(&mut self, peer: PeerId, link: LinkId) -> ChannelId {
        let channel = self.shared.resources.next_channel(Protocol::Stream);
        self.shared.channels.assign(channel, (self.id, peer));
        self.out.push(Action::Open(link, channel));
        channel
    }

    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) {
        self.shared.channels.end(channel);
        self.out.push(Action::Close(channel, code));
    }

    /// EVT-31: checks whether a peer may be a member, and returns when to check again.
    pub(super) fn admit(
        &mut self,
        config: &Config,
        peer: &PeerId,
        stage: Stage,
    ) -> Result<Option<Instant>, CloseCode> {
        let Env { now, catalog, paths } = self.env;
        let entry = catalog.get(peer).ok_or(CloseCode::UNKNOWN_PEER)?;
        let required = Requirements { predicate: &config.require, validators: &config.validators };
        let subject = Subject::new(entry, stage, paths);
        let decision = required.check(subject, &mut self.shared.resources, now);
        // A refused member is checked again at the next attempt to connect.
        decision.with_code(CloseCode::GROUP_NOT_ALLOWED).map(|()| decision.recheck)
    }
}
