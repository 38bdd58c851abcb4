//! Producers and workers of a queue in a store.

mod steering;

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_collections::{Job, JobId, NewJob, Queue, Store};
use mosaik_proto::{internal::sorted::SortedMap, rng::Rng};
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
    session_timeout: Duration,
    starts: Arc<Mutex<Starts>>,
}

/// The orders that a worker has begun, and those that have died without that.
#[derive(Debug, Default)]
struct Starts {
    begun: BTreeSet<u64>,
    missed: BTreeSet<u64>,
    /// The latest delivery of each order that a worker has worked on.
    deliveries: SortedMap<u64, Weak<Job<Order>>>,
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
    starts: Arc<Mutex<Starts>>,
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
            session_timeout: Duration::from_secs(if rng.chance(250_000) { 10 } else { 3 }),
            starts: Arc::default(),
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
        node.spawn(shop.clone().work(self.has_deadline, self.session_timeout));
        let mut rng = node.rng();
        loop {
            node.next_operation(self.pause).await;
            let count = if rng.chance(100_000) { 2 + rng.below(5) } else { 1 };
            self.push(&shop, count, &mut rng).await;
            if node.role() == Role::Server && rng.chance(200_000) {
                shop.steer(&mut rng).await;
            }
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
            if jobs.is_paused() {
                let writer = retry(&node, || store.queue::<Order>("jobs")).await;
                retry(&node, || writer.resume()).await;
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
        check_order(&node, shipped.iter());
        Ok(())
    }

    async fn intrude(&self, node: Node) {
        let store = <Store>::reader_with_config(node.network(), self.name.as_str(), node.config());
        let shipped = store.vec::<Shipment>("shipped");
        watch_outsider(&node, || shipped.try_is_empty() == Ok(false)).await;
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
            starts: Arc::clone(&self.starts),
        }
    }

    /// Pushes jobs, and awaits only the last (GRP-70).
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
        }
        let last = shop.node.begin_write();
        let result = shop.jobs.push(job(last.id())).await;
        last.note_version(shop.jobs.version());
        last.finish(outcome(&shop.node, &result));
        if result.is_ok() {
            for write in earlier {
                write.finish(Outcome::Acknowledged);
            }
        }
    }
}

impl Shop {
    async fn work(self, has_deadline: bool, session_timeout: Duration) {
        let mut worker = self.jobs.worker(2).with_session_timeout(session_timeout);
        if has_deadline {
            worker = worker.with_ack_timeout(ACK_TIMEOUT);
        }
        while let Some(job) = worker.next().await {
            lock(&self.starts).begun.insert(job.id);
            self.check_exclusion(&job);
            self.node.spawn(self.clone().ship(job));
        }
    }

    /// Checks that the worker of the previous delivery, on any host, knows that it has lost the job.
    fn check_exclusion(&self, job: &Job<Order>) {
        let previous = lock(&self.starts).deliveries.get(&job.id).and_then(Weak::upgrade);
        // A process that was suspended can get a job that has already been passed on.
        if let Some(previous) = previous.filter(|previous| !previous.is_lost() && !job.is_lost()) {
            let tokens = [previous.token(), job.token()];
            let what = format!("two workers have order {} at once: {tokens:?}", job.id);
            self.node.fail(Rule::Fencing, what);
        }
    }

    async fn ship(self, job: Job<Order>) {
        let mut rng = self.node.rng();
        if rng.chance(50_000) {
            // If this fails, the node repeats it.
            let _ = job.postpone(Duration::from_millis(500)).await;
            return;
        }
        let job = Arc::new(job);
        lock(&self.starts).deliveries.insert(job.id, Arc::downgrade(&job));
        let is_slow = rng.chance(50_000);
        let work = self.node.sleep_up_to(if is_slow { 2 * ACK_TIMEOUT } else { self.longest_work });
        // Other jobs carry on, so that late confirmations occur too.
        let heeds_loss = rng.chance(500_000);
        let is_abandoned = match select(pin!(work), pin!(job.lost())).await {
            Either::Right(((), work)) if !heeds_loss => {
                work.await;
                false
            }
            ended => matches!(ended, Either::Right(_)),
        };
        if is_abandoned {
            return;
        }
        let shipment = Shipment { order: job.id, customer: job.customer, job: Job::id(&*job) };
        let result = self.store.transact().then(&self.shipped, shipment).confirming(&*job).await;
        if let Err(error) = result {
            self.node.note_error(format_args!("confirming a job: {error}"));
        }
    }
}

/// Checks that the jobs of each customer took effect in the order of their ids.
fn check_order(node: &Node, shipments: impl Iterator<Item = Shipment>) {
    let mut latest = SortedMap::new();
    for Shipment { order, customer, job } in shipments {
        if latest.insert(customer, job).is_some_and(|previous| previous > job) {
            return node.fail(
                Rule::Durability,
                format_args!("order {order} took effect after its successor"),
            );
        }
    }
}
