//! Keeps the handlers of a caller in the order of its preference (PREF-08).

use super::Client;
use crate::{
    functions::context::{Cx, Timer},
    ids::{CallerId, PeerId},
    preference::Need,
};

impl Client {
    pub(in crate::functions) fn measure(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.rtt_probes.measure(peer, cx);
    }

    /// Ranks a caller's handlers after one of them was added, changed or removed.
    pub(super) fn update_rank(&mut self, id: CallerId, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        let Some(selection) = &mut caller.selection else { return };
        match caller.handlers.get(peer) {
            Some(handler) => selection.insert(&handler.entry),
            None => _ = selection.remove(peer),
        }
        self.rank_handlers(id, cx);
    }

    pub(super) fn rank_handlers(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        let Some(selection) = &mut caller.selection else { return };
        let now = cx.now();
        let works = |peer: &PeerId| caller.handlers.get(peer).map(|handler| handler.available);
        let needs = selection.review(cx.env.catalog, cx.env.paths, now, works);
        let best = selection.chosen().next();
        if let Some(best) = best {
            selection.confirm(best, now);
        }
        let tiers = selection.tiers(&cx.env.catalog.local_id());
        for (peer, handler) in &mut caller.handlers {
            handler.rank = tiers.get(peer).copied().unwrap_or(u32::MAX);
        }
        cx.shared.timers.set(Timer::Rank(id), selection.deadline(now));
        // A caller is connected to all its handlers anyway.
        for need in needs {
            if let Need::Measure(peer) = need {
                self.rtt_probes.measure(peer, cx);
            }
        }
    }
}
