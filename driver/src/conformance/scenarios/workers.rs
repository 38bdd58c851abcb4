//! Shared streams: each item goes to one of several workers.

use std::{collections::BTreeMap, sync::mpsc, time::Duration};

use super::{Bench, Harness, meet, numbers};
use crate::streams::{
    DeadLetter,
    worker::{Job, JobExpired, Worker},
};

/// The next job, within the bench's limit.
async fn next<H: Harness>(bench: &Bench<H>, worker: &mut Worker<u64>) -> Job<u64> {
    bench.soon(worker.next()).await.expect("the network is there")
}

/// STR-29, STR-31: each item is done by one worker, whatever the others do: one is slow, one goes in the middle, one loses
/// its link, one gives everything back once.
pub async fn str_29_each_item_goes_to_one_worker<H: Harness>(bench: Bench<H>) {
    const ITEMS: u64 = 400;
    let (a, b, c) = (bench.node("a"), bench.node("b"), bench.node("c"));
    meet(&bench, &a, &b).await;
    meet(&bench, &a, &c).await;
    let worker = |network: &crate::Network| {
        let consumer = network.streams().consumer_of(numbers());
        consumer.with_window(8, 1 << 16).shared("workers").build()
    };
    let producer = a.streams().producer_of(numbers()).build().expect("the only one");
    let (mut steady, mut slow, mut fickle, mut cut) =
        (worker(&b), worker(&b), worker(&b), worker(&c));
    bench.soon(producer.when().subscribed().minimum_of(4)).await;
    for item in 0..ITEMS / 2 {
        bench.soon(producer.send(item)).await.expect("online");
    }
    let mut done: BTreeMap<u64, u32> = BTreeMap::new();
    let mut finish = |job: Job<u64>| {
        assert_eq!(job.repeated(), job.deliveries() > 1);
        *done.entry(job.confirm()).or_default() += 1;
    };

    // Those who do not confirm get no more than their window.
    let mut kept = Vec::new();
    for _ in 0..8 {
        kept.push(next(&bench, &mut slow).await);
        drop(next(&bench, &mut fickle).await);
    }
    let lost = next(&bench, &mut cut).await;
    bench.cut(&a, &c);
    for item in ITEMS / 2..ITEMS {
        bench.soon(producer.send(item)).await.expect("online");
    }
    drop(fickle);
    let mut repeated = 0;
    for _ in 0..ITEMS - 8 {
        let job = next(&bench, &mut steady).await;
        repeated += u64::from(job.repeated());
        finish(job);
    }
    assert!((1..=8 + 8 + 8).contains(&repeated), "{repeated}: what others had, and nothing else");
    drop(lost);
    kept.into_iter().for_each(&mut finish);
    bench.soon(producer.flush()).await.expect("all is confirmed");
    assert!(done.into_iter().eq((0..ITEMS).map(|item| (item, 1))), "each once");
    assert_eq!(producer.missed(), 0);
}

/// STR-31: a worker that goes on while its link is lost does nothing twice, whether it ends before the link is back or after.
pub async fn str_31_a_lost_link_costs_no_work<H: Harness>(bench: Bench<H>) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    meet(&bench, &a, &b).await;
    let producer = a.streams().producer_of(numbers()).build().expect("the only one");
    let mut worker = b.streams().consumer_of(numbers()).shared("workers").build();
    for before in [true, false] {
        bench.soon(producer.when().subscribed()).await;
        for item in 0..3 {
            bench.soon(producer.send(item)).await.expect("online");
        }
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
        assert_eq!((*third, third.repeated()), (2, true), "it waited here when the link was lost");
        third.confirm();
        bench.soon(producer.flush()).await.expect("all is confirmed");
        assert!(worker.try_next().is_err(), "nothing came twice");
    }
}

/// STR-35, STR-38, STR-39: the job that a hung worker started misses its deadline and becomes a dead letter; another worker
/// does those that it had prefetched.
pub async fn str_35_a_hung_worker_loses_its_jobs<H: Harness>(bench: Bench<H>) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    meet(&bench, &a, &b).await;
    let (sink, dead) = mpsc::channel();
    let sink = move |letter: DeadLetter<u64>| drop(sink.send(letter));
    let producer = a.streams().producer_of(numbers()).with_max_deliveries(1);
    let producer = producer.with_dead_letter_sink(sink).build().expect("the only one");
    let worker = || b.streams().consumer_of(numbers()).shared("workers");
    let mut hung = worker().with_ack_timeout(Duration::from_millis(1)).build();
    for item in 0..8 {
        bench.soon(producer.send(item)).await.expect("online");
    }
    let stuck = next(&bench, &mut hung).await;
    let mut healthy = worker().build();
    for _ in 1..8 {
        let job = next(&bench, &mut healthy).await;
        assert!(!job.repeated(), "a recall is no delivery");
        job.confirm();
    }
    bench.soon(producer.flush()).await.expect("all is confirmed or given up");
    assert!(dead.try_iter().map(|letter| letter.item().ok()).eq([Some(0)]));
    assert_eq!(stuck.extend_deadline(Duration::from_secs(1)), Err(JobExpired));
}
