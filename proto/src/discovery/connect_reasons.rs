//! Tracks the peers that discovery needs connections to, and why.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Output;
use crate::{core::Outbox, ids::PeerId, support::sorted::SortedMap};

/// A reason why discovery needs a connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub(super) enum ConnectReason {
    /// The peer was passed to `dial`. This reason is never removed.
    Named = 1,
    /// A `sync_with` call is waiting for the peer.
    Sync = 2,
    /// The peer is a neighbour in the gossip overlay.
    Overlay = 4,
    /// The peer is suspected, and is dialled to check whether it is alive.
    Check = 8,
    /// The peer is marked down and is being redialled.
    Revive = 16,
    /// The peer was reported as `Found`.
    Hint = 32,
    /// The peer shares a zone with this node.
    Zone = 64,
    /// The peer is a configured seed that has not been released.
    Seed = 128,
    /// The peer has redirected this node's join, which has not completed.
    Join = 256,
    /// The dial loop is trying the peer.
    Candidate = 512,
    /// The peer is a seed whose answer a bootstrap waits for.
    Confirmation = 1024,
}

/// The reasons for connecting to each peer. The links core is told when a peer gains its first
/// reason or loses its last.
#[derive(Debug, Default)]
pub(super) struct Wants {
    reasons: SortedMap<PeerId, u16>,
}

impl Wants {
    /// Adds a reason; new addresses are always passed on.
    pub(super) fn add(
        &mut self,
        peer: PeerId,
        why: ConnectReason,
        addrs: Vec<SocketAddr>,
        out: &mut Outbox<Output>,
    ) {
        let reasons = self.reasons.entry(peer).or_insert(0);
        let first = *reasons == 0;
        *reasons |= why as u16;
        if first || !addrs.is_empty() {
            out.push(Output::Want { peer, addrs });
        }
    }

    /// Removes a reason, and releases the connection if it was the last.
    pub(super) fn release(&mut self, peer: PeerId, why: ConnectReason, out: &mut Outbox<Output>) {
        let Some(reasons) = self.reasons.get_mut(&peer) else { return };
        *reasons &= !(why as u16);
        if *reasons == 0 {
            self.reasons.remove(&peer);
            out.push(Output::Unwant(peer));
        }
    }

    /// Returns true if this reason is set for `peer`.
    pub(super) fn has(&self, peer: &PeerId, why: ConnectReason) -> bool {
        self.reasons.get(peer).is_some_and(|reasons| reasons & why as u16 != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_and_last_reason_emit_actions() {
        let mut wants = Wants::default();
        let mut out = Outbox::new();
        let peer = PeerId::from_bytes([1; 32]);
        wants.add(peer, ConnectReason::Sync, Vec::new(), &mut out);
        wants.add(peer, ConnectReason::Overlay, Vec::new(), &mut out);
        wants.release(peer, ConnectReason::Sync, &mut out);
        wants.release(peer, ConnectReason::Sync, &mut out);
        assert_eq!(out.len(), 1);
        wants.release(peer, ConnectReason::Overlay, &mut out);
        wants.release(peer, ConnectReason::Overlay, &mut out);
        assert_eq!(out.len(), 2);
        assert!(matches!(out.iter().last(), Some(Output::Unwant(p)) if *p == peer));
    }
}
