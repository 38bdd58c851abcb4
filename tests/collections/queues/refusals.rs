//! Writes that the state machine refuses after their futures were dropped (GRP-70, GRP-145, GRP-154).

use mosaik::collections::{self, Error, JobId, Queue, best_effort};
use mosaik_sim::Cluster;

use super::shop::{SECOND, next, shop};
use crate::{collections::failure_scopes::in_task, common::simulated_nodes::Nodes as _};

/// The size of a job of one byte.
const JOB: u64 = 193;

fn is_reported<T, R>(result: Result<R, Error<T>>) -> bool {
    matches!(result, Err(Error::Unknown(_)))
}

#[test]
fn a_loader_learns_of_a_full_queue_although_a_worker_drains_it() {
    let (mut cluster, [server, _second, _third]) = shop(1);
    let standalone = Queue::<u8>::new(&server.network, "alone");
    cluster.wait(standalone.when().online());
    for queue in [server.queue::<u8>(&mut cluster), standalone] {
        let queue = queue.with_max_bytes(3 * JOB);
        (0..5).for_each(|job| drop(queue.push(job)));
        cluster.pass(SECOND);
        let mut worker = queue.worker(1);
        let confirmed = [(); 3].map(|()| {
            let job = next(&mut cluster, &mut worker);
            cluster.wait(job.confirm()).is_ok()
        });
        assert_eq!(
            (confirmed, queue.len()),
            ([false, true, true], 0),
            "reported once, and committed"
        );
        assert!(is_reported(cluster.wait(queue.push(5))));
        cluster.wait(queue.push(5)).expect("the refusal was reported");
    }
}

#[test]
fn a_worker_learns_of_every_refusal_of_its_output() {
    let (mut cluster, [server, _second, _third]) = shop(5);
    let input = server.queue::<u8>(&mut cluster);
    let output =
        cluster.wait(server.store.queue::<u8>("output")).expect("opened").with_max_bytes(0);
    cluster.wait(input.push_many(0..4)).expect("committed");
    let mut worker = input.worker(1);
    for _ in 0..4 {
        let job = next(&mut cluster, &mut worker);
        drop(output.push(*job));
        assert!(matches!(cluster.wait(job.confirm()), Err(Error::Unknown(_))));
    }
}

#[test]
fn a_write_in_flight_behind_a_refused_one_does_not_succeed() {
    let (mut cluster, [server, _second, _third]) = shop(2);
    let queue = server.queue::<u8>(&mut cluster).with_max_bytes(0);
    drop(queue.push(1));
    let last = cluster.wait(server.store.counter("visits").add(1));
    assert!(matches!(last, Err(Error::Unknown(_))), "{last:?}");
}

#[test]
fn each_kind_of_refusal_fails_the_next_awaited_write() {
    let (mut cluster, [server, _second, _third]) = shop(3);
    let store = &server.store;
    let queue = server.queue::<u8>(&mut cluster).with_max_bytes(JOB);
    let visits = store.counter("visits");
    let steps: collections::Vec<u8> = store.vec("steps");
    let id = cluster.wait(queue.push(1)).expect("committed");
    let mut worker = queue.worker(1);
    let job = next(&mut cluster, &mut worker);
    let refusals: [&dyn Fn(); 5] = [
        &|| drop(store.transact().then(&visits, 1).then(&queue, 2.into()).commit()),
        &|| drop(queue.push_many([2, 3])),
        // The first write of a collection also declares its types.
        &|| drop(steps.insert(1, 0)),
        &|| drop(steps.insert(1, 0)),
        &|| {
            drop(queue.remove(id));
            drop(store.transact().then(&visits, 1).confirming(&job).commit());
        },
    ];
    for (case, refuse) in refusals.into_iter().enumerate() {
        refuse();
        cluster.pass(SECOND);
        assert!(is_reported(cluster.wait(visits.add(1))), "case {case}");
    }

    // Neither an awaited refusal nor an empty result is passed on.
    assert!(matches!(cluster.wait(steps.insert(1, 0)), Err(Error::OutOfRange(_))));
    drop(steps.pop_back());
    cluster.wait(visits.add(1)).expect("committed");
    assert_eq!(visits.get(), 7, "the writes that have reported are applied too");
}

#[test]
fn a_lock_does_not_take_the_report_of_a_failed_write() {
    let (mut cluster, [server, _second, _third]) = shop(4);
    let texts = server.store.map::<u8, String>("texts");
    drop(texts.insert(1, "x".repeat(9 << 20)));
    let lock = server.store.lock("reindex");
    assert!(is_reported(cluster.wait(lock.lock())));
    drop(cluster.wait(lock.lock()).expect("locked"));
    assert!(is_reported(cluster.wait(texts.insert(2, String::new()))));
}

#[test]
fn each_kind_of_refusal_is_reported_by_its_handles() {
    let (mut cluster, [server, _second, _third]) = shop(3);
    let store = &server.store;
    let queue = server.queue::<u8>(&mut cluster).with_max_bytes(JOB);
    let visits = store.counter("visits");
    let steps: collections::Vec<u8> = store.vec("steps");
    let id = cluster.wait(queue.push(1)).expect("committed");
    let mut worker = queue.worker(1);
    let job = next(&mut cluster, &mut worker);
    let through_visits = |cluster: &mut Cluster| is_reported(cluster.wait(visits.add(1)));
    let through_queue = |cluster: &mut Cluster| is_reported(cluster.wait(queue.remove(JobId(0))));
    let through_steps = |cluster: &mut Cluster| is_reported(cluster.wait(steps.pop_back()));

    drop(store.transact().then(&visits, 1).then(&queue, 2.into()).commit());
    cluster.pass(SECOND);
    assert!(through_visits(&mut cluster) && through_queue(&mut cluster));
    drop(queue.push_many([2, 3]));
    cluster.pass(SECOND);
    assert!(through_queue(&mut cluster));
    // The first write of a collection also declares its types.
    for _ in 0..2 {
        drop(steps.insert(1, 0));
        cluster.pass(SECOND);
        assert!(through_steps(&mut cluster));
    }
    drop(queue.remove(id));
    drop(store.transact().then(&visits, 1).confirming(&job).commit());
    cluster.pass(SECOND);
    assert!(through_visits(&mut cluster));

    // Neither an awaited refusal nor an empty result is passed on.
    assert!(matches!(cluster.wait(steps.insert(1, 0)), Err(Error::OutOfRange(_))));
    drop(steps.pop_back());
    assert!(!through_steps(&mut cluster));
    cluster.wait(visits.add(1)).expect("committed");
    assert_eq!(visits.get(), 4);
}

#[test]
fn a_job_whose_effect_was_never_sent_is_delivered_again() {
    let (mut cluster, [server, _second, _third]) = shop(6);
    let queue = server.queue::<u8>(&mut cluster);
    cluster.wait(queue.push(1)).expect("committed");
    let mut worker = queue.worker(1);
    let job = next(&mut cluster, &mut worker);
    drop(server.store.cell::<String>("text").write("x".repeat(9 << 20)));
    assert!(is_reported(cluster.wait(job.confirm())));
    let again = next(&mut cluster, &mut worker);
    assert_eq!(again.deliveries(), 2);
    cluster.wait(again.confirm()).expect("the failure is older than this delivery");
}

#[test]
fn a_confirmation_reports_neither_a_producer_nor_another_job() {
    let (mut cluster, [server, _second, _third]) = shop(7);
    let queue = server.queue::<u8>(&mut cluster);
    let producer = queue.clone().with_max_bytes(0);
    cluster.wait(queue.push_many([1, 2])).expect("committed");
    let mut worker = queue.worker(2);
    let [removed, job] = [(); 2].map(|()| next(&mut cluster, &mut worker));
    cluster.wait(queue.remove(removed.id())).expect("committed");
    drop(removed.confirm());
    let producer = in_task(&mut cluster, async move || {
        drop(producer.push(3));
        producer
    });
    cluster.pass(SECOND);
    cluster.wait(job.confirm()).expect("confirmed");
    cluster.wait(queue.push(4)).expect("committed");
    assert!(is_reported(cluster.wait(producer.push(3))));
}

#[test]
fn que_49_only_a_jobs_own_lost_write_uses_up_an_attempt() {
    let (mut cluster, [server, _second, _third]) = shop(8);
    let queue = server.queue::<u8>(&mut cluster);
    let values = server.store.vec::<serde_json::Value>("values");
    cluster.wait(queue.push(1)).expect("committed");
    let mut worker = queue.worker(1);
    let mut job = next(&mut cluster, &mut worker);
    for (seconds, in_transaction) in [(1, false), (2, true), (4, false)] {
        let values = values.clone();
        in_task(&mut cluster, async move || drop(values.push_back(true.into())));
        let refused_at = cluster.now();
        if in_transaction {
            assert!(is_reported(cluster.wait(server.store.transact().confirming(&job))));
            drop(job);
        } else {
            assert!(is_reported(cluster.wait(job.confirm())));
        }
        job = next(&mut cluster, &mut worker);
        assert_eq!((job.deliveries(), cluster.now().since(refused_at).as_secs()), (1, seconds));
    }
    drop(values.push_back(true.into()));
    assert!(is_reported(cluster.wait(job.confirm())));
    let job = next(&mut cluster, &mut worker);
    assert_eq!(job.deliveries(), 2);
    best_effort(|| values.push_back(true.into()));
    cluster.wait(job.confirm()).expect("confirmed");
}
