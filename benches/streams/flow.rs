//! The items that mosaik and raw quinn send, and a flow of them that can be paused and measured.

use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use mosaik::{Bytes, Datum};
use mosaik_bench_support::process::cpu_time;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, task::JoinSet, time::sleep};

/// An item with a sequence number, so that the receiver can detect gaps and duplicates.
pub(crate) trait Item: Datum + Clone {
    /// The size of the encoded item.
    const BYTES: usize;
    /// The size as it appears in row names.
    const NAME: &'static str;
    /// Returns the item with sequence number 0.
    fn first() -> Self;
    /// Returns a copy of this item with a different sequence number.
    fn numbered(&self, number: u64) -> Self;
    /// Returns the sequence number.
    fn number(&self) -> u64;
}

/// An item of 32 bytes, in four fixed-size fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Small {
    number: f64,
    fields: (f64, f64, f64),
}

impl Item for Small {
    const BYTES: usize = 32;
    const NAME: &'static str = "32B";

    fn first() -> Self {
        Self { number: 0.0, fields: (1.0, 2.0, 3.0) }
    }

    fn numbered(&self, number: u64) -> Self {
        Self { number: number as f64, ..*self }
    }

    fn number(&self) -> u64 {
        self.number as u64
    }
}

/// An item with a sequence number and a body of `BODY` bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Blob<const BODY: usize> {
    number: f64,
    body: Bytes,
}

/// An item of 1 KiB, including the sequence number and the length prefix.
pub(crate) type Medium = Blob<1_014>;
/// An item of 64 KiB, including the sequence number and the length prefix.
pub(crate) type Large = Blob<65_525>;

impl<const BODY: usize> Item for Blob<BODY> {
    const BYTES: usize = 8 + if BODY < 0x4000 { 2 } else { 3 } + BODY;
    const NAME: &'static str = if BODY < 0x4000 { "1KiB" } else { "64KiB" };

    fn first() -> Self {
        Self { number: 0.0, body: vec![7; BODY].into() }
    }

    fn numbered(&self, number: u64) -> Self {
        Self { number: number as f64, body: self.body.clone() }
    }

    fn number(&self) -> u64 {
        self.number as u64
    }
}

/// The bytes in one write of raw quinn. Senders check their gate at least once per this many bytes.
pub(crate) const PACK: usize = 64 * 1024;

/// A switch that pauses a sender between measurements.
#[derive(Clone, Debug)]
pub(crate) struct Gate(watch::Receiver<bool>);

impl Gate {
    /// Waits until the gate is open. Never returns once the flow has been dropped.
    pub(crate) async fn opened(&mut self) {
        if !*self.0.borrow() && self.0.wait_for(|open| *open).await.is_err() {
            std::future::pending().await
        }
    }
}

/// Senders that run only during a measurement, and receivers that count the items.
pub(crate) struct Flow {
    gate: watch::Sender<bool>,
    counts: Vec<Arc<AtomicU64>>,
    /// The tasks of raw quinn. The tasks of mosaik end when their nodes are dropped.
    pub(crate) tasks: JoinSet<()>,
    /// The nodes and endpoints that must live as long as the flow.
    pub(crate) keep: Vec<Box<dyn Any + Send + Sync>>,
    /// The CPU time and the number of items of all measurements.
    cpu: (Duration, u64),
}

impl Flow {
    pub(crate) fn new() -> Self {
        Self {
            gate: watch::Sender::new(false),
            counts: Vec::new(),
            tasks: JoinSet::new(),
            keep: Vec::new(),
            cpu: (Duration::ZERO, 0),
        }
    }

    pub(crate) fn gate(&self) -> Gate {
        Gate(self.gate.subscribe())
    }

    /// Adds an item counter for one receiver.
    pub(crate) fn counter(&mut self) -> Arc<AtomicU64> {
        let counter = Arc::new(AtomicU64::new(0));
        self.counts.push(Arc::clone(&counter));
        counter
    }

    /// Warms up, measures for `time`, and returns the items per second of all receivers together.
    pub(crate) async fn rate(&mut self, time: Duration) -> f64 {
        self.gate.send_replace(true);
        sleep(time / 3).await;
        let (start, cpu, before) = (Instant::now(), cpu_time(), self.received());
        sleep(time).await;
        let (elapsed, after) = (start.elapsed(), self.received());
        self.cpu.0 += cpu_time().saturating_sub(cpu);
        self.cpu.1 += after - before;
        self.gate.send_replace(false);
        self.drain().await;
        (after - before) as f64 / elapsed.as_secs_f64()
    }

    /// Returns the user and system CPU time of the whole process, in nanoseconds per item.
    pub(crate) fn cpu_per_item(&self) -> f64 {
        self.cpu.0.as_nanos() as f64 / self.cpu.1.max(1) as f64
    }

    /// Stops the flows, and gives their nodes time to close their connections.
    pub(crate) async fn stop_all(flows: impl IntoIterator<Item = Self>) {
        for mut flow in flows {
            flow.tasks.shutdown().await;
        }
        sleep(Duration::from_millis(500)).await;
    }

    /// Waits until no item is in flight.
    async fn drain(&self) {
        let mut before = u64::MAX;
        while before != self.received() {
            before = self.received();
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn received(&self) -> u64 {
        self.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }
}

/// Checks the sequence number of an item and counts it.
pub(crate) fn receive(count: &AtomicU64, number: u64) {
    let expected = count.load(Ordering::Relaxed);
    assert_eq!(number, expected, "an item is missing or duplicated");
    count.store(expected + 1, Ordering::Relaxed);
}
