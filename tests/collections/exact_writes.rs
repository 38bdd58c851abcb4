//! Writes that are refused instead of losing data: to counters, to logs, and on absent keys.

use std::{path::PathBuf, time::Duration};

use futures::future::join_all;
use mosaik::collections::{Condition, Counter, Error, Log, Map, Step, Store};
use mosaik_sim::Cluster;

use super::deletion::hosts::{Hosts, three_servers};

/// Opens a store on three hosts, and waits until they all vote.
fn stores(hosts: &mut Cluster) -> [Store; 3] {
    let stores = [0, 1, 2].map(|at| Store::new(&hosts.node_at(at), "app"));
    hosts.wait(stores[0].counter("founded").add(1)).expect("committed");
    for store in &stores {
        hosts.wait(store.admin().redundant());
        hosts.wait(store.sync()).expect("online");
    }
    stores
}

#[test]
fn col_59_of_concurrent_additions_only_those_that_fit_are_counted() {
    let mut hosts = three_servers(1);
    let in_store = stores(&mut hosts).map(|store| store.counter("cents"));
    let alone = [0, 1, 2].map(|at| Counter::new(&hosts.node_at(at), "cents"));
    for counters in [in_store, alone] {
        hosts.wait(counters[0].add(500)).expect("committed");
        let results = hosts.wait(join_all(counters.iter().map(|it| it.add(i64::MAX / 2))));
        assert_eq!(results.iter().filter(|it| it.is_ok()).count(), 1, "{results:?}");
        assert_eq!(results.iter().filter(|it| matches!(it, Err(Error::Full(..)))).count(), 2);
        let (_, top) = hosts.wait(counters[1].add(i64::MAX - i64::MAX / 2 - 500)).expect("it fits");
        assert!(
            top == i64::MAX && matches!(hosts.wait(counters[2].add(1)), Err(Error::Full(1, _)))
        );
        assert_eq!(hosts.wait(counters[2].add(-i64::MAX)).expect("it fits").1, 0);
    }
}

#[test]
fn col_59_a_transaction_that_would_overflow_changes_nothing() {
    let mut hosts = three_servers(2);
    let [store, _second, _third] = stores(&mut hosts);
    let (cents, notes) = (store.counter("cents"), store.vec::<u8>("notes"));
    let twice = store.transact().then(&notes, 1).then(&cents, i64::MIN).then(&cents, -1);
    assert!(matches!(hosts.wait(twice), Err(Error::Full(..))));
    assert_eq!((cents.get(), notes.len()), (0, 0));
    hosts.wait(store.transact().then(&cents, i64::MIN)).expect("it fits");
    hosts.wait(store.compact()).expect("compacted");
    assert!(matches!(hosts.wait(cents.add(-1)), Err(Error::Full(..))) && cents.get() == i64::MIN);
}

#[test]
fn col_58_one_of_three_spellings_is_found_absent() {
    for seed in 0..4 {
        let mut hosts = three_servers(seed);
        let stores = stores(&mut hosts);
        let parts = stores.each_ref().map(|store| store.map::<PathBuf, usize>("paths"));
        let alone = [0, 1, 2].map(|at| Map::<PathBuf, usize>::new(&hosts.node_at(at), "paths"));
        hosts.wait(alone[0].insert("other".into(), 0)).expect("committed");
        for round in 0..3 {
            let key = |kind, at| PathBuf::from(format!("{kind}{round}{}", "/".repeat(at)));
            let exchange = |maps: &[Map<_, _>; 3]| {
                [0, 1, 2].map(|at| maps[at].compare_exchange(key("a", at), None, Some(at)))
            };
            let transact = |at: usize| {
                let claim = stores[at].transact().when(&parts[at], Condition::Absent(key("b", at)));
                claim.then(&parts[at], Step::Insert(key("b", at), at)).commit()
            };
            let mut won = Vec::new();
            for maps in [&parts, &alone] {
                let results = hosts.wait(join_all(exchange(maps)));
                won.push(results.into_iter().filter(|it| it.as_ref().unwrap().matched()).count());
            }
            let results = hosts.wait(join_all([0, 1, 2].map(transact)));
            won.push(results.into_iter().filter(|it| it.as_ref().unwrap().matched()).count());
            assert_eq!(won, [1; 3], "seed {seed}, round {round}");
        }
    }
}

#[test]
fn log_11_a_new_log_has_only_the_limits_that_were_set() {
    let mut hosts = three_servers(1);
    let [store, _second, _third] = stores(&mut hosts);
    let part = hosts.wait(store.log::<u8>("events")).expect("created");
    let [appended, aged] = ["appended", "aged"]
        .map(|name| [0, 1, 2].map(|at| Log::<u8>::new(&hosts.node_at(at), name)));
    hosts.wait(appended[2].append(1)).expect("committed");
    hosts.wait(aged[0].set_max_age(Duration::from_hours(1))).expect("set");
    for log in appended.iter().chain(&aged).chain([&part]) {
        hosts.wait(log.sync()).expect("online");
        assert_eq!(log.max_bytes(), u64::MAX);
    }
    hosts.wait(part.set_max_bytes(1)).expect("set");
    hosts.wait(part.extend([1, 2])).expect("committed");
    assert_eq!(part.len(), 1);
}
