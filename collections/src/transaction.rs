//! Several writes of a map in one step, on conditions.

use std::{fmt, future::IntoFuture, time::Duration, vec::Vec};

use mosaik_proto::collections::table::v2::{self as table, Command};

use crate::{
    Exchange, Key, Value, Version,
    content::entries::{Entries, lend_for},
    handle::Handle,
    key::{EncodeError, key, value},
    write::WriteFuture,
};

/// A condition of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition<K, V> {
    /// The key has this value. Values are the same if they are encoded alike.
    Is(K, V),
    /// There is such a key.
    Present(K),
    /// There is no such key.
    Absent(K),
}

/// A step of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<K, V> {
    /// Sets the value of a key.
    Insert(K, V),
    /// Sets the value of a key for a time, as [`Map::insert_for`](crate::Map::insert_for) does.
    InsertFor(K, V, Duration),
    /// Sets the value of a key for as long as this node is there, as
    /// [`Map::insert_ephemeral`](crate::Map::insert_ephemeral) does.
    InsertEphemeral(K, V),
    /// Gives a key that is there another value. If it is there for a time, that goes on.
    Update(K, V),
    /// Lets the time of a key begin again.
    Touch(K),
    /// Removes a key, if it is there.
    Remove(K),
}

impl<K: Key, V: Value> Condition<K, V> {
    pub(crate) fn encoded(&self) -> Result<table::Condition, EncodeError> {
        Ok(match self {
            Self::Is(of, is) => table::Condition::Is(key(of)?, Some(value(is)?)),
            Self::Present(of) => table::Condition::Present(key(of)?),
            Self::Absent(of) => table::Condition::Is(key(of)?, None),
        })
    }
}

impl<K: Key, V: Value> Step<K, V> {
    pub(crate) fn encoded(&self, map: &Handle<Entries<K, V>>) -> Result<table::Step, EncodeError> {
        Ok(match self {
            Self::Insert(at, to) => table::Step::Set(key(at)?, value(to)?),
            Self::InsertFor(at, to, time) => lend_for(key(at)?, value(to)?, *time),
            Self::InsertEphemeral(at, to) => map.lend_here(key(at)?, value(to)?),
            Self::Update(at, to) => table::Step::Update(key(at)?, value(to)?),
            Self::Touch(at) => table::Step::Renew(key(at)?),
            Self::Remove(at) => table::Step::Remove(key(at)?),
        })
    }
}

/// Several writes of a map in one step: nobody sees some of them without the others, and nothing comes in between.
///
/// Made by [`Map::transact`](crate::Map::transact), and sent when it is awaited or [committed](Self::commit). An error
/// gives it back, to be committed again.
#[must_use = "a transaction is sent when it is awaited"]
pub struct Transaction<K: Key, V: Value>(Box<Terms<K, V>>);

/// A transaction, and where it belongs.
struct Terms<K: Key, V: Value> {
    map: Handle<Entries<K, V>>,
    when: Vec<Condition<K, V>>,
    versions: Vec<(K, Option<Version>)>,
    then: Vec<Step<K, V>>,
    or_else: Vec<Step<K, V>>,
}

impl<K: Key, V: Value> Transaction<K, V> {
    pub(crate) fn new(map: Handle<Entries<K, V>>) -> Self {
        let (when, then, or_else) = (Vec::new(), Vec::new(), Vec::new());
        Self(Box::new(Terms { map, when, versions: Vec::new(), then, or_else }))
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

    /// Adds a step that is taken if all conditions hold, behind those that were added before.
    pub fn then(mut self, step: Step<K, V>) -> Self {
        self.0.then.push(step);
        self
    }

    /// Adds a step that is taken if one of the conditions does not hold.
    pub fn or_else(mut self, step: Step<K, V>) -> Self {
        self.0.or_else.push(step);
        self
    }

    /// Sends the transaction, at once. [`Exchange::matched`] says whether the conditions held.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the transaction back.
    pub fn commit(self) -> WriteFuture<Self, Exchange> {
        let command = self.command();
        let map = self.0.map.clone();
        map.call(self, command, |version, exchanged, _| Ok(Exchange { version, exchanged }))
    }

    fn command(&self) -> Result<Command, EncodeError> {
        let step = |step: &Step<K, V>| step.encoded(&self.0.map);
        let versions = self.0.versions.iter().map(|(key, is)| self.0.map.version_is(key, *is));
        Ok(Command::Transact {
            when: self
                .0
                .when
                .iter()
                .map(Condition::encoded)
                .chain(versions)
                .collect::<Result<_, _>>()?,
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
