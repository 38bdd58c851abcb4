//! The program that hosts run in the stream simulation, and the progress that it reports.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::select;
use mosaik_driver::{
    Network,
    discovery::{ConfigBuilder, Discovery},
    streams::{ChannelConditions, StreamDef, producer::Error},
};
use mosaik_proto::{
    PeerId,
    ids::{StreamId, Tag},
    internal::sorted::SortedMap,
    rng::Rng,
};

use crate::{
    checkers::{
        order::{STAMP, Stamp},
        short,
    },
    clock::millis,
    cluster::{Node, lock},
    executor::{Host, Item, NetworkBuilder},
    net::HostId,
    presets::{
        checked_streams::{CheckedConsumer, CheckedProducer, Facts, Received},
        settings::other_seeds,
    },
};

/// The number of streams: one open to all hosts, and one restricted by predicates.
const STREAMS: usize = 2;
/// Items that every producer makes after the faults.
const FRESH: u64 = 50;

/// The state shared by all hosts of a run: the current phase and their progress.
pub(super) struct Plan {
    nodes: usize,
    calm: AtomicBool,
    fresh: AtomicBool,
    taken: AtomicU64,
    ledger: Mutex<Ledger>,
    facts: Facts,
}

#[derive(Default)]
struct Ledger {
    discoveries: SortedMap<HostId, (PeerId, Discovery)>,
    /// The current incarnation of each producer, and the number of items that it has sent.
    sent: SortedMap<(HostId, usize), (u64, u64)>,
    /// Conditions that hold when a consumer is connected to all that it should be.
    connected: SortedMap<(HostId, usize), ChannelConditions>,
    /// The incarnation and item number that each consumer expects next from each producer.
    cursors: SortedMap<(HostId, usize, u64), (u64, u64)>,
}

/// True if a host produces this stream.
const fn makes(host: HostId, stream: usize) -> bool {
    if stream == 0 { host.0.is_multiple_of(2) } else { host.0.is_multiple_of(3) }
}

const fn takes(host: HostId, stream: usize) -> bool {
    stream == 0 || host.0 % 2 == 1
}

/// True if a host has the tag that both ends of stream 1 ask for.
const fn is_dear(host: HostId) -> bool {
    host.0 != 1
}

fn dear() -> Tag {
    Tag::hash(b"dear")
}

impl Plan {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            nodes,
            calm: AtomicBool::new(false),
            fresh: AtomicBool::new(false),
            taken: AtomicU64::new(0),
            ledger: Mutex::default(),
            facts: Facts::default(),
        }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Stops programs from dropping and recreating their handles.
    pub(super) fn be_calm(&self) {
        self.calm.store(true, Ordering::SeqCst);
    }

    /// Makes every producer send [`FRESH`] more items and then stop.
    pub(super) fn make_fresh_items(&self) {
        self.fresh.store(true, Ordering::SeqCst);
    }

    fn is_calm(&self) -> bool {
        self.calm.load(Ordering::SeqCst)
    }

    fn is_fresh(&self) -> bool {
        self.fresh.load(Ordering::SeqCst)
    }

    /// Items that programs took from their consumers.
    pub(super) fn taken(&self) -> u64 {
        self.taken.load(Ordering::SeqCst)
    }

    fn hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.nodes).map(HostId)
    }

    /// The producers that a consumer follows.
    fn followed(&self, consumer: HostId, stream: usize) -> impl Iterator<Item = HostId> + use<> {
        let fits = move |host: &HostId| stream == 0 || (is_dear(*host) && is_dear(consumer));
        self.hosts().filter(move |host| *host != consumer && makes(*host, stream)).filter(fits)
    }

    fn consumers(&self) -> impl Iterator<Item = (HostId, usize)> + use<> {
        let nodes = self.nodes;
        let all =
            (0..nodes).flat_map(|host| (0..STREAMS).map(move |stream| (HostId(host), stream)));
        all.filter(|(host, stream)| takes(*host, *stream))
    }

    /// Checks that all catalogs have converged and all consumers are connected to their producers.
    pub(super) fn settled(&self) -> Result<(), String> {
        let ledger = self.ledger();
        let all: BTreeSet<PeerId> = ledger.discoveries.values().map(|(peer, _)| *peer).collect();
        if all.len() < self.nodes {
            return Err(format!("{} of {} hosts have a node", all.len(), self.nodes));
        }
        for (host, (me, discovery)) in &ledger.discoveries {
            let seen: BTreeSet<_> = discovery.catalog().signed_peers().map(|e| e.id()).collect();
            let count = seen.len();
            if !all.iter().filter(|peer| *peer != me).eq(&seen) {
                return Err(format!("{host} sees {count} peers instead of the other hosts"));
            }
        }
        for key in self.consumers() {
            if self.followed(key.0, key.1).next().is_none() {
                continue;
            }
            if !ledger.connected.get(&key).is_some_and(ChannelConditions::is_condition_met) {
                return Err(format!("consumer {key:?} is not connected to all of its producers"));
            }
        }
        Ok(())
    }

    /// Checks that every consumer has received items from its producers' current incarnations.
    pub(super) fn following(&self) -> Result<(), String> {
        self.held_against(|(sent, _), at| at.is_some_and(|(start, _)| start == sent))
    }

    /// Checks that every consumer has the last item of every producer that it follows.
    pub(super) fn delivered(&self) -> Result<(), String> {
        self.held_against(|sent, at| at == Some(sent))
    }

    fn held_against(
        &self,
        well: impl Fn((u64, u64), Option<(u64, u64)>) -> bool,
    ) -> Result<(), String> {
        let ledger = self.ledger();
        for (consumer, stream) in self.consumers() {
            for producer in self.followed(consumer, stream) {
                let sent = ledger.sent.get(&(producer, stream)).copied();
                let peer = ledger.discoveries.get(&producer).map(|(peer, _)| short(peer));
                let at =
                    peer.and_then(|peer| ledger.cursors.get(&(consumer, stream, peer))).copied();
                if !sent.is_some_and(|sent| well(sent, at)) {
                    return Err(format!(
                        "{consumer} is at {at:?} of stream {stream} of {producer}, which sent {sent:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

fn stream(number: usize) -> StreamDef<Item> {
    StreamDef::with_stream_id(StreamId::hash(format!("stream {number}").as_bytes()))
}

pub(super) fn configure(host: &Host) -> NetworkBuilder {
    let tags: Vec<_> = is_dear(host.id()).then(dear).into_iter().collect();
    let discovery = ConfigBuilder::default().with_tags(tags);
    host.network("level 2").with_discovery(discovery).with_bootstrap(other_seeds(host, 0..2))
}

/// The workload of a host.
pub(super) async fn run(node: Node, plan: Arc<Plan>) {
    let host = node.host();
    let id = host.id();
    let network = node.network();
    let view = (network.local().id(), network.discovery().clone());
    plan.ledger().discoveries.insert(id, view);
    for stream in 0..STREAMS {
        if makes(id, stream) {
            host.spawn(produce(host.clone(), Arc::clone(&plan), network.clone(), stream));
        }
        if takes(id, stream) {
            host.spawn(consume(host.clone(), Arc::clone(&plan), network.clone(), stream));
        }
    }
    host.spawn(sync(host.clone(), Arc::clone(&plan), network.clone()));
    host.stopping().await;
    let mut rng = host.rng(&format!("shutdown {:?}", host.world_now()));
    if rng.chance(300_000) {
        network.shutdown_within(millis(&mut rng, 0, 200)).await;
    }
    network.shutdown().await;
}

/// Syncs with random peers periodically, and cancels some of the requests.
async fn sync(host: Host, plan: Arc<Plan>, network: Network) {
    let mut rng = host.rng("sync");
    while !plan.is_calm() {
        let other = HostId(rng.below(plan.nodes as u64) as usize);
        let timeout = host.sleep(millis(&mut rng, 1, 4_000));
        let sync = network.discovery().sync_with(host.endpoint_of(other));
        select(pin!(sync), pin!(timeout)).await;
        host.sleep(millis(&mut rng, 100, 3_000)).await;
    }
}

/// Sends items until the program exits, recreating the producer from time to time.
async fn produce(host: Host, plan: Arc<Plan>, network: Network, number: usize) {
    let mut rng = host.rng(&format!("producer {number}"));
    loop {
        let builder = network.streams().producer_of(stream(number)).with_buffer_size(64);
        let builder = match number {
            0 => builder,
            _ => builder.require(|peer| peer.tags().contains(&dear())),
        };
        let Ok(producer) = builder.build() else {
            // The previous producer is still draining its accepted items.
            host.sleep(Duration::from_millis(5)).await;
            continue;
        };
        let producer = CheckedProducer::new(&host, &plan.facts, number, 1, producer);
        plan.ledger().sent.insert((host.id(), number), (producer.monitor.id, 0));
        if !send(&host, &plan, producer, number, &mut rng).await {
            return;
        }
    }
}

/// Sends items through one handle; false if the node has ended.
async fn send(
    host: &Host,
    plan: &Plan,
    mut producer: CheckedProducer,
    stream: usize,
    rng: &mut Rng,
) -> bool {
    let start = producer.monitor.id;
    let (mut sent, mut goal) = (0, None);
    loop {
        if plan.is_fresh() {
            let goal = *goal.get_or_insert(sent + FRESH);
            if sent >= goal {
                host.sleep(Duration::from_secs(1)).await;
                continue;
            }
        } else {
            host.sleep(millis(rng, 0, 40)).await;
            if !plan.is_calm() && rng.chance(2_000) {
                return true;
            }
            if rng.chance(10_000) {
                producer.flush(millis(rng, 1, 1_000)).await;
            }
        }
        let size = if rng.chance(20_000) { rng.below(40_000) } else { rng.below(100) } as usize;
        // An item is either accepted or still in the future, so a program that gives up sends it
        // again.
        match producer.send(STAMP + size, millis(rng, 1, 500)).await {
            Ok(true) => {
                sent += 1;
                plan.ledger().sent.insert((host.id(), stream), (start, sent));
            }
            Err(Error::Closed(_)) => return false,
            Err(error) => {
                host.fail(error);
                return false;
            }
            Ok(false) => {}
        }
    }
}

/// Receives items until the program exits, recreating the consumer from time to time.
async fn consume(host: Host, plan: Arc<Plan>, network: Network, number: usize) {
    let mut rng = host.rng(&format!("consumer {number}"));
    let followed = plan.followed(host.id(), number).count();
    loop {
        let window = 1 << (4 + rng.below(8));
        let builder = network.streams().consumer_of(stream(number)).with_window(window, 1 << 17);
        let consumer = match number {
            0 => builder.build(),
            _ => builder.require(|peer| peer.tags().contains(&dear())).build(),
        };
        let met = consumer.when().subscribed().minimum_of(followed);
        plan.ledger().connected.insert((host.id(), number), met);
        let consumer = CheckedConsumer::new(&host, &plan.facts, number, 0, consumer);
        if !take(&host, &plan, consumer, number, &mut rng).await {
            return;
        }
    }
}

/// Takes items from one handle; false if the node has ended.
async fn take(
    host: &Host,
    plan: &Plan,
    mut consumer: CheckedConsumer,
    stream: usize,
    rng: &mut Rng,
) -> bool {
    let lazy = rng.chance(300_000);
    let mut cursors = SortedMap::new();
    loop {
        if !plan.is_calm() {
            if rng.chance(1_000) {
                return true;
            }
            host.sleep(host.pause()).await;
            if lazy && rng.chance(50_000) {
                host.sleep(millis(rng, 1, 500)).await;
            }
        }
        let item = match consumer.recv(millis(rng, 1, 2_000)).await {
            Received::Item(item) => item,
            Received::Nothing => continue,
            Received::Ended => return false,
        };
        plan.taken.fetch_add(1, Ordering::SeqCst);
        let Stamp { peer, start, number } = item.stamp;
        let (of, next, fresh) = cursors
            .insert(peer, (start, number + 1, plan.is_fresh()))
            .unwrap_or((start, number, false));
        let ok = match start == of {
            // While all consumers are connected and none is slow, nothing is missed.
            true if fresh => number == next,
            true => number >= next,
            false => start > of,
        };
        if !ok {
            host.fail(format_args!("received {item}, expected item {next} of incarnation {of}"));
        }
        plan.ledger().cursors.insert((host.id(), stream, peer), (start, number + 1));
    }
}
