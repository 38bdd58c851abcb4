//! A restored collection replaces one that programs have only opened since its deletion (STORE-96).

use std::time::Duration;

use futures::future::RemoteHandle;
use mosaik::{
    backup::{Error, RestoreOptions},
    collections::{CollectionConfig, Queue, Store},
    groups::{Admin, Blocked},
};
use mosaik_proto::collections::queue::Command;
use mosaik_sim::{Cluster, HostId};

use super::simulated::Backups;
use crate::common::simulated_nodes::{Nodes, modelled};

const SETTLE: Duration = Duration::from_secs(5);

fn config() -> CollectionConfig {
    CollectionConfig::default().with_founders(2)
}

fn open(cluster: &mut Cluster, host: HostId) -> Queue<u32> {
    Queue::new_with_config(&cluster.start(host), "mails", config())
}

fn only(name: &str) -> RestoreOptions {
    RestoreOptions::default().with_group(name)
}

/// Starts the guide's worker, which ends with its first job.
fn work(cluster: &mut Cluster, queue: &Queue<u32>) -> RemoteHandle<Option<u32>> {
    let queue = queue.clone();
    let (task, result) = futures::FutureExt::remote_handle(async move {
        let mut worker = queue.worker(1);
        let job = worker.next().await?;
        let value = *job;
        job.confirm().await.ok().map(|_| value)
    });
    cluster.world().host(HostId(1)).spawn(task);
    result
}

/// Returns three hosts whose queue was deleted, and a backup of it with the job 777.
fn deleted_queue(cluster: &mut Cluster) -> ([HostId; 3], Vec<u8>) {
    let hosts = [(); 3].map(|()| cluster.add_server());
    let queues = hosts.map(|host| open(cluster, host));
    cluster.wait(queues[0].when().online());
    cluster.wait(queues[0].push(777)).expect("committed");
    cluster.wait(queues[0].admin().redundant());
    let file = cluster.back_up(hosts[0]);
    cluster.wait(queues[0].delete()).expect("deleted");
    cluster.pass(SETTLE);
    (hosts, file)
}

/// Stops a host without a handover of its votes.
fn take_down(cluster: &mut Cluster, host: HostId) {
    let heal = cluster.isolate(host);
    cluster.stop(host);
    cluster.world().inject(heal);
}

fn is_read_only(admin: &Admin) -> bool {
    matches!(admin.status().blocked, Some(Blocked::Stopped(_)))
}

#[test]
fn store_96_a_running_worker_gets_the_job_of_a_restored_queue() {
    // With two voters, the successor loses its quorum with the host that is restored.
    for voters in [3, 2] {
        let mut cluster = modelled(1);
        let (hosts @ [a, ..], file) = deleted_queue(&mut cluster);
        let queues: Vec<_> = hosts[..voters].iter().map(|host| open(&mut cluster, *host)).collect();
        cluster.wait(queues[1].when().online());
        let job = work(&mut cluster, &queues[1]);
        cluster.pass(SETTLE);
        assert!(!queues[0].version().is_zero(), "the worker has written");

        take_down(&mut cluster, a);
        cluster.restore(a, &file, only("mails")).unwrap();
        let restored = open(&mut cluster, a);
        assert_eq!(cluster.wait(job), Some(777));
        cluster.wait_until(|| restored.is_online() && restored.is_empty());
    }
}

#[test]
fn store_96_a_job_that_was_pushed_since_the_deletion_is_never_replaced() {
    let mut cluster = modelled(2);
    let (hosts @ [a, b, _], file) = deleted_queue(&mut cluster);
    let queues = hosts.map(|host| open(&mut cluster, host));
    cluster.wait(queues[1].when().online());
    cluster.wait(queues[1].execute(Command::EnableSessions)).unwrap();
    cluster.wait(queues[1].admin().redundant());
    take_down(&mut cluster, a);
    cluster.wait(queues[1].push(1)).unwrap();

    // Host a has not seen the job, so only the other members can protect it.
    cluster.restore(a, &file, only("mails")).unwrap();
    let restored = open(&mut cluster, a);
    cluster.wait_until(|| is_read_only(&restored.admin()));
    assert!(queues[2].is_online() && queues[2].len() == 1);

    // A snapshot hides the commands.
    for is_compacted in [false, true] {
        if is_compacted {
            let queue = open(&mut cluster, b);
            cluster.wait(queue.when().online());
            cluster.wait(queue.admin().compact()).unwrap();
        }
        take_down(&mut cluster, b);
        let result = cluster.restore(b, &file, only("mails").with_replace(true));
        assert!(matches!(result, Err(Error::NotDeleted { .. })), "{result:?}");
    }
}

#[test]
fn store_96_a_store_tells_locks_and_sessions_from_content() {
    let writes: [fn(&mut Cluster, &Store); 5] = [
        |_, _| {},
        |cluster, store| {
            cluster.wait(store.map::<u32, u32>("rows").insert(2, 2)).unwrap();
        },
        |cluster, store| {
            let write = store.map::<u32, u32>("rows").insert_for(2, 2, Duration::from_secs(600));
            cluster.wait(write).unwrap();
        },
        |cluster, store| {
            cluster.wait(store.counter("hits").add(1)).unwrap();
        },
        |cluster, store| {
            let log = cluster.wait(store.log::<u32>("events")).unwrap();
            cluster.wait(log.append(1)).unwrap();
        },
    ];
    for (number, write) in writes.into_iter().enumerate() {
        let mut cluster = modelled(3);
        let host = cluster.add_server();
        let node = cluster.start(host);
        let store = <Store>::new(&node, "app");
        cluster.wait(store.map::<u32, u32>("rows").insert(1, 1)).unwrap();
        let file = cluster.back_up(host);
        cluster.wait(store.delete()).unwrap();

        let store = <Store>::new(&node, "app");
        cluster.wait(store.admin().when().online());
        let _queue = cluster.wait(store.queue::<u32>("mails")).unwrap();
        let _log = cluster.wait(store.log::<u32>("events")).unwrap();
        let lock = store.lock("leader");
        let _guard = cluster.wait(lock.lock()).unwrap();
        cluster.wait(store.map::<u32, u32>("present").insert_ephemeral(1, 1)).unwrap();
        write(&mut cluster, &store);
        take_down(&mut cluster, host);

        let result = cluster.restore(host, &file, only("app"));
        let is_refused = matches!(result, Err(Error::NotDeleted { .. }));
        assert!(if number == 0 { result.is_ok() } else { is_refused }, "{number}: {result:?}");
    }
}

#[test]
fn store_96_a_trial_restore_leaves_the_locks_of_the_original_alone() {
    let mut cluster = modelled(4);
    let [original, trial] = [(); 2].map(|()| cluster.add_server());
    let store = <Store>::new(&cluster.start(original), "app");
    let lock = store.lock("leader");
    cluster.wait(store.admin().when().online());
    let guard = cluster.wait(lock.lock()).unwrap();
    let file = cluster.back_up(original);
    cluster.restore(trial, &file, RestoreOptions::default()).unwrap();
    let copy = <Store>::new(&cluster.start(trial), "app");
    cluster.wait_until(|| is_read_only(&copy.admin()));
    assert!(!guard.is_lost());
}
