//! Producers and workers of a queue in a store.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_collections::{Job, JobId, NewJob, Queue, Store};
use mosaik_proto::rng::Rng;
use serde::{Deserialize, Serialize};

use super::{
    Draw,
    home::{open_part, outcome, watch_outsider},
    retry,
};
use crate::{CheckError, Collection, Node, Outcome, Role, Rule, Workload, cluster::lock};

/// The number of order keys.
const CUSTOMERS: u64 = 3;
/// More retries than a run has time for.
const ENDLESS: u32 = 10_000;
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// Pushes jobs with order keys. Workers record each in the transaction that confirms it.
#[derive(Debug)]
pub(super) struct Orders {
    name: String,
    pause: Duration,
    job_bytes: usize,
    /// The number of jobs that fit into the queue.
    capacity: u64,
    retries: u32,
    has_deadline: bool,
    longest_work: Duration,
    /// The orders that a worker has begun.
    started: Arc<Mutex<BTreeSet<u64>>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Order {
    id: u64,
    customer: u64,
    padding: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Shipment {
    order: u64,
    customer: u64,
    job: JobId,
}

/// The handles of one process.
#[derive(Clone)]
struct Shop {
    node: Node,
    store: Store,
    jobs: Queue<Order>,
    shipped: mosaik_collections::Vec<Shipment>,
    longest_work: Duration,
    started: Arc<Mutex<BTreeSet<u64>>>,
}

impl Draw for Orders {
    const KIND: &str = "queue";

    fn draw(name: String, pause: Duration, rng: &mut Rng) -> Self {
        let mut orders = Self {
            name,
            pause: 2 * pause,
            job_bytes: 50_000,
            capacity: 50,
            retries: ENDLESS,
            has_deadline: false,
            longest_work: 2 * ACK_TIMEOUT,
            started: Arc::default(),
        };
        // With the settings above, a backlog builds up. With the others, workers keep up.
        if rng.chance(650_000) {
            orders.job_bytes = if rng.chance(400_000) { 20_000 } else { 10 };
            orders.capacity = if rng.chance(400_000) { 3 } else { 50 };
            orders.retries = if rng.chance(500_000) { rng.below(2) as u32 } else { ENDLESS };
            orders.has_deadline = rng.chance(600_000);
            orders.longest_work = ACK_TIMEOUT / 10;
        }
        orders
    }
}

impl Workload for Orders {
    async fn run(&self, node: Node) {
        node.expect_progress();
        let shop = self.open(&node).await;
        node.spawn(shop.clone().work(self.has_deadline));
        if node.role() == Role::Server {
            node.spawn(shop.clone().remove_dead_letters());
        }
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let count = if rng.chance(100_000) { 2 + rng.below(5) } else { 1 };
            self.push(&shop, count, &mut rng).await;
        }
    }

    async fn check(&self, node: Node) -> Result<(), CheckError> {
        let store = self.store(&node);
        retry(&node, || store.sync()).await;
        // If the volumes were full from the start, the queue was never created.
        let reader = <Store>::reader_with_config(node.network(), self.name.as_str(), node.config());
        let jobs = retry(&node, || reader.queue::<Order>("jobs")).await;
        let shipped = store.vec::<Shipment>("shipped");
        let mut smallest = usize::MAX;
        let read = loop {
            let read = node.begin_read();
            retry(&node, || store.sync()).await;
            if jobs.is_empty() {
                break read;
            }
            // The jobs of one customer run in turn, so a full queue can take minutes.
            if jobs.len() < smallest {
                smallest = jobs.len();
                node.note_progress();
            }
            node.host().sleep(Duration::from_secs(1)).await;
        };
        let dead = jobs.dead_letters().into_iter().filter_map(|letter| Some(letter.job.ok()?.id));
        read.check_content(shipped.iter().map(|shipment| shipment.order).chain(dead));
        check_order(&node, shipped.iter(), self.retries);
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let store = <Store>::reader_with_config(node.network(), self.name.as_str(), node.config());
        let shipped = store.vec::<Shipment>("shipped");
        watch_outsider(&node, || !shipped.is_empty()).await;
    }

    fn kind(&self) -> &'static str {
        Self::KIND
    }

    fn collection(&self) -> Option<Collection> {
        Some(Collection::named(&self.name))
    }
}

impl Orders {
    fn store(&self, node: &Node) -> Store {
        <Store>::writer_with_config(node.network(), self.name.as_str(), node.config())
    }

    async fn open(&self, node: &Node) -> Shop {
        let store = self.store(node);
        let jobs = open_part(node, &store, || store.queue::<Order>("jobs")).await;
        let jobs = jobs
            .with_max_bytes(self.capacity * (self.job_bytes as u64 + 256))
            .with_retries(self.retries)
            .with_backoff(Duration::from_millis(200), Duration::from_secs(4));
        let shipped = store.vec("shipped");
        Shop {
            node: node.clone(),
            store,
            jobs,
            shipped,
            longest_work: self.longest_work,
            started: Arc::clone(&self.started),
        }
    }

    /// Pushes jobs, and awaits only the last (`docs/guides/groups.md#write-order`).
    async fn push(&self, shop: &Shop, count: u64, rng: &mut Rng) {
        let mut job = |id| {
            let customer = rng.below(CUSTOMERS);
            // A short job can fit into a queue that a longer one has found full.
            let padding = "x".repeat(1 + rng.below(self.job_bytes as u64) as usize);
            NewJob::new(Order { id, customer, padding }).ordered_by(customer)
        };
        let earlier: Vec<_> = (1..count).map(|_| shop.node.begin_write()).collect();
        for write in &earlier {
            drop(shop.jobs.push(job(write.id())));
            shop.node.note_unawaited(write);
        }
        let last = shop.node.begin_write();
        let result = shop.jobs.push(job(last.id())).await;
        last.finish(outcome(&shop.node, &result));
        if result.is_ok() {
            for write in earlier {
                write.finish(Outcome::Acknowledged);
            }
        }
    }
}

impl Shop {
    async fn work(self, has_deadline: bool) {
        let mut worker = self.jobs.worker(2);
        if has_deadline {
            worker = worker.with_ack_timeout(ACK_TIMEOUT);
        }
        while let Some(job) = worker.next().await {
            lock(&self.started).insert(job.id);
            self.node.spawn(self.clone().ship(job));
        }
    }

    async fn ship(self, job: Job<Order>) {
        let is_slow = self.node.rng().chance(50_000);
        self.node.sleep_up_to(if is_slow { 2 * ACK_TIMEOUT } else { self.longest_work }).await;
        let shipment = Shipment { order: job.id, customer: job.customer, job: Job::id(&job) };
        let result = self.store.transact().then(&self.shipped, shipment).confirming(&job).await;
        if let Err(error) = result {
            self.node.note_error(format_args!("confirming a job: {error}"));
        }
    }

    async fn remove_dead_letters(self) {
        loop {
            self.node.next_operation(Duration::from_secs(20)).await;
            for letter in self.jobs.dead_letters() {
                let Ok(order) = letter.job else { continue };
                if !lock(&self.started).contains(&order.id) {
                    let what =
                        format!("order {} is a dead letter, but has never started", order.id);
                    self.node.fail(Rule::Durability, what);
                }
                let removal = self.node.begin_removal(order.id);
                match self.jobs.remove(letter.id).await {
                    Ok(false) => removal.finish(Outcome::Refused),
                    result => removal.finish(&result),
                }
            }
        }
    }
}

/// Checks that the jobs of each customer took effect in the order of their ids.
fn check_order(node: &Node, shipments: impl Iterator<Item = Shipment>, retries: u32) {
    let mut latest = BTreeMap::new();
    for Shipment { order, customer, job } in shipments {
        if latest.insert(customer, job).is_some_and(|previous| previous > job) {
            let limit = if retries < ENDLESS { "few" } else { "endless" };
            let what =
                format!("order {order}, with {limit} retries, took effect after its successor");
            return node.fail(Rule::Durability, what);
        }
    }
}
