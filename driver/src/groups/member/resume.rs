//! Confirms a member's status after a stall of the event loop.
//!
//! The core has seen no messages meanwhile, so it may still report a leader that was replaced, or a
//! state that lacks many writes. A linearizable read shows that neither is the case.

use std::sync::Arc;

use mosaik_proto::limits;

use super::LocalMember;
use crate::groups::client::read_barrier;

impl LocalMember {
    /// Keeps the member offline for the application until a read succeeds, or the core takes it
    /// offline.
    pub(crate) fn on_resume(&self) {
        let resumed_at = Some(self.clock.mono());
        let needs_quorum = self.published.view.change(|view| {
            let needs_quorum = view.status.online && !view.is_sole_voter();
            view.resumed_at = resumed_at.filter(|_| needs_quorum);
            needs_quorum
        });
        if !needs_quorum {
            return;
        }
        let (client, published) = (Arc::clone(&self.callers), Arc::clone(&self.published));
        let background = self.background.clone();
        self.background.spawn(async move {
            while published.view.read(|view| view.resumed_at == resumed_at && !view.closed) {
                if read_barrier::sync_unless_new(&client).await.is_ok() {
                    // A later stall has a task of its own.
                    published
                        .view
                        .change(|view| view.resumed_at.take_if(|at| Some(*at) == resumed_at));
                } else {
                    background.sleep(limits::COMMAND_RETRY).await;
                }
            }
        });
    }
}
