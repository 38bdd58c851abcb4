//! What the workloads need to know of the processes that run them.

use std::{future::pending, time::Duration};

use crate::Node;
pub(super) use crate::cluster::Processes;

/// Resolves once the node has run for `time`. A freeze or a stall counts as at most a second, because
/// the manual's times are those of a node that runs.
pub(super) async fn running_time(node: &Node, time: Duration) {
    for _ in 0..time.as_secs() {
        if !node.network().local().sleep(Duration::from_secs(1)).await {
            pending::<()>().await;
        }
        while node.host().is_stalled() {
            node.host().sleep(Duration::from_millis(10)).await;
        }
    }
}
