//! A connection with what its engine knows of it.

use std::time::Instant as StdInstant;

use bytes::Bytes;
use mosaik_proto::time::Instant;
use quinn::VarInt;
use quinn_proto::{Connection, ConnectionHandle, Event};

use super::too_late;

/// Bytes whose encryption and system calls take about as long as waking another thread.
pub(super) const BULK: usize = 48 * 1024;

/// A connection of an engine.
pub(super) struct Conn {
    pub(super) inner: Connection,
    pub(super) port: usize,
    /// The name of the connection at its port. It is used again once this one has drained.
    pub(super) handle: ConnectionHandle,
    /// The moment by which the handshake has to be complete.
    by: Option<Instant>,
    /// True until the owner was told that the handshake took too long.
    late: bool,
    /// True while the connection is in the queue for events.
    pub(super) eventful: bool,
    /// True while it is in the queue for packets, or waits for room in its socket.
    pub(super) unsent: bool,
    /// True once its port has forgotten it.
    pub(super) drained: bool,
    /// True if it sent bulk the last time that it sent anything.
    pub(super) busy: bool,
}

impl Conn {
    pub(super) const fn new(
        inner: Connection,
        port: usize,
        handle: ConnectionHandle,
        by: Option<Instant>,
    ) -> Self {
        let (late, eventful, unsent, drained) = (false, false, false, false);
        Self { inner, port, handle, by, late, eventful, unsent, drained, busy: false }
    }

    /// The next event; without one, the connection leaves the queue for events.
    pub(super) fn next(&mut self) -> Option<Event> {
        if std::mem::take(&mut self.late) {
            return Some(too_late());
        }
        let event = self.inner.poll();
        self.eventful = event.is_some();
        event
    }

    /// Does what is due, if anything is.
    pub(super) fn on_time(&mut self, now: Instant, std: StdInstant) {
        if !self.inner.is_handshaking() {
            self.by = None;
        }
        if self.by.take_if(|by| *by <= now).is_some() {
            self.inner.close(std, VarInt::from_u32(0), Bytes::new());
            self.late = true;
        }
        if self.inner.poll_timeout().is_some_and(|due| due <= std) {
            self.inner.handle_timeout(std);
        }
    }

    /// The moment at which something is due, counted from `origin`.
    pub(super) fn deadline(&mut self, origin: StdInstant) -> Option<Instant> {
        let due = self.inner.poll_timeout();
        let due = due.map(|due| Instant::ZERO + due.saturating_duration_since(origin));
        due.into_iter().chain(self.by).min()
    }
}
