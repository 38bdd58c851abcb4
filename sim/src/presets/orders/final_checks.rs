//! The phases after the faults: the pipeline recovers and drains, and its content is checked.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::try_join_all;
use mosaik_proto::internal::sorted::sort;

use super::shop::{Phase, Pipeline, Shop};
use crate::{
    cluster::{Cluster, Rule, lock},
    failure::Failure,
    world::Fault,
};

/// The timeout of a step that waits for no retry of a job.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the backlog, whose jobs may have backed off to five minutes.
const DRAINING: Duration = Duration::from_secs(900);
/// The time after which a timeout that began during the faults has ended.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Runs all checks, and returns the number of dead letters.
pub(super) fn run(cluster: &mut Cluster, pipeline: &Pipeline) -> Result<usize, Failure> {
    recover(cluster, pipeline)?;
    pipeline.lock().phase = Phase::Healthy;
    cluster.run_for(Duration::from_secs(2))?;
    pipeline.lock().phase = Phase::Draining;
    let shops = cluster.hosts().into_iter().map(|host| pipeline.shop(host));
    let shops = shops.collect::<Result<Vec<_>, _>>()?;
    drain(cluster, pipeline, &shops)?;
    pipeline.lock().history.check_redeliveries().map_err(Failure::Safety)?;
    let dead_letters = revive(cluster, &shops[0])?;
    drain(cluster, pipeline, &shops)?;
    cluster.run_checks(TIMEOUT)?;
    check_waiters(cluster, &shops)?;
    Ok(dead_letters)
}

/// Runs until a future resolves, which must take less than [`TIMEOUT`].
pub(super) fn resolve<F: IntoFuture>(
    cluster: &mut Cluster,
    what: &str,
    future: F,
) -> Result<F::Output, Failure> {
    let output = cluster.try_within(TIMEOUT, future)?;
    output.ok_or_else(|| cluster.violation(Rule::Progress, format_args!("{what} timed out")))
}

/// Waits until all hosts have been online for a while. A retired host is started again.
fn recover(cluster: &mut Cluster, pipeline: &Pipeline) -> Result<(), Failure> {
    pipeline.lock().retiring = None;
    let limit = cluster.now() + 2 * TIMEOUT;
    let mut since = cluster.now();
    while cluster.now() < since + AFTERMATH {
        if let Err(what) = pipeline.shops.check_all(cluster.world().hosts(), Shop::check_online) {
            if cluster.now() > limit {
                return Err(cluster.violation(Rule::Progress, what));
            }
            since = cluster.now();
            cluster.world().inject(Fault::Calm);
        }
        cluster.run_for(Duration::from_millis(250))?;
    }
    Ok(())
}

/// Waits until only dead letters are left, the lock is free, and all replicas have caught up.
fn drain(cluster: &mut Cluster, pipeline: &Pipeline, shops: &[Arc<Shop>]) -> Result<(), Failure> {
    let limit = cluster.now() + DRAINING;
    let mut since = cluster.now();
    while cluster.now() < since + Duration::from_secs(1) {
        let hosts = cluster.world().hosts();
        if let Err(what) = pipeline.shops.check_all(hosts, |shop| is_idle(shop, shops)) {
            if cluster.now() > limit {
                return Err(cluster.violation(Rule::Progress, what));
            }
            since = cluster.now();
        }
        cluster.run_for(Duration::from_millis(100))?;
    }
    Ok(())
}

fn is_idle(shop: &Shop, shops: &[Arc<Shop>]) -> Result<(), String> {
    for stats in [shop.jobs.stats(), shop.mails.stats()] {
        // Each host has one worker per queue. Those of dead processes must be gone.
        if stats.ready + stats.delayed + stats.blocked + stats.running > 0
            || stats.workers != shops.len() as u64
        {
            return Err(format!("has a queue with {stats:?}"));
        }
    }
    let position = shop.pipeline.lock().history.position(shop.node.host().id());
    if shop.cursor.get(&()) != shop.events.last_offset() || position != shop.recent.last_offset() {
        return Err("has a reader that has not reached the end of its log".into());
    }
    if shop.lock.is_locked() {
        return Err(format!("sees that the lock is held by {:?}", shop.lock.holder()));
    }
    let is_current = shop.shipped.len() == shops[0].shipped.len();
    is_current.then_some(()).ok_or_else(|| "is behind".into())
}

/// Checks that the dead letters are the invalid orders, and revives them.
fn revive(cluster: &mut Cluster, shop: &Shop) -> Result<usize, Failure> {
    let letters = shop.jobs.dead_letters();
    let (ids, mut dead): (Vec<_>, Vec<_>) = letters
        .into_iter()
        .map(|letter| (letter.id, letter.job.map_or(0, |order| order.id)))
        .unzip();
    let mut invalid: Vec<_> = shop.placed.iter().filter(|it| it.invalid).map(|it| it.id).collect();
    sort(&mut dead);
    sort(&mut invalid);
    if dead != invalid || shop.jobs.stats().dead != dead.len() as u64 {
        let what = format!("the dead letters are {dead:?}, and not {invalid:?}");
        return Err(cluster.violation(Rule::Durability, what));
    }
    shop.pipeline.lock().phase = Phase::Reviving;
    let revivals = try_join_all(ids.into_iter().map(|id| shop.jobs.revive(id)));
    resolve(cluster, "a revival", revivals)?.map_err(Failure::safety)?;
    Ok(dead.len())
}

/// Queues all hosts behind a holder, and checks that they get the lock in that order.
fn check_waiters(cluster: &mut Cluster, shops: &[Arc<Shop>]) -> Result<(), Failure> {
    let guard = resolve(cluster, "the lock", shops[0].lock.lock())?.map_err(Failure::safety)?;
    let served = Arc::new(Mutex::new(Vec::new()));
    let mut order: Vec<_> = (0..shops.len()).collect();
    shops[0].node.rng().shuffle(&mut order);
    for (ahead, &number) in order.iter().enumerate() {
        let handle = shops[number].lock.clone();
        let served = Arc::clone(&served);
        shops[number].node.spawn(async move {
            if let Ok(_guard) = handle.lock().await {
                lock(&served).push(number);
            }
        });
        cluster.run_until_holds(cluster.now() + TIMEOUT, |_| match shops[0].lock.waiters() {
            waiters if waiters == ahead + 1 => Ok(()),
            waiters => Err(format!("the lock has {waiters} waiters, and not {}", ahead + 1)),
        })?;
    }
    drop(guard);
    cluster.run_until_holds(cluster.now() + TIMEOUT, |_| match &*lock(&served) {
        served if served.len() == order.len() => Ok(()),
        served => Err(format!("only {served:?} got the lock")),
    })?;
    let served = lock(&served);
    if *served != order {
        let what = format!("{order:?} got the lock as {served:?}");
        return Err(cluster.violation(Rule::Fencing, what));
    }
    Ok(())
}
