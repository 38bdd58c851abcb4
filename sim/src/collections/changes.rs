//! Changes of collections in one form for all kinds.

use std::pin::Pin;

use futures_util::{Stream, StreamExt};
use mosaik_collections::{Change, Changes, Version};
use mosaik_proto::{groups::Index, internal::sorted::sort};

use super::operations::Entry;

/// A change, whatever kind of collection it is of.
#[derive(Clone, Debug)]
pub(super) struct Told {
    pub(super) version: u64,
    /// The full contents, if the feed was reset because changes were missed.
    pub(super) whole: Option<Vec<Entry>>,
    /// The index of the change, if the collection is a vector.
    pub(super) place: Option<usize>,
    pub(super) before: Option<Entry>,
    pub(super) after: Option<Entry>,
    pub(super) ended: bool,
}

/// A change feed that yields all changes of one version at a time.
pub(super) type Following = Pin<Box<dyn Stream<Item = Vec<Told>> + Send>>;

pub(super) const fn behind(version: u64) -> Version {
    Version(Index(version))
}

/// Converts a change feed. `entry` builds an entry, and `place` maps a key to a vector index.
pub(super) fn told<K: Send + 'static, V: Send + 'static>(
    changes: Changes<K, V>,
    entry: fn(&K, &V) -> Entry,
    place: fn(&K) -> Option<usize>,
) -> Following {
    let told = move |change: Change<K, V>| {
        let version = change.version().0.0;
        let ended = matches!(change, Change::Expired { .. });
        let one = |key: &K, before: Option<&V>, after: Option<&V>| {
            let entry = |value: &V| entry(key, value);
            let (before, after) = (before.map(entry), after.map(entry));
            Told { version, whole: None, place: place(key), before, after, ended }
        };
        match &change {
            Change::Inserted { key, value, .. } => one(key, None, Some(value)),
            Change::Updated { key, from, to, .. } => one(key, Some(from), Some(to)),
            Change::Removed { key, value, .. } | Change::Expired { key, value, .. } => {
                one(key, Some(value), None)
            }
            Change::Undecodable { error, .. } => panic!("all members have the same types: {error}"),
            Change::Reset { entries, .. } => {
                let mut whole: Vec<_> =
                    entries.iter().map(|(key, value)| entry(key, value)).collect();
                // Vectors keep their order. All other collections are sorted by entry.
                if entries.first().is_some_and(|(key, _)| place(key).is_none()) {
                    sort(&mut whole);
                }
                let (place, before, after) = (None, None, None);
                Told { version, whole: Some(whole), place, before, after, ended }
            }
        }
    };
    changes.by_version().map(move |all| all.into_iter().map(told).collect()).boxed()
}
