//! The phases after the faults: the pipeline recovers and drains, and its content is checked.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::try_join_all};
use mosaik_collections::Log;

use super::{
    history::{Effect, Order},
    shop::{Phase, Shared, Shop},
};
use crate::{executor::World, failure::Failure, world::Fault};

/// The timeout of a step that waits for no retry of a job.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for the backlog, whose jobs may have backed off to five minutes.
const DRAINING: Duration = Duration::from_secs(900);
/// The time after which a timeout that began during the faults has ended.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Runs all checks, and returns the number of dead letters.
pub(super) fn run(world: &mut World, shared: &Shared) -> Result<usize, Failure> {
    recover(world, shared)?;
    shared.lock().phase = Phase::Healthy;
    world.run_for(Duration::from_secs(2))?;
    shared.lock().phase = Phase::Draining;
    let shops = world.hosts().map(|host| shared.shop(host)).collect::<Result<Vec<_>, _>>()?;
    drain(world, &shops)?;
    shared.lock().history.check_redeliveries().map_err(Failure::Safety)?;
    let dead_letters = revive(world, &shops[0])?;
    drain(world, &shops)?;
    for shop in &shops {
        check_replica(shop, &shops[0]).map_err(|what| at(shop, what))?;
    }
    check_waiters(world, &shops)?;
    Ok(dead_letters)
}

/// Waits until all hosts have been online for a while. A retired host is started again.
fn recover(world: &mut World, shared: &Shared) -> Result<(), Failure> {
    shared.lock().retiring = None;
    let limit = world.now() + 2 * TIMEOUT;
    let mut since = world.now();
    while world.now() < since + AFTERMATH {
        if let Err(what) = shared.online(world) {
            if world.now() > limit {
                return Err(Failure::Liveness(what));
            }
            since = world.now();
            world.inject(Fault::Calm);
        }
        world.run_for(Duration::from_millis(250))?;
    }
    Ok(())
}

/// Waits until only dead letters are left, the lock is free, and all replicas have caught up.
fn drain(world: &mut World, shops: &[Arc<Shop>]) -> Result<(), Failure> {
    let limit = world.now() + DRAINING;
    let mut since = world.now();
    while world.now() < since + Duration::from_secs(1) {
        if let Err(what) = shops.iter().try_for_each(|shop| is_idle(shop, shops)) {
            if world.now() > limit {
                return Err(Failure::Liveness(what));
            }
            since = world.now();
        }
        world.run_for(Duration::from_millis(100))?;
    }
    Ok(())
}

fn is_idle(shop: &Shop, shops: &[Arc<Shop>]) -> Result<(), String> {
    let host = shop.host.id();
    for stats in [shop.jobs.stats(), shop.mails.stats()] {
        // Each host has one worker per queue. Those of dead processes must be gone.
        if stats.ready + stats.delayed + stats.blocked + stats.running > 0
            || stats.workers != shops.len() as u64
        {
            return Err(format!("a queue of {host} has {stats:?}"));
        }
    }
    let position = shop.shared.lock().history.position(host);
    if shop.cursor.get(&()) != shop.events.last_offset() || position != shop.recent.last_offset() {
        return Err(format!("a reader of {host} has not reached the end of its log"));
    }
    if shop.lock.is_locked() {
        return Err(format!("the lock is held by {:?}", shop.lock.holder()));
    }
    let is_current = shop.shipped.len() == shops[0].shipped.len();
    is_current.then_some(()).ok_or_else(|| format!("{host} is behind"))
}

/// Checks that the dead letters are the invalid orders, and revives them.
fn revive(world: &mut World, shop: &Arc<Shop>) -> Result<usize, Failure> {
    let letters = shop.jobs.dead_letters();
    let (ids, mut dead): (Vec<_>, Vec<_>) = letters
        .into_iter()
        .map(|letter| (letter.id, letter.job.map_or(0, |order| order.id)))
        .unzip();
    let mut invalid: Vec<_> = shop.placed.iter().filter(|it| it.invalid).map(|it| it.id).collect();
    dead.sort_unstable();
    invalid.sort_unstable();
    if dead != invalid || shop.jobs.stats().dead != dead.len() as u64 {
        return Err(at(shop, format_args!("the dead letters are {dead:?}, and not {invalid:?}")));
    }
    shop.shared.lock().phase = Phase::Reviving;
    let revivals = try_join_all(ids.into_iter().map(|id| shop.jobs.revive(id)));
    world.block_on(world.now() + TIMEOUT, revivals)?.map_err(|error| at(shop, error))?;
    Ok(dead.len())
}

fn check_replica(shop: &Shop, first: &Shop) -> Result<(), String> {
    let placed: Vec<Order> = shop.placed.iter().collect();
    let shipped: Vec<Effect> = shop.shipped.iter().collect();
    let effects: Vec<_> = shipped.iter().copied().chain(shop.mailed.iter()).collect();
    shop.shared.lock().history.check_effects(&effects)?;
    check_order_keys(&placed, &shipped)?;

    let events = entries(&shop.events);
    let ids: Vec<_> = placed.iter().map(|order| order.id).collect();
    if events != entries(&first.events) || !events.iter().map(|entry| &entry.1).eq(&ids) {
        return Err(format!("the log has {events:?}, but the orders are {ids:?}"));
    }
    // Both logs get one entry from the same commands, so their offsets are equal.
    if !events.ends_with(&entries(&shop.recent)) {
        return Err(format!("the short log has {:?}", entries(&shop.recent)));
    }
    shop.shared.lock().history.check_reads(&events)?;
    let sum = ids.iter().sum::<u64>().cast_signed();
    if shop.revenue.get() != sum {
        return Err(format!("the revenue is {}, and not {sum}", shop.revenue.get()));
    }
    let fenced: Vec<_> = shop.fenced.iter().collect();
    fenced.is_sorted().then_some(()).ok_or_else(|| format!("a stale holder wrote: {fenced:?}"))
}

/// Checks that each customer's orders shipped in the order in which they were placed.
fn check_order_keys(placed: &[Order], shipped: &[Effect]) -> Result<(), String> {
    let mut last = BTreeMap::new();
    // A dead letter releases its key.
    for order in placed.iter().filter(|order| order.customer.is_some() && !order.invalid) {
        let at = shipped.iter().position(|effect| effect.order == order.id);
        if last.insert(order.customer, at).flatten() >= at {
            return Err(format!("{order:?} overtook an earlier order of its customer"));
        }
    }
    Ok(())
}

/// Queues all hosts behind a holder, and checks that they get the lock in that order.
fn check_waiters(world: &mut World, shops: &[Arc<Shop>]) -> Result<(), Failure> {
    let lock = shops[0].lock.clone();
    let guard = world.block_on(world.now() + TIMEOUT, async move { lock.lock().await })?;
    let guard = guard.map_err(|error| at(&shops[0], error))?;
    let served = Arc::new(Mutex::new(Vec::new()));
    let so_far = || served.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let mut order: Vec<_> = (0..shops.len()).collect();
    shops[0].rng("waiters").shuffle(&mut order);
    for (ahead, &number) in order.iter().enumerate() {
        let lock = shops[number].lock.clone();
        let served = Arc::clone(&served);
        shops[number].host.spawn(async move {
            if let Ok(_guard) = lock.lock().await {
                served.lock().unwrap_or_else(PoisonError::into_inner).push(number);
            }
        });
        world.run_until_holds(world.now() + TIMEOUT, |_| match shops[0].lock.waiters() {
            waiters if waiters == ahead + 1 => Ok(()),
            waiters => Err(format!("the lock has {waiters} waiters, and not {}", ahead + 1)),
        })?;
    }
    drop(guard);
    world.run_until_holds(world.now() + TIMEOUT, |_| match so_far() {
        served if served.len() == order.len() => Ok(()),
        served => Err(format!("only {served:?} got the lock")),
    })?;
    if so_far() != order {
        return Err(Failure::Safety(format!("{order:?} got the lock as {:?}", so_far())));
    }
    Ok(())
}

/// Returns the entries that a log has now.
fn entries(log: &Log<u64>) -> Vec<(u64, u64)> {
    let entries = log.read_after(None).take(log.len()).collect::<Vec<_>>();
    entries.now_or_never().into_iter().flatten().flatten().collect()
}

fn at(shop: &Shop, what: impl Display) -> Failure {
    Failure::Safety(format!("{}: {what}", shop.host.id()))
}
