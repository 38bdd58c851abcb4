//! Stores: several collections that share one Raft group.

use std::{
    any::TypeId,
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
};

use mosaik_driver::{
    Network,
    groups::{Admin, Group, GroupFuture, SyncError},
    internal::{Check, lock},
};
use mosaik_proto::{
    ids::{GroupId, StoreId},
    tickets::{TicketValidator, Zone},
};

use crate::{
    Cell, CollectionConfig, CollectionFromDef, Counter, DeleteError, Key, Lock, Log, Map, Once,
    OpenError, OrderedKey, PriorityQueue, Set, StoreTransaction, Value, Version, When,
    content::Content,
    delete::delete_named,
    handle::{Handle, sync},
    loading::{Opening, opened, opening},
    lock::Settings as LockSettings,
    origin::Origin,
    pruning::prune,
    store_binding::{Binding, Typed},
    store_machine::StoreMachine,
};

/// Several named collections that share one Raft group.
///
/// All writes to a store have a single order, a transaction can change several collections
/// atomically, and the whole store costs a node as much as one standalone collection. Nodes do not
/// have to open the same collections. Clones are handles to the same replica.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Store;
///
/// let shop = Store::new(&network, "shop");
/// let (stock, orders) = (shop.map::<String, u64>("stock"), shop.vec::<String>("orders"));
/// shop.when().online().await;
/// stock.insert("apples".into(), 3).await?;
/// orders.push_back("an apple for alice".into()).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Store<const IS_WRITER: bool = true> {
    origin: Arc<Origin>,
    group: Group<StoreMachine>,
    when: When,
    /// The collections that were opened and have data or handles, by name and type.
    bindings: Arc<Mutex<Bindings>>,
}

type Bindings = HashMap<(StoreId, TypeId), Arc<Binding>>;

/// A [`Store`] with read and write access.
pub type StoreWriter = Store<true>;
/// A read-only [`Store`].
pub type StoreReader = Store<false>;

impl Store<true> {
    /// Like [`new`](Self::new), for a program that reads next. It starts the replica at the call, and
    /// resolves when that is [loaded](When::loaded), and with it every collection of the store.
    ///
    /// # Errors
    /// As [`Map::open`].
    pub fn open(network: &Network, store: impl Into<StoreId>) -> Opening<Self> {
        Self::open_with_config(network, store, CollectionConfig::default())
    }

    /// Like [`open`](Self::open), with the given configuration.
    ///
    /// # Errors
    /// As [`Map::open`].
    pub fn open_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> Opening<Self> {
        Self::writer_with_config(network, store, config).loaded()
    }

    /// Opens the store for reading and writing. Returns immediately, which suits a server that only
    /// exposes or writes it. **Reads of its collections panic until it is [loaded](When::loaded)**, so a
    /// program that reads next awaits [`open`](Self::open) instead.
    pub fn new(network: &Network, store: impl Into<StoreId>) -> Self {
        Self::writer(network, store)
    }

    /// Deletes the store **with all its collections, on every member**, as
    /// [`Map::delete`](crate::Map::delete) does for one collection.
    ///
    /// # Cancel safety
    /// If the future is dropped, the store may or may not be deleted.
    ///
    /// # Errors
    /// [`DeleteError`] without a quorum.
    #[must_use = "the store is deleted when the future is awaited"]
    pub fn delete(&self) -> GroupFuture<Result<(), DeleteError>> {
        let group = self.group.clone();
        Box::pin(async move { group.admin().delete_group().await.map_err(DeleteError::Group) })
    }

    /// Deletes every collection of this name in the store, whatever its types, as
    /// [`Map::delete`](crate::Map::delete) does. Returns `false` if none has been written.
    ///
    /// ```
    /// # async fn example(imports: mosaik_collections::Store) -> Result<(), Box<dyn std::error::Error>> {
    /// imports.delete_collection("import-17").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If the future is dropped, the collections may or may not be deleted.
    ///
    /// # Errors
    /// [`DeleteError`] without a quorum.
    #[must_use = "the collections are deleted when the future is awaited"]
    pub fn delete_collection(
        &self,
        name: impl Into<StoreId>,
    ) -> GroupFuture<Result<bool, DeleteError>> {
        let (group, name) = (self.group.clone(), name.into());
        Box::pin(async move { delete_named(&group, name).await })
    }

    /// Starts a transaction that can check and change several collections of this store atomically.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(shop: Store) -> Result<(), Box<dyn std::error::Error>> {
    /// let (stock, orders) = (shop.map::<String, u64>("stock"), shop.vec::<String>("orders"));
    /// let sold = shop
    ///     .transact()
    ///     .when(&stock, Condition::Is("apples".into(), 3))
    ///     .then(&stock, Step::Insert("apples".into(), 2))
    ///     .then(&orders, "an apple for alice".into())
    ///     .await?;
    /// println!("sold: {}", sold.matched());
    /// # Ok(())
    /// # }
    /// ```
    pub fn transact(&self) -> StoreTransaction {
        StoreTransaction::new(&self.group)
    }
}

impl<const IS_WRITER: bool> Store<IS_WRITER> {
    /// Alias of [`new`](Self::new).
    #[doc(hidden)]
    pub fn writer(network: &Network, store: impl Into<StoreId>) -> StoreWriter {
        Self::writer_with_config(network, store, CollectionConfig::default())
    }

    /// Like [`new`](Store::new), with the given configuration.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::{CollectionConfig, collections::StoreWriter};
    ///
    /// // A short-lived tool writes without becoming a voter.
    /// let config = CollectionConfig::default().non_voting();
    /// let shop = StoreWriter::writer_with_config(&network, "shop", config);
    /// shop.counter("imports").add(1).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn writer_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> StoreWriter {
        let (id, config) = config.into().resolve(store);
        Store::start(network, id, config)
    }

    /// Opens a read-only replica of the store, which does not vote. Call it as
    /// `StoreReader::reader`, so that the compiler knows `IS_WRITER`.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::collections::StoreReader;
    ///
    /// let shop = StoreReader::reader(&network, "shop");
    /// shop.sync().await?;
    /// println!("{:?}", shop.map::<String, u64>("stock").get("apples"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn reader(network: &Network, store: impl Into<StoreId>) -> StoreReader {
        Self::reader_with_config(network, store, CollectionConfig::default())
    }

    /// Like [`reader`](Self::reader), with the given configuration.
    pub fn reader_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> StoreReader {
        let (id, config) = config.into().resolve(store);
        Store::start(network, id, config)
    }

    /// Like [`reader`](Self::reader), but resolves when the replica is [loaded](When::loaded).
    ///
    /// # Errors
    /// As [`Map::open`].
    pub fn open_reader(network: &Network, store: impl Into<StoreId>) -> Opening<StoreReader> {
        Self::reader(network, store).loaded()
    }

    /// Like [`open_reader`](Self::open_reader), with the given configuration.
    ///
    /// # Errors
    /// As [`Map::open`].
    pub fn open_reader_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> Opening<StoreReader> {
        Self::reader_with_config(network, store, config).loaded()
    }

    fn loaded(self) -> Opening<Self> {
        opening(opened(self.group.member(), &self.when), self)
    }

    /// Opens the map `name` in this store. Maps with different type names are different maps.
    pub fn map<K: Key, V: Value>(&self, name: impl Into<StoreId>) -> Map<K, V, IS_WRITER> {
        Map(self.part(name))
    }

    /// Opens the set `name` in this store.
    pub fn set<T: Key>(&self, name: impl Into<StoreId>) -> Set<T, IS_WRITER> {
        Set(self.part(name))
    }

    /// Opens the vector `name` in this store.
    pub fn vec<T: Value>(&self, name: impl Into<StoreId>) -> crate::Vec<T, IS_WRITER> {
        crate::Vec(self.part(name))
    }

    /// Opens the cell `name` in this store.
    pub fn cell<T: Value>(&self, name: impl Into<StoreId>) -> Cell<T, IS_WRITER> {
        Cell(self.part(name))
    }

    /// Opens the write-once cell `name` in this store.
    pub fn once<T: Value>(&self, name: impl Into<StoreId>) -> Once<T, IS_WRITER> {
        Once(self.part(name))
    }

    /// Opens the counter `name` in this store.
    pub fn counter(&self, name: impl Into<StoreId>) -> Counter<IS_WRITER> {
        Counter(self.part(name))
    }

    /// Opens the unbounded priority queue `name` in this store.
    pub fn priority_queue<P: OrderedKey, K: Key, V: Value>(
        &self,
        name: impl Into<StoreId>,
    ) -> PriorityQueue<P, K, V, { u64::MAX }, IS_WRITER> {
        PriorityQueue(self.part(name))
    }

    /// Opens the lock `name` in this store. A name that was locked keeps a record of a few hundred
    /// bytes, until the lock is [deleted](Lock::delete).
    pub fn lock(&self, name: impl Into<StoreId>) -> Lock<IS_WRITER> {
        Lock(self.part(name), LockSettings::default())
    }

    /// Opens the event log `name` in this store. A writer creates it if necessary, which needs a
    /// quorum; it waits for one if the store has not been online yet.
    ///
    /// # Errors
    /// [`OpenError`] if the log cannot be created.
    pub async fn log<T: Value>(
        &self,
        name: impl Into<StoreId>,
    ) -> Result<Log<T, IS_WRITER>, OpenError> {
        self.gated_part(name).await.map(Log)
    }

    fn part<C: Content>(&self, name: impl Into<StoreId>) -> Handle<C> {
        let name = StoreId::named(name);
        let mut bindings = lock(&self.bindings);
        let key = (name.0, TypeId::of::<C>());
        let open = bindings.get(&key).filter(|it| it.generation.deleted().is_none()).cloned();
        let binding = open.unwrap_or_else(|| {
            prune(&mut bindings, |it| {
                Arc::strong_count(it) + Arc::weak_count(it) > 1 || it.has_data()
            });
            let (types, group) = (self.origin.types::<C>(), self.group.clone());
            let binding = Arc::new(Binding::new((group, IS_WRITER), name, Typed::of::<C>(), types));
            bindings.insert(key, Arc::clone(&binding));
            binding
        });
        drop(bindings);
        Handle::in_store(Arc::clone(&self.origin), &self.group, binding)
    }

    /// Opens a collection of a kind that has to be created. If the store does not have it yet, a
    /// writer creates it with the command that `open` returns for its name.
    pub(crate) async fn gated_part<C: Content>(
        &self,
        name: impl Into<StoreId>,
    ) -> Result<Handle<C>, OpenError> {
        let handle = self.part(name);
        handle.create().await?;
        Ok(handle)
    }

    #[cfg(test)]
    pub(crate) const fn group(&self) -> &Group<StoreMachine> {
        &self.group
    }

    /// Returns futures that wait for the store to reach a state, such as online.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// Returns the version of the local replica.
    #[must_use]
    pub fn version(&self) -> Version {
        Version(self.group.committed())
    }

    /// Waits until this node has applied every write that was committed before the call, so that the next
    /// read of any collection in the store is linearizable. Returns the local version. Cancel safe.
    ///
    /// # Errors
    /// [`SyncError`] if no quorum responds in time.
    pub fn sync(&self) -> GroupFuture<Result<Version, SyncError>> {
        sync(&self.admin())
    }

    /// Returns true if [`When::online`] would resolve now: this node has caught up, and the store has
    /// a quorum. Otherwise `admin().status().blocked` has the reason.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.admin().is_online()
    }

    /// Gives back the disk space of overwritten and removed entries now, on every connected member.
    /// See [`Admin::compact`] for when it resolves and how it fails.
    pub fn compact(&self) -> GroupFuture<Result<(), crate::OperatorError>> {
        self.group.compact()
    }

    /// The handle for status, membership changes and recovery.
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.group.admin()
    }

    /// Returns the id of the group that replicates the store.
    #[must_use]
    pub fn group_id(&self) -> &GroupId {
        self.group.id()
    }

    fn start(network: &Network, store: StoreId, mut config: CollectionConfig) -> Self {
        let group = Origin::new(network, store, config.clone(), IS_WRITER).join_store();
        // JSON-34: topics have the store's requirements, whichever handle serves them.
        if let Some(first) = group.read(|machine| machine.handles().config.get().cloned()) {
            config.checks.retain(|own| !first.checks.iter().any(|it| it.is_same(own)));
            config.checks.extend(first.checks);
            (config.validators, config.zone) = (first.validators, first.zone);
        }
        let origin = Origin::new(network, store, config, IS_WRITER);
        let when = When::new(group.when());
        Self { origin, group, when, bindings: Arc::default() }
    }

    /// Returns the predicates that the other members must satisfy.
    #[doc(hidden)]
    #[must_use]
    pub fn member_checks(&self) -> &[Check] {
        &self.origin.config.checks
    }

    /// Returns the validators of the other members' tickets, including those of the zone.
    #[doc(hidden)]
    pub fn member_validators(&self) -> impl Iterator<Item = &Arc<dyn TicketValidator>> {
        let config = &self.origin.config;
        config.validators.iter().chain(config.zone.iter().flat_map(Zone::validators))
    }
}

impl<const IS_WRITER: bool> CollectionFromDef for Store<IS_WRITER> {
    type Reader = StoreReader;
    type Writer = StoreWriter;

    fn open_reader(network: &Network, id: StoreId, config: CollectionConfig) -> StoreReader {
        Store::start(network, id, config)
    }

    fn open_writer(network: &Network, id: StoreId, config: CollectionConfig) -> StoreWriter {
        Store::start(network, id, config)
    }
}

impl<const IS_WRITER: bool> fmt::Debug for Store<IS_WRITER> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("group", self.group_id())
            .field("version", &self.version())
            .finish_non_exhaustive()
    }
}
