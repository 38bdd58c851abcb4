//! Measures how long the group is unavailable.

use std::{fmt, time::Duration};

/// Tracks which members are up and when commands are acknowledged. Times are in nanoseconds.
#[derive(Debug)]
pub(super) struct Availability {
    members: Vec<Life>,
    /// The time of the last acknowledgement.
    last: u64,
    /// The time of the last fault or repair, which restarts the measurement of a stall.
    since: u64,
    stalls: Stalls,
}

#[derive(Clone, Copy, Debug, Default)]
struct Life {
    runs: bool,
    cut: bool,
    /// The time at which the member came back, cleared when it acknowledges a command.
    returned: Option<u64>,
}

/// Statistics on the periods in which a group was unavailable although a majority was up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stalls {
    /// The longest time without an acknowledgement, from an incident or the last one on.
    pub longest: Duration,
    /// The time at which the longest stall ended.
    pub ended: Duration,
    /// The longest time from a return of a member to the first command that it acknowledged.
    pub slowest_return: Duration,
    /// The number of restarts and reconnects after which the member acknowledged a command.
    pub returns: u64,
    /// Times without service of over a second.
    pub over_a_second: u64,
}

impl fmt::Display for Stalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { longest, ended, slowest_return, returns, over_a_second } = self;
        write!(
            f,
            "longest stall: {longest:.2?} (at {ended:.1?}), over a second: {over_a_second}; \
             members back: {returns}, the slowest after {slowest_return:.2?}"
        )
    }
}

/// An event in a member's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    Started,
    Killed,
    Cut,
    Healed,
}

impl Availability {
    pub(super) fn new(members: usize) -> Self {
        Self {
            members: vec![Life::default(); members],
            last: 0,
            since: 0,
            stalls: Stalls::default(),
        }
    }

    fn has_majority(&self) -> bool {
        let there = self.members.iter().filter(|life| life.runs && !life.cut).count();
        there > self.members.len() / 2
    }

    /// Records a fault or repair of a member, and restarts all running measurements.
    pub(super) fn incident(&mut self, member: usize, incident: Incident, now: u64) {
        self.end_stall(now);
        let life = &mut self.members[member];
        match incident {
            Incident::Started => *life = Life { runs: true, cut: false, returned: Some(now) },
            Incident::Killed => *life = Life { runs: false, returned: None, ..*life },
            Incident::Cut => (life.cut, life.returned) = (true, None),
            Incident::Healed => {
                (life.cut, life.returned) = (false, life.runs.then_some(now));
            }
        }
        self.since = now;
        let waiting = self.members.iter_mut().filter_map(|life| life.returned.as_mut());
        waiting.for_each(|returned| *returned = now);
    }

    /// A command that was executed at this member is acknowledged.
    pub(super) fn acknowledged(&mut self, member: usize, now: u64) {
        self.end_stall(now);
        self.last = now;
        if let Some(returned) = self.members[member].returned.take() {
            let took = Duration::from_nanos(now - returned);
            self.stalls.slowest_return = self.stalls.slowest_return.max(took);
            self.stalls.returns += 1;
        }
    }

    /// Closes the present time without service and keeps it if it is the longest.
    pub(super) fn end_stall(&mut self, now: u64) {
        let stall = self.stalled(now);
        self.stalls.over_a_second += u64::from(stall > Duration::from_secs(1));
        if stall > self.stalls.longest {
            (self.stalls.longest, self.stalls.ended) = (stall, Duration::from_nanos(now));
        }
    }

    /// How long nothing has been acknowledged although a majority is there.
    pub(super) fn stalled(&self, now: u64) -> Duration {
        let since = self.last.max(self.since);
        Duration::from_nanos(if self.has_majority() { now.saturating_sub(since) } else { 0 })
    }

    /// True if the member has acknowledged a command since it came back.
    pub(super) fn is_back(&self, member: usize) -> bool {
        self.members[member].returned.is_none()
    }

    pub(super) const fn stalls(&self) -> Stalls {
        self.stalls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn availability() -> Availability {
        let mut availability = Availability::new(3);
        (0..3).for_each(|member| availability.incident(member, Incident::Started, 0));
        (0..3).for_each(|member| availability.acknowledged(member, SECOND));
        availability
    }

    #[test]
    fn a_majority_that_does_not_serve_stalls() {
        let mut availability = availability();
        availability.incident(0, Incident::Killed, 3 * SECOND);
        assert_eq!(availability.stalls().longest, Duration::from_secs(2), "before the kill");
        assert_eq!(availability.stalled(7 * SECOND), Duration::from_secs(4));
        availability.acknowledged(1, 7 * SECOND);
        let Stalls { longest, ended, over_a_second, .. } = availability.stalls();
        assert_eq!((longest.as_secs(), ended.as_secs(), over_a_second), (4, 7, 2));
    }

    #[test]
    fn a_minority_owes_nothing() {
        let mut availability = availability();
        availability.incident(0, Incident::Killed, SECOND);
        availability.incident(1, Incident::Cut, SECOND);
        assert_eq!(availability.stalled(90 * SECOND), Duration::ZERO);
        availability.incident(1, Incident::Healed, 90 * SECOND);
        assert_eq!(availability.stalled(92 * SECOND), Duration::from_secs(2));
        availability.acknowledged(2, 92 * SECOND);
        assert_eq!(availability.stalls().longest, Duration::from_secs(2));
    }

    #[test]
    fn returns_are_measured_from_the_last_incident() {
        let mut availability = availability();
        availability.incident(0, Incident::Killed, 2 * SECOND);
        availability.incident(0, Incident::Started, 3 * SECOND);
        assert!(!availability.is_back(0));
        availability.incident(1, Incident::Killed, 5 * SECOND);
        availability.acknowledged(2, 6 * SECOND);
        assert!(!availability.is_back(0));
        availability.acknowledged(0, 8 * SECOND);
        assert!(availability.is_back(0));
        assert_eq!(availability.stalls().slowest_return, Duration::from_secs(3));
        assert_eq!(availability.stalls().returns, 4);
    }
}
