//! Creates and discards many of everything that has a name or a deadline, with few alive at a
//! time, and checks that heap, disk, handles, metric series and the work per operation level off.
//!
//! The real driver runs in virtual time. `CHURN=text` selects the rows whose names contain the
//! text, and `--nocapture` shows the measurements.

#![cfg(unix)]

mod clients;
mod collections;
mod functions;
mod keys;
mod names;
mod queues;
mod row;
mod site;
mod streams;
mod usage;

use mosaik_testkit::{alone::in_own_process, size};

use self::row::Row;

/// The growth of a map on two members: `ANSWERS_BYTES` of results, and `SESSION_RANGES`.
const RESULTS: usize = 1_000;
/// What a server remembers of a client: its record or tombstone for a day, its session up to
/// `SESSIONS`, and its id in tables of at most `CATALOG_PEERS`.
const CLIENT: usize = 8_000;
/// The operations that fill the table of recently declared names.
const NAMES: u64 = 140;
/// The functions, of 332 bytes each, that fill `LAYOUTS_HELD`. The table then starts afresh, so
/// only periods of this length sample it at the same levels.
const DECLARATIONS: u64 = 3_160;

const ROWS: &[Row] = &[
    Row::new("keys", keys::plain).history(RESULTS),
    Row::new("keys that expire", keys::expiring).history(RESULTS),
    Row::new("keys that lose a long TTL", keys::long_ttls).history(RESULTS),
    Row::new("ephemeral keys", keys::ephemeral).history(RESULTS),
    Row::new("keys with large values", keys::large).warm_up(40).history(4 * RESULTS),
    Row::new("eventual keys", keys::eventual).warm_up(72).operations(24),
    Row::new("watchers", collections::watchers),
    Row::new("collections", collections::replicated).operations(24).settle(15),
    Row::new("eventual collections", collections::eventual).warm_up(48).operations(24).settle(15),
    Row::new("parts of a store", collections::store_parts).warm_up(70),
    // An empty part exists until it is deleted, and keeps its record in the catalog. The warm-up
    // fills the tail of the log.
    Row::new("emptied parts", collections::emptied_parts).warm_up(450).history(2 * RESULTS),
    // Up to `TOMBSTONES`, in the store and on each node. A period spans enough compactions that one
    // more does not look like growth.
    Row::new("deleted parts", collections::deleted_parts)
        .warm_up(70)
        .operations(96)
        .history(2 * RESULTS),
    Row::new("created names", names::created).warm_up(NAMES).operations(40).history(2 * RESULTS),
    Row::new("deleted collections", collections::deleted).operations(24).history(2 * RESULTS),
    Row::new("one collection, reopened", collections::reopened).operations(24),
    Row::new("singletons", collections::singletons).operations(24).settle(15),
    Row::new("durable jobs", queues::jobs).history(3 * RESULTS),
    Row::new("durable jobs that are removed", queues::removed_jobs).history(3 * RESULTS),
    Row::new("durable log entries", queues::log_entries).history(RESULTS),
    Row::new("locks", queues::locks).history(RESULTS),
    Row::new("streams", streams::streams).warm_up(NAMES).settle(15),
    Row::new("consumers", streams::consumers).warm_up(300),
    Row::new("consumers with a preference", streams::preferring_consumers).warm_up(300),
    Row::new("producers", streams::producers).warm_up(300),
    Row::new("consumer groups", streams::consumer_groups).warm_up(330),
    Row::new("jobs that fail", streams::failing_jobs).warm_up(300),
    Row::new("functions", functions::functions).warm_up(DECLARATIONS).operations(DECLARATIONS),
    Row::new("calls with long timeouts", functions::long_timeouts).operations(200),
    // Those of ten minutes, or up to `KEYS_KEPT`, at the caller and at the handler.
    Row::new("idempotency keys", functions::idempotency_keys).operations(200).history(600),
    // Up to `LEASES` deadlines, and the validator's cache of 4,096 tickets.
    Row::new("tickets", clients::tickets).history(1_700),
    Row::new("clients that leave", clients::leaving).warm_up(4).operations(12).history(CLIENT),
    Row::new("clients that crash", clients::crashing).warm_up(4).operations(12).history(CLIENT),
    // Tombstones end after a day. Ids stay in tables of at most `CATALOG_PEERS`.
    Row::new("clients over days", clients::over_days).warm_up(17).operations(16).history(300),
];

/// The rows that run at the small size.
const SAMPLE: [&str; 8] = [
    "keys that expire",
    "eventual keys",
    "watchers",
    "parts of a store",
    "durable log entries",
    "jobs that fail",
    "calls with long timeouts",
    "tickets",
];

#[test]
fn costs_level_off() {
    if !in_own_process(module_path!(), "costs_level_off") {
        return;
    }
    assert!(SAMPLE.iter().all(|name| ROWS.iter().any(|row| row.name == *name)));
    let filter = std::env::var("CHURN").ok();
    let rows = ROWS.iter().filter(|row| match &filter {
        Some(text) => row.name.contains(text),
        None => size::pick(SAMPLE.contains(&row.name), true),
    });
    let results = rows.map(|row| (row.name, row.run()));
    let grown: Vec<_> = results.filter(|(_, grown)| !grown.is_empty()).collect();
    assert!(grown.is_empty(), "these costs do not level off: {grown:?}");
}

#[test]
fn small_leaks_are_detected() {
    if !in_own_process(module_path!(), "small_leaks_are_detected") {
        return;
    }
    let row = Row::new("a leak of 8 bytes", |site| {
        let mut call = functions::long_timeouts(site);
        Box::new(move |site, number| {
            call(site, number);
            Box::leak(Box::new(number));
        })
    });
    assert_eq!(row.operations(200).run(), ["heap"]);
    let row = Row::new("a leak of everything", |site| {
        let mut open = Vec::new();
        let node = site.node();
        Box::new(move |site, number| {
            let file = std::fs::File::create(site.dir.join(number.to_string())).expect("a file");
            file.set_len(20_000).expect("there is space");
            open.push((
                file,
                node.streams().consumer::<u8>().with_stream_id(number.to_string()).build(),
            ));
            for _ in &open {
                site.cluster.wait(node.why("anything"));
            }
        })
    });
    assert_eq!(row.run(), ["heap", "disk", "files", "handles", "series", "allocations", "polls"]);
}
