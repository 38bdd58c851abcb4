//! Delays a shutdown or a retirement until the member's workers have ended (QUE-30).

use std::time::Duration;

use mosaik_proto::{limits, time::Instant};

use crate::sync::watch::Watched;

/// The schedule by which the workers of a member end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stopping {
    /// From this time, no job is started.
    pub began: Instant,
    /// At this time, the jobs that still run are told to stop.
    pub cancel_at: Instant,
    /// At this time, they are returned to their queues.
    pub release_at: Instant,
    /// At this time, the member stops waiting.
    pub ends_at: Instant,
}

impl Stopping {
    /// Gives running jobs until `cancel_at`, and then a short time to stop.
    pub(crate) fn new(began: Instant, cancel_at: Instant) -> Self {
        let reserve: Duration = (cancel_at.since(began) / 2).min(limits::DELIVERY_RESERVE);
        Self { began, cancel_at, release_at: cancel_at + reserve / 2, ends_at: cancel_at + reserve }
    }
}

/// The drain of one member.
#[derive(Debug, Default)]
pub(crate) struct Drain(Watched<State>);

#[derive(Debug, Default)]
struct State {
    /// False if the member has never had a worker, so that nothing waits for its state machine.
    has_workers: bool,
    shutdown: Option<Stopping>,
    retirement: Option<Stopping>,
    /// True until an upkeep that knew of the schedule has found no worker.
    is_busy: bool,
}

impl Drain {
    pub(crate) fn on_worker(&self) {
        self.0.change_quietly(|state| state.has_workers = true);
    }

    pub(crate) fn stopping(&self) -> Option<Stopping> {
        self.0.read(|state| state.shutdown.or(state.retirement))
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.0.read(|state| state.is_busy)
    }

    /// Sets the schedule of a shutdown. Returns true if the state machine's upkeep has to run.
    pub(crate) fn on_shutdown(&self, stopping: Stopping) -> bool {
        self.0.change(|state| {
            state.shutdown = Some(stopping);
            state.is_busy = state.has_workers;
            state.is_busy
        })
    }

    /// Like [`on_shutdown`](Self::on_shutdown). `None` lets the workers of a failed retirement resume.
    pub(crate) fn on_retirement(&self, stopping: Option<Stopping>) -> bool {
        self.0.change(|state| {
            state.retirement = stopping;
            state.is_busy = state.has_workers && state.shutdown.or(stopping).is_some();
            state.is_busy
        })
    }

    /// Records that an upkeep which began after the schedule was set has nothing left to wait for.
    pub(crate) fn on_drained(&self) {
        self.0.change(|state| state.is_busy = false);
    }

    /// Resolves if a retirement fails, so that the workers resume.
    pub(crate) async fn resumed(&self) {
        self.0.until(|state| state.shutdown.or(state.retirement).is_none().then_some(())).await;
    }

    pub(crate) async fn drained(&self) {
        self.0.until(|state| (!state.is_busy).then_some(())).await;
    }
}
