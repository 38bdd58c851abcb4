//! A producer and a consumer of one stream on every host (`docs/reference/guarantees.md#streams`).

mod preferring;

use std::{
    ops::{Range, RangeInclusive},
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::{
    Datum,
    discovery::Events,
    streams::{
        StreamEvent,
        consumer::{self, Consumer, Sender},
        producer::{self, Producer},
    },
};
use mosaik_proto::{PeerId, internal::sorted::SortedMap, limits, rng::Rng, time::Instant};
use serde::{Deserialize, Serialize};

use self::preferring::Preferring;
use super::{
    Draw,
    home::watch_outsider,
    processes::{Processes, running_time},
};
use crate::{CheckError, Node, Rule, Workload, cluster::lock};

/// The longest time for which a consumer does not read. It exceeds the lag timeout.
const ABSENCE: Duration = Duration::from_secs(8);
/// The time in which an item arrives or is reported: an absence, a connection timeout, and a margin.
const REPORT_TIME: Duration = Duration::from_secs(20);

/// Numbers its items, and compares what each consumer gets and reports with what was accepted.
#[derive(Debug)]
pub(super) struct StreamUsers {
    name: String,
    pause: Duration,
    is_lossy: bool,
    /// If true, a few items fill the replay buffer and the window.
    is_tight: bool,
    item_bytes: usize,
    /// A second consumer on every host, which takes only its best producers.
    preferring: Option<Preferring>,
    /// The runs of all producers, in the order of their starts.
    runs: Mutex<Vec<Run>>,
    views: Processes<Mutex<View>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Item {
    run: usize,
    number: u64,
    /// When the producer was opened, in milliseconds of simulated time.
    opened_ms: u64,
    /// The first item after the last time that the producer had no ticket.
    first_allowed: u64,
    padding: String,
}

/// The life of one producer.
#[derive(Clone, Copy, Debug)]
struct Run {
    peer: PeerId,
    accepted: u64,
}

/// What one consumer has received, and was told.
#[derive(Debug)]
struct View {
    peer: PeerId,
    opened_at: Instant,
    events: Events<StreamEvent>,
    sources: SortedMap<PeerId, Source>,
    /// For each run of which an item has arrived, the number after the latest.
    next: SortedMap<usize, u64>,
    /// True if an item has arrived since the last progress.
    has_news: bool,
}

/// The producers of one peer, as a consumer knows them. Events do not name the run.
#[derive(Debug, Default)]
struct Source {
    /// The run of the latest item.
    run: Option<usize>,
    is_connected: bool,
    /// True from a gap of unknown size until the next subscription.
    is_lost: bool,
    unknown_gaps: u64,
    gaps: Vec<RangeInclusive<u64>>,
    restarts: u64,
    /// The changes of `run`.
    later_runs: u64,
}

impl Draw for StreamUsers {
    const KIND: &str = "streams";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        Self {
            name,
            pause,
            is_lossy: rng.chance(250_000),
            is_tight: rng.chance(500_000),
            item_bytes: if rng.chance(200_000) { 4_000 } else { 10 },
            preferring: rng.chance(400_000).then(|| Preferring::draw(rng)),
            runs: Mutex::default(),
            views: Processes::new(),
        }
    }
}

impl Workload for StreamUsers {
    async fn run(&self, node: Node) {
        node.expect_progress();
        let consumer = self.consumer(&node);
        let view = self.views.add(&node, Mutex::new(View::new(&node, &consumer)));
        node.spawn(consume(node.clone(), consumer, Arc::clone(&view)));
        if let Some(preferring) = &self.preferring {
            preferring.start(&node, consumer_builder(&node, &self.name));
        }
        let audits = async {
            loop {
                node.next_operation(self.pause).await;
                self.audit(&node, &view).await;
            }
        };
        futures_util::future::join(self.produce(&node, &view), audits).await;
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let view = self.views.of(&node)?;
        for (host, other) in self.views.all() {
            let peer = lock(&other).peer;
            while host != node.host().id() && !lock(&view).source(peer).is_connected {
                node.note_error(format_args!("the consumer is not subscribed to {host}"));
                node.host().sleep(Duration::from_secs(1)).await;
            }
        }
        if let Some(preferring) = &self.preferring {
            preferring.check(&node).await?;
        }
        self.audit(&node, &view).await;
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        node.spawn(watch_catalog(node.clone()));
        if self.consumer(&node).recv().await.is_some() {
            node.fail(Rule::Isolation, "an outsider has received an item");
        }
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }
}

impl StreamUsers {
    fn consumer(&self, node: &Node) -> Consumer<Item> {
        let builder = consumer_builder(node, &self.name);
        if self.is_tight { builder.with_window(2, 1 << 16) } else { builder }.build()
    }

    fn producer(&self, node: &Node) -> Producer<Item> {
        let mut builder = producer_builder(node, &self.name);
        if self.is_lossy {
            builder = builder.lossy();
        }
        if self.is_tight {
            builder = builder.with_tail(4, 1 << 17);
        }
        builder.build().expect("a process opens a workload without a collection once")
    }

    async fn produce(&self, node: &Node, view: &Mutex<View>) {
        let producer = self.producer(node);
        let run = lock(&self.runs).len();
        lock(&self.runs).push(Run { peer: node.network().local().id(), accepted: 0 });
        let opened_ms = node.host().world_now().as_millis();
        let mut allowed_since = node.allowed_since();
        let mut first_allowed = 0;
        for number in 0.. {
            node.next_operation(self.pause).await;
            let before = std::mem::replace(&mut allowed_since, node.allowed_since());
            if before.is_none() || before != allowed_since {
                first_allowed = number;
            }
            let item = Item {
                run,
                number,
                opened_ms,
                first_allowed,
                padding: "x".repeat(self.item_bytes),
            };
            if let Err(error) = producer.send(item).await {
                return node.note_error(error);
            }
            lock(&self.runs)[run].accepted += 1;
            if std::mem::take(&mut lock(view).has_news) {
                node.note_progress();
            }
        }
    }

    /// Checks that the consumer soon gets all that its producers have accepted by now, or a report.
    async fn audit(&self, node: &Node, view: &Mutex<View>) {
        let mut due = Vec::new();
        for (number, run) in lock(&self.runs).iter().enumerate() {
            let mut view = lock(view);
            if view.next.contains_key(&number) && !view.source(run.peer).is_lost {
                due.push((number, *run, view.source(run.peer).unknown_gaps));
            }
        }
        running_time(node, REPORT_TIME).await;
        for (number, run, unknown_gaps) in due {
            let has_successor =
                lock(&self.runs)[number + 1..].iter().any(|next| next.peer == run.peer);
            // The end of a run may have been reported before the audit began.
            let earlier_gaps = if has_successor { 0 } else { unknown_gaps };
            let mut view = lock(view);
            let missing = view.next[&number]..run.accepted;
            let source = view.source(run.peer);
            if source.unknown_gaps == earlier_gaps
                && let Some(item) = source.first_unreported(missing)
            {
                let what =
                    format!("item {item} of {} has neither arrived nor been reported", run.peer);
                node.fail(Rule::NoSilentGap, format_args!("{what} after {REPORT_TIME:?}"));
            }
        }
    }
}

impl View {
    fn new(node: &Node, consumer: &Consumer<Item>) -> Self {
        Self {
            peer: node.network().local().id(),
            opened_at: node.host().world_now(),
            events: consumer.events().with_history(),
            sources: SortedMap::new(),
            next: SortedMap::new(),
            has_news: false,
        }
    }

    /// Returns all that the consumer has reported about a peer by now.
    fn source(&mut self, peer: PeerId) -> &mut Source {
        while let Ok(Some(event)) = self.events.try_recv() {
            let (StreamEvent::Connected { peer, .. }
            | StreamEvent::Disconnected { peer, .. }
            | StreamEvent::Gap { peer, .. }
            | StreamEvent::UnknownGap { peer }
            | StreamEvent::Restarted(peer)) = event
            else {
                continue;
            };
            self.sources.entry(peer).or_default().on_event(event);
        }
        self.sources.entry(peer).or_default()
    }

    fn on_item(&mut self, node: &Node, item: &Item, from: Sender) -> Result<(), String> {
        self.has_news = true;
        let Item { run, number, .. } = *item;
        // STR-54: the order of two openings is known only up to the delay of a request.
        let was_waiting = node.allowed_since().is_some_and(|since| {
            since.max(self.opened_at) + limits::SUBSCRIBE_TIMEOUT
                < Instant::from_millis(item.opened_ms)
        });
        let first = if was_waiting { item.first_allowed } else { number };
        let next = self.next.insert(run, number + 1).unwrap_or(first);
        let source = self.source(from.peer);
        let last_run = source.run.replace(run).unwrap_or(run);
        source.later_runs += u64::from(run > last_run);
        if from.number != number {
            Err(format!("has the sequence number {}", from.number))
        } else if run < last_run {
            Err("follows an item of a later run".into())
        } else if source.later_runs > source.restarts {
            Err("follows a restart that was not reported".into())
        } else if number < next {
            Err(format!("follows item {}", next - 1))
        } else if let Some(skipped) = source.first_unreported(next..number) {
            Err(format!("arrives without item {skipped}, and without a report of the gap"))
        } else {
            Ok(())
        }
    }
}

impl Source {
    fn on_event(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Connected { .. } => {
                self.is_connected = true;
                self.is_lost = false;
            }
            StreamEvent::Disconnected { .. } => self.is_connected = false,
            StreamEvent::Gap { first, last, .. } => self.gaps.push(first..=last),
            StreamEvent::UnknownGap { .. } => {
                self.is_lost = true;
                self.unknown_gaps += 1;
            }
            StreamEvent::Restarted(_) => self.restarts += 1,
            _ => {}
        }
    }

    fn first_unreported(&self, mut numbers: Range<u64>) -> Option<u64> {
        numbers.find(|number| !self.gaps.iter().any(|gap| gap.contains(number)))
    }
}

/// Returns the builder of a producer of the stream `name`, in the zone if there is one.
pub(super) fn producer_builder<'a, D: Datum>(
    node: &'a Node,
    name: &str,
) -> producer::Builder<'a, D> {
    let builder = node.network().streams().producer().with_stream_id(name);
    node.zone().iter().fold(builder, producer::Builder::in_zone)
}

/// Like [`producer_builder`], for a consumer.
pub(super) fn consumer_builder<'a, D: Datum>(
    node: &'a Node,
    name: &str,
) -> consumer::Builder<'a, D> {
    let builder = node.network().streams().consumer().with_stream_id(name);
    node.zone().iter().fold(builder, consumer::Builder::in_zone)
}

async fn consume(node: Node, mut consumer: Consumer<Item>, view: Arc<Mutex<View>>) {
    let absent_after = node.rng().below(300);
    while let Some((item, from)) = consumer.recv_from().await {
        if let Err(what) = lock(&view).on_item(&node, &item, from) {
            node.fail(
                Rule::NoSilentGap,
                format_args!("item {} of {} {what}", item.number, from.peer),
            );
        }
        if consumer.stats().datums() == absent_after {
            node.sleep_up_to(ABSENCE).await;
        }
    }
}

/// A host with the wrong secret gets no peer record (`docs/reference/guarantees.md#network-secrets`).
async fn watch_catalog(node: Node) {
    let network = node.network();
    let secrets = network.inspect().await.and_then(|report| report.secrets);
    if secrets.is_some_and(|secrets| !secrets.is_empty()) {
        let own = network.local().id();
        watch_outsider(&node, || network.discovery().catalog().iter().any(|peer| peer.id() != own))
            .await;
    }
}
