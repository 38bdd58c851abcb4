//! The window growth of CUBIC (RFC 9438), which keeps a fair share against TCP flows.

use crate::time::Instant;

/// The scaling constant `C`, in packets per second cubed.
const SCALE: f64 = 0.4;
/// Packets per round trip by which a Reno flow with the same average rate would grow.
const RENO_GROWTH: f64 = 0.53;

/// Returns the window after a congestion event.
pub(super) const fn reduced(window: u64) -> u64 {
    window * 7 / 10
}

/// The growth curve since the last congestion event.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cubic {
    /// `None` until the curve starts, at a loss or at the first acknowledgement.
    curve: Option<Curve>,
    /// Growth of less than a byte that is carried over to the next acknowledgement.
    fraction: f64,
}

#[derive(Clone, Copy, Debug)]
struct Curve {
    start: Instant,
    /// The window at which the curve is flat (`W_max`).
    plateau: u64,
    /// Seconds from `start` to the plateau (`K`).
    seconds: f64,
    /// The window of the equivalent Reno flow (`W_est`).
    reno: f64,
}

impl Cubic {
    /// Starts a curve that leads from `reduced` back to `window`.
    pub(super) fn after_loss(now: Instant, window: u64, reduced: u64, mtu: u64) -> Self {
        let seconds = cube_root((window - reduced) as f64 / mtu as f64 / SCALE);
        let curve = Curve { start: now, plateau: window, seconds, reno: reduced as f64 };
        Self { curve: Some(curve), fraction: 0.0 }
    }

    /// Returns the bytes by which `window` grows for an acknowledgement of `acked` bytes.
    pub(super) fn growth(&mut self, now: Instant, window: u64, acked: u64, mtu: u64) -> u64 {
        let fresh = Curve { start: now, plateau: window, seconds: 0.0, reno: window as f64 };
        let curve = self.curve.get_or_insert(fresh);
        let (window, mtu, share) = (window as f64, mtu as f64, acked as f64 / window as f64);
        curve.reno += RENO_GROWTH * mtu * share;
        let time = now.since(curve.start).as_secs_f64() - curve.seconds;
        let cubic = curve.plateau as f64 + SCALE * time * time * time * mtu;
        // The curve runs on while the sender is idle, so its pull is limited.
        self.fraction += (cubic.max(curve.reno) - window).clamp(0.0, window / 8.0) * share;
        let whole = self.fraction as u64;
        self.fraction -= whole as f64;
        whole
    }
}

/// Computes a cube root by bisection, because `core` has none.
fn cube_root(value: f64) -> f64 {
    let (mut low, mut high) = (0.0, 1024.0);
    for _ in 0..20 {
        let middle = f64::midpoint(low, high);
        *if middle * middle * middle > value { &mut high } else { &mut low } = middle;
    }
    low
}
