//! Executes a node's DHT operations: peer lookups, announcements, and reads and writes of records.

use std::{
    collections::BTreeSet,
    future::ready,
    net::SocketAddr,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::{StreamExt as _, stream};
use mainline::SigningKey;
use mosaik_proto::{
    PeerId,
    books::dht::{Event, Operation, Record, info_hash, may_try},
    crypto::SecretKey,
    discovery::EndpointAddr,
    internal::address::Address,
    limits,
};

use super::{
    Dht, record,
    session::{Error, Session, Sessions},
};
use crate::{
    shared::Shared,
    sync::watch::lock,
    transport::{Endpoint, Flow},
};

/// The maximum number of addresses probed concurrently. More flows could fill a home router's NAT
/// table.
const CONCURRENT_PROBES: usize = 16;

/// One node's DHT client.
pub(crate) struct Client {
    dht: Dht,
    key: SecretKey,
    transport: Weak<Endpoint>,
    shared: Arc<Shared>,
    sessions: Arc<Sessions>,
    /// The latest session, kept open for the next operation until it is released.
    held: Mutex<Option<Arc<Session>>>,
    /// True if the last operation failed. Only the first failure in a row is logged.
    failing: AtomicBool,
}

impl Client {
    pub(crate) fn new(
        dht: Dht,
        key: SecretKey,
        transport: &Arc<Endpoint>,
        shared: &Arc<Shared>,
    ) -> Self {
        let (held, failing) = Default::default();
        Self {
            sessions: Sessions::shared(&dht.bootstrap),
            dht,
            key,
            transport: Arc::downgrade(transport),
            shared: Arc::clone(shared),
            held,
            failing,
        }
    }

    /// Executes an operation and returns its result as an event for the schedule.
    pub(super) async fn execute(&self, action: Operation) -> Event {
        let (result, done, failed) = match action {
            Operation::LookUp => (self.look_up().await, Event::LookedUp, Event::LookedUp),
            Operation::Announce(port) => {
                (self.announce(port).await, Event::Written, Event::AnnounceFailed)
            }
            Operation::Publish(record) => {
                (self.publish(&record).await, Event::Written, Event::PublishFailed)
            }
            Operation::Resolve(peer) => (self.resolve(peer).await, Event::Changed, Event::Changed),
        };
        let logged = self.failing.swap(result.is_err(), Ordering::Relaxed);
        let Err(error) = result else { return done };
        self.release();
        if !logged {
            tracing::warn!(bootstrap = ?self.dht.bootstrap, error = ?error.to_string(), "the DHT cannot be used; retrying later");
        }
        failed
    }

    /// Stops keeping the latest session open.
    pub(super) fn release(&self) {
        *lock(&self.held) = None;
    }

    async fn session(&self) -> Result<Arc<Session>, Error> {
        let session = self.sessions.get(|open| self.shared.background.run_and_wait(open)).await?;
        *lock(&self.held) = Some(Arc::clone(&session));
        Ok(session)
    }

    async fn look_up(&self) -> Result<(), Error> {
        let (session, mut seen) = (self.session().await?, BTreeSet::new());
        let ids = self.shared.discovery_ids().into_iter();
        let lookups = ids.map(|id| session.dht.get_peers(info_hash(&id).into()).boxed());
        let listed = stream::select_all(lookups).flat_map(stream::iter).map(SocketAddr::V4);
        let fresh =
            listed.filter(|addr| ready(may_try(addr, &session.bootstrap) && seen.insert(*addr)));
        fresh
            .take(limits::DHT_TRIED)
            .boxed()
            .for_each_concurrent(CONCURRENT_PROBES, |addr| self.identify(addr))
            .await;
        Ok(())
    }

    async fn identify(&self, addr: SocketAddr) {
        let Some(transport) = self.transport.upgrade() else { return };
        match transport.identify(Address::Udp(addr), Flow::Usual).await {
            Ok(peer) => self.shared.found(vec![EndpointAddr::new(peer, [addr])]),
            Err(error) => {
                tracing::debug!(%addr, %error, "failed to connect to an address from the DHT")
            }
        }
    }

    async fn announce(&self, port: u16) -> Result<(), Error> {
        let session = self.session().await?;
        for id in self.shared.discovery_ids() {
            session.dht.announce_peer(info_hash(&id).into(), Some(port)).await?;
        }
        Ok(())
    }

    async fn publish(&self, record: &Record) -> Result<(), Error> {
        let packet = record::write(&self.shared.me, record)
            .ok_or("failed to encode the node's DHT record")?;
        let session = self.session().await?;
        let micros = self.shared.clock.now().wall.0.saturating_mul(1_000).try_into()?;
        session.put(SigningKey::from_bytes(&self.key.to_bytes()), &packet, micros).await
    }

    /// Reads the records of a peer and of its relays. A relay belongs to the network, so its
    /// catalog contains the peer.
    async fn resolve(&self, peer: PeerId) -> Result<(), Error> {
        let session = self.session().await?;
        for relay in self.try_record(&session, peer).await {
            self.try_record(&session, relay).await;
        }
        Ok(())
    }

    /// Reads a peer's record and passes its addresses to discovery. Returns the peer's relays.
    async fn try_record(&self, session: &Session, peer: PeerId) -> Vec<PeerId> {
        let item = session.dht.get_mutable_most_recent(peer.as_bytes(), None).await;
        let item = item.filter(|item| item.key() == peer.as_bytes());
        let Record { mut addrs, via } =
            item.map(|item| record::read(item.value())).unwrap_or_default();
        addrs.retain(|addr| may_try(addr, &session.bootstrap));
        if !addrs.is_empty() {
            self.shared.found(vec![EndpointAddr::new(peer, addrs)]);
        }
        via
    }
}
