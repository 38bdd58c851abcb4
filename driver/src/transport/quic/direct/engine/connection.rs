//! A QUIC connection and the engine's bookkeeping for it.

use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use mosaik_proto::{
    internal::{
        RttMonitor, RttReport,
        tcp::watchdog::{self, Watchdog},
    },
    links::{KeepAliveAction, KeepAliveTimer},
    time::Instant,
};
use quinn::VarInt;
use quinn_proto::{
    Connection, ConnectionEvent, ConnectionHandle, Event, StreamEvent, StreamId, Transmit,
};

use super::handshake_timeout;
use crate::transport::quic::{
    catch_up::CatchUp, config::IDLE_OFFERED, congestion::with_ack_allowance, relay_socket,
};

/// The size from which a transfer counts as bulk. Encrypting and sending this many bytes takes
/// about as long as waking another thread.
pub(super) const BULK: usize = 48 * 1024;

/// The interval at which the losses of an active connection are sampled.
const LOSS_INTERVAL: Duration = Duration::from_secs(1);

/// The bytes that a connection has sent and lost in all.
#[derive(Clone, Copy, Debug)]
pub(in crate::transport::quic) struct Traffic {
    pub(in crate::transport::quic) sent: u64,
    pub(in crate::transport::quic) lost: u64,
}

/// A QUIC connection with its handshake deadline and its state in the engine's queues.
pub(super) struct Conn {
    pub(super) inner: Connection,
    pub(super) port: usize,
    /// The connection's handle in its endpoint. quinn reuses it after the connection has drained.
    pub(super) handle: ConnectionHandle,
    /// The deadline for completing the handshake.
    by: Option<Instant>,
    /// `None` in a relay tunnel, where QUIC's own timers apply, and once the connection has closed.
    pub(super) keep_alive: Option<KeepAliveTimer>,
    /// Set while the connection is established.
    rtt: Option<RttMonitor>,
    /// True if the second ping of a round-trip probe has to follow the next packet.
    owes_ping: bool,
    /// Set on an open link that this node has dialled over TCP.
    pub(super) watchdog: Option<Watchdog>,
    /// When the losses were last sampled, and how many bytes had been lost by then.
    losses: (Instant, u64),
    /// True if the node waits to be told of the next packet.
    pub(super) probed: bool,
    /// The number of packets that were sent before the path changed, until the new path has had its
    /// turn to send.
    sent_before_path: Option<u64>,
    /// True if the handshake has timed out and this has not been reported yet.
    timed_out: bool,
    /// Set by a local close that may have to be repeated. It is empty until the close is sent.
    pub(super) close_datagram: Option<Vec<u8>>,
    /// True while the connection is queued to be polled for events.
    pub(super) eventful: bool,
    /// True while the connection is queued to send, or waits for its socket to become writable.
    pub(super) unsent: bool,
    /// True once the connection gets no more packets.
    pub(super) drained: bool,
    /// True if the connection's most recent send was large enough to count as bulk.
    pub(super) busy: bool,
    /// True if a full packet has arrived since the last one was sent.
    pub(super) owes_ack: bool,
    catch_up: CatchUp,
    /// The stream that was last reported as readable, unless packets have arrived since.
    pub(super) readable: Option<StreamId>,
}

impl Conn {
    pub(super) fn new(
        inner: Connection,
        port: usize,
        handle: ConnectionHandle,
        by: Option<Instant>,
        now: Instant,
    ) -> Self {
        let direct = relay_socket::at(inner.remote_address().ip()).is_none();
        let (timed_out, eventful, unsent, drained) = (false, false, false, false);
        Self {
            inner,
            port,
            handle,
            by,
            keep_alive: direct.then(|| KeepAliveTimer::new(now)),
            rtt: None,
            owes_ping: false,
            watchdog: None,
            losses: (now, 0),
            probed: false,
            sent_before_path: None,
            timed_out,
            close_datagram: None,
            eventful,
            unsent,
            drained,
            busy: false,
            owes_ack: false,
            catch_up: CatchUp::default(),
            readable: None,
        }
    }

    /// Returns the next event. If there is none, marks the connection as no longer queued for
    /// events.
    pub(super) fn next(&mut self) -> Option<Event> {
        if std::mem::take(&mut self.timed_out) {
            return Some(handshake_timeout());
        }
        let mut event = self.inner.poll();
        // quinn reports a stream as readable once per packet, but one read takes all its data.
        while let Some(Event::Stream(StreamEvent::Readable { id })) = event {
            if self.readable.replace(id) != Some(id) {
                break;
            }
            event = self.inner.poll();
        }
        self.eventful = event.is_some();
        event
    }

    /// Writes up to `segments` packets to `buffer`. If the window is full and the peer's may be too,
    /// writes one nonetheless, which carries the acknowledgement (WIN-13).
    pub(super) fn poll_transmit(
        &mut self,
        now: StdInstant,
        segments: usize,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let owes_ack = std::mem::take(&mut self.owes_ack);
        let unpaced = self.catch_up.poll_transmit(&mut self.inner, now, buffer);
        let transmit = unpaced.or_else(|| self.inner.poll_transmit(now, segments, buffer));
        if transmit.is_some() && std::mem::take(&mut self.owes_ping) {
            self.inner.ping();
        }
        if transmit.is_some() || !owes_ack {
            return transmit;
        }
        with_ack_allowance(self.inner.current_mtu(), || self.inner.poll_transmit(now, 1, buffer))
    }

    /// Handles the handshake deadline and QUIC's timers, if they have expired.
    pub(super) fn on_time(&mut self, now: Instant, std: StdInstant) {
        if !self.inner.is_handshaking() {
            self.by = None;
        }
        if self.by.take_if(|by| *by <= now).is_some() {
            self.inner.close(std, VarInt::from_u32(0), Bytes::new());
            self.timed_out = true;
        }
        // quinn keeps the loss timer of the old path, and asserts that the new one has a packet in
        // flight when it fires. So the new path sends first, which sets the timer again.
        let is_due = self.inner.poll_timeout().is_some_and(|due| due <= std);
        if is_due && self.sent_before_path.is_none() {
            let path = self.path_identity();
            self.inner.handle_timeout(std);
            if self.path_identity() != path {
                // The new path was not validated, and quinn has returned to the previous one.
                self.inner.ping();
                self.on_path_changed();
            }
        }
    }

    /// Moves the deadline of the handshake, and keeps the keep-alive timer from ending it sooner.
    pub(super) fn extend_handshake(&mut self, time: Duration, now: Instant) {
        self.by = self.by.map(|by| by + time);
        if let Some(timer) = &mut self.keep_alive {
            timer.on_received(now);
        }
    }

    /// Holds back QUIC's timers until the new path has had its turn to send.
    pub(super) fn on_path_changed(&mut self) {
        self.sent_before_path = Some(self.inner.stats().path.sent_packets);
    }

    /// Ends a turn to send. It does not count for a new path if the socket was full.
    pub(super) fn on_turn_ended(&mut self, sent: Sent) {
        self.unsent = false;
        self.sent_before_path
            .take_if(|before| sent == Sent::All || self.inner.stats().path.sent_packets > *before);
    }

    /// Two paths can have the same address, but each has a congestion controller of its own.
    fn path_identity(&self) -> usize {
        std::ptr::from_ref(self.inner.congestion_state()).addr()
    }

    /// Records a received packet. Returns true if it ends a silence or follows a probe.
    pub(super) fn on_received(&mut self, now: Instant) -> bool {
        let was_silent = self.keep_alive.as_mut().is_some_and(|timer| timer.on_received(now));
        std::mem::take(&mut self.probed) || was_silent
    }

    /// Returns the totals if a sample is due, and data was lost since the last. It counts bytes,
    /// because mere reordering makes quinn count many packets with only an acknowledgement as lost.
    pub(super) fn sample_loss(&mut self, now: Instant) -> Option<Traffic> {
        let (sampled, lost) = self.losses;
        if now.since(sampled) < LOSS_INTERVAL {
            return None;
        }
        let stats = self.inner.stats();
        let traffic = Traffic { sent: stats.udp_tx.bytes, lost: stats.path.lost_bytes };
        self.losses = (now, traffic.lost);
        (traffic.lost > lost).then_some(traffic)
    }

    /// Runs the keep-alive schedule. Returns true if the connection has become silent.
    pub(super) fn poll_keep_alive(&mut self, now: Instant, std: StdInstant) -> bool {
        self.keep_alive.take_if(|_| self.inner.is_closed());
        let action = self.keep_alive.as_mut().and_then(|timer| timer.poll(now, self.inner.rtt()));
        match action {
            Some(KeepAliveAction::Ping) if !self.inner.is_handshaking() => {
                self.inner.ping();
                self.owes_ping |= self.rtt.as_mut().is_some_and(|monitor| monitor.on_ping(now));
                self.watch(now, watchdog::Event::Sent);
            }
            // quinn has no call for a silent close, so let its idle timer expire.
            Some(KeepAliveAction::TimedOut) => self.inner.handle_timeout(std + 100 * IDLE_OFFERED),
            Some(KeepAliveAction::Ping | KeepAliveAction::Silent) | None => {}
        }
        action == Some(KeepAliveAction::Silent)
    }

    /// Processes a packet. Returns what it has revealed about the round-trip time, if anything.
    pub(super) fn receive(&mut self, now: Instant, packet: ConnectionEvent) -> Option<RttReport> {
        // quinn would let a stateless reset replace the code of a close that it has not reported yet.
        if self.inner.is_closed() && self.has_received_close() {
            return None;
        }
        self.inner.handle_event(packet);
        if self.inner.is_handshaking() || self.inner.is_closed() {
            return None;
        }
        let estimate = self.inner.rtt();
        let monitor = self.rtt.get_or_insert_with(|| RttMonitor::new(now, estimate));
        let report = monitor.on_received(now, estimate, self.inner.min_rtt(), || {
            let stats = self.inner.stats();
            stats.udp_tx.bytes + stats.udp_rx.bytes
        });
        (report != RttReport::default()).then_some(report)
    }

    /// Takes the datagram of a local close, if it was sent and the peer has not responded.
    pub(super) fn take_unanswered_close(&mut self) -> Option<Vec<u8>> {
        self.close_datagram.take().filter(|sent| !sent.is_empty() && !self.has_received_close())
    }

    #[cold]
    fn has_received_close(&self) -> bool {
        self.inner.stats().frame_rx.connection_close > 0
    }

    /// Returns the round-trip time to report.
    pub(super) fn rtt(&self) -> Duration {
        self.rtt.as_ref().map_or_else(|| self.inner.rtt(), RttMonitor::estimate)
    }

    /// Probes the round-trip time, if that is due.
    pub(super) fn poll_rtt(&mut self, now: Instant) {
        self.rtt.take_if(|_| self.inner.is_closed());
        if self.rtt.as_mut().is_some_and(|monitor| monitor.poll(now)) {
            self.inner.ping();
            self.owes_ping = true;
        }
    }

    /// Passes an event to the watchdog, if the connection has one.
    pub(super) fn watch(
        &mut self,
        now: Instant,
        event: watchdog::Event,
    ) -> Option<watchdog::WatchdogAction> {
        self.watchdog.take_if(|_| self.inner.is_closed());
        self.watchdog.as_mut()?.handle(now, self.inner.rtt(), event)
    }

    /// Returns the time of the connection's next timer, relative to `origin`.
    pub(super) fn deadline(&mut self, origin: StdInstant) -> Option<Instant> {
        let due = self.inner.poll_timeout();
        let due = due.map(|due| Instant::ZERO + due.saturating_duration_since(origin));
        let keep_alive = self.keep_alive.map(|timer| timer.deadline(self.inner.rtt()));
        let response = self.watchdog.as_ref().and_then(|dog| dog.deadline(self.inner.rtt()));
        let probe = self.rtt.as_ref().map(RttMonitor::deadline);
        [due, self.by, keep_alive, response, probe].into_iter().flatten().min()
    }
}

/// The result of a connection's turn to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    /// The connection has sent everything that it currently may.
    All,
    /// The connection may have more to send, after the others have had their turn.
    Some,
    /// The socket's send buffer is full.
    Full,
}
