//! Load generators that keep a fixed number of operations in flight.

use std::{
    iter,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream};
use tokio::{sync::oneshot, time::sleep};

use super::runtime::NodeRuntime;

/// Tasks that each run one operation at a time until they are stopped.
pub struct Load {
    stop: Arc<AtomicBool>,
    completed: Arc<AtomicU64>,
    tasks: Vec<oneshot::Receiver<Vec<Duration>>>,
}

impl Load {
    /// Starts `tasks` tasks, which record the latency of each operation if `timed` is set.
    /// `operation` gets a number that counts up from a different start in each task.
    pub fn start<F: Future<Output = ()> + Send>(
        runtime: &NodeRuntime,
        tasks: usize,
        timed: bool,
        operation: impl Fn(usize) -> F + Clone + Send + 'static,
    ) -> Self {
        let (stop, completed) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let spawn = |task: usize| {
            let (stop, completed, operation) = (stop.clone(), completed.clone(), operation.clone());
            runtime.spawn(async move {
                let (mut latencies, mut number) = (Vec::new(), task * 7_919);
                while !stop.load(Relaxed) {
                    let start = timed.then(Instant::now);
                    operation(number).await;
                    completed.fetch_add(1, Relaxed);
                    latencies.extend(start.map(|start| start.elapsed()));
                    number += 1;
                }
                latencies
            })
        };
        let tasks = (0..tasks).map(spawn).collect();
        Self { stop, completed, tasks }
    }

    /// Returns the number of operations that have completed.
    pub fn completed(&self) -> u64 {
        self.completed.load(Relaxed)
    }

    /// Warms up, measures for `time`, and stops. Returns operations per second and the latencies.
    pub async fn measure(self, time: Duration) -> (f64, Vec<Duration>) {
        sleep(time / 4).await;
        let (before, start) = (self.completed(), Instant::now());
        sleep(time).await;
        let rate = (self.completed() - before) as f64 / start.elapsed().as_secs_f64();
        (rate, self.stop().await)
    }

    /// Stops the tasks, and returns the latencies that they recorded.
    pub async fn stop(self) -> Vec<Duration> {
        self.stop.store(true, Relaxed);
        let mut latencies = Vec::new();
        for task in self.tasks {
            latencies.extend(task.await.expect("the task does not panic"));
        }
        latencies
    }
}

/// Returns the calls per second that the current task completes with `in_flight` concurrent calls.
pub async fn call_rate<T, E: std::fmt::Debug, F: Future<Output = Result<T, E>>>(
    time: Duration,
    in_flight: usize,
    call: impl Fn() -> F,
) -> f64 {
    let start = Instant::now();
    let calls = stream::iter(iter::from_fn(|| (start.elapsed() < time).then(&call)));
    let responses = calls.buffer_unordered(in_flight).map(|it| it.expect("the call succeeds"));
    responses.count().await as f64 / start.elapsed().as_secs_f64()
}
