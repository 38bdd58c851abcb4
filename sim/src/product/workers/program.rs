//! The programs of the servers and the workers, and the check that a job has one worker.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::future::{Either, join, select};
use mosaik_collections::Store;
use mosaik_json::{Api, Audience, Client, remote::Delivery};
use mosaik_proto::{internal::sorted::SortedMap, rng::Rng};
use serde::{Deserialize, Serialize};

use super::SECOND;
use crate::{
    clock::millis,
    cluster::lock,
    executor::{Host, NetworkBuilder},
    product::{pick, servers::STORE},
};

pub(super) const JOBS: &str = "jobs";
pub(super) const EFFECTS: &str = "effects";
/// More retries than a run has time for.
const ENDLESS: u32 = 10_000;

/// What a transaction appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Effect {
    Done(u64),
    /// The delivery with this token has failed.
    Failed(u64),
}

/// What the workers of all hosts have done.
#[derive(Default)]
pub(super) struct History {
    pub(super) acknowledged: BTreeSet<Effect>,
    /// The jobs for which a worker has called `confirm`.
    pub(super) done: BTreeSet<u64>,
    /// The jobs whose confirmation has succeeded, with the token of that delivery.
    confirmed: SortedMap<u64, u64>,
    /// The latest delivery of each job, while its work lasts.
    running: SortedMap<u64, Weak<Delivery<u64>>>,
}

#[derive(Clone, Copy)]
pub(super) struct Terms {
    slots: usize,
    session_timeout: Duration,
}

#[derive(Clone, Copy)]
enum Ending {
    Confirm,
    Confirming,
    Failing,
    RetryAfter,
    Postpone,
    Drop,
}

/// The work on one delivery.
struct Task {
    host: Host,
    client: Client,
    history: Arc<Mutex<History>>,
    takes: Duration,
    /// If false, the work goes on after the job is lost, so that late confirmations occur too.
    heeds_loss: bool,
    ending: Ending,
}

impl Terms {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        Self { slots: pick(rng, &[2, 4, 16]), session_timeout: pick(rng, &[3, 3, 10]) * SECOND }
    }
}

pub(super) async fn serve(host: Host, builder: NetworkBuilder) -> Result<(), String> {
    let network = builder.with_founders(2).build().await.map_err(|error| error.to_string())?;
    let store = <Store>::new(&network, STORE);
    let jobs = loop {
        match store.queue::<u64>(JOBS).await {
            Ok(jobs) => break jobs.with_retries(ENDLESS).with_backoff(SECOND / 5, SECOND),
            Err(_) => host.sleep(SECOND).await,
        }
    };
    let effects = loop {
        match store.log::<Effect>(EFFECTS).await {
            Ok(effects) => break effects,
            Err(_) => host.sleep(SECOND).await,
        }
    };
    let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
    let api = api.with(JOBS, jobs).with(EFFECTS, effects);
    host.spawn(api.serve().map_err(|error| error.to_string())?);
    host.stopping().await;
    network.shutdown().await;
    Ok(())
}

pub(super) async fn work(
    host: Host,
    builder: NetworkBuilder,
    terms: Terms,
    history: Arc<Mutex<History>>,
) -> Result<(), String> {
    use Ending::{Confirm, Confirming, Drop, Failing, Postpone, RetryAfter};

    let network = builder.build().await.map_err(|error| error.to_string())?;
    let client = Client::new(&network);
    let worker = client.queue::<u64>(JOBS).worker(terms.slots);
    let mut worker = worker.with_session_timeout(terms.session_timeout);
    let run = async {
        let rng = &mut host.rng("jobs");
        while let Some(job) = worker.next().await {
            let is_first = job.deliveries() == 1;
            let is_long = is_first && rng.chance(300_000);
            let task = Task {
                host: host.clone(),
                client: client.clone(),
                history: Arc::clone(&history),
                takes: if is_long { millis(rng, 4_000, 15_000) } else { millis(rng, 0, 100) },
                heeds_loss: rng.chance(500_000),
                ending: match is_first && rng.chance(300_000) {
                    true => pick(rng, &[Failing, Failing, RetryAfter, Postpone, Drop]),
                    false => pick(rng, &[Confirm, Confirming, Confirming]),
                },
            };
            host.spawn(task.run(job));
        }
    };
    let stop = async {
        host.stopping().await;
        network.shutdown().await;
    };
    join(run, stop).await;
    Ok(())
}

impl Task {
    async fn run(self, job: Delivery<u64>) {
        let job = Arc::new(job);
        self.check_start(&job);
        match select(pin!(self.host.sleep(self.takes)), pin!(job.lost())).await {
            Either::Right(_) if self.heeds_loss => return,
            Either::Right(((), work)) => work.await,
            Either::Left(_) => {}
        }
        let job = Arc::into_inner(job).expect("the history has no strong reference");
        let (value, token) = (*job, job.token());
        let is_confirmed = match self.ending {
            Ending::Confirm => {
                lock(&self.history).done.insert(value);
                job.confirm().await.is_ok()
            }
            Ending::Confirming => self.transact(&job, Effect::Done(value)).await,
            Ending::Failing => {
                self.transact(&job, Effect::Failed(token)).await;
                false
            }
            Ending::RetryAfter => return drop(job.retry_after(SECOND / 2)),
            Ending::Postpone => return drop(job.postpone(SECOND / 2)),
            Ending::Drop => return,
        };
        if is_confirmed && lock(&self.history).confirmed.insert(value, token).is_some() {
            self.host.fail(format_args!("workers: job {value} was confirmed twice"));
        }
    }

    /// Checks that the worker of the previous delivery, on any host, knows that it has lost the job.
    fn check_start(&self, job: &Arc<Delivery<u64>>) {
        // A worker can get a job in the instant in which its node stops.
        if job.is_lost() {
            return;
        }
        let value = ***job;
        let previous = lock(&self.history).running.insert(value, Arc::downgrade(job));
        if let Some(previous) = previous.and_then(|it| it.upgrade()).filter(|it| !it.is_lost()) {
            let tokens = [previous.token(), job.token()];
            self.host.fail(format_args!("workers: two have job {value} at once: {tokens:?}"));
        }
        if lock(&self.history).confirmed.get(&value).is_some_and(|token| *token < job.token()) {
            self.host
                .fail(format_args!("workers: job {value} is delivered after its confirmation"));
        }
    }

    /// Sends the transaction twice, because the manual permits a retry after any result.
    async fn transact(&self, job: &Delivery<u64>, effect: Effect) -> bool {
        let transaction = self.client.transact().append(EFFECTS, &effect);
        let transaction = match effect {
            Effect::Done(_) => transaction.confirming(job),
            Effect::Failed(_) => transaction.failing(job, "it was drawn"),
        };
        let results = [transaction.clone().await, transaction.await];
        let is_acknowledged = results.iter().any(|result| matches!(result, Ok(true)));
        if is_acknowledged {
            lock(&self.history).acknowledged.insert(effect);
        }
        is_acknowledged
    }
}
