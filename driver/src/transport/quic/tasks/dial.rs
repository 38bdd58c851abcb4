//! Dials peers for the task-based transport, following the schedule of [`Race`].

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use mosaik_proto::{
    PeerId,
    links::DialError,
    reach::race::{Pace, Race},
    time::Instant,
    wire::CloseCode,
};
use quinn::{ClientConfig, Endpoint, Runtime};

use super::{link::QuicLink, timer::timeout};
use crate::transport::quic::{
    close_reason::{dial_error, var_int},
    config::{DIAL_TIMEOUT, PerPath},
    tls,
};

/// The state that the task-based transport needs to make outgoing connections.
#[derive(Debug)]
pub(super) struct Dialer {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) configs: PerPath<ClientConfig>,
    pub(super) closing: Arc<OnceLock<CloseCode>>,
}

impl Dialer {
    /// Tries each address from its endpoint and returns the first link that is established. The
    /// other attempts are dropped.
    pub(super) async fn race(
        &self,
        peer: PeerId,
        targets: Vec<(&Endpoint, SocketAddr)>,
    ) -> Result<QuicLink, DialError> {
        let (began, server_name) = (self.runtime.now(), tls::server_name(&peer));
        let now = || Instant::ZERO + self.runtime.now().saturating_duration_since(began);
        let mut race = Race::new(targets.into(), Pace::Staggered, now());
        let mut running = FuturesUnordered::new();
        loop {
            while let Some((endpoint, addr)) = race.poll(now())? {
                let config = self.configs.of(addr.ip()).clone();
                match endpoint.connect_with(config, addr, &server_name) {
                    Ok(connecting) => running.push(self.attempt(connecting)),
                    Err(_) => race.on_failed(DialError::Transport),
                }
            }
            let wait = race.deadline().since(now());
            match timeout(&self.runtime, wait, running.next()).await.flatten() {
                Some(Ok(link)) => return Ok(link),
                Some(Err(error)) => race.on_failed(error),
                None => {}
            }
        }
    }

    /// Returns the id of the peer that listens at `addr`, and closes the connection again.
    pub(super) async fn identify(
        &self,
        endpoint: &Endpoint,
        addr: SocketAddr,
    ) -> Result<PeerId, DialError> {
        let config = self.configs.of(addr.ip()).clone();
        let connecting =
            endpoint.connect_with(config, addr, tls::ANY_PEER).map_err(|_| DialError::Transport)?;
        let connection = timeout(&self.runtime, DIAL_TIMEOUT, connecting).await;
        let connection =
            connection.ok_or(DialError::Timeout)?.map_err(|error| dial_error(&error))?;
        let peer = tls::authenticated_peer(connection.peer_identity()).ok_or(DialError::WrongPeer);
        connection.close(var_int(CloseCode::SUCCESS), b"");
        peer
    }

    async fn attempt(&self, connecting: quinn::Connecting) -> Result<QuicLink, DialError> {
        let connection = connecting.await.map_err(|error| dial_error(&error))?;
        QuicLink::new(connection, self.closing.clone(), None).ok_or(DialError::WrongPeer)
    }
}
