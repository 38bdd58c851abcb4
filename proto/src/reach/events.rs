//! The configuration, events and actions of the NAT traversal core.

use alloc::{collections::BTreeSet, vec::Vec};
use core::net::{IpAddr, SocketAddr};

use bytes::Bytes;

use super::status::{Reachability, RelayMode};
use crate::{
    discovery::{Access, Catalog, PeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    limits,
    links::{Policy, Steer},
    support::{
        address::Address,
        channels::ChannelEvent,
        paths::{DialError, DownReason, Paths},
    },
    time::Now,
    wire::{CloseCode, Frame, Head},
};

/// The NAT traversal settings of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The node's relay mode.
    pub mode: RelayMode,
    /// External addresses at which peers can reach the node, such as a forwarded port.
    pub stated: BTreeSet<SocketAddr>,
    /// The maximum rate in bytes per second that the node relays, for all peers together.
    pub relay_rate: u64,
    /// The local addresses on which the node accepts TCP connections.
    pub tcp: BTreeSet<SocketAddr>,
    /// External addresses of either transport, in addition to [`stated`](Self::stated).
    #[doc(hidden)]
    pub external: BTreeSet<Address>,
    /// The host's IP addresses at the start, as in [`Request::HostIps`].
    #[doc(hidden)]
    pub host_ips: Vec<IpAddr>,
    /// True if the node's links to other hosts use no UDP.
    #[doc(hidden)]
    pub tcp_only: bool,
    /// True if a seed is dialled over TCP, which suggests that UDP may not work.
    #[doc(hidden)]
    pub has_tcp_seed: bool,
    /// True if the node is bound to loopback, and connects to no other host (REACH-34).
    #[doc(hidden)]
    pub is_confined: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mode: RelayMode::default(),
            stated: BTreeSet::new(),
            relay_rate: limits::RELAY_RATE,
            tcp: BTreeSet::new(),
            external: BTreeSet::new(),
            host_ips: Vec::new(),
            tcp_only: false,
            has_tcp_seed: false,
            is_confined: false,
        }
    }
}

/// The part of a node's entry that tells peers how to reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advert {
    /// The addresses that peers may dial directly at any time.
    pub addrs: BTreeSet<SocketAddr>,
    /// The node's NAT status and relays.
    pub access: Access,
}

/// The path over which a connection runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A direct path over a UDP socket.
    Direct {
        /// The address from which the peer's packets come.
        remote: SocketAddr,
        /// The local IP address that the connection is bound to, if known.
        local: Option<IpAddr>,
    },
    /// A relay tunnel over this signalling channel.
    Tunnel(ChannelId),
}

/// An event that the driver passes to the NAT traversal core.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    /// The node has started, with [`Config::first_advert`] in its entry.
    Start {
        /// The node's NAT traversal settings.
        config: Config,
        /// The addresses of the node's sockets on local interfaces.
        interfaces: BTreeSet<SocketAddr>,
    },
    /// The node's interface addresses have changed to these.
    Interfaces(BTreeSet<SocketAddr>),
    /// The host's IP addresses have changed to these, in order of preference. A TCP listener may
    /// have more of them than the UDP sockets.
    #[doc(hidden)]
    HostIps(Vec<IpAddr>),
    /// The host may have slept: its wall clock jumped ahead by at least [`limits::SLEEP_MIN`].
    Woke,
    /// A port mapping with this external address was created, or with `None` was lost.
    Mapped(Option<SocketAddr>),
    /// Announces the path of a new link. Its `LinkUp` must be the next event.
    Arriving {
        /// The id of the new link.
        link: LinkId,
        /// The peer, as authenticated by the transport.
        peer: PeerId,
        /// Whether this node dialled or accepted the link.
        side: Side,
        /// The path of the link.
        route: Route,
    },
    /// Like [`Arriving`](Self::Arriving), for a link whose packets a TCP connection carries.
    ArrivingOverTcp {
        /// The id of the new link.
        link: LinkId,
        /// The peer, as authenticated by the transport.
        peer: PeerId,
        /// Whether this node dialled or accepted the link.
        side: Side,
        /// The remote address of the TCP connection.
        remote: SocketAddr,
    },
    /// Like [`Arriving`](Self::Arriving), for a link that this node dialled from a UDP socket of its
    /// own, through a load balancer (DISC-64).
    #[doc(hidden)]
    ArrivingInSeparateFlow {
        /// The id of the new link.
        link: LinkId,
        /// The peer, as authenticated by the transport.
        peer: PeerId,
        /// The path of the link.
        route: Route,
    },
    /// TCP has begun or ceased to carry bulk data of a link that uses UDP.
    BulkOverTcp {
        /// The link whose data it is.
        link: LinkId,
        /// True while TCP carries data in either direction.
        active: bool,
    },
    /// A link has lost packets since the previous such event.
    #[doc(hidden)]
    Loss {
        /// The link that sent them.
        link: LinkId,
        /// The bytes that the link has sent in all.
        sent: u64,
        /// The bytes that it has lost in all.
        lost: u64,
    },
    /// The remote address of a link has changed.
    Migrated {
        /// The link that migrated.
        link: LinkId,
        /// The peer's new address.
        remote: SocketAddr,
    },
    /// The result of a [`Report::Check`].
    Checked {
        /// The peer that was dialled.
        peer: PeerId,
        /// The address at which the peer was dialled.
        addr: SocketAddr,
        /// True if the peer responded at that address.
        open: bool,
    },
    /// The transport has a packet to send through a relay tunnel.
    Packet {
        /// The signalling channel that carries the tunnel.
        tunnel: ChannelId,
        /// The packet, of up to [`limits::TUNNEL_PACKET`] bytes.
        packet: Bytes,
    },
}

/// An action that the NAT traversal core asks the driver to execute.
#[derive(Clone, Debug)]
pub enum Report {
    /// Punch a hole: dial all these addresses at once, for [`limits::ROUND`]. Report success as
    /// `LinkUp`, and do not report failure.
    Punch {
        /// The peer to dial.
        peer: PeerId,
        /// The addresses to dial.
        addrs: Vec<SocketAddr>,
    },
    /// Like [`Punch`](Self::Punch), but briefly, because the last such dial got no response (TCP-04).
    #[doc(hidden)]
    ProbeUdp {
        /// The peer to dial.
        peer: PeerId,
        /// The addresses to dial.
        addrs: Vec<SocketAddr>,
    },
    /// Like [`Punch`](Self::Punch), over TCP, to take a link off a proxy (TCP-35).
    #[doc(hidden)]
    DialTcp {
        /// The peer to dial.
        peer: PeerId,
        /// The TCP addresses to dial.
        addrs: Vec<SocketAddr>,
    },
    /// Dial through a relay tunnel. Report success as `LinkUp`, and do not report failure.
    Tunnel {
        /// The peer to dial.
        peer: PeerId,
        /// The signalling channel that carries the tunnel.
        tunnel: ChannelId,
    },
    /// Pass the transport a packet that arrived through a relay tunnel.
    Packet {
        /// The signalling channel that carries the tunnel.
        tunnel: ChannelId,
        /// The QUIC packet that arrived.
        packet: Bytes,
    },
    /// Cancel all dials to this peer without reporting a result.
    Abandon(PeerId),
    /// Check a peer's reachability: dial it from a socket that no link uses, close the connection,
    /// and report [`Request::Checked`].
    Check {
        /// The peer that requested the check.
        peer: PeerId,
        /// The address to dial.
        addr: SocketAddr,
    },
    /// The node's address may have changed. Send a packet on every link, and search for peers again
    /// if there are none.
    Moved,
    /// Update the node's entry with this advert and sign it again.
    Advertise(Advert),
    /// The node's reachability status has changed.
    Status(alloc::boxed::Box<Reachability>),
    /// Increment a metric.
    Count(Counter),
}

/// A metric counter of NAT traversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// Hole punching produced a direct link.
    RoundWon,
    /// Hole punching that this node initiated timed out.
    RoundLost,
    /// This many bytes were relayed for other peers.
    Relayed(u32),
    /// A packet was not relayed, because the rate limit or the queue limit was exceeded.
    Dropped,
}

/// The read-only environment of one step of [`ReachCore`](super::ReachCore).
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The monotonic and the wall clock.
    pub now: Now,
    /// The known peers.
    pub catalog: &'a Catalog,
    /// The established connections.
    pub paths: &'a Paths,
    /// The admission policy.
    pub policy: &'a Policy,
}

/// An input to the NAT traversal core.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// A request from the host.
    Request(Request),
    /// The links core wants a connection, and expects one `LinkUp` or one [`Output::DialFailed`].
    Dial(PeerId, Vec<SocketAddr>),
    /// The transport reports that an [`Output::Dial`] failed.
    DialFailed(PeerId, DialError),
    /// A connection to the peer with this record was established and admitted.
    Connected(LinkId, PeerEntry),
    /// An admitted connection has closed.
    Disconnected(PeerId, LinkId, DownReason),
    /// A connection has closed, whether or not it was admitted.
    Closed(LinkId),
    /// A peer's record was added, changed or removed.
    PeerChanged(PeerId),
    /// A frame of NAT traversal arrived on a control channel.
    Control(PeerId, LinkId, Frame),
    /// An event of a signalling channel.
    Channel(ChannelId, ChannelEvent),
    /// The node is shutting down.
    Shutdown,
}

/// An output of the NAT traversal core, for the driver or for another core.
#[derive(Clone, Debug)]
pub enum Output {
    /// A report for the host.
    Report(Report),
    /// Asks the transport for a direct dial.
    Dial(PeerId, Vec<SocketAddr>),
    /// Tells the links core that no path to the peer worked.
    DialFailed(PeerId, DialError),
    /// A request to the links core.
    Steer(Steer),
    /// Tells the links and discovery cores to retry their pending dials now.
    Retry,
    /// Send a frame on a connection's control channel.
    Send(LinkId, Frame),
    /// Open a signalling channel on a connection.
    Open(LinkId, ChannelId),
    /// Append a header and a payload to a channel.
    Write(ChannelId, Head, Bytes),
    /// Close a channel.
    Close(ChannelId, CloseCode),
    /// Close a connection.
    CloseLink(LinkId, CloseCode),
}
