//! Batches of an import, which several nodes may write without applying one twice (JSON-37).
//!
//! A map of the same store has the number of each import's last batch. One transaction checks that
//! number, raises it and writes the batch.

use std::{sync::Arc, time::Duration};

use mosaik_driver::{Datum as _, groups::Group};
use mosaik_proto::collections::{ranking, sequence};

use crate::{
    Condition, Error, Key, Log, Map, NewJob, OrderedKey, PriorityQueue, Queue, Step,
    StoreTransaction, Value,
    content::Content,
    handle::Handle,
    key::{EncodeError, encode_value},
    log::append_command,
    origin::Origin,
    priority_queue::ranked,
    store_machine::StoreMachine,
    store_transaction::{Encoded, encoded},
};

/// The name of the map with the progress of imports. It is no valid name for JSON access.
const IMPORTS: &str = "mosaik.json/imports";

/// An encoded write to a collection in a store.
#[derive(Debug)]
pub struct Batch {
    step: Encoded,
    imports: Map<String, u64>,
}

impl Batch {
    /// Returns `None` for a standalone collection, which has no room for the progress.
    fn new<C: Content>(
        handle: &Handle<C>,
        command: Result<C::Command, EncodeError>,
    ) -> Option<Self> {
        Some(Self::in_store(&handle.origin, handle.store()?.0, encoded(handle, command)))
    }

    pub(crate) fn in_store(
        origin: &Arc<Origin>,
        store: &Group<StoreMachine>,
        step: Encoded,
    ) -> Self {
        Self { imports: Map(Handle::sibling(origin, store, IMPORTS)), step }
    }

    /// Appends values to a vector.
    pub fn of_vec<T: Value>(vec: &crate::Vec<T>, values: &[T]) -> Option<Self> {
        let values: Result<_, _> = values.iter().map(encode_value).collect();
        Self::new(&vec.0, values.map(sequence::Command::Extend))
    }

    /// Appends values to a log.
    pub fn of_log<T: Value>(log: &Log<T>, values: &[T]) -> Option<Self> {
        Self::new(&log.0, append_command(values))
    }

    /// Pushes jobs.
    pub fn of_queue<T: Value>(queue: &Queue<T>, jobs: &[NewJob<T>]) -> Option<Self> {
        Self::new(&queue.0, queue.push_command(jobs))
    }

    /// Inserts entries into a priority queue.
    pub fn of_priority_queue<P: OrderedKey, K: Key, V: Value, const CAP: u64>(
        queue: &PriorityQueue<P, K, V, CAP>,
        entries: &[(P, K, V)],
    ) -> Option<Self> {
        let entries: Result<_, _> = entries.iter().map(ranked).collect();
        Self::new(&queue.0, entries.map(ranking::Command::Insert))
    }

    /// Applies the batch, unless the import has reached `number`. The store keeps that number for `ttl`.
    ///
    /// # Errors
    /// As for a transaction.
    pub async fn commit(self, import: String, number: u64, ttl: Duration) -> Result<(), Error<()>> {
        let Self { step, imports } = self;
        let (store, _) = imports.0.store().expect("a sibling is in a store");
        let stored = || imports.0.read(|entries| entries.by_key.get(&import).cloned());
        let last = || u64::decode_or_none(&stored()?);
        // The replica may be behind. After a condition has failed, it has the number that caused that.
        loop {
            let unchanged = match last() {
                Some(last) if last >= number => return Ok(()),
                Some(last) => Condition::Is(import.clone(), last),
                None => Condition::Absent(import.clone()),
            };
            let transaction = StoreTransaction::new(store)
                .when(&imports, unchanged)
                .then(&imports, Step::InsertFor(import.clone(), number, ttl))
                .then_encoded(step.share());
            if transaction.await.map_err(|error| error.with_input(()))?.matched() {
                return Ok(());
            }
        }
    }
}
