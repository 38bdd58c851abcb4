//! Keys in the order of their priorities.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Exchanged,
        ranking::{Came, Command, Ranked},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Error, Exchange, Key, OrderedKey, ReadError,
    Taken, Value, Version, When,
    content::{
        entries::bounds,
        ranks::{Ranks, decoded},
    },
    handle::Handle,
    key::{EncodeError, key, key_of, search_key, value, value_of},
    opened::collection,
    undecodable::{self, skip},
    write::WriteFuture,
};

/// Keys in the order of their priorities, each with a value, shared by all who open a queue of this name with the
/// same types. Of keys with one priority the smaller comes first.
///
/// A queue with a capacity `CAP` keeps the highest priorities: of more keys the lowest leave.
///
/// Looking up a key takes constant time, everything else O(log n).
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::PriorityQueue;
///
/// # let second = PriorityQueue::<u8, String, u64>::new(&other, "jobs");
/// let jobs = PriorityQueue::<u8, String, u64>::new(&network, "jobs");
/// jobs.when().online().await;
/// jobs.insert(1, "sweep".into(), 7).await?;
/// jobs.insert(9, "extinguish".into(), 8).await?;
/// // Whoever takes a key is the only one to have it.
/// assert_eq!(jobs.pop_max().await?.item, Some((9, "extinguish".into(), 8)));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct PriorityQueue<
    P: OrderedKey,
    K: Key,
    V: Value,
    const CAP: u64 = { u64::MAX },
    const IS_WRITER: bool = true,
>(pub(crate) Handle<Ranks<P, K, V, CAP>>);

/// A queue that can be written.
pub type PriorityQueueWriter<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, true>;
/// A queue that can only be read.
pub type PriorityQueueReader<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, false>;
/// A queue that keeps all keys.
pub type UnboundedPriorityQueue<P, K, V, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, { u64::MAX }, IS_WRITER>;
/// A queue that keeps `CAP` keys.
pub type BoundedPriorityQueue<P, K, V, const CAP: u64, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, CAP, IS_WRITER>;

collection!(PriorityQueue [P: OrderedKey, K: Key, V: Value] [CAP], PriorityQueueReader<P, K, V, CAP>,
    PriorityQueueWriter<P, K, V, CAP>, K => (P, V));

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.read(|ranks| ranks.ranking.len())
    }

    /// True if there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many keys there can be.
    #[must_use]
    pub const fn capacity(&self) -> u64 {
        CAP
    }

    /// True if there is this key.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.0.read(|ranks| ranks.by_key.contains_key(key))
    }

    /// The value of a key. A value that does not decode is logged and gives `None`: see [`try_get`](Self::try_get).
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let value = self.0.read(|ranks| Some(ranks.by_key.get(key)?.1.clone()))?;
        value_of(&value)
    }

    /// The priority of a key.
    pub fn get_priority<Q>(&self, key: &Q) -> Option<P>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let priority = self.0.read(|ranks| Some(ranks.by_key.get(key)?.0.clone()))?;
        key_of(&priority)
    }

    fn end(&self, highest: bool) -> Option<Ranked> {
        self.0.read(|ranks| ranks.end(highest))
    }

    /// The key with the lowest priority.
    #[must_use]
    pub fn get_min(&self) -> Option<(P, K, V)> {
        skip(decoded(&self.end(false)?))
    }

    /// The key with the highest priority.
    #[must_use]
    pub fn get_max(&self) -> Option<(P, K, V)> {
        skip(decoded(&self.end(true)?))
    }

    /// The lowest priority.
    #[must_use]
    pub fn min_priority(&self) -> Option<P> {
        key_of(&self.end(false)?.priority)
    }

    /// The highest priority.
    #[must_use]
    pub fn max_priority(&self) -> Option<P> {
        key_of(&self.end(true)?.priority)
    }

    /// All keys from the lowest priority on. What is written meanwhile is not seen.
    pub fn iter(&self) -> impl Iterator<Item = (P, K, V)> + use<P, K, V, CAP, IS_WRITER> {
        self.iter_asc()
    }

    /// As [`iter`](Self::iter).
    pub fn iter_asc(&self) -> impl Iterator<Item = (P, K, V)> + use<P, K, V, CAP, IS_WRITER> {
        self.frozen(false).filter_map(|ranked| skip(decoded(&ranked)))
    }

    /// All keys from the highest priority on. What is written meanwhile is not seen.
    pub fn iter_desc(&self) -> impl Iterator<Item = (P, K, V)> + use<P, K, V, CAP, IS_WRITER> {
        self.frozen(true).filter_map(|ranked| skip(decoded(&ranked)))
    }

    /// As [`get`](Self::get), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the value does not decode or the collection is unavailable.
    pub fn try_get<Q>(&self, key: &Q) -> Result<Option<V>, ReadError>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let find = |ranks: &Ranks<P, K, V, CAP>| ranks.by_key.get(key).cloned();
        self.0.try_read(find, |(priority, value)| {
            undecodable::Entry { priority: Some(priority), key: None, value }.value()
        })
    }

    /// As [`get_priority`](Self::get_priority), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the priority does not decode or the collection is unavailable.
    pub fn try_get_priority<Q>(&self, key: &Q) -> Result<Option<P>, ReadError>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let find = |ranks: &Ranks<P, K, V, CAP>| ranks.by_key.get(key).cloned();
        self.0.try_read(find, |(priority, value)| {
            undecodable::Entry { priority: Some(priority), key: None, value }.priority()
        })
    }

    /// As [`get_min`](Self::get_min), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the entry does not decode or the collection is unavailable.
    pub fn try_get_min(&self) -> Result<Option<Entry<P, K, V>>, ReadError> {
        self.0.try_read(|ranks| ranks.end(false), decoded)
    }

    /// As [`get_max`](Self::get_max), but reports a failure instead of returning `None`.
    ///
    /// # Errors
    /// [`ReadError`] if the entry does not decode or the collection is unavailable.
    pub fn try_get_max(&self) -> Result<Option<Entry<P, K, V>>, ReadError> {
        self.0.try_read(|ranks| ranks.end(true), decoded)
    }

    /// As [`iter`](Self::iter), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_iter(
        &self,
    ) -> impl Iterator<Item = Result<Entry<P, K, V>, ReadError>> + use<P, K, V, CAP, IS_WRITER>
    {
        self.0.try_iter(self.frozen(false).map(|ranked| decoded(&ranked)))
    }

    /// As [`iter_desc`](Self::iter_desc), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_iter_desc(
        &self,
    ) -> impl Iterator<Item = Result<Entry<P, K, V>, ReadError>> + use<P, K, V, CAP, IS_WRITER>
    {
        self.0.try_iter(self.frozen(true).map(|ranked| decoded(&ranked)))
    }

    fn frozen(
        &self,
        descending: bool,
    ) -> impl Iterator<Item = Ranked> + use<P, K, V, CAP, IS_WRITER> {
        self.0.read(|ranks| ranks.ranking.clone()).into_pages(descending).flatten()
    }
}

type Entry<P, K, V> = (P, K, V);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    /// Sets priority and value of a key. If the queue is full then, the key with the lowest priority leaves, which
    /// may be this one.
    ///
    /// # Errors
    /// [`Error`] gives all back.
    pub fn insert(&self, priority: P, at: K, to: V) -> WriteFuture<Entry<P, K, V>> {
        let entry = (priority, at, to);
        let command = ranked(&entry).map(|ranked| Command::Insert(vec![ranked]));
        self.0.write(entry, command)
    }

    /// Sets many keys at once, one after the other.
    ///
    /// # Errors
    /// [`Error`] gives all back.
    pub fn extend(
        &self,
        entries: impl IntoIterator<Item = (P, K, V)>,
    ) -> WriteFuture<Vec<Entry<P, K, V>>> {
        let entries: Vec<_> = entries.into_iter().collect();
        let command = entries.iter().map(ranked).collect::<Result<_, _>>().map(Command::Insert);
        self.0.write_many(entries, command)
    }

    /// Gives a key another priority, if it is there.
    ///
    /// # Errors
    /// [`Error`] gives the key back.
    pub fn update_priority(&self, at: &K, priority: P) -> WriteFuture<K> {
        let command = || Ok(Command::Prioritize(key(at)?, key(&priority)?));
        self.0.write(at.clone(), command())
    }

    /// Gives a key another value, if it is there.
    ///
    /// # Errors
    /// [`Error`] gives the key back.
    pub fn update_value(&self, at: &K, to: V) -> WriteFuture<K> {
        let command = || Ok(Command::Update(key(at)?, value(&to)?));
        self.0.write(at.clone(), command())
    }

    /// Gives a key another value, or removes it (`None`), if its value is `expected`. Its priority stays.
    ///
    /// # Errors
    /// [`Error`] gives the key back. That the value was another one is no error: see [`Exchange::matched`].
    pub fn compare_exchange_value(
        &self,
        at: &K,
        expected: V,
        new: Option<V>,
    ) -> WriteFuture<K, Exchange> {
        let command = || -> Result<_, EncodeError> {
            let new = new.as_ref().map(value).transpose()?;
            Ok(Command::Exchange { key: key(at)?, expected: value(&expected)?, new })
        };
        self.0.call(at.clone(), command(), |version, came, _| {
            let exchanged = if let Came::Exchanged(it) = came { it } else { Exchanged::No };
            Ok(Exchange { version, exchanged })
        })
    }

    /// Removes a key, if it is there.
    ///
    /// # Errors
    /// [`Error`] gives the key back.
    pub fn remove(&self, at: &K) -> WriteFuture<K> {
        self.0.write(at.clone(), search_key(at).map(|key| Command::Remove(vec![key])))
    }

    /// Removes many keys at once.
    ///
    /// # Errors
    /// [`Error`] gives them back.
    pub fn remove_keys(&self, keys: impl IntoIterator<Item = K>) -> WriteFuture<Vec<K>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let command = keys.iter().map(search_key).collect::<Result<_, _>>().map(Command::Remove);
        self.0.write_many(keys, command)
    }

    /// Removes all keys whose priority is in a range.
    ///
    /// # Errors
    /// [`Error`] says why not.
    pub fn remove_range(&self, priorities: impl RangeBounds<P>) -> WriteFuture<()> {
        self.0.write((), bounds(&priorities).map(|(from, to)| Command::RemoveRange(from, to)))
    }

    /// Takes the key with the lowest priority: no other caller gets it.
    ///
    /// # Errors
    /// [`Error`] says why not.
    /// [`Error::Undecodable`] has the bytes of an item that was removed but does not decode.
    pub fn pop_min(&self) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        self.pop(Command::PopMin)
    }

    /// Takes the key with the highest priority: no other caller gets it.
    ///
    /// # Errors
    /// [`Error`] says why not.
    /// [`Error::Undecodable`] has the bytes of an item that was removed but does not decode.
    pub fn pop_max(&self) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        self.pop(Command::PopMax)
    }

    /// Removes all keys.
    ///
    /// # Errors
    /// [`Error`] says why not.
    pub fn clear(&self) -> WriteFuture<()> {
        self.remove_range(..)
    }

    fn pop(&self, command: Command) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        self.0.call((), Ok(command), |version, came, ()| {
            let taken = if let Came::Popped(taken) = came { taken } else { None };
            let item = taken.as_ref().map(decoded).transpose();
            Ok(Taken { item: item.map_err(|error| Error::Undecodable(version, error))?, version })
        })
    }
}

fn ranked<P: OrderedKey, K: Key, V: Value>(
    (priority, at, to): &(P, K, V),
) -> Result<Ranked, EncodeError> {
    Ok(Ranked { priority: key(priority)?, key: key(at)?, value: value(to)? })
}
