//! Conditional, atomic transactions on one map.

use std::{fmt, future::IntoFuture, time::Duration, vec::Vec};

use mosaik_proto::collections::table::{self, Command};

use crate::{
    Exchange, Key, Value, Version,
    content::map::{Entries, ttl_step},
    handle::Handle,
    key::{EncodeError, encode_key, encode_value},
    write::WriteFuture,
};

/// A condition of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition<K, V> {
    /// The key has this value. Values are compared as by [`Map::compare_exchange`](crate::Map::compare_exchange).
    Is(K, V),
    /// The key exists.
    Present(K),
    /// The key does not exist.
    Absent(K),
}

/// One write in a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<K, V> {
    /// Inserts or replaces an entry. One that had a TTL or was ephemeral becomes permanent.
    Insert(K, V),
    /// Inserts an entry with a TTL, like [`Map::insert_for`](crate::Map::insert_for).
    InsertFor(K, V, Duration),
    /// Inserts an entry that lives as long as this process, like
    /// [`Map::insert_ephemeral`](crate::Map::insert_ephemeral).
    InsertEphemeral(K, V),
    /// Replaces the value of an existing key. Its TTL keeps running, and it stays ephemeral.
    Update(K, V),
    /// Restarts the TTL of a key.
    Touch(K),
    /// Removes a key, if it exists.
    Remove(K),
}

impl<K: Key, V: Value> Condition<K, V> {
    pub(crate) fn encoded(&self) -> Result<table::Condition, EncodeError> {
        let (Self::Is(key, _) | Self::Present(key) | Self::Absent(key)) = self;
        let key = encode_key(key)?;
        Ok(match self {
            Self::Is(_, expected) => table::Condition::Is(key, Some(encode_value(expected)?)),
            Self::Present(_) => table::Condition::Present(key),
            Self::Absent(_) => table::Condition::Is(key, None),
        })
    }
}

impl<K: Key, V: Value> Step<K, V> {
    pub(crate) fn encoded(&self, map: &Handle<Entries<K, V>>) -> Result<table::Step, EncodeError> {
        Ok(match self {
            Self::Insert(key, value) => table::Step::Set(encode_key(key)?, encode_value(value)?),
            Self::InsertFor(key, value, ttl) => {
                ttl_step(encode_key(key)?, encode_value(value)?, *ttl)
            }
            Self::InsertEphemeral(key, value) => {
                map.ephemeral_step(encode_key(key)?, encode_value(value)?)
            }
            Self::Update(key, value) => table::Step::Update(encode_key(key)?, encode_value(value)?),
            Self::Touch(key) => table::Step::Renew(encode_key(key)?),
            Self::Remove(key) => table::Step::Remove(encode_key(key)?),
        })
    }
}

/// A set of conditions and writes that a map evaluates and applies atomically.
///
/// Created by [`Map::transact`](crate::Map::transact). Nothing is sent until the transaction is
/// awaited or [committed](Self::commit).
#[must_use = "a transaction is sent when it is awaited"]
pub struct Transaction<K: Key, V: Value>(Box<Inner<K, V>>);

/// The contents of a [`Transaction`], boxed to keep errors that return it small.
struct Inner<K: Key, V: Value> {
    map: Handle<Entries<K, V>>,
    when: Vec<Condition<K, V>>,
    versions: Vec<(K, Option<Version>)>,
    then: Vec<Step<K, V>>,
    or_else: Vec<Step<K, V>>,
}

impl<K: Key, V: Value> Transaction<K, V> {
    pub(crate) fn new(map: Handle<Entries<K, V>>) -> Self {
        let (when, then, or_else) = (Vec::new(), Vec::new(), Vec::new());
        Self(Box::new(Inner { map, when, versions: Vec::new(), then, or_else }))
    }

    /// Adds a condition. All of them must hold.
    pub fn when(mut self, condition: Condition<K, V>) -> Self {
        self.0.when.push(condition);
        self
    }

    /// Adds the condition that a key has this [version](crate::Map::get_versioned), or is absent (`None`).
    /// The transaction fails with an error unless versions are [enabled](crate::Map::enable_versions).
    pub fn when_version(mut self, key: K, expected: Option<Version>) -> Self {
        self.0.versions.push((key, expected));
        self
    }

    /// Appends a step that runs if all conditions hold.
    pub fn then(mut self, step: Step<K, V>) -> Self {
        self.0.then.push(step);
        self
    }

    /// Appends a step that runs if any condition does not hold.
    pub fn or_else(mut self, step: Step<K, V>) -> Self {
        self.0.or_else.push(step);
        self
    }

    /// Submits the transaction immediately. [`Exchange::matched`] reports whether the conditions
    /// held.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the transaction, so that it can be retried.
    pub fn commit(self) -> WriteFuture<Self, Exchange> {
        let command = self.command();
        let map = self.0.map.clone();
        map.exchange(self, command)
    }

    fn command(&self) -> Result<Command, EncodeError> {
        let step = |step: &Step<K, V>| step.encoded(&self.0.map);
        let versions =
            self.0.versions.iter().map(|(key, expected)| self.0.map.version_is(key, *expected));
        let when = self.0.when.iter().map(Condition::encoded).chain(versions);
        Ok(Command::Transact {
            when: when.collect::<Result<_, _>>()?,
            then: self.0.then.iter().map(step).collect::<Result<_, _>>()?,
            or_else: self.0.or_else.iter().map(step).collect::<Result<_, _>>()?,
        })
    }
}

impl<K: Key, V: Value> IntoFuture for Transaction<K, V> {
    type Output = <Self::IntoFuture as Future>::Output;
    type IntoFuture = WriteFuture<Self, Exchange>;

    fn into_future(self) -> Self::IntoFuture {
        self.commit()
    }
}

impl<K: Key, V: Value> fmt::Debug for Transaction<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("conditions", &(self.0.when.len() + self.0.versions.len()))
            .field("steps", &(self.0.then.len(), self.0.or_else.len()))
            .finish_non_exhaustive()
    }
}
