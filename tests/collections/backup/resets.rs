//! What a restore discards is never mistaken for what follows it.

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    backup::RestoreOptions,
    collections::{Change, Log, LogError, Map},
};

use super::simulated::Backups;
use crate::common::simulated_nodes::{Nodes, modelled};

#[test]
fn log_06_a_reset_outlasts_restarts_and_reaches_new_members() {
    let mut cluster = modelled(1);
    let [old, new, late] = [(); 3].map(|()| cluster.add_server());
    let node = cluster.start(old);
    let (log, map) = (Log::<u32>::new(&node, "events"), Map::<u32, u32>::new(&node, "map"));
    let kept = cluster.wait(log.extend(0..10)).unwrap().end - 1;
    cluster.wait(map.insert(1, 1)).unwrap();
    let file = cluster.back_up(old);
    let lost = cluster.wait(log.extend(10..30)).unwrap().end - 1;
    let version = cluster.wait(map.insert(2, 2)).unwrap();
    cluster.stop(old);

    cluster.restore(new, &file, RestoreOptions::default()).unwrap();
    let log = Log::<u32>::new(&cluster.start(new), "events");
    let next = cluster.wait(log.append(100)).unwrap();
    cluster.wait(log.compact()).unwrap();
    cluster.stop(new);
    let mut open = Vec::new();
    for host in [new, late] {
        let node = cluster.start(host);
        let (log, map) = (Log::<u32>::new(&node, "events"), Map::<u32, u32>::new(&node, "map"));
        assert_eq!(cluster.wait(log.read_after(Some(lost)).next()), Some(Err(LogError::Reset)));
        for valid in [kept, next - 1] {
            assert_eq!(cluster.wait(log.read_after(Some(valid)).next()), Some(Ok((next, 100))));
        }
        let change = cluster.wait(map.changes_since(version).next());
        assert!(matches!(change, Some(Change::Reset { entries, .. }) if entries == [(1, 1)]));
        open.push((log, map));
    }
}

#[test]
fn store_72_a_collection_that_the_backup_lacks_repeats_no_offset() {
    let mut cluster = modelled(2);
    let [old, new, other] = [(); 3].map(|()| cluster.add_server());
    let node = cluster.start(old);
    cluster.wait(Map::<u32, u32>::new(&node, "map").insert(1, 1)).unwrap();
    let file = cluster.back_up(old);
    let lost = ["a", "b", "c"].map(|name| {
        let log = Log::<u32>::new(&node, name);
        cluster.wait(log.extend(0..30)).unwrap().end - 1
    });
    cluster.stop(old);
    cluster.restore(new, &file, RestoreOptions::default()).unwrap();

    let check = |cluster: &mut mosaik_sim::Cluster, host, name: &str, lost| {
        let log = Log::<u32>::new(&cluster.start(host), name);
        assert!(cluster.wait(log.extend(0..50)).unwrap().start > lost, "{name}");
        assert_eq!(cluster.wait(log.read_after(Some(lost)).next()), Some(Err(LogError::Reset)));
    };
    // No restored group is open yet.
    check(&mut cluster, new, "a", lost[0]);
    cluster.start(other);
    cluster.pass(Duration::from_secs(2));
    check(&mut cluster, other, "b", lost[1]);

    // The restored host is replaced.
    let maps = [new, other].map(|host| Map::<u32, u32>::new(&cluster.start(host), "map"));
    cluster.wait_until(|| maps[1].try_contains_key(&1) == Ok(true));
    cluster.stop(new);
    cluster.pass(Duration::from_secs(5));
    check(&mut cluster, other, "c", lost[2]);
}
