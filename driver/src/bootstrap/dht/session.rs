//! Sessions with a Mainline DHT, shared by all nodes of the process.
//!
//! DHT nodes ban an IP address that sends too many packets, and joining the DHT costs a lookup. So
//! a session is reused while any node holds it, and a new one starts from the last routing table.

use std::{
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use mainline::{MutableItem, SigningKey, async_dht::AsyncDht};
use mosaik_proto::internal::sorted::SortedMap;

use crate::sync::watch::lock;

pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;

/// A blocking job that opens a session.
pub(super) type Open = Box<dyn FnOnce() -> Result<Session, Error> + Send>;

/// The age at which a session is replaced. After 15 minutes it would start serving other nodes.
const AGE_MAX: Duration = Duration::from_mins(10);
/// The number of DHT nodes that are remembered for the next session.
const SAVED_NODES: usize = 8;

/// The current session with one DHT, and the nodes that earlier sessions have learned of.
#[derive(Default)]
pub(super) struct Sessions {
    /// The configured bootstrap nodes, as `host:port`.
    names: Vec<String>,
    current: futures_util::lock::Mutex<Weak<Session>>,
    saved: Mutex<Vec<SocketAddr>>,
}

/// A DHT client with its own socket and thread. The thread wakes many times a second, so a session
/// is dropped when it is idle.
pub(super) struct Session {
    pub(super) dht: AsyncDht,
    /// The addresses of the configured bootstrap nodes.
    pub(super) bootstrap: Vec<SocketAddr>,
    opened: Instant,
}

impl Sessions {
    /// Returns the process's sessions with the DHT that has these bootstrap nodes.
    pub(super) fn shared(names: &[String]) -> Arc<Self> {
        static ALL: Mutex<SortedMap<Vec<String>, Weak<Sessions>>> = Mutex::new(SortedMap::new());
        let mut all = lock(&ALL);
        all.retain(|_, sessions| sessions.strong_count() > 0);
        all.get(names).and_then(Weak::upgrade).unwrap_or_else(|| {
            let sessions = Arc::new(Self { names: names.to_vec(), ..Self::default() });
            all.insert(names.to_vec(), Arc::downgrade(&sessions));
            sessions
        })
    }

    /// Returns the current session, or opens one by passing a job to `run_blocking`.
    pub(super) async fn get<F: Future<Output = Result<Session, Error>>>(
        &self,
        run_blocking: impl FnOnce(Open) -> F,
    ) -> Result<Arc<Session>, Error> {
        let mut current = self.current.lock().await;
        let reusable = current.upgrade().filter(|session| session.opened.elapsed() < AGE_MAX);
        let (session, new) = match reusable {
            Some(session) => (session, false),
            None => {
                let (names, saved) = (self.names.clone(), lock(&self.saved).clone());
                let open = Box::new(move || Session::open(&names, &saved));
                (Arc::new(run_blocking(open).await?), true)
            }
        };
        *current = Arc::downgrade(&session);
        drop(current);
        let mut nodes = if new { Vec::new() } else { session.dht.to_bootstrap().await };
        // This sends nothing extra while the session's first lookup is still running.
        if nodes.is_empty() && session.dht.bootstrapped().await {
            nodes = session.dht.to_bootstrap().await;
        }
        if nodes.is_empty() {
            return Err("no DHT node responded; check that outgoing UDP is allowed".into());
        }
        *lock(&self.saved) = nodes.iter().flat_map(|node| node.parse()).take(SAVED_NODES).collect();
        Ok(session)
    }
}

impl Session {
    /// Resolves the bootstrap nodes, which blocks, and starts a client.
    fn open(names: &[String], saved: &[SocketAddr]) -> Result<Self, Error> {
        let addrs = names.iter().flat_map(|name| name.to_socket_addrs()).flatten();
        let bootstrap: Vec<_> = addrs.filter(SocketAddr::is_ipv4).collect();
        if bootstrap.is_empty() {
            return Err(
                "no bootstrap node is a `host:port` that resolves to an IPv4 address".into()
            );
        }
        let mut nodes = bootstrap.clone();
        nodes.extend(saved.iter().filter(|node| !bootstrap.contains(node)));
        let dht = mainline::Dht::builder().bootstrap(&nodes).port(0).build()?.as_async();
        Ok(Self { dht, bootstrap, opened: Instant::now() })
    }

    /// Stores `value` under `key`, replacing the stored value even if the clock has been set back.
    pub(super) async fn put(
        &self,
        key: SigningKey,
        value: &[u8],
        unix_micros: i64,
    ) -> Result<(), Error> {
        // The write reuses the nodes that this read finds, so the read costs no extra lookup.
        let stored = self.dht.get_mutable_most_recent(key.verifying_key().as_bytes(), None).await;
        let sequence = stored.map_or(0, |item| item.seq().saturating_add(1)).max(unix_micros);
        self.dht.put_mutable(MutableItem::new(key, value, sequence, None), None).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{future::ready, net::Ipv4Addr};

    use mainline::Testnet;
    use mosaik_testkit::blocking::{eventually, soon};

    use super::*;

    fn testnet() -> Testnet {
        Testnet::builder(4).bind_address(Ipv4Addr::LOCALHOST).build().expect("sockets")
    }

    fn session(sessions: &Sessions) -> Arc<Session> {
        soon(sessions.get(|open| ready(open()))).expect("a session")
    }

    #[test]
    fn reach_22_nodes_share_a_session_and_the_next_one_needs_no_bootstrap_node() {
        let mut dht = testnet();
        let [a, b] = [(); 2].map(|()| Sessions::shared(&dht.bootstrap[..1]));
        let first = session(&a);
        assert!(Arc::ptr_eq(&first, &session(&b)));
        drop((first, dht.nodes.remove(0)));
        // The bootstrap node's port is released when its thread has stopped.
        let _silent = eventually(|| std::net::UdpSocket::bind(&dht.bootstrap[0]));
        session(&b);
    }

    #[test]
    fn reach_23_a_record_is_replaced_after_the_clock_was_set_back() {
        let (dht, key) = (testnet(), SigningKey::from_bytes(&[7; 32]));
        let session = session(&Sessions::shared(&dht.bootstrap));
        soon(async {
            session.put(key.clone(), b"old", 2_000).await.expect("stored");
            session.put(key.clone(), b"new", 1_000).await.expect("stored");
            let item =
                session.dht.get_mutable_most_recent(key.verifying_key().as_bytes(), None).await;
            assert_eq!(item.expect("a record").value(), b"new");
        });
    }
}
