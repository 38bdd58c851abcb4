//! What a machine wants done though nobody called: its upkeep.

use std::{
    fmt,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use mosaik_proto::{PeerId, groups::Fact, time::Instant};

use super::{site::Site, view::View};

/// What a member may look at for its [upkeep](super::StateMachine::upkeep). It differs from member to member.
#[derive(Clone, Copy)]
pub struct Here<'a>(pub(super) &'a Site, pub(super) &'a AtomicBool);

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

    /// True if this member has caught up and can reach a quorum.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.0.shown.view.read(View::is_online)
    }

    /// Probes a writer, and returns for how long earlier probes have found it silent. Call it every
    /// [`limits::MEMBER_PROBE`](mosaik_proto::limits::MEMBER_PROBE); a longer pause resets the count.
    #[must_use]
    pub fn probe(&self, peer: &PeerId) -> Duration {
        let Site { out, shown, .. } = self.0;
        let send = || out.fact(Fact::Probe { group: out.group, peer: *peer });
        shown.presence.probe(peer, self.now(), send)
    }

    /// Declares that released versions cannot read this machine's log or snapshots any more.
    #[doc(hidden)]
    pub fn require_upgraded(&self) {
        if !self.1.swap(true, Ordering::Relaxed) {
            self.0.out.fact(Fact::RequireUpgraded { group: self.0.out.group, required: true });
        }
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
    /// them asks for them again. Failures are logged, and the machine is asked again after each.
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
