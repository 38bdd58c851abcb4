//! How much bulk data a link moves before other work has its turn (TCP-36).
//!
//! Long turns save system calls and wake-ups, but every small message waits for one at each end.

use std::time::Duration;

use mosaik_proto::{internal::tcp::bulk::ChannelKind, time::Instant};

/// The bytes of a turn while the node also sends small messages.
const SHORT_TURN_BYTES: usize = 60 * 1024;
/// The same while bulk data flows both ways. With longer turns, large calls are a quarter slower.
const TWO_WAY_TURN_BYTES: usize = 120 * 1024;
const LONG_TURN_BYTES: usize = 240 * 1024;
/// How long the application's traffic affects the turns.
const MEMORY: Duration = Duration::from_millis(250);
/// The same for Raft and discovery. It is a small part of the time between their heartbeats.
const CONTROL_MEMORY: Duration = Duration::from_millis(5);

/// Whether a round of the event loop moves records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BulkTurn {
    /// There are none to move.
    Idle,
    /// They wait for one round, so that the application can respond to a small message first.
    Postponed,
    Due,
}

/// The times until which each kind of traffic counts as present, and the state of the next turn.
#[derive(Debug, Default)]
pub(super) struct Turns {
    messages: Instant,
    sending: Instant,
    receiving: Instant,
    /// True if a small message has arrived in this round.
    has_message: bool,
    was_postponed: bool,
}

impl Turns {
    /// Ends a round. No turn is postponed twice, so small messages cannot starve bulk data.
    pub(super) fn next(&mut self, has_work: bool) -> BulkTurn {
        let has_message = std::mem::take(&mut self.has_message);
        self.was_postponed = has_work && has_message && !self.was_postponed;
        match (has_work, self.was_postponed) {
            (false, _) => BulkTurn::Idle,
            (true, true) => BulkTurn::Postponed,
            (true, false) => BulkTurn::Due,
        }
    }

    /// Records a read of a channel that carries no bulk data.
    pub(super) const fn on_message_received(&mut self) {
        self.has_message = true;
    }

    /// Records a write of a channel that carries no bulk data.
    pub(super) fn on_message(&mut self, kind: ChannelKind, now: Instant) {
        let memory = if kind == ChannelKind::Bulk { MEMORY } else { CONTROL_MEMORY };
        self.messages = self.messages.max(now + memory);
    }

    pub(super) fn on_sent(&mut self, now: Instant) {
        self.sending = now + MEMORY;
    }

    pub(super) fn on_received(&mut self, now: Instant) {
        self.receiving = now + MEMORY;
    }

    /// Returns the bytes after which a turn ends.
    pub(super) fn bytes(&self, now: Instant) -> usize {
        if now < self.messages {
            SHORT_TURN_BYTES
        } else if now < self.sending.min(self.receiving) {
            TWO_WAY_TURN_BYTES
        } else {
            LONG_TURN_BYTES
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tcp_36_turns_are_long_only_while_nothing_else_waits_for_them() {
        let mut turns = Turns::default();
        let now = Instant::from_millis(1_000);
        turns.on_sent(now);
        assert_eq!(turns.bytes(now), LONG_TURN_BYTES);
        turns.on_received(now);
        assert_eq!(turns.bytes(now), TWO_WAY_TURN_BYTES);

        turns.on_message(ChannelKind::Urgent, now);
        assert_eq!(turns.bytes(now), SHORT_TURN_BYTES);
        assert_eq!(turns.bytes(now + CONTROL_MEMORY), TWO_WAY_TURN_BYTES);

        turns.on_message(ChannelKind::Bulk, now);
        turns.on_message(ChannelKind::Urgent, now);
        assert_eq!(turns.bytes(now + CONTROL_MEMORY), SHORT_TURN_BYTES);
        assert_eq!(turns.bytes(now + MEMORY), LONG_TURN_BYTES);
    }

    #[test]
    fn tcp_36_small_messages_postpone_at_most_every_second_turn() {
        let mut turns = Turns::default();
        turns.on_message_received();
        assert_eq!(turns.next(false), BulkTurn::Idle);
        assert_eq!(turns.next(true), BulkTurn::Due, "the message was in an earlier round");
        for expected in [BulkTurn::Postponed, BulkTurn::Due, BulkTurn::Postponed, BulkTurn::Due] {
            turns.on_message_received();
            assert_eq!(turns.next(true), expected);
        }
    }
}
