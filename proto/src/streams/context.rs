//! The context that producers and consumers share within a step: timers, channels, wants.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    string::String,
};

use bytes::Bytes;

use super::{
    Action, Change, DeadJob, Env, Report,
    namesakes::Types,
    own::{OwnChannels, is_own},
    reports::Reports,
};
use crate::{
    by_peer::ByPeer,
    channels::{Desk, Forwarded},
    core::Outbox,
    discovery::{PeerEntry, PeerInfo},
    ids::{ChannelId, ConsumerId, PeerId, ProducerId, StreamId, SubscriptionId},
    limits,
    refusals::{By, Refusals},
    rng::Rng,
    tickets::{Leases, Refusal, TicketValidator, Verdict},
    time::{Instant, TimerQueue},
    wire::{CloseCode, Head, Protocol},
};

/// The timers of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A consumer of ours may have stalled for too long.
    Lag(ProducerId, SubscriptionId),
    /// A consumer of ours whose link was lost did not come back.
    Absent(ProducerId, SubscriptionId),
    /// A consumer of ours whose link was replaced did not subscribe on the new one.
    ConsumerMoved(ProducerId, SubscriptionId),
    /// A producer whose link was replaced did not accept us on the new one.
    ProducerMoved(ConsumerId, PeerId),
    /// Items of a producer's workers are due again, or a crew was away for long.
    Crews(ProducerId),
    /// Tickets of a consumer of ours are to be looked at.
    ConsumerTickets(ProducerId, SubscriptionId),
    /// A subscription of ours waits to be tried again, or for its answer.
    Attempt(ConsumerId, PeerId),
    /// The acknowledgement deadline of a job from this producer passes.
    Ack(ConsumerId, PeerId),
    /// A producer left the catalog; what it had sent has had its time to arrive.
    Leave(ConsumerId, PeerId),
    /// Tickets of a producer that we consume from are to be looked at.
    ProducerTickets(ConsumerId, PeerId),
}

/// The direction in which items would go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    In,
    Out,
}

/// The owner of a channel.
#[derive(Clone, Copy, Debug)]
pub(super) enum Route {
    /// A consumer of a producer of ours.
    Producer(ProducerId, SubscriptionId),
    /// A producer that a consumer of ours follows.
    Consumer(ConsumerId, PeerId),
    /// Functions: the peer calls on it.
    Calls,
}

/// State that belongs to all producers and consumers of a node together.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) timers: TimerQueue<Timer>,
    pub(super) channels: Desk<Route>,
    pub(super) rng: Rng,
    pub(super) types: Types,
    pub(super) refusals: Refusals<(Way, StreamId, PeerId)>,
    pub(super) own: OwnChannels,
    pub(super) reports: Reports,
    /// The consumers that follow a peer: they want a link to it.
    pub(super) followers: ByPeer<ConsumerId>,
    /// The subscriptions that a peer has, or lost with its link, at producers here.
    pub(super) subscribers: ByPeer<(ProducerId, SubscriptionId)>,
    /// Names under which consumers that are about to be opened share the items.
    pub(super) crews: BTreeMap<ConsumerId, String>,
    /// Workers about to be opened whose host tracks jobs.
    pub(super) tracked: BTreeSet<ConsumerId>,
    /// Reports for workers that the host has not taken, in order; the workers' windows bound them.
    pub(super) jobs: VecDeque<Report>,
    /// Dead letters that the host has not taken; [`limits::JOBS`] bounds those of a step.
    pub(super) dead: VecDeque<DeadJob>,
    leases: Leases,
    next_subscription: u64,
    /// Events of channels on which peers call functions, for the core of these.
    pub(super) calls: VecDeque<Forwarded>,
}

impl Shared {
    pub(super) const fn new(rng: Rng) -> Self {
        Self {
            timers: TimerQueue::new(),
            channels: Desk::new(Protocol::Stream, limits::SUBSCRIBE_TIMEOUT),
            rng,
            types: Types::new(),
            refusals: Refusals::new(),
            own: OwnChannels::new(),
            reports: Reports::new(),
            followers: ByPeer::new(),
            subscribers: ByPeer::new(),
            crews: BTreeMap::new(),
            tracked: BTreeSet::new(),
            jobs: VecDeque::new(),
            dead: VecDeque::new(),
            leases: Leases::new(),
            next_subscription: 0,
            calls: VecDeque::new(),
        }
    }
}

/// One step: facts to look at, state that streams share, and the place for its actions.
#[derive(Debug)]
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Action>,
}

impl Shared {
    /// Passes an event of a channel on which a peer calls on to functions. A host that has this core alone never takes
    /// any: then they are dropped.
    pub(super) fn call(&mut self, event: Forwarded) {
        if self.calls.len() < limits::STREAM_REPORTS {
            self.calls.push_back(event);
        }
    }
}

impl<'a> Cx<'a> {
    /// Notes that one end refused the other, or cut it off. Logged once.
    pub(super) fn refused(
        &mut self,
        (way, stream, peer): (Way, StreamId, PeerId),
        by: By,
        code: CloseCode,
    ) {
        let Some(refusal) = self.shared.refusals.note((way, stream, peer), by, code) else {
            return;
        };
        let name = self.shared.types.name(&stream);
        match way {
            Way::In => {
                tracing::info!(%peer, stream = %name, "nothing is consumed from this peer: {refusal}")
            }
            Way::Out => {
                tracing::info!(%peer, stream = %name, "nothing is sent to this peer: {refusal}")
            }
        }
    }

    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    pub(super) fn publish(&mut self, change: Change) {
        self.out.push(Action::Publish(change));
    }

    pub(super) fn set_timer(&mut self, timer: Timer, at: Option<Instant>) {
        self.shared.timers.set(timer, at);
    }

    pub(super) fn next_subscription(&mut self) -> SubscriptionId {
        self.shared.next_subscription += 1;
        SubscriptionId(self.shared.next_subscription)
    }

    /// The entry of a peer that is visible now, or our own.
    pub(super) fn entry(&self, peer: &PeerId) -> Option<&'a PeerEntry> {
        match self.env.catalog.local() {
            Some(ours) if ours.id() == *peer => Some(ours.entry()),
            _ => self.env.catalog.get(peer),
        }
    }

    /// Opens a channel to a peer under an id of streams, if there is a link; to ourselves there always is.
    pub(super) fn open(&mut self, peer: &PeerId, route: Route) -> Option<ChannelId> {
        let channel = if *peer == self.env.catalog.local_id() {
            self.shared.own.open()
        } else {
            let link = self.env.paths.get(peer)?.link;
            let channel = self.shared.channels.open(route);
            self.out.push(Action::Open { link, channel });
            return Some(channel);
        };
        self.shared.channels.assign(channel, route);
        Some(channel)
    }

    pub(super) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        if is_own(channel) {
            self.shared.own.write(channel, head, body);
        } else {
            self.out.push(Action::Write { channel, head, body });
        }
    }

    /// Ends a channel, whoever owns it.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) {
        self.shared.channels.end(channel);
        if is_own(channel) {
            self.shared.own.close(channel, code);
        } else {
            self.out.push(Action::Close { channel, code });
        }
    }

    /// Notes that a consumer follows a peer, and asks for a link, unless the peer is ourselves.
    pub(super) fn follow(&mut self, peer: PeerId, consumer: ConsumerId) {
        if self.shared.followers.add(peer, consumer) && peer != self.env.catalog.local_id() {
            self.out.push(Action::Want(peer));
        }
    }

    /// Notes that a consumer does not follow a peer any more.
    pub(super) fn unfollow(&mut self, peer: PeerId, consumer: ConsumerId) {
        if self.shared.followers.remove(&peer, &consumer) && peer != self.env.catalog.local_id() {
            self.out.push(Action::Unwant(peer));
        }
    }

    /// The entry of a peer with the round-trip time to it.
    pub(super) fn info(&self, entry: &PeerEntry) -> PeerInfo {
        PeerInfo::new(entry.clone(), self.env.paths.rtt(&entry.id()))
    }

    /// Whether a peer has the tickets, and until when. STR-11: from the first look on the end is also
    /// a moment of the monotonic clock, so that a wall clock that is set back extends nothing.
    pub(super) fn tickets(
        &mut self,
        validators: &[alloc::sync::Arc<dyn TicketValidator>],
        entry: &PeerEntry,
    ) -> Result<Verdict, Refusal> {
        self.shared.leases.judge(validators, entry, self.env.now)
    }

    /// When tickets with this verdict have to be looked at again: on expiry, but at least once a second,
    /// because wall clocks jump and tickets are revoked (STR-11).
    pub(super) fn ticket_check(&self, verdict: Verdict) -> Option<Instant> {
        Leases::next_look(verdict, self.env.now)
    }
}
