//! One node's part in a collection, and what all handles do with it.

use std::{future::ready, ops::RangeBounds, sync::Arc};

use mosaik_driver::{
    Datum, Network,
    groups::{
        self, Admin, Blocked, Group, GroupBuilder, GroupFuture, GroupKey, Index, StateMachine,
        SyncError,
    },
};
use mosaik_proto::{
    PeerId,
    collections::{
        Blob, Lease, Session, Table,
        table::v2::{Command, Condition, Step},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    CollectionConfig, Error, Exchange, Key, ReadError, Undecodable, Value, Version, When,
    binding::{Binding, Refusal},
    content::{
        Content, SessionNumber,
        entries::{ALL, Entries, between, bounds},
    },
    key::{EncodeError, key},
    replica::Replica,
    shelves::Shelves,
    write::{WriteFuture, answered, execute},
};

/// One node's part in a collection. All handles of it on a node share its content.
pub(crate) struct Handle<C: Content> {
    /// This node.
    pub(crate) peer: PeerId,
    home: Home<C>,
    when: When,
}

/// The group that has a collection.
enum Home<C: Content> {
    /// A group that has this collection only.
    Own(Group<Replica<C>>),
    /// The group of a store, and the collection's part of it.
    Store(Group<Shelves>, Arc<Binding>),
}

impl<C: Content> Clone for Handle<C> {
    fn clone(&self) -> Self {
        let home = match &self.home {
            Home::Own(group) => Home::Own(group.clone()),
            Home::Store(group, part) => Home::Store(group.clone(), Arc::clone(part)),
        };
        Self { peer: self.peer, home, when: self.when.clone() }
    }
}

/// Joins the group of a collection or a store.
pub(crate) fn join<M: StateMachine>(
    network: &Network,
    store: StoreId,
    config: CollectionConfig,
    machine: M,
) -> Group<M> {
    let builder =
        network.groups().with_key(GroupKey::from_secret(store)).with_state_machine(machine);
    let builder =
        config.validators.into_iter().fold(builder, |it, tickets| it.require_ticket(tickets));
    let builder = config.zone.iter().fold(builder, |it, zone| it.in_zone(zone));
    let builder = config.founders.into_iter().fold(builder, GroupBuilder::with_founders);
    let builder = config.name.into_iter().fold(builder, GroupBuilder::with_name);
    if config.non_voting { builder.non_voting().join() } else { builder.join() }
}

/// The read barrier of a collection or a store.
pub(crate) fn sync(admin: &Admin) -> GroupFuture<Result<Version, SyncError>> {
    let synced = admin.sync();
    Box::pin(async move { synced.await.map(Version) })
}

/// A number for this node's part in one more collection.
pub(crate) fn session(network: &Network) -> SessionNumber {
    let mut session = SessionNumber::default();
    session.copy_from_slice(&network.groups().draw().as_bytes()[..8]);
    session
}

impl<C: Content> Handle<C> {
    pub(crate) fn open(
        network: &Network,
        store: StoreId,
        config: CollectionConfig,
        writes: bool,
    ) -> Self {
        let types = C::types().renamed(&config.renames);
        let replica = Replica::<C>::new(writes, 0, session(network)).with_types(types);
        let group = join(network, store, config, replica);
        let when = When::new(group.when());
        Self { peer: network.local().id(), home: Home::Own(group), when }
    }

    /// A part of a store.
    pub(crate) fn in_store(peer: PeerId, group: Group<Shelves>, binding: Arc<Binding>) -> Self {
        binding.review();
        let when = When::in_store(group.when(), &binding);
        Self { peer, home: Home::Store(group, binding), when }
    }

    pub(crate) const fn when(&self) -> &When {
        &self.when
    }

    /// The states of the group.
    pub(crate) fn group_when(&self) -> &groups::When {
        match &self.home {
            Home::Own(group) => group.when(),
            Home::Store(group, _) => group.when(),
        }
    }

    pub(crate) fn group_id(&self) -> &GroupId {
        match &self.home {
            Home::Own(group) => group.id(),
            Home::Store(group, _) => group.id(),
        }
    }

    /// The store that this is a part of, and which part.
    pub(crate) const fn store(&self) -> Option<(&Group<Shelves>, &Arc<Binding>)> {
        match &self.home {
            Home::Own(_) => None,
            Home::Store(group, part) => Some((group, part)),
        }
    }

    pub(crate) fn version(&self) -> Version {
        Version(match &self.home {
            Home::Own(group) => group.committed(),
            Home::Store(group, _) => group.committed(),
        })
    }

    /// Looks at the content.
    pub(crate) fn read<R>(&self, look: impl FnOnce(&C) -> R) -> R {
        self.read_at(|replica, _| look(replica.content()))
    }

    /// Looks at the machine, as it is at this place.
    pub(crate) fn read_at<R>(&self, look: impl FnOnce(&Replica<C>, Index) -> R) -> R {
        match &self.home {
            Home::Own(group) => group.read_at(look),
            Home::Store(group, part) => {
                part.review();
                group.read_at(|shelves, at| {
                    shelves.read(&part.part(shelves), |replica| look(replica, at))
                })
            }
        }
    }

    /// Fails if the content is missing because this replica cannot serve it.
    pub(crate) fn available(&self) -> Result<(), ReadError> {
        let mismatch = self.store().and_then(|(_, part)| part.mismatch()).map(Blocked::Fenced);
        let blocked = mismatch.or_else(|| match &self.admin().status().blocked {
            Some(why @ (Blocked::Fenced(_) | Blocked::TooManyGroups)) => Some(why.clone()),
            // A store that fails after it was loaded leaves the content readable.
            Some(failed @ Blocked::StoreFailed(_)) if self.version().is_zero() => {
                Some(failed.clone())
            }
            _ => None,
        });
        blocked.map_or(Ok(()), |blocked| Err(ReadError::Unavailable(blocked)))
    }

    /// Decodes the entry that `find` returns, outside the lock.
    pub(crate) fn try_read<E, T>(
        &self,
        find: impl FnOnce(&C) -> Option<E>,
        decode: impl FnOnce(&E) -> Result<T, Undecodable>,
    ) -> Result<Option<T>, ReadError> {
        match self.read(find) {
            Some(entry) => Ok(Some(decode(&entry)?)),
            None => self.available().map(|()| None),
        }
    }

    /// Yields `entries`, after an error if this replica is not [available](Self::available).
    pub(crate) fn try_iter<T, I: Iterator<Item = Result<T, Undecodable>>>(
        &self,
        entries: I,
    ) -> impl Iterator<Item = Result<T, ReadError>> + use<C, T, I> {
        self.available().err().map(Err).into_iter().chain(entries.map(|entry| Ok(entry?)))
    }

    /// The read barrier, which also fails if the types are incompatible with those in the store.
    pub(crate) fn sync(&self) -> GroupFuture<Result<Version, SyncError>> {
        let (synced, when) = (sync(&self.admin()), self.when.clone());
        Box::pin(async move {
            let version = synced.await?;
            when.mismatch()
                .map_or(Ok(version), |why| Err(SyncError::Unavailable(Blocked::Fenced(why))))
        })
    }

    /// Waits until everything that is in force now is applied here. False if that is not known.
    pub(crate) async fn catch_up(&self) -> bool {
        self.admin().sync().await.is_ok()
    }

    pub(crate) fn admin(&self) -> Admin {
        match &self.home {
            Home::Own(group) => group.admin(),
            Home::Store(group, _) => group.admin(),
        }
    }

    /// Sends a command, at once. `input` comes back if it does not come into force.
    pub(crate) fn write<T: Send + Sync + 'static>(
        &self,
        input: T,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<T> {
        match &self.home {
            Home::Own(group) => execute(group, input, command),
            Home::Store(_, part) if !part.is_declared() => part.execute(input, command),
            Home::Store(group, part) => {
                execute(group, input, command.and_then(|it| part.write(&it)))
            }
        }
    }

    /// As [`write`](Self::write), for several elements. Without any nothing is written, and the present version
    /// is the answer.
    pub(crate) fn write_many<T: Send + Sync + 'static>(
        &self,
        input: Vec<T>,
        command: Result<C::Command, EncodeError>,
    ) -> WriteFuture<Vec<T>> {
        if input.is_empty() {
            return Box::pin(ready(Ok(self.version())));
        }
        self.write(input, command)
    }

    /// As [`write`](Self::write), and makes a result of what came of it.
    pub(crate) fn call<T: Send + Sync + 'static, R: 'static>(
        &self,
        input: T,
        mut command: Result<C::Command, EncodeError>,
        result: impl FnOnce(Version, C::Answer, T) -> Result<R, Error<T>> + Send + Sync + 'static,
    ) -> WriteFuture<T, R> {
        if let Some(command) = command.as_mut().ok().filter(|command| C::compares(command)) {
            self.read(|content| content.match_stored(command));
        }
        match &self.home {
            Home::Own(group) => match command {
                Ok(command) => Box::pin(answered(input, group.call(command), result)),
                Err(why) => Refusal::Encoding(why).fail(group, input),
            },
            Home::Store(_, part) => {
                part.call(input, command, |version, answer, input| {
                    match answer.and_then(C::Answer::decode_or_none) {
                        Some(answer) => result(version, answer, input),
                        None => Err(Error::Unheard(Some(version))),
                    }
                })
            }
        }
    }
}

impl<K: Key, V: Value> Handle<Entries<K, V>> {
    /// The encoded entries of a range. A bound without an encoding matches nothing.
    pub(crate) fn range<R: RangeBounds<K>>(
        &self,
        range: &R,
    ) -> impl Iterator<Item = (Blob, Blob)> + use<K, V, R> {
        match bounds(range) {
            Ok(bounds) => between(self.read(|entries| entries.table.clone()), bounds),
            Err(error) => {
                tracing::error!(%error, "cannot encode the bound of a range, so it is empty");
                between(Table::default(), ALL)
            }
        }
    }

    /// A step that sets the value of a key for as long as this node is there.
    pub(crate) fn lend_here(&self, key: Blob, value: Blob) -> Step {
        let number = self.read(Entries::session);
        Step::Lend(key, value, Lease::While(Session { peer: self.peer, number }))
    }

    /// Lets the lease of a key begin again.
    pub(crate) fn touch(&self, at: &K) -> WriteFuture<K, Exchange> {
        let command = key(at)
            .map(|key| Command::of(vec![Condition::Present(key.clone())], vec![Step::Renew(key)]));
        self.call(at.clone(), command, |version, exchanged, _| Ok(Exchange { version, exchanged }))
    }
}
