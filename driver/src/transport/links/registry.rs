//! Assigns ids to new connections and hands them from the transport to the event loop.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering},
};

use mosaik_proto::{
    ids::{ChannelId, LinkId, Side},
    internal::sorted::SortedMap,
    node::Event,
};

use super::link_state::SharedLink;
use crate::{
    sync::{event_source::Inbox, watch::lock},
    transport::Link,
};

/// The id counters and new connections that all connection tasks share with the event loop.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) inbox: Arc<Inbox>,
    /// New connections that the event loop has not taken yet. `None` once it has ended.
    fresh: Mutex<Option<SortedMap<LinkId, Arc<SharedLink>>>>,
    links: AtomicU64,
    channels: AtomicU64,
}

impl Registry {
    pub(crate) fn new(inbox: Arc<Inbox>) -> Self {
        let (links, channels) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { inbox, fresh: Mutex::new(Some(SortedMap::new())), links, channels }
    }

    /// Registers a new connection and notifies the event loop.
    pub(crate) fn add(&self, link: &impl Link, side: Side) -> Arc<SharedLink> {
        let id = LinkId(self.links.fetch_add(1, Ordering::Relaxed));
        let (peer, rtt, binding) = (link.peer(), link.rtt(), link.binding());
        let up = Event::LinkUp { link: id, peer, side, rtt, binding };
        let slot = Arc::new(SharedLink::new(id, up, link));
        match &mut *lock(&self.fresh) {
            Some(fresh) => drop(fresh.insert(id, Arc::clone(&slot))),
            None => slot.abandon(),
        }
        slot.notify_loop(&self.inbox);
        slot
    }

    /// Allocates an id for a channel that the peer opened.
    pub(crate) fn channel(&self) -> ChannelId {
        ChannelId::driver(self.channels.fetch_add(1, Ordering::Relaxed))
    }

    /// Takes a newly established connection, which the event loop tracks from then on.
    pub(crate) fn take_new(&self, id: LinkId) -> Option<Arc<SharedLink>> {
        lock(&self.fresh).as_mut()?.remove(&id)
    }

    /// Abandons the connections that the event loop has not taken, and all later ones.
    pub(crate) fn end(&self) {
        let fresh = lock(&self.fresh).take();
        fresh.iter().flat_map(SortedMap::values).for_each(|slot| slot.abandon());
    }
}
