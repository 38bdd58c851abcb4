//! The application's view of a consumer's subscriptions.

use super::Consumer;
use crate::{
    ids::PeerId,
    streams::{Change, EndReason, State, context::Cx, frames::Credit},
};

impl Consumer {
    /// Publishes the current state of a subscription to the application.
    pub(super) fn list(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let owner = self.owner();
        let Some(incoming) = self.producers.get_mut(peer).filter(|it| !it.migrating) else {
            return;
        };
        let subscription = incoming.subscription;
        let active = incoming.is_active();
        let state = if active { State::Connected } else { State::Connecting };
        let (peer, terms) = (incoming.entry.clone(), incoming.terms.filter(|_| active));
        cx.publish(Change::Channel { owner, subscription, peer, state, terms });
        let fresh = !core::mem::replace(&mut incoming.listed, true);
        // A subscription that is listed again keeps its previous counts.
        let Credit { items, bytes } = incoming.delivered;
        if let Some(position) = incoming.position().filter(|_| fresh && items > 0) {
            let next = position.next;
            cx.publish(Change::Progress { owner, subscription, items, bytes, next, before: 0 });
        }
    }

    /// Removes a subscription from the application's view, with the reason (STR-21).
    pub(super) fn hide(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        let owner = self.owner();
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let subscription = incoming.subscription;
        incoming.migrating = false;
        if core::mem::replace(&mut incoming.listed, false) {
            cx.publish(Change::ChannelGone { owner, subscription, reason });
        }
    }
}
