//! tokio's tasks and timers under `Cluster`.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::Network;
use mosaik_sim::{Fault, Role};
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinSet, spawn_blocking, yield_now},
    time::{Instant, interval, sleep, timeout},
};

use crate::common::simulated_nodes::{Nodes, modelled};

const MS: Duration = Duration::from_millis(1);

/// Checks the tasks, timers and channels of the current runtime.
async fn use_tokio() {
    let start = Instant::now();
    assert!(timeout(20 * MS, pending::<()>()).await.is_err());
    assert!((20 * MS..=21 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());

    let mut tasks = JoinSet::new();
    for time in [130, 10, 20] {
        tasks.spawn(async move {
            sleep(time * MS).await;
            spawn_blocking(move || time).await.expect("no panic")
        });
    }
    assert_eq!(tasks.join_all().await, [10, 20, 130]);

    // This exceeds the cooperative budget of a task.
    let (sender, mut numbers) = mpsc::channel(200);
    tokio::spawn(async move {
        for number in 0..300 {
            sender.send(number).await.expect("a receiver");
        }
    });
    for number in 0..300 {
        assert_eq!(numbers.recv().await, Some(number));
    }
    yield_now().await;
}

/// Uses tokio in a program, in a function handler and in the test, and returns the trace.
fn use_tokio_everywhere() -> String {
    let mut sim = modelled(1);
    let server = sim.add_host(Role::Client, |host, builder| async move {
        use_tokio().await;
        let network: Network = builder.build().await?.cast();
        let _handler =
            network.functions().handler().with_function_id("tokio").serve(|(): (), _| async {
                use_tokio().await;
                Ok::<u8, ()>(7)
            })?;
        host.stopping().await;
        tokio::spawn(network.shutdown()).await?;
        anyhow::Ok(())
    });
    let caller = sim
        .start(server)
        .functions()
        .caller::<(), u8, ()>()
        .with_function_id("tokio")
        .with_own(true)
        .build();
    sim.pass(1000 * MS);
    assert_eq!(sim.wait(caller.call(())).ok(), Some(7));
    sim.wait(use_tokio());
    sim.stop(server);
    sim.world().trace_hash().to_string()
}

#[test]
fn tasks_and_timers_run_with_one_trace_for_a_seed() {
    assert_eq!(use_tokio_everywhere(), use_tokio_everywhere());
}

#[tokio::test]
async fn tasks_and_timers_run_inside_a_current_thread_runtime() {
    use_tokio_everywhere();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn tasks_and_timers_run_inside_a_multi_thread_runtime() {
    use_tokio_everywhere();
}

#[tokio::test]
async fn a_task_on_the_blocked_runtime_of_the_test_fails_it() {
    let mut sim = modelled(1);
    tokio::spawn(async {});
    let failure = sim.run_for(MS).unwrap_err().to_string();
    assert!(failure.contains("a task cannot run"), "{failure}");
}

#[test]
fn the_first_timer_is_punctual_after_any_time_without_timers() {
    for idle_micros in [0, 300, 63_000, 200_700, 4_095_999, 300_000_001] {
        for time in [0, 3, 64, 101, 250].map(|millis| millis * MS) {
            let mut sim = modelled(1);
            sim.wait(async {});
            sim.pass(Duration::from_micros(idle_micros));
            let start = sim.now();
            sim.wait(async { sleep(time).await });
            let slept = sim.now().since(start);
            assert!((time..=time + MS).contains(&slept), "{slept:?} for {time:?}");
        }
    }
}

#[test]
fn a_task_that_keeps_yielding_starves_no_other() {
    let mut sim = modelled(1);
    let host = sim.add_host(Role::Client, |host, builder| async move {
        let (sender, mut signal) = oneshot::channel();
        let waits = tokio::spawn(async move {
            host.spawn(async { sender.send(()).unwrap() });
            while signal.try_recv().is_err() {
                yield_now().await;
            }
        });
        while !waits.is_finished() {
            yield_now().await;
        }
        let _network = builder.build().await?;
        pending::<anyhow::Result<()>>().await
    });
    sim.start(host);
}

#[test]
fn tasks_freeze_and_end_with_their_process() {
    let mut sim = modelled(1);
    let ticks = Arc::new(AtomicU32::new(0));
    let counter = Arc::downgrade(&ticks);
    let host = sim.add_host(Role::Client, move |host, builder| {
        let ticks = counter.upgrade().unwrap();
        tokio::spawn(async move {
            let mut interval = interval(10 * MS);
            loop {
                interval.tick().await;
                ticks.fetch_add(1, Relaxed);
            }
        });
        async move {
            let _network = builder.build().await?;
            host.stopping().await;
            anyhow::Ok(())
        }
    });
    for end in [Fault::Crash(host), Fault::Shutdown(host)] {
        sim.world().inject(Fault::Start(host));
        sim.pass(95 * MS);
        assert_eq!(ticks.swap(0, Relaxed), 10);
        sim.world().inject(Fault::Freeze(host, 300 * MS));
        sim.pass(299 * MS);
        assert_eq!(ticks.load(Relaxed), 0);
        sim.pass(MS);
        assert_eq!(ticks.swap(0, Relaxed), 30, "the interval catches up");
        sim.world().inject(end);
        sim.pass(MS);
        assert_eq!(Arc::strong_count(&ticks), 1, "the task is dropped");
    }
}
