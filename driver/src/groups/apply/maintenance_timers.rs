//! Runs [`StateMachine::upkeep`]: sets its timers and tracks the commands that it submits.

use std::{
    collections::VecDeque,
    fmt,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use mosaik_proto::{discovery::Abilities, groups::MachineInput, limits, time::Instant};

use super::{
    environment::Environment,
    jobs::{Job, Work},
    panics::guarded,
};
use crate::{
    datum::Datum,
    groups::{
        client::{
            command_queue::{Completion, Proposal, Refused, Until},
            encoding::{self, Unsendable},
        },
        maintenance::{Here, Requests, Upkeep},
        state_machine::StateMachine,
    },
    sync::watch::lock,
    telemetry::id_names,
};

/// The minimum time between two log lines about the upkeep failures of one state machine.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The timers and in-flight commands of one state machine's background work.
#[derive(Debug, Default)]
pub(crate) struct UpkeepTimers {
    /// The deadlines of the running timers, latest first. A timer cannot be moved, so a new one is
    /// only added if it is earlier than all others.
    moments: Vec<Instant>,
    /// Commands without an outcome, oldest first; at most [`limits::UPKEEP_COMMANDS`].
    in_flight: VecDeque<Arc<Proposal>>,
    /// Failures since the last log line, and when the next line is allowed.
    failures: u64,
    next_log: Instant,
    requests: Requests,
}

impl UpkeepTimers {
    /// Calls the state machine's `upkeep`, submits the commands that it returns and sets the next
    /// timer. Must not be called after the state machine has failed.
    pub(crate) fn run_upkeep<M: StateMachine>(&mut self, machine: &mut M, env: &Environment) {
        self.collect_outcomes(env);
        let is_draining = env.drain.is_busy();
        let wanted = guarded(|| machine.upkeep(&Here(env, &self.requests, &Some)));
        let Upkeep { commands, again } = wanted.unwrap_or_else(|why| {
            self.on_failure(&format_args!("`upkeep` {why}"), env);
            Upkeep::default()
        });
        commands.iter().for_each(|command| self.send(command, env));
        if !std::mem::take(self.requests.delays_stop.get_mut()) && is_draining {
            env.drain.on_drained();
            env.out.notify();
        }
        if let Some(at) = again {
            self.set(at, env);
        }
        if !self.in_flight.is_empty() {
            // A rejected command applies nothing, so nothing else would run upkeep again.
            self.set(env.now() + limits::LEASE_AGAIN, env);
        }
    }

    /// Forgets the abilities that the state machine required of members, after it was replaced by
    /// an empty one.
    pub(crate) fn reset(&mut self, env: &Environment) {
        if std::mem::take(&mut *lock(&self.requests.abilities)) != Abilities::NONE {
            let abilities = Abilities::NONE;
            env.out.report(MachineInput::RequireAbilities { abilities });
        }
    }

    fn collect_outcomes(&mut self, env: &Environment) {
        let cx = &mut Context::from_waker(Waker::noop());
        while let Some(Poll::Ready(completion)) = self.in_flight.front().map(|call| call.poll(cx)) {
            self.in_flight.pop_front();
            match completion {
                Completion::Rejected(why) => self.on_failure(&why, env),
                Completion::Unknown => self.on_failure(&"the leader or the quorum was lost", env),
                // Committed, or the member has left or is fenced, which is reported elsewhere.
                _ => {}
            }
        }
    }

    #[inline(never)]
    fn send<C: Datum>(&mut self, command: &C, env: &Environment) {
        // Read-only members run the same state machine, but only writers submit its commands.
        if !env.published.view.read(|view| view.status.can_vote || view.writes_without_vote) {
            return;
        }
        let sent = if self.in_flight.len() < limits::UPKEEP_COMMANDS {
            env.callers
                .commands
                .call(Until::Applied, encoding::prepare(command, &env.callers.tracer))
        } else {
            Err(Refused::Full)
        };
        let why = match sent {
            Ok((call, notify)) => {
                if notify {
                    env.out.notify();
                }
                return self.in_flight.push_back(call);
            }
            Err(Refused::Full) => "the write queue is full".to_owned(),
            Err(Refused::Unwritten(Unsendable::TooLarge(bytes))) => {
                format!("the command has {bytes} bytes, the limit is {}", limits::COMMAND_BYTES)
            }
            Err(Refused::Unwritten(Unsendable::Encoding(why))) => {
                format!("the command cannot be encoded: {why}")
            }
            Err(Refused::Unwritten(Unsendable::Decoding(why))) => {
                format!("the command cannot be decoded: {why}")
            }
            // The group was left.
            Err(_) => return,
        };
        self.on_failure(&why, env);
    }

    /// Logs a failure, with a rate limit, and schedules a retry.
    fn on_failure(&mut self, cause: &dyn fmt::Display, env: &Environment) {
        let now = env.now();
        self.failures += 1;
        if now >= self.next_log {
            let failures = std::mem::take(&mut self.failures);
            self.next_log = now + LOG_INTERVAL;
            tracing::warn!(
                group = %id_names::title(&env.out.group),
                %cause,
                failures,
                "background work of a state machine failed and will be retried"
            );
        }
        self.set(now + limits::LEASE_AGAIN, env);
    }

    /// Forgets the timers that are due at or before `at`.
    pub(crate) fn on_fired(&mut self, at: Instant) {
        self.moments.retain(|set| *set > at);
    }

    /// Records a deadline. Returns false if a timer already fires at or before it.
    fn add(&mut self, at: Instant) -> bool {
        let earlier = self.moments.last().is_none_or(|set| at < *set);
        if earlier {
            self.moments.push(at);
        }
        earlier
    }

    /// Ensures that the state machine's `upkeep` is called at `at` or earlier.
    pub(crate) fn set(&mut self, at: Instant, env: &Environment) {
        if !self.add(at) {
            return;
        }
        let (jobs, published) = (Arc::clone(&env.jobs), Arc::clone(&env.published));
        let over = async move { published.view.until(|view| view.closed.then_some(())).await };
        env.background.call_at(at, over, move || jobs.push(Job::Work(Work::Upkeep(at))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A distant deadline keeps a single timer, however many earlier timers fire before it.
    #[test]
    fn earlier_timers_do_not_duplicate_a_distant_one() {
        let (far, mut timers) = (Instant::from_millis(1_000_000), UpkeepTimers::default());
        assert!(timers.add(far) && !timers.add(far));
        for near in (1..100).map(Instant::from_millis) {
            assert!(timers.add(near) && !timers.add(far));
            timers.on_fired(near);
            assert_eq!(timers.moments, [far]);
        }
    }
}
