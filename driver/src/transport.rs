//! The interface between the event loop and a transport: authenticated connections (links) that
//! carry ordered byte streams (channels).

mod endpoint;
pub(crate) mod links;
pub(crate) mod nat_traversal;
pub(crate) mod portmap;
pub(crate) mod quic;

use std::{collections::BTreeSet, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    links::{DialError, DownReason, LinkLimits},
    wire::{CloseCode, Head},
};

pub(crate) use self::endpoint::{Endpoint, Flow};
use self::quic::Sockets;

/// A callback that receives the close code of each connection refused before its handshake
/// completes.
pub type Refused = Arc<dyn Fn(CloseCode) + Send + Sync>;

/// A transport, which dials and accepts connections. A node that is [started](crate::start) with one
/// uses it in place of the default, whose sockets its event loop polls.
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

    /// Accepts the next incoming connection, whose peer has been authenticated. Returns `None`
    /// after [`close`](Self::close).
    fn accept(&self) -> impl Future<Output = Option<Self::Link>> + Send;

    /// Gives up the transport's sockets, if it can. A node then drops the transport, and polls them
    /// as it does by default.
    #[doc(hidden)]
    fn polled(&self) -> Option<Sockets> {
        None
    }

    /// Returns the addresses at which other nodes can reach this one.
    fn local_addrs(&self) -> BTreeSet<SocketAddr>;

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
