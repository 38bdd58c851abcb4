//! Events and actions of reach.

use alloc::{collections::BTreeSet, vec::Vec};
use core::net::{IpAddr, SocketAddr};

use bytes::Bytes;

use super::status::{Reachability, RelayMode};
use crate::{
    channels::News,
    discovery::{Access, Catalog, PeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    limits,
    links::{Policy, Steer},
    paths::{DialError, DownReason, Paths},
    time::Now,
    wire::{CloseCode, Frame, Head},
};

/// The operator's settings.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The node's part in relays.
    pub mode: RelayMode,
    /// Addresses at which others reach the node although no interface has them.
    pub stated: BTreeSet<SocketAddr>,
    /// Bytes per second that the node relays for all others together.
    pub relay_rate: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self { mode: RelayMode::default(), stated: BTreeSet::new(), relay_rate: limits::RELAY_RATE }
    }
}

/// The part of a node's entry that says how to get to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advert {
    /// Addresses that peers dial whenever they like.
    pub addrs: BTreeSet<SocketAddr>,
    /// The ways besides.
    pub access: Access,
}

/// The path over which a connection runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// A socket.
    Direct {
        /// The address from which the peer's packets come.
        remote: SocketAddr,
        /// The address of this host to which the connection is tied, if it is.
        local: Option<IpAddr>,
    },
    /// The channel of a call.
    Tunnel(ChannelId),
}

/// A fact that the host tells reach.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Request {
    /// The node begins, with [`Config::first_advert`] in its entry.
    Start {
        /// The operator's settings.
        config: Config,
        /// The addresses of the node's sockets on the interfaces of its host.
        interfaces: BTreeSet<SocketAddr>,
    },
    /// The interfaces changed.
    Interfaces(BTreeSet<SocketAddr>),
    /// The host may have slept: its wall clock ran ahead of the monotonic one by [`limits::SLEEP_MIN`].
    Woke,
    /// A gateway passes this address on to the node, or does not any more.
    Mapped(Option<SocketAddr>),
    /// The next event is the `LinkUp` of this link.
    Arriving {
        /// The link.
        link: LinkId,
        /// The peer, as proved by the transport.
        peer: PeerId,
        /// The end that dialled.
        side: Side,
        /// The path of the link.
        route: Route,
    },
    /// The packets of a link come from another address now.
    Migrated {
        /// The link.
        link: LinkId,
        /// The new address.
        remote: SocketAddr,
    },
    /// The answer to [`Report::Check`].
    Checked {
        /// The peer that was dialled.
        peer: PeerId,
        /// The address at which it was dialled.
        addr: SocketAddr,
        /// True if the peer answered there.
        open: bool,
    },
    /// The transport sends a packet into a tunnel.
    Packet {
        /// The tunnel.
        tunnel: ChannelId,
        /// The packet, of up to [`limits::TUNNEL_PACKET`] bytes.
        packet: Bytes,
    },
}

/// A request of reach to the host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Report {
    /// Dial all these addresses at once, for [`limits::ROUND`]. Only success is answered, by `LinkUp`.
    Punch {
        /// The peer.
        peer: PeerId,
        /// The addresses.
        addrs: Vec<SocketAddr>,
    },
    /// Dial through a tunnel. Only success is answered, by `LinkUp`.
    Tunnel {
        /// The peer.
        peer: PeerId,
        /// The tunnel.
        tunnel: ChannelId,
    },
    /// Hand the transport a packet that came out of a tunnel.
    Packet {
        /// The tunnel.
        tunnel: ChannelId,
        /// The packet.
        packet: Bytes,
    },
    /// End all dials of this peer without an answer.
    Abandon(PeerId),
    /// Dial from a socket that no link uses, and close again; answered by [`Request::Checked`].
    Check {
        /// The peer.
        peer: PeerId,
        /// The address.
        addr: SocketAddr,
    },
    /// The node may be somewhere else now: send a packet on every link, and look for peers again if there are none.
    Moved,
    /// Sign the entry anew with this part.
    Advertise(Advert),
    /// The node's view of itself changed.
    Status(alloc::boxed::Box<Reachability>),
    /// A number to count.
    Count(Counter),
}

/// A number that reach counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Counter {
    /// A round ended with a direct link.
    RoundWon,
    /// A round that this node called for brought no link in time.
    RoundLost,
    /// Bytes were relayed for others.
    Relayed(u32),
    /// A packet of others was dropped: the relay's rate or queue was exceeded.
    Dropped,
}

/// Facts that a step of reach may look at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Env<'a> {
    pub(crate) now: Now,
    pub(crate) catalog: &'a Catalog,
    pub(crate) paths: &'a Paths,
    pub(crate) policy: &'a Policy,
}

/// An event for reach.
#[derive(Debug)]
pub(crate) enum Event {
    Timeout,
    Request(Request),
    /// Links want a connection; they are owed one `LinkUp` or one [`Action::DialFailed`].
    Dial {
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    },
    /// The transport's answer to [`Action::Dial`].
    DialFailed {
        peer: PeerId,
        reason: DialError,
    },
    /// A link was admitted.
    Connected {
        link: LinkId,
        entry: PeerEntry,
    },
    /// An admitted link ended.
    Disconnected {
        peer: PeerId,
        link: LinkId,
        reason: DownReason,
    },
    /// A connection ended, admitted or not.
    Closed(LinkId),
    PeerChanged(PeerId),
    Control {
        peer: PeerId,
        link: LinkId,
        frame: Frame,
    },
    Channel(ChannelId, News),
    Shutdown,
}

/// A request of reach to the host or to a sibling.
#[derive(Debug)]
pub(crate) enum Action {
    Report(Report),
    /// To the transport: an ordinary dial.
    Dial {
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    },
    /// To links: no way led to the peer.
    DialFailed {
        peer: PeerId,
        reason: DialError,
    },
    Steer(Steer),
    /// To links and discovery: dial now whoever waits for a retry.
    Retry,
    Send {
        link: LinkId,
        kind: u8,
        payload: Bytes,
    },
    Open {
        link: LinkId,
        channel: ChannelId,
    },
    Write {
        channel: ChannelId,
        head: Head,
        body: Bytes,
    },
    Close {
        channel: ChannelId,
        code: CloseCode,
    },
    CloseLink {
        link: LinkId,
        code: CloseCode,
    },
}
