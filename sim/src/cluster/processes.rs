//! The state that a workload has in each running process.

use std::sync::{Arc, Mutex, Weak};

use mosaik_proto::internal::sorted::SortedMap;

use super::{node::Node, shared::lock, workload::CheckError};
use crate::net::HostId;

/// Lets checks reach the handles of running processes, without keeping them alive.
#[derive(Debug)]
pub(crate) struct Processes<T>(Mutex<SortedMap<HostId, Weak<T>>>);

impl<T> Processes<T> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(SortedMap::new()))
    }

    /// Lists `state` until the result is dropped.
    pub(crate) fn add(&self, node: &Node, state: T) -> Arc<T> {
        let state = Arc::new(state);
        lock(&self.0).insert(node.host().id(), Arc::downgrade(&state));
        state
    }

    pub(crate) fn get(&self, host: HostId) -> Option<Arc<T>> {
        lock(&self.0).get(&host).and_then(Weak::upgrade)
    }

    pub(crate) fn of(&self, node: &Node) -> Result<Arc<T>, CheckError> {
        self.get(node.host().id()).ok_or_else(|| "the workload has ended".into())
    }

    /// Succeeds if each of these hosts has a process for which `holds` does.
    pub(crate) fn check_all(
        &self,
        mut hosts: impl Iterator<Item = HostId>,
        holds: impl Fn(&T) -> Result<(), String>,
    ) -> Result<(), String> {
        hosts.try_for_each(|host| {
            let state = self.get(host).ok_or_else(|| format!("{host} has no handles"))?;
            holds(&state).map_err(|what| format!("{host} {what}"))
        })
    }

    pub(crate) fn all(&self) -> Vec<(HostId, Arc<T>)> {
        let states = lock(&self.0);
        states.iter().filter_map(|(host, state)| Some((*host, state.upgrade()?))).collect()
    }
}

impl<T> Default for Processes<T> {
    fn default() -> Self {
        Self::new()
    }
}
