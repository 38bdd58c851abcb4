//! The layout and the limits of the map of requests (COL-45).
//!
//! Each request has two entries: its record, and an empty one whose key orders it for eviction.

use std::{ops::Bound, time::Duration, vec::Vec};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{Here, Index, Upkeep},
};
use mosaik_proto::{
    collections::{
        Blob, Lease, State, Table,
        store::{Command, Part},
        table::{self, Condition, Step},
    },
    limits,
    time::UnixMillis,
};

use super::{RequestId, Retention};

/// The most random ids, and the number of keys beyond which those are evicted that may be.
const REQUESTS: usize = 32_768;
/// The requests that one command evicts.
const EVICTED: usize = 256;
/// The memory that the map leaves for the content of an emptied store.
const FREE_LEAST_BYTES: u64 = 4 << 20;
/// For how long a key is kept after its deadline, whatever their number.
const KEY_MS: u64 = limits::IDEMPOTENCY_KEY.as_millis() as u64;
const HOUR_MS: u64 = 3_600_000;
/// For how long a record is safe from eviction after its client's deadline. Wall clocks differ.
const MARGIN_MS: u64 = 2_000;
/// The TTL of a record. It needs one only to have a lease index.
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// The first byte of a record's key, which the id follows.
const RECORD: u8 = 0;
/// The other keys have the retention, the time from which the record may be evicted, and the id.
const ID_OFFSET: usize = 9;
/// The size of both keys of a request.
const KEYS_BYTES: usize = 1 + ID_OFFSET + 2 * 16;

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
        let until =
            now.0.saturating_add(request.remaining.as_millis() as u64).saturating_add(MARGIN_MS);
        steps.push(Step::Set(order_key(request.retention, until, &request.id), Blob::new()));
    }
    (Condition::Is(key, old), encode(&table::Command::of(Vec::new(), steps)))
}

fn keys(table: &Table) -> usize {
    table.count(&order_key(Retention::Lasting, 0, &[]), &order_key(Retention::Hour, 0, &[]))
}

/// Returns true if the map has no room for another random id.
pub(super) fn is_full(table: &Table) -> bool {
    table.len() >= 2 * REQUESTS && table.len() / 2 - keys(table) >= REQUESTS
}

/// Returns true if keys are evicted once their time has passed.
pub(super) fn has_surplus(table: &Table) -> bool {
    table.len() >= 2 * REQUESTS && keys(table) >= REQUESTS
}

/// Returns true if a node with this free memory may add a key to a store that has this room.
pub(super) fn may_add_key(table: &Table, free_bytes: u64, room_bytes: u64, stores: bool) -> bool {
    if has_surplus(table) {
        return free_bytes.min(room_bytes) >= 2 * FREE_LEAST_BYTES;
    }
    // A map that has been full only replaces what it has evicted. Twice its size is its margin (MEM-01).
    let is_growing = (EVICTED..REQUESTS - EVICTED).contains(&keys(table));
    !stores || !is_growing || free_bytes >= 2 * table.bytes() + FREE_LEAST_BYTES
}

/// Returns the size that the map would have if each record had this one.
pub(super) fn bytes_with(table: &Table, record_bytes: usize) -> u64 {
    (table.len() / 2 * (KEYS_BYTES + record_bytes)) as u64
}

/// Returns the records with their keys.
pub(super) fn records(table: &Table) -> impl Iterator<Item = (&Blob, &Blob)> {
    table.iter().take_while(|(key, _)| key.first() == Some(&RECORD))
}

/// Returns the condition that a request has no record.
pub(super) fn absence(request: &RequestId) -> Condition {
    Condition::Is(record_key(&request.id), None)
}

/// Returns the step that replaces a record, unless it was evicted.
pub(super) fn overwrite(key: &Blob, record: Blob) -> Bytes {
    let step = Step::Lend(key.clone(), record, Lease::of(CENTURY));
    encode(&table::Command::of(vec![Condition::Present(key.clone())], vec![step]))
}

/// Returns the command that evicts records, if one is due. `is_short` says that a key has no room.
pub(super) fn eviction(table: &Table, now: UnixMillis, is_short: bool) -> Option<Command> {
    let older = |retention, age_ms| {
        let from = Bound::Included(order_key(retention, 0, &[]));
        let to = Bound::Excluded(order_key(retention, now.0.saturating_sub(age_ms), &[]));
        table.range(from, to).map(|(key, _)| key).take(EVICTED)
    };
    let mut oldest: Vec<_> = older(Retention::Brief, 0).collect();
    let is_full = is_full(table);
    oldest.extend(older(Retention::Hour, if is_full { 0 } else { HOUR_MS }));
    if is_short || has_surplus(table) && (!is_full || !oldest.is_empty()) {
        oldest.extend(older(Retention::Lasting, KEY_MS));
    }
    if !is_full && !is_short {
        oldest.get(EVICTED - 1)?;
    }
    oldest.truncate(EVICTED);
    // A command that is delayed must not remove the records of ids that were used again.
    let when = vec![(Part::REQUESTS, Condition::Present((*oldest.first()?).clone()))];
    let both = |key: &Blob| [key.clone(), record_key(key.get(ID_OFFSET..).unwrap_or_default())];
    let removal = table::Command::Remove(oldest.into_iter().flat_map(both).collect());
    Some(Command::Transact {
        when,
        then: vec![(Part::REQUESTS, encode(&removal))],
        or_else: Vec::new(),
    })
}

/// COL-45: frees the memory of a burst of keys once no request evicts them.
pub(crate) fn upkeep(requests: &Table, here: &Here<'_>, since: Index) -> Upkeep<Command> {
    const IDLE: Duration = Duration::from_mins(1);
    if !here.leads() || !has_surplus(requests) {
        return Upkeep::default();
    }
    let earlier = UnixMillis(here.wall_time().0.saturating_sub(IDLE.as_millis() as u64));
    let eviction = eviction(requests, earlier, false).map(|it| it.since(since));
    Upkeep { commands: eviction.into_iter().collect(), again: Some(here.now() + IDLE) }
}

fn record_key(id: &[u8]) -> Blob {
    [&[RECORD], id].concat().into()
}

fn order_key(retention: Retention, time_ms: u64, id: &[u8]) -> Blob {
    debug_assert!(retention as u8 > RECORD, "the records are the first entries");
    [&[retention as u8][..], &time_ms.to_be_bytes(), id].concat().into()
}

fn encode(command: &table::Command) -> Bytes {
    command.encode().expect("a command of byte strings has an encoding")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(number: usize, retention: Retention) -> RequestId {
        let id = (number as u128).to_le_bytes();
        RequestId { id, fingerprint: id, remaining: Duration::from_secs(60), retention }
    }

    fn apply(table: &mut Table, step: &[u8]) {
        table.apply(table::Command::decode(step).unwrap(), Index(1), drop);
    }

    fn evict(table: &mut Table, now_ms: u64) -> bool {
        let Some(Command::Transact { then, .. }) = eviction(table, UnixMillis(now_ms), false)
        else {
            return false;
        };
        apply(table, &then[0].1);
        true
    }

    fn filled(count: usize, retention: fn(usize) -> Retention) -> Table {
        let mut table = Table::default();
        for number in 0..count {
            let request = request(number, retention(number));
            apply(
                &mut table,
                &replacement(&request, None, Blob::new(), UnixMillis(number as u64)).1,
            );
        }
        table
    }

    #[test]
    fn col_45_a_full_map_evicts_its_oldest_records_but_none_before_its_deadline() {
        let mut table = filled(REQUESTS, |_| Retention::Hour);
        assert!(is_full(&table) && !evict(&mut table, 60_000));
        assert!(evict(&mut table, 1_000_000) && !evict(&mut table, 1_000_000));
        let is_kept = |number| find(&table, &request(number, Retention::Hour)).is_some();
        assert_eq!([0, EVICTED - 1, EVICTED].map(is_kept), [false, false, true]);
    }

    #[test]
    fn col_45_keys_are_kept_for_ten_minutes_whatever_their_number() {
        let mut table = filled(2 * REQUESTS, |_| Retention::Lasting);
        assert!(!is_full(&table) && !evict(&mut table, KEY_MS + 60_000));
        assert!(may_add_key(&table, 1 << 30, 1 << 30, true));
        assert!(!may_add_key(&table, 1 << 30, 0, false) && !may_add_key(&table, 0, 1 << 30, false));
        while evict(&mut table, HOUR_MS) {}
        let is_kept = |number| find(&table, &request(number, Retention::Lasting)).is_some();
        assert_eq!([REQUESTS + EVICTED - 1, REQUESTS + EVICTED].map(is_kept), [false, true]);
    }

    #[test]
    fn col_45_random_ids_are_kept_for_an_hour() {
        let mut table = filled(EVICTED, |_| Retention::Hour);
        assert!(!evict(&mut table, HOUR_MS + 60_000) && evict(&mut table, HOUR_MS + 70_000));
        assert!(table.is_empty());
    }

    #[test]
    fn col_45_brief_records_do_not_fill_the_map() {
        let mut table =
            filled(
                EVICTED + 1,
                |number| if number > 0 { Retention::Brief } else { Retention::Lasting },
            );
        assert!(!evict(&mut table, 60_000) && evict(&mut table, 1_000_000));
        assert!(table.len() == 2 && find(&table, &request(0, Retention::Lasting)).is_some());
    }
}
