//! Feeds: the watches of `mosaik-json`, of which one node serves thousands.
//!
//! Unlike [`Changes`](crate::Changes), a feed selects keys before it decodes them, decodes one entry
//! for each event, and is not woken by the writes of other keys.

use std::iter;

use futures_util::{StreamExt, stream};
use mosaik_driver::internal::Budget;

use crate::{
    Change, KeySelection, Undecodable, Version,
    change::{self, Decode, Source, Step, Watcher},
    content::Content,
    handle::Handle,
    subscriptions::{Subscriber, Ticks},
};

/// The events of the selected keys. It ends when the node shuts down, and after an empty reset if the
/// collection is deleted.
pub type Feed<K, V> = stream::BoxStream<'static, FeedEvent<K, V>>;

/// The feed of a collection that has a leader.
pub trait FeedSince<K, V> {
    /// Watches the selected keys after the version `since`.
    fn feed(&self, selection: KeySelection, since: Version, ticks: Ticks) -> Feed<K, V>;
}

/// The feed of an eventual collection that has keys.
pub trait FeedKeys<K, V> {
    /// Watches the selected keys, with `resets` from their content on.
    fn feed(&self, selection: KeySelection, resets: bool) -> Feed<K, V>;
}

/// The feed of an eventual collection without keys.
pub trait FeedValues<K, V> {
    /// Watches the values, with `resets` from the present ones on.
    fn feed(&self, resets: bool) -> Feed<K, V>;
}

/// An item of a [`Feed`]. An eventual collection has no versions.
#[derive(Debug)]
pub enum FeedEvent<K, V> {
    /// An entry was inserted.
    Inserted(K, V),
    /// An entry has this new value.
    Updated(K, V),
    /// This entry was removed.
    Removed(K, V),
    /// This entry has expired.
    Expired(K, V),
    /// Ends the changes of a version, which may be none. A feed can resume from it.
    Reached(Option<Version>),
    /// The entries that follow replace everything seen before, including a version that has not ended.
    ResetBegin,
    /// An entry of a reset.
    Entry(K, V),
    /// Ends the entries of a reset, which are those of this version.
    ResetEnd(Option<Version>),
    /// Stands for a change or an entry that does not decode.
    Undecodable(Undecodable),
}

/// Events that are decoded when they are read.
pub(crate) type Events<K, V> = Box<dyn Iterator<Item = FeedEvent<K, V>> + Send>;

/// Starts a feed after the version `since`.
pub(crate) fn feed<C: Content, K: Send + 'static, V: Send + 'static>(
    collection: Box<dyn Source<C>>,
    decode: Decode<C::At, C::Raw, K, V>,
    selection: KeySelection,
    since: Version,
    ticks: Ticks,
) -> Feed<K, V> {
    let budget = collection.member().budget().for_handle();
    let watcher = Watcher::new(collection, Some(since), Some(Subscriber::new(selection, ticks)));
    limited(budget, watcher.into_steps().map(move |step| events(step, decode)))
}

/// Starts a feed of a collection's own keys and values.
pub(crate) fn typed_feed<C: Content>(
    collection: Handle<C>,
    selection: KeySelection,
    since: Version,
    ticks: Ticks,
) -> Feed<C::Key, C::Value> {
    feed::<C, _, _>(Box::new(collection), C::decode, selection, since, ticks)
}

/// Flattens groups of events into a feed that yields to other tasks, however large a group is.
pub(crate) fn limited<K: Send + 'static, V: Send + 'static>(
    budget: Budget,
    groups: impl futures_util::Stream<Item = Events<K, V>> + Send + 'static,
) -> Feed<K, V> {
    budget.limit(groups.flat_map(stream::iter).boxed()).boxed()
}

/// Returns the events of a reset.
pub(crate) fn reset<K: Send + 'static, V: Send + 'static>(
    entries: impl Iterator<Item = Result<(K, V), Undecodable>> + Send + 'static,
    version: Option<Version>,
) -> Events<K, V> {
    let entries = entries.map(|entry| match entry {
        Ok((key, value)) => FeedEvent::Entry(key, value),
        Err(error) => FeedEvent::Undecodable(error),
    });
    let end = iter::once(FeedEvent::ResetEnd(version));
    Box::new(iter::once(FeedEvent::ResetBegin).chain(entries).chain(end))
}

fn events<C: Content, K: Send + 'static, V: Send + 'static>(
    step: Step<C>,
    decode: Decode<C::At, C::Raw, K, V>,
) -> Events<K, V> {
    let is_complete = matches!(step, Step::Changes(..));
    match step {
        Step::Changes(version, changes) | Step::Partial(version, changes) => {
            let changes =
                changes.into_iter().flat_map(move |raw| change::decode(version, &raw, decode));
            Box::new(
                changes.map(event).chain(is_complete.then_some(FeedEvent::Reached(Some(version)))),
            )
        }
        Step::Reset(version, entries) => {
            reset(entries.map(move |(at, raw)| decode(&at, &raw)), Some(version))
        }
    }
}

fn event<K, V>(change: Change<K, V>) -> FeedEvent<K, V> {
    match change {
        Change::Inserted { key, value, .. } => FeedEvent::Inserted(key, value),
        Change::Updated { key, to, .. } => FeedEvent::Updated(key, to),
        Change::Removed { key, value, .. } => FeedEvent::Removed(key, value),
        Change::Expired { key, value, .. } => FeedEvent::Expired(key, value),
        Change::Reset { .. } => unreachable!("the change of one entry is no reset"),
        Change::Undecodable { error, .. } => FeedEvent::Undecodable(error),
    }
}
