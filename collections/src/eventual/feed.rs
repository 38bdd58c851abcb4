//! The [`Feed`] of an eventual collection.

use futures_util::{StreamExt, stream};
use mosaik_driver::internal::eventual::Update;

use super::{
    change::{Change, Decode, Decoded, decode_change, updates},
    handle::Handle,
};
use crate::{
    Feed, FeedEvent, KeySelection,
    feed::{Events, limited, reset},
};

impl<Q: crate::Key> Handle<Q> {
    /// Starts a feed, with `resets` at the present content.
    pub(super) fn feed<K: Send + 'static, V: Send + 'static>(
        &self,
        selection: KeySelection,
        resets: bool,
        decode: Decode<K, V>,
    ) -> Feed<K, V> {
        let (watch, content) = self.replica.watch();
        let budget = watch.budget();
        let updates = stream::iter(resets.then_some(Update::Reset(content))).chain(updates(watch));
        let groups = updates.map(move |update| match update {
            Update::Reset(content) => {
                let entries =
                    selection.entries(|(from, to)| content.into_range(from.as_ref(), to.as_ref()));
                let entries = entries.enumerate();
                reset(entries.map(move |(index, (key, value))| decode(index, &key, &value)), None)
            }
            Update::Changes(mut changes) => {
                changes.retain(|change| selection.contains(&change.key));
                let changes = changes.into_iter().flat_map(move |it| decode_change(&it, decode));
                Box::new(changes.flat_map(events))
            }
        });
        limited(budget, groups)
    }
}

/// Returns the events of one change, which stands for a version.
pub(super) fn events<K: Send + 'static, V: Send + 'static>(change: Decoded<K, V>) -> Events<K, V> {
    let event = match change {
        Ok(Change::Inserted { key, value }) => FeedEvent::Inserted(key, value),
        Ok(Change::Updated { key, to, .. }) => FeedEvent::Updated(key, to),
        Ok(Change::Removed { key, value }) => FeedEvent::Removed(key, value),
        Ok(Change::Reset { entries }) => return reset(entries.into_iter().map(Ok), None),
        Ok(Change::Undecodable { error }) | Err(error) => FeedEvent::Undecodable(error),
    };
    Box::new([event, FeedEvent::Reached(None)].into_iter())
}
