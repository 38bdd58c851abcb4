//! The linearizable reads by which a member knows that the leader hears from it (LOCK-04).
//!
//! One series of reads serves all locks and jobs of the member, and runs only while it holds any.

use std::{fmt, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_proto::{limits, time::Instant};

use crate::{
    groups::{
        GroupFuture,
        client::{Client, read_barrier},
    },
    runtime::{blocking::Background, clock::Clock},
    shared::Shared,
    sync::loop_monitor::LoopMonitor,
    sync::watch::Watched,
};

/// The last confirmation of a member by a quorum.
#[derive(Debug)]
pub(crate) struct Renewal {
    /// Changes with each confirmation, and every [`limits::MEMBER_PROBE`] while there are holds.
    state: Watched<State>,
    client: Arc<Client>,
    clock: Clock,
    background: Background,
    monitor: Arc<LoopMonitor>,
}

#[derive(Debug, Default)]
struct State {
    holds: usize,
    is_running: bool,
    /// When the last successful read began, by [`Clock::uptime`].
    confirmed: Option<Duration>,
    /// The same for the leader's own reads, by the clock of its timers.
    leader_confirmed: Option<Instant>,
    leader_is_reading: bool,
}

impl Renewal {
    pub(crate) fn new(client: Arc<Client>, shared: &Shared) -> Self {
        let (clock, background) = (shared.clock.clone(), shared.background.clone());
        Self {
            state: Watched::default(),
            client,
            clock,
            background,
            monitor: Arc::clone(&shared.monitor),
        }
    }

    /// Starts the renewals, if they are not running.
    pub(crate) fn hold(self: &Arc<Self>) -> SessionHold {
        let was_running = self.state.change_quietly(|state| {
            state.holds += 1;
            std::mem::replace(&mut state.is_running, true)
        });
        if !was_running {
            self.background.spawn(Arc::clone(self).run());
        }
        SessionHold(Arc::clone(self))
    }

    /// Returns the time since the last confirmation.
    pub(crate) fn age(&self) -> Duration {
        self.age_of(self.state.read(|state| state.confirmed))
    }

    /// Records that a read or a write which began at this uptime has been applied.
    pub(crate) fn confirm(&self, began: Duration) {
        self.state.change(|state| state.confirmed = state.confirmed.max(Some(began)));
    }

    /// COL-01: returns true if a read that began at or after `at` has succeeded. Otherwise starts
    /// one, and calls `on_success` after it.
    pub(crate) fn is_confirmed_since(
        self: &Arc<Self>,
        at: Instant,
        on_success: impl FnOnce() + Send + 'static,
    ) -> bool {
        if self.state.read(|state| state.leader_confirmed >= Some(at)) {
            return true;
        }
        if !self.state.change_quietly(|state| std::mem::replace(&mut state.leader_is_reading, true))
        {
            let this = Arc::clone(self);
            self.background.spawn(async move {
                let began = this.clock.mono();
                let is_confirmed = read_barrier::sync(&this.client).await.is_ok();
                this.state.change_quietly(|state| {
                    state.leader_is_reading = false;
                    state.leader_confirmed =
                        state.leader_confirmed.max(is_confirmed.then_some(began));
                });
                if is_confirmed {
                    on_success();
                }
            });
        }
        false
    }

    async fn run(self: Arc<Self>) {
        let mut read = None;
        while self.keeps_running() {
            let age = self.age();
            if read.is_none() && age >= limits::MEMBER_PROBE {
                read = Some(Box::pin(self.read()));
            }
            // Each deadline is a multiple of the interval after a confirmation, so it falls on a tick.
            let late = age.as_nanos() % limits::MEMBER_PROBE.as_nanos();
            let wait = limits::MEMBER_PROBE - Duration::from_nanos(late as u64);
            let mut tick = pin!(self.background.sleep(wait));
            match &mut read {
                Some(pending) => {
                    if let Either::Left(_) = select(pending, &mut tick).await {
                        read = None;
                        tick.await;
                    }
                }
                None => tick.await,
            }
        }
    }

    async fn read(&self) {
        let began = self.clock.uptime();
        if read_barrier::sync(&self.client).await.is_ok() {
            self.confirm(began);
        }
    }

    /// Wakes the tasks that wait for a deadline. Returns false if the renewals have ended.
    fn keeps_running(&self) -> bool {
        let is_closed = self.client.is_closed();
        self.state.change(|state| {
            state.is_running = state.holds > 0 && !is_closed;
            state.is_running
        })
    }

    fn age_of(&self, confirmed: Option<Duration>) -> Duration {
        // Long enough for every timeout, and a multiple of the interval.
        confirmed
            .map_or(2 * limits::SESSION_TIMEOUT_MAX, |at| self.clock.uptime().saturating_sub(at))
    }
}

/// Keeps a member renewing its session, for a lock or a job.
pub struct SessionHold(Arc<Renewal>);

impl SessionHold {
    /// Returns true if the leader may end a session with this timeout.
    #[must_use]
    pub fn is_overdue(&self, timeout: Duration) -> bool {
        self.0.age() >= timeout.saturating_sub(limits::MEMBER_PROBE)
    }

    /// Resolves once the last confirmation is recent enough to start work.
    #[must_use]
    pub fn confirmed(self) -> GroupFuture<()> {
        Box::pin(async move {
            let renewal = &self.0;
            let is_recent = |state: &mut State| is_recent(renewal.age_of(state.confirmed));
            renewal.state.until(|state| is_recent(state).then_some(())).await;
        })
    }

    /// Resolves at the next confirmation or tick. There are none once the member has closed.
    #[must_use]
    pub fn tick(&self) -> GroupFuture<()> {
        let tick = self.0.state.listen();
        // The holder may run on another thread than the node, and must stop although that is stalled.
        match self.0.monitor.backup_tick() {
            Some(backup) => Box::pin(async move { _ = select(tick, backup).await }),
            None => Box::pin(tick),
        }
    }
}

/// Returns true if a confirmation of this age leaves time to start work.
pub(crate) fn is_recent(age: Duration) -> bool {
    age < limits::LOCK_UNCONFIRMED / 2
}

impl Drop for SessionHold {
    fn drop(&mut self) {
        self.0.state.change_quietly(|state| state.holds -= 1);
    }
}

impl fmt::Debug for SessionHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionHold").finish_non_exhaustive()
    }
}
