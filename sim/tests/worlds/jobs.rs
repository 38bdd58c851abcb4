//! Job queues without network faults, where every count is exact: hung workers, deadlines, poison jobs and dead letters.

use std::{
    future::pending,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::{FutureExt as _, future::join_all};
use mosaik_driver::{
    Error, Network,
    streams::{DeadLetter, DeadLetterReason, StreamEvent, consumer::Builder, producer::Producer},
};
use mosaik_sim::{Cluster, Failure, Fault, Host, HostId, Role, level2::World};

use crate::support::secs;

/// What the programs of a world saw.
#[derive(Debug, Default)]
struct Seen {
    /// Jobs that an application took, with their deliveries.
    started: Vec<(u8, u32)>,
    done: Vec<u8>,
    dead: Vec<(u8, u32, DeadLetterReason)>,
    /// Producers whose `flush` has returned.
    flushed: usize,
    notes: Vec<String>,
    poisoned: Vec<HostId>,
}

impl Seen {
    fn starts_of(&self, job: u8) -> Vec<u32> {
        self.started.iter().filter(|it| it.0 == job).map(|it| it.1).collect()
    }
}

/// One node of a world.
#[derive(Clone)]
struct Node {
    host: Host,
    network: Network,
    seen: Arc<Mutex<Seen>>,
}

impl Node {
    fn note(&self, change: impl FnOnce(&mut Seen)) {
        change(&mut self.seen.lock().expect("no panic"));
    }

    /// A producer that waits for `workers`, and has a dead-letter sink if it has a `limit`.
    fn producer(&self, workers: usize, limit: Option<u32>) -> Producer<u8> {
        let builder = self.network.streams().producer::<u8>().with_stream_id("jobs");
        let builder = builder.online_when(|it| it.minimum_of(workers));
        let Some(limit) = limit else { return builder.build().expect("the only one") };
        let seen = Arc::clone(&self.seen);
        let sink = move |letter: DeadLetter<u8>| {
            let dead = (letter.item().expect("decodes"), letter.deliveries(), letter.reason());
            seen.lock().expect("no panic").dead.push(dead);
        };
        builder
            .with_max_deliveries(limit)
            .with_dead_letter_sink(sink)
            .build()
            .expect("the only one")
    }

    async fn produce(self, jobs: std::ops::Range<u8>, workers: usize, limit: Option<u32>) {
        let producer = self.producer(workers, limit);
        for job in jobs {
            producer.send(job).await.expect("the node is running");
        }
        self.host.spawn(self.clone().ask_why());
        producer.flush().await.expect("the node is running");
        self.note(|seen| seen.flushed += 1);
        pending().await
    }

    async fn ask_why(self) {
        self.host.sleep(secs(20)).await;
        let why = self.network.why("jobs").await.to_string();
        self.note(|seen| seen.notes.push(why));
    }

    fn consumer(&self) -> Builder<'_, u8> {
        self.network.streams().consumer::<u8>().with_stream_id("jobs")
    }

    /// Does jobs one by one. The first takes `first`, the others 10 ms; `poison` kills the process.
    async fn work(self, mut first: Duration, poison: Option<u8>) {
        let mut worker = self.consumer().shared("workers").build();
        while let Some(job) = worker.next().await {
            self.note(|seen| seen.started.push((*job, job.deliveries())));
            if Some(*job) == poison {
                self.note(|seen| seen.poisoned.push(self.host.id()));
                pending::<()>().await;
            }
            self.host.sleep(std::mem::replace(&mut first, Duration::from_millis(10))).await;
            self.note(|seen| seen.done.push(job.confirm()));
        }
    }

    /// A worker that can decode only the jobs 0 and 1.
    async fn work_outdated(self) {
        let consumer = self.network.streams().consumer::<Small>().with_stream_id("jobs");
        let mut worker = consumer.shared("workers").build();
        let (mut events, node) = (worker.events(), self.clone());
        self.host.spawn(async move {
            while let Ok(event) = events.recv().await {
                if matches!(event, StreamEvent::Undecodable { .. }) {
                    node.note(|seen| seen.notes.push("undecodable".into()));
                }
            }
        });
        while let Some(job) = worker.next().await {
            self.note(|seen| seen.done.push(job.confirm().0));
        }
    }
}

/// Has the layout of a `u8`, but only the values 0 and 1.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(try_from = "u8")]
struct Small(u8);

impl TryFrom<u8> for Small {
    type Error = &'static str;

    fn try_from(job: u8) -> Result<Self, Self::Error> {
        if job < 2 { Ok(Self(job)) } else { Err("an unknown job") }
    }
}

struct Site {
    cluster: Cluster,
    seen: Arc<Mutex<Seen>>,
}

impl Site {
    fn new() -> Self {
        Self { cluster: Cluster::with_world(World::new(7)), seen: Arc::default() }
    }

    /// Adds a node, which bootstraps from the first one.
    fn add<F>(&mut self, program: impl Fn(Node) -> F + Copy + Send + 'static) -> &mut Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let seen = Arc::clone(&self.seen);
        let host = self.cluster.add_host(Role::Client, move |host, builder| {
            let seen = Arc::clone(&seen);
            let builder = builder.with_bootstrap(host.endpoint_of(HostId(0)));
            async move {
                let network = builder.with_secret_key(host.key()).build().await?;
                program(Node { host, network: Network::clone(&network), seen }).await;
                pending::<Result<(), Error>>().await
            }
        });
        self.cluster.start(host);
        self
    }

    /// Runs for a while, restarting poisoned workers. Returns what was seen meanwhile.
    fn run(&mut self, time: Duration) -> Result<Seen, Failure> {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            self.cluster.run_for(Duration::from_millis(5))?;
            let poisoned = self.seen.lock().expect("no panic").poisoned.pop();
            if let Some(host) = poisoned {
                self.cluster.crash(host);
                let restart = self.cluster.now() + secs(2);
                self.cluster.world().schedule(restart, Fault::Start(host));
            }
        }
        Ok(std::mem::take(&mut self.seen.lock().expect("no panic")))
    }
}

/// STR-35: by default, jobs prefetched behind a long job are reassigned without using up a
/// delivery, and the long job stays with its worker.
#[test]
fn str_35_prefetched_jobs_leave_a_hung_worker() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| async move {
        node.host.spawn(node.clone().produce(0..32, 2, None));
        node.host.sleep(secs(320)).await;
        let why = node.network.why("jobs").await.to_string();
        node.note(|seen| seen.notes.push(why));
    });
    site.add(|node| node.work(secs(300), None)).add(|node| node.work(secs(0), None));
    let seen = site.run(secs(30))?;
    assert_eq!((seen.done.len(), seen.started.len(), seen.flushed), (31, 32, 0));
    assert!(seen.started.iter().all(|(_, deliveries)| *deliveries == 1), "{seen:?}");
    assert!(seen.notes[0].contains("takes no jobs"), "{seen:?}");
    let seen = site.run(secs(300))?;
    assert_eq!((seen.done.len(), seen.started.len(), seen.flushed), (1, 0, 1));
    assert!(!seen.notes[0].contains("takes no jobs"), "the worker has resumed: {seen:?}");
    Ok(())
}

/// STR-35: workers that poll less often than jobs are recalled still get them.
#[test]
fn str_35_workers_that_poll_rarely_make_progress() -> Result<(), Failure> {
    let poll = |node: Node, offset| async move {
        let mut worker = node.consumer().shared("workers").build();
        node.host.sleep(offset).await;
        loop {
            node.host.sleep(secs(30)).await;
            if let Ok(job) = worker.try_next() {
                node.note(|seen| seen.done.push(job.confirm()));
            }
        }
    };
    let mut site = Site::new();
    site.add(|node| node.produce(0..4, 2, None));
    site.add(move |node| poll(node, secs(0))).add(move |node| poll(node, secs(15)));
    assert_eq!(site.run(secs(300))?.flushed, 1);
    Ok(())
}

/// STR-36, STR-37: a job that kills a worker uses up no attempt of the jobs behind it, whichever producer they are from.
#[test]
fn str_36_a_poison_job_spares_prefetched_jobs() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| node.produce(0..16, 1, Some(6)));
    site.add(|node| node.produce(16..200, 1, Some(1)));
    site.add(|node| node.work(secs(0), Some(0)));
    let seen = site.run(secs(90))?;
    assert_eq!(seen.dead, [(0, 6, DeadLetterReason::WorkerLost)]);
    assert_eq!((seen.flushed, seen.starts_of(0)), (2, vec![1, 2, 3, 4, 5, 6]));
    assert!((1..200).all(|job| seen.done.contains(&job)), "{seen:?}");
    let neighbours = seen.started.iter().filter(|(job, _)| (1..16).contains(job));
    assert!(neighbours.clone().all(|(_, deliveries)| *deliveries <= 2), "{seen:?}");
    Ok(())
}

/// STR-37: jobs that run beside a poison job in the same process are done, even with a limit of one delivery.
#[test]
fn str_37_a_poison_job_spares_concurrent_jobs() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| node.produce(0..4, 4, Some(1)));
    site.add(|node| async move {
        join_all((0..4).map(|_| node.clone().work(secs(1), Some(0)))).await;
    });
    let seen = site.run(secs(90))?;
    assert!(matches!(seen.dead[..], [(0, 3..=6, DeadLetterReason::WorkerLost)]), "{seen:?}");
    assert!(seen.flushed == 1 && (1..4).all(|job| seen.done.contains(&job)), "{seen:?}");
    Ok(())
}

/// Takes one job with a deadline of 2 s, works for `rounds` seconds and confirms it.
async fn work_with_deadline(node: Node, rounds: u32, extends: bool) {
    let mut worker = node.consumer().shared("workers").with_ack_timeout(secs(2)).build();
    let mut events = worker.events();
    let job = worker.next().await.expect("the node is running");
    node.note(|seen| seen.started.push((*job, job.deliveries())));
    for _ in 0..rounds {
        node.host.sleep(secs(1)).await;
        if extends {
            job.extend_deadline(secs(2)).expect("in time");
        }
    }
    assert_eq!(job.extend_deadline(secs(2)).is_ok(), extends);
    node.note(|seen| seen.done.push(job.confirm()));
    while let Ok(event) = events.recv().await {
        if matches!(event, StreamEvent::AckTimeout { number: 0, .. }) {
            node.note(|seen| seen.notes.push("timeout".into()));
        }
    }
}

/// STR-38: a job stays with a worker that extends its deadline. Otherwise it goes to another, and a late confirmation
/// keeps it from becoming a dead letter.
#[test]
fn str_38_a_deadline_passes_unless_it_is_extended() -> Result<(), Failure> {
    for (extends, starts, timeouts) in [(true, vec![1], 0), (false, vec![1, 2], 2)] {
        let mut site = Site::new();
        site.add(|node| node.produce(0..1, 2, Some(2)));
        for _ in 0..2 {
            site.add(move |node| work_with_deadline(node, 3, extends));
        }
        let seen = site.run(secs(15))?;
        assert_eq!((seen.starts_of(0), seen.notes.len()), (starts, timeouts), "{seen:?}");
        assert!(seen.flushed == 1 && seen.dead.is_empty(), "{seen:?}");
    }
    Ok(())
}

/// STR-39: a job that is never confirmed is delivered exactly as often as the limit allows.
#[test]
fn str_39_the_limit_is_exact() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| node.produce(0..1, 1, Some(3)));
    site.add(|node| async move {
        let mut worker = node.consumer().shared("workers").build();
        while let Some(job) = worker.next().await {
            node.note(|seen| seen.started.push((*job, job.deliveries())));
        }
    });
    let seen = site.run(secs(15))?;
    assert_eq!((seen.starts_of(0), seen.flushed), (vec![1, 2, 3], 1));
    assert_eq!(seen.dead, [(0, 3, DeadLetterReason::NotConfirmed)]);
    Ok(())
}

/// STR-40: undecodable jobs go to each worker once, and then wait for a worker that can decode them.
#[test]
fn str_40_undecodable_jobs_wait_for_another_worker() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| node.produce(0..5, 2, None));
    site.add(Node::work_outdated).add(Node::work_outdated);
    site.add(|node| async move {
        node.host.sleep(secs(61)).await;
        node.work(secs(0), None).await;
    });
    let mut seen = site.run(secs(60))?;
    assert!(seen.notes.pop().unwrap().contains("cannot decode 3 jobs"));
    assert_eq!((seen.done.len(), seen.notes.len(), seen.flushed), (2, 6, 0), "{seen:?}");
    let mut seen = site.run(secs(10))?;
    seen.started.sort_unstable();
    assert_eq!((seen.started, seen.flushed), (vec![(2, 1), (3, 1), (4, 1)], 1));
    Ok(())
}

/// STR-40: with a limit, a job becomes a dead letter only if no connected worker can decode it.
#[test]
fn str_40_undecodable_jobs_become_dead_letters() -> Result<(), Failure> {
    for upgraded in [false, true] {
        let mut site = Site::new();
        site.add(move |node| node.produce(0..40, 2 + usize::from(upgraded), Some(1)));
        site.add(Node::work_outdated).add(Node::work_outdated);
        if upgraded {
            site.add(|node| node.work(secs(0), None));
        }
        let seen = site.run(secs(15))?;
        let expected = if upgraded { (40, 0, 1) } else { (2, 38, 1) };
        assert_eq!((seen.done.len(), seen.dead.len(), seen.flushed), expected, "{seen:?}");
        assert!(seen.dead.iter().all(|dead| dead.2 == DeadLetterReason::Undecodable));
    }
    Ok(())
}

/// STR-33: a node that ends with unconfirmed jobs fails the `flush`, and reports every accepted job.
#[test]
fn str_33_flush_fails_if_jobs_are_left_undone() -> Result<(), Failure> {
    for jobs in [3, 100] {
        let mut site = Site::new();
        site.add(move |node| async move {
            let builder = node.network.streams().producer::<u8>().with_stream_id("jobs");
            let producer = builder.with_tail(8, 1 << 20).build().expect("the only one");
            let mut events = producer.events();
            for job in 0..jobs {
                producer.send(job).await.expect("the node is running");
                node.host.sleep(Duration::from_millis(1)).await;
            }
            let both = futures_util::future::join(producer.flush(), node.network.shutdown());
            assert!(both.await.0.is_err());
            let mut undone = 0;
            while let Ok(event) = events.recv().await {
                if let StreamEvent::Undone { items } = event {
                    undone += items;
                }
            }
            node.note(|seen| seen.notes.push(undone.to_string()));
        });
        site.add(|node| node.work(secs(1_000), None));
        assert_eq!(site.run(secs(30))?.notes, [jobs.to_string()]);
    }
    Ok(())
}

/// A send does not overtake an earlier one that waits for room, and one that is abandoned does not block it for ever.
#[test]
fn sends_are_accepted_in_order() -> Result<(), Failure> {
    let mut site = Site::new();
    site.add(|node| async move {
        let builder = node.network.streams().producer::<u8>().with_stream_id("jobs");
        let producer = builder.with_buffer_size(1).build().expect("the only one");
        producer.send(0).await.expect("the node is running");
        let mut earlier = pin!(producer.send(1));
        assert!((&mut earlier).now_or_never().is_none(), "the buffer is full");
        node.host.sleep(secs(1)).await;
        let (later, earlier) = futures_util::future::join(producer.send(2), earlier).await;
        later.and(earlier).unwrap();

        let mut abandoned = pin!(producer.send(4));
        assert!((&mut abandoned).now_or_never().is_none(), "the buffer is full");
        producer.send(3).await.expect("the node is running");
        abandoned.await.expect("the node is running");
        let rest = join_all((5..60).map(|item| producer.send(item))).await;
        assert!(rest.iter().all(Result::is_ok));
        pending().await
    });
    site.add(|node| async move {
        let mut consumer = node.consumer().build();
        while let Some(item) = consumer.next().await {
            node.note(|seen| seen.done.push(item));
        }
    });
    assert_eq!(site.run(secs(30))?.done, Vec::from_iter(0..60));
    Ok(())
}
