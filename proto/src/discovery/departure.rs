//! Shutdown, during which only delivering the leave message matters.

use bytes::Bytes;

use super::{
    CommandError, Input, Output, Tombstone,
    context::Cx,
    frames::{self, Message},
    send_queue::SendQueue,
    timer::Timer,
};
use crate::{ids::LinkId, limits, time::TimerQueue, wire};

/// The state of a node that is shutting down. It handles all events in place of the other parts.
#[derive(Debug)]
pub(super) struct Departure {
    /// The encoded leave message.
    leave_frame: Bytes,
    /// True once [`Output::Departed`] was output.
    is_over: bool,
}

impl Departure {
    /// Cancels all timers, and sends the leave message on every connection.
    pub(super) fn begin(tombstone: Tombstone, cx: &mut Cx<'_>) -> Self {
        *cx.timers = TimerQueue::new();
        let leave_frame = wire::encode(&frames::Item::Tombstone(tombstone));
        let mut departure = Self { leave_frame, is_over: false };
        for link in cx.connections.ids() {
            departure.send_leave(link, cx);
        }
        cx.arm(Timer::Leave, limits::FAREWELL);
        departure.end_if_delivered(cx);
        departure
    }

    pub(super) fn handle(&mut self, event: Input, cx: &mut Cx<'_>) {
        match event {
            Input::Timeout => {
                let due = cx.timers.pop_due(cx.now.mono);
                if due == Some(Timer::Leave) {
                    self.end(cx);
                }
            }
            Input::Drained { link, bytes } => {
                cx.connections.update(link, |queue| queue.drained(bytes));
            }
            Input::Disconnected { link, .. } => {
                cx.connections.remove_queue(link);
            }
            Input::Command { request, .. } => {
                cx.out.push(Output::Reply { request, result: Err(CommandError::ShuttingDown) });
            }
            // The peer is leaving too, so each side closes the connection on the other's leave message.
            Input::Frame { peer, link, kind, payload }
                if Message::decode(kind, &payload).is_ok_and(|m| m.is_leave_of(&peer)) =>
            {
                cx.out.push(Output::Retire(link));
            }
            // A peer that connects during shutdown gets the leave message too.
            Input::Connected { peer, link, .. } => {
                cx.connections.insert_queue(link, SendQueue::new(peer, cx.now.mono));
                self.send_leave(link, cx);
            }
            _ => {}
        }
        self.end_if_delivered(cx);
    }

    fn send_leave(&self, link: LinkId, cx: &mut Cx<'_>) {
        let payload = self.leave_frame.clone();
        if let Some(queue) = cx.connections.queue_mut(link) {
            queue.clear();
            queue.sent(&payload);
            cx.out.push(Output::Send { link, kind: frames::ITEMS, payload });
        }
    }

    /// Peers close the connection when they get the leave message. Closing it here as soon as the
    /// transport accepts the bytes could overtake them (DISC-35).
    fn end_if_delivered(&mut self, cx: &mut Cx<'_>) {
        if cx.connections.queues().len() == 0 {
            self.end(cx);
        }
    }

    fn end(&mut self, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::Leave);
        if !core::mem::replace(&mut self.is_over, true) {
            cx.out.push(Output::Departed);
        }
    }
}
