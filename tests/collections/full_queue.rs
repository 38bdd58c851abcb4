//! A queue that is beyond its limit judges a transaction by its net effect. Runs in virtual time.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::{
    Bytes,
    collections::{Error, Job, NewJob, Queue, Store},
};
use mosaik_sim::Cluster;

use crate::common::simulated_nodes::{Nodes, modelled};

const LIMIT: u64 = 3_000;
/// What a job counts besides its value.
const OVERHEAD: u64 = 192;

fn value(bytes: usize) -> Bytes {
    vec![7; bytes].into()
}

/// QUE-41: the jobs have fanned out to twice the limit, or were pushed with a higher one.
#[test]
fn a_job_can_always_be_replaced_by_one_of_no_greater_size() {
    let mut nodes = modelled(1);
    let node = nodes.start_node(|builder| builder).network;
    let shop = Store::new(&node, "shop");
    let producer = nodes.wait(shop.queue::<Bytes>("jobs")).expect("opened");
    let jobs = nodes.wait(shop.queue::<Bytes>("jobs")).expect("opened").with_max_bytes(3_000);
    for _ in 0..10 {
        nodes.wait(producer.push(value(1_000))).expect("pushed");
    }
    let push = |bytes| shop.transact().then(&jobs, NewJob::new(value(bytes)));
    let mut worker = jobs.worker(1);
    let job = nodes.wait(worker.next()).expect("a job");
    let twice = push(700).then(&jobs, NewJob::new(value(700))).confirming(&job).confirming(&job);
    for grows in [push(1), push(1_001).confirming(&job), twice] {
        assert!(matches!(nodes.wait(grows), Err(Error::Full(..))));
    }
    nodes.wait(push(1_000).confirming(&job)).expect("of the same size");
    assert_eq!(jobs.len(), 10);

    while !jobs.is_empty() {
        let job = nodes.wait(worker.next()).expect("a job");
        let transaction = if job.len() == 1_000 { push(900) } else { shop.transact() };
        nodes.wait(transaction.confirming(&job)).expect("confirmed");
    }
}

/// Queues of one store, each of which feeds the next. The first byte of a job counts its hops.
struct Cycle {
    nodes: Cluster,
    shop: Store,
    queues: Vec<Queue<Bytes>>,
}

impl Cycle {
    fn new(length: usize) -> Self {
        let mut nodes = modelled(1);
        let shop = Store::new(&nodes.start_node(|builder| builder).network, "shop");
        let open = |at| nodes.wait(shop.queue(format!("stage {at}").as_str())).expect("opened");
        let queues = (0..length).map(open).map(|it| it.with_max_bytes(LIMIT)).collect();
        Self { nodes, shop, queues }
    }

    /// Pushes new jobs to a queue, through a handle with this limit, until it refuses.
    fn fill(&mut self, at: usize, limit: u64) {
        let producer = self.queues[at].clone().with_max_bytes(limit);
        while self.nodes.wait(producer.push(hop(0, 100))).is_ok() {}
    }

    /// Confirms a job together with its follow-ups. Returns false if their queue is full.
    fn pass_on(&mut self, job: &Job<Bytes>, to: usize, follow_ups: Vec<Bytes>) -> bool {
        let mut transaction = self.shop.transact();
        for follow_up in follow_ups {
            transaction = transaction.then(&self.queues[to], follow_up.into());
        }
        let result = self.nodes.wait(transaction.confirming(job));
        assert!(matches!(result, Ok(_) | Err(Error::Full(..))), "{result:?}");
        result.is_ok()
    }

    /// Moves jobs of one queue to another, until that is full or the first is empty.
    fn pour(&mut self, from: usize, to: usize, follow_ups: impl Fn() -> Vec<Bytes>) {
        let mut worker = self.queues[from].worker(1);
        while !self.queues[from].is_empty() {
            let job = self.nodes.wait(worker.next()).expect("a job");
            if !self.pass_on(&job, to, follow_ups()) {
                return;
            }
        }
    }

    /// Runs a worker on each queue until no job is left. Returns the greatest size of a queue.
    fn drain(&mut self, follow_ups: impl Fn(u8) -> Vec<Bytes>) -> u64 {
        let mut workers: Vec<_> = self.queues.iter().map(|queue| queue.worker(1)).collect();
        let dead = self.dead_letters();
        let start = self.nodes.now();
        let mut peak = 0;
        while self.queues.iter().any(|queue| !queue.is_empty()) {
            assert!(self.nodes.now().since(start) < Duration::from_secs(120), "they never drain");
            for (at, worker) in workers.iter_mut().enumerate() {
                let Some(job) = worker.next().now_or_never().flatten() else { continue };
                let next = (at + 1) % self.queues.len();
                self.pass_on(&job, next, follow_ups(job[0]));
                peak = peak.max(self.queues[next].stats().bytes);
            }
            self.nodes.pass(Duration::from_millis(20));
        }
        assert_eq!(self.dead_letters(), dead);
        peak
    }

    fn dead_letters(&self) -> u64 {
        self.queues.iter().map(|queue| queue.stats().dead).sum()
    }
}

fn hop(number: u8, bytes: usize) -> Bytes {
    vec![number; bytes].into()
}

/// Returns the follow-ups of jobs that make four hops without growing.
fn four_hops(hops: u8) -> Vec<Bytes> {
    if hops < 4 { vec![hop(hops + 1, 100)] } else { Vec::new() }
}

#[test]
fn que_42_full_queues_that_feed_each_other_drain() {
    for (length, count, bytes) in [(2, 1, 100), (5, 1, 100), (2, 1, 1_500), (3, 5, 100)] {
        let mut cycle = Cycle::new(length);
        (0..length).for_each(|at| cycle.fill(at, LIMIT));
        let peak = cycle.drain(|hops| vec![hop(1, bytes); if hops == 0 { count } else { 0 }]);
        assert!(peak <= 2 * LIMIT, "{peak} in {length} queues with {count} x {bytes} bytes");
    }
}

/// The jobs have fanned out to twice the limit, or were pushed with a higher one.
#[test]
fn que_42_jobs_move_on_through_queues_that_are_far_beyond_their_limits() {
    for fills in [&[2, 2][..], &[2, 2, 2], &[5, 2, 3]] {
        let mut cycle = Cycle::new(fills.len());
        fills.iter().enumerate().for_each(|(at, times)| cycle.fill(at, times * LIMIT));
        let fullest = fills.iter().max().expect("a queue") * LIMIT;
        let peak = cycle.drain(four_hops);
        assert!(peak <= fullest + fills.len() as u64 * (100 + OVERHEAD), "{peak} after {fills:?}");
    }
}

#[test]
fn que_42_jobs_pass_through_a_queue_that_is_full_of_dead_letters() {
    let mut cycle = Cycle::new(2);
    (0..2).for_each(|at| cycle.fill(at, LIMIT));
    let mut worker = cycle.queues[1].worker(1);
    while !cycle.queues[1].is_empty() {
        let job = cycle.nodes.wait(worker.next()).expect("a job");
        cycle.nodes.wait(job.reject("no")).expect("rejected");
    }
    drop(worker);
    assert!(cycle.drain(four_hops) <= 2 * LIMIT);
}

#[test]
fn que_42_a_stage_without_workers_holds_up_a_pipeline() {
    let mut cycle = Cycle::new(3);
    // A long backlog gives no claim to the room of the next queue.
    cycle.queues[0] = cycle.queues[0].clone().with_max_bytes(4 * LIMIT);
    let mut sizes = [0; 3];
    for _ in 0..4 {
        cycle.fill(0, 4 * LIMIT);
        cycle.pour(0, 1, || vec![hop(1, 100)]);
        cycle.pour(1, 2, || vec![hop(2, 100)]);
        sizes = [0, 1, 2].map(|at| cycle.queues[at].stats().bytes);
    }
    assert!((LIMIT..=2 * LIMIT).contains(&sizes[1]), "{sizes:?}");
    assert!((LIMIT..=2 * LIMIT + 100 + OVERHEAD).contains(&sizes[2]), "{sizes:?}");

    // Follow-ups that add data get no room beyond twice the limit, however full their source is.
    cycle.fill(1, 5 * LIMIT);
    cycle.pour(1, 2, || vec![hop(2, 101)]);
    assert_eq!(cycle.queues[2].stats().bytes, sizes[2]);
}
