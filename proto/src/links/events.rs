//! The events and actions of the links core, which manages peer connections.

use alloc::{collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use bytes::Bytes;

use super::{KeepAlive, LinkLimits, Policy, Steer};
use crate::{
    core::CoreId,
    discovery::{Catalog, SignedPeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    support::paths::{DialError, DownReason, LinkRole},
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
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// The transport established a connection and authenticated the peer's key. `binding` is the
    /// TLS channel binding (RFC 9266), known only to the two ends.
    LinkUp { link: LinkId, peer: PeerId, side: Side, rtt: Duration, binding: [u8; 32] },
    /// A connection was lost or closed.
    LinkDown { link: LinkId, reason: DownReason },
    /// The transport has a new estimate of the round-trip time.
    LinkRtt { link: LinkId, rtt: Duration },
    /// The path has become longer, and this is its round-trip time without a queue.
    MinRtt { link: LinkId, rtt: Duration },
    /// A probe has measured the round-trip time.
    Measured { link: LinkId, rtt: Duration },
    /// A requested dial failed.
    DialFailed { peer: PeerId, reason: DialError },
    /// The peer opened a channel.
    ChannelUp { link: LinkId, channel: ChannelId },
    /// Bytes arrived on a channel.
    Data { channel: ChannelId, chunk: Bytes },
    /// The transport accepted bytes from a channel's send queue.
    Drained { channel: ChannelId, bytes: u32 },
    /// A channel closed.
    ChannelDown { channel: ChannelId, reason: DownReason },
    /// This node's record was signed. It is sent in future handshakes.
    Local(SignedPeerEntry),
    /// The application set a new admission policy.
    Policy(Policy),
    /// The application set new connection limits, which apply from now on.
    Limits(LinkLimits),
    /// A peer's record was added, changed or removed.
    EntryChanged(PeerId),
    /// Another core needs a connection to this peer. `addrs` are addresses to try in addition to
    /// those in the peer's record.
    Want { interest: CoreId, peer: PeerId, addrs: Vec<SocketAddr> },
    /// Another core no longer needs a connection to this peer.
    Unwant { interest: CoreId, peer: PeerId },
    /// Another core sends a frame on a connection's control channel.
    SendControl { link: LinkId, kind: u8, payload: Bytes },
    /// Another core opens a channel, with an id that no other channel has had.
    Open { link: LinkId, channel: ChannelId, protocol: Protocol },
    /// A channel carries calls or jobs, or a relayed link that may have some. They would run again if a
    /// change of path closed it (LINK-41).
    CarriesCalls(ChannelId),
    /// Another core writes to one of its channels.
    Write { channel: ChannelId, head: Head, body: Bytes },
    /// Another core closes one of its channels.
    CloseChannel { channel: ChannelId, code: CloseCode },
    /// Another core closes a connection.
    CloseLink { link: LinkId, code: CloseCode },
    /// The peer sent a leave message, so the connection closes once its channels have.
    RetireLink { link: LinkId },
    /// The node is shutting down. All connections close, and new ones are refused.
    Shutdown,
    /// NAT traversal steers a connection.
    Steer(Steer),
    /// Discovery says what it needs a connection for.
    Role(LinkId, LinkRole),
    /// The node's seeds while it has not reached enough of them, and `None` afterwards (LINK-27).
    AwaitedSeeds(Option<BTreeSet<PeerId>>),
    /// A timer of the node has fired this long after its deadline (LINK-42).
    Lag(Duration),
}

/// An action that [`LinksCore`](super::LinksCore) asks the transport, another core or the driver to
/// perform.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Output {
    /// Asks the transport to connect to a peer, and to report `LinkUp` or `DialFailed`. `addrs` are
    /// the addresses to try. If there are none, the driver looks the peer up in its address
    /// sources.
    Dial { peer: PeerId, addrs: Vec<SocketAddr> },
    /// Asks the transport to open a bidirectional channel. `protocol` is the channel's protocol, as
    /// a hint for its send priority.
    OpenChannel { link: LinkId, channel: ChannelId, protocol: Protocol },
    /// Asks the transport to write to a channel, and to report `Drained` once it has accepted the
    /// bytes.
    Write { channel: ChannelId, head: Head, body: Bytes },
    /// Asks the transport to close a channel in both directions.
    CloseChannel { channel: ChannelId, code: CloseCode },
    /// Asks the transport to close a connection.
    CloseLink { link: LinkId, code: CloseCode },
    /// Tells discovery, streams and groups that a connection was admitted. `binding` is the TLS
    /// channel binding, known only to the two ends.
    Connected { peer: PeerId, link: LinkId, side: Side, entry: SignedPeerEntry, binding: [u8; 32] },
    /// Tells discovery, streams and groups that an admitted connection closed.
    Disconnected { peer: PeerId, link: LinkId, reason: DownReason },
    /// Tells discovery that an attempt to connect to a wanted peer failed. `foreign` is true if the
    /// peer reported that it is in a different network.
    Unreachable { peer: PeerId, foreign: bool },
    /// Passes a frame from a control channel to discovery.
    Control { peer: PeerId, link: LinkId, kind: u8, payload: Bytes },
    /// Tells discovery that the transport accepted bytes from a control channel's send queue.
    ControlDrained { link: LinkId, bytes: u32 },
    /// Tells the core that owns `protocol` that the peer opened a channel.
    Accepted { peer: PeerId, channel: ChannelId, protocol: Protocol },
    /// Passes received bytes to the core that owns the channel. `chunk` is the received bytes,
    /// without the channel's initial protocol byte.
    Data { channel: ChannelId, protocol: Protocol, chunk: Bytes },
    /// Tells the core that owns a channel that the transport accepted bytes from its send queue.
    Drained { channel: ChannelId, protocol: Protocol, bytes: u32 },
    /// Tells the core that owns a channel that the peer closed it or the connection was lost.
    ChannelDown { channel: ChannelId, protocol: Protocol, reason: DownReason },
    /// Tells the driver that a connection was admitted, has a new round-trip time, or closed. `rtt`
    /// is the round-trip time, or `None` if the connection closed.
    Path { peer: PeerId, rtt: Option<Duration> },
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
