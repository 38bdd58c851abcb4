//! What the workloads need to know of the processes that run them.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use crate::{CheckError, HostId, Node, cluster::lock};

/// The state that a workload has in each running process, for its final check.
#[derive(Debug)]
pub(super) struct Processes<T>(Mutex<BTreeMap<HostId, Weak<T>>>);

impl<T> Processes<T> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Lists `state` until the result is dropped.
    pub(super) fn add(&self, node: &Node, state: T) -> Arc<T> {
        let state = Arc::new(state);
        lock(&self.0).insert(node.host().id(), Arc::downgrade(&state));
        state
    }

    pub(super) fn of(&self, node: &Node) -> Result<Arc<T>, CheckError> {
        let state = lock(&self.0).get(&node.host().id()).and_then(Weak::upgrade);
        state.ok_or_else(|| "the workload has ended".into())
    }

    pub(super) fn all(&self) -> Vec<(HostId, Arc<T>)> {
        let states = lock(&self.0);
        states.iter().filter_map(|(host, state)| Some((*host, state.upgrade()?))).collect()
    }
}

/// Resolves once the node has run for `time`. A freeze or a stall counts as at most a second, because
/// the manual's times are those of a node that runs.
pub(super) async fn running_time(node: &Node, time: Duration) {
    for _ in 0..time.as_secs() {
        if !node.network().local().sleep(Duration::from_secs(1)).await {
            pending::<()>().await;
        }
    }
}
