//! The [`Discovery`] handle, which reads the peer catalog and edits this node's entry.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use mosaik_proto::{
    PeerId,
    discovery::{Command, EndpointAddr, Location, PeerEntry, SignedPeerEntry},
    ids::{Tag, TicketClass, UniqueId},
    limits,
    tickets::Ticket,
};

use super::{catalog_watch::CatalogWatch, error::Error};
use crate::{
    shared::{Shared, catalog::Catalog, catalog_event::Event, one_or_many::OneOrMany, tag_names},
    sync::{broadcast::Events, reply::Reply},
};

/// A handle for reading the peer catalog and editing this node's entry, returned by
/// `network.discovery()`.
///
/// Changes to the entry are signed and visible locally before the call returns. Peers learn of them
/// through gossip.
#[derive(Clone, Debug)]
pub struct Discovery {
    pub(crate) shared: Arc<Shared>,
}

/// Warns about an address with port 0, which was probably copied from a listen address.
fn warn_if_port_zero(peer: &EndpointAddr) {
    if let Some(addr) = peer.undialable() {
        tracing::warn!(peer = %peer.id, %addr, "ignoring a peer address with port 0, which cannot be dialled");
    }
}

impl Discovery {
    /// Adds peers to connect to, by id or by address.
    ///
    /// Resolves when the node has accepted the request, not when the peers are connected, and never
    /// fails. Use [`sync_with`](Self::sync_with) to wait for a peer.
    pub async fn dial<V>(&self, peers: impl OneOrMany<EndpointAddr, V>) {
        let peers: Vec<_> = peers.into_items().collect();
        peers.iter().for_each(warn_if_port_zero);
        self.shared.budget.proceed_if_stopping().await;
        // This only fails after shutdown, when there is nothing left to do.
        let _ = self.shared.request(Command::Dial(peers)).await;
    }

    /// Exchanges catalogs with a peer, connecting to it if necessary.
    ///
    /// When the future resolves, each catalog holds the other node's entry as of the call. If the
    /// peer belongs to a different network, the result is `Ok` and no entries are exchanged.
    ///
    /// # Cancel safety
    /// The exchange starts with this call, not with the first poll. Dropping the future cancels it,
    /// though some entries may already have been merged.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if the peer does not respond in time, [`Error::LinkLost`] if the
    /// connection is lost, [`Error::Busy`] if too many requests are pending, and
    /// [`Error::ShuttingDown`] after shutdown has begun.
    pub fn sync_with(&self, peer: impl Into<EndpointAddr>) -> SyncWith {
        let shared = Arc::clone(&self.shared);
        let peer = peer.into();
        warn_if_port_zero(&peer);
        SyncWith { reply: shared.request(Command::SyncWith(peer)), shared }
    }

    /// Returns this node's signed entry.
    #[must_use]
    pub fn me(&self) -> SignedPeerEntry {
        self.shared.me()
    }

    /// Returns a snapshot of the currently known peers.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// for peer in network.discovery().catalog().peers() {
    ///     println!("{} has {} tags", peer.id(), peer.tags().len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn catalog(&self) -> Catalog {
        self.shared.catalog()
    }

    /// Resolves with a new snapshot as soon as the catalog changes after this call. Cancel safe.
    pub fn catalog_changed(&self) -> impl Future<Output = Catalog> + Send + Sync + 'static + use<> {
        let shared = Arc::clone(&self.shared);
        shared.me();
        let seen = shared.catalog.version.read(|version| *version);
        async move {
            shared.catalog.version.until(|version| (*version != seen).then_some(())).await;
            shared.catalog.snapshot()
        }
    }

    /// Returns a watch that follows the catalog, starting with the changes after this call.
    #[must_use]
    pub fn catalog_watch(&self) -> CatalogWatch {
        CatalogWatch::new(Arc::clone(&self.shared))
    }

    /// Subscribes to future changes of the catalog.
    #[must_use]
    pub fn events(&self) -> Events<Event> {
        self.shared.catalog.events.subscribe().with_budget(self.shared.budget.for_handle())
    }

    /// Returns how long ago a peer announced its shutdown, by its clock, unless it has returned.
    #[doc(hidden)]
    pub async fn time_since_leave(&self, peer: PeerId) -> Option<Duration> {
        let ms = self.shared.query(move |node, now| {
            Some(now.wall.0.saturating_sub(node.catalog().tombstone(&peer)?.wall().0))
        });
        ms.await?.map(Duration::from_millis)
    }

    /// Merges a signed entry that the application obtained out of band. Returns true if the entry
    /// is valid and newer than the known one, in which case the catalog contains it immediately.
    pub fn feed(&self, entry: SignedPeerEntry) -> bool {
        let taken = self.shared.catalog.feed(&entry);
        if taken {
            let _ = self.shared.send(Command::Feed(entry));
        }
        taken
    }

    /// Adds an unsigned entry to the local catalog only. Returns false for this node's id, a
    /// different network or a peer with a signed entry, and if the limit of unsigned entries is
    /// reached.
    pub fn insert(&self, entry: impl Into<PeerEntry>) -> bool {
        let entry = entry.into();
        let ours = *entry.network_id() == self.shared.network && entry.id() != self.shared.me;
        let room = self.catalog().unsigned_peers().count() < limits::UNSIGNED_PEERS;
        let taken = ours && room && self.shared.catalog.insert(&entry);
        if taken {
            let _ = self.shared.send(Command::Insert(entry));
        }
        taken
    }

    /// Removes an unsigned entry. Returns true if there was one.
    pub fn remove(&self, peer: PeerId) -> bool {
        let removed = self.shared.catalog.remove(&peer);
        if removed {
            let _ = self.shared.send(Command::Remove(peer));
        }
        removed
    }

    /// Removes all unsigned entries. Returns true if there were any.
    pub fn clear_unsigned(&self) -> bool {
        let removed = self.shared.catalog.clear_unsigned();
        if removed {
            let _ = self.shared.send(Command::ClearUnsigned);
        }
        removed
    }

    /// Adds tags to this node's entry.
    ///
    /// # Errors
    /// [`Error::Entry`] if the entry would exceed a size limit. The entry is then unchanged.
    pub fn add_tags<V>(&self, tags: impl OneOrMany<Tag, V>) -> Result<(), Error> {
        let tags = tag_names::declare(tags);
        self.shared.edit(|entry| entry.tags().extend(tags))?;
        self.shared.tag_names.on_change(|| self.me());
        Ok(())
    }

    /// Removes tags from this node's entry.
    ///
    /// # Errors
    /// Currently never fails. It returns a `Result` for consistency with the other edits.
    pub fn remove_tags<V>(&self, tags: impl OneOrMany<Tag, V>) -> Result<(), Error> {
        let tags: Vec<_> = tags.into_items().collect();
        self.shared.edit(|entry| entry.tags().retain(|tag| !tags.contains(tag)))?;
        self.shared.tag_names.on_change(|| self.me());
        Ok(())
    }

    /// Declares where this node is, or removes its location with `None`. Consumers and callers that
    /// [prefer the nearest](crate::streams::consumer::Builder::prefer_nearest) peer follow the
    /// change. Every peer of the network can read it.
    ///
    /// # Errors
    /// [`Error::Entry`] if the entry would exceed a size limit. The entry is then unchanged.
    pub fn set_location(&self, location: impl Into<Option<Location>>) -> Result<(), Error> {
        let location = location.into();
        Ok(self.shared.edit(|entry| entry.set_location(location))?)
    }

    /// Adds a ticket (a signed credential) to this node's entry. Peers that have refused the node for
    /// its tickets are dialled again at once. Pass a ticket that exists at the start to
    /// [`NetworkBuilder::with_ticket`](crate::NetworkBuilder::with_ticket) instead.
    ///
    /// # Errors
    /// [`Error::Entry`] if the entry would exceed a size limit. The entry is then unchanged.
    pub fn add_ticket(&self, ticket: Ticket) -> Result<(), Error> {
        Ok(self.shared.edit(|entry| entry.add_ticket(ticket))?)
    }

    /// Removes the ticket with this id from this node's entry.
    ///
    /// # Errors
    /// Currently never fails.
    pub fn remove_ticket(&self, id: UniqueId) -> Result<(), Error> {
        Ok(self.shared.edit(|entry| {
            entry.tickets().remove(&id);
        })?)
    }

    /// Removes all tickets of a class from this node's entry.
    ///
    /// # Errors
    /// Currently never fails.
    pub fn remove_tickets_of(&self, class: TicketClass) -> Result<(), Error> {
        Ok(self.shared.edit(|entry| entry.remove_tickets_of(class))?)
    }

    /// Atomically replaces all tickets of the same class with this one.
    ///
    /// # Errors
    /// [`Error::Entry`] if the entry would exceed a size limit. The entry is then unchanged.
    pub fn replace_ticket(&self, ticket: Ticket) -> Result<(), Error> {
        Ok(self.shared.edit(|entry| {
            entry.remove_tickets_of(ticket.class);
            entry.add_ticket(ticket);
        })?)
    }
}

/// The future returned by [`Discovery::sync_with`]. It does not borrow the handle. Dropping it
/// cancels the exchange.
#[derive(Debug)]
#[must_use = "dropping this future cancels the exchange"]
pub struct SyncWith {
    reply: Reply,
    shared: Arc<Shared>,
}

impl Future for SyncWith {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        ready!(self.shared.budget.poll_if_stopping(cx));
        let result = ready!(Pin::new(&mut self.reply).poll(cx));
        if result.is_ok() {
            self.shared.metrics.discovery.syncs.increment(1);
        }
        Poll::Ready(result.map_err(Error::from))
    }
}
