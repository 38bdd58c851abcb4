//! Events and actions of streams.

use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::{fmt, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    Condition, EndReason, Replay, Report, Request, StreamKind, Terms, type_matching::StreamType,
};
pub use crate::time::Backoff;
use crate::{
    authorization::Predicate,
    discovery::{Catalog, PeerEntry},
    ids::{ChannelId, ConsumerId, LinkId, PeerId, ProducerId, StreamId, SubscriptionId},
    limits,
    preference::Ranking,
    schema::layouts::Layouts,
    support::{
        channels::ChannelEvent,
        paths::{DownReason, Paths},
    },
    tickets::TicketValidator,
    time::{Instant, Now},
    wire::{CloseCode, Head},
};

/// The read-only environment of a step of the cores above links and discovery.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The monotonic and the wall clock.
    pub now: Now,
    /// The known peers and what they advertise.
    pub catalog: &'a Catalog,
    /// Admitted links and their round-trip times.
    pub paths: &'a Paths,
}

/// A filter for the items of a stream that a consumer wants. Reserved: matches everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Criteria {}

impl Criteria {
    /// Returns `true` if the consumer wants this item, which is currently always the case.
    #[must_use]
    pub const fn matches<D>(&self, _datum: &D) -> bool {
        true
    }
}

/// Settings of one local producer.
#[derive(Clone)]
pub struct ProducerConfig {
    /// The id of the stream to produce.
    pub stream: StreamId,
    /// Whether the producer waits for consumers that cannot keep up.
    pub kind: StreamKind,
    /// The maximum number of active subscriptions.
    pub max_consumers: usize,
    /// Whether to disconnect a consumer whose window stays full for `lag_timeout`. If false, it can
    /// block the producer and all other consumers indefinitely.
    pub disconnect_lagging: bool,
    /// The time for which a consumer may keep its window full; see `disconnect_lagging`.
    pub lag_timeout: Duration,
    /// The predicate that consumers must satisfy.
    pub require: Predicate,
    /// Validators of the tickets that a consumer needs.
    pub validators: Vec<Arc<dyn TicketValidator>>,
    /// When the producer counts as online.
    pub online_when: Condition,
    /// The replay buffer size in items; see [`limits::TAIL_ITEMS`].
    pub tail_items: u64,
    /// The replay buffer size in bytes; see [`limits::TAIL_BYTES`].
    pub tail_bytes: u64,
    /// Whether a replay buffer of the default size keeps that size, as any other does (WIN-06).
    pub fixed_tail: bool,
    /// Whether items wait for the next subscriber until a flush has delivered them (STR-53).
    pub retains: bool,
    /// Whether to return unacknowledged items to the host ([`Output::Undelivered`]).
    pub undelivered: bool,
    /// If jobs are repeatable, the silence of a worker after which others get its jobs (STR-70).
    pub job_silence: Option<Duration>,
    /// The failed deliveries after which a job is dead-lettered; 0 counts as 1 (STR-39).
    pub max_deliveries: Option<u32>,
    /// The item type. Consumers that would misread it are refused (STR-63).
    #[doc(hidden)]
    pub layouts: Option<Arc<Layouts>>,
}

impl ProducerConfig {
    /// Returns the default configuration: any peer may subscribe, and one consumer makes the
    /// producer online.
    #[must_use]
    pub fn new(stream: StreamId) -> Self {
        Self {
            stream,
            kind: StreamKind::Lossless,
            max_consumers: usize::MAX,
            disconnect_lagging: true,
            lag_timeout: limits::LAG_TIMEOUT,
            require: Predicate::everybody(),
            validators: Vec::new(),
            online_when: Condition::at_least(1),
            tail_items: limits::TAIL_ITEMS,
            tail_bytes: limits::TAIL_BYTES,
            fixed_tail: false,
            retains: false,
            undelivered: false,
            job_silence: None,
            max_deliveries: None,
            layouts: None,
        }
    }
}

impl fmt::Debug for ProducerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerConfig")
            .field("stream", &self.stream)
            .field("kind", &self.kind)
            .field("max_consumers", &self.max_consumers)
            .field("validators", &self.validators.len())
            .finish_non_exhaustive()
    }
}

/// Settings of one local consumer.
// Rare options are boxed, because this type decides how many bytes each event of a node moves.
#[derive(Clone)]
pub struct ConsumerConfig {
    /// The id of the stream to consume.
    pub stream: StreamId,
    /// The items that the consumer wants.
    pub criteria: Criteria,
    /// Where the consumer starts reading from a new producer.
    pub replay: Replay,
    /// The predicate that producers must satisfy.
    pub require: Predicate,
    /// Validators of the tickets that a producer needs.
    pub validators: Vec<Arc<dyn TicketValidator>>,
    /// When the consumer counts as online.
    pub online_when: Condition,
    /// Whether to subscribe to this node's own producer too (STR-26).
    pub own: bool,
    /// The backoff before resubscribing to a producer that refused the consumer.
    pub backoff: Backoff,
    /// The flow-control window in items, per producer.
    pub window_items: u64,
    /// The flow-control window in bytes, per producer.
    pub window_bytes: u64,
    /// Whether a window of the default size keeps that size, as any other does (WIN-03).
    pub fixed_window: bool,
    /// The consumer group in which this consumer is a worker (STR-29). The name has at most
    /// [`limits::CONSUMER_GROUP_NAME`] bytes. A worker's window limits its unconfirmed jobs, and its host
    /// handles [`Report::Jobs`], [`Report::Job`] and [`Report::Recall`].
    pub consumer_group: Option<Box<str>>,
    /// Which producers to subscribe to, if not all (PREF-09).
    pub preference: Option<Box<Preference>>,
    /// The item type, if the stream's id is derived from it. Peers' types with a different path
    /// can then match it (STR-22).
    #[doc(hidden)]
    pub item_type: Option<Box<StreamType>>,
    /// The item type, which producers compare with theirs (STR-63).
    #[doc(hidden)]
    pub layouts: Option<Arc<Layouts>>,
    /// When the application built the consumer, if the host opens it later (STR-54).
    #[doc(hidden)]
    pub built_at: Option<Instant>,
}

impl ConsumerConfig {
    /// Returns the default configuration: any producer is accepted, and the consumer is always
    /// online.
    #[must_use]
    pub fn new(stream: StreamId) -> Self {
        Self {
            stream,
            criteria: Criteria::default(),
            replay: Replay::Live,
            require: Predicate::everybody(),
            validators: Vec::new(),
            online_when: Condition::at_least(0),
            own: false,
            backoff: Backoff::default(),
            window_items: limits::WINDOW_ITEMS,
            window_bytes: limits::WINDOW_BYTES,
            fixed_window: false,
            consumer_group: None,
            preference: None,
            item_type: None,
            layouts: None,
            built_at: None,
        }
    }
}

impl fmt::Debug for ConsumerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerConfig")
            .field("stream", &self.stream)
            .field("validators", &self.validators.len())
            .finish_non_exhaustive()
    }
}

/// The producers that a consumer prefers. By default it subscribes to any one.
#[derive(Clone, Debug)]
pub struct Preference {
    /// The order of the producers.
    pub ranking: Ranking,
    /// How many producers to subscribe to; 0 counts as 1.
    pub producers: usize,
}

impl Default for Preference {
    fn default() -> Self {
        Self { ranking: Ranking::default(), producers: 1 }
    }
}

/// An input event for the streams core.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// A connection to a peer was established and admitted.
    Connected { peer: PeerId, link: LinkId },
    /// A connection to a peer closed. Its channels have already been reported as closed.
    Disconnected { peer: PeerId, link: LinkId },
    /// A peer's record was added, changed or removed.
    PeerChanged(PeerId),
    /// A peer opened a stream channel.
    Accepted { peer: PeerId, channel: ChannelId },
    /// Bytes arrived on the channel.
    Data { channel: ChannelId, chunk: Bytes },
    /// The transport accepted bytes that were written to a channel.
    Drained { channel: ChannelId, bytes: u32 },
    /// A channel ended.
    ChannelDown { channel: ChannelId, reason: DownReason },
    /// The application opened a producer.
    OpenProducer { producer: ProducerId, config: ProducerConfig },
    /// The last handle of a producer was dropped. The items that it offered are still sent.
    CloseProducer(ProducerId),
    /// The application opened a consumer.
    OpenConsumer { consumer: ConsumerId, config: ConsumerConfig },
    /// The consumer's handle is gone.
    CloseConsumer(ConsumerId),
    /// A batch from a producer's send queue, within the window that the core opened. `data` holds
    /// the items, of `payload` bytes in all, each with its length in front (see
    /// [`item`](super::item)).
    Offer { producer: ProducerId, items: u32, payload: u64, data: Bytes },
    /// The application took items from a consumer. The items and payload bytes are totals of
    /// the subscription.
    Consumed { consumer: ConsumerId, subscription: SubscriptionId, items: u64, bytes: u64 },
    /// The node is shutting down, so close every channel gracefully.
    Shutdown,
    /// A request from the host, such as a flush or a job acknowledgement.
    Request(Request),
    /// [`Resources::is_memory_short`](crate::Resources::is_memory_short) holds, so windows and replay
    /// buffers should shrink (WIN-05).
    #[doc(hidden)]
    MemoryShort,
}

impl Input {
    /// Converts a channel event into an event of this core.
    pub(crate) fn of_channel(channel: ChannelId, event: ChannelEvent) -> Self {
        match event {
            ChannelEvent::Accepted(peer) => Self::Accepted { peer, channel },
            ChannelEvent::Data(chunk) => Self::Data { channel, chunk },
            ChannelEvent::Drained(bytes) => Self::Drained { channel, bytes },
            ChannelEvent::Down(reason) => Self::ChannelDown { channel, reason },
        }
    }
}

/// An action that the streams core asks the links core or the host to perform.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Output {
    /// To links: a link to this peer is needed.
    Want(PeerId),
    /// To links: a link to this peer is not needed any more.
    Unwant(PeerId),
    /// To links: open a channel.
    Open { link: LinkId, channel: ChannelId },
    /// To links: a channel carries jobs, which would run again if a change of path closed it.
    #[doc(hidden)]
    CarriesJobs(ChannelId),
    /// To links: write to a channel.
    Write { channel: ChannelId, head: Head, body: Bytes },
    /// To links: end a channel.
    Close { channel: ChannelId, code: CloseCode },
    /// To functions: measure the round-trip time to this peer, for a ranking.
    Measure(PeerId),
    /// To the host: items for a consumer's application.
    Deliver(Delivery),
    /// To the host: raises the total items and bytes that may be offered to a producer. Both count
    /// from its start.
    Window { producer: ProducerId, items: u64, bytes: u64 },
    /// To the host: items that no consumer has acknowledged (STR-20). Sent only if
    /// [`ProducerConfig::undelivered`] is set.
    Undelivered { producer: ProducerId, items: u32, data: Bytes },
    /// To the host: a closed producer has finished, and no further actions refer to it.
    Finished(ProducerId),
    /// To the host: update the subscription state that the application sees.
    Publish(Change),
    /// To the host: increment a metric.
    Count(Counter),
    /// To the host: news about jobs, gaps, flushes or windows. The reports of a step precede its
    /// deliveries and its [`Finished`](Self::Finished).
    Report(Report),
}

/// Items for a consumer's application.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The consumer that receives the items.
    pub consumer: ConsumerId,
    /// The subscription through which the items came.
    pub subscription: SubscriptionId,
    /// The sequence number of the first item within the producer's incarnation.
    pub first: u64,
    /// The number of items.
    pub items: u32,
    /// The length-prefixed items.
    pub data: Bytes,
}

/// A local producer or consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// A producer.
    Producer(ProducerId),
    /// A consumer.
    Consumer(ConsumerId),
}

/// The state of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Waiting for the link or for the other end's answer.
    Connecting,
    /// The subscription is established.
    Connected,
    /// The subscription is over.
    Terminated,
}

/// A change to the subscription state that the application sees. All changes of one step become
/// visible together.
#[derive(Clone, Debug)]
pub enum Change {
    /// A subscription appeared, or its state or its peer's entry changed.
    Channel {
        /// The producer or consumer.
        owner: Owner,
        /// The subscription that changed.
        subscription: SubscriptionId,
        /// The current record of the remote peer.
        peer: PeerEntry,
        /// The state of the subscription.
        state: State,
        /// The negotiated settings; `None` until the subscription is connected.
        terms: Option<Terms>,
    },
    /// A subscription ended, temporarily or permanently.
    ChannelGone {
        /// The producer or consumer.
        owner: Owner,
        /// The subscription that ended.
        subscription: SubscriptionId,
        /// The reason for the end.
        reason: EndReason,
    },
    /// The owner went online or offline.
    Online {
        /// The producer or consumer.
        owner: Owner,
        /// Whether it is online now.
        online: bool,
    },
    /// Items were sent to, or arrived from, the other end.
    Progress {
        /// The producer or consumer.
        owner: Owner,
        /// The subscription that carried the items.
        subscription: SubscriptionId,
        /// The total items transferred.
        items: u64,
        /// The total payload bytes transferred.
        bytes: u64,
        /// The sequence number of the next item; `u64::MAX` at the producer for a worker, which
        /// never lags.
        next: u64,
        /// The payload bytes of all earlier items. Only the producer knows this; it is zero at the
        /// consumer.
        before: u64,
    },
    /// Items were missed, because they were evicted from the producer's replay buffer.
    Gap {
        /// The producer or consumer.
        owner: Owner,
        /// The subscription that missed the items.
        subscription: SubscriptionId,
        /// The first missing sequence number.
        first: u64,
        /// The last missing sequence number.
        last: u64,
    },
    /// The remote producer restarted, and its sequence numbers start again.
    Restarted {
        /// The producer or consumer.
        owner: Owner,
        /// The subscription to the restarted producer.
        subscription: SubscriptionId,
    },
}

/// A metric of the streams core to increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// A producer accepted a consumer.
    Accepted(StreamId),
    /// A producer refused a consumer. A `Refused` count follows for the same channel.
    Rejected(StreamId, CloseCode),
    /// A channel was refused before it became a subscription.
    Refused(CloseCode),
    /// Items were written to one subscription of a producer.
    Sent {
        /// The stream that the items belong to.
        stream: StreamId,
        /// The number of items.
        items: u32,
        /// The number of payload bytes.
        bytes: u32,
    },
    /// Items will never reach a subscriber that asked for them.
    Dropped {
        /// The stream that the items belong to.
        stream: StreamId,
        /// The number of items.
        items: u64,
    },
    /// A peer broke the stream protocol.
    Violation(StreamId),
}
