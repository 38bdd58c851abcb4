//! Several collections under one name.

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
    Cell, CollectionConfig, CollectionFromDef, Condition, Counter, Error, Exchange, Key, Map, Once,
    OrderedKey, PriorityQueue, Set, Step, Value, Version, When,
    binding::{Binding, Refusal},
    content::{Content, entries::Entries},
    handle::{Handle, join, session, sync},
    key::EncodeError,
    part::Part,
    shelves::{Command, Shelves},
    write::{WriteFuture, answered},
};

/// Several collections under one name: they change in one order, a transaction can change several of them in one step,
/// and all together cost this node as much as a single one.
///
/// Each has a name of its own in the store. Nodes need not open the same ones.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::{Condition, Step, Store};
///
/// # let second = <Store>::new(&other, "shop");
/// let shop = <Store>::new(&network, "shop");
/// let (stock, orders) = (shop.map::<String, u64>("stock"), shop.vec::<String>("orders"));
/// shop.when().online().await;
/// stock.insert("apples".into(), 3).await?;
///
/// let sold = shop
///     .transact()
///     .when(&stock, Condition::Is("apples".into(), 3))
///     .then(&stock, Step::Insert("apples".into(), 2))
///     .then(&orders, "an apple for alice".into())
///     .await?;
/// assert!(sold.matched() && orders.len() == 1);
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Store<const IS_WRITER: bool = true> {
    peer: PeerId,
    group: Group<Shelves>,
    when: When,
    renames: Vec<(String, String)>,
    /// The collections that were opened, by name and type.
    bindings: Mutex<HashMap<(StoreId, TypeId), Arc<Binding>>>,
}

/// A store that can be written.
pub type StoreWriter = Store<true>;
/// A store that can only be read.
pub type StoreReader = Store<false>;

impl Store<true> {
    /// As [`writer`](Self::writer).
    pub fn new(network: &Network, store: impl Into<StoreId>) -> Self {
        Self::writer(network, store)
    }

    /// Several writes to collections of this store in one step, on conditions or without.
    pub fn transact(&self) -> StoreTransaction {
        let (when, then, or_else) = (Vec::new(), Vec::new(), Vec::new());
        StoreTransaction(Box::new(Terms {
            group: self.group.clone(),
            when,
            then,
            or_else,
            wrong: None,
        }))
    }
}

impl<const IS_WRITER: bool> Store<IS_WRITER> {
    /// Opens the store of this name to read and write. Returns at once; the content comes when others are found, see
    /// [`When::online`].
    pub fn writer(network: &Network, store: impl Into<StoreId>) -> StoreWriter {
        Self::writer_with_config(network, store, CollectionConfig::default())
    }

    /// As [`writer`](Self::writer), configured.
    pub fn writer_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> StoreWriter {
        let (id, config) = config.into().resolve(store);
        Self::open_writer(network, id, config)
    }

    /// Opens the store of this name to read.
    pub fn reader(network: &Network, store: impl Into<StoreId>) -> StoreReader {
        Self::reader_with_config(network, store, CollectionConfig::default())
    }

    /// As [`reader`](Self::reader), configured.
    pub fn reader_with_config(
        network: &Network,
        store: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> StoreReader {
        let (id, config) = config.into().resolve(store);
        Self::open_reader(network, id, config)
    }

    /// The map of this name. Maps whose types have other names are different maps.
    pub fn map<K: Key, V: Value>(&self, name: impl Into<StoreId>) -> Map<K, V, IS_WRITER> {
        Map(self.part(name))
    }

    /// The set of this name.
    pub fn set<T: Key>(&self, name: impl Into<StoreId>) -> Set<T, IS_WRITER> {
        Set(self.part(name))
    }

    /// The vector of this name.
    pub fn vec<T: Value>(&self, name: impl Into<StoreId>) -> crate::Vec<T, IS_WRITER> {
        crate::Vec(self.part(name))
    }

    /// The cell of this name.
    pub fn cell<T: Value>(&self, name: impl Into<StoreId>) -> Cell<T, IS_WRITER> {
        Cell(self.part(name))
    }

    /// The value of this name that is written once.
    pub fn once<T: Value>(&self, name: impl Into<StoreId>) -> Once<T, IS_WRITER> {
        Once(self.part(name))
    }

    /// The counter of this name.
    pub fn counter(&self, name: impl Into<StoreId>) -> Counter<IS_WRITER> {
        Counter(self.part(name))
    }

    /// The queue of this name, without a limit.
    pub fn priority_queue<P: OrderedKey, K: Key, V: Value>(
        &self,
        name: impl Into<StoreId>,
    ) -> PriorityQueue<P, K, V, { u64::MAX }, IS_WRITER> {
        PriorityQueue(self.part(name))
    }

    fn part<C: Content>(&self, name: impl Into<StoreId>) -> Handle<C> {
        let name = StoreId::named(name);
        let mut bindings = self.bindings.lock().unwrap_or_else(PoisonError::into_inner);
        let binding =
            Arc::clone(bindings.entry((name.0, TypeId::of::<C>())).or_insert_with(|| {
                let types = C::types().renamed(&self.renames);
                Arc::new(Binding::new((self.group.clone(), IS_WRITER), name, C::KIND, types))
            }));
        drop(bindings);
        Handle::in_store(self.peer, self.group.clone(), binding)
    }

    #[cfg(test)]
    pub(crate) const fn group(&self) -> &Group<Shelves> {
        &self.group
    }

    /// Futures for what becomes of the store.
    #[must_use]
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// The version that is here.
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

    /// The handle for status, membership changes and recovery.
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.group.admin()
    }

    /// The group that has the store.
    #[must_use]
    pub fn group_id(&self) -> &GroupId {
        self.group.id()
    }

    fn open(network: &Network, store: StoreId, config: CollectionConfig) -> Self {
        let renames = config.renames.clone();
        let group = join(network, store, config, Shelves::new(IS_WRITER, session(network)));
        let (peer, when) = (network.local().id(), When::new(group.when()));
        Self { peer, group, when, renames, bindings: Mutex::default() }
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

/// A collection that transactions of its store can change.
pub trait Transactional {
    /// A change: a [`Step`] for maps and sets, what is appended to a vector, added to a counter, written to a cell (`None`
    /// clears it).
    type Step;

    /// The change as the store takes it.
    #[doc(hidden)]
    fn step(&self, step: Self::Step) -> Encoded;
}

/// A change or a condition as a store takes it; an error if there is none.
#[doc(hidden)]
#[derive(Debug)]
pub struct Encoded<T = Bytes>(Result<(GroupId, Arc<Binding>, T), EncodeError>);

const ELSEWHERE: &str = "this collection is in another store";

/// A collection whose keys can be conditions of a [`StoreTransaction`]: a map, or a set, whose values are `()`.
pub trait Keyed {
    /// The keys.
    type Key: Key;
    /// The values.
    type Value: Value;

    /// The condition as the store takes it.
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
        placed(&self.0, condition)
    }
}

impl<T: Key> Keyed for Set<T, true> {
    type Key = T;
    type Value = ();

    fn condition(&self, condition: &Condition<T, ()>) -> Encoded<table::Condition> {
        placed(&self.0, condition.encoded())
    }
}

/// Something for a collection, with its place in a store.
fn placed<C: Content, T>(handle: &Handle<C>, it: Result<T, EncodeError>) -> Encoded<T> {
    Encoded(it.and_then(|it| {
        let (group, part) = handle.store().ok_or("this collection is in no store")?;
        Ok((*group.id(), Arc::clone(part), it))
    }))
}

fn encoded<C: Content>(handle: &Handle<C>, command: Result<C::Command, EncodeError>) -> Encoded {
    placed(handle, command.and_then(|command| Ok(command.encode()?)))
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
            crate::key::value(&value).map(|value| sequence::Command::Extend(vec![value])),
        )
    }
}

impl<T: Value> Transactional for Cell<T, true> {
    type Step = Option<T>;

    fn step(&self, value: Option<T>) -> Encoded {
        let value = value.as_ref().map(crate::key::value).transpose();
        encoded(&self.0, value.map(register::Command::Set))
    }
}

impl Transactional for Counter<true> {
    type Step = i64;

    fn step(&self, by: i64) -> Encoded {
        encoded(&self.0, Ok(by))
    }
}

/// Several writes to collections of a [`Store`] in one step: nobody sees some of them without the others, and nothing comes
/// in between.
///
/// It is sent when it is awaited or [committed](Self::commit). An error gives it back, to be committed again.
#[must_use = "a transaction is sent when it is awaited"]
pub struct StoreTransaction(Box<Terms>);

/// A transaction, and where it belongs.
struct Terms {
    group: Group<Shelves>,
    when: Vec<(Arc<Binding>, table::Condition)>,
    then: Vec<(Arc<Binding>, Bytes)>,
    or_else: Vec<(Arc<Binding>, Bytes)>,
    /// Why it cannot be sent.
    wrong: Option<String>,
}

impl Terms {
    fn note(&mut self, wrong: impl fmt::Display) {
        self.wrong.get_or_insert_with(|| wrong.to_string());
    }

    fn step(&mut self, Encoded(step): Encoded) -> Option<(Arc<Binding>, Bytes)> {
        match step {
            Ok((group, part, command)) if group == *self.group.id() => {
                return Some((part, command));
            }
            Ok(_) => self.note(ELSEWHERE),
            Err(error) => self.note(error),
        }
        None
    }

    /// The command, in which both branches begin with the declarations that are still needed.
    fn command(&self) -> Result<Command, Refusal> {
        if let Some(why) = &self.wrong {
            return Err(Refusal::Encoding(why.as_str().into()));
        }
        let mut declarations = Vec::new();
        let when = addressed(&self.when, &mut declarations)?;
        let mut then = addressed(&self.then, &mut declarations)?;
        let mut or_else = addressed(&self.or_else, &mut declarations)?;
        then.splice(..0, declarations.iter().cloned());
        or_else.splice(..0, declarations);
        Ok(Command::Transact { when, then, or_else })
    }
}

/// Resolves the part of each condition or step, and collects the declarations that they need.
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
        self.when_encoded(placed(&map.0, map.0.version_is(&key, expected)))
    }

    fn when_encoded(mut self, Encoded(condition): Encoded<table::Condition>) -> Self {
        match condition {
            Ok((group, part, condition)) if group == *self.0.group.id() => {
                self.0.when.push((part, condition));
            }
            Ok(_) => self.0.note(ELSEWHERE),
            Err(error) => self.0.note(error),
        }
        self
    }

    /// Adds a step that is taken if all conditions hold, behind those that were added before.
    pub fn then<C: Transactional>(mut self, collection: &C, step: C::Step) -> Self {
        let step = self.0.step(collection.step(step));
        self.0.then.extend(step);
        self
    }

    /// Adds a step that is taken if one of the conditions does not hold.
    pub fn or_else<C: Transactional>(mut self, collection: &C, step: C::Step) -> Self {
        let step = self.0.step(collection.step(step));
        self.0.or_else.extend(step);
        self
    }

    /// Sends the transaction, at once. [`Exchange::matched`] says whether the conditions held.
    ///
    /// # Errors
    /// [`Error`] gives the transaction back.
    pub fn commit(self) -> WriteFuture<Self, Exchange> {
        let sent = match self.0.command() {
            Ok(command) => self.0.group.call(command),
            Err(refusal) => return refusal.fail(&self.0.group.clone(), self),
        };
        Box::pin(answered(self, sent, |version, answer: Bytes, this| {
            if let Some(why) = Shelves::refusal(&answer) {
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
