//! The context that producers and consumers share within a step: timers, channels and connection
//! requests.

use alloc::sync::Arc;

use bytes::Bytes;

use super::{
    Change, Counter, Env, Output, loopback::LoopbackChannels, records::Records, reports::Reports,
    type_matching::Types, visitors::Succession,
};
use crate::{
    authorization::{Decision, Requirements, Stage, Subject},
    core::Outbox,
    discovery::PeerEntry,
    ids::{ChannelId, ConsumerId, PeerId, ProducerId, StreamId, SubscriptionId},
    limits,
    rng::Rng,
    schema::layouts::Layouts,
    support::{
        by_peer::ByPeer,
        channels::ChannelTable,
        refusals::{By, Refusal, Refusals},
        resources::Resources,
        sorted::SortedSet,
    },
    time::{Instant, TimerQueue},
    wire::{CloseCode, Head, Protocol},
};

/// The timers of the streams core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A subscriber of a local producer may have exceeded the lag timeout.
    Lag(ProducerId, SubscriptionId),
    /// A disconnected subscriber did not reconnect in time.
    DisconnectedConsumer(ProducerId, SubscriptionId),
    /// A subscriber did not resubscribe after a connection migration.
    ConsumerMigration(ProducerId, SubscriptionId),
    /// A producer did not accept the subscription after a connection migration.
    ProducerMigration(ConsumerId, PeerId),
    /// An interrupted subscription has not been resumed in time.
    Resume(ConsumerId, PeerId),
    /// Jobs are due for redelivery, or a consumer group has been empty for too long.
    ConsumerGroups(ProducerId),
    /// Check the authorization of a subscriber again.
    RecheckConsumer(ProducerId, SubscriptionId),
    /// The backoff or the timeout of a subscription attempt ends.
    Attempt(ConsumerId, PeerId),
    /// The acknowledgement deadline of a job from this producer passes.
    Ack(ConsumerId, PeerId),
    /// The grace period for the in-flight items of a producer that left the catalog ends.
    Leave(ConsumerId, PeerId),
    /// Check the authorization of a remote producer again.
    RecheckProducer(ConsumerId, PeerId),
    /// A consumer with a preference ranks its producers again.
    Review(ConsumerId),
    /// A consumer's grown window is compared with its recent throughput.
    Window(ConsumerId, PeerId),
    /// A producer stops keeping a grown replay buffer for consumers that left.
    ReplayBuffer(ProducerId),
    /// A producer returns the items that its former consumers have not acknowledged.
    Undelivered(ProducerId),
    /// A producer checks the peers without a subscription again, because one of them has failed.
    Audience(ProducerId),
    /// A producer stops waiting for further subscribers.
    Linger(ProducerId),
    /// A consumer has finished with a closing producer, and continues with the later ones.
    Successors(StreamId, ProducerId),
    /// Windows and replay buffers are shrunk, because the memory budget was short.
    Reclaim,
}

/// Whether a subscription is incoming or outgoing, by the direction of its items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    In,
    Out,
}

/// The owner of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// The channel serves a subscriber of a local producer.
    Producer(ProducerId, SubscriptionId),
    /// The channel connects a local consumer to a producer.
    Consumer(ConsumerId, PeerId),
}

/// State that belongs to all producers and consumers of a node together.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) timers: TimerQueue<Timer>,
    pub(super) channels: ChannelTable<Route>,
    pub(super) rng: Rng,
    pub(super) resources: Resources,
    pub(super) types: Types,
    pub(super) refusals: Refusals<(Direction, StreamId, PeerId)>,
    pub(super) loopback: LoopbackChannels,
    pub(super) reports: Reports,
    /// The local consumers that need a connection to each peer.
    pub(super) followers: ByPeer<ConsumerId>,
    /// The local consumers whose ranking depends on each peer's record, including this node's.
    pub(super) ranked: ByPeer<ConsumerId>,
    /// Each peer's current and disconnected subscriptions to local producers.
    pub(super) subscribers: ByPeer<(ProducerId, SubscriptionId)>,
    /// The local producers that record when each peer is excluded.
    pub(super) audiences: ByPeer<ProducerId>,
    /// The local producers that check every peer in the catalog (STR-49).
    pub(super) restricted: SortedSet<ProducerId>,
    pub(super) records: Records,
    pub(super) succession: Succession,
    /// True while discovery may be about to add peers to the catalog (DISC-55).
    pub(super) is_searching: bool,
    /// The time after which no producer lingers, because the node is shutting down.
    pub(super) linger_limit: Option<Instant>,
    /// The incarnation of the newest local producer.
    pub(super) last_incarnation: u64,
    next_subscription: u64,
}

impl Shared {
    pub(super) fn new(rng: Rng) -> Self {
        Self {
            timers: TimerQueue::new(),
            channels: ChannelTable::new(limits::SUBSCRIBE_TIMEOUT),
            rng,
            resources: Resources::unshared(0),
            types: Types::default(),
            refusals: Refusals::new(),
            loopback: LoopbackChannels::default(),
            reports: Reports::default(),
            followers: ByPeer::new(),
            ranked: ByPeer::new(),
            subscribers: ByPeer::new(),
            audiences: ByPeer::new(),
            restricted: SortedSet::new(),
            records: Records::default(),
            succession: Succession::default(),
            is_searching: false,
            linger_limit: None,
            last_incarnation: 0,
            next_subscription: 0,
        }
    }
}

/// The context of one step: the read-only environment, the shared state and the outbox.
#[derive(Debug)]
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) shared: &'a mut Shared,
    pub(super) out: &'a mut Outbox<Output>,
}

impl<'a> Cx<'a> {
    /// Records that one end refused or disconnected the other, and logs it once.
    pub(super) fn refused(
        &mut self,
        (direction, stream, peer): (Direction, StreamId, PeerId),
        by: By,
        code: CloseCode,
    ) {
        let (of, now) = ((direction, stream, peer), self.now());
        let Some(refusal) = self.shared.refusals.note(of, by, code, now) else {
            return;
        };
        let name = self.shared.types.name(&stream);
        match direction {
            Direction::In => {
                tracing::info!(%peer, stream = %name, "cannot subscribe to this producer: {refusal}")
            }
            Direction::Out => {
                tracing::info!(%peer, stream = %name, "not sending to this consumer: {refusal}")
            }
        }
    }

    /// STR-65: records a refusal because of the item type, and warns of each difference once.
    pub(super) fn refused_type(
        &mut self,
        of: (Direction, StreamId, PeerId),
        layouts: &Layouts,
        difference: &Arc<str>,
    ) {
        let (direction, _, peer) = of;
        let (by, effect) = match direction {
            Direction::In => (By::Them, "cannot subscribe to this producer"),
            Direction::Out => (By::Us, "not sending to this consumer"),
        };
        let refusal = Refusal { by, code: CloseCode::STREAM_OTHER_TYPE };
        if self.shared.refusals.note_difference(of, refusal, difference, self.env.now.mono) {
            let remedy = refusal.remedy().unwrap_or_default();
            tracing::warn!(%peer, stream = %layouts.name, "{effect}: {difference}; {remedy}");
        }
    }

    pub(super) const fn now(&self) -> Instant {
        self.env.now.mono
    }

    pub(super) fn publish(&mut self, change: Change) {
        self.out.push(Output::Publish(change));
    }

    pub(super) fn set_timer(&mut self, timer: Timer, at: Option<Instant>) {
        self.shared.timers.set(timer, at);
    }

    pub(super) fn next_subscription(&mut self) -> SubscriptionId {
        self.shared.next_subscription += 1;
        SubscriptionId(self.shared.next_subscription)
    }

    /// Returns the visible record of a peer, or this node's own.
    pub(super) fn entry(&self, peer: &PeerId) -> Option<&'a PeerEntry> {
        match self.env.catalog.local() {
            Some(ours) if ours.id() == *peer => Some(ours.entry()),
            _ => self.env.catalog.get(peer),
        }
    }

    /// Returns `true` once the host has set the deadline of the node's shutdown.
    pub(super) const fn is_leaving(&self) -> bool {
        self.shared.linger_limit.is_some()
    }

    /// Returns `true` if a channel to this peer can be opened now.
    pub(super) fn is_connected(&self, peer: &PeerId) -> bool {
        *peer == self.env.catalog.local_id() || self.env.paths.get(peer).is_some()
    }

    /// Opens a stream channel to a connected peer, or a loopback channel to this node.
    pub(super) fn open(&mut self, peer: &PeerId, route: Route) -> Option<ChannelId> {
        let channel = if *peer == self.env.catalog.local_id() {
            self.shared.loopback.open()
        } else {
            let link = self.env.paths.get(peer)?.link;
            let channel = self.shared.resources.next_channel(Protocol::Stream);
            self.out.push(Output::Open { link, channel });
            channel
        };
        self.shared.channels.assign(channel, route);
        Some(channel)
    }

    /// Keeps a worker's channel open when its link is replaced by a better one (LINK-41).
    pub(super) fn mark_jobs(&mut self, channel: ChannelId) {
        if !self.shared.loopback.contains(channel) {
            self.out.push(Output::CarriesJobs(channel));
        }
    }

    #[inline]
    pub(super) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        if self.shared.loopback.contains(channel) {
            self.shared.loopback.write(channel, head, body);
        } else {
            self.out.push(Output::Write { channel, head, body });
        }
    }

    /// Closes a channel and removes it from the channel table.
    pub(super) fn close(&mut self, channel: ChannelId, code: CloseCode) {
        self.shared.channels.end(channel);
        if self.shared.loopback.contains(channel) {
            self.shared.loopback.close(channel, code);
        } else {
            self.out.push(Output::Close { channel, code });
        }
    }

    /// Closes a channel that has no subscription, and counts that.
    pub(super) fn refuse(&mut self, channel: ChannelId, code: CloseCode) {
        self.out.push(Output::Count(Counter::Refused(code)));
        self.close(channel, code);
    }

    /// Records that a consumer needs a peer, and requests a connection unless the peer is
    /// this node.
    pub(super) fn follow(&mut self, peer: PeerId, consumer: ConsumerId) {
        if self.shared.followers.add(peer, consumer) && peer != self.env.catalog.local_id() {
            self.out.push(Output::Want(peer));
        }
    }

    /// Records that a consumer no longer needs a connection to a peer.
    pub(super) fn unfollow(&mut self, peer: PeerId, consumer: ConsumerId) {
        if self.shared.followers.remove(&peer, &consumer) && peer != self.env.catalog.local_id() {
            self.out.push(Output::Unwant(peer));
        }
    }

    /// STR-11: checks a peer against the requirements of a producer or consumer.
    pub(super) fn authorize(
        &mut self,
        required: Requirements<'_>,
        entry: &PeerEntry,
        stage: Stage,
    ) -> Decision {
        let subject = Subject::new(entry, stage, self.env.paths);
        required.check(subject, &mut self.shared.resources, self.env.now)
    }
}
