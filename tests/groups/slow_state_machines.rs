//! Tests that a slow state machine does not block other tasks, even on a single-threaded runtime.

use std::{
    future::pending,
    sync::{Arc, Condvar, Mutex},
    thread,
};

use futures::future::join3;
use mosaik::{
    declare::stream,
    discovery::Config,
    driver,
    groups::{ApplyContext, LogReplaySync, StateMachine},
    *,
};
use mosaik_driver_smol::{Executor, Smol};
use mosaik_testkit::{soon, timeout};

use crate::common::{counter::join_fast, isolated_nodes, streams::assert_delivers};

stream!(Numbers = u64, "machines.numbers");

/// A gate that blocks state machines until the test opens it.
#[derive(Debug, Default)]
struct Gate {
    /// Whether the gate is open, and whether a wait has timed out.
    state: Mutex<(bool, bool)>,
    opened: Condvar,
}

impl Gate {
    /// Blocks until the gate opens. It times out so that the test fails instead of hanging.
    fn wait(&self) {
        let state = self.state.lock().expect("no panic");
        let shut = |state: &mut (bool, bool)| !state.0;
        let (mut state, waited) =
            self.opened.wait_timeout_while(state, timeout(), shut).expect("no panic");
        state.1 |= waited.timed_out();
    }

    fn set(&self, open: bool) {
        self.state.lock().expect("no panic").0 = open;
        self.opened.notify_all();
    }
}

/// Counts its commands. Commands and queries that are `true` have to pass the gate first.
#[derive(Debug, Default)]
struct Slow {
    gate: Arc<Gate>,
    applied: u64,
}

impl StateMachine for Slow {
    type Command = bool;
    type Query = bool;
    type QueryResult = u64;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        id!("mosaik.tests.slow")
    }

    fn apply(&mut self, slow: bool, _: &dyn ApplyContext) {
        if slow {
            self.gate.wait();
        }
        self.applied += 1;
    }

    fn query(&self, slow: bool) -> u64 {
        if slow {
            self.gate.wait();
        }
        self.applied
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

/// Checks that streams and queries make progress while a state machine is blocked.
async fn check_progress(node: &driver::Network, other: &driver::Network) {
    soon(other.discovery().sync_with(node.local().addr())).await.expect("the nodes connect");
    let gate = Arc::new(Gate::default());
    let machine = Slow { gate: Arc::clone(&gate), applied: 0 };
    let group = join_fast(node, GroupKey::random(), machine);
    soon(group.when().online()).await;
    for _ in 0..10 {
        soon(group.execute(false)).await.expect("the command commits");
    }
    let producer = Numbers::online_producer(node);
    let mut consumer = Numbers::consumer(other);
    let producer = soon(producer).await;
    soon(producer.when().subscribed()).await;
    let mut stream = async |numbers: u64| {
        for number in 0..numbers {
            assert_delivers(&producer, &mut consumer, number).await;
        }
        gate.set(true);
    };
    let command = group.execute(true);
    let (command, (), asked) = join3(command, stream(100), group.query(false, Weak)).await;
    assert_eq!(command.expect("the command commits"), 11);
    assert!((10..=11).contains(&*asked.expect("served")));
    gate.set(false);
    let (asked, (), command) =
        join3(group.query(true, Weak), stream(100), group.execute(false)).await;
    assert!((11..=12).contains(&*asked.expect("served")));
    assert_eq!(command.expect("the command commits"), 12);
    assert!(!gate.state.lock().expect("no panic").1, "the state machine blocked the event loop");
}

async fn on_tokio() {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    check_progress(&a, &b).await;
}

async fn on_smol(smol: Smol) {
    let id = NetworkId::random();
    let build = || {
        let builder = mosaik_driver_smol::Network::builder(id).with_runtime(smol.clone());
        builder.with_discovery(Config::builder().no_auto_bootstrap()).build()
    };
    let (a, b) = (build().await.expect("a node"), build().await.expect("a node"));
    check_progress(&a, &b).await;
}

#[tokio::test(flavor = "current_thread")]
async fn a_slow_state_machine_does_not_block_a_current_thread_runtime() {
    on_tokio().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_slow_state_machine_does_not_block_a_single_worker() {
    // A spawned task runs on another thread than the test's own body.
    tokio::spawn(on_tokio()).await.expect("no panic");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_slow_state_machine_does_not_block_the_most_recently_woken_task() {
    tokio::spawn(on_tokio()).await.expect("no panic");
}

#[tokio::test]
async fn a_slow_state_machine_does_not_block_a_single_threaded_executor() {
    let executor = Arc::new(Executor::new());
    let here = Arc::clone(&executor);
    thread::spawn(move || mosaik_driver_smol::block_on(here.run(pending::<()>())));
    on_smol(Smol::on(executor)).await;
}

#[tokio::test]
async fn a_slow_state_machine_does_not_block_the_smol_pool() {
    on_smol(Smol::default()).await;
}
