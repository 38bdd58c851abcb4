//! The read and write operations that all collection types share.

use std::{ops::RangeBounds, sync::Arc};

use futures_util::{FutureExt as _, future::Either};
use mosaik_driver::{
    Datum, Network,
    groups::{self, Admin, Blocked, Group, GroupFuture, Index, Rejection, SyncError},
    internal::{Gate, LocalMember, WriteOptions, WriteScope},
};
use mosaik_proto::{
    collections::{
        Blob, Exchanged, Lease, Session, queue,
        store::Kind,
        table::{Command, Condition, Step},
    },
    ids::StoreId,
};

use crate::{
    CollectionConfig, Error, Exchange, Key, OpenError, ReadError, Undecodable, Value, Version,
    When,
    content::{
        Basis, Content,
        map::{Entries, Snapshot},
    },
    delete::{DeleteError, delete_bound},
    held::Held,
    key::{Difference, EncodeError, bounds_or_none, encode_key},
    key_index::KeyIndex,
    key_order::{Keys, Order},
    loading::opened,
    origin::Origin,
    prefix::Bounds,
    refusal::{Prepared, Refusal},
    replica::Replica,
    store_binding::{Binding, Typed},
    store_machine::StoreMachine,
    store_reader::PartReader,
    write::{LOOKUPS, Pending, WriteFuture, call, execute, finished, options, unsent, with_input},
};

/// A handle to this node's replica of a collection. All handles on a node share one replica.
pub(crate) struct Handle<C: Content> {
    location: Location<C>,
    when: When,
    pub(crate) origin: Arc<Origin>,
}

/// The group that replicates a collection.
enum Location<C: Content> {
    /// A standalone collection has a group to itself.
    Standalone(Group<Replica<C>>),
    /// A collection in a store shares the store's group.
    Store(Group<StoreMachine>, Arc<Binding>, Arc<PartReader>),
}

/// An internal copy, whose writes count as those of the original (GRP-144).
impl<C: Content> Clone for Handle<C> {
    fn clone(&self) -> Self {
        self.with_scope(self.scope().share())
    }
}

/// The read barrier of a collection or a store.
pub(crate) fn sync(admin: &Admin) -> GroupFuture<Result<Version, SyncError>> {
    let synced = admin.sync();
    Box::pin(async move { synced.await.map(Version) })
}

/// Like [`Handle::sync`], but leaves the wait for a new group's founders to the write.
pub(crate) async fn sync_before_write(member: &LocalMember, when: &When) -> Result<(), SyncError> {
    member.sync_unless_new().await?;
    when.blocked().map_or(Ok(()), |why| Err(SyncError::Unavailable(why)))
}

/// Like [`sync_before_write`], with the error of the write.
pub(crate) async fn sync_for_write(member: &LocalMember, when: &When) -> Result<(), Error<()>> {
    sync_before_write(member, when).await.map_err(|why| match why {
        SyncError::Closed => Error::NetworkDown,
        why => Error::Unavailable((), why.to_string()),
    })
}

/// See [`Handle::available`].
fn available(member: &LocalMember, when: &When) -> Result<(), ReadError> {
    let blocked = when.blocked().or_else(|| match &member.status().blocked {
        Some(why @ (Blocked::Fenced(_) | Blocked::NameTaken | Blocked::TooManyGroups)) => {
            Some(why.clone())
        }
        // A store that fails after it was loaded leaves the content readable.
        Some(failed @ Blocked::StoreFailed(_)) if member.applied().is_zero() => {
            Some(failed.clone())
        }
        _ => None,
    });
    blocked.map_or(Ok(()), |blocked| Err(ReadError::Unavailable(blocked)))
}

/// COL-54: like [`Handle::available`], but also fails until the replica is loaded.
pub(crate) fn readable(member: &LocalMember, when: &When) -> Result<(), ReadError> {
    if when.group().is_loaded() { available(member, when) } else { Err(unloaded(member, when)) }
}

#[cold]
fn unloaded(member: &LocalMember, when: &When) -> ReadError {
    available(member, when).err().unwrap_or(ReadError::Unavailable(Blocked::Loading))
}

impl<C: Content> Handle<C> {
    pub(crate) fn open(
        network: &Network,
        store: StoreId,
        config: CollectionConfig,
        writes: bool,
    ) -> Self {
        Self::standalone(Origin::new(network, store, config, writes))
    }

    fn standalone(origin: Arc<Origin>) -> Self {
        let replica = Replica::<C>::new(origin.writes, 0, origin.session());
        let group = origin.join(replica.with_types(origin.types::<C>()));
        group.register_collections();
        if origin.writes && matches!(C::KIND, Kind::Entries | Kind::Queue) {
            // The member may be that of an earlier handle, with another number.
            group.member().announce_session(group.read(Replica::session));
        }
        let when = When::new(group.when());
        Self { location: Location::Standalone(group), when, origin }
    }

    /// Creates a handle to a collection in a store.
    pub(crate) fn in_store(
        origin: Arc<Origin>,
        store: &Group<StoreMachine>,
        binding: Arc<Binding>,
    ) -> Self {
        let group = store.with_scope(store.scope().for_collection(binding.id()));
        binding.review();
        let when = When::in_store(group.when(), &binding);
        let reader = Arc::new(PartReader::new(Arc::clone(&binding)));
        binding.build_index();
        Self { location: Location::Store(group, binding, reader), when, origin }
    }

    /// Returns another handle, whose writes belong to this scope.
    pub(crate) fn with_scope(&self, scope: WriteScope) -> Self {
        let location = match &self.location {
            Location::Standalone(group) => Location::Standalone(group.with_scope(scope)),
            Location::Store(group, part, reader) => {
                Location::Store(group.with_scope(scope), Arc::clone(part), Arc::clone(reader))
            }
        };
        let origin = Arc::clone(&self.origin);
        Self { location, when: self.when.clone(), origin }
    }

    /// Returns a handle for the library's own writes, which neither report failures nor leave any.
    pub(crate) fn detached(&self) -> Self {
        self.with_scope(self.scope().detached())
    }

    pub(crate) fn scope(&self) -> &WriteScope {
        match &self.location {
            Location::Standalone(group) => group.scope(),
            Location::Store(group, ..) => group.scope(),
        }
    }

    pub(crate) async fn delete(self) -> Result<(), DeleteError> {
        let Some((_, binding)) = self.store() else {
            return self.admin().delete_group().await.map_err(DeleteError::Group);
        };
        let deleted = delete_bound(binding, || self.sync()).await;
        // A retry or a concurrent call may have succeeded.
        deleted.or_else(|error| if self.when().is_deleted() { Ok(()) } else { Err(error) })
    }

    /// Opens the name again as it was opened, which after a deletion gives a new collection.
    pub(crate) async fn reopen(self) -> Result<Self, OpenError> {
        let origin = Arc::clone(&self.origin);
        let Location::Store(_, binding, _) = &self.location else {
            return Ok(Self::standalone(origin));
        };
        let group = origin.join_store();
        let binding = Binding::new(
            (group.clone(), origin.writes),
            binding.name(),
            Typed::of::<C>(),
            origin.types::<C>(),
        );
        let handle = Self::in_store(origin, &group, Arc::new(binding));
        handle.create().await?;
        Ok(handle)
    }

    /// Opens another collection of a store that is open.
    pub(crate) fn sibling(origin: &Arc<Origin>, group: &Group<StoreMachine>, name: &str) -> Self {
        let store = (group.clone(), origin.writes);
        let binding = Binding::new(store, StoreId::named(name), Typed::of::<C>(), C::types());
        Self::in_store(Arc::clone(origin), group, Arc::new(binding))
    }

    pub(crate) const fn when(&self) -> &When {
        &self.when
    }

    /// Returns the conditions of the underlying group.
    pub(crate) const fn group_when(&self) -> &groups::When {
        self.when.group()
    }

    /// Returns the interface to the driver.
    pub(crate) const fn member(&self) -> &Arc<LocalMember> {
        match &self.location {
            Location::Standalone(group) => group.member(),
            Location::Store(group, ..) => group.member(),
        }
    }

    /// Returns the store's group and this collection's binding, or `None` for a standalone
    /// collection.
    pub(crate) const fn store(&self) -> Option<(&Group<StoreMachine>, &Arc<Binding>)> {
        match &self.location {
            Location::Standalone(_) => None,
            Location::Store(group, part, _) => Some((group, part)),
        }
    }

    pub(crate) fn version(&self) -> Version {
        Version(self.member().applied())
    }

    /// Calls `f` with the content of the local replica.
    pub(crate) fn read<R>(&self, f: impl FnOnce(&C) -> R) -> R {
        // The closure has two callers, so it would be left as a call in every lookup.
        self.read_at(
            #[inline(always)]
            |replica, _| f(replica.content()),
        )
    }

    /// Calls `f` with the local replica and the index of its last applied command.
    pub(crate) fn read_at<R>(&self, f: impl FnOnce(&Replica<C>, Index) -> R) -> R {
        match &self.location {
            Location::Standalone(group) => group.read_at(f),
            Location::Store(group, part, reader) => {
                part.review();
                group.read_at(|machine, at| {
                    machine.read(&reader.part(machine), |replica| f(replica, at))
                })
            }
        }
    }

    /// Fails if the content is missing because this replica cannot serve it.
    pub(crate) fn available(&self) -> Result<(), ReadError> {
        available(self.member(), &self.when)
    }

    /// COL-54: like [`read`](Self::read), for a result that the program sees. Fails unless the content
    /// is known.
    #[inline]
    pub(crate) fn view<R>(&self, f: impl FnOnce(&C) -> R) -> Result<R, ReadError> {
        let result = match &self.location {
            Location::Standalone(group) => group.read_loaded(|replica, _| f(replica.content())),
            Location::Store(_, part, _) if part.has_other_types() => None,
            Location::Store(group, _, reader) => group.read_loaded(|machine, _| {
                machine.read(&reader.part(machine), |replica| f(replica.content()))
            }),
        };
        result.ok_or_else(|| unloaded(self.member(), &self.when))
    }

    /// Decodes the entry that `find` returns, outside the lock.
    #[inline]
    pub(crate) fn find<E, T>(
        &self,
        find: impl FnOnce(&C) -> Option<E>,
        decode: impl FnOnce(&E) -> Result<T, Undecodable>,
    ) -> Result<Option<T>, ReadError> {
        Ok(self.view(find)?.as_ref().map(decode).transpose()?)
    }

    /// Returns a snapshot of all encoded entries, in order.
    pub(crate) fn entries(
        &self,
    ) -> Result<impl Iterator<Item = (C::At, C::Raw)> + use<C>, ReadError> {
        self.view(C::entries)
    }

    /// Returns true if the replica has started without stored data, and has never loaded.
    pub(crate) fn is_blank(&self) -> bool {
        matches!(self.view(|_| ()), Err(ReadError::Unavailable(Blocked::Loading)))
            && self.member().started_blank()
    }

    pub(crate) fn opened(&self) -> GroupFuture<Result<(), OpenError>> {
        opened(self.member(), &self.when)
    }

    /// The read barrier, which also fails if the collection was deleted or has incompatible types.
    pub(crate) fn sync(&self) -> GroupFuture<Result<Version, SyncError>> {
        let (synced, when) = (sync(&self.admin()), self.when.clone());
        Box::pin(async move {
            let version = synced.await?;
            when.indexed().await;
            when.blocked().map_or(Ok(version), |why| Err(SyncError::Unavailable(why)))
        })
    }

    pub(crate) fn admin(&self) -> Admin {
        self.member().admin()
    }

    /// Makes the member call the upkeep of this collection soon.
    pub(crate) fn request_upkeep(&self) {
        if let Some((group, binding)) = self.store() {
            group.read(|machine| machine.make_due(binding.part(machine)));
        }
        self.member().request_upkeep();
    }

    /// MEM-20: returns the reason for refusing a command that hands an item to its caller. A member
    /// that applies nothing could remove the item, but would not receive it.
    pub(crate) fn refusal_of_take(&self) -> Option<Rejection> {
        let admin = self.admin();
        let is_behind = !admin.is_online() && admin.status().blocked == Some(Blocked::MemoryFull);
        is_behind.then_some(Rejection::MemoryFull)
    }

    /// Queues a command immediately. If the write fails, the error contains `input`.
    pub(crate) fn write<T: Send + Sync + 'static>(
        &self,
        input: T,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<T> {
        with_input(self.send(command), input, |version, _| Ok(version))
    }

    /// Passes a command through [`Content::prepare`] if it needs that. Returns true instead if the
    /// write has to be [held](crate::held).
    #[inline]
    fn prepare_now(&self, command: &mut Result<C::Command, EncodeError>) -> bool {
        let Ok(unprepared) = command else { return false };
        let needs_replica = C::prepares() || C::compares(unprepared);
        let is_held = (needs_replica || self.store().is_some_and(|(_, part)| !part.is_declared()))
            && self.member().must_hold();
        if !needs_replica || is_held {
            return is_held;
        }
        match self.prepare(unprepared, Gate::Unchecked) {
            Ok(()) => false,
            Err(Refusal::Encoding(error)) => {
                *command = Err(error);
                false
            }
            // The revision finds the same, and can report it.
            Err(_) => true,
        }
    }

    fn prepare(&self, command: &mut C::Command, gate: Gate) -> Prepared {
        let differences =
            self.read_at(|it, at| it.content().prepare(command, Basis { at, gate }))?;
        differences.into_iter().for_each(Difference::resolve);
        Ok(())
    }

    /// Returns the options for a write to a standalone collection.
    #[inline]
    fn options(
        &self,
        command: &Result<C::Command, EncodeError>,
        is_held: bool,
    ) -> (WriteOptions, Held) {
        let mut options = options::<C>(command);
        let Some(command) = command.as_ref().ok().filter(|_| is_held) else {
            return (options, Held::default());
        };
        let this = self.clone();
        let held = Held::new(command, &mut options, move |it, gate| this.prepare(it, gate));
        (options, held)
    }

    fn send(&self, mut command: Result<C::Command, EncodeError>) -> impl Pending<Version> + use<C> {
        let is_held = self.prepare_now(&mut command);
        match &self.location {
            Location::Standalone(group) => {
                let (options, held) = self.options(&command, is_held);
                Either::Left(held.explain(execute(group, self.scope(), command, options)))
            }
            Location::Store(_, part, _) => {
                Either::Right(part.execute::<C>(self.scope(), command, is_held))
            }
        }
    }

    /// Fails a write without sending it.
    pub(crate) fn refuse<T: Send + Sync + 'static, R: 'static>(
        &self,
        error: Error<T>,
    ) -> WriteFuture<T, R> {
        unsent(self.member(), self.scope(), error)
    }

    /// Queues a command whose failure is not reported to the application.
    pub(crate) fn write_in_background(&self, command: &C::Command) {
        match &self.location {
            Location::Standalone(group) => group.execute_in_background(command),
            Location::Store(group, part, _) => {
                if let Ok(command) = part.write(command) {
                    group.execute_in_background(&command);
                }
            }
        }
    }

    /// GRP-158: returns true if even an empty write has to be sent.
    pub(crate) fn may_report(&self) -> bool {
        self.member().may_report(self.scope())
    }

    /// Like [`write`](Self::write), for several elements. Empty input writes nothing and returns
    /// the current version, unless it may be a loader's last write and has to report a failure.
    pub(crate) fn write_many<T: Send + Sync + 'static>(
        &self,
        input: Vec<T>,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<Vec<T>> {
        if input.is_empty() && !self.may_report() {
            let version = self.version();
            return finished(self.member(), move || Ok(version));
        }
        self.write(input, command)
    }

    /// Like [`write`](Self::write), but converts the state machine's response with `result`.
    pub(crate) fn call<T: Send + Sync + 'static, R: 'static>(
        &self,
        input: T,
        command: Result<C::Command, EncodeError>,
        result: impl FnOnce(Version, C::Answer, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
        self.call_in(self.scope(), input, command, result)
    }

    /// Like [`call`](Self::call), for a write that belongs to another scope than this handle's.
    pub(crate) fn call_in<T: Send + Sync + 'static, R: 'static>(
        &self,
        scope: &WriteScope,
        input: T,
        command: Result<C::Command, EncodeError>,
        result: impl FnOnce(Version, C::Answer, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
        let pending = self.send_call(scope, command);
        with_input(pending, input, |(version, answer), input| result(version, answer, input))
    }

    fn send_call(
        &self,
        scope: &WriteScope,
        mut command: Result<C::Command, EncodeError>,
    ) -> impl Pending<(Version, C::Answer)> + use<C> {
        let is_held = self.prepare_now(&mut command);
        match &self.location {
            Location::Standalone(group) => {
                let (options, held) = self.options(&command, is_held);
                Either::Left(held.explain(call(group, scope, command, options)))
            }
            Location::Store(_, part, _) => {
                Either::Right(part.call::<C>(scope, command, is_held).map(|sent| {
                    let (version, answer) = sent?;
                    match answer.as_deref().and_then(C::Answer::decode_or_none) {
                        Some(answer) => Ok((version, answer)),
                        None => Err(Error::Unheard(Some(version))),
                    }
                }))
            }
        }
    }
}

impl<C: Content<Answer = Exchanged>> Handle<C> {
    /// Like [`write`](Self::write), for a conditional command.
    pub(crate) fn exchange<T: Send + Sync + 'static>(
        &self,
        input: T,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<T, Exchange> {
        let result = |version, exchanged, _| Ok(Exchange { version, exchanged });
        match command {
            Ok(command) if C::prepares() && C::may_refuse(&command) => {
                with_input(self.decide(command), input, move |it, input| result(it.0, it.1, input))
            }
            command => self.call(input, command, result),
        }
    }

    /// COL-58: sends a command again, with a new lookup, while it is undecided.
    fn decide(&self, command: C::Command) -> WriteFuture<(), (Version, Exchanged)> {
        let this = self.clone();
        let send = move || this.send_call(this.scope(), Ok(command.clone()));
        let mut first = Some(send());
        Box::pin(async move {
            for _ in 0..LOOKUPS {
                match first.take().unwrap_or_else(&send).await? {
                    (_, Exchanged::Undecided) => {}
                    decided => return Ok(decided),
                }
            }
            Err(Error::of_refusal(queue::Refusal::Undecided, ()))
        })
    }
}

impl<K: Key, V: Value> Handle<Entries<K, V>> {
    /// Returns the encoded entries of a range in this order, or else in the stored one.
    pub(crate) fn range(
        &self,
        range: &impl RangeBounds<K>,
        order: Option<Order<K>>,
    ) -> Result<Snapshot, ReadError> {
        self.scan(|index| index.sorted(range, order), || bounds_or_none(range))
    }

    /// See [`Entries::scan`].
    pub(crate) fn scan(
        &self,
        sorted: impl FnOnce(&KeyIndex<K, Blob>) -> Option<Keys>,
        stored: impl FnOnce() -> Bounds,
    ) -> Result<Snapshot, ReadError> {
        self.view(|entries| entries.scan(sorted, stored))
    }

    /// Returns the spelling with which the entry of an encoded key is stored.
    pub(crate) fn stored_key(&self, mut key: Blob) -> Blob {
        if Entries::<K, V>::prepares() {
            self.read(|entries| entries.by_key.respell(&mut key));
        }
        key
    }

    /// Returns a step that inserts an ephemeral entry owned by this node's session.
    pub(crate) fn ephemeral_step(&self, key: Blob, value: Blob) -> Step {
        let number = self.read(Entries::session);
        Step::Lend(key, value, Lease::While(Session { peer: self.origin.peer, number }))
    }

    /// Restarts the TTL of an entry.
    pub(crate) fn touch(&self, key: &K) -> WriteFuture<K, Exchange> {
        let command = encode_key(key)
            .map(|key| Command::of(vec![Condition::Present(key.clone())], vec![Step::Renew(key)]));
        self.exchange(key.clone(), command)
    }
}
