//! The programs of the simulation of endings, and the progress that they report.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::{FutureExt as _, future::join};
use mosaik_driver::{
    Network,
    discovery::ConfigBuilder,
    streams::{StreamDef, consumer::Consumer},
};
use mosaik_proto::{
    ids::{StreamId, Tag},
    internal::sorted::SortedMap,
    rng::Rng,
    streams::StreamKind,
};

use super::{CONSUMERS, Ending, PRODUCER};
use crate::{
    checkers::{order::STAMP, stream_signals::HandleId},
    cluster::{Node, lock},
    executor::{Host, Item, NetworkBuilder},
    failure::Failure,
    net::HostId,
    presets::checked_streams::{
        CheckedConsumer, CheckedProducer, Facts, Monitor, Received, within,
    },
    swarm::millis,
};

/// How long a program waits before it looks at the phase again.
const POLL: Duration = Duration::from_millis(200);

/// The settings of a run, and the state that its hosts share.
pub(super) struct Plan {
    pub(super) facts: Facts,
    ending: Ending,
    kind: StreamKind,
    /// The size of the replay buffer in items.
    tail: u64,
    /// True if the other hosts run workers of one consumer group instead of consumers.
    workers: bool,
    /// True if the producer's host has a consumer too.
    local: bool,
    /// The time that each host needs for an item; `None` if it stops reading.
    paces: Vec<Option<Duration>>,
    progress: Mutex<Progress>,
}

/// What the programs are asked to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Connecting,
    /// The producer sends, and consumers are slow.
    Sending,
    /// The producer flushes, and consumers are fast.
    Flushing,
    /// The producer has ended.
    Ended { slow: bool },
}

/// What the programs have last reported.
#[derive(Debug, Default)]
pub(super) struct Progress {
    phase: Phase,
    first_producer: Option<HandleId>,
    /// The counts of the first consumer or worker of each host.
    consumers: SortedMap<HostId, Counts>,
    /// The jobs of the first producer that workers have confirmed.
    done: BTreeSet<u64>,
    /// The producer's counts after its last `flush` in this phase.
    flushed: Option<Flushed>,
}

#[derive(Clone, Copy, Debug)]
struct Counts {
    id: HandleId,
    connected: bool,
    read: u64,
    missed: u64,
    unknown_gaps: u64,
}

#[derive(Clone, Copy, Debug)]
struct Flushed {
    missed: u64,
    lag: u64,
    /// False if subscriptions of one consumer overlapped, so that a gap may be counted twice.
    exact: bool,
}

impl Plan {
    pub(super) fn draw(rng: &mut Rng, ending: Ending) -> Self {
        let mut pace = |_| match rng.below(6) {
            0 => None,
            1 => Some(Duration::ZERO),
            _ => Some(millis(rng, 10, 150)),
        };
        let paces = (0..=CONSUMERS).map(&mut pace).collect();
        Self {
            facts: Facts::default(),
            ending,
            paces,
            kind: if rng.chance(250_000) { StreamKind::Lossy } else { StreamKind::Lossless },
            tail: 64 << rng.below(5),
            workers: rng.chance(250_000),
            local: rng.chance(400_000),
            progress: Mutex::default(),
        }
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    pub(super) fn enter(&self, phase: Phase) {
        let mut progress = self.progress();
        (progress.phase, progress.flushed) = (phase, None);
    }

    /// Lets the producer send, once all consumers are subscribed.
    pub(super) fn begin(&self) -> Result<(), String> {
        let mut progress = self.progress();
        let connected = progress.consumers.values().filter(|it| it.connected).count();
        let producer = progress.first_producer;
        let Some(producer) = producer.filter(|_| connected == CONSUMERS + usize::from(self.local))
        else {
            return Err(format!("only {connected} consumers are subscribed"));
        };
        for consumer in progress.consumers.values() {
            self.facts.lock().owe_all(consumer.id, producer);
        }
        progress.phase = Phase::Sending;
        Ok(())
    }

    pub(super) fn first_producer(&self) -> HandleId {
        self.progress().first_producer.unwrap_or_default()
    }

    /// Returns the number of items that the first producer has accepted.
    pub(super) fn accepted(&self) -> u64 {
        self.progress().accepted(self)
    }

    fn phase(&self) -> Phase {
        self.progress().phase
    }

    fn is_worker(&self, host: HostId) -> bool {
        self.workers && host != PRODUCER
    }
}

impl Progress {
    /// Returns the number of items that consumers have counted exactly.
    pub(super) fn missed(&self) -> u64 {
        self.consumers.values().map(|it| it.missed - it.unknown_gaps).sum()
    }

    pub(super) fn unknown_gaps(&self) -> u64 {
        self.consumers.values().map(|it| it.unknown_gaps).sum()
    }

    /// Checks that `flush` has resolved, and that every item is read or counted as missed.
    pub(super) fn caught_up(&self, plan: &Plan) -> Result<(), String> {
        let accepted = self.accepted(plan);
        for (host, it) in &self.consumers {
            let complete = plan.is_worker(*host) || it.read + it.missed == accepted;
            if !it.connected || it.unknown_gaps > 0 || !complete {
                return Err(format!("{host} has not caught up with {accepted} items: {it:?}"));
            }
        }
        if self.undone(plan) > self.missed_by_workers(plan) {
            return Err(format!("workers do not know of {} missed jobs", self.undone(plan)));
        }
        self.flushed.map(drop).ok_or_else(|| "flush() does not resolve".to_owned())
    }

    /// Checks the producer's counts while all consumers have caught up.
    pub(super) fn check_caught_up(&self, plan: &Plan) -> Result<(), Failure> {
        let Some(Flushed { missed, lag, exact }) = self.flushed else { return Ok(()) };
        let consumers = self.consumers.iter().filter(|(host, _)| !plan.is_worker(**host));
        let truth = consumers.map(|(_, it)| it.missed).sum::<u64>() + self.undone(plan);
        if missed < truth || exact && missed > truth || lag > 0 && !plan.workers {
            let what =
                format!("the producer has missed() {missed} instead of {truth}, lag() {lag}");
            return Err(Failure::Safety(what));
        }
        Ok(())
    }

    /// Checks that workers know of lost jobs, and that consumers which kept reading have an exact
    /// count if the producer `announced` its end. Their other counts are checked continuously.
    pub(super) fn check_ended(&self, plan: &Plan, announced: bool) -> Result<(), Failure> {
        let undone = self.undone(plan);
        let mut workers = self.consumers.iter().filter(|(host, _)| plan.is_worker(**host));
        if undone > self.missed_by_workers(plan) && workers.any(|(_, it)| it.unknown_gaps == 0) {
            return Err(Failure::Safety(format!("a worker does not know of {undone} lost jobs")));
        }
        let drains = matches!(plan.ending, Ending::Drop | Ending::Reopen);
        for (host, it) in &self.consumers {
            let knows = if plan.is_worker(*host) { drains } else { plan.paces[host.0].is_some() };
            if announced && knows && it.unknown_gaps > 0 {
                return Err(Failure::Safety(format!("{host} did not learn the end: {it:?}")));
            }
        }
        Ok(())
    }

    fn accepted(&self, plan: &Plan) -> u64 {
        self.first_producer.map_or(0, |id| plan.facts.lock().items(id))
    }

    fn undone(&self, plan: &Plan) -> u64 {
        if plan.workers { self.accepted(plan) - self.done.len() as u64 } else { 0 }
    }

    fn missed_by_workers(&self, plan: &Plan) -> u64 {
        let workers = self.consumers.iter().filter(|(host, _)| plan.is_worker(**host));
        workers.map(|(_, it)| it.missed - it.unknown_gaps).sum()
    }
}

fn stream() -> StreamDef<Item> {
    StreamDef::with_stream_id(StreamId::hash(b"endings"))
}

fn trusted() -> Tag {
    Tag::hash(b"trusted")
}

pub(super) fn configure(host: &Host) -> NetworkBuilder {
    let known = host.endpoint_of(if host.id() == PRODUCER { HostId(1) } else { PRODUCER });
    let discovery = ConfigBuilder::default().with_tags([trusted()]).with_bootstrap(known);
    host.network("endings").with_discovery(discovery)
}

/// The workload of a host.
pub(super) async fn run(node: Node, plan: Arc<Plan>) {
    let host = node.host();
    let network = node.network();
    host.spawn(update_tag(host.clone(), Arc::clone(&plan), network.clone()));
    if plan.is_worker(host.id()) {
        return work(host, &plan, network).await;
    } else if host.id() != PRODUCER {
        return consume(host, &plan, network).await;
    }
    host.spawn(produce(host.clone(), Arc::clone(&plan), network.clone()));
    let shut_down = async {
        host.stopping().await;
        if plan.ending == Ending::ShutdownAtOnce {
            let time = Duration::from_millis(50 * host.rng("shutdown").below(3));
            network.shutdown_within(time).await;
        }
        network.shutdown().await;
    };
    let local = plan.local && plan.phase() == Phase::Connecting;
    let consume = async {
        if local {
            consume(host, &plan, network).await;
        }
    };
    join(shut_down, consume).await;
}

/// Gives up the host's tag while the ending requires that.
async fn update_tag(host: Host, plan: Arc<Plan>, network: Network) {
    let ending = if host.id() == PRODUCER { Ending::Distrust } else { Ending::Revoke };
    if plan.ending != ending {
        return;
    }
    for ended in [true, false] {
        while matches!(plan.phase(), Phase::Ended { .. }) != ended {
            host.sleep(POLL).await;
        }
        let (discovery, tags) = (network.discovery(), [trusted()]);
        let edited = if ended { discovery.remove_tags(tags) } else { discovery.add_tags(tags) };
        edited.expect("the entry has room");
    }
}

/// Runs the first producer until its end, and any later one for a few items.
async fn produce(host: Host, plan: Arc<Plan>, network: Network) {
    let mut rng = host.rng("producer");
    let open = || {
        let builder = network.streams().producer_of(stream()).with_kind(plan.kind);
        let builder = builder.with_tail(plan.tail, 1 << 20).with_buffer_size(256);
        let producer = builder.require(|peer| peer.tags().contains(&trusted())).build();
        let online_with = usize::from(plan.kind == StreamKind::Lossless);
        let producer = producer.expect("the previous producer was dropped");
        CheckedProducer::new(&host, &plan.facts, 0, online_with, producer)
    };
    if plan.phase() == Phase::Connecting {
        let producer = open();
        plan.progress().first_producer = Some(producer.monitor.id);
        send_until_the_end(&host, &plan, producer, &mut rng).await;
        if plan.ending != Ending::Reopen {
            return;
        }
    }
    let mut producer = open();
    loop {
        if producer.send(STAMP, POLL).await.is_err() {
            return;
        }
        host.sleep(millis(&mut rng, 1, 1_000)).await;
    }
}

async fn send_until_the_end(
    host: &Host,
    plan: &Plan,
    mut producer: CheckedProducer,
    rng: &mut Rng,
) {
    loop {
        match plan.phase() {
            Phase::Connecting => host.sleep(POLL).await,
            Phase::Ended { .. } if matches!(plan.ending, Ending::Drop | Ending::Reopen) => return,
            Phase::Flushing => {
                if flush(host, plan, &producer).await && plan.phase() == Phase::Flushing {
                    producer.check();
                    let (handle, exact) = (&producer.producer, !producer.monitor.tally.overlapped);
                    let lag = handle.consumers().map(|it| it.lag().items).sum();
                    plan.progress().flushed = Some(Flushed { missed: handle.missed(), lag, exact });
                }
                host.sleep(POLL).await;
            }
            phase => {
                if producer.send(STAMP + rng.below(200) as usize, POLL).await.is_err() {
                    return;
                }
                if rng.chance(5_000) {
                    flush(host, plan, &producer).await;
                }
                let most = if phase == Phase::Sending { 10 } else { 200 };
                host.sleep(millis(rng, 0, most)).await;
            }
        }
    }
}

/// Flushes the producer, and checks that workers have then confirmed every job that it kept.
async fn flush(host: &Host, plan: &Plan, producer: &CheckedProducer) -> bool {
    let timeout = Duration::from_secs(2);
    if !plan.workers {
        return producer.flush(timeout).await;
    }
    // A consumer group that has had no worker for a minute is not waited for.
    let staffed = producer.producer.consumers().any(|it| it.consumer_id() != host.peer_id());
    let flushed = within(host, timeout, producer.producer.flush()).await;
    let flushed = flushed.is_some_and(|result| result.is_ok());
    let undone = plan.progress().undone(plan);
    if flushed && staffed && undone > producer.producer.missed() {
        host.fail(format_args!("flush() returned with {undone} unconfirmed jobs"));
    }
    flushed
}

async fn consume(host: &Host, plan: &Plan, network: &Network) {
    let mut rng = host.rng("consumer");
    let builder = network.streams().consumer_of(stream()).with_own(true);
    let builder = builder.with_window(8 << rng.below(4), 1 << 17);
    let builder = builder.require(|peer| peer.tags().contains(&trusted()));
    let consumer = builder.online_when(|peers| peers.minimum_of(1)).build();
    let mut consumer = CheckedConsumer::new(host, &plan.facts, 0, 1, consumer);
    loop {
        let received = consumer.recv(POLL).await;
        report(host, plan, consumer.monitor.id, &consumer.consumer);
        match received {
            Received::Item(_) => dawdle(host, plan).await,
            Received::Nothing => {}
            Received::Ended => return,
        }
    }
}

async fn work(host: &Host, plan: &Plan, network: &Network) {
    let builder = network.streams().consumer_of(stream());
    let builder = builder.require(|peer| peer.tags().contains(&trusted()));
    let mut worker = builder.shared("workers").build();
    let mut monitor = Monitor::of_consumer(host, &plan.facts, 0, 0, &worker);
    loop {
        if let Some(Some(job)) = within(host, POLL, worker.next()).await {
            dawdle(host, plan).await;
            let mut progress = plan.progress();
            if progress.first_producer == Some(job.stamp.start) {
                progress.done.insert(job.stamp.number);
            }
            job.confirm();
        }
        monitor.check_consumer(&worker);
        report(host, plan, monitor.id, &worker);
    }
}

/// Takes as long as this host needs for an item in the current phase.
async fn dawdle(host: &Host, plan: &Plan) {
    let slow = || matches!(plan.phase(), Phase::Sending | Phase::Ended { slow: true });
    host.sleep(host.pause()).await;
    match plan.paces[host.id().0] {
        Some(pace) if slow() => host.sleep(pace).await,
        Some(_) => {}
        None => {
            while slow() && host.stopping().now_or_never().is_none() {
                host.sleep(POLL).await;
            }
        }
    }
}

fn report(host: &Host, plan: &Plan, id: HandleId, consumer: &Consumer<Item>) {
    let counts = Counts {
        id,
        connected: consumer.when().subscribed().is_condition_met(),
        read: consumer.stats().datums(),
        missed: consumer.missed(),
        unknown_gaps: consumer.unknown_gaps(),
    };
    plan.progress().consumers.insert(host.id(), counts);
}
