//! Runs the upkeep of a state machine: its timers, and the outcomes of its background commands.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, atomic::AtomicBool},
    task::{Context, Poll, Waker},
    time::Duration,
};

use mosaik_proto::{groups::Fact, limits, time::Instant};

use super::{
    commands::{Call, Ending, Refused, Until},
    encoding::{self, Unsendable},
    jobs::{Job, Work},
    machine::StateMachine,
    panics::guarded,
    site::Site,
    upkeep::{Here, Upkeep},
};
use crate::datum::Datum;

/// The shortest time between two log lines about the failures of one machine.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The upkeep of one state machine.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// The running timers, latest first. A timer cannot be moved, so only an earlier one is added.
    moments: Vec<Instant>,
    /// Commands without an outcome, oldest first; at most [`limits::UPKEEP_COMMANDS`].
    in_flight: VecDeque<Arc<Call>>,
    /// Failures since the last log line, and when the next line is allowed.
    failures: u64,
    next_log: Instant,
    /// True once the machine has called [`Here::require_upgraded`].
    upgraded_only: AtomicBool,
}

impl Alarms {
    /// Asks a machine, sends its commands, and sets the alarm. Not for machines that failed.
    pub(super) fn ask<M: StateMachine>(&mut self, machine: &mut M, site: &Site) {
        self.collect_outcomes(site);
        let wanted = guarded(|| machine.upkeep(&Here(site, &self.upgraded_only)));
        let Upkeep { commands, again } = wanted.unwrap_or_else(|why| {
            self.on_failure(&format_args!("the state machine panicked: {why}"), site);
            Upkeep::default()
        });
        commands.iter().for_each(|command| self.send(command, site));
        if let Some(at) = again {
            self.set(at, site);
        }
        if !self.in_flight.is_empty() {
            // A rejected command applies nothing, so nothing else would wake the machine.
            self.set(site.now() + limits::LEASE_AGAIN, site);
        }
    }

    /// Forgets what a machine that was replaced by an empty one has declared.
    pub(super) fn reset(&mut self, site: &Site) {
        if std::mem::take(self.upgraded_only.get_mut()) {
            site.out.fact(Fact::RequireUpgraded { group: site.out.group, required: false });
        }
    }

    fn collect_outcomes(&mut self, site: &Site) {
        let cx = &mut Context::from_waker(Waker::noop());
        while let Some(Poll::Ready(ending)) = self.in_flight.front().map(|call| call.poll(cx)) {
            self.in_flight.pop_front();
            match ending {
                Ending::Rejected(why) => self.on_failure(&why, site),
                Ending::Unknown => self.on_failure(&"the leader or the quorum was lost", site),
                // Committed, or the member has left or is fenced, which is reported elsewhere.
                _ => {}
            }
        }
    }

    fn send<C: Datum>(&mut self, command: &C, site: &Site) {
        // Readers run the same machine, and leave its commands to the writers.
        if !site.shown.view.read(|view| view.status.can_vote || view.writes_without_vote) {
            return;
        }
        let sent = if self.in_flight.len() < limits::UPKEEP_COMMANDS {
            site.callers.commands.call(Until::Applied, |batch, long| {
                encoding::write(command, batch, long, &site.callers.tracer)
            })
        } else {
            Err(Refused::Full)
        };
        let why = match sent {
            Ok((call, announce)) => {
                if announce {
                    site.out.announce();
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
        self.on_failure(&why, site);
    }

    /// Logs a failure, and has the machine asked again.
    fn on_failure(&mut self, cause: &dyn fmt::Display, site: &Site) {
        let now = site.now();
        self.failures += 1;
        if now >= self.next_log {
            let failures = std::mem::take(&mut self.failures);
            self.next_log = now + LOG_INTERVAL;
            tracing::warn!(
                group = %site.out.group,
                %cause,
                failures,
                "background work of a state machine failed and will be retried"
            );
        }
        self.set(now + limits::LEASE_AGAIN, site);
    }

    /// The alarm of this moment went off.
    pub(super) fn went_off(&mut self, at: Instant) {
        self.moments.retain(|set| *set > at);
    }

    /// Notes a moment. False if the machine is asked before it anyhow.
    fn add(&mut self, at: Instant) -> bool {
        let earlier = self.moments.last().is_none_or(|set| at < *set);
        if earlier {
            self.moments.push(at);
        }
        earlier
    }

    /// Has the machine asked at this moment, or earlier.
    pub(super) fn set(&mut self, at: Instant, site: &Site) {
        if !self.add(at) {
            return;
        }
        let (jobs, shown) = (Arc::clone(&site.jobs), Arc::clone(&site.shown));
        let over = async move { shown.view.until(|view| view.closed.then_some(())).await };
        site.background.call_at(at, over, move || jobs.push(Job::Work(Work::Upkeep(at))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A distant moment has one timer, however many nearer ones come and go.
    #[test]
    fn nearer_alarms_leave_nothing_behind() {
        let (far, mut alarms) = (Instant::from_millis(1_000_000), Alarms::default());
        assert!(alarms.add(far) && !alarms.add(far));
        for near in (1..100).map(Instant::from_millis) {
            assert!(alarms.add(near) && !alarms.add(far));
            alarms.went_off(near);
            assert_eq!(alarms.moments, [far]);
        }
    }
}
