//! The producers and the workers of the queues.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_collections::{Condition, Error, Job, NewJob, Step};
use mosaik_proto::rng::Rng;

use super::{
    history::{Effect, Order, Outcome},
    shop::{Phase, Shop},
};
use crate::swarm::millis;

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
    let mut rng = shop.rng("orders");
    while shop.phase() < Phase::Draining {
        let customer = rng.chance(700_000).then(|| rng.below(CUSTOMERS) as u8);
        let (id, delay) = new_order(&shop, &mut rng);
        let order = Order { id, customer, invalid: rng.chance(40_000) };
        let place = || {
            let job = NewJob::new(order).after(delay);
            let job = customer.into_iter().fold(job, NewJob::ordered_by);
            let placing = shop.store.transact().when(&shop.ids, Condition::Absent(id));
            let placing = placing.then(&shop.ids, Step::Insert(id, ())).then(&shop.placed, order);
            placing.then(&shop.events, id).then(&shop.recent, id).then(&shop.jobs, job).commit()
        };
        retry(&shop, &mut rng, id, place).await;
        shop.pause(&mut rng, 1_200).await;
    }
}

/// Pushes jobs that only their `once` key protects from being added twice.
pub(super) async fn push_mails(shop: Arc<Shop>) {
    let mut rng = shop.rng("mails");
    while shop.phase() < Phase::Draining {
        let (id, delay) = new_order(&shop, &mut rng);
        let order = Order { id, customer: None, invalid: false };
        let push = || shop.mails.push(NewJob::new(order).after(delay).once(id));
        retry(&shop, &mut rng, id, push).await;
        shop.pause(&mut rng, 5_000).await;
    }
}

/// Runs one worker after another, each with its own settings.
pub(super) async fn work(shop: Arc<Shop>, line: Line) {
    let mut rng = shop.rng(&format!("{line:?} worker"));
    let queue = if line == Line::Jobs { &shop.jobs } else { &shop.mails };
    loop {
        let mut worker = queue.worker(1 + rng.below(4) as usize);
        if rng.chance(500_000) {
            worker = worker.with_ack_timeout(ACK_TIMEOUT);
        }
        let mut end = pin!(async {
            shop.pause(&mut shop.rng(&format!("{line:?} shift")), 10_000).await;
            if shop.phase() > Phase::Faults {
                std::future::pending::<()>().await;
            }
        });
        loop {
            match select(pin!(worker.next()), &mut end).await {
                Either::Left((Some(job), _)) => {
                    let rng = Rng::new(rng.bytes());
                    shop.host.spawn(process(Arc::clone(&shop), line, job, rng));
                }
                Either::Left((None, _)) => return,
                Either::Right(_) => break,
            }
        }
    }
}

/// Compares `stats` with the collections that are written together with the queue.
pub(super) async fn check_stats(shop: Arc<Shop>) {
    let mut rng = shop.rng("stats");
    loop {
        shop.pause(&mut rng, 1_000).await;
        let stats = shop.jobs.stats();
        let counted = stats.ready + stats.delayed + stats.blocked + stats.running + stats.dead;
        let open = (shop.placed.len() - shop.shipped.len()) as u64;
        if counted != open || (stats.bytes == 0) != (open == 0) {
            shop.host.fail(format_args!("{open} orders are open, but the queue has {stats:?}"));
        }
    }
}

fn new_order(shop: &Shop, rng: &mut Rng) -> (u64, Duration) {
    let delay = if rng.chance(100_000) { millis(rng, 1, 5_000) } else { Duration::ZERO };
    let now = shop.host.world_now();
    (shop.shared.lock().history.new_order(now, delay), delay)
}

/// Repeats a write while its outcome is unknown, and sometimes when it is known.
async fn retry<T, I, F>(shop: &Shop, rng: &mut Rng, order: u64, write: impl Fn() -> F)
where
    F: Future<Output = Result<T, Error<I>>>,
{
    let mut outcome = Outcome::of(&write().await);
    while (outcome == Outcome::Unknown && shop.phase() < Phase::Draining)
        || (outcome == Outcome::Committed && shop.phase() == Phase::Faults && rng.chance(100_000))
    {
        shop.shared.lock().history.pushed(order, outcome);
        shop.pause(rng, 300).await;
        outcome = outcome.max(Outcome::of(&write().await));
    }
    shop.shared.lock().history.pushed(order, outcome);
}

async fn process(shop: Arc<Shop>, line: Line, job: Job<Order>, mut rng: Rng) {
    let delivery = Effect { order: job.id, token: job.token() };
    let now = shop.host.world_now();
    shop.record(|history| history.delivered(delivery, job.deliveries(), now));
    shop.pause(&mut rng, 60).await;
    if job.invalid && shop.phase() < Phase::Reviving {
        // If this fails, the job is delivered again.
        let _ = job.reject("invalid").await;
        return;
    }
    match if shop.phase() == Phase::Faults { rng.below(25) } else { u64::MAX } {
        0 => return,
        1 => {
            let delay = millis(&mut rng, 1, 2_000);
            let until = shop.host.world_now() + delay;
            if job.retry_after(delay).await.is_ok() {
                shop.shared.lock().history.postponed(delivery, until);
            }
            return;
        }
        2 => shop.host.sleep(ACK_TIMEOUT + millis(&mut rng, 0, 100)).await,
        3 => {
            shop.host.sleep(ACK_TIMEOUT / 2).await;
            let _ = job.extend_deadline(ACK_TIMEOUT).await;
        }
        _ => {}
    }
    let effects = if line == Line::Jobs { &shop.shipped } else { &shop.mailed };
    shop.shared.lock().history.confirmed(delivery, Outcome::Unknown);
    let result = shop.store.transact().then(effects, delivery).confirming(&job).await;
    let history = &mut shop.shared.lock().history;
    history.confirmed(delivery, Outcome::of(&result));
    history.late_confirmations += usize::from(matches!(result, Err(Error::JobLost(_))));
}
