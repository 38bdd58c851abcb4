//! Measuring rates and latencies while tasks apply load.

use std::{
    mem,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use tokio::time::sleep;

use crate::{
    end::{End, spawn},
    figure::Figure,
};

/// A counter on its own cache line.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn many(count: usize) -> Vec<Arc<Self>> {
        (0..count).map(|_| Arc::default()).collect()
    }

    /// Adds to a counter that has no other writer.
    pub(crate) fn add(&self, amount: usize) {
        self.0.store(self.get() + amount as u64, Relaxed);
    }

    /// Adds one to a counter that several tasks share.
    pub(crate) fn increment(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Polls `condition` until it holds. The parent process enforces the timeout.
pub(crate) async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until every counter has advanced, and then for the warm-up time.
pub(crate) async fn warm_up(end: &End, counters: &[Arc<Counter>]) {
    until(|| counters.iter().all(|counter| counter.get() > 0)).await;
    sleep(end.warm_up).await;
}

/// Returns the increase per second of each counter while `window` runs, and the window's result.
pub(crate) async fn rates_during<T>(
    counters: &[Arc<Counter>],
    window: impl Future<Output = T>,
) -> (Vec<f64>, T) {
    let (start, before) = (Instant::now(), Vec::from_iter(counters.iter().map(|it| it.get())));
    let result = window.await;
    let seconds = start.elapsed().as_secs_f64();
    let rate = |(counter, before): (&Arc<Counter>, u64)| (counter.get() - before) as f64 / seconds;
    (counters.iter().zip(before).map(rate).collect(), result)
}

/// Returns the increase per second of all counters together, after a warm-up.
pub(crate) async fn total_rate(end: &End, counters: &[Arc<Counter>]) -> f64 {
    warm_up(end, counters).await;
    rates_during(counters, sleep(end.time)).await.0.iter().sum()
}

/// Returns the operations per second of `tasks` tasks that each run one operation at a time.
/// `operation` gets a number that identifies the task.
pub(crate) async fn throughput<F>(
    end: &End,
    tasks: usize,
    operation: impl Fn(usize) -> F + Clone + Send + 'static,
) -> f64
where
    F: Future<Output = Result<()>> + Send,
{
    let counters = Counter::many(tasks);
    let start = |(task, counter): (usize, Arc<Counter>)| {
        let operation = operation.clone();
        spawn(async move {
            loop {
                operation(task).await?;
                counter.add(1);
            }
        })
    };
    let running = Vec::from_iter(counters.iter().cloned().enumerate().map(start));
    let rate = total_rate(end, &counters).await;
    running.iter().for_each(|task| task.abort());
    rate
}

/// The durations of operations that one task runs back to back.
#[derive(Default)]
pub(crate) struct Latencies(Mutex<Vec<Duration>>);

impl Latencies {
    /// Records an operation that began at `start` and has just finished.
    pub(crate) fn record(&self, start: Instant) {
        let elapsed = start.elapsed();
        self.0.lock().expect("not poisoned").push(elapsed);
    }

    /// Measures for `time`, and returns the median and the 99th percentile in microseconds.
    pub(crate) async fn percentiles(&self, time: Duration) -> [f64; 2] {
        self.take();
        sleep(time).await;
        let mut all = self.take();
        // The operation in flight counts too: it may be the slowest.
        self.next().await;
        all.extend(self.take());
        all.sort_unstable();
        [50, 99].map(|percent| all[all.len() * percent / 100].as_secs_f64() * 1e6)
    }

    /// Waits until an operation has finished since the last measurement.
    pub(crate) async fn next(&self) {
        until(|| !self.0.lock().expect("not poisoned").is_empty()).await;
    }

    fn take(&self) -> Vec<Duration> {
        mem::take(&mut self.0.lock().expect("not poisoned"))
    }
}

/// Returns a byte rate as a fraction of the link's rate, if the link has one.
pub(crate) fn link_share(end: &End, name: &str, bytes_per_second: f64) -> Option<Figure> {
    let share = bytes_per_second * 8e-6 / end.link.shape()?.megabits;
    Some(Figure::new(name, share, "of-link"))
}
