//! The replicated map.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds, time::Duration};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Blob, Lease,
        table::{Command, Condition, Step},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Key, Transaction, Value, Version, When,
    common_methods::{collection, impl_into_iterator},
    common_reads::map_reads,
    content::map::{Entries, ttl_step},
    handle::Handle,
    key::{EncodeError, encode_key, encode_value, search_key},
    reads::reads,
    undecodable::Entry,
    write::WriteFuture,
};

/// A replicated map, ordered by key. All nodes that open a map with the same name and types share
/// its content.
///
/// Reads use the local replica and never wait. Lookups take constant time, writes take O(log n) on
/// every member, and iteration does not copy the map.
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Map;
///
/// let scores = Map::<String, u64>::new(&network, "scores");
/// scores.when().online().await;
/// scores.insert("alice".into(), 100).await?;
/// scores.insert("bob".into(), 90).await?;
/// assert_eq!(scores.get("alice"), Some(100));
/// assert!(scores.keys().eq(["alice", "bob"]));
/// # Ok(())
/// # }
/// ```
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Entries<K, V>>);

/// A [`Map`] with read and write access.
pub type MapWriter<K, V> = Map<K, V, true>;
/// A read-only [`Map`].
pub type MapReader<K, V> = Map<K, V, false>;

collection!(Map [K: Key, V: Value] [], MapReader<K, V>, MapWriter<K, V>, K => V);
impl_into_iterator!(Map [K: Key, V: Value] (K, V));

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    map_reads! {
        /// # Examples
        /// ```
        /// # use mosaik_collections::*;
        /// # async fn example(scores: MapReader<String, u64>, last: String) -> Result<(), Box<dyn std::error::Error>> {
        /// use std::ops::Bound::{Excluded, Unbounded};
        ///
        /// for (name, score) in scores.range((Excluded(last), Unbounded)).take(20) {
        ///     println!("{name}: {score}");
        /// }
        /// # Ok(())
        /// # }
        /// ```
        range
    }

    reads! {
        /// Returns the number of entries in the local replica.
        fn len / try_len(&self) -> usize {
            self.0.view(Entries::len)
        }

        /// Returns `true` if the local replica contains `key`.
        fn contains_key / try_contains_key[Q](&self, key: &Q) -> bool
        where [K: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.view(|entries| entries.by_key.get(key).is_some())
        }

        /// Returns the value of `key` from the local replica, which may be stale. Call
        /// [`sync`](Self::sync) first for a linearizable read.
        ///
        /// # Examples
        /// ```
        /// # use mosaik_collections::*;
        /// # async fn example(scores: MapReader<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
        /// scores.sync().await?;
        /// println!("{:?}", scores.get("alice"));
        /// # Ok(())
        /// # }
        /// ```
        fn get / try_get[Q](&self, key: &Q) -> Option<V>
        where [K: Borrow<Q>, Q: Hash + Eq + ?Sized]
        {
            self.0.find(|entries| entries.by_key.get(key).cloned(), |it| Entry::of(it).value())
        }
    }

    /// Returns the lease of an entry and what is left of its TTL, or `None` if the key is absent.
    #[doc(hidden)]
    pub fn lifetime(&self, key: &K) -> Option<(Option<Lease>, Option<Duration>)> {
        let key = self.0.stored_key(search_key(key).ok()?);
        let now = self.0.member().now();
        self.0.read(|entries| {
            entries.table.get(&key)?;
            let lease = entries.table.leased(&key).map(|leased| leased.lease);
            Some((lease, entries.remaining(&key, now)))
        })
    }
}

impl<K: Key, V: Value> Map<K, V, true> {
    /// Inserts or replaces the value of `key`, and returns the version of the write. An entry that
    /// had a TTL or was ephemeral becomes permanent.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the key and the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(scores: Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// scores.insert("alice".into(), 100).await?;
    /// assert_eq!(scores.get("alice"), Some(100));
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert(&self, key: K, value: V) -> WriteFuture<(K, V)> {
        // Write step 1 (`docs/internals/architecture.md` lists all twelve). The entry is encoded
        // here, in the caller's task, so that a value which does not encode fails this call and
        // never reaches the log. The originals are kept only for the error. Next: `write::execute`.
        let command = pair(&key, &value).map(|pair| Command::Insert(vec![pair]));
        self.0.write((key, value), command)
    }

    /// Inserts or replaces several entries atomically. If a key occurs twice, its last value wins.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the entries.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(squares: Map<u32, u32>) -> Result<(), Box<dyn std::error::Error>> {
    /// squares.extend((1..=100).map(|n| (n, n * n))).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn extend(&self, entries: impl IntoIterator<Item = (K, V)>) -> WriteFuture<Vec<(K, V)>> {
        let entries: Vec<_> = entries.into_iter().collect();
        let pairs: Result<Vec<_>, _> =
            entries.iter().map(|(key, value)| pair(key, value)).collect();
        self.0.write_many(entries, pairs.map(Command::Insert))
    }

    /// Inserts or replaces an entry that expires after `ttl`, unless it is written again or
    /// [renewed](Self::touch).
    ///
    /// The entry never expires early. Its age is checkpointed, so a restart does not reset the TTL;
    /// time during which all writers are down does not count.
    ///
    /// If all writers restart, expiry is late by their downtime, the time since the last
    /// checkpoint, and at most a sixteenth of the entry's TTL. The checkpoint interval starts at
    /// 0.5 s and grows with uptime to a quarter of the shortest TTL, at most 60 s. Entries that
    /// expire together are removed in batches of about 1,000.
    ///
    /// A checkpoint advances the version without changing the content. After a loss of quorum, an
    /// entry stays for the shorter of its TTL and the outage, so that its owner can renew it.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the key and the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(logins: Map<u64, String>) -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// logins.insert_for(7, "alice".into(), Duration::from_secs(1800)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert_for(&self, key: K, value: V, ttl: Duration) -> WriteFuture<(K, V)> {
        let command = pair(&key, &value)
            .map(|(key, value)| Command::of(Vec::new(), vec![ttl_step(key, value, ttl)]));
        self.0.write((key, value), command)
    }

    /// Inserts or replaces an entry that lives as long as this process does.
    ///
    /// The entry is removed once the leader has received nothing from this node for 3 s, because
    /// the node exited, closed the collection, was paused or was partitioned. It is not restored
    /// when the node returns.
    ///
    /// On a LAN that is 2.5 to 3.6 s after the event, or with default timing within 4.5 s if this
    /// node was the leader. A pause of up to 2 s removes nothing. A node that restarts and opens
    /// the map as a writer removes its earlier entries as soon as it is online.
    ///
    /// The removal needs a quorum. If this node is one of only two voters and crashes, its entries
    /// stay until it returns.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the key and the value.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(instances: Map<String, String>) -> Result<(), Box<dyn std::error::Error>> {
    /// instances.insert_ephemeral("web-1".into(), "10.0.0.5:8080".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn insert_ephemeral(&self, key: K, value: V) -> WriteFuture<(K, V)> {
        let command = pair(&key, &value)
            .map(|(key, value)| Command::of(Vec::new(), vec![self.0.ephemeral_step(key, value)]));
        self.0.write((key, value), command)
    }

    /// Restarts the TTL of an entry that was written with [`insert_for`](Self::insert_for).
    /// [`Exchange::matched`] is `false` if the key does not exist.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the key.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(logins: Map<u64, String>) -> Result<(), Box<dyn std::error::Error>> {
    /// if !logins.touch(&7).await?.matched() {
    ///     println!("the login has expired");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn touch(&self, key: &K) -> WriteFuture<K, Exchange> {
        self.0.touch(key)
    }

    /// Like [`touch`](Self::touch), but only if the entry has the value `expected`. A former holder
    /// of a key then cannot renew it for its successor.
    ///
    /// # Errors
    /// As [`touch`](Self::touch).
    pub fn touch_if(&self, key: &K, expected: &V) -> WriteFuture<K, Exchange> {
        let command = encode_key(key).and_then(|key| {
            let condition = Condition::Is(key.clone(), Some(encode_value(expected)?));
            Ok(Command::of(vec![condition], vec![Step::Renew(key)]))
        });
        self.0.exchange(key.clone(), command)
    }

    /// Starts a [`Transaction`], which applies several writes atomically if its conditions hold.
    ///
    /// # Examples
    /// Rename a key, unless the new one is taken or the value has changed:
    ///
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(scores: Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// let renamed = scores
    ///     .transact()
    ///     .when(Condition::Is("alice".into(), 100))
    ///     .when(Condition::Absent("alicia".into()))
    ///     .then(Step::Remove("alice".into()))
    ///     .then(Step::Insert("alicia".into(), 100))
    ///     .await?;
    /// if !renamed.matched() {
    ///     println!("nothing was changed");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn transact(&self) -> Transaction<K, V> {
        Transaction::new(self.0.clone())
    }

    /// Removes `key`. Removing a missing key succeeds and changes no entry.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the key.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(logins: Map<u64, String>) -> Result<(), Box<dyn std::error::Error>> {
    /// logins.remove(&7).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn remove(&self, key: &K) -> WriteFuture<K> {
        self.0.write(key.clone(), search_key(key).map(|key| Command::Remove(vec![key])))
    }

    /// Removes several keys atomically.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the keys.
    pub fn remove_many(&self, keys: impl IntoIterator<Item = K>) -> WriteFuture<Vec<K>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let bytes: Result<Vec<_>, _> = keys.iter().map(search_key).collect();
        self.0.write_many(keys, bytes.map(Command::Remove))
    }

    /// Sets `key` to `new` if its value is `expected` (compare-and-swap). `None` stands for an
    /// absent key in both arguments. [`Exchange::matched`] reports whether the comparison
    /// succeeded.
    ///
    /// Values are equal if this program encodes them identically, whichever version wrote the
    /// entry, and whatever the order inside their hash containers. A coarser `PartialEq` is not used.
    ///
    /// A match makes the entry permanent, as [`insert`](Self::insert) does: it loses its TTL, and is
    /// no longer ephemeral. A mismatch changes nothing. To keep either, [`transact`](Self::transact)
    /// with [`Condition::Is`](crate::Condition::Is) and [`Step::Update`](crate::Step::Update).
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum. The error
    /// contains the arguments. A mismatch is not an error.
    ///
    /// # Examples
    /// ```
    /// # use mosaik_collections::*;
    /// # async fn example(visits: Map<u32, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// loop {
    ///     let old = visits.get(&1);
    ///     if visits.compare_exchange(1, old, Some(old.unwrap_or(0) + 1)).await?.matched() {
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn compare_exchange(
        &self,
        key: K,
        expected: Option<V>,
        new: Option<V>,
    ) -> WriteFuture<(K, Option<V>, Option<V>), Exchange> {
        let command = || -> Result<_, EncodeError> {
            let encode = |value: &Option<V>| value.as_ref().map(encode_value).transpose();
            let key = encode_key(&key)?;
            let step = match encode(&new)? {
                Some(new) => Step::Set(key.clone(), new),
                None => Step::Remove(key.clone()),
            };
            Ok(Command::of(vec![Condition::Is(key, encode(&expected)?)], vec![step]))
        };
        let command = command();
        let input = (key, expected, new);
        self.0.exchange(input, command)
    }

    /// Removes all entries.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error`](crate::Error) if the write fails, for example for lack of a quorum.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Clear))
    }
}

fn pair<K: Key, V: Value>(key: &K, value: &V) -> Result<(Blob, Blob), EncodeError> {
    Ok((encode_key(key)?, encode_value(value)?))
}
