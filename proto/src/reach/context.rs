//! The timers of the NAT traversal core, and the context passed to its event handlers.

use serde::Serialize;

use super::events::{Env, Output, Report};
use crate::{
    core::Outbox,
    ids::{ChannelId, LinkId, PeerId},
    time::Instant,
    wire,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// Recompute the node's addresses, relays and status.
    Review,
    /// Request a reachability check from a peer.
    Check,
    /// Advance the connection attempt to this peer.
    Attempt(PeerId),
    /// Try to replace the link to this peer with a better one.
    Improve(PeerId),
    /// Dial this peer without its relay or proxy, or stop waiting for TCP to replace its lossy link.
    Direct(PeerId),
    /// Release a link that was kept for an introduction.
    Lease(PeerId),
    /// Start hole punching for the peer that was introduced on this signalling channel.
    Punch(ChannelId),
    /// The current stage of this introduction has timed out.
    Call(ChannelId),
}

/// The environment, current time and outbox for handling one event.
pub(super) struct Cx<'a> {
    pub(super) env: Env<'a>,
    pub(super) now: Instant,
    pub(super) out: &'a mut Outbox<Output>,
}

impl Cx<'_> {
    pub(super) fn report(&mut self, report: Report) {
        self.out.push(Output::Report(report));
    }

    /// Sends a frame on the control channel of a link.
    pub(super) fn send(&mut self, link: LinkId, kind: u8, message: &impl Serialize) {
        self.out.push(Output::Send(link, wire::Frame { kind, payload: wire::encode(message) }));
    }
}
