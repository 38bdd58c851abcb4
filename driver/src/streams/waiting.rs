//! Log lines for a `send` that waits for long, with the consumers it waits for.

use std::sync::Arc;

use mosaik_proto::{PeerId, ids::StreamId, time::Instant};

use super::producer::cell::ProducerCell;

/// How long a `send` waits before the log says so.
const LONG: std::time::Duration = std::time::Duration::from_secs(3);

/// The reason why a `send` waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Nobody,
    Condition,
    Slow(PeerId),
    Workers,
}

/// Producers with waiting senders, each until no sender waits any more.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    watches: Vec<Watch>,
    /// When to check them next.
    pub(super) next: Option<Instant>,
}

/// A producer with waiting senders.
#[derive(Debug)]
struct Watch {
    cell: Arc<ProducerCell>,
    /// Number of items accepted at the last check, and since when it is the same.
    accepted: u64,
    since: Instant,
    told: Option<Cause>,
}

impl Waiting {
    /// Checks a producer from now on, because one of its senders waits.
    pub(super) fn watch(&mut self, cell: &Arc<ProducerCell>, now: Instant) {
        if !self.watches.iter().any(|watch| Arc::ptr_eq(&watch.cell, cell)) {
            let (cell, since) = (Arc::clone(cell), now);
            let accepted = cell.accepted();
            self.watches.push(Watch { cell, accepted, since, told: None });
            self.next.get_or_insert(since + LONG);
        }
    }

    /// Checks all waiting senders. `has_own` tells whether this node consumes a stream.
    pub(super) fn look(&mut self, now: Instant, has_own: impl Fn(&StreamId) -> bool) {
        self.watches.retain_mut(|watch| {
            if watch.cell.waits.is_over() {
                return false;
            }
            let accepted = watch.cell.accepted();
            if accepted != watch.accepted {
                (watch.accepted, watch.since) = (accepted, now);
            } else if now.since(watch.since) >= LONG {
                watch.tell(&has_own);
                watch.cell.skip_idle_send();
            }
            true
        });
        let next = self.watches.iter().map(|watch| watch.since + LONG).min();
        // Checks are at least this far apart, also for senders that were reported.
        self.next = next.map(|at| at.max(now + LONG / 4));
    }
}

impl Watch {
    fn tell(&mut self, has_own: impl Fn(&StreamId) -> bool) {
        let channels = &self.cell.channels;
        let stream = &channels.stream;
        let consumers = channels.list();
        let slowest = consumers.iter().max_by_key(|consumer| consumer.lag().items);
        let cause = match slowest {
            None => Cause::Nobody,
            Some(_) if !channels.is_online() => Cause::Condition,
            Some(_) if self.cell.work().waits => Cause::Workers,
            Some(slowest) => Cause::Slow(slowest.peer().id()),
        };
        if self.told.replace(cause) == Some(cause) {
            return;
        }
        match cause {
            Cause::Nobody if has_own(stream) => {
                tracing::info!(
                    %stream,
                    "a send waits: no other node consumes the stream, and this node's own consumers hear \
                     it only if they are built with `with_own(true)`"
                );
            }
            Cause::Nobody => {
                tracing::info!(%stream, "a send waits: nobody consumes the stream yet");
            }
            Cause::Condition => {
                let consumers = consumers.len();
                tracing::info!(
                    %stream, consumers,
                    "a send waits: the producer has consumers, but its `online_when` is not met"
                );
            }
            Cause::Workers => {
                let unconfirmed = self.cell.work().unconfirmed;
                tracing::info!(
                    %stream, unconfirmed,
                    "a send waits: the workers of this stream have as many items as they take, and confirm \
                     none of them"
                );
            }
            Cause::Slow(peer) => {
                let behind = slowest.map_or(0, |consumer| consumer.lag().items);
                tracing::info!(
                    %stream, %peer, behind,
                    "a send waits for this consumer, which takes nothing or too little"
                );
            }
        }
    }
}
