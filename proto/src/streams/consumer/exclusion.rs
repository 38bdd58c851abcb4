//! Exclusion at the consumer: it asks for nothing that a producer sent while it refused that
//! producer (STR-50), and retries at once when its own tags or tickets change (STR-10).

use alloc::vec::Vec;

use super::Consumer;
use crate::{
    discovery::{PeerEntry, PeerEntryVersion},
    ids::PeerId,
    limits,
    streams::{context::Cx, incoming_subscription::Phase},
    support::paths::DownReason,
    time::Instant,
};

/// A consumer's last refusal of a producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exclusion {
    pub(super) version: PeerEntryVersion,
    /// When the producer first passed the check again.
    pub(super) ended_at: Option<Instant>,
}

impl Consumer {
    /// Makes the next subscription to a producer omit what it has sent under this record.
    pub(super) fn exclude(&mut self, entry: &PeerEntry, cx: &Cx<'_>) {
        if let Some(incoming) = self.producers.get_mut(&entry.id()) {
            incoming.interest.allowed = None;
        }
        let exclusion = Exclusion { version: entry.update_version(), ended_at: None };
        let is_new = self.excluded.insert(entry.id(), exclusion).is_none();
        // A consumer is not told when a refused producer leaves the catalog.
        if is_new && self.excluded.len().is_multiple_of(limits::REMEMBERED_PRODUCERS) {
            self.excluded.retain(|peer, _| {
                cx.entry(peer).is_some()
                    || self.producers.contains_key(peer)
                    || self.left.iter().any(|former| former.peer == *peer)
            });
        }
    }

    /// Excludes a producer whose connection this node has refused.
    pub(super) fn exclude_if_denied(&mut self, peer: &PeerId, reason: DownReason, cx: &Cx<'_>) {
        if let Some(incoming) = self.producers.get(peer)
            && matches!(reason, DownReason::Local(code) if code.denies_access())
        {
            self.exclude(&incoming.entry.clone(), cx);
        }
    }

    /// Retries all refused subscriptions. The backoff starts over, because the request may reach a
    /// producer before this node's new entry does.
    pub(in crate::streams) fn on_credentials_changed(&mut self, cx: &mut Cx<'_>) {
        for peer in self.peers().collect::<Vec<_>>() {
            let Some(incoming) = self.producers.get_mut(&peer) else { continue };
            incoming.failures = 0;
            if matches!(incoming.phase, Phase::Waiting) {
                self.attempt(&peer, cx);
            }
        }
    }
}
