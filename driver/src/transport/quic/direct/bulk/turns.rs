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

/// The times until which each kind of traffic counts as present.
#[derive(Debug, Default)]
pub(super) struct Turns {
    messages: Instant,
    sending: Instant,
    receiving: Instant,
}

impl Turns {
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
}
