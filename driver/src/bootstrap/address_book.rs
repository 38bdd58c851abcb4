//! Address books: discovery sources through which nodes find each other without configuration.
//!
//! # Theory of operation
//!
//! A node publishes a [`Record`] as soon as it has addresses. The record is not listed yet, so a peer
//! that knows the node's id can resolve it, but cannot discover it. A node that searches for peers
//! also [`update`](Publication::update)s its record with its network id, which *lists* it, and
//! subscribes to the other nodes listed under that network.
//!
//! | book | scope | how changes propagate |
//! |---|---|---|
//! | [`ProcessBook`] | this process | a direct call from the publisher |
//! | [`HostBook`] | this user on this host | small files, polled twice a second at first |
//! | `LanBook` | the local network | multicast DNS |
//!
//! Nodes use [`Books`], which combines all three. In mDNS, a node with network secrets is listed
//! under ids that derive from them instead of its network id. DNS names and the Mainline DHT yield addresses
//! without keys, so each has a background task that asks which peer listens at an address.
//!
//! Records are untrusted hints. They are only used for dialling, and the transport verifies that
//! the remote end holds the peer's key.
//!
//! # What every book guarantees
//!
//! 1. Calls must not block, beyond reading a few small files. Slower work runs on the book's own
//!    thread, and a slow book resolves from its cache.
//! 2. A subscription is level-triggered: it first reports the peers that are already listed, then
//!    peers that appear, reappear or change their addresses. A peer that has left is reported without
//!    addresses.
//! 3. Dropping a [`Publication`] withdraws that record only. Dropping a [`Look`] ends the
//!    subscription, though a report that is in progress may still arrive.
//! 4. External input must be bounded in size and must never cause a panic.

use std::{
    any::Any,
    collections::BTreeSet,
    fmt,
    net::SocketAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::{Arc, LazyLock, Mutex},
};

use mosaik_proto::{
    Digest, NetworkId, PeerId, discovery::EndpointAddr, internal::sorted::SortedMap,
};

mod host;
mod mdns;
mod process;

pub(crate) use self::host::worker;
use self::mdns::LanBook;
pub use self::{
    host::{Admits, HostBook},
    process::ProcessBook,
};
use crate::sync::watch::lock;

/// A node's entry in an address book.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The node's peer id.
    pub peer: PeerId,
    /// The addresses at which the node listens.
    pub addrs: BTreeSet<SocketAddr>,
    /// The network under which the node is listed. With `None` the node can be resolved by id, but
    /// subscriptions do not report it.
    pub network: Option<NetworkId>,
}

/// The callback of a [`Look`] subscription. It receives the peers that are new or whose addresses
/// changed, each with all its addresses.
///
/// It may be called from any thread, even before `subscribe` returns. Calls from one book
/// are ordered and never concurrent; calls from different books may be. It must not block.
pub type Found = Arc<dyn Fn(Vec<EndpointAddr>) + Send + Sync>;

/// A callback that runs once, when a [`Look`] subscription has finished its initial scan. It must
/// not block.
pub type Looked = Box<dyn FnOnce() + Send>;

/// The book-specific implementation of a [`Publication`]. Dropping it withdraws the record.
trait Published: fmt::Debug + Send + Sync {
    /// Replaces the record with a new one for the same peer.
    fn update(&self, record: Record);
}

/// Keeps a record published; dropping it withdraws the record.
#[derive(Debug)]
#[must_use = "dropping a publication withdraws it"]
pub struct Publication(Box<dyn Published>);

impl Publication {
    /// Wraps a book-specific implementation.
    fn new(published: impl Published + 'static) -> Self {
        Self(Box::new(published))
    }

    /// Replaces the record with a new one for the same peer.
    pub fn update(&self, record: Record) {
        self.0.update(record);
    }
}

/// A guard for a subscription to an address book. Dropping it ends the subscription.
#[must_use = "dropping a `Look` ends the subscription"]
#[derive(derive_more::Debug)]
#[debug("Look {{ .. }}")]
pub struct Look(#[expect(dead_code, reason = "held for its drop")] Box<dyn Any + Send + Sync>);

impl Look {
    /// Creates a subscription guard that owns `guard` and drops it when the subscription ends.
    pub(super) fn new(guard: impl Any + Send + Sync) -> Self {
        Self(Box::new(guard))
    }
}

/// The process, host and mDNS address books, combined. Clones share the same books.
#[derive(Clone, Debug)]
pub struct Books {
    process: ProcessBook,
    host: Option<HostBook>,
    lan: Option<LanBook>,
}

impl Books {
    /// Returns the default books, which all nodes of this process share.
    #[must_use]
    pub fn standard() -> Self {
        static STANDARD: LazyLock<Books> = LazyLock::new(|| Books {
            process: ProcessBook::standard(),
            host: Some(HostBook::standard()),
            lan: LanBook::standard(),
        });
        STANDARD.clone()
    }

    /// Returns the default books, including the mDNS book only if `lan` is true.
    pub(crate) fn for_nodes(lan: bool) -> Self {
        if lan { Self::standard() } else { Self::standard().without_lan() }
    }

    /// Returns the process book combined with a host book that is stored in `dir`.
    #[must_use]
    pub fn with_host_dir(dir: impl Into<PathBuf>) -> Self {
        Self { process: ProcessBook::standard(), host: Some(HostBook::at(dir)), lan: None }
    }

    /// Returns only the book that all nodes of this process share.
    pub(crate) fn of_process() -> Self {
        Self { process: ProcessBook::standard(), host: None, lan: None }
    }

    /// Returns the book that knows the node's runtime directory, even if the node is not listed there.
    pub(crate) fn host_or_standard(&self) -> HostBook {
        self.host.clone().unwrap_or_else(HostBook::standard)
    }

    /// Returns a new key that the records of these books carry in the runtime directory, and nowhere
    /// else. Returns `None` if they have no such directory.
    pub(crate) fn add_inspection_key(&mut self) -> Option<Digest> {
        self.host.as_mut().map(|host| *host.details.inspection_key.insert(Digest::random()))
    }

    /// Sets what the records of these books say in the runtime directory about admission.
    pub(crate) const fn set_admits(&mut self, admits: Admits) {
        if let Some(host) = &mut self.host {
            host.details.admits = admits;
        }
    }

    /// Sets the further ids under which the runtime directory lists the records of these books.
    /// Returns true if they have changed.
    pub(super) fn set_member_ids(&mut self, ids: Vec<NetworkId>) -> bool {
        let Some(host) = &mut self.host else { return false };
        std::mem::replace(&mut host.details.member_ids, ids) != host.details.member_ids
    }

    /// Returns true if one of the books works on another thread.
    pub(crate) const fn needs_threads(&self) -> bool {
        self.host.is_some() || self.lan.is_some()
    }

    /// Removes the mDNS book.
    #[must_use]
    pub(crate) fn without_lan(mut self) -> Self {
        self.lan = None;
        self
    }

    pub(super) const fn process_book(&self) -> &ProcessBook {
        &self.process
    }

    /// Returns the book in the runtime directory.
    pub(crate) const fn host_book(&self) -> Option<&HostBook> {
        self.host.as_ref()
    }

    /// Returns the mDNS book, the only one that other hosts can read.
    pub(super) const fn lan(&self) -> Option<&LanBook> {
        self.lan.as_ref()
    }

    /// Returns in-memory books that are shared only by their clones, for tests and simulators.
    #[must_use]
    pub fn isolated() -> Self {
        Self { process: ProcessBook::isolated(), host: None, lan: None }
    }

    /// Returns the [isolated](Self::isolated) books that this process has under a name.
    pub(crate) fn of_scope(name: &str) -> Self {
        static SCOPES: Mutex<SortedMap<String, Books>> = Mutex::new(SortedMap::new());
        lock(&SCOPES).entry(name.to_owned()).or_insert_with(Self::isolated).clone()
    }

    /// Publishes a record of a node of `network` in the books that only this host can read.
    pub(super) fn publish_locally(&self, network: NetworkId, record: &Record) -> Vec<Publication> {
        let in_process = self.process.publish_in(network, record.clone());
        let on_host = self.host.iter().map(|book| book.publish_in(network, record.clone()));
        std::iter::once(in_process).chain(on_host).collect()
    }

    /// Returns all known addresses of a peer, listed or not. The local books leave out those of its
    /// nodes in other networks than `network`, if that is given.
    pub(super) fn resolve(
        &self,
        network: Option<&NetworkId>,
        peer: &PeerId,
    ) -> BTreeSet<SocketAddr> {
        let mut addrs = self.process.resolve_in(network, peer);
        addrs.extend(self.host.iter().flat_map(|book| book.resolve_in(network, peer)));
        addrs.extend(self.lan.iter().flat_map(|book| book.resolve(peer)));
        addrs
    }
}

/// Calls `found` unless `peers` is empty. A panic in the callback is caught and logged.
fn report(found: &Found, peers: Vec<EndpointAddr>) {
    if !peers.is_empty() && catch_unwind(AssertUnwindSafe(|| found(peers))).is_err() {
        tracing::error!("the callback of an address book subscription panicked");
    }
}
