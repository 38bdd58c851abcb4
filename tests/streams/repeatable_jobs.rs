//! The repeatable jobs of a silent worker go to others (STR-70).

use std::time::Duration;

use mosaik::streams::{Job, Producer, Worker};
use mosaik_sim::Cluster;

use crate::common::{
    discover_all,
    simulated_nodes::{Node, Nodes as _, modelled},
};

const SECOND: Duration = Duration::from_secs(1);
const SILENCE: Duration = Duration::from_millis(500);
const JOBS: u32 = 100;

/// A producer, and a worker that has received all its jobs. Another node has no worker yet.
struct Scene {
    producer: Producer<u32>,
    worker: Worker<u32>,
    held: Vec<Job<u32>>,
    nodes: [Node; 3],
    cluster: Cluster,
}

impl Scene {
    fn new(silence: Option<Duration>) -> Self {
        let mut cluster = modelled(1);
        let nodes = [(); 3].map(|()| cluster.start_node(|builder| builder));
        cluster.wait(discover_all(&nodes.each_ref().map(|node| node.network.clone())));
        cluster.world().set_latency(nodes[0].host, nodes[2].host, Duration::from_millis(20));
        let mut producer = nodes[0].network.streams().producer();
        if let Some(silence) = silence {
            producer = producer.with_repeatable_jobs(silence);
        }
        let producer = producer.build().expect("a producer");
        let mut worker = worker(&nodes[1]);
        for job in 0..JOBS {
            cluster.wait(producer.send(job)).expect("accepted");
        }
        let held = take(&mut cluster, &mut worker);
        Self { producer, worker, held, nodes, cluster }
    }

    /// Crashes the worker, and returns how long a new one takes to get all its jobs.
    fn fail_over(mut self) -> Duration {
        let start = self.cluster.now();
        self.cluster.crash(self.nodes[1].host);
        let jobs = take(&mut self.cluster, &mut worker(&self.nodes[2]));
        assert!(jobs.iter().all(|job| job.deliveries() == 2));
        self.cluster.now().since(start)
    }
}

fn worker(node: &Node) -> Worker<u32> {
    node.network
        .streams()
        .consumer()
        .with_stream_id("u32")
        .with_window(JOBS.into(), 1 << 20)
        .shared("workers")
        .build()
}

fn take(cluster: &mut Cluster, worker: &mut Worker<u32>) -> Vec<Job<u32>> {
    (0..JOBS).map(|_| cluster.wait(worker.next()).expect("a job")).collect()
}

#[test]
fn str_70_the_jobs_of_a_dead_worker_move_together_and_only_if_they_are_repeatable() {
    let time = Scene::new(Some(SILENCE)).fail_over();
    assert!(time < SECOND, "{time:?}");
    let time = Scene::new(None).fail_over();
    assert!(time > 3 * SECOND, "{time:?}");
}

#[test]
fn str_70_a_worker_keeps_its_jobs_while_it_is_alone_or_confirms_some() {
    let Scene { producer, mut worker, held, nodes, mut cluster } = Scene::new(Some(SILENCE));
    cluster.assert_pending(10 * SECOND, worker.next());
    let mut other = None;
    for job in held {
        job.confirm();
        let other = other.get_or_insert_with(|| self::worker(&nodes[2]));
        cluster.assert_pending(SILENCE / 2, other.next());
    }
    cluster.wait(producer.flush()).unwrap();
}

#[test]
fn str_70_a_slow_worker_returns_and_its_confirmations_count() {
    let Scene { producer, worker: _slow, held, nodes, mut cluster } = Scene::new(Some(SILENCE));
    let mut other = worker(&nodes[2]);
    let repeated = take(&mut cluster, &mut other);
    for job in held {
        job.confirm();
    }
    // The other worker confirms nothing, and so loses the jobs in turn.
    cluster.within(10 * SECOND, producer.flush()).expect("confirmed").unwrap();
    drop(repeated);
}
