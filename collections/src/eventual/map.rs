//! The eventual map.

use std::{any::type_name, borrow::Borrow, marker::PhantomData, ops::RangeBounds};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::Blob,
    eventual::Write,
    ids::{GroupId, StoreId},
};

use super::{
    change::Changes,
    common_methods::eventual,
    handle::{Handle, WriteFuture},
    when::When,
};
use crate::{
    CollectionConfig, CollectionFromDef, Feed, Key, KeySelection, ReadError, Undecodable, Value,
    common_methods::impl_into_iterator,
    common_reads::map_reads,
    content::{
        Content as _,
        map::{Entries, Snapshot},
    },
    feed::FeedKeys,
    key::{encode_key, encode_value, search_key},
    prefix::Bounds,
    reads::reads,
    types::{Parameter, Types},
    undecodable::Entry,
};

/// A map that every member can write at any time, ordered by key (an observed-remove map).
///
/// A write replaces the values that its member had seen. Concurrent values of a key all stay until
/// its next write: [`get`](Self::get) shows the latest by wall clock, the same on every member, and
/// [`conflicts`](Self::conflicts) returns all. An insert survives a concurrent removal.
/// [Sync before writing](super#sync-before-writing), or the values of other members stay.
///
/// Reads use the local replica and never wait. Lookups and writes take O(log n), and iteration does
/// not copy the map. [`WriteFuture`] describes the result and the errors of all writes.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::eventual::Map;
///
/// let scores = Map::<String, u64>::new(&network, "scores");
/// scores.when().synced().await;
/// let dot = scores.insert("alice".into(), 100).await?;
/// assert_eq!(scores.get("alice"), Some(100));
///
/// // Wait until another member has the write too.
/// scores.when().replicated(dot, 1).await;
/// # Ok(())
/// # }
/// ```
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = true>(Handle<K>, PhantomData<fn(K) -> V>);

/// A [`Map`] with read and write access.
pub type MapWriter<K, V> = Map<K, V, true>;
/// A read-only [`Map`].
pub type MapReader<K, V> = Map<K, V, false>;

eventual!(Map [K: Key, V: Value], MapReader<K, V>, MapWriter<K, V>, Types::new(
    &format!("Map<{}, {}>", type_name::<K>(), type_name::<V>()),
    "mosaik.eventual.map",
    [Parameter::of::<K>("key"), Parameter::of::<V>("value")],
));
impl_into_iterator!(Map [K: Key, V: Value] (K, V));

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    map_reads!();

    /// Returns the encoded entries within the bounds, for JSON access, which cannot require `Ord`.
    #[doc(hidden)]
    pub fn try_list(&self, bounds: &Bounds) -> Result<Snapshot, ReadError> {
        self.0.list(bounds)
    }

    reads! {
        /// Returns the number of keys in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.len()
        }

        /// Returns `true` if the local replica contains `key`.
        fn contains_key / try_contains_key[Q](&self, key: &Q) -> bool
        where [K: Borrow<Q>, Q: ToOwned<Owned: Into<K>> + ?Sized]
        {
            self.0.look_up(key, Handle::contains)
        }

        /// Returns the value of `key` from the local replica. Of concurrent values, it is the one with
        /// the latest wall time.
        ///
        /// # Examples
        /// ```no_run
        /// # async fn example(scores: mosaik::collections::eventual::Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
        /// scores.when().synced().await;
        /// println!("{:?}", scores.get("alice"));
        /// # Ok(())
        /// # }
        /// ```
        fn get / try_get[Q](&self, key: &Q) -> Option<V>
        where [K: Borrow<Q>, Q: ToOwned<Owned: Into<K>> + ?Sized]
        {
            self.0.look_up(key, Handle::get)
        }

        /// Returns all concurrent values of `key`, starting with the one that [`get`](Self::get)
        /// returns. There is one value if there is no conflict, and none if the key is absent.
        ///
        /// # Examples
        /// Any write to the key resolves the conflict:
        ///
        /// ```
        /// # use mosaik::collections::eventual::*;
        /// # async fn example(best: Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
        /// let scores = best.conflicts("alice");
        /// if let Some(&highest) = scores.iter().max()
        ///     && scores.iter().any(|score| *score != highest)
        /// {
        ///     best.insert("alice".into(), highest).await?;
        /// }
        /// # Ok(())
        /// # }
        /// ```
        fn conflicts / try_conflicts[Q](&self, key: &Q) -> Vec<V>
        where [K: Borrow<Q>, Q: ToOwned<Owned: Into<K>> + ?Sized]
        {
            self.0.look_up(key, Handle::conflicts)
        }
    }

    /// Watches the changes that the local replica applies after this call. A conflict that arises
    /// or is resolved is an [`Updated`](super::Change::Updated), even if the shown value stays.
    ///
    /// # Examples
    /// ```
    /// # use mosaik::collections::eventual::*;
    /// # async fn example(carts: MapReader<String, u32>) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::futures::StreamExt;
    ///
    /// let mut changes = carts.changes();
    /// while let Some(change) = changes.next().await {
    ///     if let Change::Inserted { key, .. } | Change::Updated { key, .. } = change {
    ///         println!("{key}: {:?}", carts.conflicts(&key));
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn changes(&self) -> Changes<K, V> {
        Changes::of_entries(self.0.replica.watch().0, decode)
    }
}

impl<K: Key, V: Value, const IS_WRITER: bool> FeedKeys<K, V> for Map<K, V, IS_WRITER> {
    fn feed(&self, selection: KeySelection, resets: bool) -> Feed<K, V> {
        self.0.feed(selection, resets, decode)
    }
}

impl<K: Key, V: Value> Map<K, V, true> {
    /// Sets the value of `key`, replacing all values that this member has seen.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the collection is full or
    /// the disk has failed; [`WriteFuture`] lists the causes. The error contains the key and the
    /// value.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(scores: mosaik::collections::eventual::Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// let dot = scores.insert("alice".into(), 100).await?;
    /// scores.when().replicated(dot, 1).await; // Another member has it too.
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert(&self, key: K, value: V) -> WriteFuture<(K, V)> {
        let write = encode_key(&key).and_then(|key| Ok(Write::Insert(key, encode_value(&value)?)));
        self.0.write((key, value), write)
    }

    /// Inserts or replaces several entries, atomically on every member. If a key occurs twice, its
    /// last value wins.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the collection is full or
    /// the disk has failed; [`WriteFuture`] lists the causes. The error contains the entries.
    pub fn extend(&self, entries: impl IntoIterator<Item = (K, V)>) -> WriteFuture<Vec<(K, V)>> {
        let entries: Vec<_> = entries.into_iter().collect();
        let pairs = entries.iter().map(|(key, value)| Ok((encode_key(key)?, encode_value(value)?)));
        let write = pairs.collect::<Result<_, _>>().map(Write::Extend);
        self.0.write(entries, write)
    }

    /// Removes the values of `key` that this member has seen. Removing a missing key succeeds, so
    /// before the map is [synced](When::synced), this may remove nothing.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the key.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(scores: mosaik::collections::eventual::Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// scores.when().synced().await; // Only values that this member has seen are removed.
    /// scores.remove(&"alice".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn remove(&self, key: &K) -> WriteFuture<K> {
        self.0.write(key.clone(), search_key(key).map(Write::Remove))
    }

    /// Removes the values of several keys that this member has seen, atomically on every member.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes. The error contains the keys.
    pub fn remove_many(&self, keys: impl IntoIterator<Item = K>) -> WriteFuture<Vec<K>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let write = keys.iter().map(search_key).collect::<Result<_, _>>().map(Write::RemoveMany);
        self.0.write(keys, write)
    }

    /// Removes all entries that this member has seen. Concurrent inserts stay.
    ///
    /// Resolves once the write is applied on this node and, with a data directory, is on its disk.
    /// It waits for no other member. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example because the disk has failed;
    /// [`WriteFuture`] lists the causes.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Write::Clear))
    }
}

fn decode<K: Key, V: Value>(_: usize, key: &Blob, value: &Blob) -> Result<(K, V), Undecodable> {
    Entries::<K, V>::decode(key, value)
}
