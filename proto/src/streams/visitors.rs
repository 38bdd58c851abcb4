//! The last producer that each consumer has visited, which outlives that producer (STR-66).

use alloc::sync::Arc;

use super::EndReason;
use crate::{
    ids::{ChannelId, PeerId, StreamId, SubscriptionId},
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::Instant,
};

/// The consumers that are expected at the next producer of their stream.
#[derive(Debug, Default)]
pub(super) struct Succession {
    /// The consumers, by their last subscription.
    pub(super) visitors: SortedMap<(StreamId, SubscriptionId), Visitor>,
    /// The subscriptions among those that have ended, oldest first.
    ended: SortedSet<(SubscriptionId, StreamId)>,
}

/// A consumer, at the last producer that has accepted it.
#[derive(Debug)]
pub(super) struct Visitor {
    pub(super) peer: PeerId,
    pub(super) group: Option<Arc<str>>,
    pub(super) incarnation: u64,
    /// The channel of the subscription, if it can be sent `SUCCEEDED` and has not been.
    pub(super) to_notify: Option<ChannelId>,
    pub(super) left_at: Option<Instant>,
    /// True if a later producer has ended without this consumer, which has not been told yet.
    pub(super) was_bypassed: bool,
}

impl Succession {
    /// Records the end of a subscription. A consumer that is no longer interested is forgotten.
    pub(super) fn on_end(&mut self, of: StreamId, id: SubscriptionId, why: EndReason, at: Instant) {
        let Some(visitor) = self.visitors.get_mut(&(of, id)) else { return };
        (visitor.to_notify, visitor.left_at) = (None, Some(at));
        self.ended.insert((id, of));
        if matches!(why, EndReason::Cancelled | EndReason::NotAllowed) {
            self.remove(of, id);
        } else if self.ended.len() > limits::ABSENT_CONSUMERS
            && let Some((oldest, stream)) = self.ended.pop_first()
        {
            self.remove(stream, oldest);
        }
    }

    pub(super) fn of(&self, stream: StreamId) -> impl Iterator<Item = (SubscriptionId, &Visitor)> {
        let all = (stream, SubscriptionId(0))..=(stream, SubscriptionId(u64::MAX));
        self.visitors.range(all).map(|((_, id), visitor)| (*id, visitor))
    }

    pub(super) fn remove(&mut self, stream: StreamId, id: SubscriptionId) -> Option<Visitor> {
        self.ended.remove(&(id, stream));
        self.visitors.remove(&(stream, id))
    }
}
