//! Lists the collections of a store for inspection reports.

use mosaik_proto::{
    inspect::{Collection, Topic},
    internal::sorted::SortedMap,
};

use super::StoreMachine;
use crate::catalog;

/// The most collections that a report lists for one store. Those that this node has open come first.
/// It leaves room beside the 256 names that clients can create.
const REPORTED: usize = 512;

pub(super) fn fill_topic(machine: &StoreMachine, topic: &mut Topic) {
    let mut all: SortedMap<_, _> = machine.handles().opened(REPORTED).into_iter().collect();
    let ids = machine.catalog(|table| {
        for (family, id, type_name) in catalog::collections(table) {
            if all.len() >= REPORTED {
                break;
            }
            all.entry(family).or_insert_with(|| Collection::new(id, None, &type_name));
        }
        let id = |family| catalog::entries(table, family).first().map(|(_, part)| *part);
        Vec::from_iter(all.keys().map(id))
    });
    let parts = machine.read_parts();
    let in_use = parts.iter().filter(|(part, replica)| !part.is_reserved() && !replica.is_empty());
    topic.queues = in_use.filter_map(|(_, replica)| replica.job_queue()).take(REPORTED).collect();
    for (mut collection, id) in all.into_values().zip(ids) {
        let replica = id.and_then(|id| parts.get(&id));
        collection.writes = replica.map_or(0, |it| it.applied());
        let filled = replica.filter(|it| !it.is_empty());
        collection.entries = Some(filled.map_or(0, |it| it.entry_count() as u64));
        collection.bytes = filled.map_or(0, |it| it.bytes());
        topic.collections.push(collection);
    }
}
