//! The end of an embedded node, with and without a shutdown.

use std::time::Duration;

use mosaik::{Wait, collections::Map, embed::Threads};
use mosaik_testkit::{
    TempDir,
    blocking::{eventually, soon},
};

use super::own_loop::{OwnLoop, TokioPeer};

#[test]
fn a_shutdown_delivers_items_and_tells_the_peers_before_the_driver_finishes() {
    let peer = TokioPeer::new(|builder| builder);
    let mut consumer = peer.network.streams().consume::<u64>();
    let mut own = OwnLoop::new(Threads::None);
    assert!(!own.driver.is_finished(), "no node has started");
    let network = own.builder().with_bootstrap(peer.network.local().addr()).build().wait().unwrap();
    let producer = network.streams().produce::<u64>();
    own.finish(producer.when().subscribed());
    for item in 0..100 {
        producer.try_send(item).unwrap();
    }
    let mut shutdown = own.driver.spawn(network.shutdown());
    own.until(|driver| driver.is_finished().then_some(()));
    assert_eq!(shutdown.try_take(), Some(()));
    drop(own);

    for item in 0..100 {
        assert_eq!(soon(consumer.next()), Some(item));
    }
    eventually(|| peer.network.discovery().catalog().get(&network.local().id()).is_none());
}

#[test]
fn tasks_that_ignore_the_shutdown_hold_up_neither_the_driver_nor_other_tasks() {
    let mut own = OwnLoop::new(Threads::None);
    let network = own.builder().build().wait().unwrap();
    let local = network.local().clone();
    let mut sleeper = own.driver.spawn(async move {
        for _ in 0..100 {
            local.sleep(Duration::from_secs(3_600)).await;
        }
    });
    let mut consumer = network.streams().consume::<u64>();
    own.driver.spawn(async move { while consumer.next().await.is_none() {} });
    let mut shutdown = own.driver.spawn(network.shutdown());
    own.until(|driver| driver.is_finished().then_some(()));
    own.driver.run(Duration::MAX);
    assert_eq!(shutdown.try_take(), Some(()));
    assert_eq!(sleeper.try_take(), None, "the periodic task has spun");
}

fn dropping_the_driver_resolves_handles_and_frees_the_directory(threads: Threads) {
    let dir = TempDir::new();
    let mut own = OwnLoop::new(threads);
    let builder = own.builder().with_data_dir(dir.path()).with_solo_bootstrap(true);
    let network = builder.build().wait().expect("a node");
    let map = Map::<u64, u64>::new(&network, "map");
    own.finish(map.insert(1, 1)).expect("the write commits");
    let mut consumer = network.streams().consume::<u64>();
    let write = map.insert(2, 2);
    let task = own.driver.spawn(std::future::pending::<()>());
    drop(own);

    assert_eq!(soon(consumer.next()), None);
    assert!(soon(write).is_err());
    assert_eq!(soon(task), None);
    soon(network.closed());

    let mut own = OwnLoop::new(threads);
    let network =
        own.builder().with_data_dir(dir.path()).build().wait().expect("the directory is free");
    let map = Map::<u64, u64>::new(&network, "map");
    assert_eq!(own.until(|_| map.try_get(&1).ok()?), 1);
}

#[test]
fn dropping_a_driver_with_a_pool_resolves_handles_and_frees_the_directory() {
    dropping_the_driver_resolves_handles_and_frees_the_directory(Threads::Pool);
}

#[test]
fn dropping_a_driver_without_threads_resolves_handles_and_frees_the_directory() {
    dropping_the_driver_resolves_handles_and_frees_the_directory(Threads::None);
}
