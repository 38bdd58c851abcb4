//! What a graceful stop does to the node's locks (LOCK-12).

use std::{array, time::Duration};

use futures::{FutureExt as _, join};
use mosaik::{
    collections::{Error, Lock, Store},
    driver::Network,
};
use mosaik_sim::{Cluster, Role};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const MOMENT: Duration = Duration::from_millis(300);
const SESSION: Duration = Duration::from_secs(20);

/// What the node that stops is doing.
#[derive(Clone, Copy, Debug)]
struct Holder {
    /// How long it keeps its guard after `lost()`.
    lingers: Duration,
    /// How long a call that it has just received takes.
    call: Duration,
}

/// When things happened, counted from the start of the shutdown.
#[derive(Debug)]
struct Times {
    lost: Duration,
    dropped: Duration,
    stopped: Duration,
    granted: Duration,
}

/// Starts three voters with a handle to the lock, which is standalone for even seeds.
fn voters(seed: u64) -> (Cluster, [Network; 3], [Lock; 3]) {
    let mut cluster = Cluster::empty(seed);
    let hosts = [(); 3].map(|()| cluster.add_node(Role::Server, |it| it.with_founders(2)));
    let nodes = hosts.map(|host| cluster.start(host));
    let locks = array::from_fn(|at| match seed % 2 {
        0 => Lock::new(&nodes[at], "billing").with_session_timeout(SESSION),
        _ => <Store>::new(&nodes[at], "shop").lock("billing").with_session_timeout(SESSION),
    });
    for lock in &locks {
        let guard = cluster.wait(lock.lock()).expect("a quorum");
        cluster.wait(guard.unlock()).expect("a quorum");
    }
    cluster.wait(locks[0].admin().redundant());
    (cluster, nodes, locks)
}

/// Stops a node that holds the lock and also waits for it, ahead of another node. Any six seeds in a
/// row stop each of the voters, with each kind of lock.
fn stop(seed: u64, holder: Holder) -> Times {
    let (mut cluster, nodes, locks) = voters(seed);
    let at = seed as usize % 3;
    let other = (at + 1) % 3;
    let guard = cluster.wait(locks[at].lock()).expect("a quorum");
    let mut own_waiter = locks[at].lock().boxed();
    assert!(cluster.within(SECOND, &mut own_waiter).is_none());

    let local = nodes[at].local().clone();
    let serve = move |(), _| {
        let local = local.clone();
        async move { Ok::<_, ()>(local.sleep(holder.call).await) }
    };
    let handler = nodes[at]
        .functions()
        .handler()
        .with_function_id("work")
        .serve(serve)
        .expect("a new function");
    let caller = nodes[other].functions().caller::<(), bool, ()>().with_function_id("work").build();
    cluster.wait(caller.when().online());
    let mut call = async { caller.call(()).await }.boxed();
    let has_ended = cluster.within(MOMENT / 3, &mut call).is_some();
    assert_eq!(has_ended, holder.call.is_zero());

    let times = cluster.wait(async {
        let began = Instant::now();
        let stops = nodes[at].shutdown().map(|()| began.elapsed());
        let holds = async {
            guard.lost().await;
            let lost = began.elapsed();
            assert!(guard.is_lost());
            sleep(holder.lingers).await;
            drop(guard);
            (lost, began.elapsed())
        };
        let waits = async {
            assert!(matches!(own_waiter.await, Err(Error::NetworkDown)));
            assert!(matches!(locks[at].try_lock().await, Err(Error::NetworkDown)));
        };
        let takes = locks[other].lock().map(|guard| guard.map(|_| began.elapsed()));
        let (stopped, (lost, dropped), (), granted) = join!(stops, holds, waits, takes);
        Times { lost, dropped, stopped, granted: granted.expect("a quorum") }
    });
    drop(handler);
    times
}

#[test]
fn lock_12_a_guard_that_is_dropped_in_time_frees_the_lock_only_then() {
    for seed in 0..12 {
        let lingers = if seed < 6 { Duration::ZERO } else { Duration::from_millis(980) };
        let times = stop(seed, Holder { lingers, call: Duration::ZERO });
        assert!(times.lost < MOMENT, "seed {seed}: {times:?}");
        assert!(
            (times.dropped..times.dropped + SECOND).contains(&times.granted),
            "{seed}: {times:?}"
        );
        assert!(seed >= 6 || times.stopped < SECOND, "seed {seed}: {times:?}");
    }
}

#[test]
fn lock_12_a_guard_that_is_kept_keeps_the_lock_until_its_timeout() {
    for seed in 0..6 {
        let times = stop(seed, Holder { lingers: 10 * SECOND, call: Duration::ZERO });
        assert!(times.stopped < 3 * SECOND, "seed {seed}: {times:?}");
        assert!((SESSION..2 * SESSION).contains(&times.granted), "seed {seed}: {times:?}");
    }
}

#[test]
fn lock_12_a_guard_is_lost_only_after_the_calls_or_their_time() {
    for seed in 0..12 {
        let call = if seed < 6 { 2 * SECOND } else { 60 * SECOND };
        let times = stop(seed, Holder { lingers: 3 * MOMENT, call });
        assert!(times.lost.abs_diff(call.min(5 * SECOND)) < MOMENT, "seed {seed}: {times:?}");
        assert!(
            (times.dropped..times.dropped + 3 * SECOND).contains(&times.granted),
            "{seed}: {times:?}"
        );
    }
}

#[test]
fn lock_12_a_shutdown_without_time_does_not_wait_for_a_guard() {
    let (mut cluster, nodes, locks) = voters(0);
    let guard = cluster.wait(locks[1].lock()).expect("a quorum");
    assert!(cluster.within(3 * MOMENT, nodes[1].shutdown_within(Duration::ZERO)).is_some());
    assert!(guard.is_lost());
}
