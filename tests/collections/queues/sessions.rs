//! The sessions of workers and locks, and TTLs, through stalls and outages.

use futures::FutureExt as _;
use mosaik::collections::{Error, NewJob};
use mosaik_sim::{Cluster, Fault};

use super::shop::{Process, SECOND, join, next, shop};
use crate::common::{log, simulated_nodes::Nodes as _};

fn fill_volume(cluster: &mut Cluster, process: &Process) {
    let volume = cluster.world().volume(process.host);
    volume.set_capacity(Some(volume.used()));
}

#[test]
fn col_18_a_successor_that_cannot_come_online_does_not_keep_the_lock_and_the_job() {
    let (mut cluster, [healthy, _other, mut victim]) = shop(1);
    let queue = healthy.queue::<u8>(&mut cluster);
    cluster.wait(queue.push(1)).expect("committed");
    let mut worker = victim.queue::<u8>(&mut cluster).worker(1);
    let _job = next(&mut cluster, &mut worker);
    let _guard = cluster.wait(victim.store.lock("leader").lock()).expect("locked");

    fill_volume(&mut cluster, &victim);
    for key in 0..30 {
        let _ =
            cluster.wait(healthy.store.map::<u8, String>("data").insert(key, "x".repeat(100_000)));
    }
    cluster.world().kill(victim.host);
    victim.restart(&mut cluster);
    let lock = healthy.store.lock("leader");
    let _guard =
        cluster.within(8 * SECOND, lock.lock()).expect("the lock is free").expect("locked");
    assert!(cluster.within(SECOND, queue.worker(1).next()).is_some());
    assert!(!victim.store.is_online());
}

#[test]
fn que_31_a_worker_that_is_cut_off_starts_no_job_and_learns_that_its_job_is_lost() {
    let (mut cluster, [server, _second, _third]) = shop(2);
    let queue = server.queue::<u8>(&mut cluster);
    cluster.wait(queue.push_many([1, 2])).expect("committed");
    let client = Process::client(&mut cluster);
    let mut worker = client.queue::<u8>(&mut cluster).worker(2);
    let job = next(&mut cluster, &mut worker);
    cluster.assert_pending(10 * SECOND, job.lost());

    cluster.isolate(client.host);
    cluster.wait(job.lost());
    assert_eq!(queue.stats().running, 2, "the worker knows before the leader acts");
    cluster.assert_pending(20 * SECOND, worker.next());
    assert_eq!(queue.stats().ready, 2);
    assert!(log::lines("a worker was lost") > 0);
}

#[test]
fn a_job_learns_that_it_was_removed() {
    let (mut cluster, [server, other, _third]) = shop(3);
    let queue = server.queue::<u8>(&mut cluster);
    let id = cluster.wait(queue.push(1)).expect("committed");
    let mut worker = other.queue::<u8>(&mut cluster).worker(1);
    let job = next(&mut cluster, &mut worker);
    assert!(!job.is_lost());
    drop(queue.remove(id));
    assert!(cluster.within(SECOND / 2, job.lost()).is_some());
}

#[test]
fn col_19_a_longer_timeout_keeps_a_job_and_a_lock_through_a_stall() {
    let (mut cluster, [server, _second, _third]) = shop(4);
    let queue = server.queue::<u8>(&mut cluster);
    cluster.wait(queue.push(1)).expect("committed");
    let client = Process::client(&mut cluster);
    let mut worker = client.queue::<u8>(&mut cluster).worker(1).with_session_timeout(20 * SECOND);
    let job = next(&mut cluster, &mut worker);
    let lock = client.store.lock("leader").with_session_timeout(20 * SECOND);
    let guard = cluster.wait(lock.lock()).expect("locked");

    cluster.world().inject(Fault::Freeze(client.host, 10 * SECOND));
    cluster.pass(30 * SECOND);
    assert!(!job.is_lost() && !guard.is_lost());

    cluster.isolate(client.host);
    let cut = cluster.now();
    cluster.wait(guard.lost());
    assert!(cluster.now().since(cut) >= 19 * SECOND);
    assert!(server.store.lock("leader").is_locked(), "the holder knows first");
    let lock = server.store.lock("leader");
    assert!(cluster.within(2 * SECOND, lock.lock()).is_some());
    assert!(cluster.within(SECOND, queue.worker(1).next()).is_some());
}

#[test]
fn a_finished_and_a_running_job_are_not_repeated_after_an_outage() {
    let (mut cluster, mut servers) = shop(5);
    let client = Process::client(&mut cluster);
    let queue = client.queue::<u8>(&mut cluster);
    cluster.wait(queue.push_many([1, 2, 3])).expect("committed");
    let mut worker = queue.worker(3);
    let [finished, running, without_effect] = [(); 3].map(|()| next(&mut cluster, &mut worker));

    servers.iter().for_each(|server| cluster.crash(server.host));
    cluster.pass(5 * SECOND);
    let confirmed = finished.confirm();
    let effect = client.store.counter("sent").add(1);
    let results =
        cluster.wait(async { futures::join!(confirmed, effect, without_effect.confirm()) });
    assert!(matches!(results, (Err(_), Err(_), Err(_))));
    servers.iter_mut().for_each(|server| server.restart(&mut cluster));

    let again = next(&mut cluster, &mut worker);
    assert_eq!(*again, 3, "a confirmation is not repeated behind a write that has failed");
    cluster.assert_pending(10 * SECOND, worker.next());
    assert!(!running.is_lost());
    cluster.wait(running.confirm()).expect("still held");
    assert_eq!(queue.len(), 1);
}

#[test]
fn col_20_ttls_leave_time_to_renew_after_an_outage_but_delays_do_not_wait() {
    for ttl in [SECOND, 10 * SECOND] {
        let (mut cluster, servers) = shop(6);
        let leader = servers.iter().find(|server| server.leads()).expect("a leader");
        let holders = leader.store.map::<u8, u8>("holders");
        let queue = leader.queue::<u8>(&mut cluster);
        cluster.wait(queue.push(NewJob::new(1).after(10 * SECOND))).expect("committed");
        for key in [1, 2] {
            cluster.wait(holders.insert_for(key, key, ttl)).expect("committed");
        }
        cluster.pass(ttl * 4 / 5);
        let followers = servers.iter().filter(|server| server.host != leader.host);
        let mends: Vec<_> = followers.map(|server| cluster.isolate(server.host)).collect();
        cluster.pass(15 * SECOND);
        mends.into_iter().for_each(|mend| cluster.world().inject(mend));

        cluster.wait(leader.store.when().online());
        cluster.pass(ttl / 2);
        assert!(cluster.wait(holders.touch_if(&1, &1)).expect("committed").matched(), "{ttl:?}");
        assert!(!cluster.wait(holders.touch_if(&2, &1)).expect("committed").matched());
        assert_eq!((holders.len(), queue.stats().ready), (2, 1));
        cluster.pass(ttl * 3 / 4);
        assert!(holders.keys().eq([1]), "{ttl:?}");
    }
}

#[test]
fn que_27_a_late_transaction_does_not_overwrite_the_next_job_of_its_key() {
    let (mut cluster, [server, _second, _third]) = shop(7);
    let queue = server.queue::<u8>(&mut cluster).with_retries(0);
    let status = server.store.cell::<u8>("status");
    let mut slow = queue.worker(1).with_ack_timeout(2 * SECOND);
    join(&mut cluster, &mut slow);
    cluster
        .wait(queue.push_many([1, 2].map(|job| NewJob::new(job).ordered_by(7))))
        .expect("committed");
    let first = next(&mut cluster, &mut slow);
    let mut other = queue.worker(1);
    let second = next(&mut cluster, &mut other);
    let set = |job: &mosaik::collections::Job<u8>| {
        server.store.transact().then(&status, Some(**job)).confirming(job)
    };
    cluster.wait(set(&second)).expect("committed");
    assert!(matches!(cluster.wait(set(&first)), Err(Error::JobLost(_))));
    assert_eq!((status.get(), queue.stats().dead), (Some(2), 1));
    assert!(first.lost().now_or_never().is_some());
}
