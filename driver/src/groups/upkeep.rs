//! What a machine wants done though nobody called: its upkeep.

use std::fmt;

use mosaik_proto::{PeerId, time::Instant};

use super::site::Site;

/// What a member may look at for its [upkeep](super::StateMachine::upkeep). It differs from member to member.
#[derive(Clone, Copy)]
pub struct Here<'a>(pub(super) &'a Site);

impl Here<'_> {
    /// This node's time, which only goes forward and knows nothing of the wall clock.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.0.now()
    }

    /// True if this member leads. What one member is to do, the leader does.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.0.shown.view.read(|view| view.leads())
    }

    /// This node.
    #[must_use]
    pub fn peer(&self) -> Option<PeerId> {
        self.0.shown.view.read(|view| view.status.seat.map(|seat| seat.peer))
    }

    /// True if this peer is in the group and in reach, or is this node.
    #[must_use]
    pub fn has_member(&self, peer: &PeerId) -> bool {
        self.0.shown.view.read(|view| {
            let status = &view.status;
            status.bonds.contains(peer) || status.seat.is_some_and(|seat| seat.peer == *peer)
        })
    }
}

/// What a machine wants done. [`Default`] is nothing.
#[derive(Clone, Debug)]
pub struct Upkeep<C> {
    /// Commands to send. They are in force when they are applied, and may never be: a machine that still wants
    /// them asks for them again.
    pub commands: Vec<C>,
    /// The moment at which to ask again, if nothing is applied before.
    pub again: Option<Instant>,
}

impl<C> Default for Upkeep<C> {
    fn default() -> Self {
        Self { commands: Vec::new(), again: None }
    }
}

impl fmt::Debug for Here<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Here").field("group", &self.0.out.group).finish_non_exhaustive()
    }
}
