//! The interface between the event loop and a transport: authenticated connections (links) that
//! carry ordered byte streams (channels).

pub(crate) mod links;
pub(crate) mod nat_traversal;
pub(crate) mod portmap;

use std::{
    collections::BTreeSet,
    future::Future,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    address::Address,
    links::{DialError, DownReason, LinkLimits},
    wire::{CloseCode, Head},
};

use crate::quic::Sockets;

/// A callback that receives the close code of each connection refused before its handshake
/// completes.
pub type Refused = Arc<dyn Fn(CloseCode) + Send + Sync>;

/// The flow in which a probe is sent. A load balancer chooses one backend for each flow.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// The UDP socket or TCP connection that dials use.
    Usual,
    /// A UDP socket or TCP connection of its own.
    New,
}

/// A transport, which dials and accepts connections. Each node has one.
pub trait Transport: Send + Sync + 'static {
    /// A connection to a peer.
    type Link: Link;

    /// Connects to a peer at one of these addresses, and verifies that it holds the key of `peer`.
    /// Dropping the future cancels the attempt.
    fn dial(
        &self,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    ) -> impl Future<Output = Result<Self::Link, DialError>> + Send;

    /// Returns the authenticated id of the peer at this address, without keeping a connection. The
    /// default fails, in which case peers cannot be found by host name.
    fn identify(&self, addr: SocketAddr) -> impl Future<Output = Result<PeerId, DialError>> + Send {
        let _ = addr;
        std::future::ready(Err(DialError::Transport))
    }

    /// Like [`identify`](Self::identify), at an address of either transport protocol. The next dial
    /// of the peer also tries the TCP address or the new flow at which it has answered.
    #[doc(hidden)]
    fn identify_at(
        &self,
        addr: Address,
        flow: Flow,
    ) -> impl Future<Output = Result<PeerId, DialError>> + Send {
        let _ = flow;
        async move { self.identify(addr.udp().ok_or(DialError::Transport)?).await }
    }

    /// Accepts the next incoming connection, whose peer has been authenticated. Returns `None`
    /// after [`close`](Self::close).
    fn accept(&self) -> impl Future<Output = Option<Self::Link>> + Send;

    /// Returns the sockets if the event loop should drive them directly. It is called once, first.
    /// With `None`, the event loop uses [`dial`](Self::dial) and [`accept`](Self::accept) instead.
    #[doc(hidden)]
    fn polled(&self) -> Option<Sockets> {
        None
    }

    /// Returns the addresses at which other nodes can reach this one.
    fn local_addrs(&self) -> BTreeSet<SocketAddr>;

    /// Returns the IP addresses of the host as of the last [`local_addrs`](Self::local_addrs), that
    /// of the default route first.
    #[doc(hidden)]
    fn host_ips(&self) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Sets the resource limits for incoming connections; existing connections are kept. Until the
    /// first call, [`LinkLimits::default`] applies.
    fn set_limits(&self, limits: LinkLimits);

    /// Sets the callback for connections that are refused before their handshake completes. Called
    /// once.
    fn on_refused(&self, callback: Refused);

    /// Closes all connections and stops accepting new ones.
    fn close(&self, code: CloseCode);

    /// Resolves when the peers of all closed connections have been notified.
    fn drained(&self) -> impl Future<Output = ()> + Send;
}

/// A connection to an authenticated peer. Clones are handles of the same connection.
pub trait Link: Clone + Send + Sync + 'static {
    /// The receiving half of a channel.
    type Read: ChunkRead;
    /// The sending half of a channel.
    type Write: ChunkWrite;

    /// The remote peer.
    fn peer(&self) -> PeerId;

    /// Returns keying material exported from the handshake (RFC 9266): a secret that only the two
    /// ends know, and that is unique to this connection.
    fn binding(&self) -> [u8; 32];

    /// Returns the current estimate of the round-trip time.
    fn rtt(&self) -> Duration;

    /// Called once when the node has admitted the peer. The connection then gets its full resource
    /// limits and no longer counts as a pending handshake.
    fn admitted(&self);

    /// Opens a bidirectional channel. The peer sees it once bytes have been written to it.
    fn open(&self) -> impl Future<Output = Result<(Self::Read, Self::Write), DownReason>> + Send;

    /// Accepts the next channel that the peer opens.
    fn accept(&self) -> impl Future<Output = Result<(Self::Read, Self::Write), DownReason>> + Send;

    /// Closes the link and all its channels.
    fn close(&self, code: CloseCode);

    /// Resolves to the reason when the connection is closed or lost.
    fn closed(&self) -> impl Future<Output = DownReason> + Send;
}

/// The receiving half of a channel.
pub trait ChunkRead: Send + 'static {
    /// Waits for data and appends at least one chunk to `into`. Returns `Ok(false)` when the peer
    /// has finished the channel gracefully. Cancel safe.
    fn read(
        &mut self,
        into: &mut Vec<Bytes>,
    ) -> impl Future<Output = Result<bool, DownReason>> + Send;

    /// Tells the peer to stop sending on this channel, with the reason.
    fn stop(&mut self, code: CloseCode);
}

/// The sending half of a channel.
pub trait ChunkWrite: Send + 'static {
    /// Writes a frame's header and body. Resolves when the transport has accepted both.
    fn write(
        &mut self,
        head: Head,
        body: Bytes,
    ) -> impl Future<Output = Result<(), DownReason>> + Send;

    /// Writes as much as the transport accepts without waiting, and returns the rest, which is then
    /// passed to [`write`](Self::write). The event loop calls this, so it must do no more than
    /// buffer a few bytes.
    fn try_write(&mut self, head: Head, body: Bytes) -> (Head, Bytes) {
        (head, body)
    }

    /// Closes the channel gracefully: written bytes are still delivered.
    fn finish(&mut self);

    /// After [`finish`](Self::finish), resolves when the peer has received all bytes or never will.
    /// The default resolves at once.
    fn settled(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    /// Aborts the channel; written bytes may be lost.
    fn reset(&mut self, code: CloseCode);
}
