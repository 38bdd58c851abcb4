//! Keys with values.

use std::{borrow::Borrow, hash::Hash, ops::RangeBounds, time::Duration};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Blob,
        table::v2::{Command, Condition, Step},
    },
    ids::{GroupId, StoreId},
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Exchange, Key, ReadError, Transaction, Value,
    Version, When,
    content::{
        Content as _,
        entries::{Entries, lend_for},
    },
    handle::Handle,
    key::{EncodeError, key, key_of, search_key, value, value_of},
    opened::{collection, iterates},
    undecodable::Entry,
    write::WriteFuture,
};

/// Keys with values, shared by all who open a map of this name with the same types.
///
/// Looking up a key takes constant time, writing it O(log n) on every member, and going through a map copies nothing.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik_proto::NetworkId::random();
/// # let network = mosaik_driver_tokio::Network::new(id).await?;
/// # let other = mosaik_driver_tokio::Network::new(id).await?;
/// # other.discovery().sync_with(network.local().addr()).await?;
/// use mosaik_collections::Map;
///
/// # let second = Map::<String, u64>::new(&other, "scores");
/// let scores = Map::<String, u64>::new(&network, "scores");
/// scores.when().online().await;
/// scores.insert("alice".into(), 100).await?;
/// scores.insert("bob".into(), 90).await?;
/// assert_eq!(scores.get("alice"), Some(100));
/// assert!(scores.keys().eq(["alice", "bob"]));
/// # drop(second);
/// # Ok(())
/// # }
/// ```
pub struct Map<K: Key, V: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Entries<K, V>>);

/// A map that can be written.
pub type MapWriter<K, V> = Map<K, V, true>;
/// A map that can only be read.
pub type MapReader<K, V> = Map<K, V, false>;

collection!(Map [K: Key, V: Value] [], MapReader<K, V>, MapWriter<K, V>, K => V);
iterates!(Map [K: Key, V: Value] (K, V));

impl<K: Key, V: Value, const IS_WRITER: bool> Map<K, V, IS_WRITER> {
    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.read(|entries| entries.table.len())
    }

    /// True if there is no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// True if there is this key.
    pub fn contains_key<Q>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        self.0.read(|entries| entries.by_key.contains_key(key))
    }

    /// The value of a key. A value that does not decode is logged and gives `None`: see [`try_get`](Self::try_get).
    pub fn get<Q>(&self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        let value = self.0.read(|entries| entries.by_key.get(key).cloned())?;
        value_of(&value)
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
        let find = |entries: &Entries<K, V>| entries.by_key.get(key).cloned();
        self.0.try_read(find, |value| Entry::of(value).value())
    }

    /// As [`iter`](Self::iter), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_iter(
        &self,
    ) -> impl Iterator<Item = Result<(K, V), ReadError>> + use<K, V, IS_WRITER> {
        self.try_range(..)
    }

    /// As [`range`](Self::range), but yields an error for each entry that does not decode instead of
    /// skipping it.
    pub fn try_range<R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = Result<(K, V), ReadError>> + use<K, V, R, IS_WRITER> {
        self.0.try_iter(self.0.range(&range).map(|(key, value)| Entries::decode(&key, &value)))
    }

    /// All keys with their values, in the order of the keys. What is written meanwhile is not seen.
    pub fn iter(&self) -> impl Iterator<Item = (K, V)> + use<K, V, IS_WRITER> {
        self.range(..)
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = K> + use<K, V, IS_WRITER> {
        self.frozen().filter_map(|(key, _)| key_of(&key))
    }

    /// All values, in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = V> + use<K, V, IS_WRITER> {
        self.frozen().filter_map(|(_, value)| value_of(&value))
    }

    /// The keys of a range with their values, in order. Only what is read costs anything, however large the map is, so this
    /// reads page by page: the next page begins behind the last key of the one before.
    ///
    /// ```no_run
    /// # fn page(scores: &mosaik_collections::MapReader<String, u64>, last: String) {
    /// use std::ops::Bound;
    ///
    /// let page: Vec<_> = scores.range((Bound::Excluded(last), Bound::Unbounded)).take(20).collect();
    /// # }
    /// ```
    pub fn range<R: RangeBounds<K>>(
        &self,
        range: R,
    ) -> impl Iterator<Item = (K, V)> + use<K, V, R, IS_WRITER> {
        self.0.range(&range).filter_map(|(key, value)| Some((key_of(&key)?, value_of(&value)?)))
    }

    fn frozen(&self) -> impl Iterator<Item = (Blob, Blob)> + use<K, V, IS_WRITER> {
        self.0.read(Entries::entries)
    }
}

impl<K: Key, V: Value> Map<K, V, true> {
    /// Sets the value of a key.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives key and value back.
    pub fn insert(&self, at: K, to: V) -> WriteFuture<(K, V)> {
        let command = pair(&at, &to).map(|pair| Command::Insert(vec![pair]));
        self.0.write((at, to), command)
    }

    /// Sets the values of many keys at once: nobody sees some of them without the others. Of one key that comes
    /// twice the last value counts.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives all back.
    pub fn extend(&self, entries: impl IntoIterator<Item = (K, V)>) -> WriteFuture<Vec<(K, V)>> {
        let entries: Vec<_> = entries.into_iter().collect();
        let pairs: Result<Vec<_>, _> =
            entries.iter().map(|(key, value)| pair(key, value)).collect();
        self.0.write_many(entries, pairs.map(Command::Insert))
    }

    /// Sets the value of a key, which is removed when this time is over, unless it is written again or
    /// [renewed](Self::touch) before. It never expires early. The remaining time is checkpointed, so a restart
    /// does not start it again; time during which all writers are down does not count.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives key and value back.
    pub fn insert_for(&self, at: K, to: V, time: Duration) -> WriteFuture<(K, V)> {
        let command = pair(&at, &to)
            .map(|(key, value)| Command::of(Vec::new(), vec![lend_for(key, value, time)]));
        self.0.write((at, to), command)
    }

    /// Sets the value of a key, which is removed when the leader has had no data from this node for 3 s: it ended,
    /// left the collection, was paused or cut off. Then it is gone: a node that is back writes it again if it wants to.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives key and value back.
    pub fn insert_ephemeral(&self, at: K, to: V) -> WriteFuture<(K, V)> {
        let command = pair(&at, &to)
            .map(|(key, value)| Command::of(Vec::new(), vec![self.0.lend_here(key, value)]));
        self.0.write((at, to), command)
    }

    /// Lets the time of a key that was inserted [for a time](Self::insert_for) begin again.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the key back. That there is no such key is no error: see [`Exchange::matched`].
    pub fn touch(&self, at: &K) -> WriteFuture<K, Exchange> {
        self.0.touch(at)
    }

    /// Several writes in one step, on conditions or without.
    ///
    /// ```no_run
    /// # async fn pay(money: &mosaik_collections::Map<String, u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik_collections::{Condition, Step};
    ///
    /// let (alice, bob) = (String::from("alice"), String::from("bob"));
    /// let paid = money
    ///     .transact()
    ///     .when(Condition::Is(alice.clone(), 100))
    ///     .when(Condition::Absent(bob.clone()))
    ///     .then(Step::Insert(alice, 70))
    ///     .then(Step::Insert(bob, 30))
    ///     .await?;
    /// println!("{}", if paid.matched() { "paid" } else { "alice had another sum, or bob some" });
    /// # Ok(())
    /// # }
    /// ```
    pub fn transact(&self) -> Transaction<K, V> {
        Transaction::new(self.0.clone())
    }

    /// Removes a key, if it is there.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives the key back.
    pub fn remove(&self, at: &K) -> WriteFuture<K> {
        self.0.write(at.clone(), search_key(at).map(|key| Command::Remove(vec![key])))
    }

    /// Removes many keys at once.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives them back.
    pub fn remove_many(&self, keys: impl IntoIterator<Item = K>) -> WriteFuture<Vec<K>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let bytes: Result<Vec<_>, _> = keys.iter().map(search_key).collect();
        self.0.write_many(keys, bytes.map(Command::Remove))
    }

    /// Sets the value of a key, or removes it (`None`), if its value is `expected` (`None`: if there is no such
    /// key). Values are the same if this program encodes them alike, whichever version wrote the entry.
    ///
    /// # Errors
    /// [`Error`](crate::Error) gives all back. That the value was another one is no error: see [`Exchange::matched`].
    pub fn compare_exchange(
        &self,
        at: K,
        expected: Option<V>,
        new: Option<V>,
    ) -> WriteFuture<(K, Option<V>, Option<V>), Exchange> {
        let command = || -> Result<_, EncodeError> {
            let value = |of: &Option<V>| of.as_ref().map(value).transpose();
            let key = key(&at)?;
            let step = match value(&new)? {
                Some(new) => Step::Set(key.clone(), new),
                None => Step::Remove(key.clone()),
            };
            Ok(Command::of(vec![Condition::Is(key, value(&expected)?)], vec![step]))
        };
        let command = command();
        let input = (at, expected, new);
        self.0.call(input, command, |version, exchanged, _| Ok(Exchange { version, exchanged }))
    }

    /// Removes all keys.
    ///
    /// # Errors
    /// [`Error`](crate::Error) says why not.
    pub fn clear(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::Clear))
    }
}

fn pair<K: Key, V: Value>(at: &K, to: &V) -> Result<(Blob, Blob), EncodeError> {
    Ok((key(at)?, value(to)?))
}
