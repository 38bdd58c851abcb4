//! Tests that a shutdown lets consumers finish, and waits only for those that are being read.

use std::{iter, time::Duration};

use futures::{StreamExt as _, future::join};
use mosaik::{
    collections::Set,
    driver::Network,
    streams::{Consumer, Producer, consumer::TryRecvError},
};
use mosaik_sim::Cluster;
use tokio::time::sleep;

use crate::common::{
    log,
    simulated_nodes::{Nodes, modelled},
};

const SECOND: Duration = Duration::from_secs(1);
const WORK: Duration = Duration::from_millis(20);

/// A service that has received items from a gateway.
struct Site {
    sim: Cluster,
    gateway: Network,
    service: Network,
    source: Producer<u32>,
    stored: Set<u32>,
}

impl Site {
    fn new(items: u32) -> (Self, Consumer<u32>) {
        let mut sim = modelled(1);
        let [gateway, service] = sim.connected();
        let stored = Set::new(&service, "stored");
        sim.wait(stored.when().online());
        let source = gateway.streams().produce();
        let input = service.streams().consume();
        sim.wait(source.when().subscribed());
        (0..items).for_each(|item| sim.wait(source.send(item)).expect("accepted"));
        sim.wait(source.flush()).expect("delivered");
        (Self { sim, gateway, service, source, stored }, input)
    }

    /// Returns how long the shutdown of the service takes.
    fn stop(&mut self) -> Duration {
        self.sim.pass(WORK / 2);
        let began = self.sim.now();
        self.sim.wait(self.service.shutdown());
        self.sim.now().since(began)
    }
}

/// Returns the number of items that were stored.
async fn store(mut input: Consumer<u32>, stored: Set<u32>, work: Duration) -> u32 {
    let mut count = 0;
    while let Some(item) = input.next().await {
        sleep(work).await;
        count += u32::from(stored.insert(item).await.is_ok());
    }
    count
}

#[test]
fn str_61_received_items_are_stored() {
    for (items, work) in [(0, WORK), (150, WORK), (1, 2 * SECOND), (2, 3 * SECOND / 2)] {
        let (mut site, input) = Site::new(items);
        let task = site.sim.spawn(store(input, site.stored.clone(), work));
        assert!(site.stop() < work * items * 5 / 4 + SECOND / 10);
        assert_eq!(site.sim.wait(task), items);
    }
}

#[test]
fn str_61_a_task_may_read_beside_the_shutdown() {
    let (mut site, input) = Site::new(4);
    let work = store(input, site.stored.clone(), 3 * SECOND / 4);
    let task = site.sim.spawn(join(work, site.service.shutdown()));
    assert_eq!(site.sim.wait(task), (4, ()));
}

#[test]
fn str_61_a_closed_consumer_is_waited_for() {
    let (mut site, mut input) = Site::new(50);
    input.close();
    let task = site.sim.spawn(store(input, site.stored.clone(), WORK));
    site.stop();
    assert_eq!(site.sim.wait(task), 50);
}

#[test]
fn str_61_concurrent_work_finishes() {
    let (mut site, input) = Site::new(50);
    let stored = site.stored.clone();
    let inserts = input.map(move |item| {
        let stored = stored.clone();
        async move {
            sleep(5 * WORK).await;
            stored.insert(item).await.is_ok()
        }
    });
    let task = site.sim.spawn(inserts.buffered(8).collect::<Vec<_>>());
    site.stop();
    assert_eq!(site.sim.wait(task), [true; 50]);
}

#[test]
fn str_61_a_polling_reader_finishes() {
    let (mut site, mut input) = Site::new(10);
    drop(site.service.shutdown());
    while let Ok(item) = input.try_recv() {
        site.sim.pass(SECOND / 3);
        site.sim.wait(site.stored.insert(item)).expect("the group is open");
    }
    assert!(site.stop() < SECOND / 2);
    assert_eq!(input.try_recv(), Err(TryRecvError::Disconnected));
}

#[test]
fn str_61_an_unread_consumer_is_reported_and_stays_readable() {
    let before = log::lines("unread=37");
    let (mut site, mut input) = Site::new(37);
    assert!(site.stop() < SECOND / 2);
    assert_eq!(log::lines("unread=37"), before + 1);
    assert!(iter::from_fn(|| input.try_recv().ok()).eq(0..37));
}

#[test]
fn str_61_the_task_that_shuts_down_is_not_waited_for() {
    for (items, limit) in [(1, SECOND / 2), (5, 5 * SECOND / 4)] {
        let (mut site, mut input) = Site::new(items);
        let program = async {
            input.next().await;
            site.service.shutdown_within(60 * SECOND).await;
        };
        assert_eq!(site.sim.within(limit, program), Some(()));
    }
}

#[test]
fn str_61_the_wait_is_bounded() {
    // A reader that is too slow, one that hangs, and one that has hung for long.
    for (work, before, limit) in [(1, 0, 5), (100, 0, 3), (100, 10, 2)] {
        let (mut site, input) = Site::new(20);
        let _task = site.sim.spawn(store(input, site.stored.clone(), work * SECOND));
        site.sim.pass(before * SECOND);
        assert!(site.stop() < limit * SECOND);
    }
}

/// FUN-13: each item passes a function and a stream of the same node.
#[test]
fn str_61_a_local_pipeline_finishes() -> anyhow::Result<()> {
    let (mut site, mut input) = Site::new(30);
    let functions = site.service.functions();
    let _handler = functions
        .handler::<u32, u64, ()>()
        .with_function_id("double")
        .serve(|item, _| async move { Ok(2 * u64::from(item)) })?;
    let double =
        functions.caller::<u32, u64, ()>().with_function_id("double").with_own(true).build();
    let output = site.service.streams().produce::<u64>();
    let mut doubled = site.service.streams().consumer::<u64>().with_own(true).build();
    let stored = site.stored.clone();
    let _first = site.sim.spawn(async move {
        while let Some(item) = input.next().await {
            sleep(WORK).await;
            output.send(double.call(item).await.expect("served")).await.expect("open");
        }
    });
    let second = site.sim.spawn(async move {
        while let Some(item) = doubled.next().await {
            sleep(3 * WORK).await;
            stored.insert(item as u32).await.expect("the group is open");
        }
        doubled.stats().datums()
    });
    site.stop();
    assert_eq!(site.sim.wait(second), 30);
    Ok(())
}

#[test]
fn str_60_endless_producers_do_not_prolong_the_shutdown() {
    let (mut site, _) = Site::new(0);
    let input = site.service.streams().consumer().with_own(true).build();
    let stats = input.stats().clone();
    let _senders = [site.source.clone(), site.service.streams().produce()].map(|producer| {
        site.sim.spawn(async move {
            while producer.send(0).await.is_ok() {
                sleep(WORK).await;
            }
        })
    });
    let task = site.sim.spawn(store(input, site.stored.clone(), WORK));
    site.sim.pass(SECOND);
    assert!(site.stop() < 2 * SECOND);
    assert_eq!(u64::from(site.sim.wait(task)), stats.datums());
}

#[test]
fn str_60_workers_can_return_the_results_of_accepted_jobs() {
    let (mut site, input) = Site::new(0);
    let jobs = site.service.streams().produce::<u8>();
    let mut worker =
        site.gateway.streams().consumer::<u8>().with_stream_id("u8").shared("workers").build();
    let results = site.source.clone();
    let _worker = site.sim.spawn(async move {
        while let Some(job) = worker.next().await {
            sleep(WORK).await;
            results.send(u32::from(*job)).await.expect("open");
            results.flush().await.expect("open");
            job.confirm();
        }
    });
    let task = site.sim.spawn(store(input, site.stored.clone(), Duration::ZERO));
    site.sim.wait(async {
        for job in 0..30 {
            jobs.send(job).await.expect("accepted");
        }
        site.service.shutdown().await;
    });
    assert_eq!((site.sim.wait(task), jobs.missed()), (30, 0));
}
