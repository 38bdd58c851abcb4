//! The read and write operations that all eventual types share.

use std::{
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use mosaik_driver::{
    Network,
    groups::GroupKey,
    internal::eventual::{Failure, Options, Replica},
};
use mosaik_proto::{
    collections::Blob,
    eventual::{Content, Dot, IntoIter, Write},
    ids::StoreId,
};

use super::when::When;
use crate::{
    CollectionConfig, Error, Key, ReadError, Undecodable, Value,
    content::map::bounds,
    key::{EncodeError, decode_value},
    types::Types,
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
pub(super) struct Handle {
    pub(super) replica: Replica,
    pub(super) when: When,
}

impl Handle {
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
        Self { when: When(replica.observer()), replica }
    }

    /// Calls `f` with the content of the local replica.
    pub(super) fn read<R>(&self, f: impl FnOnce(&Content) -> R) -> R {
        self.replica.read(|view| f(&view.content))
    }

    /// Returns the encoded value that a key shows.
    pub(super) fn get(&self, key: &Blob) -> Option<Blob> {
        self.read(|content| content.get(key).cloned())
    }

    /// Returns the concurrent values of a key that decode, the shown one first.
    pub(super) fn conflicts<V: Value>(&self, key: &Blob) -> Vec<V> {
        let entries = self.read(|content| content.conflicts(key).to_vec());
        entries.iter().filter_map(|entry| decode_value(&entry.value)).collect()
    }

    /// Returns a snapshot of all encoded entries.
    pub(super) fn entries(&self) -> IntoIter {
        entries(self.read(Content::clone))
    }

    /// Returns the encoded entries of a range. A bound that cannot be encoded matches nothing.
    pub(super) fn range<K: Key>(&self, range: &impl RangeBounds<K>) -> IntoIter {
        match bounds(range) {
            Ok((from, to)) => self.read(Content::clone).into_range(from.as_ref(), to.as_ref()),
            Err(error) => {
                tracing::error!(%error, "cannot encode a range bound; returning an empty range");
                entries(Content::default())
            }
        }
    }

    /// Fails if the content is missing because this replica cannot serve it.
    fn available(&self) -> Result<(), ReadError> {
        let blocked = self.replica.read(|view| view.unavailable.clone());
        blocked.map_or(Ok(()), |blocked| Err(ReadError::Unavailable(blocked)))
    }

    /// Returns a decoded entry, or checks that the replica is available if there is none.
    pub(super) fn try_read<T>(
        &self,
        found: Option<Result<T, Undecodable>>,
    ) -> Result<Option<T>, ReadError> {
        match found {
            Some(decoded) => Ok(Some(decoded?)),
            None => self.available().map(|()| None),
        }
    }

    /// Yields `entries`, after an error if this replica is not available.
    pub(super) fn try_iter<T, I: Iterator<Item = Result<T, Undecodable>>>(
        &self,
        entries: I,
    ) -> impl Iterator<Item = Result<T, ReadError>> + use<T, I> {
        self.available().err().map(Err).into_iter().chain(entries.map(|entry| Ok(entry?)))
    }

    /// Queues a write immediately. If it fails, the error contains `input`.
    pub(super) fn write<T: Send + Sync + 'static>(
        &self,
        input: T,
        write: Result<Write, EncodeError>,
    ) -> WriteFuture<T> {
        match write {
            Ok(write) => {
                let pending = self.replica.write(write);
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

/// Encodes a key that is looked up. One that cannot be encoded is in no collection.
pub(super) fn lookup_key<K: Key, Q: ToOwned<Owned: Into<K>> + ?Sized>(key: &Q) -> Option<Blob> {
    let key: K = key.to_owned().into();
    key.encode_ordered().ok().map(Blob::from)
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
