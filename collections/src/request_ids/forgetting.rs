//! Removes responses from their records, which stay so that no request is applied again (COL-46).

use std::vec::Vec;

use bytes::Bytes;
use mosaik_driver::groups::{Group, Index};
use mosaik_proto::{
    collections::{Blob, State, Table, store::Part},
    internal::sorted,
    wire,
};

use super::{Progress, Record, execute, read, table};
use crate::{
    Error, catalog,
    store_machine::{Command, StoreMachine},
};

/// The size of the map beyond which the oldest large responses are removed.
pub(super) const TABLE_BYTES: u64 = 8 << 20;
/// The size up to which a record keeps its response.
const SMALL_RECORD_BYTES: usize = 336;
/// The room that large responses have however many small ones there are.
const LARGE_BYTES_MIN: u64 = 2 << 20;
/// The free memory below which they have only that room. It leaves the map its margin (MEM-01).
const SHORT_BELOW_BYTES: u64 = 3 * TABLE_BYTES;
/// The size of a record whose response is a version.
const USUAL_RECORD_BYTES: usize = 96;
/// What is freed beyond the need, so that the map is rarely searched.
const SPARE_BYTES: u64 = 1 << 20;
/// The responses that one command removes.
const REMOVED: usize = 1_024;

/// The responses from the collections that a deletion names.
pub(crate) struct Doomed(Vec<Part>);

impl Doomed {
    pub(crate) fn new(store: &Group<StoreMachine>, prefix: &Blob, part: Option<Part>) -> Self {
        let listed = store.read(|machine| machine.catalog(|it| catalog::entries(it, prefix)));
        Self(listed.into_iter().map(|(_, part)| part).chain(part).collect())
    }

    /// Removes them. With the index of the deletion, it spares those of the collections' successors.
    pub(crate) async fn forget(
        &self,
        store: &Group<StoreMachine>,
        deleted: Option<Index>,
    ) -> Result<(), Error<()>> {
        if !store.read(|machine| machine.has_data(&Part::REQUESTS)) {
            return Ok(());
        }
        let step = |(key, record): (&Blob, &Blob)| {
            let record: Record = wire::decode(record).ok()?;
            let (part, since) = record.source?;
            (self.0.contains(&part) && deleted.is_none_or(|at| since < at))
                .then(|| blank(key, &record))
        };
        submit(store, read(store, |table| table::records(table).filter_map(step).collect())).await
    }
}

/// Makes room for a response of this size.
pub(super) async fn make_room(
    store: &Group<StoreMachine>,
    bytes: usize,
    free_bytes: u64,
) -> Result<(), Error<()>> {
    submit(store, read(store, |table| displaced(table, bytes, free_bytes))).await
}

fn displaced(table: &Table, bytes: usize, free_bytes: u64) -> Vec<Bytes> {
    let limit = if free_bytes < SHORT_BELOW_BYTES && bytes > SMALL_RECORD_BYTES {
        table::bytes_with(table, USUAL_RECORD_BYTES) + LARGE_BYTES_MIN
    } else {
        TABLE_BYTES.max(table::bytes_with(table, SMALL_RECORD_BYTES) + LARGE_BYTES_MIN)
    };
    let mut size = table.bytes() + bytes as u64;
    let mut steps = Vec::new();
    if size <= limit {
        return steps;
    }
    let mut large: Vec<_> = table::records(table)
        .filter(|(_, record)| record.len() > SMALL_RECORD_BYTES)
        .filter_map(|(key, record)| Some((table.leased(key)?.since, key, record)))
        .collect();
    sorted::sort_by_key(&mut large, |(written, ..)| *written);
    for (_, key, record) in large {
        steps.extend(wire::decode(record).ok().map(|record| blank(key, &record)));
        size -= record.len() as u64;
        if size + SPARE_BYTES <= limit {
            break;
        }
    }
    steps
}

fn blank(key: &Blob, record: &Record) -> Bytes {
    let record = Record { source: None, progress: Progress::Forgotten, ..*record };
    table::overwrite(key, wire::encode(&record).into())
}

async fn submit(store: &Group<StoreMachine>, steps: Vec<Bytes>) -> Result<(), Error<()>> {
    for steps in steps.chunks(REMOVED) {
        let then = steps.iter().map(|step| (Part::REQUESTS, step.clone())).collect();
        execute(store, Command::Transact { when: Vec::new(), then, or_else: Vec::new() }).await?;
    }
    Ok(())
}
