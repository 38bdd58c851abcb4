//! The readers of the logs.

use std::sync::Arc;

use mosaik_collections::{Condition, LogError, Step};

use super::{
    history::Read,
    shop::{Phase, Shop},
};
use crate::cluster::Rule;

/// Adds up the events with a cursor that it moves in the same transaction. All hosts compete.
pub(super) async fn sum_events(shop: Arc<Shop>) {
    loop {
        shop.pause(3_000).await;
        let mut seen = shop.cursor.get(&());
        let mut entries = shop.events.read_after(seen);
        loop {
            let (offset, order) = match entries.next().await {
                Some(Ok(entry)) => entry,
                None | Some(Err(LogError::Unavailable(_))) => break,
                Some(Err(error)) => return shop.node.fail(Rule::NoSilentGap, error),
            };
            let unmoved = seen.map_or(Condition::Absent(()), |at| Condition::Is((), at));
            let step = shop.store.transact().when(&shop.cursor, unmoved);
            let step = step.then(&shop.cursor, Step::Insert((), offset));
            if !step.then(&shop.revenue, order.cast_signed()).await.is_ok_and(|it| it.matched()) {
                break;
            }
            seen = Some(offset);
        }
    }
}

/// Reads the short log, at times too slowly. Its position is kept outside the store.
pub(super) async fn follow_recent(shop: Arc<Shop>) {
    let mut rng = shop.node.rng();
    let host = shop.node.host().id();
    loop {
        let position = shop.pipeline.lock().history.position(host);
        let mut entries = shop.recent.read_after(position);
        loop {
            let read = match entries.next().await {
                Some(Ok((offset, order))) => Read::Entry { offset, order },
                Some(Err(LogError::Trimmed { through })) => Read::Trimmed { through },
                None | Some(Err(LogError::Unavailable(_))) => break,
                // No history is discarded in this scenario, so a reset is false too.
                Some(Err(error)) => return shop.node.fail(Rule::NoSilentGap, error),
            };
            shop.pipeline.lock().history.read(host, read);
            if shop.phase() == Phase::Faults && rng.chance(50_000) {
                shop.pause(3_000).await;
            }
        }
        shop.pause(1_000).await;
    }
}
