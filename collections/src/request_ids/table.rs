//! The layout and the limits of the map of requests (COL-45).
//!
//! Each request has two entries: its record, and an empty one whose key orders it for eviction.

use std::{ops::Bound, time::Duration, vec::Vec};

use bytes::Bytes;
use mosaik_driver::{Datum, groups::Index};
use mosaik_proto::{
    collections::{
        Blob, Lease, Table,
        table::v2::{self, Condition, Step},
    },
    time::UnixMillis,
};

use super::RequestId;
use crate::{part_id::Part, store_machine::Command};

/// The number of requests at which the oldest are evicted.
const REQUESTS: usize = 32_768;
/// The requests that one command evicts.
const EVICTED: usize = 256;
/// The size up to which a response is always recorded.
const SMALL_RESPONSE_BYTES: usize = 256;
/// The size of the map up to which larger responses are recorded.
const TABLE_BYTES: u64 = 8 << 20;
/// For how long a record is safe from eviction after its client's deadline. Wall clocks differ.
const MARGIN_MS: u64 = 2_000;
/// The TTL of a record. It needs one only to have a lease index.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// The first byte of a record's key, which the id follows.
const RECORD: u8 = 0;
/// The first bytes of the other keys. The time from which the record may be evicted follows, and the id.
const BRIEF: u8 = 1;
const LASTING: u8 = 2;
const ID_OFFSET: usize = 9;

/// Returns the record of a request, and the index of the command that wrote it.
pub(super) fn find(table: &Table, request: &RequestId) -> Option<(Blob, Index)> {
    let key = record_key(&request.id);
    Some((table.get(&key)?.clone(), table.leased(&key)?.since))
}

/// Returns the condition that the record is `old`, and the step that sets it to `new`.
pub(super) fn replacement(
    request: &RequestId,
    old: Option<Blob>,
    new: Blob,
    now: UnixMillis,
) -> (Condition, Bytes) {
    let key = record_key(&request.id);
    let mut steps = vec![Step::Lend(key.clone(), new, Lease::of(CENTURY))];
    if old.is_none() {
        let class = if request.is_brief { BRIEF } else { LASTING };
        let until =
            now.0.saturating_add(request.remaining.as_millis() as u64).saturating_add(MARGIN_MS);
        steps.push(Step::Set(order_key(class, until, &request.id), Blob::new()));
    }
    (Condition::Is(key, old), encode(&v2::Command::of(Vec::new(), steps)))
}

pub(super) fn is_full(table: &Table) -> bool {
    table.len() >= 2 * REQUESTS
}

pub(super) fn has_room_for(table: &Table, response_bytes: usize) -> bool {
    response_bytes <= SMALL_RESPONSE_BYTES || table.bytes() + response_bytes as u64 <= TABLE_BYTES
}

/// Returns the command that evicts records, if one is due.
pub(super) fn eviction(table: &Table, now: UnixMillis) -> Option<Command> {
    let evictable = |class| {
        let from = Bound::Included(order_key(class, 0, &[]));
        table.range(from, Bound::Excluded(order_key(class, now.0, &[]))).map(|(key, _)| key)
    };
    if !is_full(table) {
        evictable(BRIEF).nth(EVICTED - 1)?;
    }
    let oldest: Vec<_> = evictable(BRIEF).chain(evictable(LASTING)).take(EVICTED).collect();
    // A command that is delayed must not remove the records of ids that were used again.
    let when = vec![(Part::REQUESTS, Condition::Present((*oldest.first()?).clone()))];
    let both = |key: &Blob| [key.clone(), record_key(key.get(ID_OFFSET..).unwrap_or_default())];
    let removal = v2::Command::Remove(oldest.into_iter().flat_map(both).collect());
    Some(Command::Transact {
        when,
        then: vec![(Part::REQUESTS, encode(&removal))],
        or_else: Vec::new(),
    })
}

fn record_key(id: &[u8]) -> Blob {
    [&[RECORD], id].concat().into()
}

fn order_key(class: u8, time_ms: u64, id: &[u8]) -> Blob {
    [&[class][..], &time_ms.to_be_bytes(), id].concat().into()
}

fn encode(command: &v2::Command) -> Bytes {
    command.encode().expect("a command of byte strings has an encoding")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(number: usize, is_brief: bool) -> RequestId {
        let id = (number as u128).to_le_bytes();
        RequestId { id, fingerprint: id, remaining: Duration::from_secs(60), is_brief }
    }

    fn apply(table: &mut Table, step: &[u8]) {
        table.apply_v2(v2::Command::decode(step).unwrap(), Index(1), drop);
    }

    fn evict(table: &mut Table, now_ms: u64) -> bool {
        let Some(Command::Transact { then, .. }) = eviction(table, UnixMillis(now_ms)) else {
            return false;
        };
        apply(table, &then[0].1);
        true
    }

    fn filled(count: usize, is_brief: fn(usize) -> bool) -> Table {
        let mut table = Table::default();
        for number in 0..count {
            let request = request(number, is_brief(number));
            apply(
                &mut table,
                &replacement(&request, None, Blob::new(), UnixMillis(number as u64)).1,
            );
        }
        table
    }

    #[test]
    fn col_45_a_full_map_evicts_its_oldest_records_but_none_before_its_deadline() {
        let mut table = filled(REQUESTS, |_| false);
        assert!(is_full(&table) && !evict(&mut table, 60_000));
        assert!(evict(&mut table, 1_000_000) && !evict(&mut table, 1_000_000));
        let is_kept = |number| find(&table, &request(number, false)).is_some();
        assert_eq!([0, EVICTED - 1, EVICTED].map(is_kept), [false, false, true]);
    }

    #[test]
    fn col_45_brief_records_do_not_fill_the_map() {
        let mut table = filled(EVICTED + 1, |number| number > 0);
        assert!(!evict(&mut table, 60_000) && evict(&mut table, 1_000_000));
        assert!(table.len() == 2 && find(&table, &request(0, false)).is_some());
    }
}
