//! The event loop's use of the address books: publishing this node and subscribing to peers.
//!
//! [`Books`] is the node's set of address books: that of the process, that of the host, and mDNS. A
//! [`Publication`] keeps a record in a book, and a [`Look`] is a subscription to one. Both end when
//! they are dropped. A [`Looked`] is the callback for the end of a subscription's scan.
//!
//! | when | the loop calls | effect |
//! |---|---|---|
//! | the node starts | `new` | Peers on this host that know its id can resolve it. |
//! | discovery wants peers | `seek` | It is listed under its network, and subscribes to all books. |
//! | it dials a peer | `resolver` | The peer's addresses are looked up on a blocking thread. |
//! | its addresses change | `on_local_entry`, `on_interfaces` | Its records are updated. |
//! | its secrets change | `on_admission` | It subscribes again, under the new discovery ids. |
//! | a group is about to recover | `reread` | All sources are read once more. |
//! | it stops | `end` | The subscriptions end. |
//!
//! The two *local* books, of the process and the host, use the network id. mDNS uses the discovery
//! ids, of which a private node has one for each secret (LINK-24).
//!
//! # Threads
//!
//! Only the event loop calls [`Handler`], so that has no lock, and must not block. The callbacks run
//! on the books' threads, on that of another node that publishes, or during the call that
//! subscribes. They therefore never use the handler: peers go to [`ListedPeers`], and the end of a
//! scan goes to [`Shared`]. Both reach discovery through one queue, in order, so discovery knows the
//! peers of a scan before it learns that the scan has ended. Otherwise a group could bootstrap
//! although one of its members is listed.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Weak},
};

use mosaik_proto::{NetworkId, PeerId, discovery::SignedPeerEntry, internal::sorted::SortedMap};

use super::{
    address_book::{Admits, Books, Look, Looked, Publication, Record},
    listed_peers::{Book, ListedPeers},
};
use crate::{shared::Shared, transport::nat_traversal::state::ReachState};

/// A node's address books, with its publication and subscription.
pub(crate) struct Handler {
    shared: Arc<Shared>,
    books: Books,
    /// What is published. It names the network from [`seek`](Self::seek) on, which lists the node.
    record: Record,
    listed: Arc<ListedPeers>,
    /// The UDP addresses of a node for TCP only. Its entry has none, but they work on this host.
    host_addrs: Option<BTreeSet<SocketAddr>>,
    /// The node's record in the local books, or `None` once the node has stopped.
    local_publication: Vec<Publication>,
    /// The ids of the node's secrets (LINK-24), which the publications and subscriptions follow.
    discovery_ids: BTreeSet<NetworkId>,
    /// The subscription to the local books. `None` before [`seek`](Self::seek) and after the node has
    /// stopped.
    local_subscription: Option<Look>,
    /// An extra subscription to the host book, which only signals the end of the latest
    /// [`reread`](Self::reread).
    host_rescan: Option<Look>,
    /// The node's mDNS publication and subscription for each of its discovery ids (LINK-24).
    lan: SortedMap<NetworkId, (Publication, Look)>,
    /// Can be upgraded while the scan that [`seek`](Self::seek) began is under way.
    first_scan: Weak<FirstScan>,
}

impl Handler {
    /// Publishes the node unlisted, so only peers that know its id can find it.
    pub(crate) fn new(shared: &Arc<Shared>, mut books: Books, is_tcp_only: bool) -> Self {
        books.set_member_ids(member_ids(shared));
        let record =
            Record { peer: shared.me, addrs: shared.me().address().addrs.clone(), network: None };
        Self {
            local_publication: books.publish_locally(shared.network, &record),
            shared: Arc::clone(shared),
            books,
            record,
            listed: ListedPeers::new(shared, is_tcp_only),
            host_addrs: None,
            discovery_ids: shared.discovery_ids(),
            local_subscription: None,
            host_rescan: None,
            lan: SortedMap::new(),
            first_scan: Weak::new(),
        }
    }

    /// Updates the published addresses after the local peer entry has changed.
    pub(crate) fn on_local_entry(&mut self, entry: &SignedPeerEntry) {
        if self.record.addrs != entry.address().addrs {
            self.record.addrs = entry.address().addrs.clone();
            self.publish();
        }
    }

    /// Publishes these addresses to this host, in place of those of the node's entry (TCP-26).
    pub(crate) fn publish_on_host(&mut self, interfaces: &BTreeSet<SocketAddr>) {
        self.host_addrs = Some(interfaces.clone());
        self.publish();
    }

    /// Updates the addresses of [`publish_on_host`](Self::publish_on_host), if there are any.
    pub(crate) fn on_interfaces(&mut self, interfaces: &BTreeSet<SocketAddr>) {
        if self.host_addrs.is_some() {
            self.publish_on_host(interfaces);
        }
    }

    fn publish(&self) {
        for publication in &self.local_publication {
            let addrs = self.host_addrs.as_ref().unwrap_or(&self.record.addrs).clone();
            publication.update(Record { addrs, ..self.record });
        }
        for (id, (publication, _)) in &self.lan {
            publication.update(Record { network: Some(*id), ..self.record.clone() });
        }
    }

    /// Returns a function that looks up a peer's addresses. It reads files, so it runs on a
    /// blocking thread. Its argument is true if discovery knows no UDP address of the peer.
    pub(crate) fn resolver(
        &self,
        peer: PeerId,
    ) -> impl FnOnce(bool) -> BTreeSet<SocketAddr> + Send + 'static + use<> {
        let (books, network) = (self.books.clone(), self.shared.network);
        move |lacks_udp_address| {
            let known = books.resolve(Some(&network), &peer);
            if !known.is_empty() || !lacks_udp_address {
                return known;
            }
            // A record need not name its network. If the node belongs to a different one,
            // it rejects the handshake.
            books.resolve(None, &peer)
        }
    }

    /// Lists this node under its network and subscribes to the network's other nodes.
    pub(crate) fn seek(&mut self) {
        self.record.network = Some(self.shared.network);
        self.publish();
        if self.local_subscription.is_none() {
            let first_scan = Arc::new(FirstScan(Arc::downgrade(&self.shared)));
            self.first_scan = Arc::downgrade(&first_scan);
            self.subscribe();
        }
    }

    /// GRP-172: reads all address sources again. The process book is always up to date. The core
    /// requests one reading at a time, because the report of an end does not say which has ended.
    pub(crate) fn reread(&mut self, reach: &ReachState) {
        // The reading ends when its last reference is dropped. This one lasts until every source
        // has its own. The tasks are woken only once they can find theirs.
        let reading = reach.sources.begin(&self.shared);
        reach.wake_tasks();
        let on_scanned = || -> Looked {
            let reading = Arc::clone(&reading);
            Box::new(move || drop(reading))
        };
        let Shared { network, me, .. } = *self.shared;
        // A new subscription makes the host book scan at once. It can discard the peers, because a
        // scan serves the older subscription first, which reports them.
        let host = self.books.host_book().filter(|_| self.local_subscription.is_some());
        self.host_rescan =
            host.map(|book| book.subscribe(network, me, Arc::new(drop), on_scanned()));
        if let Some(book) = self.books.lan() {
            for id in self.lan.keys() {
                book.rescan(*id, on_scanned());
            }
        }
    }

    /// Searches again if the node's secrets have changed, because other peers may now admit it.
    pub(crate) fn on_admission(&mut self) {
        let ids = self.shared.discovery_ids();
        if self.discovery_ids == ids || self.local_publication.is_empty() {
            return;
        }
        self.discovery_ids = ids;
        if self.books.set_member_ids(member_ids(&self.shared)) {
            self.local_publication = self.books.publish_locally(self.shared.network, &self.record);
            self.publish();
        }
        if self.local_subscription.is_some() {
            self.subscribe();
        }
    }

    /// Ends the subscriptions. Dropping the returned publications withdraws this node's records.
    pub(crate) fn end(&mut self) -> Vec<Publication> {
        self.host_rescan = None;
        self.local_subscription = None;
        let lan = std::mem::take(&mut self.lan).into_values().map(|(publication, _)| publication);
        lan.chain(self.local_publication.drain(..)).collect()
    }

    /// Searches this host for the network, and uses mDNS under exactly the node's discovery ids.
    fn subscribe(&mut self) {
        let ids = self.discovery_ids.clone();
        // Taken before the old subscriptions end, which may hold the last references. The first scan
        // then waits for their replacements, and for the process book, which reports during this call.
        let first_scan = self.first_scan.upgrade();
        let on_scanned = || -> Looked {
            let first_scan = first_scan.clone();
            Box::new(move || drop(first_scan))
        };
        let Shared { network, me, .. } = *self.shared;
        // A subscription that has ended reports no departures, so its peers are forgotten here. The
        // new ones report those that are still listed.
        self.local_subscription = None;
        self.lan.retain(|id, _| ids.contains(id));
        self.listed.keep_only_lan(&ids);
        let found = |book| self.listed.callback(book);
        let new_ids = ids.iter().filter(|id| !self.lan.contains_key(id));
        let new_lan: Vec<_> = new_ids.filter_map(|id| Some((*id, self.books.lan()?))).collect();
        let host = self.books.host_book();
        let process = self.books.process_book().subscribe(network, me, found(Book::Process));
        let members = member_ids(&self.shared).into_iter().map(|id| (id, Book::Members(id)));
        let host: Vec<_> = members
            .chain([(network, Book::Host)])
            .filter_map(|(id, book)| Some(host?.subscribe(id, me, found(book), on_scanned())))
            .collect();
        for (id, book) in new_lan {
            let publication = book.publish(Record { network: Some(id), ..self.record.clone() });
            let subscription = book.subscribe(id, me, found(Book::Lan(id)), on_scanned());
            self.lan.insert(id, (publication, subscription));
        }
        self.local_subscription = Some(Look::new((process, host)));
    }
}

/// DISC-83: returns the ids that this node shares with the processes of its host that may have its
/// groups. Private nodes have one whatever their secrets are, because those follow the directory.
fn member_ids(shared: &Shared) -> Vec<NetworkId> {
    if shared.me().is_guest() {
        return Vec::new();
    }
    if shared.policy(Admits::of) == Admits::User {
        return vec![shared.network.derive("private member")];
    }
    shared.discovery_ids().iter().map(|id| id.derive("member")).collect()
}

/// The first scan of all books, which a new group waits for before it bootstraps (DISC-55). Each
/// subscription keeps a reference until it has reported its peers, so one that ends holds nothing up.
struct FirstScan(Weak<Shared>);

impl Drop for FirstScan {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.on_source_scanned();
        }
    }
}
