//! Simulates a consumer group under faults. Every valid job must complete, every redelivery must be
//! marked as one, and every bad job must become a dead letter.

use std::{
    fmt,
    num::NonZeroU8,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_driver::{
    Network,
    streams::{DeadLetter, DeadLetterReason},
};
use mosaik_proto::{Digest, internal::sorted::SortedMap, time::Instant};

use crate::{
    cluster::{Cluster, Load, Node, Role, Rule, lock},
    executor::{Host, Options, World},
    failure::Failure,
    net::HostId,
    scenario::generator,
    swarm::Swarm,
    world::Fault,
};

/// The host that produces the jobs. It is never killed.
const PRODUCER: HostId = HostId(0);
/// The time before faults begin.
const WARM_UP: Duration = Duration::from_secs(2);
/// The time for all jobs to be confirmed after the faults.
const RECOVERY: Duration = Duration::from_secs(60);

/// The worker that hangs in a run with bad jobs, and the number of jobs that it does before.
const HANGS: (HostId, u32) = (HostId(1), 50);
/// The delivery limit in a run with bad jobs.
const MAX_DELIVERIES: u32 = 4;
/// The acknowledgement deadline in a run with bad jobs.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);
/// The time from the crash that a job causes to the restart.
const RESTART: Duration = Duration::from_millis(200);

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Workers {
    /// The seed of the world and of the faults.
    pub seed: u64,
    /// The number of workers, each on a host of its own.
    pub workers: usize,
    /// The time for which there are faults, and jobs are made.
    pub faults: Duration,
    /// The time between two jobs.
    pub every: Duration,
    /// The time that one job takes.
    pub work: Duration,
    /// If set, a worker is killed and restarted at this interval instead of injecting random
    /// faults.
    pub kills: Option<Duration>,
    /// If set, all workers crash together and stay down for this time, instead of other faults.
    pub outage: Option<Duration>,
    /// Some jobs always fail, kill their worker or do not decode, one worker hangs, and the producer has a delivery limit.
    pub bad_jobs: bool,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkersReport {
    /// The number of jobs, all of which were confirmed or became dead letters.
    pub jobs: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// Jobs that were handed out more than once.
    pub repeated: u64,
    /// Jobs that more than one worker did to the end.
    pub twice: u64,
    /// The number of workers that were killed.
    pub killed: u64,
    /// The hash of the trace.
    pub trace: Digest,
}

/// The outcome of each job and the state that all hosts share.
#[derive(Default)]
struct Ledger {
    jobs: Mutex<SortedMap<u64, Outcome>>,
    calm: AtomicBool,
    finished: Mutex<Option<u64>>,
    every: Duration,
    work: Duration,
    bad_jobs: bool,
    /// Workers that took a poison job and are to be killed.
    poisoned: Mutex<Vec<HostId>>,
}

/// What a job does to its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Good,
    /// Takes longer than the deadline, which its worker extends.
    Long,
    Fails,
    Poison,
    Undecodable,
}

impl Ledger {
    const fn kind(&self, job: u64) -> Kind {
        match job % 1_000 {
            _ if !self.bad_jobs => Kind::Good,
            40 | 540 => Kind::Fails,
            60 | 560 => Kind::Undecodable,
            80 => Kind::Poison,
            90 => Kind::Long,
            _ => Kind::Good,
        }
    }

    /// Checks the outcome of a job that was acknowledged or dead-lettered.
    fn check(&self, job: u64, outcome: Outcome) -> Result<(), Failure> {
        let kind = self.kind(job);
        let right = match (kind, outcome.dead) {
            (Kind::Good | Kind::Long, dead) => outcome.done > 0 && dead.is_none(),
            (_, None) => false,
            (Kind::Undecodable, Some((reason, _))) => reason == DeadLetterReason::Undecodable,
            // Workers that were lost by chance add deliveries that do not count.
            (Kind::Fails | Kind::Poison, Some((_, deliveries))) => {
                (MAX_DELIVERIES..=2 * MAX_DELIVERIES).contains(&deliveries)
            }
        };
        let wrong = || Failure::Safety(format!("job {job} ({kind:?}) ended as {outcome:?}"));
        right.then_some(()).ok_or_else(wrong)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    begun: u32,
    done: u32,
    deliveries: u32,
    /// The reason and the deliveries of its dead letter.
    dead: Option<(DeadLetterReason, u32)>,
}

impl Workers {
    /// Six workers under faults of the seed, for 12 s.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            workers: 6,
            faults: Duration::from_secs(12),
            every: Duration::from_millis(5),
            work: Duration::from_millis(20),
            kills: None,
            outage: None,
            bad_jobs: false,
            trace: false,
        }
    }

    /// Two workers that are both away for longer than a consumer group may block other consumers.
    #[must_use]
    pub const fn with_outage(seed: u64) -> Self {
        let outage = Some(Duration::from_secs(80));
        Self { workers: 2, faults: Duration::from_secs(1), outage, ..Self::new(seed) }
    }

    /// Runs the world.
    ///
    /// # Errors
    /// The failure that a checker or a worker found, or that not all jobs were confirmed.
    pub fn run(&self) -> Result<WorkersReport, Failure> {
        let options = Options { trace: self.trace, ..Options::default() };
        let Self { every, work, bad_jobs, .. } = *self;
        let ledger = Arc::new(Ledger { every, work, bad_jobs, ..Ledger::default() });
        let workload = Load(Arc::clone(&ledger), run);
        let mut cluster = Cluster::preset(World::with_options(self.seed, options), workload);
        cluster.add_members(Role::Client, 1 + self.workers, |host| {
            host.network("jobs").with_bootstrap(host.endpoint_of(PRODUCER))
        });
        let (from, calm) = (Instant::ZERO + WARM_UP, Instant::ZERO + WARM_UP + self.faults);
        let mut killed = 0;
        for (at, fault) in self.plan(cluster.world(), from, calm) {
            killed += u64::from(matches!(fault, Fault::Crash(_)));
            cluster.world().schedule(at, fault);
        }
        let jobs = loop {
            cluster.run_for(Duration::from_millis(10))?;
            for host in std::mem::take(&mut *lock(&ledger.poisoned)) {
                cluster.crash(host);
                let restart = cluster.now() + RESTART;
                cluster.world().schedule(restart, Fault::Start(host));
            }
            ledger.calm.store(cluster.now() >= calm, Ordering::SeqCst);
            if let Some(jobs) = *lock(&ledger.finished) {
                break jobs;
            }
            if cluster.now() >= calm + RECOVERY + self.outage.unwrap_or_default() {
                let done = lock(&ledger.jobs).len();
                let what = format!("timed out with only {done} jobs started");
                return Err(cluster.violation(Rule::Progress, what));
            }
        };
        let all = lock(&ledger.jobs);
        for job in 0..jobs {
            ledger.check(job, all.get(&job).copied().unwrap_or_default())?;
        }
        let count = |is: fn(&Outcome) -> bool| all.values().filter(|job| is(job)).count() as u64;
        Ok(WorkersReport {
            jobs,
            dead: count(|job| job.dead.is_some()),
            repeated: count(|job| job.deliveries > 1),
            twice: count(|job| job.done > 1),
            killed,
            trace: cluster.report().trace,
        })
    }

    fn plan(&self, world: &World, from: Instant, to: Instant) -> Vec<(Instant, Fault)> {
        let mut rng = generator(self.seed).fork("workers");
        if let Some(outage) = self.outage {
            let at = from + to.since(from) / 2;
            let faults = |host| [(at, Fault::Crash(host)), (at + outage, Fault::Start(host))];
            return (1..=self.workers).map(HostId).flat_map(faults).collect();
        }
        let Some(kills) = self.kills else {
            let swarm = Swarm { hostile: false, slow: false, ..Swarm::draw(&mut rng) };
            let hosts: Vec<_> = world.hosts().collect();
            let spared =
                |fault: &Fault| matches!(fault, Fault::Crash(PRODUCER) | Fault::Shutdown(PRODUCER));
            let plan = swarm.plan(&mut rng, &hosts, from, to).into_iter();
            return plan.filter(|(_, fault)| !spared(fault)).collect();
        };
        let (mut plan, mut at) = (Vec::new(), from);
        while at < to {
            let victim = HostId(1 + rng.below(self.workers as u64) as usize);
            plan.extend([(at, Fault::Crash(victim)), (at + kills, Fault::Start(victim))]);
            at = at + kills;
        }
        plan
    }
}

async fn run(node: Node, ledger: Arc<Ledger>) {
    let host = node.host().clone();
    if host.id() == PRODUCER {
        produce(host, node.network(), ledger).await;
    } else {
        do_jobs(host, node.network(), ledger).await;
    }
}

/// Makes jobs until the faults are over, and waits until all are confirmed.
async fn produce(host: Host, network: &Network, ledger: Arc<Ledger>) {
    let mut producer = network.streams().producer::<(u64, u8)>().with_stream_id("jobs");
    if ledger.bad_jobs {
        let (host, ledger) = (host.clone(), Arc::clone(&ledger));
        let sink = move |letter: DeadLetter<(u64, u8)>| {
            let dead = (letter.reason(), letter.deliveries());
            let (job, _) = letter.item().expect("the producer can decode its own item");
            if lock(&ledger.jobs).entry(job).or_default().dead.replace(dead).is_some() {
                host.fail(format_args!("job {job} became a dead letter twice"));
            }
        };
        producer = producer.with_max_deliveries(MAX_DELIVERIES).with_dead_letter_sink(sink);
    }
    let producer = producer.build().expect("no other producer");
    let mut jobs = 0;
    while !ledger.calm.load(Ordering::SeqCst) {
        // Workers read the second field as a `NonZeroU8`.
        let flag = if ledger.kind(jobs) == Kind::Undecodable { 0 } else { 1 };
        producer.send((jobs, flag)).await.expect("the node is running");
        jobs += 1;
        host.sleep(ledger.every).await;
    }
    producer.flush().await.expect("the node is running");
    let dead = lock(&ledger.jobs).values().filter(|job| job.dead.is_some()).count() as u64;
    // Undecodable jobs are also counted for each worker that names them.
    if producer.missed() < dead || !ledger.bad_jobs && producer.missed() > 0 {
        host.fail(format_args!("missed() is {} with {dead} dead letters", producer.missed()));
    }
    *lock(&ledger.finished) = Some(jobs);
    host.stopping().await;
}

/// Processes jobs until shutdown. It abandons the first delivery of some jobs.
async fn do_jobs(host: Host, network: &Network, ledger: Arc<Ledger>) {
    let worker = network.streams().consumer::<(u64, NonZeroU8)>().with_stream_id("jobs");
    let worker = worker.shared("workers");
    let mut worker =
        if ledger.bad_jobs { worker.with_ack_timeout(ACK_TIMEOUT) } else { worker }.build();
    let mut rng = host.rng("jobs");
    for taken in 0.. {
        let Either::Left((Some(job), _)) = select(pin!(worker.next()), pin!(host.stopping())).await
        else {
            break;
        };
        let number = job.0;
        {
            let mut jobs = lock(&ledger.jobs);
            let outcome = jobs.entry(number).or_default();
            outcome.begun += 1;
            outcome.deliveries = outcome.deliveries.max(job.deliveries());
            if outcome.begun > outcome.deliveries {
                host.fail(format_args!(
                    "job {number} was redelivered without being marked as such"
                ));
            }
        }
        // The producer that has just sent a job never ends, and skips nothing.
        let lost =
            worker.unknown_gaps() > u64::from(!worker.when().subscribed().is_condition_met());
        if lost || !ledger.bad_jobs && worker.missed() > worker.unknown_gaps() {
            host.fail(format_args!("missed() is {}, but no job is missing", worker.missed()));
        }
        let kind = ledger.kind(number);
        if kind == Kind::Poison {
            lock(&ledger.poisoned).push(host.id());
        }
        if kind == Kind::Poison || ledger.bad_jobs && (host.id(), taken) == HANGS {
            host.stopping().await;
            break;
        }
        for _ in 0..if kind == Kind::Long { 3 } else { 0 } {
            // A job that has lost its link is finished all the same.
            job.extend_deadline(ACK_TIMEOUT).ok();
            host.sleep(ACK_TIMEOUT / 2).await;
        }
        host.sleep(ledger.work).await;
        if kind != Kind::Fails && (job.repeated() || !rng.chance(20_000)) {
            lock(&ledger.jobs).entry(number).or_default().done += 1;
            job.confirm();
        }
    }
    network.shutdown().await;
}

impl fmt::Display for WorkersReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { jobs, dead, repeated, twice, killed, .. } = self;
        write!(
            f,
            "{jobs} jobs, {repeated} handed out again, {twice} done twice, {dead} dead letters, {killed} workers killed"
        )
    }
}
