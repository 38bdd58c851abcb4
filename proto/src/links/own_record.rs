//! Changes of this node's own record, which its hellos carry.

use alloc::vec::Vec;

use super::{DownReason, LinksCore};
use crate::{
    discovery::{Abilities, SignedPeerEntry},
    tickets,
    time::Instant,
    wire::CloseCode,
};

impl LinksCore {
    pub(super) fn on_local_entry(&mut self, entry: SignedPeerEntry, now: Instant) {
        self.steering.on = entry.abilities().has(Abilities::REACH);
        let has_new_ticket = self.local.as_ref().is_some_and(|earlier| {
            entry.tickets().keys().any(|id| !earlier.tickets().contains_key(id))
        });
        self.local = Some(entry);
        if has_new_ticket {
            self.on_new_ticket(now);
        }
    }

    /// TKT-09: a refusal says nothing about a ticket that the peer has not seen.
    fn on_new_ticket(&mut self, now: Instant) {
        for link in self.links.values_mut().filter(|link| link.admitted_at.is_none()) {
            link.may_lack_ticket = true;
        }
        let refusals = self.paths.refused.by_peer.iter();
        let refusing = refusals.filter(|(_, reason)| is_ticket_refusal(**reason));
        for peer in refusing.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.paths.refused.remove(&peer);
            self.dialing.renew(&peer, now);
            self.arm_dial(peer);
        }
    }
}

/// Returns true if the peer closed a connection for a reason that a ticket of this node may remove.
pub(super) fn is_ticket_refusal(reason: DownReason) -> bool {
    let DownReason::Closed(code) = reason else { return false };
    code == CloseCode::NOT_ADMITTED || tickets::Refusal::of(code).is_some()
}
