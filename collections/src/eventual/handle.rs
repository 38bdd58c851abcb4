//! The read and write operations that all eventual types share.

use std::{
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use mosaik_driver::{
    Network,
    groups::{Blocked, GroupKey},
    internal::eventual::{Failure, Options, PendingWrite, Replica, View},
};
use mosaik_proto::{
    collections::Blob,
    eventual::{Content, Dot, Write},
    ids::StoreId,
    internal::IntoIter,
};

use super::{keys::Follower, when::When};
use crate::{
    CollectionConfig, Error, Key, OpenError, ReadError, SyncError, Value,
    content::map::Snapshot,
    key::{EncodeError, bounds_or_none, is_plain, search_key},
    key_index::KeyIndex,
    key_order::{Keys, Order},
    loading::Opening,
    prefix::Bounds,
    types::Types,
    undecodable::Entry,
};

/// A pending write. Resolves with its [`Dot`] once local reads see it and, on a node with a data
/// directory, once it is synced to disk. It does not wait for any peer;
/// [`When::replicated`] does.
///
/// Writes are queued when the method is called and are applied in call order. Await each one,
/// add it to a [`WriteBatch`](crate::WriteBatch), or make it with [`best_effort`](crate::best_effort).
/// Otherwise its failure [fails later writes](mosaik_driver::groups::Group#write-order).
///
/// # Errors
/// A write never fails for lack of peers. The error contains the input.
///
/// | error | cause |
/// |---|---|
/// | [`Error::Encoding`], [`Error::TooLarge`] | The input is invalid |
/// | [`Error::Full`] | The collection has reached [its size limit](CollectionConfig::with_max_bytes) |
/// | [`Error::Unavailable`] | The types are incompatible with the data, or the storage cannot be used |
/// | [`Error::Refused`] | An earlier write failed, too many are queued, the disk has no room for more data, or the node has too many collections |
/// | [`Error::Unknown`] | The write is visible and may reach peers, but the disk has failed to confirm it |
/// | [`Error::NetworkDown`] | The node has shut down |
///
/// While the disk fails, writes end as [`Error::Unknown`] after 5 s, or after 60 s if it hangs.
/// They are stored when it works again. Beyond 64 MiB of them, and while the node retries to open
/// its storage, writes fail with [`Error::Unavailable`].
///
/// # Cancel safety
/// Dropping the future does not cancel the write.
pub type WriteFuture<T> = crate::WriteFuture<T, Dot>;

/// A handle to this node's replica of a collection. All handles on a node share one replica.
#[derive(Clone)]
pub(super) struct Handle<K = ()> {
    pub(super) replica: Replica,
    pub(super) when: When,
    /// `None` for a [plain](is_plain) key type.
    keys: Option<Arc<Follower<K>>>,
}

impl<K: Key> Handle<K> {
    pub(super) fn open(
        network: &Network,
        id: StoreId,
        config: CollectionConfig,
        types: Types,
        is_writer: bool,
    ) -> Self {
        let CollectionConfig { checks, validators, zone, name, renames, max_bytes, .. } = config;
        let (key, types) = (GroupKey::from_secret(id), Arc::new(types.renamed(&renames)));
        let options = Options { key, types, name, checks, validators, zone, max_bytes, is_writer };
        let replica = network.eventual().open(options);
        let keys = (!is_plain::<K>()).then(|| Arc::new(Follower::new()));
        Self { when: When(replica.observer()), replica, keys }
    }

    /// COL-54: fails unless the content is known. From then on it stays known.
    #[inline]
    fn loaded(&self) -> Result<(), ReadError> {
        if self.replica.is_readable() {
            return Ok(());
        }
        self.available().and(Err(ReadError::Unavailable(Blocked::Loading)))
    }

    /// Returns true if the replica has no storage, and has not loaded.
    pub(super) fn is_blank(&self) -> bool {
        !self.replica.is_readable() && !self.replica.is_durable()
    }

    pub(super) fn opened(&self) -> Opening<()> {
        let observer = self.replica.observer();
        Box::pin(async move {
            let ended = |view: &View| view.is_online() || view.unavailable.is_some() || view.closed;
            observer.clone().until(ended).await;
            observer.read(|view| match &view.unavailable {
                Some(why) => Err(OpenError::NotLoaded(why.clone())),
                None => view.status.loaded.ok_or(OpenError::Unavailable(SyncError::Closed)),
            })
        })
    }

    /// Calls `f` with the content of the local replica.
    pub(super) fn view<R>(&self, f: impl FnOnce(&Content) -> R) -> Result<R, ReadError> {
        self.loaded()?;
        Ok(self.replica.read(|view| f(&view.content)))
    }

    /// Returns the value that a key shows.
    pub(super) fn get<V: Value>(&self, key: &Blob) -> Result<Option<V>, ReadError> {
        let value = self.view(|content| content.get(key).cloned())?;
        Ok(value.map(|value| Entry::keyed(key, &value).value()).transpose()?)
    }

    pub(super) fn contains(&self, key: &Blob) -> Result<bool, ReadError> {
        self.view(|content| content.get(key).is_some())
    }

    /// Returns the concurrent values of a key, the shown one first.
    pub(super) fn conflicts<V: Value>(&self, key: &Blob) -> Result<Vec<V>, ReadError> {
        let entries = self.view(|content| content.conflicts(key).to_vec())?;
        entries.iter().map(|entry| Ok(Entry::keyed(key, &entry.value).value()?)).collect()
    }

    /// Returns a snapshot of all encoded entries.
    pub(super) fn entries(&self) -> Result<IntoIter, ReadError> {
        self.view(Content::clone).map(entries)
    }

    /// Returns the number of distinct keys.
    pub(super) fn len(&self) -> Result<usize, ReadError> {
        let len = self.view(Content::len)?;
        Ok(len.saturating_sub(self.index(KeyIndex::hidden_len).unwrap_or(0)))
    }

    /// Returns the encoded entries of a range in this order, or else in the stored one.
    pub(super) fn range(
        &self,
        range: &impl RangeBounds<K>,
        order: Option<Order<K>>,
    ) -> Result<Snapshot, ReadError> {
        self.scan(|index| index.sorted(range, order), || bounds_or_none(range))
    }

    /// Returns the entries within the bounds, in the order of JSON access (JSON-68).
    pub(super) fn list(&self, bounds: &Bounds) -> Result<Snapshot, ReadError> {
        self.available()?;
        self.scan(|index| index.listed(bounds), || bounds.clone())
    }

    /// Returns the entries of the keys that the index has `sorted`, or else those within the `stored` bounds.
    pub(super) fn scan(
        &self,
        sorted: impl FnOnce(&KeyIndex<K, ()>) -> Option<Keys>,
        stored: impl FnOnce() -> Bounds,
    ) -> Result<Snapshot, ReadError> {
        self.loaded()?;
        let (sorted, is_shown) = self.index(|it| (sorted(it), it.is_shown())).unzip();
        let is_shown = move |entry: &_| is_shown.as_ref().is_none_or(|is_shown| is_shown(entry));
        let content = self.view(Content::clone)?;
        let Some(keys) = sorted.flatten() else {
            let (from, to) = stored();
            return Ok(Box::new(content.into_range(from.as_ref(), to.as_ref()).filter(is_shown)));
        };
        let entries =
            keys.filter_map(move |key| content.get(&key).cloned().map(|value| (key, value)));
        Ok(Box::new(entries.filter(is_shown)))
    }

    /// Calls `read` with the stored spelling of a key. One that cannot be encoded is in no collection.
    pub(super) fn look_up<Q: ToOwned<Owned: Into<K>> + ?Sized, R: Default>(
        &self,
        key: &Q,
        read: impl FnOnce(&Self, &Blob) -> Result<R, ReadError>,
    ) -> Result<R, ReadError> {
        self.loaded()?;
        let key: K = key.to_owned().into();
        search_key(&key).map_or_else(|_| Ok(R::default()), |key| read(self, &self.stored_key(key)))
    }

    /// Returns the spelling with which the entry of an encoded key is stored.
    pub(super) fn stored_key(&self, mut key: Blob) -> Blob {
        self.index(|index| index.respell(&mut key));
        key
    }

    fn index<R>(&self, read: impl FnOnce(&KeyIndex<K, ()>) -> R) -> Option<R> {
        Some(self.keys.as_ref()?.read(&self.replica, read))
    }

    /// Gives the keys of a write their stored spellings.
    fn prepare(&self, write: &mut Write) -> Result<(), EncodeError> {
        let prepare = |index: &KeyIndex<K, ()>| {
            if let Write::Remove(key) = write {
                *write = Write::RemoveMany(vec![key.clone()]);
            }
            match write {
                Write::Insert(key, _) => index.respell_new(key)?,
                Write::Extend(all) => {
                    all.iter_mut().try_for_each(|(key, _)| index.respell_new(key))?
                }
                Write::RemoveMany(keys) => index.respell_all(keys),
                _ => {}
            }
            Ok(())
        };
        self.index(prepare).unwrap_or(Ok(()))
    }

    fn submit(&self, mut write: Write) -> Result<PendingWrite, EncodeError> {
        let is_held = self.keys.is_some() && self.replica.must_hold();
        self.prepare(&mut write)?;
        if !is_held {
            return Ok(self.replica.write(write));
        }
        let this = self.clone();
        // The keys have passed once, so only their spellings can change.
        Ok(self.replica.write_held(write, move |write| drop(this.prepare(write))))
    }

    /// Fails if the content is missing because this replica cannot serve it, or is not loaded.
    pub(super) fn available(&self) -> Result<(), ReadError> {
        let loading = |view: &View| (!view.status.loaded).then_some(Blocked::Loading);
        let blocked = self.replica.read(|view| view.unavailable.clone().or_else(|| loading(view)));
        blocked.map_or(Ok(()), |blocked| Err(ReadError::Unavailable(blocked)))
    }

    /// Queues a write immediately. If it fails, the error contains `input`.
    pub(super) fn write<T: Send + Sync + 'static>(
        &self,
        input: T,
        write: Result<Write, EncodeError>,
    ) -> WriteFuture<T> {
        match write.and_then(|write| self.submit(write)) {
            Ok(pending) => {
                Box::pin(async move { pending.await.map_err(|failure| error(failure, input)) })
            }
            Err(why) => {
                let mut unsent = self.replica.unsent_write();
                let budget = Arc::clone(self.replica.budget());
                Box::pin(async move {
                    unsent.report();
                    budget.proceed().await;
                    Err(Error::Encoding(input, why))
                })
            }
        }
    }
}

/// Iterates over all encoded entries.
pub(super) fn entries(content: Content) -> IntoIter {
    content.into_range(Bound::Unbounded, Bound::Unbounded)
}

fn error<T>(failure: Failure, input: T) -> Error<T> {
    match failure {
        Failure::TooLarge(bytes) => Error::TooLarge(input, bytes),
        Failure::Full(why) => Error::Full(input, why),
        Failure::OutOfRange => Error::OutOfRange(input),
        Failure::NotFound => Error::NotFound(input),
        Failure::Refused(why) => Error::Refused(input, why),
        Failure::Unavailable(why) => Error::Unavailable(input, why),
        Failure::Unknown => Error::Unknown(input),
        Failure::Closed => Error::NetworkDown,
    }
}
