//! The limit of a log by age, on simulated hosts.

use std::time::Duration;

use futures::FutureExt;
use mosaik::collections::{Log, LogError, Store};
use mosaik_sim::{Cluster, HostId};

use super::deletion::hosts::{Hosts, three_servers};
use crate::common::simulated_nodes::{Nodes, modelled};

const SECOND: Duration = Duration::from_secs(1);

fn open(hosts: &mut Cluster, at: usize, in_store: bool) -> Log<u32> {
    let node = hosts.node_at(at);
    if !in_store {
        return Log::new(&node, "events");
    }
    let store = <Store>::new(&node, "app");
    hosts.wait(async move { store.log("events").await }).expect("opened")
}

/// Opens the log on three hosts, and waits until they all vote.
fn open_all(hosts: &mut Cluster, in_store: bool) -> [Log<u32>; 3] {
    let _stores = [0, 1, 2].map(|at| in_store.then(|| <Store>::new(&hosts.node_at(at), "app")));
    let logs = [0, 1, 2].map(|at| open(hosts, at, in_store));
    hosts.wait(logs[0].when().online());
    hosts.wait(logs[0].trim(0)).expect("committed");
    for log in &logs {
        hosts.wait(log.admin().redundant());
    }
    logs
}

#[test]
fn log_07_an_entry_goes_after_its_age_and_soon_after() {
    for in_store in [false, true] {
        let mut hosts = three_servers(1);
        let [writer, reader, _voter] = open_all(&mut hosts, in_store);
        let mut stalled = reader.read_after(None);
        hosts.wait(writer.set_max_age(100 * SECOND)).expect("set");
        let mut appended = Vec::new();
        for value in 0..50 {
            appended.push((hosts.now(), hosts.wait(writer.append(value)).expect("committed")));
            hosts.pass(SECOND * 7 / 10);
        }
        hosts.pass(60 * SECOND);
        assert_eq!((reader.len(), reader.max_age()), (50, Some(100 * SECOND)));
        for (began, offset) in appended {
            hosts.wait_until(|| reader.first_offset().is_none_or(|first| first > offset));
            let age = hosts.now().since(began);
            assert!(age >= 100 * SECOND && age < 102 * SECOND, "{age:?}");
        }
        let through = reader.last_offset().expect("appended");
        assert_eq!(stalled.next().now_or_never(), Some(Some(Err(LogError::Trimmed { through }))));
        let version = reader.version();
        hosts.pass(40 * SECOND);
        assert_eq!(reader.version(), version, "an empty log writes nothing");
    }
}

#[test]
fn log_07_restarts_neither_keep_an_entry_nor_remove_it_early() {
    for in_store in [false, true] {
        let mut hosts = three_servers(2);
        let mut logs = open_all(&mut hosts, in_store);
        hosts.wait(logs[0].set_max_age(200 * SECOND)).expect("set");
        let began = hosts.now();
        hosts.wait(logs[0].append(1)).expect("committed");
        // Each restart loses the time since the last checkpoint. Without any, the entry would stay for 350 s.
        for restart in 0..6 {
            if restart % 2 == 0 {
                hosts.wait(logs[0].compact()).expect("compacted");
            }
            hosts.pass(25 * SECOND);
            (0..3).for_each(|at| hosts.crash(HostId(at)));
            drop(logs);
            (0..3).for_each(|at| _ = hosts.start(HostId(at)));
            logs = open_all(&mut hosts, in_store);
            // As a program does at every start.
            hosts.wait(logs[0].set_max_age(200 * SECOND)).expect("set");
            assert_eq!(logs[0].len(), 1, "after restart {restart}");
        }
        while !logs.iter().all(Log::is_empty) && hosts.now().since(began) < 400 * SECOND {
            hosts.pass(SECOND);
        }
        let age = hosts.now().since(began);
        assert!(age >= 200 * SECOND && age < 240 * SECOND, "{age:?}");
    }
}

#[test]
fn log_08_another_limit_applies_to_the_entries_that_exist() {
    let mut hosts = three_servers(3);
    let [log, _second, _third] = open_all(&mut hosts, true);
    for (first, second) in [(20, 60), (600, 40)] {
        hosts.wait(log.set_max_age(first * SECOND)).expect("set");
        let began = hosts.now();
        hosts.wait(log.append(1)).expect("committed");
        hosts.pass(15 * SECOND);
        hosts.wait(log.set_max_age(second * SECOND)).expect("set");
        hosts.wait_until(|| log.is_empty());
        let age = hosts.now().since(began);
        assert!(age >= second * SECOND && age < (second + 8) * SECOND, "{age:?}");
    }
    hosts.wait(log.append(1)).expect("committed");
    hosts.pass(15 * SECOND);
    hosts.wait(log.set_max_age(None)).expect("lifted");
    hosts.pass(100 * SECOND);
    assert_eq!((log.len(), log.max_age()), (1, None));
}

#[test]
fn log_09_a_new_log_takes_a_limit_and_removes_a_burst_at_once() {
    let mut hosts = modelled(4);
    let [node] = hosts.connected();
    let log = Log::<u32>::new(&node, "events");
    hosts.wait(log.set_max_age(10 * SECOND)).expect("set");
    hosts.wait(log.extend(0..20_000)).expect("committed");
    hosts.pass(9 * SECOND);
    assert_eq!(log.len(), 20_000);
    hosts.pass(2 * SECOND);
    assert!(log.is_empty(), "{} are left", log.len());
}

#[test]
fn log_10_a_limit_needs_only_a_quorum() {
    let mut hosts = three_servers(5);
    let logs = open_all(&mut hosts, true);
    let store = <Store>::new(&hosts.node_at(0), "app");
    hosts.wait(store.log::<u32>("other")).expect("created");
    hosts.wait(logs[0].set_max_age(600 * SECOND)).expect("set");
    (0..3).for_each(|at| hosts.crash(HostId(at)));
    drop((logs, store));
    let stores = [0, 1].map(|at| <Store>::new(&hosts.start(HostId(at)), "app"));
    hosts.wait(stores[0].when().online());
    let other = hosts.wait(stores[0].log::<u32>("other")).expect("opened");
    hosts.wait(other.set_max_age(None)).expect("it has no limit");
    hosts.wait(other.set_max_age(SECOND)).expect("set");
    assert_eq!(other.max_age(), Some(SECOND));
    let log = open(&mut hosts, 0, true);
    hosts.wait(log.set_max_age(700 * SECOND)).expect("set");
}
