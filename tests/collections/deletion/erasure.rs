//! The data of a collection that was deleted from a store leaves the disks (GRP-134).

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use mosaik::{backup, collections::Store};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::{Nodes, modelled};

const PRIVATE: &str = "the address of customer seven";
const SECOND: Duration = Duration::from_secs(1);
const PROMISED: Duration = Duration::from_secs(60);

/// Starts three voters of a store that has so much other data.
fn start(seed: u64, other_bytes: usize) -> (Cluster, [(HostId, Store); 3]) {
    let mut cluster = modelled(seed);
    let hosts = [(); 3].map(|()| {
        let host = cluster.add_node(Role::Server, |builder| builder);
        (host, Store::new(&cluster.start(host), "shop"))
    });
    let products = hosts[0].1.map::<u32, String>("products");
    cluster.wait(products.insert(0, "x".repeat(other_bytes))).expect("committed");
    for (_, store) in &hosts {
        cluster.wait(store.admin().redundant());
    }
    (cluster, hosts)
}

fn files_with_data(cluster: &mut Cluster, host: HostId) -> Vec<PathBuf> {
    let volume = cluster.world().volume(host);
    let mut files = volume.files();
    files.retain(|file| {
        String::from_utf8_lossy(&volume.read(file).expect("a file")).contains(PRIVATE)
    });
    files
}

#[track_caller]
fn assert_erased(cluster: &mut Cluster, host: HostId) {
    let save = async { backup::save("/data", "/backup/later", |_| {}) };
    cluster.world().run_on(host, save).expect("no violation").expect("saved");
    assert_eq!(files_with_data(cluster, host), [] as [PathBuf; 0], "on {host}");
}

#[test]
fn grp_134_a_small_log_and_cached_responses_keep_no_deleted_value() {
    let (mut cluster, hosts) = start(1, 10);
    let inbox = hosts[0].1.vec::<String>("inbox");
    cluster.wait(inbox.extend([PRIVATE.into(), PRIVATE.into()])).unwrap();
    cluster.wait(inbox.pop_front()).unwrap();
    cluster.wait(inbox.delete()).unwrap();
    assert!(!files_with_data(&mut cluster, hosts[0].0).is_empty());
    cluster.pass(PROMISED);
    for (host, store) in hosts {
        assert_erased(&mut cluster, host);
        assert_eq!(store.map::<u32, String>("products").len(), 1);
    }
}

#[test]
fn grp_134_restarts_and_an_absence_only_delay_the_erasure() {
    // The absent member replays the log in the first case, and fetches a snapshot in the second.
    for restarts_again in [false, true] {
        let (mut cluster, [(a, store), (b, _second), (away, _third)]) = start(2, 100_000);
        let customer = store.cell::<String>("customer");
        cluster.wait(customer.set(PRIVATE.into())).unwrap();
        cluster.pass(SECOND);
        cluster.stop(away);
        cluster.wait(customer.delete()).unwrap();
        let restart = |cluster: &mut Cluster| {
            [a, b].map(|host| {
                cluster.crash(host);
                <Store>::new(&cluster.start(host), "shop")
            })
        };
        let _stores = restart(&mut cluster);
        cluster.pass(PROMISED);
        assert_erased(&mut cluster, a);
        assert_erased(&mut cluster, b);
        let _stores = restarts_again.then(|| restart(&mut cluster));

        let store = <Store>::new(&cluster.start(away), "shop");
        cluster.wait(store.when().online());
        cluster.pass(SECOND);
        cluster.stop(away);
        let _store = <Store>::new(&cluster.start(away), "shop");
        cluster.pass(PROMISED);
        assert_erased(&mut cluster, away);
    }
}

#[test]
fn grp_134_the_tail_of_a_long_log_keeps_no_file() {
    let mut cluster = modelled(3);
    let host = cluster.add_node(Role::Server, |builder| builder.with_log_bytes(1 << 30, 20_000));
    let store = <Store>::new(&cluster.start(host), "shop");
    let customer = store.cell::<String>("customer");
    cluster.wait(customer.set(PRIVATE.into())).unwrap();
    cluster.wait(customer.delete()).unwrap();
    let products = store.map::<u32, String>("products");
    for key in 0..60 {
        cluster.wait(products.insert(key, "x".repeat(3_000))).unwrap();
        cluster.pass(SECOND);
    }
    assert_erased(&mut cluster, host);
}

#[test]
fn grp_134_frequent_deletions_share_snapshots() {
    let (mut cluster, hosts) = start(4, 100_000);
    let (host, store) = &hosts[0];
    let mut snapshots = BTreeSet::new();
    for round in 0..60 {
        let cell = store.cell::<String>(format!("customer-{round}").as_str());
        cluster.wait(cell.set(if round == 0 { PRIVATE } else { "other" }.into())).unwrap();
        cluster.wait(cell.delete()).unwrap();
        cluster.pass(SECOND);
        let files = cluster.world().volume(*host).files().into_iter();
        snapshots.extend(files.filter(|file| file.extension().is_some_and(|end| end == "snap")));
    }
    assert!((3..=4).contains(&snapshots.len()), "{snapshots:?}");
    assert_erased(&mut cluster, *host);
}
