//! Watching a collection: what changes in it, one change after the other.

use std::{
    collections::VecDeque,
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
    vec::Vec,
};

use futures_util::{
    Stream, StreamExt,
    future::{self, Either, select},
    stream,
};
use mosaik_driver::groups::Index;

use crate::{
    Undecodable, Version,
    content::{Content, Held},
    handle::Handle,
    undecodable::skip,
};

/// One change of a collection.
///
/// The *key* of a change is the key of a map, the element of a set, or the place in a [`Vec`](crate::Vec), where an
/// insertion and a removal move what is behind; it is `()` where a collection has one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<K, V> {
    /// A key is new.
    Inserted {
        /// The key.
        key: K,
        /// Its value.
        value: V,
        /// The version with it.
        version: Version,
    },
    /// A key has another value.
    Updated {
        /// The key.
        key: K,
        /// Its value before.
        from: V,
        /// Its value now.
        to: V,
        /// The version with the new value.
        version: Version,
    },
    /// A key is gone.
    Removed {
        /// The key.
        key: K,
        /// Its last value.
        value: V,
        /// The version without it.
        version: Version,
    },
    /// A key is gone because its time was over, or because the member that it was bound to left.
    Expired {
        /// The key.
        key: K,
        /// Its last value.
        value: V,
        /// The version without it.
        version: Version,
    },
    /// The watcher missed changes, or the collection was restored from a backup or a copy. This is the
    /// whole content; it replaces everything seen before.
    Reset {
        /// All keys with their values, in order.
        entries: Vec<(K, V)>,
        /// The version that has this content.
        version: Version,
    },
}

impl<K, V> Change<K, V> {
    /// The version since which this is so. A watch goes on behind it with `changes_since`.
    #[must_use]
    pub const fn version(&self) -> Version {
        match self {
            Self::Inserted { version, .. }
            | Self::Updated { version, .. }
            | Self::Removed { version, .. }
            | Self::Expired { version, .. }
            | Self::Reset { version, .. } => *version,
        }
    }
}

/// The changes of a collection as they come into force here: a stream that ends with the node.
///
/// Slow readers hold no writer up: who does not read for long gets a [`Change::Reset`] instead of what was missed.
/// The collection stays open on this node while the stream is held.
///
/// Entries that do not decode are logged and skipped; [`with_errors`](Self::with_errors) reports them.
#[must_use = "changes come to who reads them"]
pub struct Changes<K, V> {
    versions: Versions<K, V>,
    /// The changes of one version that were not read yet.
    begun: Batch<K, V>,
}

/// The changes of one version after the other.
type Versions<K, V> = Pin<Box<dyn Stream<Item = Batch<K, V>> + Send>>;

/// The changes of one version.
type Batch<K, V> = VecDeque<Result<Change<K, V>, Undecodable>>;

impl<K: Send + 'static, V: Send + 'static> Changes<K, V> {
    /// The changes of each version together: one write may change several keys.
    ///
    /// Programs that keep the version of the last change, to go on with `changes_since` after a restart, should read
    /// so: of a version that was read in part the rest does not come again.
    pub fn by_version(self) -> impl Stream<Item = Vec<Change<K, V>>> + Send + Unpin {
        let batches = self.by_version_with_errors();
        let decoded = batches.map(|batch| batch.into_iter().filter_map(skip).collect::<Vec<_>>());
        decoded.filter(|changes| future::ready(!changes.is_empty()))
    }

    /// Yields an error for each entry that does not decode, and continues.
    ///
    /// A [`Change::Reset`] has the entries that decode, and is followed by an error for each of the others.
    /// A write that replaces an undecodable value is an error followed by [`Change::Inserted`].
    pub fn with_errors(
        self,
    ) -> impl Stream<Item = Result<Change<K, V>, Undecodable>> + Send + Unpin {
        stream::iter([self.begun]).chain(self.versions).flat_map(stream::iter)
    }

    /// Combines [`by_version`](Self::by_version) and [`with_errors`](Self::with_errors).
    pub fn by_version_with_errors(
        self,
    ) -> impl Stream<Item = Vec<Result<Change<K, V>, Undecodable>>> + Send + Unpin {
        let begun = Some(self.begun).filter(|begun| !begun.is_empty());
        stream::iter(begun).chain(self.versions).map(Vec::from)
    }
}

impl<K, V> Unpin for Changes<K, V> {}

impl<K, V> Stream for Changes<K, V> {
    type Item = Change<K, V>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change<K, V>>> {
        loop {
            while let Some(change) = self.begun.pop_front() {
                if let Some(change) = skip(change) {
                    return Poll::Ready(Some(change));
                }
            }
            match ready!(self.versions.as_mut().poll_next(cx)) {
                Some(changes) => self.begun = changes,
                None => return Poll::Ready(None),
            }
        }
    }
}

impl<K, V> fmt::Debug for Changes<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}

/// One that watches.
struct Watcher<C: Content> {
    collection: Handle<C>,
    /// The last version whose changes were taken.
    seen: Index,
    /// The copy that it was seen in: after a history was left for another, places mean something else.
    copy: u64,
    /// True while `seen` is a version from the caller, which may predate a rollback of the storage.
    resumed: bool,
    next: VecDeque<(Index, Held<C>)>,
}

/// The result of a watcher's look at the collection.
enum Found<I> {
    /// Changes, or none yet.
    Changes,
    /// The version that was seen last is not here, or not yet.
    Ahead,
    /// Some changes are gone; this is the version that is here, with its content.
    Reset(Version, I),
}

/// The changes behind a version; without one, behind the present one.
pub(crate) fn watch<C: Content>(
    collection: Handle<C>,
    since: Option<Version>,
) -> Changes<C::Key, C::Value> {
    let (copy, present) = collection.read_at(|replica, at| (replica.copy(), at));
    let seen = since.map_or(present, |version| version.0);
    let watcher =
        Watcher { collection, seen, copy, resumed: since.is_some(), next: VecDeque::new() };
    let versions = stream::unfold(watcher, |mut watcher| async move {
        let changes = watcher.next().await?;
        Some((changes, watcher))
    });
    Changes { versions: versions.boxed(), begun: VecDeque::new() }
}

impl<C: Content> Watcher<C> {
    /// The changes of the next version that has any.
    async fn next(&mut self) -> Option<Batch<C::Key, C::Value>> {
        let mut certain = false;
        loop {
            while let Some((at, held)) = self.next.pop_front() {
                let mut changes = VecDeque::new();
                decode::<C>(Version(at), &held, &mut changes);
                while let Some((_, held)) = self.next.pop_front_if(|(next, _)| *next == at) {
                    decode::<C>(Version(at), &held, &mut changes);
                }
                if !changes.is_empty() {
                    return Some(changes);
                }
            }
            // Listen first, and look then: no change falls in between.
            let changed = self.collection.group_when().committed().changed();
            match self.look(std::mem::take(&mut certain)) {
                Found::Reset(version, entries) => return Some(reset::<C>(version, entries)),
                Found::Changes if !self.next.is_empty() => continue,
                Found::Changes => {
                    let closed = self.collection.group_when().closed();
                    if let Either::Right(_) = select(changed, closed).await {
                        return None;
                    }
                }
                // This node is behind, or the version is none of this history: that is certain when all
                // that is in force is here.
                Found::Ahead => {
                    let (online, closed) = (
                        self.collection.group_when().online(),
                        self.collection.group_when().closed(),
                    );
                    if let Either::Right(_) = select(online, closed).await {
                        return None;
                    }
                    certain = self.collection.catch_up().await;
                }
            }
        }
    }

    fn look(&mut self, certain: bool) -> Found<impl Iterator<Item = (C::At, C::Raw)> + use<C>> {
        let Self { collection, seen, copy, resumed, next } = self;
        let admin = collection.admin();
        collection.read_at(|replica, at| {
            let same = *copy == replica.copy();
            // A replica that starts over is empty at first; the reset waits until it has caught up.
            if (!same || at < *seen) && !certain {
                return Found::Ahead;
            }
            let (restored, copied) = admin.restore_marks();
            let ambiguous = std::mem::take(resumed) && copied.is_some_and(|last| *seen > last);
            let continuous = same && !ambiguous && (restored..=at).contains(seen);
            let behind = if continuous { replica.since(*seen, at) } else { None };
            (*seen, *copy) = (at, replica.copy());
            if let Some(changes) = behind {
                next.extend(changes);
                return Found::Changes;
            }
            Found::Reset(Version(at), replica.content().entries())
        })
    }
}

fn reset<C: Content>(
    version: Version,
    encoded: impl Iterator<Item = (C::At, C::Raw)>,
) -> Batch<C::Key, C::Value> {
    let (mut entries, mut batch) = (Vec::new(), VecDeque::new());
    for (at, raw) in encoded {
        match C::decode(&at, &raw) {
            Ok(entry) => entries.push(entry),
            Err(error) => batch.push_back(Err(error)),
        }
    }
    batch.push_front(Ok(Change::Reset { entries, version }));
    batch
}

fn decode<C: Content>(version: Version, held: &Held<C>, batch: &mut Batch<C::Key, C::Value>) {
    let decode = |raw: &Option<C::Raw>| Some(C::decode(&held.at, raw.as_ref()?));
    let change = match (decode(&held.before), decode(&held.after)) {
        (None, None) => return,
        (_, Some(Err(error))) | (Some(Err(error)), None) => Err(error),
        (Some(Ok((_, from))), Some(Ok((key, to)))) => {
            Ok(Change::Updated { key, from, to, version })
        }
        (before, Some(Ok((key, value)))) => {
            batch.extend(before.and_then(Result::err).map(Err));
            Ok(Change::Inserted { key, value, version })
        }
        (Some(Ok((key, value))), None) if held.ended => Ok(Change::Expired { key, value, version }),
        (Some(Ok((key, value))), None) => Ok(Change::Removed { key, value, version }),
    };
    batch.push_back(change);
}
