//! Decides when a member has lost its locks and jobs (LOCK-04).
//!
//! The leader ends a session after a timeout without data from its member (COL-04). A successful
//! linearizable read shows that the leader had data at some time after the read *began*. The member
//! counts from that beginning, so no delay can make it give up later than the leader does.
//!
//! One series of reads serves all locks and jobs of the member, and runs only while it holds any.

use core::time::Duration;

use crate::{
    core::{Core, Outbox},
    limits,
    time::Instant,
};

/// The age of a session that was never confirmed. It exceeds every timeout, and is a multiple of
/// [`limits::MEMBER_PROBE`].
const NEVER_CONFIRMED: Duration = limits::SESSION_TIMEOUT_MAX.saturating_mul(2);

/// The renewal of one member's session.
#[derive(Debug, Default)]
pub struct LeaseCore {
    /// The number of locks and jobs that need the session.
    holds: usize,
    /// The uptime at which the latest successful read began.
    confirmed: Option<Duration>,
    state: State,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Stopped,
    Waiting {
        tick: Instant,
    },
    /// A read is pending, which began at the uptime `began`.
    Reading {
        tick: Instant,
        began: Duration,
    },
}

/// The clocks of a step.
#[derive(Clone, Copy, Debug)]
pub struct Env {
    /// The time by the clock of timers, which may stop while the host is suspended.
    pub now: Instant,
    /// The time by a clock that counts suspends, as the leader's does.
    pub uptime: Duration,
}

/// An input of [`LeaseCore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A lock or a job begins to need the session.
    Hold,
    /// Ends one [`Hold`](Self::Hold). The reads end at the next tick, unless another follows.
    Release,
    /// A holder's own read, which began at this uptime, has been applied.
    Confirmed(Duration),
    /// The response to an [`Output::Read`] if a quorum has confirmed it.
    ReadSucceeded,
    /// The response to an [`Output::Read`] otherwise.
    ReadFailed,
    /// The deadline has passed.
    Timeout,
    /// Replaces [`Timeout`](Self::Timeout) once the member has closed.
    Closed,
}

/// An output of [`LeaseCore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// The core has a deadline again. Follow it until there is none, and then drop any pending read.
    StartTimer,
    /// Start a linearizable read. Only a timeout causes this.
    Read,
    /// Wake the holders, because their session may have become confirmed or overdue.
    Wake,
}

impl Core for LeaseCore {
    type Env<'a> = Env;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env, input: Input, out: &mut Outbox<Output>) {
        match input {
            Input::Hold => self.on_hold(env, out),
            Input::Release => {
                debug_assert!(self.holds > 0, "each release ends a hold");
                self.holds = self.holds.saturating_sub(1);
            }
            Input::Confirmed(began) => self.confirm(env, began, out),
            Input::ReadSucceeded => {
                if let Some(began) = self.end_read() {
                    self.confirm(env, began, out);
                }
            }
            Input::ReadFailed => _ = self.end_read(),
            Input::Timeout => self.on_timeout(env, out),
            Input::Closed => self.stop(out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Stopped => None,
            State::Waiting { tick } | State::Reading { tick, .. } => Some(tick),
        }
    }
}

impl LeaseCore {
    /// Returns true if the leader may soon end a session with this timeout, or has done so.
    #[must_use]
    pub fn is_overdue(&self, uptime: Duration, timeout: Duration) -> bool {
        self.age(uptime) >= timeout.saturating_sub(limits::MEMBER_PROBE)
    }

    /// Returns true if the last confirmation leaves time to start work.
    #[must_use]
    pub fn is_recent(&self, uptime: Duration) -> bool {
        self.age(uptime) < limits::LOCK_UNCONFIRMED / 2
    }

    /// Returns the uptime at which the latest successful read began.
    #[must_use]
    pub const fn confirmed(&self) -> Option<Duration> {
        self.confirmed
    }

    fn age(&self, uptime: Duration) -> Duration {
        self.confirmed.map_or(NEVER_CONFIRMED, |began| uptime.saturating_sub(began))
    }

    fn on_hold(&mut self, env: Env, out: &mut Outbox<Output>) {
        self.holds += 1;
        if matches!(self.state, State::Stopped) {
            self.state = State::Waiting { tick: env.now };
            out.push(Output::StartTimer);
        }
    }

    fn confirm(&mut self, env: Env, began: Duration, out: &mut Outbox<Output>) {
        debug_assert!(began <= env.uptime, "a confirmation must not extend into the future");
        self.confirmed = self.confirmed.max(Some(began));
        out.push(Output::Wake);
    }

    /// Returns the uptime at which the pending read began.
    fn end_read(&mut self) -> Option<Duration> {
        let State::Reading { tick, began } = self.state else { return None };
        self.state = State::Waiting { tick };
        Some(began)
    }

    fn on_timeout(&mut self, env: Env, out: &mut Outbox<Output>) {
        if self.deadline().is_none_or(|tick| env.now < tick) {
            return;
        }
        if self.holds == 0 {
            return self.stop(out);
        }
        out.push(Output::Wake);
        // A session becomes overdue a multiple of the interval after a confirmation, so on a tick.
        let age = self.age(env.uptime);
        let late = Duration::from_nanos((age.as_nanos() % limits::MEMBER_PROBE.as_nanos()) as u64);
        let tick = env.now + (limits::MEMBER_PROBE - late);
        debug_assert!(
            env.now < tick && tick <= env.now + limits::MEMBER_PROBE,
            "a holder is woken within the margin by which it gives up early"
        );
        self.state = match self.state {
            State::Reading { began, .. } => State::Reading { tick, began },
            _ if age >= limits::MEMBER_PROBE => {
                out.push(Output::Read);
                State::Reading { tick, began: env.uptime }
            }
            _ => State::Waiting { tick },
        };
    }

    fn stop(&mut self, out: &mut Outbox<Output>) {
        self.state = State::Stopped;
        out.push(Output::Wake);
    }
}
