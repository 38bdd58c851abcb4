//! A command wakes only the worker or the waiter that it concerns (QUE-60, LOCK-14).

use std::{
    future::poll_fn,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{
    FutureExt,
    future::{RemoteHandle, join_all},
};
use mosaik::collections::{Lock, Queue, Store};
use mosaik_sim::Cluster;

use crate::common::simulated_nodes::{Nodes as _, modelled};

const SECOND: Duration = Duration::from_secs(1);
const TASKS: usize = 100;

/// Counts the polls of its tasks.
#[derive(Default)]
struct Polls(Arc<AtomicUsize>);

impl Polls {
    fn spawn<T: Send + 'static>(
        &self,
        cluster: &mut Cluster,
        task: impl Future<Output = T> + Send + 'static,
    ) -> RemoteHandle<T> {
        let polls = Arc::clone(&self.0);
        let mut task = task.boxed();
        cluster.spawn(poll_fn(move |cx| {
            polls.fetch_add(1, Relaxed);
            task.poll_unpin(cx)
        }))
    }

    fn take(&self) -> usize {
        self.0.swap(0, Relaxed)
    }
}

#[test]
fn que_60_a_job_wakes_only_its_worker() {
    let mut cluster = modelled(1);
    let [network] = cluster.connected();
    let in_store = cluster.wait(<Store>::new(&network, "shop").queue("jobs")).unwrap();
    for queue in [in_store, Queue::<usize>::new(&network, "jobs")] {
        let polls = Polls::default();
        let workers = [(); TASKS].map(|()| {
            let mut worker = queue.worker(1);
            polls.spawn(&mut cluster, async move {
                while let Some(job) = worker.next().await {
                    job.confirm().await.unwrap();
                }
            })
        });
        cluster.wait_until(|| queue.stats().workers == TASKS as u64);
        cluster.pass(SECOND);
        polls.take();
        for job in 0..10 {
            cluster.wait(queue.push(job)).unwrap();
            cluster.wait_until(|| queue.is_empty());
        }
        let polls = polls.take();
        assert!(polls < TASKS, "ten jobs caused {polls} polls");
        drop(workers);
    }
}

#[test]
fn lock_14_a_handover_wakes_only_the_next_waiter() {
    let mut cluster = modelled(1);
    let [network] = cluster.connected();
    let in_store = <Store>::new(&network, "shop").lock("lock");
    for lock in [in_store, <Lock>::new(&network, "lock")] {
        let polls = Polls::default();
        cluster.wait(lock.when().online());
        let first = cluster.wait(lock.lock()).unwrap();
        let tokens = Arc::new(Mutex::new(Vec::new()));
        let waiters = [(); TASKS].map(|()| {
            let lock = lock.clone();
            let tokens = Arc::clone(&tokens);
            polls.spawn(&mut cluster, async move {
                let guard = lock.lock().await.unwrap();
                tokens.lock().unwrap().push(guard.token());
                guard.unlock().await.unwrap();
            })
        });
        cluster.wait_until(|| lock.waiters() == TASKS);
        cluster.pass(SECOND);
        polls.take();

        assert!(cluster.wait(lock.try_lock()).unwrap().is_none());
        cluster.pass(10 * SECOND);
        assert_eq!(polls.take(), 0, "a later claim concerns no waiter");

        drop(first);
        cluster.wait(join_all(waiters));
        assert!(tokens.lock().unwrap().is_sorted());
        let polls = polls.take();
        assert!(polls < 5 * TASKS, "{TASKS} handovers caused {polls} polls");
    }
}
