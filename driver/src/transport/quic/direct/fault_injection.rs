//! A hook through which tests can refuse and disconnect links.

use std::fmt;

use mosaik_proto::{PeerId, ids::LinkId};

/// A test hook that tracks a transport's links and can disconnect them.
pub trait LinkHook: fmt::Debug + Send {
    /// Registers a new link. Returns false if links to this peer are blocked.
    fn on_link_up(&mut self, link: LinkId, peer: PeerId) -> bool;

    /// Unregisters a link that has closed.
    fn on_link_down(&mut self, link: LinkId);

    /// Returns the next link that the test has disconnected.
    fn next_disconnect(&mut self) -> Option<LinkId>;
}

/// The transport's test hook, if one is installed.
#[derive(Debug, Default)]
pub(super) struct FaultInjector(pub(super) Option<Box<dyn LinkHook>>);

impl FaultInjector {
    pub(super) fn on_link_up(&mut self, link: LinkId, peer: PeerId) -> bool {
        self.0.as_mut().is_none_or(|hook| hook.on_link_up(link, peer))
    }

    pub(super) fn on_link_down(&mut self, link: LinkId) {
        self.0.iter_mut().for_each(|hook| hook.on_link_down(link));
    }

    pub(super) fn next_disconnect(&mut self) -> Option<LinkId> {
        self.0.as_mut()?.next_disconnect()
    }
}
