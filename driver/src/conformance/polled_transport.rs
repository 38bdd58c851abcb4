//! The default transport in the form that a [`Harness`](super::Harness) provides.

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

use super::transport_without_node::StandaloneLink;
use crate::{
    sync::watch::lock,
    transport::{
        Refused, Transport,
        quic::{Sockets, System, config::Settings},
    },
};

/// The transport of [`quic::start`](crate::quic::start()), for the harness of a runtime.
///
/// It only hands its sockets to the event loop of the node that is started with it. Its own methods
/// make no connection.
#[derive(Debug)]
pub struct PolledTransport(Mutex<Option<Sockets>>);

impl PolledTransport {
    /// Binds a UDP socket to each of `addrs`, or to all interfaces if `addrs` is empty.
    ///
    /// # Errors
    /// Fails if a socket cannot be bound.
    pub fn bind(
        quinn: Arc<dyn quinn::Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        Self::bind_on(System::Real(quinn), key, addrs)
    }

    pub(crate) fn bind_on(
        system: System,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let sockets = Sockets::bind(system, key, addrs, &Settings::default())?;
        Ok(Self(Mutex::new(Some(sockets))))
    }
}

impl Transport for PolledTransport {
    type Link = StandaloneLink;

    fn polled(&self) -> Option<Sockets> {
        lock(&self.0).take()
    }

    async fn dial(&self, _: PeerId, _: Vec<SocketAddr>) -> Result<Self::Link, DialError> {
        Err(DialError::Transport)
    }

    async fn accept(&self) -> Option<Self::Link> {
        None
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        BTreeSet::new()
    }

    fn set_limits(&self, _: LinkLimits) {}

    fn on_refused(&self, _: Refused) {}

    fn close(&self, _: CloseCode) {}

    async fn drained(&self) {}
}
