//! Jobs that push their successor under their own deduplication key (QUE-43).

use mosaik::collections::{Error, NewJob};

use super::shop::{SECOND, next, shop};

#[test]
fn que_43_a_chain_continues_whatever_its_period_is() {
    let (mut cluster, [server, second, _third]) = shop(1);
    let queue = server.queue::<u8>(&mut cluster).with_dedup_window(3 * SECOND);
    let seeder = second.queue::<u8>(&mut cluster);
    let mut worker = queue.worker(1);
    for period in [0, 1, 3, 4] {
        let tick = |run| NewJob::new(run).after(period * SECOND).once(period);
        cluster.wait(queue.push(tick(0))).expect("committed");
        for run in 0..3 {
            let job = next(&mut cluster, &mut worker);
            let successor = server.store.transact().then(&queue, tick(run + 1));
            cluster.wait(successor.confirming(&job)).expect("committed");
            assert_eq!((*job, queue.len()), (run, 1), "{period} s");
            cluster.wait(seeder.push(tick(9))).expect("a duplicate of the successor");
            assert_eq!(seeder.len(), 1);
        }
        cluster.wait(queue.purge(None)).expect("purged");
    }
}

#[test]
fn que_43_other_follow_ups_are_still_duplicates() {
    let (mut cluster, [server, _second, _third]) = shop(2);
    let queue = server.queue::<u8>(&mut cluster);
    let page = |number: u8| NewJob::new(number).once(number);
    cluster.wait(queue.push_many([page(1), page(2)])).expect("committed");
    let mut worker = queue.worker(1);
    for left in [1, 0] {
        let job = next(&mut cluster, &mut worker);
        let links = server.store.transact().then(&queue, page(1)).then(&queue, page(2));
        cluster.wait(links.confirming(&job)).expect("committed");
        assert_eq!(queue.len(), left);
    }
}

#[test]
fn que_43_a_revived_job_continues_its_chain() {
    let (mut cluster, [server, _second, _third]) = shop(3);
    let queue = server.queue::<u8>(&mut cluster);
    let tick = |run| NewJob::new(run).after(SECOND).once("tick");
    cluster.wait(queue.push(tick(0))).expect("committed");
    let mut worker = queue.worker(1);
    // The first job was pushed before the worker joined, and so has no hash of its key.
    for run in 0..2 {
        let job = next(&mut cluster, &mut worker);
        let id = job.id();
        cluster.wait(job.reject("no")).expect("rejected");
        cluster.wait(queue.revive(id)).expect("revived");
        let job = next(&mut cluster, &mut worker);
        let successor = server.store.transact().confirming(&job).then(&queue, tick(run));
        cluster.wait(successor).expect("committed");
        assert_eq!(queue.len(), 1, "run {run}");
    }
}

#[test]
fn que_43_a_successor_obeys_the_limit_of_its_queue() {
    let (mut cluster, [server, _second, _third]) = shop(4);
    let queue = server.queue::<String>(&mut cluster).with_max_bytes(300);
    let tick = |bytes| NewJob::new("x".repeat(bytes)).after(SECOND).once("tick");
    cluster.wait(queue.push(tick(1))).expect("committed");
    let job = next(&mut cluster, &mut queue.worker(1));
    let succeed = |bytes| server.store.transact().then(&queue, tick(bytes)).confirming(&job);
    assert!(matches!(cluster.wait(succeed(500)), Err(Error::Full(..))));
    cluster.wait(succeed(100)).expect("it fits into twice the limit");
    assert_eq!(queue.stats().delayed, 1);
}
