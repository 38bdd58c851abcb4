//! The users of the lock, and its oracles.

use std::{
    fmt::Arguments,
    pin::pin,
    sync::{Arc, Weak},
};

use futures_util::future::{Either, select};
use mosaik_collections::LockGuard;
use mosaik_proto::rng::Rng;

use super::shop::{Phase, Shop};
use crate::cluster::Rule;

/// Asks for the lock again and again, and sometimes gives up.
pub(super) async fn contend(shop: Arc<Shop>) {
    let mut rng = shop.node.rng();
    while shop.phase() < Phase::Draining {
        let healthy = shop.phase() > Phase::Faults;
        let request = shop.node.begin_read();
        let guard = if rng.chance(200_000) {
            shop.lock.try_lock().await.ok().flatten()
        } else {
            let patience_ms = if rng.chance(300_000) { 20 } else { 8_000 };
            match select(pin!(shop.lock.lock()), pin!(shop.pause(patience_ms))).await {
                Either::Left((guard, _)) => guard.ok(),
                Either::Right(_) => None,
            }
        };
        if let Some(guard) = guard {
            request.check_token(guard.token());
            shop.record(Rule::Fencing, |history| history.locked(guard.token()));
            hold(&shop, Arc::new(guard), healthy, &mut rng).await;
        }
        shop.pause(4_000).await;
    }
}

/// Writes under the lock, and releases it.
async fn hold(shop: &Shop, guard: Arc<LockGuard>, healthy: bool, rng: &mut Rng) {
    let token = guard.token();
    check_exclusion(shop, &guard);
    let ms_max = if rng.chance(100_000) { 5_000 } else { 300 };
    let fired =
        matches!(select(pin!(guard.lost()), pin!(shop.pause(ms_max))).await, Either::Left(_));
    if fired && !guard.is_lost() {
        fail(shop, format_args!("`lost` fired, but token {token} is not lost"));
    }
    // A holder that ignores the loss is still fenced.
    let write = shop.store.transact().when_held(&guard).then(&shop.fenced, token).await;
    if write.is_ok_and(|it| !it.matched()) && !guard.is_lost() {
        fail(shop, format_args!("token {token} was fenced before its holder was told"));
    }
    if healthy && guard.is_lost() {
        fail(shop, format_args!("token {token} was lost without a fault"));
    }
    if let Some(guard) = Arc::into_inner(guard).filter(|_| rng.chance(500_000)) {
        // If this fails, the lock is released in the background.
        let _ = guard.unlock().await;
    }
}

/// Checks that no other guard, on any host, believes that it holds the lock.
fn check_exclusion(shop: &Shop, guard: &Arc<LockGuard>) {
    let others: Vec<_> = shop.pipeline.lock().guards.iter().filter_map(Weak::upgrade).collect();
    if let Some(other) = others.iter().find(|other| !other.is_lost() && !guard.is_lost()) {
        let tokens = [other.token(), guard.token()];
        fail(shop, format_args!("two guards hold the lock at once: {tokens:?}"));
    }
    shop.pipeline.lock().guards = others.iter().chain([guard]).map(Arc::downgrade).collect();
}

fn fail(shop: &Shop, what: Arguments<'_>) {
    shop.node.fail(Rule::Fencing, what);
}
