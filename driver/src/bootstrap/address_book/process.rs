//! The process address book: an in-memory table of the nodes in this process.

use std::{
    collections::BTreeSet,
    fmt,
    mem::DropGuard,
    net::SocketAddr,
    sync::{Arc, LazyLock, Mutex},
};

use mosaik_proto::{NetworkId, PeerId, discovery::EndpointAddr, internal::sorted::SortedMap};

use super::{Found, Look, Publication, Published, Record, lock, report};

/// An in-memory address book through which the nodes of one process find each other immediately.
/// Clones share the same book.
///
/// There is no polling: a publisher notifies the subscriptions of its network on its own thread. A
/// subscription queues the ids of changed peers and reads their addresses only when it reports
/// them, so the last report is always the current state, however publishers interleave.
#[derive(Clone)]
pub struct ProcessBook(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    tokens: u64,
    records: SortedMap<(PeerId, u64), Record>,
    /// The network of each publication, whether or not it is listed.
    networks: SortedMap<u64, NetworkId>,
    subscriptions: SortedMap<(NetworkId, u64), Arc<Subscription>>,
}

struct Subscription {
    network: NetworkId,
    me: PeerId,
    found: Found,
    due: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    peers: BTreeSet<PeerId>,
    /// True while a thread is delivering reports. It continues until `peers` is empty.
    notifying: bool,
}

impl ProcessBook {
    /// Returns the book that the whole process shares.
    #[must_use]
    pub fn standard() -> Self {
        static STANDARD: LazyLock<ProcessBook> = LazyLock::new(ProcessBook::isolated);
        STANDARD.clone()
    }

    /// Creates an empty book that is independent of [`standard`](Self::standard).
    #[must_use]
    pub fn isolated() -> Self {
        Self(Arc::default())
    }

    /// Reports the peers that are listed under `network`, except `me`, until the guard is dropped.
    pub fn subscribe(&self, network: NetworkId, me: PeerId, found: Found) -> Look {
        let subscription = Arc::new(Subscription { network, me, found, due: Mutex::default() });
        let mut table = lock(&self.0);
        let token = table.token();
        table.subscriptions.insert((network, token), subscription.clone());
        let listed = table.records.values().filter(|record| record.network == Some(network));
        let peers: BTreeSet<_> = listed.map(|record| record.peer).collect();
        drop(table);
        self.notify(&subscription, peers);
        Look::new(DropGuard::new(self.clone(), move |book| {
            // Drop the callback outside the lock, because its destructor may use the book.
            let subscription = lock(&book.0).subscriptions.remove(&(network, token));
            drop(subscription);
        }))
    }

    /// Publishes a record of a node of `network` until the guard is dropped. One peer may have several.
    pub fn publish_in(&self, network: NetworkId, record: Record) -> Publication {
        let mut table = lock(&self.0);
        let token = table.token();
        table.networks.insert(token, network);
        drop(table);
        let entry = Entry { book: self.clone(), peer: record.peer, token };
        entry.update(record);
        Publication::new(entry)
    }

    /// Returns the addresses of a peer, listed or not: those of its node in `network`, or else all.
    #[must_use]
    pub fn resolve_in(&self, network: Option<&NetworkId>, peer: &PeerId) -> BTreeSet<SocketAddr> {
        let table = lock(&self.0);
        let there = table.of(peer).filter(|(token, record)| {
            network.is_none()
                || record.network.as_ref().or_else(|| table.networks.get(token)) == network
        });
        there.flat_map(|(_, record)| record.addrs.iter().copied()).collect()
    }

    /// Replaces or removes one record and notifies the affected subscriptions.
    fn set(&self, peer: PeerId, token: u64, record: Option<Record>) {
        let mut table = lock(&self.0);
        let key = (peer, token);
        let before = table.records.get(&key).and_then(|record| record.network);
        let after = record.as_ref().and_then(|record| record.network);
        let networks: BTreeSet<_> = before.into_iter().chain(after).collect();
        let old: Vec<_> = networks.iter().map(|network| table.listing(network, &peer)).collect();
        match record {
            Some(record) => table.records.insert(key, record),
            None => {
                table.networks.remove(&token);
                table.records.remove(&key)
            }
        };
        let mut concerned = Vec::new();
        for (network, old) in networks.iter().zip(old) {
            if table.listing(network, &peer) != old {
                let subscriptions = table.subscriptions.range((*network, 0)..=(*network, u64::MAX));
                concerned.extend(subscriptions.map(|(_, subscription)| subscription.clone()));
            }
        }
        drop(table);
        concerned.iter().for_each(|subscription| self.notify(subscription, [peer]));
    }

    /// Reports these peers to a subscription, or queues them for the thread that is already
    /// reporting to it.
    fn notify(&self, subscription: &Subscription, peers: impl IntoIterator<Item = PeerId>) {
        {
            let mut due = lock(&subscription.due);
            due.peers.extend(peers);
            if due.notifying {
                return;
            }
            due.notifying = true;
        }
        loop {
            let peers = {
                let mut due = lock(&subscription.due);
                due.notifying = !due.peers.is_empty();
                if !due.notifying {
                    return;
                }
                std::mem::take(&mut due.peers)
            };
            let table = lock(&self.0);
            let found = peers
                .into_iter()
                .filter(|peer| *peer != subscription.me)
                .map(|peer| EndpointAddr::new(peer, table.listing(&subscription.network, &peer)));
            let found = found.collect();
            drop(table);
            report(&subscription.found, found);
        }
    }
}

impl Table {
    fn token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }

    /// Returns a peer's records, each with the token of its publication.
    fn of(&self, peer: &PeerId) -> impl Iterator<Item = (&u64, &Record)> {
        let records = self.records.range((*peer, 0)..=(*peer, u64::MAX));
        records.map(|((_, token), record)| (token, record))
    }

    fn listing(&self, network: &NetworkId, peer: &PeerId) -> BTreeSet<SocketAddr> {
        let listed = self.of(peer).filter(|(_, record)| record.network.as_ref() == Some(network));
        listed.flat_map(|(_, record)| record.addrs.iter().copied()).collect()
    }
}

impl fmt::Debug for ProcessBook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = lock(&self.0);
        f.debug_struct("ProcessBook")
            .field("records", &table.records.len())
            .field("subscriptions", &table.subscriptions.len())
            .finish()
    }
}

#[derive(Debug)]
struct Entry {
    book: ProcessBook,
    peer: PeerId,
    token: u64,
}

impl Published for Entry {
    fn update(&self, record: Record) {
        debug_assert_eq!(record.peer, self.peer, "an update must not change the peer id");
        self.book.set(self.peer, self.token, Some(record));
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.book.set(self.peer, self.token, None);
    }
}
