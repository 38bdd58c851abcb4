//! The reachability state that the event loop shares with handles and background tasks.

use std::{
    future::poll_fn,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, Mutex},
};

use event_listener::EventListener;
use futures_util::future::select;
use mosaik_proto::{reach::Reachability, time::Instant};

use crate::{
    runtime::DynTimer,
    shared::{Shared, reread::SourceTasks},
    sync::watch::{Watched, lock},
};

/// A node's reachability status, and the results that background tasks report to the event loop.
#[derive(Debug)]
pub(crate) struct ReachState {
    pub(crate) status: Watched<Reachability>,
    /// Counts the events after which the node's address may have changed.
    pub(crate) moves: Watched<u64>,
    /// A port mapping change that the event loop has not processed yet.
    mapped: Mutex<Option<Option<SocketAddr>>>,
    /// True while a port mapping exists. Shutdown waits for its deletion.
    pub(crate) leased: Watched<bool>,
    /// The peers that were dialled without an address and are waiting for a DHT lookup.
    #[cfg(feature = "dht")]
    pub(crate) unlocated: Watched<Vec<mosaik_proto::PeerId>>,
    pub(crate) sources: SourceTasks,
    /// The first peers that were dialled without an address, which include such seeds.
    #[cfg(feature = "dht")]
    pub(crate) known_by_id: Mutex<Vec<mosaik_proto::PeerId>>,
    pub(crate) shared: Arc<Shared>,
}

impl ReachState {
    pub(crate) fn new(shared: &Arc<Shared>, status: Reachability) -> Self {
        Self {
            status: Watched::new(status),
            moves: Watched::new(0),
            mapped: Mutex::default(),
            leased: Watched::default(),
            #[cfg(feature = "dht")]
            unlocated: Watched::default(),
            sources: SourceTasks::default(),
            #[cfg(feature = "dht")]
            known_by_id: Mutex::default(),
            shared: Arc::clone(shared),
        }
    }

    /// Reports a new port mapping to the node, or `None` if the mapping is gone.
    pub(crate) fn mapped(&self, addr: Option<SocketAddr>) {
        *lock(&self.mapped) = Some(addr);
        self.leased.change(|leased| *leased = addr.is_some());
        self.shared.reschedule();
    }

    /// Wakes the tasks for seed names, the DHT and port mapping, which all wait on `status`, although
    /// that has not changed.
    pub(crate) fn wake_tasks(&self) {
        self.status.change(|_| ());
    }

    /// Returns true until the node starts to shut down.
    pub(crate) fn is_running(&self) -> bool {
        !self.shared.has_departed()
    }

    /// Resolves when the status changes, the deadline passes, or the node starts to shut down.
    pub(crate) async fn wait(
        &self,
        changed: EventListener,
        timer: &mut DynTimer,
        deadline: Option<Instant>,
    ) {
        timer.arm(deadline);
        let ended = pin!(self.shared.until_stopping());
        select(changed, select(ended, poll_fn(|cx| timer.poll_fired(cx)))).await;
    }

    pub(super) fn take_mapped(&self) -> Option<Option<SocketAddr>> {
        lock(&self.mapped).take()
    }
}
