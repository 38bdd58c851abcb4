//! Credit-based flow control for the streams of streaming calls.
//!
//! A flow is a byte stream in both directions; the host splits it into items. Its parts are
//! interleaved with the other messages of the RPC channel.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::{frames::Violation, outgoing_message::Outgoing};
use crate::{
    limits,
    support::{
        budget::{Budget, Reservation},
        invariants::{Check, Invariants},
        meter::Meter,
        sorted::{SortedMap, SortedSet},
    },
    time::Instant,
};

/// The streams of one RPC channel, by call number.
#[derive(Debug, Default)]
pub(super) struct Flows {
    all: SortedMap<u64, Flow>,
    /// The streams that have more credit than was reported to the host.
    capped: SortedSet<u64>,
}

#[derive(Debug, Default)]
struct Flow {
    /// Chunks waiting to be sent. An empty chunk marks the end of a request stream.
    waiting: VecDeque<Bytes>,
    /// The final message of the call, sent after all waiting chunks.
    last: Option<Outgoing>,
    /// True while the flow is in its channel's send queue.
    queued: bool,
    sent: u64,
    /// The total bytes that the peer has allowed us to send.
    allowed: u64,
    received: u64,
    taken: u64,
    /// True once the peer has ended its request stream.
    ended: bool,
    /// The total bytes that we have allowed the peer to send.
    granted: u64,
    /// Measures the rate at which the application consumes the stream.
    meter: Meter,
    /// The credit that is granted beyond the default window.
    reservation: Option<Reservation>,
}

/// The next data to send on a call's stream.
pub(super) enum Next {
    Part(Bytes),
    Last(Outgoing),
    Nothing,
}

impl Flows {
    pub(super) fn open(&mut self, number: u64, allowed: u64, granted: u64) {
        self.all.insert(number, Flow { allowed, granted, ..Flow::default() });
    }

    pub(super) fn close(&mut self, number: u64) {
        self.all.remove(&number);
        self.capped.remove(&number);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the final messages that wait behind the data of their streams.
    pub(super) fn last_messages(&self) -> impl Iterator<Item = &Outgoing> {
        self.all.values().filter_map(|flow| flow.last.as_ref())
    }

    /// Returns the bytes that the incoming streams hold or may still receive, with default windows.
    pub(super) fn reserved_bytes(&self) -> u64 {
        let receiving = self.all.values().filter(|flow| flow.granted > 0);
        let window = limits::FLOW_WINDOW;
        receiving.map(|it| if it.ended { window.min(it.received - it.taken) } else { window }).sum()
    }

    /// Queues bytes on a call's stream. Returns `true` if the stream must be added to the send
    /// queue.
    pub(super) fn put(&mut self, number: u64, bytes: Bytes) -> bool {
        let Some(flow) = self.all.get_mut(&number) else { return false };
        flow.waiting.push_back(bytes);
        flow.queue()
    }

    /// Queues the final message of a call. Returns it if no data is waiting, so that it can be sent
    /// immediately.
    pub(super) fn put_last(&mut self, number: u64, last: Outgoing) -> Option<Outgoing> {
        match self.all.get_mut(&number) {
            Some(flow) if !flow.waiting.is_empty() => {
                flow.last = Some(last);
                None
            }
            Some(_) => {
                self.close(number);
                Some(last)
            }
            None => Some(last),
        }
    }

    /// Removes the next chunk or final message of a stream. Also returns `true` if the stream must
    /// be added to the send queue again.
    pub(super) fn next(&mut self, number: u64) -> (Next, bool) {
        let Some(flow) = self.all.get_mut(&number) else { return (Next::Nothing, false) };
        flow.queued = false;
        let Some(bytes) = flow.waiting.front_mut() else { return (Next::Nothing, false) };
        let room = usize::try_from(flow.allowed - flow.sent).unwrap_or(usize::MAX);
        let part = bytes.split_to(bytes.len().min(limits::CALL_PART).min(room));
        flow.sent += part.len() as u64;
        if bytes.is_empty() {
            flow.waiting.pop_front();
        }
        if flow.waiting.is_empty()
            && let Some(last) = flow.last.take()
        {
            // The last part goes out first: its end comes with the next turn.
            if part.is_empty() {
                self.close(number);
                return (Next::Last(last), false);
            }
            flow.waiting.push_back(Bytes::new());
            flow.last = Some(last);
        }
        let again = flow.queue();
        (Next::Part(part), again)
    }

    /// Records a credit grant from the peer. Returns `true` if the flow must be queued for sending.
    pub(super) fn allow(&mut self, number: u64, allowed: u64) -> bool {
        let Some(flow) = self.all.get_mut(&number) else { return false };
        flow.allowed = flow.allowed.max(allowed);
        flow.queue()
    }

    /// Returns the total bytes that the host may submit on a stream, given a grant of `allowed`.
    /// The total stays within one default window of the bytes sent, so that a grown window does not
    /// queue up at the sender.
    pub(super) fn room(&mut self, number: u64, allowed: u64) -> u64 {
        let Some(flow) = self.all.get(&number) else { return allowed };
        let room = flow.allowed.min(flow.sent + limits::FLOW_WINDOW);
        if room < flow.allowed {
            self.capped.insert(number);
        }
        room
    }

    /// Returns the current [`room`](Self::room) of each flow that had credit held back.
    pub(super) fn more_room(&mut self) -> Vec<(u64, u64)> {
        let capped = core::mem::take(&mut self.capped);
        capped.into_iter().map(|number| (number, self.room(number, 0))).collect()
    }

    /// Counts received bytes against the granted credit. Returns `false` if the flow is already
    /// closed.
    pub(super) fn on_data(&mut self, number: u64, bytes: usize) -> Result<bool, Violation> {
        let Some(flow) = self.all.get_mut(&number) else { return Ok(false) };
        flow.received += bytes as u64;
        let is_allowed = flow.received <= flow.granted && !(flow.ended && bytes > 0);
        if is_allowed { Ok(true) } else { Err(Violation) }
    }

    /// FUN-08: frees the unused credit of a request stream that has ended.
    pub(super) fn on_end(&mut self, number: u64) {
        if let Some(flow) = self.all.get_mut(&number) {
            flow.ended = true;
        }
    }

    /// Records bytes that the application consumed. Returns the new total credit once it has grown
    /// enough to send a grant.
    pub(super) fn take(
        &mut self,
        number: u64,
        bytes: u64,
        (rtt, now): (Option<Duration>, Instant),
        budget: &Budget,
    ) -> Option<u64> {
        let flow = self.all.get_mut(&number)?;
        flow.taken = (flow.taken + bytes).min(flow.received);
        // WIN-08: only the growth beyond the default window counts against the budget.
        let needed = flow.meter.window(bytes, rtt, now).min(limits::WINDOW_BYTES_MAX);
        let growth = needed.saturating_sub(limits::FLOW_WINDOW);
        if growth > 0 && flow.reservation.is_none() {
            flow.reservation = budget.reserve();
        }
        let growth = flow.reservation.as_ref().map_or(0, |it| it.allowance(growth, 0));
        let granted = flow.taken + limits::FLOW_WINDOW + growth;
        let due = granted >= flow.granted + limits::FLOW_WINDOW / 2;
        if due {
            flow.granted = granted;
        }
        if let Some(reservation) = &mut flow.reservation {
            reservation.set(flow.granted.saturating_sub(flow.taken + limits::FLOW_WINDOW));
        }
        due.then_some(granted)
    }
}

impl Flow {
    /// Marks the flow as queued if it can send and is not queued yet. Returns whether it did.
    fn queue(&mut self) -> bool {
        let supported =
            self.waiting.front().is_some_and(|b| b.is_empty() || self.sent < self.allowed);
        supported && !core::mem::replace(&mut self.queued, true)
    }
}

impl Invariants for Flows {
    fn check_invariants(&self, check: &Check) {
        for (number, flow) in check.each(&self.all) {
            let Flow { sent, allowed, taken, received, granted, .. } = *flow;
            assert!(sent <= allowed, "stream {number} sent {sent} of {allowed} bytes");
            assert!(
                taken <= received && received <= granted,
                "stream {number} took {taken}, received {received} and granted {granted} bytes"
            );
            assert!(
                flow.last.is_none() || !flow.waiting.is_empty(),
                "the last message of stream {number} waits for nothing"
            );
        }
        for number in check.each(&self.capped) {
            assert!(self.all.contains_key(number), "the closed stream {number} has credit");
        }
    }
}
