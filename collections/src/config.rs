//! Options for opening a collection.

use std::{sync::Arc, time::Duration};

use mosaik_driver::{groups::FoundersArg, internal::Check};
use mosaik_proto::{
    discovery::PeerInfo,
    ids::StoreId,
    tickets::{TicketValidator, Zone},
};

use crate::types::bare_name;

/// Options for opening a collection: founders, voting, access control and names.
///
/// The handles of a node share one replica, which keeps the requirements of the first. A later handle
/// may have the same requirements, or fewer. One with others is refused: it reads nothing, and its writes
/// fail with [`Rejection::OtherRequirements`](mosaik_proto::groups::Rejection::OtherRequirements).
#[derive(Clone, Default, derive_more::Debug)]
pub struct CollectionConfig {
    #[debug("{}", checks.len())]
    pub(crate) checks: Vec<Check>,
    #[debug("{}", validators.len())]
    pub(crate) validators: Vec<Arc<dyn TicketValidator>>,
    pub(crate) zone: Option<Zone>,
    pub(crate) founders: Option<FoundersArg>,
    pub(crate) non_voting: bool,
    pub(crate) is_cache: bool,
    pub(crate) name: Option<String>,
    pub(crate) renames: Vec<(String, String)>,
    pub(crate) max_bytes: Option<u64>,
}

impl CollectionConfig {
    /// Refuses the first write until this many voting writers, or these peers, have joined. Use a majority
    /// of the cluster to prevent split brain. Default: the founders that the node was built with.
    #[must_use]
    pub fn with_founders(mut self, founders: impl Into<FoundersArg>) -> Self {
        self.founders = Some(founders.into());
        self
    }

    /// Opens a writer that never votes, leads or bootstraps the collection, so that stopping or killing it
    /// cannot affect the quorum. For tools and short jobs.
    #[must_use]
    pub const fn non_voting(mut self) -> Self {
        self.non_voting = true;
        self
    }

    /// Declares the collection a cache, which **may lose acknowledged writes** to stay available: see
    /// [`GroupBuilder::lossy_cache`](mosaik_driver::groups::GroupBuilder::lossy_cache). A node's first handle decides.
    #[must_use]
    pub const fn lossy_cache(mut self) -> Self {
        self.is_cache = true;
        self
    }

    /// Sets the name that logs, metrics, the data directory, backups and the CLI show. It is not part of
    /// the collection's id.
    ///
    /// The default is the string that the collection is opened with. That string is also its key, so set
    /// a name if it is a secret. A collection that is opened by id has no default name.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Keeps the identity that a collection had when the type `T` was called `former`, without its
    /// module path. `T` may be nested, as in `Cbor<T>`. For a [`Store`](crate::Store) this applies to all
    /// its collections. May be repeated.
    ///
    /// ```
    /// # struct Customer;
    /// let config = mosaik::CollectionConfig::default().with_renamed_type::<Customer>("User");
    /// ```
    #[must_use]
    pub fn with_renamed_type<T: ?Sized>(mut self, former: impl Into<String>) -> Self {
        self.renames.push((bare_name::<T>(), former.into()));
        self
    }

    /// Limits the content of an [eventual](crate::eventual) collection. Beyond it, this node's inserts fail with
    /// [`Error::Full`](crate::Error::Full); removals and the writes of other members are still applied. Raft
    /// collections ignore it. Default: 1 GiB.
    #[must_use]
    pub const fn with_max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = Some(bytes);
        self
    }

    /// Converts `store` to an id and keeps its text as the default name.
    #[must_use]
    pub(crate) fn resolve(mut self, store: impl Into<StoreId>) -> (StoreId, Self) {
        let (id, name) = StoreId::named(store);
        self.name = self.name.or(name);
        (id, self)
    }

    /// Has no effect. Exists for [source compatibility](SyncConfig) with the `mosaik` 0.4 crate.
    #[must_use]
    #[deprecated(note = "has no effect: snapshot transfer needs no tuning; remove the call")]
    pub fn with_sync(self, sync: SyncConfig) -> Self {
        let _ = sync;
        self
    }

    /// Shares the collection only with peers that satisfy this predicate and all earlier ones. It is not
    /// part of the collection's id. Each member applies its own, so give all the same.
    ///
    /// The predicate is evaluated again once a second, and must not block. If it panics, the peer is refused.
    #[must_use]
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.checks.push(Check::new(test));
        self
    }

    /// Shares the collection only with peers that have a ticket which this validator accepts. May be repeated:
    /// all must accept.
    #[must_use]
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.validators.push(Arc::new(validator));
        self
    }

    /// Opens the collection in a zone, so that only members of the zone can discover or join it. After
    /// several calls, it is in the last zone, and the tickets of all are required.
    #[must_use]
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(zone.clone().within(self.zone.as_ref()));
        self
    }
}

impl From<SyncConfig> for CollectionConfig {
    fn from(_: SyncConfig) -> Self {
        Self::default()
    }
}

/// Has no effect. Exists so that programs written for the separate `mosaik` 0.4 crate compile; see
/// `docs/guides/coming-from-0.4.md`.
///
/// Replicas fetch snapshots from all peers in parallel and choose the chunk size themselves.
#[derive(Clone, Debug, Default)]
pub struct SyncConfig(());

impl SyncConfig {
    /// Has no effect: the chunk size is not configurable.
    #[must_use]
    #[deprecated(note = "has no effect: snapshot transfer needs no tuning; remove the call")]
    pub const fn with_fetch_batch_size(self, _: u64) -> Self {
        self
    }

    /// Has no effect: snapshots do not expire during a transfer.
    #[must_use]
    #[deprecated(note = "has no effect: snapshot transfer needs no tuning; remove the call")]
    pub const fn with_snapshot_ttl(self, _: Duration) -> Self {
        self
    }

    /// Has no effect: the timeout of snapshot requests is not configurable.
    #[must_use]
    #[deprecated(note = "has no effect: snapshot transfer needs no tuning; remove the call")]
    pub const fn with_snapshot_request_timeout(self, _: Duration) -> Self {
        self
    }

    /// Has no effect: the timeout of chunk requests is not configurable.
    #[must_use]
    #[deprecated(note = "has no effect: snapshot transfer needs no tuning; remove the call")]
    pub const fn with_fetch_timeout(self, _: Duration) -> Self {
        self
    }
}
