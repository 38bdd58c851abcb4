//! Watches: streams of the changes to an eventual collection.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{Stream, StreamExt, future, stream};
use mosaik_driver::internal::{
    eventual::{Update, Watch},
    journal::Backlog,
};
use mosaik_proto::{collections::Blob, eventual};

use super::handle::entries;
use crate::Undecodable;

/// One change to what an eventual collection shows.
///
/// The *key* is the key of a map, the element of a set, or the index in a [`Vec`](super::Vec),
/// where insertions and removals shift later values. It is `()` for a cell and a counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<K, V> {
    /// An entry was inserted.
    Inserted {
        /// The key of the new entry.
        key: K,
        /// The inserted value.
        value: V,
    },
    /// An entry shows a different value, or its concurrent values have changed.
    ///
    /// `from` and `to` are equal if a conflict arose, changed or was resolved while the shown value
    /// stayed. Read the values with `conflicts`, such as [`Map::conflicts`](super::Map::conflicts).
    ///
    /// A watcher that resolves conflicts should write only if the values differ. Otherwise two
    /// members that resolve the same conflict create the next one, without end.
    Updated {
        /// The key of the updated entry.
        key: K,
        /// The previous value.
        from: V,
        /// The new value.
        to: V,
    },
    /// An entry was removed.
    Removed {
        /// The key of the removed entry.
        key: K,
        /// The value that the entry had.
        value: V,
    },
    /// The stored content was loaded, or there were too many changes to list. This is the whole
    /// content; it replaces everything seen before.
    Reset {
        /// All entries of the collection, in order.
        entries: Vec<(K, V)>,
    },
    /// An entry was written or removed, but does not decode as this program's type. It is reported as
    /// [by a Raft collection](crate::Change::Undecodable).
    Undecodable {
        /// The entry, with its key if that decodes.
        error: Undecodable,
    },
}

/// A stream of the changes to an eventual collection, in the order in which this replica applies
/// them. It ends when the node shuts down, and keeps the collection open while it exists.
///
/// Other members may see concurrent writes in another order, and values that were overwritten before
/// they arrived are skipped. A slow watcher never blocks writers. If it falls behind by more than its
/// [backlog](Self::with_backlog), it receives a [`Change::Reset`] instead of the changes that it missed.
///
/// # Cancel safety
/// Dropping a pending `next()` loses no change.
#[must_use = "streams do nothing unless polled"]
#[derive(derive_more::Debug)]
#[debug("Changes {{ .. }}")]
pub struct Changes<K, V> {
    stream: Pin<Box<dyn Stream<Item = Decoded<K, V>> + Send>>,
    backlog: Backlog,
}

pub(super) type Decoded<K, V> = Result<Change<K, V>, Undecodable>;

/// Decodes an entry from its index, key and value.
pub(super) type Decode<K, V> = fn(usize, &Blob, &Blob) -> Result<(K, V), Undecodable>;

impl<K: Send + 'static, V: Send + 'static> Changes<K, V> {
    /// Creates a stream that converts each update with `convert`.
    pub(super) fn new(
        watch: Watch,
        mut convert: impl FnMut(Update) -> Vec<Decoded<K, V>> + Send + 'static,
    ) -> Self {
        let (backlog, budget) = (watch.backlog(), watch.budget());
        let changes = updates(watch).flat_map(move |update| stream::iter(convert(update))).boxed();
        Self { stream: budget.limit(changes).boxed(), backlog }
    }

    /// Creates the stream of a collection whose entries are its keys and values.
    pub(super) fn of_entries(watch: Watch, decode: Decode<K, V>) -> Self {
        Self::new(watch, move |update| convert(update, decode))
    }

    /// Leaves out [`Change::Updated`], for a collection that has no values.
    pub(super) fn without_updates(self) -> Self {
        let is_update = |change: &Decoded<K, V>| matches!(change, Ok(Change::Updated { .. }));
        let stream = self.stream.filter(move |change| future::ready(!is_update(change))).boxed();
        Self { stream, backlog: self.backlog }
    }

    /// Lets this watcher fall behind by this many bytes of changes before it gets a [`Change::Reset`].
    /// The accounting and the default are those of [Raft collections](crate::Changes::with_backlog).
    pub fn with_backlog(self, bytes: usize) -> Self {
        self.backlog.set(bytes);
        self
    }

    /// Yields each [`Change::Undecodable`] as an error, and continues.
    pub fn with_errors(
        self,
    ) -> impl Stream<Item = Result<Change<K, V>, Undecodable>> + Send + Unpin {
        self.stream
    }
}

impl<K, V> Stream for Changes<K, V> {
    type Item = Change<K, V>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change<K, V>>> {
        let change = ready!(self.stream.as_mut().poll_next(cx));
        Poll::Ready(change.map(|it| it.unwrap_or_else(|error| Change::Undecodable { error })))
    }
}

pub(super) fn updates(watch: Watch) -> impl Stream<Item = Update> + Send {
    stream::unfold(watch, |mut watch| async move { Some((watch.next().await?, watch)) }).fuse()
}

fn convert<K, V>(update: Update, decode: Decode<K, V>) -> Vec<Decoded<K, V>> {
    match update {
        Update::Changes(changes) => {
            changes.iter().flat_map(|change| decode_change(change, decode)).collect()
        }
        Update::Reset(content) => {
            let mut all = Vec::new();
            let decoded = entries(content).enumerate().map(|(at, it)| decode(at, &it.0, &it.1));
            let entries =
                decoded.filter_map(|it| it.map_err(|why| all.push(Err(why))).ok()).collect();
            all.insert(0, Ok(Change::Reset { entries }));
            all
        }
    }
}

/// Decodes a change. An error comes first if it replaces a value that does not decode.
pub(super) fn decode_change<K, V>(
    change: &eventual::Change,
    decode: Decode<K, V>,
) -> impl Iterator<Item = Decoded<K, V>> + use<K, V> {
    let decode = |value: &Option<Blob>| Some(decode(change.index, &change.key, value.as_ref()?));
    let mut replaced = None;
    let change = match (decode(&change.before), decode(&change.after)) {
        (None, None) => None,
        (_, Some(Err(error))) | (Some(Err(error)), None) => Some(Err(error)),
        (Some(Ok((_, from))), Some(Ok((key, to)))) => Some(Ok(Change::Updated { key, from, to })),
        (before, Some(Ok((key, value)))) => {
            replaced = before.and_then(Result::err);
            Some(Ok(Change::Inserted { key, value }))
        }
        (Some(Ok((key, value))), None) => Some(Ok(Change::Removed { key, value })),
    };
    replaced.map(Err).into_iter().chain(change)
}
