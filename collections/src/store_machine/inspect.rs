//! Lists the collections of a store for inspection reports.

use std::sync::PoisonError;

use mosaik_proto::{
    inspect::{Collection, Topic},
    internal::sorted::SortedMap,
};

use super::StoreMachine;
use crate::catalog;

/// The most collections that a report lists for one store. Those that this node has open come first.
const REPORTED: usize = 256;

pub(super) fn fill_topic(machine: &StoreMachine, topic: &mut Topic) {
    let mut all: SortedMap<_, _> = machine.handles().opened(REPORTED).into_iter().collect();
    machine.catalog(|table| {
        for (family, id, type_name) in catalog::collections(table) {
            if all.len() >= REPORTED {
                break;
            }
            all.entry(family).or_insert_with(|| Collection::new(id, None, &type_name));
        }
    });
    let parts = machine.parts.read().unwrap_or_else(PoisonError::into_inner);
    let in_use = parts.iter().filter(|(part, replica)| !part.is_reserved() && !replica.is_empty());
    topic.queues = in_use.filter_map(|(_, replica)| replica.job_queue()).take(REPORTED).collect();
    topic.collections = all.into_values().collect();
}
