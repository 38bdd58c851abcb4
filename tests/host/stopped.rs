//! A task that keeps using the handles of a stopped node lets other tasks run, and time pass.

use std::{pin::pin, time::Duration};

use futures::{
    FutureExt as _, SinkExt as _, StreamExt as _,
    future::{LocalBoxFuture, select},
    stream,
};
use mosaik::{
    collections::{Lock, Log, Map, Once, Queue, Store, eventual},
    driver::Network,
};
use mosaik_testkit::soon;

use crate::common::{
    nodes,
    simulated_nodes::{Nodes, modelled},
};

/// More uses than a task gets without a yield.
const USES: usize = 200;
const HOUR: Duration = Duration::from_secs(3_600);

type Loops = Vec<(&'static str, LocalBoxFuture<'static, ()>)>;

/// Opens each handle now, and returns loops that await an operation on it.
macro_rules! loops {
    ($($open:expr => |$handle:pat_param| $operation:expr;)*) => {
        vec![$({
            let $handle = $open;
            let repeat = async move {
                for _ in 0..USES {
                    let _ = $operation.await;
                }
            };
            (stringify!($operation), repeat.boxed_local())
        }),*]
    };
}

fn of_the_node(node: &Network) -> Loops {
    loops! {
        node.clone() => |node| node.local().sleep(HOUR);
        node.clone() => |node| node.online();
        node.clone() => |node| node.closed();
        node.clone() => |node| node.shutdown();
        node.clone() => |node| node.inspect();
        node.clone() => |node| node.why("name");
        node.clone() => |node| node.retire();
        node.clone() => |node| node.data_at_risk();
        node.clone() => |node| node.discovery().dial(node.local().addr());
        node.clone() => |node| node.discovery().sync_with(node.local().addr());
        node.clone() => |node| node.groups().singleton(mosaik::GroupKey::from_secret("key"), |_| async {});
        node.discovery().events() => |mut events| events.recv();
        node.discovery().catalog_watch() => |mut catalog| catalog.changed();
    }
}

fn of_streams_and_functions(node: &Network) -> Loops {
    let streams = node.streams();
    let producer = streams.produce::<u8>();
    let caller = node.functions().caller::<u8, u8, ()>().with_function_id("echo").build();
    loops! {
        producer.clone() => |producer| producer.send(0);
        producer.clone() => |mut producer| producer.feed(0);
        producer.clone() => |producer| producer.flush();
        producer => |producer| producer.when().offline();
        streams.consume::<u16>() => |mut consumer| consumer.next();
        streams.consume::<u16>() => |consumer| consumer.when().unsubscribed();
        node.clone() => |node| node.streams().consume::<u16>().next();
        node.clone() => |node| node.streams().consumer::<u16>().with_stream_id("u16").shared("all").build().next();
        streams.consumer::<u16>().with_stream_id("u16").shared("all").build() => |mut worker| worker.next();
        [(); 2].map(|()| streams.consume::<u16>()) => |[mut a, mut b]| select(pin!(a.next()), pin!(b.next()));
        caller.clone() => |caller| caller.call(0);
        caller.clone() => |caller| caller.call_all(&0).count();
        caller.clone() => |caller| caller.upload(stream::empty());
        caller.clone() => |caller| caller.stream(0).count();
        caller.stream(0) => |mut answers| answers.next();
        caller => |caller| caller.when().offline();
    }
}

async fn of_a_subscription(node: &Network) -> Loops {
    let producer = node.streams().produce::<u32>();
    let _consumer = node.streams().consumer::<u32>().with_own(true).build();
    producer.when().subscribed().await;
    let channel = producer.consumers().next().expect("subscribed");
    loops! {
        channel => |channel| channel.disconnected();
    }
}

async fn of_collections(node: &Network) -> Loops {
    let map = Map::<u8, u8>::new(node, "map");
    let notes = eventual::Map::<u8, u8>::new(node, "notes");
    let queue = Queue::<u8>::new(node, "queue");
    let lock = Lock::new(node, "lock");
    loops! {
        map.clone() => |map| map.insert(0, 0);
        map.clone() => |map| map.sync();
        map.clone() => |map| map.when().offline();
        map.clone() => |map| map.admin().transfer(None);
        map.clone() => |map| map.admin().recover([]);
        map.clone() => |map| map.admin().retire();
        map.clone() => |map| map.admin().compact();
        map.changes() => |mut changes| changes.next();
        map.changes().by_version() => |mut versions| versions.next();
        map.clone() => |map| map.changes().count();
        notes.changes() => |mut edits| edits.next();
        notes.clone() => |notes| notes.changes().count();
        notes => |notes| notes.insert(0, 0);
        queue.worker(1) => |mut jobs| jobs.next();
        queue => |queue| queue.push(0);
        lock.lock().await.expect("free") => |guard| guard.lost();
        lock => |lock| lock.lock();
        Once::<u8>::new(node, "once") => |once| once.await_value();
        Store::new(node, "store") => |store| store.log::<u8>("log");
        Log::<u8>::new(node, "log").read_after(None) => |mut entries| entries.next();
        Log::<u8>::new(node, "log") => |log| log.read_after(None).count();
    }
}

async fn all_loops(node: &Network) -> Loops {
    let all = [
        of_the_node(node),
        of_streams_and_functions(node),
        of_a_subscription(node).await,
        of_collections(node).await,
    ];
    all.into_iter().flatten().collect()
}

#[tokio::test]
async fn every_loop_yields_its_thread() {
    let [node] = nodes().await;
    let loops = soon(all_loops(&node)).await;
    soon(node.shutdown_within(Duration::ZERO)).await;
    let mut spinning = Vec::new();
    for (name, mut repeat) in loops {
        // The previous loop may have left a yield to pay.
        node.online().await;
        if futures::poll!(&mut repeat).is_ready() {
            spinning.push(name);
        }
    }
    assert!(spinning.is_empty(), "{spinning:?}");
}

#[test]
fn every_loop_lets_virtual_time_pass() {
    for has_crashed in [false, true] {
        let mut sim = modelled(1);
        let node = sim.start_node(|builder| builder);
        let loops = sim.wait(all_loops(&node.network));
        if has_crashed {
            sim.crash(node.host)
        } else {
            sim.stop(node.host)
        }
        let mut spinning = Vec::new();
        for (name, repeat) in loops {
            sim.wait(node.network.online());
            let before = sim.now();
            sim.within(Duration::from_secs(5), repeat);
            spinning.extend((sim.now() == before).then_some(name));
        }
        assert!(spinning.is_empty(), "{spinning:?}");
    }
}

#[tokio::test]
async fn a_consumer_hands_out_its_last_items_without_a_yield() {
    let [from, to] = nodes().await;
    let producer = from.streams().produce::<usize>();
    let consumer = to.streams().consume::<usize>();
    for item in 0..USES {
        soon(producer.send(item)).await.unwrap();
    }
    soon(producer.flush()).await.unwrap();
    soon(to.shutdown()).await;
    assert_eq!(futures::poll!(consumer.count()), USES.into());
}
