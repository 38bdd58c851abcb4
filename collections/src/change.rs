//! Watches: streams of the changes to a collection.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    vec::Vec,
};

use futures_util::{
    FutureExt, Stream, StreamExt,
    future::{self, Either, OptionFuture, select},
    stream,
};
use mosaik_driver::{
    groups::{Blocked, Index},
    internal::{
        Budget, LocalMember,
        journal::{Backlog, Progress, SharedJournal},
    },
};
use mosaik_proto::{collections::Table, internal::journal::Bookmark};

use crate::{
    KeySelection, ReadError, Undecodable, Version, When,
    content::{Content, RawChange, RawEntries},
    handle::Handle,
    subscriptions::{Subscriber, Subscriptions},
};

/// The bytes of changes after which a [`Step`] ends, because each watcher decodes its own copy.
const STEP_BYTES: usize = 64 * 1024;

/// One change to a collection.
///
/// The *key* is the key of a map or queue, the element of a set, or the index in a
/// [`Vec`](crate::Vec), where insertions and removals shift later values. It is `()` for
/// collections that hold one value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<K, V> {
    /// An entry was inserted.
    Inserted {
        /// The key of the new entry.
        key: K,
        /// The inserted value.
        value: V,
        /// The version of the insertion.
        version: Version,
    },
    /// The value of an entry was replaced.
    Updated {
        /// The key of the updated entry.
        key: K,
        /// The previous value.
        from: V,
        /// The new value.
        to: V,
        /// The version of the update.
        version: Version,
    },
    /// An entry was removed.
    Removed {
        /// The key of the removed entry.
        key: K,
        /// The value that the entry had.
        value: V,
        /// The version of the removal.
        version: Version,
    },
    /// An entry expired: its TTL elapsed, or it was ephemeral and its owner left.
    Expired {
        /// The key of the expired entry.
        key: K,
        /// The value that the entry had.
        value: V,
        /// The version of the expiry.
        version: Version,
    },
    /// The watcher missed changes, or writes were discarded by a restore, `recover` or `yield_to`. This
    /// is the whole content; it replaces everything seen before.
    ///
    /// On a node with a memory limit, it can follow the first changes of a large version, and can have
    /// that same version. [`Changes::by_version`] never yields such a part.
    Reset {
        /// All entries of the collection, in order.
        entries: Vec<(K, V)>,
        /// The version of this content.
        version: Version,
    },
    /// An entry was written or removed, but does not decode as this program's type.
    ///
    /// A [`Reset`](Self::Reset) has the entries that decode, and is followed by this for each of the
    /// others. A write that replaces an undecodable value is this followed by [`Inserted`](Self::Inserted).
    Undecodable {
        /// The entry, with its key if that decodes.
        error: Undecodable,
        /// The version of the change.
        version: Version,
    },
}

impl<K, V> Change<K, V> {
    /// Returns the version of this change. Pass it to `changes_since` to resume a watch.
    #[must_use]
    pub const fn version(&self) -> Version {
        match self {
            Self::Inserted { version, .. }
            | Self::Updated { version, .. }
            | Self::Removed { version, .. }
            | Self::Expired { version, .. }
            | Self::Reset { version, .. }
            | Self::Undecodable { version, .. } => *version,
        }
    }

    fn into_result(self) -> Result<Self, Undecodable> {
        match self {
            Self::Undecodable { error, .. } => Err(error),
            change => Ok(change),
        }
    }
}

/// A stream of the changes to a collection, in the order in which this replica applies them. It
/// ends when the node shuts down, and keeps the collection open while it exists. If the collection is
/// deleted, it ends after an empty [`Change::Reset`], and [`error`](Self::error) says so.
///
/// A slow watcher never blocks writers. If it falls behind by more than its
/// [backlog](Self::with_backlog), it receives a [`Change::Reset`] instead of the changes that it missed.
///
/// # Cancel safety
/// Dropping a pending `next()` loses no change.
#[must_use = "streams do nothing unless polled"]
#[derive(derive_more::Debug)]
#[debug("Changes {{ .. }}")]
pub struct Changes<K, V> {
    parts: Pin<Box<dyn Stream<Item = Part<K, V>> + Send>>,
    /// The unread changes of the current part.
    unread: Part<K, V>,
    backlog: Backlog,
    when: When,
    budget: Budget,
}

/// As much of a version as is decoded at once.
struct Part<K, V> {
    changes: Batch<K, V>,
    /// True if more of the version follows, or else a reset.
    is_partial: bool,
}

/// Changes of one version.
type Batch<K, V> = VecDeque<Change<K, V>>;

impl<K: Send + 'static, V: Send + 'static> Changes<K, V> {
    /// Lets this watcher fall behind by this many bytes of changes before it gets a [`Change::Reset`].
    ///
    /// An update counts its old and its new value, and at most one change per 256 bytes is kept. The
    /// memory is used only while a watcher is behind, and the watchers of a collection share it. A node
    /// that is close to its memory limit resets watchers earlier.
    ///
    /// The default is 4 MiB. It is 64 MiB while the watcher waits for a change, so that one large write
    /// causes no reset, and after a reset until the watcher is up to date.
    ///
    /// ```
    /// # fn watch(prices: mosaik_collections::Map<u32, String>) {
    /// let changes = prices.changes().with_backlog(256 * 1024 * 1024);
    /// # }
    /// ```
    pub fn with_backlog(self, bytes: usize) -> Self {
        self.backlog.set(bytes);
        self
    }

    /// Yields the changes of each version as one batch, because a write may change several keys.
    ///
    /// Use this if you store a version to resume from: `changes_since` does not repeat the rest of
    /// a version that was only partly read.
    pub fn by_version(self) -> impl Stream<Item = Vec<Change<K, V>>> + Send + Unpin {
        let mut version = Vec::new();
        let versions = stream::iter([self.unread]).chain(self.parts).filter_map(move |part| {
            // A reset replaces a version that it interrupts.
            if version.is_empty() || matches!(part.changes.front(), Some(Change::Reset { .. })) {
                version = part.changes.into();
            } else {
                version.extend(part.changes);
            }
            let is_complete = !part.is_partial && !version.is_empty();
            future::ready(is_complete.then(|| std::mem::take(&mut version)))
        });
        self.budget.limit(versions)
    }

    /// Returns [`Blocked::Deleted`] as an error if the collection was deleted, which ends the stream.
    /// [`When::deleted`] waits for the same.
    #[must_use]
    pub fn error(&self) -> Option<ReadError> {
        self.when.is_deleted().then_some(ReadError::Unavailable(Blocked::Deleted))
    }

    /// Yields each [`Change::Undecodable`] as an error, and continues.
    pub fn with_errors(
        self,
    ) -> impl Stream<Item = Result<Change<K, V>, Undecodable>> + Send + Unpin {
        self.map(Change::into_result)
    }

    /// Combines [`by_version`](Self::by_version) and [`with_errors`](Self::with_errors).
    pub fn by_version_with_errors(
        self,
    ) -> impl Stream<Item = Vec<Result<Change<K, V>, Undecodable>>> + Send + Unpin {
        self.by_version().map(|changes| changes.into_iter().map(Change::into_result).collect())
    }
}

impl<K, V> Unpin for Changes<K, V> {}

impl<K, V> Stream for Changes<K, V> {
    type Item = Change<K, V>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change<K, V>>> {
        ready!(self.budget.poll(cx));
        loop {
            if let Some(change) = self.unread.changes.pop_front() {
                return Poll::Ready(Some(change));
            }
            let next = self.parts.as_mut().poll_next(cx);
            match ready!(self.budget.track(next)) {
                Some(part) => self.unread = part,
                None => {
                    self.budget.on_drained();
                    return Poll::Ready(None);
                }
            }
        }
    }
}

/// Decodes an entry.
pub(crate) type Decode<At, Raw, K, V> = fn(&At, &Raw) -> Result<(K, V), Undecodable>;

/// The [`Handle`] of any collection whose encoded entries are those of `C`.
pub(crate) trait Source<C: Content>: Send + Sync {
    fn when(&self) -> &When;
    fn member(&self) -> &Arc<LocalMember>;
    /// Calls `read` once, with the local replica and the index of its last applied command.
    fn read_replica(&self, read: &mut dyn FnMut(&ReplicaView<'_, C>, Index));
}

/// The parts of a replica that do not depend on the types of its keys and values.
pub(crate) struct ReplicaView<'a, C: Content> {
    pub(crate) table: Option<&'a Table>,
    generation: u64,
    journal: &'a SharedJournal<RawChange<C>>,
    subscriptions: &'a Subscriptions<RawChange<C>>,
    selected: &'a dyn Fn(&KeySelection) -> RawEntries<C>,
}

impl<C: Content> dyn Source<C> + '_ {
    pub(crate) fn read_with<R>(&self, read: impl FnOnce(&ReplicaView<'_, C>, Index) -> R) -> R {
        let mut read = Some(read);
        let mut result = None;
        self.read_replica(&mut |replica, at| result = read.take().map(|read| read(replica, at)));
        result.expect("a source reads once")
    }
}

impl<C: Content, T: Content<At = C::At, Raw = C::Raw>> Source<C> for Handle<T> {
    fn when(&self) -> &When {
        self.when()
    }

    fn member(&self) -> &Arc<LocalMember> {
        self.member()
    }

    fn read_replica(&self, read: &mut dyn FnMut(&ReplicaView<'_, C>, Index)) {
        self.read_at(|replica, at| {
            let view = ReplicaView {
                table: replica.content().table(),
                generation: replica.generation(),
                journal: replica.journal(),
                subscriptions: replica.subscriptions(),
                selected: &|selection| replica.content().selected(selection),
            };
            read(&view, at);
        });
    }
}

/// The state of one watch.
pub(crate) struct Watcher<C: Content> {
    collection: Box<dyn Source<C>>,
    /// How far the changes were fetched from the journal.
    bookmark: Bookmark,
    /// The version of the last step.
    reported: Index,
    /// The replica generation that the bookmark refers to. Indexes of different generations are not
    /// comparable.
    generation: u64,
    /// True while the bookmark is a version from the caller, which may predate a rollback of the storage.
    resumed: bool,
    next: VecDeque<(Index, RawChange<C>)>,
    backlog: Backlog,
    /// Without one, the watcher has all keys, and reads the replica after each write to it.
    subscriber: Option<Subscriber<RawChange<C>>>,
}

/// What a watcher has found, still encoded.
pub(crate) enum Step<C: Content> {
    /// The changes of one version. A subscriber also reports its progress, as a version without any.
    Changes(Version, Vec<RawChange<C>>),
    /// The first changes of a large version. More of them follow, or else a reset.
    Partial(Version, Vec<RawChange<C>>),
    /// The content of this version, because changes were missed.
    Reset(Version, RawEntries<C>),
}

/// The result of checking the replica for new changes.
enum Found<C: Content> {
    /// Any new changes were appended to the watcher's queue.
    Changes,
    /// The watcher's version is ahead of the local replica, or the replica was replaced.
    Ahead,
    /// The journal no longer has all changes. Contains the current version and content.
    Reset(Version, RawEntries<C>),
}

/// Starts a watch after `since`, or after the current version if that is `None`.
pub(crate) fn watch<C: Content>(
    collection: Handle<C>,
    since: Option<Version>,
) -> Changes<C::Key, C::Value> {
    let when = collection.when().clone();
    let budget = collection.member().budget().for_handle().with_backlog();
    let watcher = Watcher::<C>::new(Box::new(collection), since, None);
    let backlog = watcher.backlog.clone();
    let parts = watcher.into_steps().map(|step| {
        let is_partial = matches!(step, Step::Partial(..));
        let changes = match step {
            Step::Changes(version, changes) | Step::Partial(version, changes) => {
                changes.iter().flat_map(|change| decode(version, change, C::decode)).collect()
            }
            Step::Reset(version, entries) => reset::<C>(version, entries),
        };
        Part { changes, is_partial }
    });
    let unread = Part { changes: VecDeque::new(), is_partial: false };
    Changes { parts: parts.boxed(), unread, backlog, when, budget }
}

impl<C: Content> Watcher<C> {
    /// Creates a watcher that starts after `since`, or after the current version if that is `None`.
    pub(crate) fn new(
        collection: Box<dyn Source<C>>,
        since: Option<Version>,
        subscriber: Option<Subscriber<RawChange<C>>>,
    ) -> Self {
        let backlog = Backlog::default();
        let (generation, seen) = collection.read_with(|replica, present| {
            let seen = since.map_or(present, |version| version.0);
            replica.journal.claim(&backlog, seen, Progress::Reading);
            (replica.generation, seen)
        });
        Self {
            collection,
            bookmark: Bookmark::after(seen),
            reported: seen,
            generation,
            resumed: since.is_some(),
            next: VecDeque::new(),
            backlog,
            subscriber,
        }
    }

    /// Returns all steps. Those of a collection that is deleted end with an empty reset.
    pub(crate) fn into_steps(self) -> impl Stream<Item = Step<C>> + Send {
        let steps = stream::unfold(Some(self), |watcher| async move {
            let mut watcher = watcher?;
            if let Some(step) = watcher.next().await {
                let (Step::Changes(version, _)
                | Step::Partial(version, _)
                | Step::Reset(version, _)) = &step;
                watcher.reported = version.0;
                return Some((step, Some(watcher)));
            }
            let last = watcher.bookmark.seen.max(watcher.reported);
            let empty = Step::Reset(Version(last), Box::new(std::iter::empty()));
            watcher.collection.when().is_deleted().then_some((empty, None))
        });
        steps.fuse()
    }

    /// Waits for the next step. Returns `None` if the node has stopped or the collection was deleted.
    async fn next(&mut self) -> Option<Step<C>> {
        let mut caught_up = false;
        let mut was_woken = false;
        let when = self.collection.when();
        if !when.group().confirm_loaded() {
            // COL-54: the program may read as soon as it sees a change.
            select(when.group().loaded(), when.group().closed()).await;
        }
        loop {
            if let Some(&(at, _)) = self.next.front() {
                return Some(self.take_step(at));
            }
            // Subscribe before reading, so that no change is missed in between.
            let written = self.subscriber.is_none().then(|| self.collection.when().changed());
            match self.check(std::mem::take(&mut caught_up)) {
                _ if self.collection.when().is_deleted() => return None,
                Found::Reset(version, entries) => return Some(Step::Reset(version, entries)),
                Found::Changes if !self.next.is_empty() => continue,
                Found::Changes if was_woken && self.reported < self.bookmark.seen => {
                    return Some(Step::Changes(Version(self.bookmark.seen), Vec::new()));
                }
                Found::Changes => {
                    let changed = match &mut self.subscriber {
                        Some(subscriber) => {
                            was_woken = true;
                            Either::Left(
                                subscriber
                                    .woken(|| self.collection.member().applied() != self.reported),
                            )
                        }
                        None => Either::Right(OptionFuture::from(written).map(drop)),
                    };
                    let closed = self.collection.when().group().closed();
                    if let Either::Right(_) = select(changed, closed).await {
                        return None;
                    }
                }
                // Either this replica is behind, or the version belongs to a discarded log.
                // Catching up with the leader tells which.
                Found::Ahead => {
                    let group = self.collection.when().group();
                    if let Either::Right(_) = select(group.online(), group.closed()).await {
                        return None;
                    }
                    caught_up = self.collection.member().admin().sync().await.is_ok();
                }
            }
        }
    }

    /// Takes the first fetched changes, which have the index `at`.
    fn take_step(&mut self, at: Index) -> Step<C> {
        let mut bytes = 0;
        let taken = self.next.iter().take_while(|(next, change)| {
            let fits = *next == at && bytes < STEP_BYTES;
            let values = change.before.iter().chain(&change.after).map(C::size);
            bytes += C::key_bytes(&change.at).len() + values.sum::<usize>();
            fits
        });
        let count = taken.count();
        let changes = self.next.drain(..count).map(|(_, change)| change).collect();
        let is_partial =
            self.next.front().map_or(self.bookmark.partial > 0, |(next, _)| *next == at);
        let step = if is_partial { Step::Partial } else { Step::Changes };
        step(Version(at), changes)
    }

    fn check(&mut self, caught_up: bool) -> Found<C> {
        let Self { collection, bookmark, generation, resumed, next, backlog, subscriber, .. } =
            self;
        let member = collection.member();
        // A replica that is catching up may not have reached the gap that invalidates the version.
        let unsure = *resumed && member.status().blocked == Some(Blocked::CatchingUp);
        collection.read_with(|replica, at| {
            let seen = &mut bookmark.seen;
            let same = *generation == replica.generation;
            // A replica that starts over is empty at first; the reset waits until it has caught up.
            if (!same || unsure || at < *seen) && !caught_up {
                return Found::Ahead;
            }
            // The content is as empty after the gap before the first write as it was before.
            if seen.is_zero() {
                *seen = collection.when().group().start_index().min(at);
            }
            let (restored, copied) = member.restore_marks();
            let ambiguous = std::mem::take(resumed) && copied.is_some_and(|last| *seen > last);
            let continuous = same && !ambiguous && (restored..=at).contains(seen);
            if let Some(subscriber) = subscriber {
                subscriber.subscribe(replica.subscriptions, at);
            }
            let subscriber = subscriber.as_ref();
            *generation = replica.generation;
            let missed = if continuous {
                missed(replica, subscriber, backlog, bookmark, at)
            } else {
                *bookmark = Bookmark::after(at);
                replica.journal.claim(backlog, at, Progress::Reset);
                None
            };
            if let Some(changes) = missed {
                *next = changes.into();
                return Found::Changes;
            }
            let selection = subscriber.map_or(KeySelection::ALL, |it| it.selection().clone());
            Found::Reset(Version(at), (replica.selected)(&selection))
        })
    }
}

/// Returns a watcher's next changes up to the index `present`, or `None` if some are gone.
fn missed<C: Content>(
    replica: &ReplicaView<'_, C>,
    subscriber: Option<&Subscriber<RawChange<C>>>,
    backlog: &Backlog,
    bookmark: &mut Bookmark,
    present: Index,
) -> Option<Vec<(Index, RawChange<C>)>> {
    let recent =
        subscriber.filter(|_| bookmark.partial == 0).and_then(|it| it.since(bookmark.seen));
    if recent.is_some() {
        *bookmark = Bookmark::after(present);
        replica.journal.claim(backlog, present, Progress::after(recent.as_deref()));
        return recent;
    }
    replica.journal.read(backlog, bookmark, present, &|change| {
        subscriber.is_none_or(|it| it.selection().contains(C::key_bytes(&change.at)))
    })
}

fn reset<C: Content>(
    version: Version,
    encoded: impl Iterator<Item = (C::At, C::Raw)>,
) -> Batch<C::Key, C::Value> {
    let (mut entries, mut batch) = (Vec::new(), VecDeque::new());
    for (at, raw) in encoded {
        match C::decode(&at, &raw) {
            Ok(entry) => entries.push(entry),
            Err(error) => batch.push_back(Change::Undecodable { error, version }),
        }
    }
    batch.push_front(Change::Reset { entries, version });
    batch
}

/// Decodes a change. An error comes first if it replaces a value that does not decode.
pub(crate) fn decode<At, Raw, K, V>(
    version: Version,
    change: &mosaik_proto::collections::Change<At, Raw>,
    decode: Decode<At, Raw, K, V>,
) -> impl Iterator<Item = Change<K, V>> + use<At, Raw, K, V> {
    let decode = |raw: &Option<Raw>| Some(decode(&change.at, raw.as_ref()?));
    let undecodable = |error| Change::Undecodable { error, version };
    let mut replaced = None;
    let change = match (decode(&change.before), decode(&change.after)) {
        (None, None) => None,
        (_, Some(Err(error))) | (Some(Err(error)), None) => Some(undecodable(error)),
        (Some(Ok((_, from))), Some(Ok((key, to)))) => {
            Some(Change::Updated { key, from, to, version })
        }
        (before, Some(Ok((key, value)))) => {
            replaced = before.and_then(Result::err);
            Some(Change::Inserted { key, value, version })
        }
        (Some(Ok((key, value))), None) if change.ended => {
            Some(Change::Expired { key, value, version })
        }
        (Some(Ok((key, value))), None) => Some(Change::Removed { key, value, version }),
    };
    replaced.map(undecodable).into_iter().chain(change)
}
