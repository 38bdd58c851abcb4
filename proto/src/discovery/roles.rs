//! Tells the links core which connections failure detection depends on (DISC-43).

use super::{DiscoveryCore, Step, Timer, send_queue::Gossip};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    paths::LinkRole,
};

impl DiscoveryCore {
    /// Has the connection to a peer pinged until it has answered or timed out.
    pub(super) fn probe(&mut self, peer: &PeerId, step: &Step<'_>) {
        if let Some(link) = self.links.get(peer).copied().filter(|_| !self.is_small()) {
            self.timers.set(Timer::Probe(link), Some(step.now.mono + limits::LINK_TIMEOUT));
            self.review_role(link);
        }
    }

    pub(super) fn review_role(&mut self, link: LinkId) {
        let small = self.is_small();
        let Some(queue) = self.queues.get_mut(&link) else { return };
        let role = if small {
            LinkRole::Default
        } else if self.timers.at(&Timer::Probe(link)).is_some() {
            LinkRole::Watched
        } else if queue.gossip == Gossip::Redirected {
            LinkRole::Redirected
        } else if self.overlay.is_adjacent(&queue.peer) {
            LinkRole::Watched
        } else {
            LinkRole::Quiet
        };
        if core::mem::replace(&mut queue.role, role) != role {
            self.roles.insert(link, role);
        }
    }
}
