//! The first part of a shutdown: consumers leave their producers, and finish the items that they
//! have received (STR-60, STR-61).

use std::{sync::Arc, time::Duration};

use mosaik_proto::{
    ids::{ConsumerId, StreamId},
    internal::sorted::{SortedMap, SortedSet},
    limits,
    time::Instant,
};

use super::{consumer::shared_state::ConsumerState, producer::shared_state::ProducerState};

/// The interval at which readers are observed. They do not notify the event loop of each item.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a backlog must last before its consumer counts as behind.
const BACKLOG_TIME: Duration = Duration::from_millis(250);

/// The progress of a node's consumers, other than workers, during its shutdown.
#[derive(Debug)]
pub(crate) struct ConsumerDrain {
    began: Instant,
    /// The time after which no consumer is waited for.
    ends_at: Instant,
    item_time: Duration,
    /// The producers with unconfirmed jobs, and how many items they had accepted at the start.
    jobs: Vec<(Arc<ProducerState>, u64)>,
    unsubscribed: SortedSet<ConsumerId>,
    /// The consumers that were seen without unread items.
    caught_up: SortedSet<ConsumerId>,
    busy: Busy,
    checked_at: Option<Instant>,
}

impl ConsumerDrain {
    pub(super) fn new(now: Instant, mut producers: Vec<Arc<ProducerState>>) -> Self {
        producers.retain(|state| state.work().unconfirmed > 0);
        let flush = |state: Arc<ProducerState>| {
            let accepted = state.accepted();
            if state.receipts.expect(accepted) {
                state.notify_loop();
            }
            (state, accepted)
        };
        Self {
            began: now,
            ends_at: now + Duration::MAX,
            item_time: Duration::ZERO,
            jobs: producers.into_iter().map(flush).collect(),
            unsubscribed: SortedSet::new(),
            caught_up: SortedSet::new(),
            busy: Busy::Nobody,
            checked_at: None,
        }
    }

    /// Lets consumers work until `ends_at` at most, in a shutdown whose deadline is `by`.
    pub(crate) fn shorten(&mut self, ends_at: Instant, by: Instant) {
        self.ends_at = self.ends_at.min(ends_at);
        self.item_time = by.since(self.began) / 2;
    }

    /// Observes the readers. Returns the consumers that must now leave their remote producers.
    ///
    /// `is_working` is true while calls or the jobs of durable queues are running.
    pub(super) fn check(
        &mut self,
        consumers: &SortedMap<ConsumerId, Arc<ConsumerState>>,
        is_working: bool,
        now: Instant,
    ) -> Vec<ConsumerId> {
        let mut leaving = Vec::new();
        if self.deadline().is_some_and(|at| now < at) {
            return leaving;
        }
        self.checked_at = Some(now);
        self.jobs.retain(|(state, accepted)| {
            state.receipts.delivered() < *accepted && !state.subscriptions.is_closed()
        });
        let reserve = (self.ends_at.since(self.began) / 2).min(limits::DELIVERY_RESERVE);
        self.busy = Busy::Nobody;
        for state in consumers.values().filter(|state| !state.is_worker()) {
            state.observe(now);
            if !state.has_backlog() {
                self.caught_up.insert(state.id);
            }
            // Work in flight may wait for an item, and workers may have to send their results
            // here. But a consumer that is behind needs the time more than a call needs it.
            let is_behind = self.began + BACKLOG_TIME <= now && !self.caught_up.contains(&state.id);
            let stays = (!self.jobs.is_empty() || is_working && !is_behind)
                && now + reserve < self.ends_at
                && !self.unsubscribed.contains(&state.id);
            if !stays && self.unsubscribed.insert(state.id) {
                leaving.push(state.id);
            }
            if stays || now < state.reader.deadline(self.began, self.item_time).min(self.ends_at) {
                let own = Busy::ReadersOf(state.subscriptions.stream);
                let is_alone = state.config.own && [Busy::Nobody, own].contains(&self.busy);
                self.busy = if is_alone { own } else { Busy::Others };
            }
        }
        leaving
    }

    /// Returns the time of the next check, if the shutdown waits for a consumer.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let at = self.checked_at.filter(|_| self.is_busy())?;
        Some(self.ends_at.min(at + CHECK_INTERVAL))
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.busy != Busy::Nobody
    }

    /// Returns the stream whose local producer feeds all busy consumers. They cannot finish while
    /// it accepts items.
    pub(crate) const fn only_source(&self) -> Option<StreamId> {
        match self.busy {
            Busy::ReadersOf(stream) => Some(stream),
            Busy::Nobody | Busy::Others => None,
        }
    }
}

/// The consumers that the shutdown waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Busy {
    Nobody,
    /// Only consumers that follow this node's own producer of the stream.
    ReadersOf(StreamId),
    Others,
}
