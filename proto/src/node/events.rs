//! The interface between a node and its driver: input events and output actions.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

use crate::{
    discovery::{self, EndpointAddr, PeerEntryVersion, SignedPeerEntry, Tombstone},
    eventual, functions, groups,
    ids::{
        ChannelId, ConsumerId, GroupId, LinkId, PeerId, ProducerId, RequestId, Side, SubscriptionId,
    },
    links::{self, DialError, DownReason},
    reach,
    streams::{self, ConsumerConfig, Delivery, ProducerConfig},
    wire::{CloseCode, Head, Protocol},
};

/// An input event for a node.
///
/// Drivers construct events and do not match on them, so variants may be added.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The deadline may have passed. Early and repeated timeouts are no-ops.
    Timeout,

    // --- from the transport ---
    /// A connection was established and the peer is authenticated.
    LinkUp {
        /// The link's id, allocated by the driver and never reused.
        link: LinkId,
        /// The peer at the other end.
        peer: PeerId,
        /// Whether this node dialled or accepted the connection.
        side: Side,
        /// The round-trip time of the handshake.
        rtt: Duration,
        /// Keying material exported from the handshake, known only to the two ends (RFC 9266).
        /// The proofs of network secrets and group keys are bound to it.
        binding: [u8; 32],
    },
    /// A connection is down; its channels are down with it, without events of their own.
    LinkDown {
        /// The connection that closed.
        link: LinkId,
        /// Why the connection closed.
        reason: DownReason,
    },
    /// The transport has a new estimate of a link's round-trip time.
    LinkRtt {
        /// The connection that was measured.
        link: LinkId,
        /// The estimated round-trip time.
        rtt: Duration,
    },
    /// A link's path has become longer, which its own traffic does not explain (LINK-44).
    #[doc(hidden)]
    LinkMinRtt {
        /// The connection that was measured.
        link: LinkId,
        /// The round-trip time without a queue.
        rtt: Duration,
    },
    /// A timer of the transport has fired this long after its deadline. Reporting it is optional,
    /// and helps an overloaded node to finish its handshakes.
    Lag(Duration),
    /// A link has not answered a ping in time, or has received a packet again. Only transports that
    /// follow [`Output::KeepAlive`] report this.
    LinkSilent {
        /// The connection that was pinged.
        link: LinkId,
        /// True when the silence begins, and false when it ends.
        silent: bool,
    },
    /// A dial failed.
    DialFailed {
        /// The peer that was dialled.
        peer: PeerId,
        /// The reason for the failure.
        reason: DialError,
    },
    /// The peer opened a channel.
    ChannelUp {
        /// The connection that carries the channel.
        link: LinkId,
        /// The channel's id, allocated by the driver ([`ChannelId::driver`]) and never reused.
        channel: ChannelId,
    },
    /// Bytes arrived on a channel, in order, with arbitrary chunk boundaries.
    Data {
        /// The channel that received the bytes.
        channel: ChannelId,
        /// The received bytes.
        chunk: Bytes,
    },
    /// The transport took bytes that were written to a channel.
    Drained {
        /// The channel that was written to.
        channel: ChannelId,
        /// The number of bytes, including headers.
        bytes: u32,
    },
    /// The peer closed a channel.
    ChannelDown {
        /// The channel that closed.
        channel: ChannelId,
        /// Why the channel closed.
        reason: DownReason,
    },

    // --- from the host ---
    /// The local entry was re-signed. This must be a node's first event.
    LocalEntry(SignedPeerEntry),
    /// The application changed the admission policy. A node with secrets needs its policy
    /// before the first connection.
    Admission(links::Policy),
    /// The connection limits changed. They apply to new connections.
    Limits(links::LinkLimits),
    /// An address source found peers of this network, which are dialled for a few seconds. To have
    /// them retried, supply [candidates](discovery::SearchEvent::Candidates) instead.
    Found(Vec<EndpointAddr>),
    /// An event for the search that precedes the bootstrap of a group.
    Search(discovery::SearchEvent),
    /// An input for NAT traversal about addresses, paths or relay tunnels.
    Reach(reach::Request),
    /// The zones that this node belongs to, replacing the previous list.
    Zones(Vec<discovery::Presence>),
    /// The host was suspended for this long, which the monotonic clock has not counted. It must be
    /// the first event whose wall clock shows that time.
    Suspended(Duration),

    // --- from the application ---
    /// A request to discovery, answered by one [`Action::Reply`].
    Discovery {
        /// The id of the request, which the reply repeats.
        request: RequestId,
        /// The discovery command to run.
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
    /// A batch of items from a producer. It must fit the latest [`Action::Window`].
    Offer {
        /// The producer that offers the items.
        producer: ProducerId,
        /// The number of items.
        items: u32,
        /// The payload bytes of these items.
        payload: u64,
        /// The items, each with its length in front ([`streams::item`]).
        data: Bytes,
    },
    /// The application consumed items. The counts are running totals per subscription.
    Consumed {
        /// The consumer that read the items.
        consumer: ConsumerId,
        /// The subscription through which the items came.
        subscription: SubscriptionId,
        /// The total items consumed from this subscription.
        items: u64,
        /// The total payload bytes consumed from this subscription.
        bytes: u64,
    },
    /// An application request, or a result from storage or the state machine, for one group.
    Group {
        /// The group that the input is for.
        group: GroupId,
        /// The request or completion for that group.
        input: groups::Input,
    },
    /// An additional request to the streams core, such as a flush or a job acknowledgement.
    Streams(streams::Request),
    /// A request to the functions core, such as serving or calling a function.
    Functions(functions::Request),
    /// An input for all groups of the node.
    Groups(groups::NodeInput),
    /// Shuts the node down gracefully with this signed leave message. It first closes its eventual
    /// collections and leaves its groups, which may take up to the longest
    /// [`leave_timeout`](groups::ConsensusConfig). Ends with [`Action::Stopped`].
    Shutdown(Tombstone),
    /// An input for one eventual collection, which reports with [`Output::Eventual`].
    Eventual {
        /// The id of the collection.
        collection: GroupId,
        /// The request, or the result from storage.
        input: eventual::Input,
    },
}

/// An action that a node asks its driver to perform.
///
/// This enum is deliberately exhaustive, so that a driver that does not handle an action fails to
/// compile.
#[derive(Clone, Debug)]
pub enum Action {
    // --- to the transport ---
    /// Connect to a peer; answered by [`Event::LinkUp`] or [`Event::DialFailed`].
    Dial {
        /// The peer to dial. The transport must authenticate it.
        peer: PeerId,
        /// The addresses to try. The driver adds any from its address sources.
        addrs: Vec<SocketAddr>,
    },
    /// Open a channel.
    OpenChannel {
        /// The connection to open the channel on.
        link: LinkId,
        /// The channel's id, allocated by the core.
        channel: ChannelId,
        /// The channel's protocol, as a hint for its send priority. The first [`Action::Write`]
        /// carries its identifying byte.
        protocol: Protocol,
    },
    /// Append to a channel; answered by [`Event::Drained`]. The core bounds what is in flight.
    Write {
        /// The channel to write to.
        channel: ChannelId,
        /// The header bytes, which are written first.
        head: Head,
        /// The payload after the header, which may be shared among subscribers.
        body: Bytes,
    },
    /// End a channel in both directions. Bytes written before and not drained may be lost, unless
    /// the code is `SUCCESS` or `GRACEFUL_SHUTDOWN`: then they are sent first.
    CloseChannel {
        /// The channel to close.
        channel: ChannelId,
        /// The code that the peer gets.
        code: CloseCode,
    },
    /// Close a link and all its channels.
    CloseLink {
        /// The connection to close.
        link: LinkId,
        /// The code that the peer gets.
        code: CloseCode,
    },

    // --- to the host ---
    /// Re-sign the local entry with a higher version, and respond with [`Event::LocalEntry`].
    Raise {
        /// The version that the new entry must exceed.
        above: PeerEntryVersion,
    },
    /// Advertise this node in the address sources, such as mDNS, and search them for peers. Report
    /// each result as [`Event::Found`], or as a candidate if it is to be dialled for longer.
    Seek,
    /// The node has shut down and can be dropped.
    Stopped,

    // --- to the application ---
    /// The answer to a request.
    Reply {
        /// The id of the request.
        request: RequestId,
        /// The result of the request.
        result: Result<(), discovery::CommandError>,
    },
    /// Items for a consumer.
    Deliver(Delivery),
    /// Raises the total items and bytes that may be offered to a producer.
    Window {
        /// The producer whose window grew.
        producer: ProducerId,
        /// Items since the producer's start.
        items: u64,
        /// Payload bytes since the producer's start.
        bytes: u64,
    },
    /// Items of a producer that reached no consumer and never will.
    Undelivered {
        /// The producer of the items.
        producer: ProducerId,
        /// The number of items.
        items: u32,
        /// The items, each with its length in front ([`streams::item`]).
        data: Bytes,
    },
    /// A closed producer has finished. No further actions refer to it.
    Finished(ProducerId),
    /// The visible catalog changed.
    Catalog(discovery::Change),
    /// The state of a producer or consumer changed in a way that the application can observe.
    Streams(streams::Change),
    /// An output for one group's storage, state machine or handles. The driver must execute a
    /// group's outputs in order.
    Group {
        /// The group that the output is for.
        group: GroupId,
        /// The action for that group's storage, state machine or handles.
        output: groups::Output,
    },
    /// Increment a connection metric.
    CountLinks(links::Counter),
    /// Increment a discovery metric.
    CountDiscovery(discovery::Counter),
    /// Increment a streams metric.
    CountStreams(streams::Counter),
    /// Increment a groups metric.
    CountGroups(groups::Counter),
    /// A connection was established or closed, or its round-trip time changed. Drivers use this for
    /// `rtt()` and metrics.
    Path {
        /// The peer whose connection changed.
        peer: PeerId,
        /// The round-trip time, or `None` if there is no link any more.
        rtt: Option<Duration>,
    },
}

/// An output of a [`NodeCore`](super::NodeCore). A driver executes them in order.
///
/// Cores that report more than an [`Action`] can express have a variant of their own. Some arrive
/// unrequested, but a host has to handle only those of the features that it uses.
#[derive(Clone, Debug)]
pub enum Output {
    /// An action for the driver.
    Action(Action),
    /// A report from the streams core.
    Streams(streams::Report),
    /// An output that concerns all groups of the node.
    Groups(groups::NodeOutput),
    /// A report from the functions core.
    Functions(functions::Report),
    /// A request from the NAT traversal core, if the host has enabled it.
    Reach(reach::Report),
    /// Changes how the transport monitors a link. One that follows this sends far fewer pings in a
    /// network of ten or more nodes, and detects failures sooner. Any other pings every idle link.
    KeepAlive {
        /// The connection to monitor.
        link: LinkId,
        /// The mode to pass to its [`KeepAliveTimer`](links::KeepAliveTimer).
        mode: links::KeepAlive,
    },
    /// An output for the handles or the storage of an eventual collection that the host opened.
    Eventual {
        /// The id of the collection.
        collection: GroupId,
        /// The output.
        report: eventual::Report,
    },
    /// Asks which key listens at the address of a [candidate](discovery::SearchEvent::Candidates)
    /// that the host has supplied.
    Identify(discovery::Probe),
}

impl From<Action> for Output {
    fn from(action: Action) -> Self {
        Self::Action(action)
    }
}
