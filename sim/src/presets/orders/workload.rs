//! The producers and the workers of the queues.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_collections::{Condition, Error, Job, NewJob, Step};
use mosaik_proto::rng::Rng;

use super::{
    history::{Effect, Order},
    shop::{Phase, Shop},
};
use crate::{
    cluster::{Outcome, Rule, Write},
    swarm::millis,
};

/// The deadline of the workers that have one.
const ACK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The number of order keys.
const CUSTOMERS: u64 = 4;

/// One of the two queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    Jobs,
    Mails,
}

/// Writes orders together with their jobs and log entries.
pub(super) async fn place_orders(shop: Arc<Shop>) {
    let mut rng = shop.node.rng();
    while shop.phase() < Phase::Draining {
        let customer = rng.chance(700_000).then(|| rng.below(CUSTOMERS) as u8);
        let (write, delay) = new_order(&shop, &mut rng);
        let id = write.id();
        let order = Order { id, customer, invalid: rng.chance(40_000) };
        let place = || {
            let job = NewJob::new(order).after(delay);
            let job = customer.into_iter().fold(job, NewJob::ordered_by);
            let placing = shop.store.transact().when(&shop.ids, Condition::Absent(id));
            let placing = placing.then(&shop.ids, Step::Insert(id, ())).then(&shop.placed, order);
            placing.then(&shop.events, id).then(&shop.recent, id).then(&shop.jobs, job).commit()
        };
        retry(&shop, &mut rng, write, place).await;
        shop.pause(1_200).await;
    }
}

/// Pushes jobs that only their `once` key protects from being added twice.
pub(super) async fn push_mails(shop: Arc<Shop>) {
    let mut rng = shop.node.rng();
    while shop.phase() < Phase::Draining {
        let (write, delay) = new_order(&shop, &mut rng);
        let id = write.id();
        let order = Order { id, customer: None, invalid: false };
        let push = || shop.mails.push(NewJob::new(order).after(delay).once(id));
        retry(&shop, &mut rng, write, push).await;
        shop.pause(5_000).await;
    }
}

/// Runs one worker after another, each with its own settings.
pub(super) async fn work(shop: Arc<Shop>, line: Line) {
    let mut rng = shop.node.rng();
    let queue = if line == Line::Jobs { &shop.jobs } else { &shop.mails };
    loop {
        let mut worker = queue.worker(1 + rng.below(4) as usize);
        if rng.chance(500_000) {
            worker = worker.with_ack_timeout(ACK_TIMEOUT);
        }
        let mut end = pin!(async {
            shop.pause(10_000).await;
            if shop.phase() > Phase::Faults {
                std::future::pending::<()>().await;
            }
        });
        loop {
            match select(pin!(worker.next()), &mut end).await {
                Either::Left((Some(job), _)) => {
                    shop.node.host().spawn(process(Arc::clone(&shop), line, job))
                }
                Either::Left((None, _)) => return,
                Either::Right(_) => break,
            }
        }
    }
}

/// Compares `stats` with the collections that are written together with the queue.
pub(super) async fn check_stats(shop: Arc<Shop>) {
    loop {
        shop.pause(1_000).await;
        let stats = shop.jobs.stats();
        let counted = stats.ready + stats.delayed + stats.blocked + stats.running + stats.dead;
        let open = (shop.placed.len() - shop.shipped.len()) as u64;
        if counted != open || (stats.bytes == 0) != (open == 0) {
            let what = format!("{open} orders are open, but the queue has {stats:?}");
            shop.node.fail(Rule::Durability, what);
        }
    }
}

/// Enters an order in the ledger, and draws its delay.
fn new_order(shop: &Shop, rng: &mut Rng) -> (Write, Duration) {
    let delay = if rng.chance(100_000) { millis(rng, 1, 5_000) } else { Duration::ZERO };
    let write = shop.node.begin_write();
    let due = shop.node.host().world_now() + delay;
    shop.pipeline.lock().history.placed(write.id(), due);
    (write, delay)
}

/// Repeats a write while its outcome is unknown, and sometimes after it was acknowledged.
async fn retry<T, I, F>(shop: &Shop, rng: &mut Rng, write: Write, attempt: impl Fn() -> F)
where
    F: Future<Output = Result<T, Error<I>>>,
{
    let mut outcome = Outcome::from(&attempt().await);
    while outcome == Outcome::Unknown && shop.phase() < Phase::Draining {
        shop.pause(300).await;
        // A refusal says nothing about the earlier attempts.
        if attempt().await.is_ok() {
            outcome = Outcome::Acknowledged;
        }
    }
    write.finish(outcome);
    while outcome == Outcome::Acknowledged && shop.phase() == Phase::Faults && rng.chance(100_000) {
        shop.pause(300).await;
        let _ = attempt().await;
    }
}

async fn process(shop: Arc<Shop>, line: Line, job: Job<Order>) {
    let mut rng = shop.node.rng();
    let delivery = Effect { order: job.id, token: job.token() };
    let now = shop.node.host().world_now();
    shop.record(Rule::Durability, |history| history.delivered(delivery, job.deliveries(), now));
    shop.pause(60).await;
    if job.invalid && shop.phase() < Phase::Reviving {
        // If this fails, the job is delivered again.
        let _ = job.reject("invalid").await;
        return;
    }
    match if shop.phase() == Phase::Faults { rng.below(25) } else { u64::MAX } {
        0 => return,
        1 => {
            let delay = millis(&mut rng, 1, 2_000);
            let until = shop.node.host().world_now() + delay;
            if job.retry_after(delay).await.is_ok() {
                shop.pipeline.lock().history.postponed(delivery, until);
            }
            return;
        }
        // The confirmation comes before or after the end of the deadline's grace (QUE-45).
        2 => shop.node.host().sleep(ACK_TIMEOUT + millis(&mut rng, 0, 1_500)).await,
        3 => {
            shop.node.host().sleep(ACK_TIMEOUT / 2).await;
            let _ = job.extend_deadline(ACK_TIMEOUT).await;
        }
        _ => {}
    }
    let effects = if line == Line::Jobs { &shop.shipped } else { &shop.mailed };
    shop.pipeline.lock().history.confirmed(delivery, Outcome::Unknown);
    let result = shop.store.transact().then(effects, delivery).confirming(&job).await;
    let history = &mut shop.pipeline.lock().history;
    history.confirmed(delivery, Outcome::from(&result));
    history.late_confirmations += usize::from(matches!(result, Err(Error::JobLost(_))));
}
