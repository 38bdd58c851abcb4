//! The choice of congestion control, and the adapter that lets quinn use ours.

use std::{any::Any, cell::Cell, sync::Arc, time::Instant as StdInstant};

use mosaik_proto::{
    congestion::{self, Ack},
    time::Instant,
};
use quinn::congestion::{BbrConfig, Controller, ControllerFactory, CubicConfig};
use quinn_proto::RttEstimator;

use super::catch_up::Pause;

/// The packets by which a connection may exceed its window in order to acknowledge data.
const ACK_ALLOWANCE_PACKETS: u64 = 4;

thread_local! {
    /// The bytes that [`with_ack_allowance`] adds. quinn gives no access to a connection's controller.
    static ALLOWANCE: Cell<u64> = const { Cell::new(0) };
}

/// Calls `send` with a slightly larger window. quinn holds back acknowledgements while it has data
/// that the window blocks, so two ends with full windows would wait for a probe timeout.
pub(super) fn with_ack_allowance<T>(mtu: u16, send: impl FnOnce() -> T) -> T {
    ALLOWANCE.set(ACK_ALLOWANCE_PACKETS * u64::from(mtu));
    let sent = send();
    ALLOWANCE.set(0);
    sent
}

/// The congestion control algorithm that a node uses for the data it sends to other hosts.
///
/// The two ends of a connection need not agree. Connections within one host, and those inside a
/// relay's tunnel, always use CUBIC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CongestionControl {
    /// Tells congestion from random loss by the queueing delay. It fills lossy long-distance
    /// links, keeps queues short, and competes like CUBIC when TCP flows share the bottleneck.
    #[default]
    Adaptive,
    /// CUBIC (RFC 9438), the default of TCP on most systems. It treats every loss as congestion,
    /// so it is slow on lossy links, and it fills the bottleneck's buffer.
    Cubic,
    /// quinn's BBR, which quinn calls experimental. It tolerates loss, but builds long queues.
    Bbr,
}

impl CongestionControl {
    pub(super) fn factory(self) -> Arc<dyn ControllerFactory + Send + Sync> {
        match self {
            Self::Adaptive => Arc::new(AdaptiveFactory),
            Self::Cubic => Arc::new(CubicConfig::default()),
            Self::Bbr => Arc::new(BbrConfig::default()),
        }
    }
}

struct AdaptiveFactory;

impl ControllerFactory for AdaptiveFactory {
    fn build(self: Arc<Self>, origin: StdInstant, mtu: u16) -> Box<dyn Controller> {
        let inner = congestion::Controller::new(Instant::ZERO, mtu);
        Box::new(Adaptive { inner, origin, acked: None })
    }
}

#[derive(Clone)]
struct Adaptive {
    inner: congestion::Controller,
    origin: StdInstant,
    /// The packets of the current ACK frame.
    acked: Option<Ack>,
}

impl Adaptive {
    fn instant(&self, at: StdInstant) -> Instant {
        Instant::ZERO + at.saturating_duration_since(self.origin)
    }
}

impl Controller for Adaptive {
    fn on_ack(&mut self, _: StdInstant, sent: StdInstant, bytes: u64, _: bool, _: &RttEstimator) {
        // A packet that was sent on an earlier path says nothing about this one.
        if sent < self.origin {
            return;
        }
        let sent = self.instant(sent);
        let first = Ack { oldest: sent, newest: sent, bytes: 0, in_flight: 0 };
        let ack = self.acked.get_or_insert(first);
        (ack.oldest, ack.newest) = (ack.oldest.min(sent), ack.newest.max(sent));
        ack.bytes += bytes;
    }

    fn on_end_acks(&mut self, now: StdInstant, in_flight: u64, _: bool, _: Option<u64>) {
        if let Some(ack) = self.acked.take() {
            if let Some(pause) = Pause::current() {
                self.inner.on_pause(pause.length);
            }
            self.inner.on_ack(self.instant(now), Ack { in_flight, ..ack });
        }
    }

    fn on_congestion_event(
        &mut self,
        now: StdInstant,
        sent: StdInstant,
        persistent: bool,
        lost_bytes: u64,
    ) {
        // After `path_changed`, quinn still reports the losses of the earlier path.
        if sent < self.origin {
            return;
        }
        let (now, sent) = (self.instant(now), self.instant(sent));
        match (persistent, lost_bytes) {
            (true, _) => self.inner.on_persistent_congestion(now),
            (false, 0) => self.inner.on_ecn(now, sent),
            (false, bytes) => self.inner.on_loss(now, sent, bytes),
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.inner.set_mtu(mtu);
    }

    fn window(&self) -> u64 {
        self.inner.window() + ALLOWANCE.get()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_losses_on_the_current_path_reduce_the_window() {
        let before = StdInstant::now();
        let [origin, now] = [1, 2].map(|seconds| before + Duration::from_secs(seconds));
        let mut controller = CongestionControl::Adaptive.factory().build(origin, 1_200);
        controller.on_congestion_event(now, before, true, 100_000);
        assert_eq!(controller.window(), controller.initial_window());
        controller.on_congestion_event(now, origin, true, 100_000);
        assert!(controller.window() < controller.initial_window());
    }
}
