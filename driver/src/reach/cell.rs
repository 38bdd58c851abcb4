//! The state of reach that the loop shares with handles and tasks.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use mosaik_proto::reach::Reachability;

use crate::{
    shared::Shared,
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
    pub(super) shared: Arc<Shared>,
}

impl ReachCell {
    pub(crate) fn new(shared: &Arc<Shared>, status: Reachability) -> Self {
        Self {
            status: Watched::new(status),
            moves: Watched::new(0),
            mapped: Mutex::default(),
            shared: Arc::clone(shared),
        }
    }

    /// Tells the node of the address that a gateway passes on to it, or of its end.
    pub(crate) fn mapped(&self, addr: Option<SocketAddr>) {
        *lock(&self.mapped) = Some(addr);
        self.shared.look_again();
    }

    pub(super) fn take_mapped(&self) -> Option<Option<SocketAddr>> {
        lock(&self.mapped).take()
    }
}
