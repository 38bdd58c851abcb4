//! The loop's side of the address books: our record in them, and the look for others.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use mosaik_proto::{PeerId, discovery::SignedPeerEntry};

use super::{AddressBook, Books, Look, Publication, Record};
use crate::shared::Shared;

/// The address books of a node, and its record in them.
pub(crate) struct Side {
    shared: Arc<Shared>,
    books: Books,
    record: Record,
    /// `None` once the node has stopped.
    publication: Option<Publication>,
    look: Option<Look>,
}

impl Side {
    /// Publishes the node without its network: only those who know its id find it.
    pub(crate) fn new(shared: &Arc<Shared>, books: Books) -> Self {
        let record =
            Record { peer: shared.me, addrs: shared.me().address().addrs.clone(), network: None };
        Self {
            publication: Some(books.publish_in(shared.network, record.clone())),
            shared: Arc::clone(shared),
            books,
            record,
            look: None,
        }
    }

    /// Keeps the books in step with our entry.
    pub(crate) fn on_local_entry(&mut self, entry: &SignedPeerEntry) {
        if self.record.addrs != entry.address().addrs {
            self.record.addrs = entry.address().addrs.clone();
            self.publish();
        }
    }

    fn publish(&self) {
        if let Some(publication) = &self.publication {
            publication.update(self.record.clone());
        }
    }

    /// A function that looks up a peer's addresses; `alone` if nobody else knows any.
    pub(crate) fn resolver(
        &self,
        peer: PeerId,
    ) -> impl FnOnce(bool) -> BTreeSet<SocketAddr> + Send + 'static + use<> {
        let (books, network) = (self.books.clone(), self.shared.network);
        move |alone| {
            let known = books.resolve_in(&network, &peer);
            if !known.is_empty() || !alone {
                return known;
            }
            // An older version does not say in which network it is. A node of another network will
            // answer that.
            books.resolve(&peer)
        }
    }

    /// Lists us in the address books and looks there for others.
    pub(crate) fn seek(&mut self) {
        self.record.network = Some(self.shared.network);
        self.publish();
        if self.look.is_none() {
            let shared = Arc::downgrade(&self.shared);
            let found = Arc::new(move |peers| {
                if let Some(shared) = shared.upgrade() {
                    shared.found(peers);
                }
            });
            let shared = Arc::downgrade(&self.shared);
            let looked = Box::new(move || {
                if let Some(shared) = shared.upgrade() {
                    shared.source_read();
                }
            });
            let (network, me) = (self.shared.network, self.shared.me);
            self.look = Some(self.books.look_through(network, me, found, looked));
        }
    }

    /// Ends the look. Dropping the returned publication withdraws our record.
    pub(crate) fn end(&mut self) -> Option<Publication> {
        self.look = None;
        self.publication.take()
    }
}
