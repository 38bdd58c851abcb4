//! The checks of one replica, once the pipeline has drained.

use futures_util::{FutureExt, StreamExt};
use mosaik_collections::Log;
use mosaik_proto::internal::sorted::SortedMap;

use super::{
    history::{Effect, Order},
    shop::Shop,
};

/// Compares a replica with the ledger, the history and the replica of the `first` host.
pub(super) fn check(shop: &Shop, first: &Shop) -> Result<(), String> {
    let placed: Vec<Order> = shop.placed.iter().collect();
    let shipped: Vec<Effect> = shop.shipped.iter().collect();
    let effects: Vec<_> = shipped.iter().copied().chain(shop.mailed.iter()).collect();
    shop.node.begin_read().check_content(effects.iter().map(|effect| effect.order));
    shop.pipeline.lock().history.check_effects(&effects)?;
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
    shop.pipeline.lock().history.check_reads(&events)?;
    let sum = ids.iter().sum::<u64>().cast_signed();
    if shop.revenue.get() != sum {
        return Err(format!("the revenue is {}, and not {sum}", shop.revenue.get()));
    }
    let fenced: Vec<_> = shop.fenced.iter().collect();
    fenced.is_sorted().then_some(()).ok_or_else(|| format!("a stale holder wrote: {fenced:?}"))
}

/// Checks that each customer's orders shipped in the order in which they were placed.
fn check_order_keys(placed: &[Order], shipped: &[Effect]) -> Result<(), String> {
    let mut last = SortedMap::new();
    // A dead letter releases its key.
    for order in placed.iter().filter(|order| order.customer.is_some() && !order.invalid) {
        let at = shipped.iter().position(|effect| effect.order == order.id);
        if last.insert(order.customer, at).flatten() >= at {
            return Err(format!("{order:?} overtook an earlier order of its customer"));
        }
    }
    Ok(())
}

/// Returns the entries that a log has now.
fn entries(log: &Log<u64>) -> Vec<(u64, u64)> {
    let entries = log.read_after(None).take(log.len()).collect::<Vec<_>>();
    entries.now_or_never().into_iter().flatten().flatten().collect()
}
