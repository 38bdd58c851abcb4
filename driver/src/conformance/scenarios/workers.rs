//! Shared streams: each item goes to one of several workers.

use std::{sync::mpsc, time::Duration};

use mosaik_proto::internal::sorted::SortedMap;

use super::{Bench, Harness, connect, numbers, pair, produce, send_all};
use crate::streams::{
    DeadLetter,
    worker::{Job, JobExpired, Worker},
};

/// Waits for the worker's next job, with the bench's timeout.
async fn next<H: Harness>(bench: &Bench<H>, worker: &mut Worker<u64>) -> Job<u64> {
    bench.soon(worker.next()).await.expect("the network is running")
}

/// STR-29, STR-31: each job is acknowledged by exactly one worker, even when workers are slow,
/// exit, disconnect or return their jobs.
pub async fn str_29_each_item_goes_to_one_worker<H: Harness>(bench: Bench<H>) {
    const ITEMS: u64 = 400;
    let (a, b, c) = (bench.node("a"), bench.node("b"), bench.node("c"));
    connect(&bench, &a, &b).await;
    connect(&bench, &a, &c).await;
    let worker = |network: &crate::Network| {
        let consumer = network.streams().consumer_of(numbers());
        consumer.with_window(8, 1 << 16).shared("workers").build()
    };
    let producer = produce(&a);
    let (mut steady, mut slow, mut fickle, mut cut) =
        (worker(&b), worker(&b), worker(&b), worker(&c));
    bench.soon(producer.when().subscribed().minimum_of(4)).await;
    send_all(&bench, &producer, 0..ITEMS / 2).await;
    let mut done: SortedMap<u64, u32> = SortedMap::new();
    let mut finish = |job: Job<u64>| {
        assert_eq!(job.repeated(), job.deliveries() > 1);
        *done.entry(job.confirm()).or_default() += 1;
    };

    // Workers that do not acknowledge receive at most one window of jobs.
    let mut kept = Vec::new();
    for _ in 0..8 {
        kept.push(next(&bench, &mut slow).await);
        drop(next(&bench, &mut fickle).await);
    }
    let lost = next(&bench, &mut cut).await;
    bench.cut(&a, &c);
    send_all(&bench, &producer, ITEMS / 2..ITEMS).await;
    drop(fickle);
    let mut repeated = 0;
    for _ in 0..ITEMS - 8 {
        let job = next(&bench, &mut steady).await;
        repeated += u64::from(job.repeated());
        finish(job);
    }
    assert!(
        (1..=8 + 8 + 8).contains(&repeated),
        "{repeated} jobs were redelivered; expected only those held by other workers"
    );
    drop(lost);
    kept.into_iter().for_each(&mut finish);
    bench.soon(producer.flush()).await.expect("all jobs are confirmed");
    assert!(
        done.into_iter().eq((0..ITEMS).map(|item| (item, 1))),
        "each job must be done exactly once"
    );
    assert_eq!(producer.missed(), 0);
}

/// STR-31: a job that is in progress during a disconnect is not processed twice, whether it
/// finishes before or after the reconnect.
pub async fn str_31_a_lost_link_costs_no_work<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let producer = produce(&a);
    let mut worker = b.streams().consumer_of(numbers()).shared("workers").build();
    for before in [true, false] {
        bench.soon(producer.when().subscribed()).await;
        send_all(&bench, &producer, 0..3).await;
        let first = next(&bench, &mut worker).await;
        let second = next(&bench, &mut worker).await;
        bench.cut(&a, &b);
        bench.until(|| bench.ends(&a, &b) == 0).await;
        bench.soon(worker.when().unsubscribed()).await;
        if before {
            first.confirm();
            bench.mend(&a, &b);
            bench.soon(worker.when().subscribed()).await;
            second.confirm();
        } else {
            bench.mend(&a, &b);
            bench.soon(worker.when().subscribed()).await;
            second.confirm();
            first.confirm();
        }
        let third = next(&bench, &mut worker).await;
        assert_eq!(
            (*third, third.repeated()),
            (2, true),
            "a job prefetched before the disconnect must be marked as redelivered"
        );
        third.confirm();
        bench.soon(producer.flush()).await.expect("all jobs are confirmed");
        assert!(worker.try_next().is_err(), "no job is delivered twice");
    }
}

/// STR-35, STR-38, STR-39: the job that a hung worker started misses its deadline and becomes a dead letter; another worker
/// does those that it had prefetched.
pub async fn str_35_a_hung_worker_loses_its_jobs<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let (sink, dead) = mpsc::channel();
    let sink = move |letter: DeadLetter<u64>| drop(sink.send(letter));
    let producer = a.streams().producer_of(numbers()).with_max_deliveries(1);
    let producer =
        producer.with_dead_letter_sink(sink).build().expect("the stream has no producer yet");
    let worker = || b.streams().consumer_of(numbers()).shared("workers");
    let mut hung = worker().with_ack_timeout(Duration::from_millis(1)).build();
    send_all(&bench, &producer, 0..8).await;
    let stuck = next(&bench, &mut hung).await;
    let mut healthy = worker().build();
    for _ in 1..8 {
        let job = next(&bench, &mut healthy).await;
        assert!(!job.repeated(), "a recalled job must not count as redelivered");
        job.confirm();
    }
    bench.soon(producer.flush()).await.expect("all jobs are acknowledged or dead-lettered");
    assert!(dead.try_iter().map(|letter| letter.item().ok()).eq([Some(0)]));
    assert_eq!(stuck.extend_deadline(Duration::from_secs(1)), Err(JobExpired));
}
