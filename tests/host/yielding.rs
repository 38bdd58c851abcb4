//! A task that uses a handle which is always ready lets the other tasks of its thread run.
//!
//! All nodes share the test's single thread.

use std::{iter, pin::pin, thread, time::Duration};

use futures::{
    FutureExt as _, SinkExt as _, StreamExt as _,
    future::{join_all, select},
    stream,
};
use mosaik::{
    collections::{Log, Map, Once, Queue, Store, eventual},
    streams::{Consumer, Producer},
    *,
};
use mosaik_testkit::{eventually, soon};

use crate::common::{counter::online_counters, nodes};

/// More than a handle may stay ready.
const WORK: Duration = Duration::from_millis(2);
/// The steps after which a task must have yielded.
const STEPS: u64 = 12;
/// The steps that a handle may take without reading the clock, after it was used quickly.
const UNCHECKED: u64 = 64;
/// Enough for a handle to stay ready for all steps.
const BACKLOG: u64 = 3 * STEPS;

/// Repeats a step with work in between, and asserts that another task runs meanwhile.
async fn assert_yields<T>(what: &str, step: impl AsyncFnMut() -> T) {
    assert_yields_within(STEPS, what, step).await;
}

async fn assert_yields_within<T>(steps: u64, what: &str, mut step: impl AsyncFnMut() -> T) {
    let other = tokio::spawn(async {});
    for _ in 0..steps {
        step().await;
        if other.is_finished() {
            return;
        }
        thread::sleep(WORK);
    }
    panic!("{what} never yields");
}

/// Returns a stream whose consumer has a backlog.
async fn stream_with_backlog(
    [from, to]: &[Network; 2],
    name: &str,
) -> (Producer<u64>, Consumer<u64>) {
    let producer = from.streams().producer().with_stream_id(name).build().expect("new");
    let consumer = to.streams().consumer().with_stream_id(name).build();
    for item in 0..BACKLOG {
        soon(producer.send(item)).await.expect("sent");
    }
    soon(producer.flush()).await.expect("delivered");
    (producer, consumer)
}

#[tokio::test]
async fn streams_yield() {
    let nodes = nodes().await;
    let (mut producer, mut consumer) = stream_with_backlog(&nodes, "items").await;
    assert_yields("flush", async || producer.flush().await).await;
    assert_yields("recv", async || consumer.recv().await).await;
    assert_yields("send", async || producer.send(0).await).await;
    assert_yields("clones", async || producer.clone().send(0).await).await;
    assert_yields("the sink", async || producer.feed(0).await).await;
    assert_yields("online", async || producer.when().online().await).await;
    assert_yields("subscribed", async || consumer.when().subscribed().await).await;
    assert_yields("the node", async || nodes[0].online().await).await;
}

#[tokio::test]
async fn workers_yield() {
    let [from, to] = nodes().await;
    let producer = from.streams().produce::<u64>();
    let worker = to.streams().consumer::<u64>().with_stream_id("u64").with_window(BACKLOG, 1 << 20);
    let mut worker = worker.shared("workers").build();
    for item in 0..BACKLOG {
        soon(producer.send(item)).await.expect("sent");
    }
    eventually(|| worker.producers().any(|from| from.stats().datums() == BACKLOG)).await;
    assert_yields("a worker", async || worker.next().await.map(|job| job.confirm())).await;
}

#[tokio::test]
async fn a_task_that_selects_among_consumers_yields() {
    let nodes = nodes().await;
    let (_first, mut a) = stream_with_backlog(&nodes, "first").await;
    let (_second, mut b) = stream_with_backlog(&nodes, "second").await;
    assert_yields("select", async || _ = select(pin!(a.recv()), pin!(b.recv())).await).await;
    let mut both = stream::select_all([a, b]);
    assert_yields("select_all", async || both.next().await).await;
}

#[tokio::test]
async fn concurrent_sends_yield_and_keep_their_order() {
    let nodes = nodes().await;
    let (producer, consumer) = stream_with_backlog(&nodes, "items").await;
    // A clone has a budget of its own, which the quick sends of the backlog have not touched.
    let producer = Producer::clone(&producer);
    let items = stream::iter(BACKLOG..2 * BACKLOG);
    let mut sends = items.map(|item| producer.send(item)).buffer_unordered(4);
    assert_yields("buffer_unordered", async || sends.next().await).await;
    soon(sends.count()).await;
    let send = async |item| {
        thread::sleep(WORK);
        producer.send(item).await.expect("sent");
    };
    soon(join_all((2 * BACKLOG..3 * BACKLOG).map(send))).await;
    let received: Vec<_> = soon(consumer.take(3 * BACKLOG as usize).collect()).await;
    assert_eq!(received, Vec::from_iter(0..3 * BACKLOG));
}

#[tokio::test]
async fn a_send_that_is_cancelled_while_it_yields_sends_nothing() {
    let nodes = nodes().await;
    let (producer, consumer) = stream_with_backlog(&nodes, "items").await;
    let producer = Producer::clone(&producer);
    let mut sent = Vec::from_iter(0..BACKLOG);
    for item in BACKLOG..2 * BACKLOG {
        if futures::poll!(pin!(producer.send(item))).is_ready() {
            sent.push(item);
        }
        thread::sleep(WORK);
    }
    assert!(sent.len() < 2 * BACKLOG as usize, "no send has yielded");
    soon(producer.send(u64::MAX)).await.expect("sent");
    let received = consumer.take_while(|item| std::future::ready(*item != u64::MAX));
    assert_eq!(soon(received.collect::<Vec<_>>()).await, sent);
}

#[tokio::test]
async fn now_or_never_loses_nothing() {
    let nodes = nodes().await;
    let (producer, mut consumer) = stream_with_backlog(&nodes, "items").await;
    for item in 0..BACKLOG {
        assert!(matches!(producer.send(item).now_or_never(), Some(Ok(()))));
        assert_eq!(consumer.recv().now_or_never(), Some(Some(item)));
        assert_eq!(producer.when().online().now_or_never(), Some(()));
        thread::sleep(WORK);
    }
}

#[tokio::test]
async fn a_yield_inside_a_nested_block_on_does_not_wait_for_the_runtime() {
    let nodes = nodes().await;
    let (_producer, mut consumer) = stream_with_backlog(&nodes, "items").await;
    let reader = tokio::spawn(async move {
        for item in 0..STEPS {
            assert_eq!(::smol::future::block_on(consumer.recv()), Some(item));
            thread::sleep(WORK);
        }
    });
    soon(reader).await.expect("all items");
}

/// By itself, tokio would check its sockets and timers only after dozens of yields.
#[tokio::test]
async fn the_runtime_checks_its_timers_when_a_task_yields() {
    let nodes = nodes().await;
    let (_producer, mut consumer) = stream_with_backlog(&nodes, "items").await;
    let reader = tokio::spawn(async move {
        let timer = tokio::spawn(tokio::time::sleep(WORK));
        for _ in 0..STEPS / 2 {
            consumer.recv().await;
            thread::sleep(WORK);
        }
        timer.is_finished()
    });
    assert!(soon(reader).await.expect("no panic"));
}

#[tokio::test]
async fn groups_yield() {
    let (_nodes, groups) = online_counters::<1>().await;
    let group = &groups[0];
    assert_yields("online", async || group.when().online().await).await;
    assert_yields("status_is", async || group.when().status_is(|_| Some(())).await).await;
    assert_yields("reaches", async || group.when().committed().reaches(0).await).await;
    assert_yields("a refused write", async || group.execute_many([]).await.is_ok()).await;
    let mut writes: Vec<_> = iter::repeat_with(|| group.execute(1)).take(STEPS as usize).collect();
    soon(group.execute(1)).await.expect("committed");
    let mut next = async || writes.pop().expect("enough").await.is_ok();
    assert_yields("finished writes", &mut next).await;
    // The first queries run on a thread, until they are known to be fast.
    for _ in 0..1_000 {
        group.query((), Weak).await.expect("answered");
    }
    let query = async || group.query((), Weak).await.is_ok();
    assert_yields_within(UNCHECKED + STEPS, "a query", query).await;
}

#[tokio::test]
async fn watches_and_logs_yield() {
    let [node] = nodes().await;
    let map = Map::<u64, u64>::new(&node, "map");
    let log = Log::<u64>::new(&node, "log");
    soon(map.when().online()).await;
    let (mut changes, mut versions) = (map.changes(), map.changes().by_version());
    let mut checked = map.changes().with_errors();
    soon(join_all((0..BACKLOG).map(|key| map.insert(key, key)))).await;
    soon(join_all((0..BACKLOG).map(|entry| log.append(entry)))).await;
    assert_yields("a watch", async || changes.next().await).await;
    assert_yields("a watch by version", async || versions.next().await).await;
    assert_yields("a watch with errors", async || checked.next().await).await;
    let mut entries = log.read_after(None);
    assert_yields("a log", async || entries.next().await).await;
    assert_yields("an empty write", async || map.extend([]).await.is_ok()).await;
}

#[tokio::test]
async fn waiting_for_what_exists_yields() {
    let [node] = nodes().await;
    let once = Once::<u64>::new(&node, "once");
    soon(once.set(1)).await.expect("committed");
    assert_yields("a value", async || once.await_value().await).await;
    let store = Store::new(&node, "store");
    soon(store.log::<u64>("log")).await.expect("created");
    assert_yields("opening a log", async || store.log::<u64>("log").await.is_ok()).await;
}

#[tokio::test]
async fn the_workers_of_a_durable_queue_yield() {
    let [node] = nodes().await;
    let queue = Queue::<u64>::new(&node, "queue");
    soon(join_all((0..BACKLOG).map(|job| queue.push(job)))).await;
    let mut worker = queue.worker(BACKLOG as usize);
    let mut jobs = vec![soon(worker.next()).await];
    soon(queue.sync()).await.expect("synced");
    assert_yields("a worker", async || jobs.push(worker.next().await)).await;
}

#[tokio::test]
async fn eventual_collections_yield() {
    let [node] = nodes().await;
    let map = eventual::Map::<u64, u64>::new(&node, "map");
    soon(map.when().loaded()).await;
    let mut changes = map.changes();
    let mut writes: Vec<_> = (0..BACKLOG).map(|key| map.insert(key, key)).collect();
    soon(map.insert(BACKLOG, 0)).await.expect("written");
    assert_yields("loaded", async || map.when().loaded().await).await;
    assert_yields("a watch", async || changes.next().await).await;
    let mut next = async || writes.pop().expect("enough").await.is_ok();
    assert_yields("finished writes", &mut next).await;
}

#[tokio::test]
async fn events_yield() {
    let [a, b] = nodes().await;
    let mut events = a.discovery().events();
    for tag in 0..STEPS {
        b.discovery().add_tags(format!("tag {tag}").as_str()).expect("room");
        soon(a.discovery().sync_with(b.local().addr())).await.expect("synced");
    }
    assert_yields("events", async || events.recv().await.is_ok()).await;
}

#[tokio::test]
async fn calls_yield() {
    let [server, client] = nodes().await;
    let caller = client.functions().caller::<(), u64, ()>().with_function_id("count").build();
    assert_yields("call_all", async || caller.call_all(&()).count().await).await;
    let handler = server.functions().handler::<(), u64, ()>().with_function_id("count");
    let _handler = handler.serve_stream(|(), _| stream::iter(0..BACKLOG).map(Ok)).expect("new");
    soon(caller.when().online()).await;
    assert_yields("online", async || caller.when().online().await).await;
    let mut answers = caller.stream(());
    soon(answers.next()).await;
    assert_yields("a response stream", async || answers.next().await).await;
}

#[tokio::test]
async fn handlers_yield() {
    let [server, client] = nodes().await;
    let busy_stream = |(), _| {
        let other = tokio::spawn(async {});
        stream::iter(0..STEPS).map(move |_| {
            thread::sleep(WORK);
            Ok(other.is_finished())
        })
    };
    let _streams = server
        .functions()
        .handler::<(), bool, ()>()
        .with_function_id("busy")
        .serve_stream(busy_stream);
    let caller = client.functions().caller::<(), bool, ()>().with_function_id("busy").build();
    let answers: Vec<_> = soon(caller.stream(()).collect()).await;
    assert!(matches!(answers.last(), Some(Ok(true))), "the response stream never yields");

    let reader = server.functions().handler::<u64, (), ()>().with_function_id("read");
    let _reads = reader.serve_upload(|mut requests, _| async move {
        requests.next().await;
        let other = tokio::spawn(async {});
        for _ in 0..STEPS {
            requests.next().await;
            thread::sleep(WORK);
        }
        if other.is_finished() { Ok(()) } else { Err(()) }
    });
    let caller = client.functions().caller::<u64, (), ()>().with_function_id("read").build();
    soon(caller.upload(stream::iter(0..BACKLOG))).await.expect("the upload yields");
}
