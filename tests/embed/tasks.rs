//! Tasks, budgets, wake-ups and blocking waits.

use std::{
    future::{pending, poll_fn},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::Poll,
    thread,
    time::Duration,
};

use futures::channel::oneshot;
use mosaik::{
    Wait,
    collections::Map,
    embed::{Driver, Task, Threads},
};
use mosaik_testkit::{alone::in_own_process, blocking::eventually};

use super::own_loop::{BUDGET, OwnLoop};
use crate::common::log;

#[test]
fn drivers_and_tasks_can_be_stored_where_threads_share_them() {
    fn is_shared<T: Send + Sync + 'static>() {}
    is_shared::<Driver>();
    is_shared::<Task<u64>>();
}

#[test]
fn a_task_that_is_always_ready_starves_neither_the_loop_nor_other_tasks() {
    let mut driver = OwnLoop::new(Threads::None).driver;
    driver.spawn(poll_fn(|cx| {
        cx.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
    let mut task = driver.spawn(async { 7 });
    driver.run(Duration::ZERO);
    assert_eq!(task.try_take(), None);
    driver.run(BUDGET);
    assert_eq!(task.try_take(), Some(7));
    assert_eq!(task.try_take(), None);
    assert_eq!(driver.timeout(), Duration::ZERO);
}

#[test]
fn the_loop_is_woken_once_and_sees_the_result_before_it_sleeps() {
    let mut driver = OwnLoop::new(Threads::None).driver;
    let wakes = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&wakes);
    let (sender, receiver) = oneshot::channel();
    let mut task = driver.spawn(receiver);
    driver.on_wake(move || _ = counter.fetch_add(1, SeqCst));
    assert_eq!(wakes.swap(0, SeqCst), 1, "work was waiting");
    driver.run(Duration::MAX);
    driver.run(Duration::MAX);
    assert!(driver.timeout() > Duration::ZERO);

    thread::spawn(|| sender.send(7)).join().unwrap().unwrap();
    assert_eq!(wakes.load(SeqCst), 1);
    assert_eq!(driver.timeout(), Duration::ZERO);
    driver.spawn(async {});
    driver.run(Duration::MAX);
    assert_eq!(wakes.load(SeqCst), 1);
    assert_eq!(driver.timeout(), Duration::ZERO);
    assert_eq!(task.try_take(), Some(Ok(7)));
}

#[test]
fn other_threads_wait_for_handles_while_the_loop_runs() {
    let mut own = OwnLoop::new(Threads::Pool);
    let network = own.builder().with_solo_bootstrap(true).build().wait().unwrap();
    let user = thread::spawn(move || {
        let map = Map::<u64, u64>::new(&network, "map");
        map.insert(1, 7).wait().unwrap();
        let mut consumer = network.streams().consume::<u64>();
        assert_eq!(consumer.next().wait_timeout(Duration::from_millis(10)), None);
        assert!(network.local().sleep(Duration::from_millis(1)).wait());
        map.get(&1)
    });
    // The thread drops the last `Network`, which shuts the node down.
    own.until(|driver| driver.is_finished().then_some(()));
    assert_eq!(user.join().unwrap(), Some(7));
}

#[test]
fn blocking_work_leaves_a_loop_without_threads_running_and_ends_before_it() {
    let mut own = OwnLoop::new(Threads::None);
    let network = own.builder().build().wait().unwrap();
    let (release, released) = std::sync::mpsc::channel();
    let work = move || released.recv_timeout(mosaik_testkit::timeout());
    let mut task = own.driver.spawn(network.local().blocking(work));
    own.finish(network.shutdown());
    own.tick();
    assert!(!own.driver.is_finished());
    release.send(7).unwrap();
    own.until(|driver| driver.is_finished().then_some(()));
    assert_eq!(task.try_take(), Some(Ok(7)));
}

#[test]
fn waiting_inside_run_panics_and_ends_only_that_task() {
    let mut own = OwnLoop::new(Threads::None);
    let mut task = own.driver.spawn(async { pending::<()>().wait() });
    assert_eq!(own.finish(async { 7 }), 7);
    let panic = catch_unwind(AssertUnwindSafe(|| task.try_take())).unwrap_err();
    assert!(panic.downcast_ref::<&str>().unwrap().contains("inside `Driver::run`"));
}

#[test]
fn waiting_on_the_thread_of_the_loop_is_reported() {
    if !in_own_process(module_path!(), "waiting_on_the_thread_of_the_loop_is_reported") {
        return;
    }
    log::record_info();
    let (release, released) = oneshot::channel::<()>();
    let user = thread::spawn(|| {
        let _own = OwnLoop::new(Threads::None);
        released.wait()
    });
    eventually(|| log::lines("`wait` blocks the thread that runs a `Driver`") == 1);
    release.send(()).unwrap();
    user.join().unwrap().unwrap();
}
