//! The send queue of an RPC channel, in which small messages overtake bulk data (WIN-10).

use alloc::collections::VecDeque;

use super::{
    frames::SPAN,
    outgoing_message::{Outgoing, Sending},
};
use crate::{limits, support::meter::Meter, time::Instant};

/// The maximum bytes that an RPC channel writes ahead of what the transport has accepted.
pub(super) const UNDRAINED_MAX: u64 = limits::CHANNEL_DEBT / 2;

/// The messages waiting to be sent on an RPC channel.
#[derive(Debug, Default)]
pub(super) struct SendQueue {
    /// Small messages and control frames.
    small: VecDeque<Outgoing>,
    /// Large messages and streams, which take turns part by part.
    bulk: VecDeque<Outgoing>,
    /// Large messages that start once the receiver has room for them (FUN-03).
    deferred: VecDeque<Outgoing>,
    /// Bytes of small messages that were sent while bulk data waited.
    overtaken: usize,
    /// True if the last message was the span of a large call, which has to follow it directly.
    after_span: bool,
    meter: Meter,
    /// The bytes that the transport recently accepted per [`limits::CALL_QUEUE_TIME`].
    rate: u64,
}

impl SendQueue {
    /// Queues a message of a call whose payload has `size` bytes.
    pub(super) fn push(&mut self, message: Outgoing, size: usize) {
        if size <= limits::CALL_SMALL {
            self.small.push_back(message)
        } else {
            self.push_bulk(message)
        }
    }

    /// Queues the next part of a large message or of a stream.
    pub(super) fn push_bulk(&mut self, message: Outgoing) {
        self.bulk.push_back(message);
    }

    /// Returns the next message to send, given the channel's `undrained` bytes. A message of
    /// several parts starts only if it fits into `room`.
    pub(super) fn pop(&mut self, undrained: u64, room: usize) -> Option<Outgoing> {
        let after_span = core::mem::take(&mut self.after_span);
        if undrained >= UNDRAINED_MAX && !after_span {
            return None;
        }
        // A flood of small messages must not starve the large ones.
        let due = after_span || self.overtaken >= limits::CALL_PART;
        if due && let Some(message) = self.pop_bulk(room) {
            return Some(message);
        }
        if let Some(message) = self.small.pop_front() {
            let waits = !(self.bulk.is_empty() && self.deferred.is_empty());
            // A span stays with its call.
            if waits && !is_span(&message) {
                self.overtaken += message.len();
            }
            return Some(message);
        }
        if undrained < self.rate.max(limits::CALL_QUEUE_MIN) { self.pop_bulk(room) } else { None }
    }

    fn pop_bulk(&mut self, room: usize) -> Option<Outgoing> {
        self.overtaken = 0;
        loop {
            if self.deferred.front().is_some_and(|message| message.rest.len() <= room) {
                return self.deferred.pop_front();
            }
            let message = self.bulk.pop_front()?;
            let size = message.rest.len();
            let starts = size > limits::CALL_PART && matches!(message.prefix, Sending::First(..));
            if !starts || size <= room && self.deferred.is_empty() {
                self.after_span = is_span(&message);
                return Some(message);
            }
            self.deferred.push_back(message);
        }
    }

    /// Records that the transport took bytes.
    pub(super) fn drained(&mut self, bytes: u32, now: Instant) {
        self.rate = self.meter.record(bytes.into(), limits::CALL_QUEUE_TIME, now);
    }

    /// Removes the messages for which `keep` returns false.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&Outgoing) -> bool) {
        for queue in [&mut self.small, &mut self.bulk, &mut self.deferred] {
            queue.retain(&mut keep);
        }
    }

    /// Returns all waiting messages.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Outgoing> {
        self.small.iter().chain(&self.bulk).chain(&self.deferred)
    }
}

const fn is_span(message: &Outgoing) -> bool {
    matches!(message.prefix, Sending::First(SPAN, _))
}
