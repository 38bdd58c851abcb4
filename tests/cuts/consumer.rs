//! The consumer process of the network outage tests.

use std::{fmt, sync::mpsc::Receiver, time::Duration};

use mosaik::{
    discovery::{EndpointAddr, Events},
    streams::StreamEvent,
    *,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::{
    common::{no_auto_bootstrap, node},
    cuts::{Item, STREAM},
    support::child_role::say,
};

/// How often the consumer reports its progress.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// What the consumer received and missed, according to both item numbers and events.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ConsumerReport {
    pub(crate) received: u64,
    pub(crate) damaged: u64,
    /// The ranges of item numbers that did not arrive.
    pub(crate) missing: Vec<(u64, u64)>,
    /// Gaps that events reported.
    pub(crate) told: Vec<(u64, u64)>,
    /// Items that the consumer's own counter reports as missed.
    pub(crate) missed: u64,
    pub(crate) connections: u64,
    /// The longest time without an item, in milliseconds.
    pub(crate) silence_ms: u64,
}

impl fmt::Display for ConsumerReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { received, missed, missing, connections, silence_ms, .. } = self;
        let gaps = missing.len();
        write!(f, "{received} received, {missed} missed in {gaps} gaps, {connections} ")?;
        write!(f, "connections, longest silence {silence_ms} ms")
    }
}

impl ConsumerReport {
    /// Records an item and returns the next expected number.
    fn take(&mut self, item: &Item, next: u64) -> u64 {
        assert!(item.number >= next, "{} after {next}: twice, or out of order", item.number);
        if item.number > next {
            self.missing.push((next, item.number - 1));
        }
        self.received += 1;
        self.damaged += u64::from(!item.is_intact());
        item.number + 1
    }

    fn record_events(&mut self, events: &mut Events<StreamEvent>) {
        while let Some(event) = events.try_recv().expect("the event queue does not overflow") {
            match event {
                StreamEvent::Gap { first, last, .. } => self.told.push((first, last)),
                StreamEvent::Connected { .. } => self.connections += 1,
                StreamEvent::Restarted { .. } => panic!("unexpected producer restart"),
                _ => {}
            }
        }
    }
}

/// Consumes items until it reaches the total that the test sends on standard input.
pub(crate) async fn run(network: NetworkId, known: EndpointAddr, told: Receiver<String>) {
    let node = node(network, no_auto_bootstrap().with_bootstrap(known)).await;
    let mut consumer = node.streams().consumer::<Item>().with_stream_id(STREAM).build();
    let mut events = consumer.events();
    let mut found = ConsumerReport::default();
    let (mut next, mut end, mut last) = (0, None, Instant::now());
    let mut say_at = last;
    while end != Some(next) {
        if let Ok(item) = timeout(REPORT_INTERVAL, consumer.next()).await {
            next = found.take(&item.expect("an item"), next);
            found.silence_ms = found.silence_ms.max(last.elapsed().as_millis() as u64);
            last = Instant::now();
        }
        if say_at.elapsed() >= REPORT_INTERVAL {
            say_at = Instant::now();
            println!("at: {next}");
            found.record_events(&mut events);
            let line = told.try_recv().ok();
            end = line.and_then(|line| line.strip_prefix("until ")?.parse().ok()).or(end);
        }
    }
    found.record_events(&mut events);
    found.missed = consumer.missed();
    say("found", found);
    // Keep running until the producer has reported its gaps. The process exits when the test closes
    // its input.
    std::future::pending::<()>().await;
}
