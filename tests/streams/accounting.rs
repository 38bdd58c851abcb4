//! Accounts for every accepted item at every consumer that was waiting for it: the item is received,
//! counted or excluded (STR-54 to STR-57).
//!
//! Each seed draws the latencies, and then how several producers begin and end.

use std::{iter, ops::Range, time::Duration};

use futures::FutureExt as _;
use mosaik::{
    driver::Network,
    proto::rng::Rng,
    streams::{Consumer, Producer, Worker},
};
use mosaik_sim::{Cluster, HostId, Role};
use mosaik_testkit::seeds;

use super::exclusion::leads;
use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(20);

#[test]
fn every_waiting_consumer_receives_or_counts_every_item() -> anyhow::Result<()> {
    for seed in seeds::sweep(1..7, 300) {
        let mut run = Run::new(seed);
        for _ in 0..5 {
            let plan = Plan::draw(&mut run.rng);
            run.publish(plan).map_err(|error| error.context(format!("seed {seed}: {plan:?}")))?;
        }
    }
    Ok(())
}

struct Run {
    sim: Cluster,
    rng: Rng,
    source: HostId,
    nodes: Vec<Network>,
    subscribers: Vec<Subscriber>,
    next_item: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut sim = Cluster::empty(seed);
        let mut rng = Rng::new([0; 32]).fork(&seed.to_string());
        let source = sim.add_node(Role::Server, |node| node);
        let hosts = [(); 3].map(|()| sim.add_node(Role::Server, |node| node));
        for host in hosts {
            sim.world().set_latency(source, host, Duration::from_millis(1 + rng.below(40)));
        }
        let nodes = hosts.map(|host| sim.start(host)).to_vec();
        let subscribers = (0..6).map(|at| Subscriber::draw(at, &nodes[at % 3], &mut rng)).collect();
        sim.pass(2 * SECOND);
        Self { sim, rng, source, nodes, subscribers, next_item: 0 }
    }

    /// Runs one producer, and checks what each subscriber knows of its items.
    fn publish(&mut self, plan: Plan) -> anyhow::Result<()> {
        let node = self.sim.start(self.source);
        if plan.beginning != Beginning::Tag {
            node.discovery().add_tags("leader")?;
        }
        if plan.beginning != Beginning::Process {
            self.pass(3 * SECOND);
        }
        let builder = node.streams().producer();
        let producer = if plan.evicts { builder.with_tail(4, 1_000) } else { builder }.build()?;
        let first = self.next_item;
        if plan.beginning == Beginning::Tag {
            self.pass(2 * SECOND);
            self.send(&producer)?;
            node.discovery().add_tags("leader")?;
        }
        let as_leader = self.send(&producer)?;
        self.end(plan.ending, &node, producer)?;
        for subscriber in &mut self.subscribers {
            let due = if subscriber.follows_leader { as_leader.start } else { first };
            subscriber.check(first, due..as_leader.end, plan)?;
        }
        Ok(())
    }

    fn send(&mut self, producer: &Producer<u64>) -> anyhow::Result<Range<u64>> {
        let items = self.next_item..self.next_item + 1 + self.rng.below(12);
        for item in items.clone() {
            self.sim.wait(producer.send(item))?;
            if self.rng.chance(400_000) {
                self.sim.pass(Duration::from_millis(1));
            }
        }
        self.next_item = items.end;
        Ok(items)
    }

    fn end(&mut self, how: Ending, node: &Network, producer: Producer<u64>) -> anyhow::Result<()> {
        match how {
            Ending::Later => {
                self.pass(2 * SECOND);
                let mut late = self.nodes[0].streams().consume::<u64>();
                self.pass(SECOND);
                anyhow::ensure!(late.try_recv().is_err() && late.missed() == 0, "a late consumer");
            }
            Ending::Drop => drop(producer),
            Ending::Shutdown => {
                let node = node.clone();
                self.sim.world().spawn_on(self.source, async move { node.shutdown().await });
            }
            Ending::Crash => {
                // A consumer cannot count a producer that it has never heard of.
                let knows = |other: &Network| {
                    let catalog = other.discovery().catalog();
                    let entry = catalog.get(&node.local().id());
                    entry.is_some_and(|it| {
                        it.produces(producer.stream_id()) && !it.tags().is_empty()
                    })
                };
                self.sim.wait_until(|| self.nodes.iter().all(knows));
                self.sim.crash(self.source);
                self.pass(30 * SECOND);
                return Ok(());
            }
        }
        self.pass(3 * SECOND);
        self.sim.stop(self.source);
        self.pass(SECOND);
        Ok(())
    }

    /// Lets time pass while the subscribers read.
    fn pass(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            self.sim.pass(STEP);
            self.subscribers.iter_mut().for_each(Subscriber::read);
        }
    }
}

struct Subscriber {
    handle: Handle,
    follows_leader: bool,
    received: Vec<u64>,
    /// `missed()` and `unknown_gaps()` at the last check.
    counts: (u64, u64),
}

impl Subscriber {
    fn draw(number: usize, node: &Network, rng: &mut Rng) -> Self {
        // The first one keeps a producer without the tag online.
        let follows_leader = number > 0 && rng.chance(500_000);
        let builder = node.streams().consumer().with_stream_id("u64");
        let builder = if follows_leader { builder.require(leads) } else { builder };
        let handle = if rng.chance(400_000) {
            Handle::Worker(builder.shared(format!("group {number}")).build())
        } else {
            Handle::Consumer(builder.build())
        };
        Self { handle, follows_leader, received: Vec::new(), counts: (0, 0) }
    }

    fn read(&mut self) {
        self.received.extend(iter::from_fn(|| match &mut self.handle {
            Handle::Consumer(consumer) => consumer.try_recv().ok(),
            Handle::Worker(worker) => Some(worker.next().now_or_never()??.confirm()),
        }));
    }

    /// Checks the items of a producer, of which those from `first` up to `due` were excluded.
    fn check(&mut self, first: u64, due: Range<u64>, plan: Plan) -> anyhow::Result<()> {
        let counts = match &self.handle {
            Handle::Consumer(consumer) => (consumer.missed(), consumer.unknown_gaps()),
            Handle::Worker(worker) => (worker.missed(), worker.unknown_gaps()),
        };
        let before = std::mem::replace(&mut self.counts, counts);
        let unknown = counts.1 - before.1;
        let counted = counts.0 - before.0 - unknown;
        let received = std::mem::take(&mut self.received);
        let facts = format!("of {due:?}: {received:?}, {counted} counted, {unknown} unknown gaps");
        anyhow::ensure!(received.is_sorted_by(|a, b| a < b), "a duplicate {facts}");
        anyhow::ensure!(received.iter().all(|it| due.contains(it)), "an excluded item {facts}");
        let missing = due.end - due.start - received.len() as u64;
        anyhow::ensure!(counted >= missing || unknown > 0, "a silent loss {facts}");
        anyhow::ensure!(counted <= missing + due.start - first, "a false gap {facts}");
        if plan.ending != Ending::Crash {
            anyhow::ensure!(unknown == 0 && (plan.evicts || missing == 0), "a loss {facts}");
        }
        Ok(())
    }
}

enum Handle {
    Consumer(Consumer<u64>),
    Worker(Worker<u64>),
}

/// The life of one producer.
#[derive(Clone, Copy, Debug)]
struct Plan {
    beginning: Beginning,
    ending: Ending,
    /// True if the replay buffer is smaller than a burst.
    evicts: bool,
}

impl Plan {
    fn draw(rng: &mut Rng) -> Self {
        let beginnings = [Beginning::Process, Beginning::Producer, Beginning::Tag];
        let endings = [Ending::Later, Ending::Drop, Ending::Shutdown, Ending::Crash];
        Self {
            beginning: beginnings[rng.below(3) as usize],
            ending: endings[rng.below(4) as usize],
            evicts: rng.chance(300_000),
        }
    }
}

/// What is new right before the items.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Beginning {
    Process,
    Producer,
    Tag,
}

/// What happens right after the items.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Later,
    Drop,
    Shutdown,
    Crash,
}
