//! The state of reach that the loop shares with handles and tasks.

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
    runtime::Timer,
    shared::{Life, Shared},
    sync::cell::{Watched, lock},
};

/// The node's view of itself, and what tasks have found out for it.
#[derive(Debug)]
pub(crate) struct ReachCell {
    pub(crate) status: Watched<Reachability>,
    /// The number of times that the node may have moved.
    pub(crate) moves: Watched<u64>,
    /// A change of the port mapping that the loop has not taken.
    mapped: Mutex<Option<Option<SocketAddr>>>,
    /// True while a gateway has a mapping that the end of the node has to wait for.
    pub(crate) leased: Watched<bool>,
    /// Peers that were dialled without an address, until the DHT is asked for them.
    #[cfg(feature = "dht")]
    pub(crate) unlocated: Watched<Vec<mosaik_proto::PeerId>>,
    pub(crate) shared: Arc<Shared>,
}

impl ReachCell {
    pub(crate) fn new(shared: &Arc<Shared>, status: Reachability) -> Self {
        Self {
            status: Watched::new(status),
            moves: Watched::new(0),
            mapped: Mutex::default(),
            leased: Watched::default(),
            #[cfg(feature = "dht")]
            unlocated: Watched::default(),
            shared: Arc::clone(shared),
        }
    }

    /// Tells the node of the address that a gateway passes on to it, or of its end.
    pub(crate) fn mapped(&self, addr: Option<SocketAddr>) {
        *lock(&self.mapped) = Some(addr);
        self.leased.change(|leased| *leased = addr.is_some());
        self.shared.look_again();
    }

    /// True until the node begins to end.
    pub(crate) fn is_running(&self) -> bool {
        self.shared.life.read(|life| *life == Life::Running)
    }

    /// Resolves at a change of the status, at a deadline, or when the node begins to end.
    pub(crate) async fn wait(
        &self,
        changed: EventListener,
        timer: &mut impl Timer,
        deadline: Option<Instant>,
    ) {
        timer.arm(deadline);
        let ended = pin!(self.shared.life.until(|life| (*life != Life::Running).then_some(())));
        select(changed, select(ended, poll_fn(|cx| timer.poll_fired(cx)))).await;
    }

    pub(super) fn take_mapped(&self) -> Option<Option<SocketAddr>> {
        lock(&self.mapped).take()
    }
}
