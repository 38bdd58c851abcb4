//! Writes that are in flight while their collection is deleted (COL-14).
//!
//! The ledger has to allow that such a write belongs to the next collection of that name. Only the
//! process that has sent both knows that it does not.

use std::{pin::pin, time::Duration};

use futures_util::future::{Either, join_all, select};
use mosaik_collections::Store;

use crate::{Node, Rule};

/// Enough writes to last through a deletion on a LAN.
const WRITES: u64 = 40;
const PAUSE: Duration = Duration::from_millis(1);

/// Deletes a map of this host's own while it writes to it, and checks that nothing is left. It needs a
/// healthy cluster, and checks nothing if the store has no room. So a sweep requires that some complete.
pub(super) async fn check(node: &Node, store: &Store) {
    let name = format!("race-{}", node.network().local().id());
    let map = store.map::<u64, u64>(name.as_str());
    if map.insert(0, 0).await.is_err() {
        return;
    }
    let mut deletion = map.delete();
    let mut writes = Vec::new();
    let result = loop {
        if writes.len() as u64 == WRITES {
            break deletion.await;
        }
        writes.push(map.insert(0, writes.len() as u64));
        if let Either::Left((result, _)) =
            select(&mut deletion, pin!(node.host().sleep(PAUSE))).await
        {
            break result;
        }
    };
    join_all(writes).await;
    let reopened = store.map::<u64, u64>(name.as_str());
    if result.is_err() || reopened.sync().await.is_err() {
        return;
    }
    node.note_deletion_race();
    if !reopened.is_empty() {
        node.fail(Rule::Durability, "a write that was in flight has revived a deleted map");
    }
}
