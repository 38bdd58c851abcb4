//! The events and actions of the links core, which manages peer connections.

use alloc::{collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

use super::{KeepAlive, LinkLimits, Policy, Steer};
use crate::{
    core::CoreId,
    discovery::{Catalog, SignedPeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    paths::{DialError, DownReason, LinkRole},
    time::Now,
    wire::{CloseCode, Head, Protocol},
};

/// The read-only environment of one step of [`LinksCore`](super::LinksCore).
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The monotonic and the wall clock.
    pub now: Now,
    /// The known peers and their addresses.
    pub catalog: &'a Catalog,
}

/// An input event for [`LinksCore`](super::LinksCore).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// The transport established a connection and authenticated the peer's key.
    LinkUp {
        /// The connection id, allocated by the driver.
        link: LinkId,
        /// The authenticated peer.
        peer: PeerId,
        /// Whether this node dialled or accepted the connection.
        side: Side,
        /// The round-trip time of the handshake.
        rtt: Duration,
        /// The TLS channel binding (RFC 9266), known only to the two ends.
        binding: [u8; 32],
    },
    /// A connection was lost or closed.
    LinkDown {
        /// The id of the connection.
        link: LinkId,
        /// Why the connection closed.
        reason: DownReason,
    },
    /// The transport has a new estimate of the round-trip time.
    LinkRtt {
        /// The id of the connection.
        link: LinkId,
        /// The estimated round-trip time.
        rtt: Duration,
    },
    /// A requested dial failed.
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
        /// The channel id, allocated by the driver.
        channel: ChannelId,
    },
    /// Bytes arrived on a channel.
    Data {
        /// The channel that the bytes arrived on.
        channel: ChannelId,
        /// The received bytes.
        chunk: Bytes,
    },
    /// The transport accepted bytes from a channel's send queue.
    Drained {
        /// The channel that was written to.
        channel: ChannelId,
        /// The number of bytes.
        bytes: u32,
    },
    /// A channel closed.
    ChannelDown {
        /// The channel that closed.
        channel: ChannelId,
        /// Why the channel closed.
        reason: DownReason,
    },
    /// This node's record was signed. It is sent in future handshakes.
    Local(SignedPeerEntry),
    /// The application set a new admission policy.
    Policy(Policy),
    /// The application set new connection limits, which apply from now on.
    Limits(LinkLimits),
    /// A peer's record was added, changed or removed.
    EntryChanged(PeerId),
    /// Another core needs a connection to this peer.
    Want {
        /// The core that needs the connection.
        interest: CoreId,
        /// The peer to connect to.
        peer: PeerId,
        /// Addresses to try in addition to those in the peer's record.
        addrs: Vec<SocketAddr>,
    },
    /// Another core no longer needs a connection to this peer.
    Unwant {
        /// The core that needed the connection.
        interest: CoreId,
        /// The remote peer.
        peer: PeerId,
    },
    /// Another core sends a frame on a connection's control channel.
    SendControl {
        /// The connection to send on.
        link: LinkId,
        /// The frame's kind.
        kind: u8,
        /// The frame's payload.
        payload: Bytes,
    },
    /// Another core opens a channel, with an id that no other channel has had.
    Open {
        /// The connection to open the channel on.
        link: LinkId,
        /// The id of the new channel.
        channel: ChannelId,
        /// The protocol that the channel is for.
        protocol: Protocol,
    },
    /// Another core writes to one of its channels.
    Write {
        /// The channel to write to.
        channel: ChannelId,
        /// The header bytes, written first.
        head: Head,
        /// The reference-counted body, written after the header.
        body: Bytes,
    },
    /// Another core closes one of its channels.
    CloseChannel {
        /// The channel to close.
        channel: ChannelId,
        /// The close code sent to the peer.
        code: CloseCode,
    },
    /// Another core closes a connection.
    CloseLink {
        /// The connection to close.
        link: LinkId,
        /// The close code sent to the peer.
        code: CloseCode,
    },
    /// The peer sent a leave message, so the connection closes once its channels have.
    RetireLink {
        /// The connection to the leaving peer.
        link: LinkId,
    },
    /// The node is shutting down. All connections close, and new ones are refused.
    Shutdown,
    /// NAT traversal steers a connection.
    Steer(Steer),
    /// Discovery says what it needs a connection for.
    Role(LinkId, LinkRole),
    /// The node's seeds while it has not reached enough of them, and `None` afterwards (LINK-27).
    AwaitedSeeds(Option<BTreeSet<PeerId>>),
}

/// An action that [`LinksCore`](super::LinksCore) asks the transport, another core or the driver to
/// perform.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Asks the transport to connect to a peer, and to report `LinkUp` or `DialFailed`.
    Dial {
        /// The peer to connect to.
        peer: PeerId,
        /// The addresses to try. If there are none, the driver looks the peer up in its address
        /// sources.
        addrs: Vec<SocketAddr>,
    },
    /// Asks the transport to open a bidirectional channel.
    OpenChannel {
        /// The connection to open the channel on.
        link: LinkId,
        /// The id of the new channel.
        channel: ChannelId,
        /// The channel's protocol, as a hint for its send priority.
        protocol: Protocol,
    },
    /// Asks the transport to write to a channel, and to report `Drained` once it has accepted the
    /// bytes.
    Write {
        /// The channel to write to.
        channel: ChannelId,
        /// The header bytes, written first.
        head: Head,
        /// The reference-counted body, written after the header.
        body: Bytes,
    },
    /// Asks the transport to close a channel in both directions.
    CloseChannel {
        /// The channel to close.
        channel: ChannelId,
        /// The close code sent to the peer.
        code: CloseCode,
    },
    /// Asks the transport to close a connection.
    CloseLink {
        /// The connection to close.
        link: LinkId,
        /// The close code sent to the peer.
        code: CloseCode,
    },
    /// Tells discovery, streams and groups that a connection was admitted.
    Connected {
        /// The remote peer.
        peer: PeerId,
        /// The id of the connection.
        link: LinkId,
        /// Whether this node dialled or accepted the connection.
        side: Side,
        /// The peer's verified record.
        entry: SignedPeerEntry,
        /// The TLS channel binding, known only to the two ends.
        binding: [u8; 32],
    },
    /// Tells discovery, streams and groups that an admitted connection closed.
    Disconnected {
        /// The remote peer.
        peer: PeerId,
        /// The id of the connection.
        link: LinkId,
        /// Why the connection closed.
        reason: DownReason,
    },
    /// Tells discovery that an attempt to connect to a wanted peer failed.
    Unreachable {
        /// The peer that was dialled.
        peer: PeerId,
        /// True if the peer reported that it is in a different network.
        foreign: bool,
    },
    /// Passes a frame from a control channel to discovery.
    Control {
        /// The peer that sent the frame.
        peer: PeerId,
        /// The connection that the frame arrived on.
        link: LinkId,
        /// The frame's kind.
        kind: u8,
        /// The frame's payload.
        payload: Bytes,
    },
    /// Tells discovery that the transport accepted bytes from a control channel's send queue.
    ControlDrained {
        /// The connection that was written to.
        link: LinkId,
        /// The number of bytes.
        bytes: u32,
    },
    /// Tells the core that owns `protocol` that the peer opened a channel.
    Accepted {
        /// The peer that opened the channel.
        peer: PeerId,
        /// The id of the new channel.
        channel: ChannelId,
        /// The protocol that the channel is for.
        protocol: Protocol,
    },
    /// Passes received bytes to the core that owns the channel.
    Data {
        /// The channel that the bytes arrived on.
        channel: ChannelId,
        /// The protocol that the channel is for.
        protocol: Protocol,
        /// The received bytes, without the channel's initial protocol byte.
        chunk: Bytes,
    },
    /// Tells the core that owns a channel that the transport accepted bytes from its send queue.
    Drained {
        /// The channel that was written to.
        channel: ChannelId,
        /// The protocol that the channel is for.
        protocol: Protocol,
        /// The number of bytes.
        bytes: u32,
    },
    /// Tells the core that owns a channel that the peer closed it or the connection was lost.
    ChannelDown {
        /// The channel that closed.
        channel: ChannelId,
        /// The protocol that the channel was for.
        protocol: Protocol,
        /// Why the channel closed.
        reason: DownReason,
    },
    /// Tells the driver that a connection was admitted, has a new round-trip time, or closed.
    Path {
        /// The remote peer.
        peer: PeerId,
        /// The round-trip time, or `None` if the connection closed.
        rtt: Option<Duration>,
    },
    /// Asks the driver to update a metric.
    Count(Counter),
    /// Asks the transport to change how it monitors a connection.
    KeepAlive(LinkId, KeepAlive),
    /// Tells groups that a needed peer has begun or ceased to refuse this node.
    RefusalsChanged,
}

/// A metric update from the links core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    /// A connection was admitted.
    Admitted,
    /// A connection was refused with this code, at any stage of the handshake.
    Refused(CloseCode),
    /// A channel was refused because its connection has too many.
    ChannelRefused,
    /// A peer violated the protocol and was disconnected.
    Violation,
}
