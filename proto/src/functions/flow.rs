//! Flows: the items of streamed calls on a line, with credit from application to application.
//!
//! A flow is bytes in both directions; where items begin and end is the host's affair. Its bytes take turns with the
//! messages of the line, a part at a time.

use alloc::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{frames::Violation, outgoing::Outgoing};
use crate::limits;

/// The flows of one line, by the numbers of their calls.
#[derive(Debug, Default)]
pub(super) struct Flows(BTreeMap<u64, Flow>);

#[derive(Debug, Default)]
struct Flow {
    /// Bytes that wait. An empty one is the end of a streamed argument.
    waiting: VecDeque<Bytes>,
    /// What ends the call, behind all that waits.
    last: Option<Outgoing>,
    /// True while the flow stands in the queue of its line.
    queued: bool,
    sent: u64,
    /// Bytes that the other end allowed us to send in all.
    allowed: u64,
    came: u64,
    taken: u64,
    /// Bytes that we allowed the other end to send in all.
    granted: u64,
}

/// What a flow has to send next.
pub(super) enum Next {
    Part(Bytes),
    Last(Outgoing),
    Nothing,
}

impl Flows {
    pub(super) fn open(&mut self, number: u64, allowed: u64, granted: u64) {
        self.0.insert(number, Flow { allowed, granted, ..Flow::default() });
    }

    pub(super) fn close(&mut self, number: u64) {
        self.0.remove(&number);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of flows that may bring something here.
    pub(super) fn fed(&self) -> usize {
        self.0.values().filter(|flow| flow.granted > 0).count()
    }

    /// Takes bytes to send. True if the flow has to be queued.
    pub(super) fn put(&mut self, number: u64, bytes: Bytes) -> bool {
        let Some(flow) = self.0.get_mut(&number) else { return false };
        flow.waiting.push_back(bytes);
        flow.queue()
    }

    /// Takes the message that ends a call. It is given back if nothing waits before it.
    pub(super) fn put_last(&mut self, number: u64, last: Outgoing) -> Option<Outgoing> {
        match self.0.get_mut(&number) {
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

    /// Takes what a queued flow sends in its turn. True if it has to be queued again.
    pub(super) fn next(&mut self, number: u64) -> (Next, bool) {
        let Some(flow) = self.0.get_mut(&number) else { return (Next::Nothing, false) };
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

    /// Notes what the other end allows. True if the flow has to be queued.
    pub(super) fn allow(&mut self, number: u64, allowed: u64) -> bool {
        let Some(flow) = self.0.get_mut(&number) else { return false };
        flow.allowed = flow.allowed.max(allowed);
        flow.queue()
    }

    /// Notes bytes that came. False if nobody waits for them any more.
    pub(super) fn come(&mut self, number: u64, bytes: usize) -> Result<bool, Violation> {
        let Some(flow) = self.0.get_mut(&number) else { return Ok(false) };
        flow.came += bytes as u64;
        if flow.came > flow.granted { Err(Violation) } else { Ok(true) }
    }

    /// Notes bytes that the application took. Returns what the other end may send in all, once that is worth a word.
    pub(super) fn take(&mut self, number: u64, bytes: u64) -> Option<u64> {
        let flow = self.0.get_mut(&number)?;
        flow.taken = (flow.taken + bytes).min(flow.came);
        let granted = flow.taken + limits::FLOW_WINDOW;
        (granted >= flow.granted + limits::FLOW_WINDOW / 2).then(|| {
            flow.granted = granted;
            granted
        })
    }
}

impl Flow {
    /// True if the flow can send something and does not stand in the queue yet.
    fn queue(&mut self) -> bool {
        let able = self.waiting.front().is_some_and(|b| b.is_empty() || self.sent < self.allowed);
        able && !core::mem::replace(&mut self.queued, true)
    }
}
