//! The transport of nodes whose event loop drives QUIC itself, as others than the loop see it.

use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    links::{DialError, LinkLimits},
    wire::CloseCode,
};
use quinn::Runtime;

use super::{held::Held, place::Place};
use crate::{
    quic::{QuicLink, socket::Tolerant},
    sync::cell::lock,
    transport::{Refused, Transport},
};

/// Links over QUIC that only an event loop can use: it takes the sockets, and links are known to nobody else.
///
/// On the wire there is no difference to [`QuicTransport`](crate::quic::QuicTransport).
#[derive(Debug)]
pub struct PolledTransport {
    place: Arc<Place>,
    sockets: Mutex<Option<Sockets>>,
}

/// Bound sockets, on their way to an event loop.
#[derive(Debug)]
pub struct Sockets {
    pub(super) place: Arc<Place>,
    pub(super) sockets: Vec<Arc<Tolerant>>,
    pub(super) held: Held,
}

#[cfg(feature = "conformance")]
impl Sockets {
    /// Puts all links into a hand, which gets the waker of the loop.
    pub(crate) fn held_by<H: super::held::Hand + 'static>(
        mut self,
        hand: impl FnOnce(std::task::Waker) -> H,
    ) -> Self {
        let waker = Arc::clone(&self.place.orders).into();
        self.held = Held(Some(Box::new(hand(waker))));
        self
    }
}

impl PolledTransport {
    /// Listens as [`QuicTransport::bind`](crate::quic::QuicTransport::bind) does, once a loop has begun.
    ///
    /// # Errors
    /// If a socket cannot be bound; without `addrs`, if none can.
    pub fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        Ok(Self::at(Place::bind(runtime, key, addrs)?))
    }

    /// Listens at a socket that no system knows, for simulators: what happens depends on packets, moments and the seed.
    /// Peers are checked from the `spare` one.
    ///
    /// # Errors
    /// If the key cannot be used.
    #[cfg(feature = "conformance")]
    pub fn over(
        socket: Arc<dyn quinn::AsyncUdpSocket>,
        spare: Arc<dyn quinn::AsyncUdpSocket>,
        key: &SecretKey,
        seed: [u8; 32],
    ) -> io::Result<Self> {
        Ok(Self::at(Place::simulated(socket, spare, key, seed)?))
    }

    fn at((place, sockets): (Arc<Place>, Vec<Arc<Tolerant>>)) -> Self {
        let sockets = Sockets { place: Arc::clone(&place), sockets, held: Held::default() };
        Self { place, sockets: Mutex::new(Some(sockets)) }
    }
}

impl Transport for PolledTransport {
    type Link = QuicLink;

    /// Fails: the loop dials by itself.
    async fn dial(&self, _: PeerId, _: Vec<SocketAddr>) -> Result<QuicLink, DialError> {
        Err(DialError::Transport)
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        self.place.identify(addr).await
    }

    /// Has no links: the loop takes them.
    async fn accept(&self) -> Option<QuicLink> {
        None
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        self.place.local_addrs()
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.place.handshakes.set_limits(limits);
    }

    fn on_refused(&self, told: Refused) {
        self.place.handshakes.on_refused(told);
    }

    /// Frees the ports if no loop has taken them. A loop closes its links itself.
    fn close(&self, _: CloseCode) {
        drop(lock(&self.sockets).take());
    }

    async fn drained(&self) {}

    fn polled(&self) -> Option<Sockets> {
        lock(&self.sockets).take()
    }
}
