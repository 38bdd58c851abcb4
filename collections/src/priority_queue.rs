//! The replicated priority queue.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Blob, Exchanged,
        ranking::{Came, Command, Ranked},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Error, Exchange, Key, OrderedKey, ReadError,
    Taken, Value, Version, When,
    common_methods::collection,
    content::priority_queue::{QueueContent, decoded},
    handle::Handle,
    key::{EncodeError, bounds, encode_key, encode_value, search_key},
    reads::{is_empty, iterators, reads},
    undecodable,
    write::WriteFuture,
};

/// A replicated priority queue of unique keys, each with a priority and a value. All nodes that
/// open a queue with the same name and types share its content.
///
/// Entries are ordered by priority, then by key. A queue that exceeds its capacity `CAP` evicts the
/// entries with the lowest priority. Lookups by key take constant time, and other operations O(log
/// n).
///
/// Both are compared in their [stored order](Key). A write fails with [`Error::Encoding`] if the `Ord` of
/// its priority is [seen to differ](OrderedKey) from that. Pops, `remove` and `clear` always work.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::PriorityQueue;
///
/// let jobs = PriorityQueue::<u8, String, u64>::new(&network, "jobs");
/// jobs.when().online().await;
/// jobs.insert(1, "cleanup".into(), 7).await?;
/// jobs.insert(9, "alert".into(), 8).await?;
/// assert_eq!(jobs.pop_max().await?.item, Some((9, "alert".into(), 8)));
/// # Ok(())
/// # }
/// ```
pub struct PriorityQueue<
    P: OrderedKey,
    K: Key,
    V: Value,
    const CAP: u64 = { u64::MAX },
    const IS_WRITER: bool = true,
>(pub(crate) Handle<QueueContent<P, K, V, CAP>>);

/// A [`PriorityQueue`] with read and write access.
pub type PriorityQueueWriter<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, true>;
/// A read-only [`PriorityQueue`].
pub type PriorityQueueReader<P, K, V, const CAP: u64 = { u64::MAX }> =
    PriorityQueue<P, K, V, CAP, false>;
/// A [`PriorityQueue`] without a capacity limit.
pub type UnboundedPriorityQueue<P, K, V, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, { u64::MAX }, IS_WRITER>;
/// A [`PriorityQueue`] that keeps the `CAP` entries with the highest priority.
pub type BoundedPriorityQueue<P, K, V, const CAP: u64, const IS_WRITER: bool = true> =
    PriorityQueue<P, K, V, CAP, IS_WRITER>;

collection!(PriorityQueue [P: OrderedKey, K: Key, V: Value] [CAP], PriorityQueueReader<P, K, V, CAP>,
    PriorityQueueWriter<P, K, V, CAP>, K => (P, V));

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64, const IS_WRITER: bool>
    PriorityQueue<P, K, V, CAP, IS_WRITER>
{
    /// Returns the maximum number of entries.
    #[must_use]
    pub const fn capacity(&self) -> u64 {
        CAP
    }

    is_empty! {
        /// Returns `true` if the local replica has no entries.
        len / try_len == 0
    }

    reads! {
        /// Returns the number of entries in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(|content| content.ranking.len())
        }

        /// Returns `true` if the local replica contains `key`.
        fn contains_key / try_contains_key[Q](&self, key: &Q) -> bool
        where [K: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.view(|content| content.by_key.get(key).is_some())
        }

        /// Returns the value of `key` from the local replica.
        fn get / try_get[Q](&self, key: &Q) -> Option<V>
        where [K: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.find(|content| content.by_key.get(key).cloned(), |it| unkeyed(it).value())
        }

        /// Returns the priority of `key` from the local replica.
        fn get_priority / try_get_priority[Q](&self, key: &Q) -> Option<P>
        where [K: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.find(|content| content.by_key.get(key).cloned(), |it| unkeyed(it).priority())
        }

        /// Returns the entry with the lowest priority, without removing it.
        fn get_min / try_get_min(&self) -> Option<Entry<P, K, V>> {
            self.0.find(|content| content.end(false), decoded)
        }

        /// Returns the entry with the highest priority, without removing it.
        fn get_max / try_get_max(&self) -> Option<Entry<P, K, V>> {
            self.0.find(|content| content.end(true), decoded)
        }

        /// Returns the lowest priority, or `None` if the queue is empty.
        fn min_priority / try_min_priority(&self) -> Option<P> {
            self.0.find(|content| content.end(false), |it| keyed(it).priority())
        }

        /// Returns the highest priority, or `None` if the queue is empty.
        fn max_priority / try_max_priority(&self) -> Option<P> {
            self.0.find(|content| content.end(true), |it| keyed(it).priority())
        }
    }

    iterators! {
        /// Returns an iterator over a snapshot of the entries, lowest priority first.
        fn iter / try_iter(&self)
            -> impl Iterator<Item = Entry<P, K, V>> + use<P, K, V, CAP, IS_WRITER>
        {
            Ok(self.snapshot(false)?.map(|ranked| decoded(&ranked)))
        }

        /// Returns an iterator over a snapshot of the entries, highest priority first.
        fn iter_desc / try_iter_desc(&self)
            -> impl Iterator<Item = Entry<P, K, V>> + use<P, K, V, CAP, IS_WRITER>
        {
            Ok(self.snapshot(true)?.map(|ranked| decoded(&ranked)))
        }
    }

    /// Alias of [`iter`](Self::iter).
    #[doc(hidden)]
    #[track_caller]
    pub fn iter_asc(&self) -> impl Iterator<Item = (P, K, V)> + use<P, K, V, CAP, IS_WRITER> {
        self.iter()
    }

    fn snapshot(
        &self,
        descending: bool,
    ) -> Result<impl Iterator<Item = Ranked> + use<P, K, V, CAP, IS_WRITER>, ReadError> {
        Ok(self.0.view(|content| content.ranking.clone())?.into_pages(descending).flatten())
    }
}

fn unkeyed((priority, value): &(Blob, Blob)) -> undecodable::Entry<'_> {
    undecodable::Entry { priority: Some(priority), key: None, value }
}

fn keyed(Ranked { priority, key, value }: &Ranked) -> undecodable::Entry<'_> {
    undecodable::Entry { priority: Some(priority), key: Some(key), value }
}

type Entry<P, K, V> = (P, K, V);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    /// Inserts `key`, or replaces its priority and value. If the queue then exceeds its capacity,
    /// the entry with the lowest priority is evicted, which may be the new one.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the
    /// arguments.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(jobs: PriorityQueue<u8, String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// jobs.insert(9, "alert".into(), 8).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert(&self, priority: P, key: K, value: V) -> WriteFuture<Entry<P, K, V>> {
        let entry = (priority, key, value);
        let command = ranked(&entry).map(|ranked| Command::Insert(vec![ranked]));
        self.0.write(entry, command)
    }

    /// Inserts several entries in order, as one atomic write.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the
    /// entries.
    pub fn extend(
        &self,
        entries: impl IntoIterator<Item = (P, K, V)>,
    ) -> WriteFuture<Vec<Entry<P, K, V>>> {
        let entries: Vec<_> = entries.into_iter().collect();
        let command = entries.iter().map(ranked).collect::<Result<_, _>>().map(Command::Insert);
        self.0.write_many(entries, command)
    }

    /// Changes the priority of `key`. Does nothing if the key does not exist.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the key.
    pub fn update_priority(&self, key: &K, priority: P) -> WriteFuture<K> {
        let command = || Ok(Command::Prioritize(encode_key(key)?, encode_key(&priority)?));
        self.0.write(key.clone(), command())
    }

    /// Changes the value of `key`. Does nothing if the key does not exist.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the key.
    pub fn update_value(&self, key: &K, value: V) -> WriteFuture<K> {
        let command = || Ok(Command::Update(encode_key(key)?, encode_value(&value)?));
        self.0.write(key.clone(), command())
    }

    /// Sets the value of `key` to `new` if it is `expected`, keeping its priority. `None` removes
    /// the entry. [`Exchange::matched`] reports whether the comparison succeeded.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the key.
    /// A mismatch is not an error.
    pub fn compare_exchange_value(
        &self,
        key: &K,
        expected: V,
        new: Option<V>,
    ) -> WriteFuture<K, Exchange> {
        let command = || -> Result<_, EncodeError> {
            let new = new.as_ref().map(encode_value).transpose()?;
            Ok(Command::Exchange { key: encode_key(key)?, expected: encode_value(&expected)?, new })
        };
        self.0.call(key.clone(), command(), |version, outcome, _| {
            let exchanged = if let Came::Exchanged(it) = outcome { it } else { Exchanged::No };
            Ok(Exchange { version, exchanged })
        })
    }

    /// Removes `key`. Removing a missing key succeeds.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the key.
    pub fn remove(&self, key: &K) -> WriteFuture<K> {
        self.0.write(key.clone(), search_key(key).map(|key| Command::Remove(vec![key])))
    }

    /// Removes several keys atomically.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum. The error contains the keys.
    pub fn remove_keys(&self, keys: impl IntoIterator<Item = K>) -> WriteFuture<Vec<K>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let command = keys.iter().map(search_key).collect::<Result<_, _>>().map(Command::Remove);
        self.0.write_many(keys, command)
    }

    /// Removes all entries whose priority is in the range.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn remove_range(&self, priorities: impl RangeBounds<P>) -> WriteFuture<()> {
        self.0.write((), bounds(&priorities).map(|(from, to)| Command::RemoveRange(from, to)))
    }

    /// Removes and returns the entry with the lowest priority. No other caller receives it.
    ///
    /// Resolves once the removal is committed and applied on this node. **Not cancel safe:** if the
    /// future is dropped, the item is still removed, and is lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. [`Error::Undecodable`] contains the bytes of an item that was
    /// removed but cannot be decoded.
    pub fn pop_min(&self) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        self.pop(Command::PopMin)
    }

    /// Removes and returns the entry with the highest priority. No other caller receives it.
    ///
    /// Resolves once the removal is committed and applied on this node. **Not cancel safe:** if the
    /// future is dropped, the item is still removed, and is lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. [`Error::Undecodable`] contains the bytes of an item that was
    /// removed but cannot be decoded.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(jobs: PriorityQueue<u8, String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some((priority, name, _)) = jobs.pop_max().await?.item {
    ///     println!("running {name} with priority {priority}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn pop_max(&self) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        self.pop(Command::PopMax)
    }

    /// Removes all entries.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn clear(&self) -> WriteFuture<()> {
        self.remove_range(..)
    }

    fn pop(&self, command: Command) -> WriteFuture<(), Taken<Entry<P, K, V>>> {
        if let Some(why) = self.0.refusal_of_take() {
            return self.0.refuse(Error::Refused((), why));
        }
        self.0.call((), Ok(command), |version, outcome, ()| {
            let taken = if let Came::Popped(taken) = outcome { taken } else { None };
            let item = taken.as_ref().map(decoded).transpose();
            Ok(Taken { item: item.map_err(|error| Error::Undecodable(version, error))?, version })
        })
    }
}

pub(crate) fn ranked<P: OrderedKey, K: Key, V: Value>(
    (priority, key, value): &(P, K, V),
) -> Result<Ranked, EncodeError> {
    Ok(Ranked {
        priority: encode_key(priority)?,
        key: encode_key(key)?,
        value: encode_value(value)?,
    })
}
