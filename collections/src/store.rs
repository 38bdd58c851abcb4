//! Stores: several collections that share one Raft group.

use std::{
    any::TypeId,
    collections::HashMap,
    fmt,
    future::IntoFuture,
    sync::{Arc, Mutex, PoisonError},
    vec::Vec,
};

use bytes::Bytes;
use mosaik_driver::{
    Datum, Network,
    groups::{Admin, Group, GroupFuture, SyncError},
};
use mosaik_proto::{
    PeerId,
    collections::{Exchanged, register, sequence, table::v2 as table},
    ids::{GroupId, StoreId},
};

use crate::{
    Cell, CollectionConfig, CollectionFromDef, Condition, Counter, DeleteError, Error, Exchange,
    Key, Map, Once, OrderedKey, PriorityQueue, Set, Step, Value, Version, When,
    content::{Content, map::Entries},
    delete::{delete_for_cli, delete_named},
    handle::{Handle, join, session, sync},
    key::EncodeError,
    part_id::Part,
    store_binding::{Binding, Refusal},
    store_handles::prune,
    store_machine::{Command, StoreMachine},
    write::{WriteFuture, store_result},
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
    peer: PeerId,
    group: Group<StoreMachine>,
    when: When,
    renames: Vec<(String, String)>,
    /// The collections that were opened and have data or handles, by name and type.
    bindings: Arc<Mutex<Bindings>>,
}

type Bindings = HashMap<(StoreId, TypeId), Arc<Binding>>;

/// A [`Store`] with read and write access.
pub type StoreWriter = Store<true>;
/// A read-only [`Store`].
pub type StoreReader = Store<false>;

impl Store<true> {
    /// Opens the store for reading and writing. Alias of [`writer`](Self::writer).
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
    /// [`DeleteError`] without a quorum, or while a member runs a version of mosaik without this method.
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
    /// [`DeleteError`] without a quorum, or while a member runs a version of mosaik without this method.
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
        let (when, then, or_else) = (Vec::new(), Vec::new(), Vec::new());
        StoreTransaction(Box::new(Inner {
            group: self.group.clone(),
            when,
            then,
            or_else,
            error: None,
        }))
    }
}

impl<const IS_WRITER: bool> Store<IS_WRITER> {
    /// Opens the store for reading and writing. Returns immediately; the store looks empty until it
    /// is [loaded](When::loaded) or [online](When::online).
    pub fn writer(network: &Network, store: impl Into<StoreId>) -> StoreWriter {
        Self::writer_with_config(network, store, CollectionConfig::default())
    }

    /// Like [`writer`](Self::writer), with the given configuration.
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
        Self::open_writer(network, id, config)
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
        Self::open_reader(network, id, config)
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

    fn part<C: Content>(&self, name: impl Into<StoreId>) -> Handle<C> {
        let name = StoreId::named(name);
        let mut bindings = self.bindings.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (name.0, TypeId::of::<C>());
        let open = bindings.get(&key).filter(|it| it.generation.deleted().is_none()).cloned();
        let binding = open.unwrap_or_else(|| {
            prune(&mut bindings, |it| {
                Arc::strong_count(it) + Arc::weak_count(it) > 1 || it.has_data()
            });
            let (types, group) = (C::types().renamed(&self.renames), self.group.clone());
            let binding = Arc::new(Binding::new((group, IS_WRITER), name, C::KIND, types));
            bindings.insert(key, Arc::clone(&binding));
            binding
        });
        drop(bindings);
        Handle::in_store(self.peer, self.group.clone(), binding)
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
        self.group.is_online()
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

    fn open(network: &Network, store: StoreId, config: CollectionConfig) -> Self {
        let renames = config.renames.clone();
        let group = join(network, store, config, StoreMachine::new(IS_WRITER, session(network)));
        group.read(|machine| _ = machine.handles().when.set(group.when().clone()));
        group.on_delete_collection(delete_for_cli);
        let (peer, when) = (network.local().id(), When::new(group.when()));
        Self { peer, group, when, renames, bindings: Arc::default() }
    }
}

impl<const IS_WRITER: bool> CollectionFromDef for Store<IS_WRITER> {
    type Reader = StoreReader;
    type Writer = StoreWriter;

    fn open_reader(network: &Network, id: StoreId, config: CollectionConfig) -> StoreReader {
        Store::open(network, id, config)
    }

    fn open_writer(network: &Network, id: StoreId, config: CollectionConfig) -> StoreWriter {
        Store::open(network, id, config)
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

/// A collection that a [`StoreTransaction`] can change.
pub trait Transactional {
    /// One write: a [`Step`] for a map or set, the value to append to a vector, the amount to add
    /// to a counter, or the new content of a cell (`None` clears it).
    type Step;

    /// Encodes a step for the store's log.
    #[doc(hidden)]
    fn step(&self, step: Self::Step) -> Encoded;
}

/// An encoded step or condition with the collection that it addresses, or the encoding error.
#[doc(hidden)]
#[derive(Debug)]
pub struct Encoded<T = Bytes>(Result<(GroupId, Arc<Binding>, T), EncodeError>);

const WRONG_STORE: &str = "the transaction refers to a collection of a different store";

/// A collection whose keys can be conditions of a [`StoreTransaction`]: a map, or a set, whose values are `()`.
pub trait Keyed {
    /// The collection's key type.
    type Key: Key;
    /// The collection's value type.
    type Value: Value;

    /// Encodes a condition for the store's log.
    #[doc(hidden)]
    fn condition(&self, condition: &Condition<Self::Key, Self::Value>)
    -> Encoded<table::Condition>;
}

impl<K: Key, V: Value> Keyed for Map<K, V, true> {
    type Key = K;
    type Value = V;

    fn condition(&self, condition: &Condition<K, V>) -> Encoded<table::Condition> {
        let mut condition = condition.encoded();
        if let Ok(condition @ table::Condition::Is(_, Some(_))) = &mut condition {
            self.0.read(|entries: &Entries<K, V>| entries.match_condition(condition));
        }
        address_to(&self.0, condition)
    }
}

impl<T: Key> Keyed for Set<T, true> {
    type Key = T;
    type Value = ();

    fn condition(&self, condition: &Condition<T, ()>) -> Encoded<table::Condition> {
        address_to(&self.0, condition.encoded())
    }
}

/// Addresses an encoded step or condition to the collection of `handle`. Fails if the collection is
/// standalone.
fn address_to<C: Content, T>(handle: &Handle<C>, it: Result<T, EncodeError>) -> Encoded<T> {
    Encoded(it.and_then(|it| {
        let (group, part) = handle.store().ok_or(
            "the transaction refers to a standalone collection; open it through the `Store`",
        )?;
        Ok((*group.id(), Arc::clone(part), it))
    }))
}

fn encoded<C: Content>(handle: &Handle<C>, command: Result<C::Command, EncodeError>) -> Encoded {
    address_to(handle, command.and_then(|command| Ok(command.encode()?)))
}

impl<K: Key, V: Value> Transactional for Map<K, V, true> {
    type Step = Step<K, V>;

    fn step(&self, step: Step<K, V>) -> Encoded {
        let step = step.encoded(&self.0);
        encoded(&self.0, step.map(|step| table::Command::of(Vec::new(), vec![step])))
    }
}

impl<T: Key> Transactional for Set<T, true> {
    type Step = Step<T, ()>;

    fn step(&self, step: Step<T, ()>) -> Encoded {
        let step = step.encoded(&self.0);
        encoded(&self.0, step.map(|step| table::Command::of(Vec::new(), vec![step])))
    }
}

impl<T: Value> Transactional for crate::Vec<T, true> {
    type Step = T;

    fn step(&self, value: T) -> Encoded {
        encoded(
            &self.0,
            crate::key::encode_value(&value).map(|value| sequence::Command::Extend(vec![value])),
        )
    }
}

impl<T: Value> Transactional for Cell<T, true> {
    type Step = Option<T>;

    fn step(&self, value: Option<T>) -> Encoded {
        let value = value.as_ref().map(crate::key::encode_value).transpose();
        encoded(&self.0, value.map(register::Command::Set))
    }
}

impl Transactional for Counter<true> {
    type Step = i64;

    fn step(&self, by: i64) -> Encoded {
        encoded(&self.0, Ok(by))
    }
}

/// A set of conditions and writes that a [`Store`] evaluates and applies atomically, across its
/// collections.
///
/// Created by [`Store::transact`]. Nothing is sent until the transaction is awaited or
/// [committed](Self::commit).
#[must_use = "a transaction is sent when it is awaited"]
pub struct StoreTransaction(Box<Inner>);

/// The contents of a [`StoreTransaction`], boxed to keep errors that return it small.
struct Inner {
    group: Group<StoreMachine>,
    when: Vec<(Arc<Binding>, table::Condition)>,
    then: Vec<(Arc<Binding>, Bytes)>,
    or_else: Vec<(Arc<Binding>, Bytes)>,
    /// The first error from adding a condition or step, reported on commit.
    error: Option<String>,
}

impl Inner {
    fn fail(&mut self, error: impl fmt::Display) {
        self.error.get_or_insert_with(|| error.to_string());
    }

    fn step(&mut self, Encoded(step): Encoded) -> Option<(Arc<Binding>, Bytes)> {
        match step {
            Ok((group, part, command)) if group == *self.group.id() => {
                return Some((part, command));
            }
            Ok(_) => self.fail(WRONG_STORE),
            Err(error) => self.fail(error),
        }
        None
    }

    /// Builds the command. Both branches begin with the type declarations that the store still
    /// lacks.
    fn command(&self) -> Result<Command, Refusal> {
        if let Some(why) = &self.error {
            return Err(Refusal::Encoding(why.as_str().into()));
        }
        let since = self.bindings().next().map(|it| it.last_deletion()).unwrap_or_default();
        let mut declarations = Vec::new();
        let when = addressed(&self.when, &mut declarations)?;
        let mut then = addressed(&self.then, &mut declarations)?;
        let mut or_else = addressed(&self.or_else, &mut declarations)?;
        then.splice(..0, declarations.iter().cloned());
        or_else.splice(..0, declarations);
        Ok(Command::Transact { when, then, or_else }.since(since))
    }

    fn bindings(&self) -> impl Iterator<Item = &Arc<Binding>> {
        let steps = self.then.iter().chain(&self.or_else).map(|(binding, _)| binding);
        self.when.iter().map(|(binding, _)| binding).chain(steps)
    }
}

/// Resolves the collection id of each condition or step, and collects the declarations that they need.
fn addressed<T: Clone>(
    terms: &[(Arc<Binding>, T)],
    declarations: &mut Vec<(Part, Bytes)>,
) -> Result<Vec<(Part, T)>, Refusal> {
    let address = |(binding, term): &(Arc<Binding>, T)| {
        let (part, declaration) = binding.target()?;
        let declaration = declaration.map(|declaration| (Part::CATALOG, declaration));
        let new = declaration.filter(|declaration| !declarations.contains(declaration));
        declarations.extend(new);
        Ok((part, term.clone()))
    };
    terms.iter().map(address).collect()
}

impl StoreTransaction {
    /// Adds a condition on a map or a set. All conditions must hold.
    pub fn when<C: Keyed>(self, collection: &C, condition: Condition<C::Key, C::Value>) -> Self {
        self.when_encoded(collection.condition(&condition))
    }

    /// Adds a condition on the version of a map entry, as
    /// [`Transaction::when_version`](crate::Transaction::when_version) does.
    pub fn when_version<K: Key, V: Value>(
        self,
        map: &Map<K, V>,
        key: K,
        expected: Option<Version>,
    ) -> Self {
        self.when_encoded(address_to(&map.0, map.0.version_is(&key, expected)))
    }

    fn when_encoded(mut self, Encoded(condition): Encoded<table::Condition>) -> Self {
        match condition {
            Ok((group, part, condition)) if group == *self.0.group.id() => {
                self.0.when.push((part, condition));
            }
            Ok(_) => self.0.fail(WRONG_STORE),
            Err(error) => self.0.fail(error),
        }
        self
    }

    /// Appends a step that runs if all conditions hold.
    pub fn then<C: Transactional>(mut self, collection: &C, step: C::Step) -> Self {
        let step = self.0.step(collection.step(step));
        self.0.then.extend(step);
        self
    }

    /// Appends a step that runs if any condition does not hold.
    pub fn or_else<C: Transactional>(mut self, collection: &C, step: C::Step) -> Self {
        let step = self.0.step(collection.step(step));
        self.0.or_else.extend(step);
        self
    }

    /// Submits the transaction immediately. [`Exchange::matched`] reports whether the conditions
    /// held.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future does not
    /// cancel the write.
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. [`Error::Encoding`] if a
    /// collection does not belong to this store. The error contains the transaction, so that it can
    /// be retried.
    pub fn commit(self) -> WriteFuture<Self, Exchange> {
        let sent = match self.0.command() {
            Ok(command) => self.0.group.call(command),
            Err(refusal) => return refusal.fail(&self.0.group.clone(), self),
        };
        let generations: Vec<_> = self.0.bindings().map(|it| Arc::clone(&it.generation)).collect();
        let deleted = move |version| generations.iter().any(|it| it.ended_before(version));
        Box::pin(store_result(self, sent, deleted, |version, answer: Bytes, this| {
            if let Some(why) = StoreMachine::refusal(&answer) {
                return Err(Error::Unavailable(this, why));
            }
            match Exchanged::decode(&answer) {
                Ok(exchanged) => Ok(Exchange { version, exchanged }),
                Err(_) => Err(Error::Unheard(Some(version))),
            }
        }))
    }
}

impl IntoFuture for StoreTransaction {
    type Output = <Self::IntoFuture as Future>::Output;
    type IntoFuture = WriteFuture<Self, Exchange>;

    fn into_future(self) -> Self::IntoFuture {
        self.commit()
    }
}

impl fmt::Debug for StoreTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreTransaction").finish_non_exhaustive()
    }
}
