//! A burst of jobs for workers that have the same memory limit as the servers (MEM-36).

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use mosaik_collections::{Error, Queue, Store, Worker};
use mosaik_proto::{groups::Rejection, rng::Rng};

use super::{SECOND, fleet::DISCONNECTION, plan::SERVERS};
use crate::{
    Cluster, Failure, HostId, Role,
    cluster::{includes, production_world, seeded},
    executor::Options,
};

/// The time for an operation, and for which the workers may make no progress.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which a worker waits for a job before the next one has its turn.
const TURN: Duration = Duration::from_millis(100);

type Flow<T = ()> = Result<T, Failure>;
/// A number, and a payload.
type Job = (u64, Bytes);

#[derive(Debug)]
struct Plan {
    limit: u64,
    /// The number of jobs whose payloads together reach the limit.
    jobs: u64,
    /// The number of pushes that are in flight, spread over the servers.
    at_once: u64,
    is_in_store: bool,
    workers: Vec<Role>,
    has_small_worker: bool,
    incident: Incident,
}

/// What happens once the queue has the backlog.
#[derive(Clone, Copy, Debug)]
enum Incident {
    Nothing,
    /// The first worker crashes, and returns after another burst.
    Restart,
    /// A new worker joins, and the others die.
    Replacement,
}

struct Backlog {
    cluster: Cluster,
    plan: Plan,
    servers: Vec<Queue<Job>>,
    workers: Vec<(HostId, Worker<Job>)>,
    next_job: u64,
    /// The jobs that were accepted, and that no worker has run.
    waiting: BTreeSet<u64>,
}

/// Pushes more than the limit, and requires that the workers run every job that was accepted.
pub(super) fn run(seed: u64, trace: bool) -> Flow {
    let plan = Plan::draw(&mut seeded(seed, "memory backlog"));
    if !includes(format_args!("memory: backlog {plan:?}")) {
        return Ok(());
    }
    let world = production_world(seed, Options { trace, ..Options::default() });
    let mut backlog = Backlog {
        cluster: Cluster::without_tokio(world),
        plan,
        servers: Vec::new(),
        workers: Vec::new(),
        next_job: 0,
        waiting: BTreeSet::new(),
    };
    backlog.run()
}

impl Plan {
    fn draw(rng: &mut Rng) -> Self {
        let role = |rng: &mut Rng| if rng.chance(200_000) { Role::Server } else { Role::Client };
        let incidents = [Incident::Nothing, Incident::Restart, Incident::Replacement];
        Self {
            limit: (4 + rng.below(5)) << 20,
            jobs: 40 + rng.below(160),
            at_once: 1 << rng.below(7),
            is_in_store: rng.chance(500_000),
            workers: (0..=rng.below(3)).map(|_| role(rng)).collect(),
            has_small_worker: rng.chance(300_000),
            incident: incidents[rng.below(3) as usize],
        }
    }

    /// Returns true if durable workers alone limit the backlog while the first worker is away.
    fn others_are_durable(&self) -> bool {
        self.workers.len() > 1 && !self.workers[1..].contains(&Role::Client)
    }
}

impl Backlog {
    fn run(&mut self) -> Flow {
        let limit = self.plan.limit;
        let hosts = [(); SERVERS].map(|()| self.add_node(Role::Server, limit));
        // A store creates no queue until its founders have opened it.
        let _stores = hosts.map(|host| {
            let network = self.cluster.start(host);
            self.plan.is_in_store.then(|| <Store>::new(&network, "shop"))
        });
        for host in hosts {
            let queue = self.open(host)?;
            self.servers.push(queue);
        }
        self.push(1)?;
        self.wait("the first start", self.servers[0].admin().redundant())?;
        for role in self.plan.workers.clone() {
            let host = self.add_node(role, limit);
            self.start_worker(host)?;
        }
        if self.plan.has_small_worker {
            let host = self.add_node(Role::Client, limit / 8);
            self.start_worker(host)?;
        }
        self.work_off()?;
        self.pass(SECOND)?;

        self.burst()?;
        // A diskless worker holds about a fifth of its limit, and a small one a fortieth.
        if (self.waiting.len() as u64) < self.plan.jobs / 10 {
            return Err(self.stalled("pushes are refused early"));
        }
        self.cause_incident()?;
        self.work_off()?;
        // A dead worker's room counts until the others have noticed its death.
        let end = self.cluster.now() + DISCONNECTION;
        while self.waiting.is_empty() {
            if self.cluster.now() >= end {
                return Err(self.stalled("pushes do not resume"));
            }
            self.pass(SECOND)?;
            self.push(1)?;
        }
        self.work_off()
    }

    fn cause_incident(&mut self) -> Flow {
        match self.plan.incident {
            Incident::Nothing => Ok(()),
            Incident::Restart => {
                let (host, _) = self.workers.remove(0);
                self.cluster.crash(host);
                self.pass(8 * SECOND)?;
                self.burst()?;
                if self.plan.workers[0] == Role::Client && self.plan.others_are_durable() {
                    // The backlog may not fit the worker, which must resume once they have drained it.
                    let network = self.cluster.start(host);
                    let _store = self.plan.is_in_store.then(|| <Store>::new(&network, "shop"));
                    let _queue = (!self.plan.is_in_store).then(|| self.open(host)).transpose()?;
                    self.work_off()?;
                    return self.start_worker(host);
                }
                self.start_worker(host)
            }
            Incident::Replacement => {
                let old = std::mem::take(&mut self.workers);
                // Durable workers may have let the backlog grow beyond what a diskless one holds.
                let is_diskless = self.plan.workers.contains(&Role::Client);
                let role = if is_diskless { Role::Client } else { Role::Server };
                let host = self.add_node(role, self.plan.limit);
                self.start_worker(host)?;
                // A durable worker may have become a voter, so it only stops working.
                for ((host, _), role) in old.into_iter().zip(&self.plan.workers) {
                    if *role == Role::Client {
                        self.cluster.crash(host);
                    }
                }
                Ok(())
            }
        }
    }

    fn add_node(&mut self, role: Role, limit: u64) -> HostId {
        self.cluster
            .add_node(role, move |builder| builder.with_founders(2).with_memory_limit(limit))
    }

    fn open(&mut self, host: HostId) -> Flow<Queue<Job>> {
        let network = self.cluster.start(host);
        if !self.plan.is_in_store {
            return Ok(Queue::new(&network, "jobs"));
        }
        let store = <Store>::new(&network, "shop");
        let queue = self.wait("opening the queue", store.queue("jobs"))?;
        queue.map_err(|error| self.stalled(&error.to_string()))
    }

    fn start_worker(&mut self, host: HostId) -> Flow {
        let queue = self.open(host)?;
        self.workers.push((host, queue.worker(1)));
        self.wait("the start of a worker", queue.when().online())
    }

    fn burst(&mut self) -> Flow {
        let Plan { jobs, at_once, .. } = self.plan;
        (0..jobs.div_ceil(at_once)).try_for_each(|_| self.push(at_once))
    }

    fn push(&mut self, count: u64) -> Flow {
        let numbers = self.next_job..self.next_job + count;
        self.next_job = numbers.end;
        let payload = Bytes::from(vec![7; (self.plan.limit / self.plan.jobs) as usize]);
        let push =
            |number: u64| self.servers[number as usize % SERVERS].push((number, payload.clone()));
        let pushes = join_all(numbers.clone().map(push));
        for (number, result) in numbers.zip(self.wait("a push", pushes)?) {
            match result {
                Ok(_) => _ = self.waiting.insert(number),
                Err(Error::Refused(_, Rejection::MemoryFull)) => {}
                Err(error) => return Err(self.stalled(&error.to_string())),
            }
        }
        Ok(())
    }

    /// Lets the workers take turns until they have run all accepted jobs.
    fn work_off(&mut self) -> Flow {
        let mut progress_at = self.cluster.now();
        while !self.waiting.is_empty() {
            for (_, worker) in &mut self.workers {
                let Some(job) = self.cluster.try_within(TURN, worker.next())?.flatten() else {
                    continue;
                };
                if self.waiting.remove(&job.0) {
                    progress_at = self.cluster.now();
                }
                self.cluster.try_within(TIMEOUT, job.confirm())?;
            }
            if self.cluster.now() >= progress_at + TIMEOUT {
                return Err(self.stalled("the backlog is not worked off"));
            }
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Flow {
        self.cluster.try_within(time, std::future::pending::<()>()).map(drop)
    }

    fn wait<F: Future>(&mut self, what: &str, future: F) -> Flow<F::Output> {
        let output = self.cluster.try_within(TIMEOUT, future)?;
        output.ok_or_else(|| self.stalled(&format!("{what} does not end")))
    }

    fn stalled(&self, what: &str) -> Failure {
        Failure::Liveness(format!("memory: {what}, with {} jobs waiting", self.waiting.len()))
    }
}
