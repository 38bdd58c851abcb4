//! Repeats the close of a connection that has drained before its peer responded (RFC 9000, section
//! 10.2.1).
//!
//! quinn forgets a closed connection after three probe timeouts, which is 80 ms on a short path, and
//! responds to later packets with a stateless reset. That has no close code, and quinn lets it
//! replace a code that the peer has already received.

use std::collections::VecDeque;

use quinn_proto::{ConnectionHandle, Endpoint, EndpointEvent};

/// The closes that a socket keeps. The peers of older ones get a stateless reset.
const UNANSWERED_CLOSES: usize = 128;

/// The latest closes of one endpoint that their peers may have missed, oldest first.
#[derive(Default)]
pub(super) struct UnansweredCloses(VecDeque<Close>);

struct Close {
    handle: ConnectionHandle,
    /// The endpoint routes packets to `handle` until it gets this event.
    drained: EndpointEvent,
    datagram: Vec<u8>,
    received: u32,
}

impl UnansweredCloses {
    /// Keeps the last datagram of a connection, and releases the oldest connection at the limit.
    pub(super) fn insert(
        &mut self,
        endpoint: &mut Endpoint,
        handle: ConnectionHandle,
        drained: EndpointEvent,
        datagram: Vec<u8>,
    ) {
        if self.0.len() == UNANSWERED_CLOSES
            && let Some(oldest) = self.0.pop_front()
        {
            endpoint.handle_event(oldest.handle, oldest.drained);
        }
        self.0.push_back(Close { handle, drained, datagram, received: 0 });
    }

    /// Returns the response to a packet. Responses back off, so that two closed ends fall silent,
    /// and forged packets are not amplified.
    pub(super) fn on_packet(&mut self, handle: ConnectionHandle) -> Option<&[u8]> {
        let close = self.0.iter_mut().find(|close| close.handle == handle)?;
        close.received = close.received.saturating_add(1);
        close.received.is_power_of_two().then_some(&close.datagram)
    }
}
