//! Workers without a replica, whose servers fail while they hold jobs (JSON-80 to JSON-82).
//!
//! The checks count the effects of each job exactly. A restore or a deletion would excuse any count,
//! so these nodes have a network of their own.

mod program;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{TryStreamExt, future::try_join_all};
use mosaik_collections::NewJob;
use mosaik_json::{Client, Error, ErrorKind};
use mosaik_proto::{rng::Rng, time::Instant};
use serde::Deserialize;
use serde_json::{Value, json};

use self::program::{EFFECTS, Effect, History, JOBS, Terms};
use super::{
    pick,
    servers::{Incident, IncidentKind, SERVERS, Servers},
};
use crate::{
    Cluster, Failure, Fault, HostId, Role,
    clock::millis,
    cluster::{includes, lock, production_world, seeded},
    executor::{Host, Options},
    swarm::both_ways,
};

const ROUNDS: u64 = 4;
const JOBS_PER_ROUND: u64 = 16;
/// The time in which the pushes of a round begin, and its faults too.
const BURST_MS: u64 = 1_000;
const SECOND: Duration = Duration::from_secs(1);

type Flow<T = ()> = Result<T, Failure>;

#[derive(Debug)]
struct Round {
    incident: Incident,
    /// What happens to the first worker, from the start of the incident.
    worker_fault: Option<WorkerFault>,
    worker_fault_lasts: Duration,
    /// Each job, and when it is pushed.
    jobs: Vec<(u64, Duration)>,
}

#[derive(Clone, Copy, Debug)]
enum WorkerFault {
    Crash,
    Restart,
    Isolation,
}

/// The client that pushes the jobs and reads the results.
struct User {
    host: Host,
    client: Client,
}

/// Runs the rounds that the seed draws, and compares the store with what the workers have done.
pub(super) fn run(seed: u64, trace: bool) -> Flow {
    let rng = &mut seeded(seed, "workers");
    let mut rounds = Vec::from_iter((0..ROUNDS).map(|number| Round::draw(number, rng)));
    rounds.retain(|round| includes(format_args!("workers: {round:?}")));
    if rounds.is_empty() {
        return Ok(());
    }
    let world = production_world(seed, Options { trace, ..Options::default() });
    let mut servers =
        Servers::start(Cluster::without_tokio(world), "workers", rng, program::serve)?;
    let history = Arc::default();
    let workers = [(); 2].map(|()| {
        let terms = Terms::draw(rng);
        let history = Arc::clone(&history);
        let work = move |host, node| program::work(host, node, terms, Arc::clone(&history));
        let host = servers.cluster.add_host(Role::Client, work);
        servers.start_client(rng, host);
        host
    });
    let (host, network) = servers.add_client(rng, |node| node);
    let user = User { host, client: Client::new(&network).with_timeout(5 * SECOND) };
    for round in &rounds {
        let healed_at = servers.schedule(&round.incident);
        // A server's shutdown waits for a worker that is cut off, so the recovery awaits both faults.
        let healed_at = healed_at.max(schedule_worker_fault(&mut servers, workers[0], round));
        let pushes = round.jobs.iter().map(|(job, after)| user.push(*job, *after));
        servers.wait("the pushes", try_join_all(pushes))?;
        servers.recover(healed_at)?;
        servers.wait("the jobs of a round", user.until_empty())?;
    }
    let effects = servers.wait("the last read", user.retry(|| user.effects()))?;
    let jobs = rounds.iter().flat_map(|round| &round.jobs).map(|(job, _)| *job);
    check_effects(jobs, &effects, &lock(&history))
}

/// Returns when the fault ends.
fn schedule_worker_fault(servers: &mut Servers, worker: HostId, round: &Round) -> Instant {
    let start = servers.cluster.now() + round.incident.after;
    let (fault, cure) = match round.worker_fault {
        None => return start,
        Some(WorkerFault::Crash) => (Fault::Crash(worker), Fault::Start(worker)),
        Some(WorkerFault::Restart) => (Fault::Shutdown(worker), Fault::Start(worker)),
        Some(WorkerFault::Isolation) => {
            let paths = both_ways(&[worker], &servers.hosts);
            (Fault::Cut(paths.clone()), Fault::Mend(paths))
        }
    };
    let end = start + round.worker_fault_lasts;
    servers.cluster.world().schedule(start, fault);
    servers.cluster.world().schedule(end, cure);
    end
}

/// Requires that no transaction took effect twice, and that every job was confirmed.
fn check_effects(
    mut jobs: impl Iterator<Item = u64>,
    effects: &[Effect],
    history: &History,
) -> Flow {
    let mut distinct = BTreeSet::new();
    if let Some(effect) = effects.iter().find(|effect| !distinct.insert(**effect)) {
        return unsafe_because(format_args!("{effect:?} has taken effect twice"));
    }
    if let Some(effect) = history.acknowledged.difference(&distinct).next() {
        return unsafe_because(format_args!("{effect:?} was acknowledged, and is missing"));
    }
    match jobs.find(|job| !distinct.contains(&Effect::Done(*job)) && !history.done.contains(job)) {
        Some(job) => unsafe_because(format_args!("job {job} is gone, and nobody has confirmed it")),
        None => Ok(()),
    }
}

fn unsafe_because<T>(what: impl std::fmt::Display) -> Flow<T> {
    Err(Failure::Safety(format!("workers: {what}")))
}

impl Round {
    fn draw(number: u64, rng: &mut Rng) -> Self {
        use IncidentKind::{Blackout, Crash, Isolation, LostResponses, Minority, Restart};

        let incident = Incident {
            kind: pick(rng, &[Crash, Crash, Restart, Blackout, Isolation, Minority, LostResponses]),
            server: rng.chance(500_000).then(|| rng.below(SERVERS as u64) as usize),
            after: millis(rng, BURST_MS / 2, BURST_MS),
            lasts: millis(rng, 300, 12_000),
        };
        let faults = [
            WorkerFault::Crash,
            WorkerFault::Restart,
            WorkerFault::Isolation,
            WorkerFault::Isolation,
        ];
        let jobs = number * JOBS_PER_ROUND..(number + 1) * JOBS_PER_ROUND;
        Self {
            incident,
            worker_fault: rng.chance(750_000).then(|| pick(rng, &faults)),
            // A shutdown has ended by then.
            worker_fault_lasts: millis(rng, 9_000, 15_000),
            jobs: jobs.map(|job| (job, millis(rng, 0, BURST_MS))).collect(),
        }
    }
}

impl User {
    async fn push(&self, job: u64, after: Duration) -> Flow<u64> {
        self.host.sleep(after).await;
        let queue = self.client.queue::<u64>(JOBS);
        self.retry(|| queue.push(NewJob::new(job).once(job))).await
    }

    /// Waits until the queue has neither a job nor a dead letter.
    async fn until_empty(&self) -> Flow {
        let arguments = json!({});
        let stats = || self.client.request_as::<Value>(JOBS, "stats", &arguments);
        while self.retry(stats).await?["bytes"] != 0 {
            self.host.sleep(SECOND).await;
        }
        Ok(())
    }

    async fn effects(&self) -> Result<Vec<Effect>, Error> {
        #[derive(Deserialize)]
        struct Line {
            value: Effect,
        }
        let lines = self.client.stream_as::<Line, _>(EFFECTS, "read", &json!({})).await?;
        lines.map_ok(|line| line.value).try_collect().await
    }

    /// Repeats a request until it succeeds.
    async fn retry<T, F>(&self, request: impl Fn() -> F) -> Flow<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        use ErrorKind::{Unavailable, UnknownName, UnknownOutcome};
        loop {
            match request().await {
                Ok(value) => return Ok(value),
                Err(error)
                    if matches!(error.kind(), Unavailable | UnknownName | UnknownOutcome) =>
                {
                    self.host.sleep(SECOND / 4).await;
                }
                Err(error) => {
                    return unsafe_because(format_args!("a valid request fails: {error}"));
                }
            }
        }
    }
}
