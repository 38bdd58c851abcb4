//! Runs the reads and the timer of a member's [`LeaseCore`] and [`ExpiryCheck`].

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};
use mosaik_proto::{
    Core as _, Outbox,
    internal::{
        expiry_check::{self, ExpiryCheck},
        lease::{Env, Input, LeaseCore, Output},
        step_once,
    },
    time::Instant,
};
use mosaik_storage::internal::Background;

use crate::{
    groups::{
        GroupFuture,
        client::{Client, read_barrier},
    },
    runtime::clock::Clock,
    shared::Shared,
    sync::{loop_monitor::LoopMonitor, watch::Watched},
};

/// The confirmations of a member by a quorum.
#[derive(Debug)]
pub(crate) struct Renewal {
    /// Notifies its listeners at each [`Output::Wake`].
    lease: Watched<LeaseCore>,
    expiry: Watched<ExpiryCheck>,
    client: Arc<Client>,
    clock: Clock,
    background: Background,
    monitor: Arc<LoopMonitor>,
}

/// What a step leaves to the task that follows the deadline.
struct Next {
    deadline: Option<Instant>,
    starts_read: bool,
}

impl Renewal {
    pub(crate) fn new(client: Arc<Client>, shared: &Shared) -> Self {
        Self {
            lease: Watched::default(),
            expiry: Watched::default(),
            client,
            clock: shared.clock.clone(),
            background: shared.background.clone(),
            monitor: Arc::clone(&shared.monitor),
        }
    }

    /// Starts the renewals, if they are not running.
    pub(crate) fn hold(self: &Arc<Self>) -> SessionHold {
        self.step(Input::Hold);
        SessionHold(Arc::clone(self))
    }

    /// Returns true if the last confirmation leaves time to start work.
    pub(crate) fn is_recent(&self) -> bool {
        self.lease.read(|lease| lease.is_recent(self.clock.uptime()))
    }

    /// Returns the uptime at which the latest successful read began.
    pub(crate) fn confirmed(&self) -> Option<Duration> {
        self.lease.read(LeaseCore::confirmed)
    }

    /// Records that a read which began at this uptime has been applied.
    pub(crate) fn confirm(self: &Arc<Self>, began: Duration) {
        self.step(Input::Confirmed(began));
    }

    /// COL-01: returns true if a read that began at or after `at` has succeeded. Otherwise starts
    /// one, and calls `on_success` after it.
    pub(crate) fn is_confirmed_since(
        self: &Arc<Self>,
        at: Instant,
        on_success: impl FnOnce() + Send + 'static,
    ) -> bool {
        let is_confirmed = self.expiry.read(|check| check.covers(at));
        if !is_confirmed {
            self.step_expiry(expiry_check::Input::Expired, on_success);
        }
        is_confirmed
    }

    fn step(self: &Arc<Self>, input: Input) -> Next {
        let mut out = Outbox::new();
        // The deadline is read under the step's lock. Otherwise a task that has to end could take
        // that of its successor.
        let deadline = self.lease.change_quietly(|lease| {
            // In this order, so that the deadline does not precede the uptime that it stands for.
            let uptime = self.clock.uptime();
            lease.handle(Env { now: self.clock.mono(), uptime }, input, &mut out);
            lease.deadline()
        });
        let mut next = Next { deadline, starts_read: false };
        for output in out.drain() {
            match output {
                Output::StartTimer => self.background.spawn(Arc::clone(self).run()),
                Output::Read => next.starts_read = true,
                Output::Wake => self.lease.change(|_| ()),
            }
        }
        next
    }

    async fn run(self: Arc<Self>) {
        let mut read = None;
        loop {
            let input = if self.client.is_closed() { Input::Closed } else { Input::Timeout };
            let next = self.step(input);
            let Some(deadline) = next.deadline else { return };
            if next.starts_read {
                read = Some(Box::pin(self.read()));
            }
            let mut tick = pin!(self.background.sleep(deadline.since(self.clock.mono())));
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

    async fn read(self: &Arc<Self>) {
        let is_confirmed = read_barrier::sync(&self.client).await.is_ok();
        self.step(if is_confirmed { Input::ReadSucceeded } else { Input::ReadFailed });
    }

    fn step_expiry(
        self: &Arc<Self>,
        input: expiry_check::Input,
        retry: impl FnOnce() + Send + 'static,
    ) {
        let output = self.expiry.change_quietly(|check| step_once(check, self.clock.mono(), input));
        match output {
            Some(expiry_check::Output::Read) => {
                let this = Arc::clone(self);
                self.background.spawn(async move {
                    let input = match read_barrier::sync(&this.client).await {
                        Ok(_) => expiry_check::Input::ReadSucceeded,
                        Err(_) => expiry_check::Input::ReadFailed,
                    };
                    this.step_expiry(input, retry);
                });
            }
            Some(expiry_check::Output::Retry) => retry(),
            None => {}
        }
    }
}

/// Keeps a member renewing its session, for a lock or a job.
#[derive(derive_more::Debug)]
#[debug("SessionHold {{ .. }}")]
pub struct SessionHold(Arc<Renewal>);

impl SessionHold {
    /// Returns true if the leader may end a session with this timeout.
    #[must_use]
    pub fn is_overdue(&self, timeout: Duration) -> bool {
        self.0.lease.read(|lease| lease.is_overdue(self.0.clock.uptime(), timeout))
    }

    /// Resolves once the last confirmation is recent enough to start work.
    pub fn confirmed(self) -> GroupFuture<()> {
        Box::pin(async move {
            let renewal = &self.0;
            let is_recent = |lease: &mut LeaseCore| lease.is_recent(renewal.clock.uptime());
            renewal.lease.until(|lease| is_recent(lease).then_some(())).await;
        })
    }

    /// Resolves at the next confirmation or tick. There are none once the member has closed.
    pub fn tick(&self) -> GroupFuture<()> {
        let tick = self.0.lease.listen();
        // The holder may run on another thread than the node, and must stop although that is stalled.
        match self.0.monitor.backup_tick() {
            Some(backup) => Box::pin(async move { _ = select(tick, backup).await }),
            None => Box::pin(tick),
        }
    }
}

impl Drop for SessionHold {
    fn drop(&mut self) {
        self.0.step(Input::Release);
    }
}
