//! The operations on the DHT.

use std::{
    collections::BTreeSet,
    future::ready,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::{StreamExt as _, lock::Mutex, stream};
use mainline::{MutableItem, SigningKey, async_dht::AsyncDht};
use mosaik_proto::{
    PeerId,
    books::dht::{Event, Operation, Record, info_hash, may_try},
    crypto::SecretKey,
    discovery::EndpointAddr,
    limits,
};

use super::{Dht, record};
use crate::{shared::Shared, transport::Transport};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Addresses that are asked for their key at a time: many flows at once fill the table of a home router.
const AT_ONCE: usize = 16;

/// One node's access to a DHT.
pub(crate) struct Client<T> {
    dht: Dht,
    key: SecretKey,
    transport: Weak<T>,
    shared: Arc<Shared>,
    session: Mutex<Weak<Session>>,
    /// True since a failure was logged, until an operation succeeds.
    failing: AtomicBool,
}

/// A socket and a thread, which last only while operations run: the thread wakes many times a second, and would begin
/// to serve strangers after a while.
struct Session {
    dht: AsyncDht,
    bootstrap: Vec<SocketAddr>,
}

impl<T: Transport> Client<T> {
    pub(crate) fn new(dht: Dht, key: SecretKey, transport: &Arc<T>, shared: &Arc<Shared>) -> Self {
        let (session, failing) = Default::default();
        Self {
            dht,
            key,
            transport: Arc::downgrade(transport),
            shared: Arc::clone(shared),
            session,
            failing,
        }
    }

    /// Carries out an action, and returns the answer for the core.
    pub(super) async fn carry_out(&self, action: Operation) -> Event {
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
        if !logged {
            tracing::warn!(bootstrap = ?self.dht.bootstrap, error = ?error.to_string(), "the DHT cannot be used; the node goes on without it and tries again");
        }
        failed
    }

    async fn session(&self) -> Result<Arc<Session>, Error> {
        let mut current = self.session.lock().await;
        let session = match current.upgrade() {
            Some(session) => session,
            None => {
                let names = self.dht.bootstrap.clone();
                Arc::new(self.shared.background.ask(move || Session::open(&names)).await?)
            }
        };
        *current = Arc::downgrade(&session);
        drop(current);
        if session.dht.bootstrapped().await {
            Ok(session)
        } else {
            Err("none of its nodes answers; is UDP let out?".into())
        }
    }

    async fn look_up(&self) -> Result<(), Error> {
        let (session, mut seen) = (self.session().await?, BTreeSet::new());
        let listed = session
            .dht
            .get_peers(info_hash(&self.shared.network).into())
            .flat_map(stream::iter)
            .map(SocketAddr::V4);
        let fresh =
            listed.filter(|addr| ready(may_try(addr, &session.bootstrap) && seen.insert(*addr)));
        fresh
            .take(limits::DHT_TRIED)
            .boxed()
            .for_each_concurrent(AT_ONCE, |addr| self.identify(addr))
            .await;
        Ok(())
    }

    async fn identify(&self, addr: SocketAddr) {
        let Some(transport) = self.transport.upgrade() else { return };
        match transport.identify(addr).await {
            Ok(peer) => self.shared.found(vec![EndpointAddr::new(peer, [addr])]),
            Err(error) => {
                tracing::debug!(%addr, %error, "nobody answers at an address from the DHT")
            }
        }
    }

    async fn announce(&self, port: u16) -> Result<(), Error> {
        let session = self.session().await?;
        session.dht.announce_peer(info_hash(&self.shared.network).into(), Some(port)).await?;
        Ok(())
    }

    async fn publish(&self, record: &Record) -> Result<(), Error> {
        let packet =
            record::write(&self.shared.me, record).ok_or("the node's record has no encoding")?;
        let micros = self.shared.clock.now().wall.0.saturating_mul(1_000).try_into()?;
        let item =
            MutableItem::new(SigningKey::from_bytes(&self.key.to_bytes()), &packet, micros, None);
        let session = self.session().await?;
        session.dht.put_mutable(item, None).await?;
        Ok(())
    }

    /// A relay is a member, whose catalog leads on to the peer.
    async fn resolve(&self, peer: PeerId) -> Result<(), Error> {
        let session = self.session().await?;
        for relay in self.try_record(&session, peer).await {
            self.try_record(&session, relay).await;
        }
        Ok(())
    }

    /// Has the node try the addresses in a peer's record. Returns the peer's relays.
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

impl Session {
    /// Blocks while names are resolved.
    fn open(names: &[String]) -> Result<Self, Error> {
        let addrs = names.iter().flat_map(|name| name.to_socket_addrs()).flatten();
        let bootstrap: Vec<_> = addrs.filter(SocketAddr::is_ipv4).collect();
        if bootstrap.is_empty() {
            return Err("none of its nodes is a `host:port` that resolves to IPv4".into());
        }
        let dht = mainline::Dht::builder().bootstrap(&bootstrap).port(0).build()?.as_async();
        Ok(Self { dht, bootstrap })
    }
}
