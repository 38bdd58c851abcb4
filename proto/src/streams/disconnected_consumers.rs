//! Consumers that disconnected with undelivered items, and that the producer expects to reconnect
//! (STR-28).

use chrono::{DateTime, Utc};

use crate::{
    discovery::PeerEntry,
    ids::{PeerId, SubscriptionId},
    limits,
    support::sorted::SortedMap,
};

/// A disconnected consumer that is expected to reconnect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DisconnectedConsumer {
    pub(super) peer: PeerId,
    /// The number of the first item that the consumer is not known to have.
    pub(super) first_unconfirmed: u64,
    /// The item that the consumer expected first. It asks for that again if `ACCEPT` was lost.
    from: u64,
    /// The start time of the consumer's process. A restarted process does not resume the
    /// subscription.
    started: DateTime<Utc>,
}

impl DisconnectedConsumer {
    pub(super) fn new(entry: &PeerEntry, from: u64, first_unconfirmed: u64) -> Self {
        Self { peer: entry.id(), first_unconfirmed, from, started: entry.started_at() }
    }
}

/// The disconnected consumers that a producer is waiting for, by their former subscription.
#[derive(Debug, Default)]
pub(super) struct DisconnectedConsumers(SortedMap<SubscriptionId, DisconnectedConsumer>);

impl DisconnectedConsumers {
    /// Adds a disconnected consumer. Returns `false` if the limit is reached.
    pub(super) fn add(
        &mut self,
        subscription: SubscriptionId,
        disconnected: DisconnectedConsumer,
    ) -> bool {
        let room = self.0.len() < limits::ABSENT_CONSUMERS;
        if room {
            self.0.insert(subscription, disconnected);
        }
        room
    }

    /// Returns `true` if all disconnected consumers are known to have received the items before
    /// `upto`.
    pub(super) fn have(&self, upto: u64) -> bool {
        self.0.values().all(|disconnected| disconnected.first_unconfirmed >= upto)
    }

    /// Returns `true` if a consumer of this peer is expected to reconnect.
    pub(super) fn includes(&self, peer: &PeerId) -> bool {
        self.0.values().any(|disconnected| disconnected.peer == *peer)
    }

    /// Matches a reconnecting consumer that has all items before `next` to a former subscription,
    /// and removes that. If several match, it picks the most advanced one.
    pub(super) fn resume(&mut self, peer: &PeerId, next: u64) -> Option<SubscriptionId> {
        let fits = |it: &DisconnectedConsumer| it.first_unconfirmed <= next || it.from == next;
        let fitting = self.0.iter().filter(|(_, it)| it.peer == *peer && fits(it));
        let subscription =
            *fitting.max_by_key(|(_, disconnected)| disconnected.first_unconfirmed)?.0;
        self.0.remove(&subscription);
        Some(subscription)
    }

    pub(super) fn remove(&mut self, subscription: SubscriptionId) -> Option<DisconnectedConsumer> {
        self.0.remove(&subscription)
    }

    pub(super) fn peer_of(&self, subscription: SubscriptionId) -> Option<PeerId> {
        self.0.get(&subscription).map(|disconnected| disconnected.peer)
    }

    /// Returns `true` if the consumer's process has restarted, so that it will not resume. A peer
    /// without an entry may only be unreachable.
    pub(super) fn is_lost(&self, subscription: SubscriptionId, entry: Option<&PeerEntry>) -> bool {
        let disconnected = self.0.get(&subscription);
        disconnected
            .zip(entry)
            .is_some_and(|(disconnected, entry)| disconnected.started != entry.started_at())
    }

    /// Returns the disconnected consumers with their former subscription ids.
    pub(super) fn all(&self) -> impl Iterator<Item = (SubscriptionId, DisconnectedConsumer)> {
        self.0.iter().map(|(subscription, disconnected)| (*subscription, *disconnected))
    }
}
