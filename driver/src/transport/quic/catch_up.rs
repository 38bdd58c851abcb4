//! Lets the connections of a node that runs late send what pacing has withheld meanwhile (WIN-14).
//!
//! quinn's pacer saves up only 2 ms of sending, and has no setting. But it lets any packet pass if
//! the congestion window exceeds `u32::MAX`. So a wrapper of the congestion controller reports such
//! a window for single packets, and enforces the real one itself. The state is thread-local, because
//! quinn gives no access to a connection's controller.

use std::{
    any::Any,
    cell::Cell,
    sync::Arc,
    time::{Duration, Instant},
};

use quinn::congestion::{Controller, ControllerFactory};
use quinn_proto::{Connection, RttEstimator, Transmit};

/// The windows per round trip at which quinn paces (RFC 9002, section 7.7).
const PACING_GAIN: f64 = 1.25;

thread_local! {
    static PAUSE: Cell<Option<Pause>> = const { Cell::new(None) };
    static IS_UNPACED: Cell<bool> = const { Cell::new(false) };
}

/// A time for which the node had work, and was not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) length: Duration,
    pub(crate) ended: Instant,
}

impl Pause {
    /// Calls `run`, in which connections make up for this pause.
    pub(crate) fn catch_up(self, run: impl FnOnce()) {
        let outer = PAUSE.replace(Some(self));
        run();
        PAUSE.set(outer);
    }

    pub(super) fn current() -> Option<Self> {
        PAUSE.get()
    }
}

/// The bytes that a connection has sent to make up for the latest pause.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    pause: Option<Pause>,
    sent: usize,
}

impl CatchUp {
    /// Writes one packet without pacing, unless the connection has caught up.
    pub(super) fn poll_transmit(
        &mut self,
        conn: &mut Connection,
        now: Instant,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let pause = Pause::current()?;
        if self.pause.replace(pause) != Some(pause) {
            self.sent = 0;
        }
        let windows = PACING_GAIN * pause.length.div_duration_f64(conn.rtt());
        let withheld = (windows * conn.congestion_state().window() as f64) as usize;
        if self.sent + usize::from(conn.current_mtu()) > withheld {
            return None;
        }
        IS_UNPACED.set(true);
        let transmit = conn.poll_transmit(now, 1, buffer);
        IS_UNPACED.set(false);
        transmit.inspect(|transmit| self.sent += transmit.size)
    }
}

/// Builds the controllers of connections that can catch up.
pub(super) struct CatchUpFactory(pub(super) Arc<dyn ControllerFactory + Send + Sync>);

impl ControllerFactory for CatchUpFactory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        let inner = Arc::clone(&self.0).build(now, mtu);
        Box::new(CatchUpController { inner, mtu, in_flight: 0 })
    }
}

struct CatchUpController {
    inner: Box<dyn Controller>,
    mtu: u16,
    /// An upper bound: it includes our own acknowledgements, until the peer's next one corrects it.
    in_flight: u64,
}

impl Controller for CatchUpController {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet: u64) {
        self.in_flight += bytes;
        self.inner.on_sent(now, bytes, last_packet);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        self.inner.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest: Option<u64>,
    ) {
        self.in_flight = in_flight;
        self.inner.on_end_acks(now, in_flight, app_limited, largest);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, persistent: bool, lost: u64) {
        self.in_flight = self.in_flight.saturating_sub(lost);
        self.inner.on_congestion_event(now, sent, persistent, lost);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.inner.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        let window = self.inner.window();
        let has_room = self.in_flight + u64::from(self.mtu) < window;
        if has_room && IS_UNPACED.get() { u64::from(u32::MAX) + 1 } else { window }
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self { inner: self.inner.clone_box(), ..*self })
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
