//! The links of a node that runs real QUIC, as faults see them.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Waker,
};

use mosaik_driver::internal::LinkHook;
use mosaik_proto::{PeerId, ids::LinkId, internal::sorted::SortedMap};

/// The QUIC links of one node, which its event loop shares with the world.
#[derive(Clone, Debug)]
pub(super) struct NodeLinks {
    node: PeerId,
    waker: Waker,
    table: Arc<Mutex<LinkTable>>,
}

impl NodeLinks {
    pub(super) fn new(node: PeerId, waker: Waker) -> Self {
        Self { node, waker, table: Arc::default() }
    }

    /// Breaks this node's ends of its links to another node, and returns the task to wake.
    pub(super) fn reset(&self, other: &Self) -> Waker {
        let LinkTable { open, broken } = &mut *self.table();
        broken.extend(open.extract_if(|_, peer| *peer == other.node).map(|(link, _)| link));
        self.waker.clone()
    }

    fn table(&self) -> MutexGuard<'_, LinkTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
struct LinkTable {
    open: SortedMap<LinkId, PeerId>,
    /// The links that a fault has broken, and that the event loop has not closed yet.
    broken: Vec<LinkId>,
}

impl LinkHook for NodeLinks {
    fn on_link_up(&mut self, link: LinkId, peer: PeerId) -> bool {
        self.table().open.insert(link, peer);
        true
    }

    fn on_link_down(&mut self, link: LinkId) {
        let mut table = self.table();
        table.open.remove(&link);
        table.broken.retain(|broken| *broken != link);
    }

    fn next_disconnect(&mut self) -> Option<LinkId> {
        self.table().broken.pop()
    }
}
