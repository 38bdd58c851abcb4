//! Periodic re-signing of this node's record, if the configuration asks for it.

use core::time::Duration;

use super::{Config, Output, context::Cx, timer::Timer};
use crate::{rng::Rng, time::Instant};

/// Asks the driver to re-sign the record, and schedules the next time.
pub(super) fn on_timeout(cx: &mut Cx<'_>) {
    if let Some(entry) = cx.catalog.local() {
        cx.out.push(Output::Raise { above: entry.update_version() });
    }
    cx.timers.set(Timer::Announce, next(cx.config, cx.rng, cx.now.mono));
}

/// Draws the time of the next announcement.
pub(super) fn next(config: &Config, rng: &mut Rng, now: Instant) -> Option<Instant> {
    let interval = config.announce_interval?;
    let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX).max(1_000_000);
    let jitter = u64::from(config.announce_jitter_millionths.min(1_000_000));
    let spread = u64::try_from(u128::from(nanos) * u128::from(jitter) / 1_000_000);
    let spread = spread.unwrap_or(0);
    let drawn = rng.below(spread.saturating_mul(2).saturating_add(1));
    let wait = (nanos - spread).saturating_add(drawn).max(1_000_000);
    Some(now + Duration::from_nanos(wait))
}
