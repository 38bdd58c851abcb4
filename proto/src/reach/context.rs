//! The surroundings of one step, and the timers of reach.

use serde::Serialize;

use super::vocabulary::{Action, Env, Report};
use crate::{
    core::Outbox,
    ids::{ChannelId, LinkId, PeerId},
    time::Instant,
    wire,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Draw conclusions from what changed.
    Review,
    /// Ask a peer to dial us.
    Check,
    /// Try the next way to this peer.
    Attempt(PeerId),
    /// Look for a better link than the present one.
    Improve(PeerId),
    /// Stop wanting a link that was needed for a call.
    Lease(PeerId),
    /// Dial for the round of this call.
    Punch(ChannelId),
    /// The present stage of this call had its time.
    Call(ChannelId),
}

/// The facts of one step, and the place for its actions.
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) now: Instant,
    pub(super) out: &'a mut Outbox<Action>,
}

impl Cx<'_> {
    pub(super) fn report(&mut self, report: Report) {
        self.out.push(Action::Report(report));
    }

    /// Sends a frame on the control channel of a link.
    pub(super) fn send(&mut self, link: LinkId, kind: u8, message: &impl Serialize) {
        self.out.push(Action::Send { link, kind, payload: wire::encode(message) });
    }
}
