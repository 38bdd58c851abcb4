//! The seam between a node and its driver: everything that can happen, everything it can ask for.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

use crate::{
    discovery::{self, EndpointAddr, PeerEntryVersion, SignedPeerEntry, Tombstone},
    functions, groups,
    ids::{
        ChannelId, ConsumerId, GroupId, LinkId, PeerId, ProducerId, RequestId, Side, SubscriptionId,
    },
    links::{self, DialError, DownReason},
    reach,
    streams::{self, ConsumerConfig, Delivery, ProducerConfig},
    wire::{CloseCode, Head, Protocol},
};

/// An event for a node.
///
/// A driver makes events and takes none apart, so new ones may appear.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The deadline may have passed. Early and repeated timeouts are no-ops.
    Timeout,

    // --- from the transport ---
    /// A connection is up and the peer's key is proved.
    LinkUp {
        /// The link's id, allocated by the driver and never reused.
        link: LinkId,
        /// The peer at the other end.
        peer: PeerId,
        /// The end that dialled.
        side: Side,
        /// The round-trip time of the handshake.
        rtt: Duration,
        /// A value that the two ends of this connection know, and nobody else (RFC 9266): keying
        /// material exported from its handshake. Proofs of groups are bound to it.
        binding: [u8; 32],
    },
    /// A connection is down; its channels are down with it, without events of their own.
    LinkDown {
        /// The link.
        link: LinkId,
        /// The reason for the end.
        reason: DownReason,
    },
    /// The transport has a new estimate of a link's round-trip time.
    LinkRtt {
        /// The link.
        link: LinkId,
        /// The estimate.
        rtt: Duration,
    },
    /// A dial failed.
    DialFailed {
        /// The peer that was dialled.
        peer: PeerId,
        /// The reason for the failure.
        reason: DialError,
    },
    /// The other end opened a channel.
    ChannelUp {
        /// The link.
        link: LinkId,
        /// The channel's id, allocated by the driver ([`ChannelId::driver`]) and never reused.
        channel: ChannelId,
    },
    /// Bytes arrived, in order, cut anywhere.
    Data {
        /// The channel.
        channel: ChannelId,
        /// The bytes.
        chunk: Bytes,
    },
    /// The transport took bytes that were written to a channel.
    Drained {
        /// The channel.
        channel: ChannelId,
        /// The number of bytes, heads included.
        bytes: u32,
    },
    /// The other end ended a channel.
    ChannelDown {
        /// The channel.
        channel: ChannelId,
        /// The reason for the end.
        reason: DownReason,
    },

    // --- from the host ---
    /// Our own entry was signed anew. The first event of every node.
    LocalEntry(SignedPeerEntry),
    /// The application set another policy for whom to admit.
    Admission(links::Policy),
    /// The operator set other limits: newcomers are held against them.
    Limits(links::LinkLimits),
    /// An address book names peers of our network.
    Found(Vec<EndpointAddr>),
    /// An event for the search that precedes the bootstrap of a group.
    Search(discovery::SearchEvent),
    /// A fact about addresses, paths or tunnels.
    Reach(reach::Request),
    /// The zones that this node takes part in, in place of those before.
    Zones(Vec<discovery::Presence>),

    // --- from the application ---
    /// A request to discovery, answered by one [`Action::Reply`].
    Discovery {
        /// The request.
        request: RequestId,
        /// The command.
        command: discovery::Command,
    },
    /// The application does not wait for this reply any more.
    Cancel(RequestId),
    /// A producer was opened.
    OpenProducer {
        /// The producer's id, allocated by the driver and never reused.
        producer: ProducerId,
        /// The producer's configuration.
        config: ProducerConfig,
    },
    /// A producer's last handle is gone.
    CloseProducer(ProducerId),
    /// A consumer was opened.
    OpenConsumer {
        /// The consumer's id, allocated by the driver and never reused.
        consumer: ConsumerId,
        /// The consumer's configuration.
        config: ConsumerConfig,
    },
    /// A consumer's handle is gone.
    CloseConsumer(ConsumerId),
    /// A batch of items of a producer, within the [`Action::Window`] that was opened.
    Offer {
        /// The producer.
        producer: ProducerId,
        /// The number of items.
        items: u32,
        /// The payload bytes of these items.
        payload: u64,
        /// The items, each with its length in front ([`streams::item`]).
        data: Bytes,
    },
    /// The application took items; running totals per subscription.
    Consumed {
        /// The consumer.
        consumer: ConsumerId,
        /// The subscription through which the items came.
        subscription: SubscriptionId,
        /// Items taken in all.
        items: u64,
        /// Payload bytes taken in all.
        bytes: u64,
    },
    /// A call of the application, or a report of the store or the machine, for one group.
    Group {
        /// The group.
        group: GroupId,
        /// The input.
        input: groups::Input,
    },
    /// A request to streams that no event above can express.
    Streams(streams::Request),
    /// A request to functions: to serve, or to call.
    Functions(functions::Request),
    /// A fact for groups, besides the inputs of [`Group`](Self::Group).
    Groups(groups::Fact),
    /// The node is to end in good order; this is its signed farewell. Groups are left first, which
    /// may take as long as the longest [`leave_timeout`](groups::ConsensusConfig). Ends with
    /// [`Action::Stopped`].
    Shutdown(Tombstone),
}

/// A request of a node to its driver.
///
/// Exhaustive on purpose: a driver that does not know an action cannot carry it out, and its author
/// wants to hear that from the compiler, not from a peer that waits.
#[derive(Clone, Debug)]
pub enum Action {
    // --- to the transport ---
    /// Connect to a peer; answered by [`Event::LinkUp`] or [`Event::DialFailed`].
    Dial {
        /// The peer; the transport proves that nobody else answers.
        peer: PeerId,
        /// Addresses to try. The driver adds those that its address books know.
        addrs: Vec<SocketAddr>,
    },
    /// Open a channel.
    OpenChannel {
        /// The link.
        link: LinkId,
        /// The channel's id, allocated by the core.
        channel: ChannelId,
        /// The protocol: a hint for priorities. Its byte on the wire is the first
        /// [`Action::Write`].
        protocol: Protocol,
    },
    /// Append to a channel; answered by [`Event::Drained`]. The core bounds what is in flight.
    Write {
        /// The channel.
        channel: ChannelId,
        /// The bytes that go first.
        head: Head,
        /// The bytes behind the head; shared among subscribers.
        body: Bytes,
    },
    /// End a channel in both directions. Bytes written before and not drained may be lost, unless
    /// the code is `SUCCESS` or `GRACEFUL_SHUTDOWN`: then they are sent first.
    CloseChannel {
        /// The channel.
        channel: ChannelId,
        /// The code that the peer gets.
        code: CloseCode,
    },
    /// Close a link and all its channels.
    CloseLink {
        /// The link.
        link: LinkId,
        /// The code that the peer gets.
        code: CloseCode,
    },

    // --- to the host ---
    /// Sign our entry anew, above this version, and answer with [`Event::LocalEntry`].
    Raise {
        /// The version to jump above.
        above: PeerEntryVersion,
    },
    /// List us under our network in the address books and look there; answered by
    /// [`Event::Found`], now and later.
    Seek,
    /// The node has ended; drop it.
    Stopped,

    // --- to the application ---
    /// The answer to a request.
    Reply {
        /// The request.
        request: RequestId,
        /// The result of the request.
        result: Result<(), discovery::CommandError>,
    },
    /// Items for a consumer.
    Deliver(Delivery),
    /// A producer may be offered this much in all.
    Window {
        /// The producer.
        producer: ProducerId,
        /// Items since the producer's start.
        items: u64,
        /// Payload bytes since the producer's start.
        bytes: u64,
    },
    /// Items of a producer that went to nobody, and never will.
    Undelivered {
        /// The producer.
        producer: ProducerId,
        /// The number of items.
        items: u32,
        /// The items, each with its length in front ([`streams::item`]).
        data: Bytes,
    },
    /// A closed producer has ended; nothing more is said about it.
    Finished(ProducerId),
    /// The visible catalog changed.
    Catalog(discovery::Change),
    /// The view that handles have of producers and consumers changed.
    Streams(streams::Change),
    /// An output for the store, the machine or the handles of one group. Outputs of one group are
    /// carried out in order.
    Group {
        /// The group.
        group: GroupId,
        /// The output.
        output: groups::Output,
    },
    /// A number of links to count.
    CountLinks(links::Counter),
    /// A number of discovery to count.
    CountDiscovery(discovery::Counter),
    /// A number of streams to count.
    CountStreams(streams::Counter),
    /// A number of groups to count.
    CountGroups(groups::Counter),
    /// The set of admitted links changed: for `rtt()` and gauges.
    Path {
        /// The peer.
        peer: PeerId,
        /// The round-trip time, or `None` if there is no link any more.
        rtt: Option<Duration>,
    },
}

/// The output of [`Node::step`](super::Node::step), in order.
///
/// Cores that report more than an [`Action`] can express have a variant of their own, so there may
/// be new ones. A new one carries only what a host asked for: ignore unknown ones with `_ => {}`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output {
    /// An action for the driver.
    Action(Action),
    /// A report of streams.
    Streams(streams::Report),
    /// A report of groups.
    Groups(groups::Report),
    /// A report of functions.
    Functions(functions::Report),
    /// A request of reach, to a host that has started it.
    Reach(reach::Report),
}

impl From<Action> for Output {
    fn from(action: Action) -> Self {
        Self::Action(action)
    }
}

/// The two types that the output of a step can have: [`Action`] and [`Output`].
pub(super) trait Vocabulary: From<Action> {
    /// Converts a report of streams. `None` if this type has no place for it.
    fn report(report: streams::Report) -> Option<Self>;
    /// Converts a report of groups. `None` if this type has no place for it.
    fn group(report: groups::Report) -> Option<Self>;
    /// Converts a report of functions. `None` if this type has no place for it.
    fn call(report: functions::Report) -> Option<Self>;
    /// Converts a report of reach. `None` if this type has no place for it.
    fn reach(report: reach::Report) -> Option<Self>;
}

impl Vocabulary for Output {
    fn group(report: groups::Report) -> Option<Self> {
        Some(Self::Groups(report))
    }

    fn report(report: streams::Report) -> Option<Self> {
        Some(Self::Streams(report))
    }

    fn call(report: functions::Report) -> Option<Self> {
        Some(Self::Functions(report))
    }

    fn reach(report: reach::Report) -> Option<Self> {
        Some(Self::Reach(report))
    }
}

impl Vocabulary for Action {
    fn reach(_: reach::Report) -> Option<Self> {
        None
    }

    fn group(_: groups::Report) -> Option<Self> {
        None
    }

    fn report(_: streams::Report) -> Option<Self> {
        None
    }

    fn call(_: functions::Report) -> Option<Self> {
        None
    }
}
