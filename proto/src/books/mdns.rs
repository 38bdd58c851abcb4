//! The timing of an mDNS browse: when its initial scan is complete, and when it restarts (REACH-21).

use core::time::Duration;

use crate::time::Instant;

/// The time in which nodes respond to the first query.
const FIRST_RESPONSE: Duration = Duration::from_millis(250);
/// The time until the second query, which follows after a second, has left. A responder sends a
/// record at most once a second (RFC 6762, section 6), so it may ignore the first. A lone member
/// waits [`MEETING`](crate::limits::MEETING) more before it bootstraps, which covers the response.
const SECOND_RESPONSE: Duration = Duration::from_millis(1_050);
/// The interval at which a browse that has found no peer restarts. Without restarts, the interval
/// between queries doubles up to an hour, and nodes would meet long after an outage has ended.
const RESTART_ALONE: Duration = Duration::from_secs(60);
/// The interval at which an announced node that has peers restarts its browse, to find other
/// partitions of its network.
const RESTART_WITH_PEERS: Duration = Duration::from_secs(180);

/// The next step of a [`Browse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Report that the initial scan is complete.
    Complete,
    /// Restart the browse, which resets the backoff of its queries.
    Restart,
}

/// The timers of one process's mDNS browse for one network.
#[derive(Debug)]
pub struct Browse {
    started: Instant,
    complete: bool,
    deadline: Instant,
}

impl Browse {
    /// Creates the timers of a browse that starts at `now`.
    #[must_use]
    pub fn new(now: Instant) -> Self {
        Self { started: now, complete: false, deadline: now + FIRST_RESPONSE }
    }

    /// Handles the expiry of the [`deadline`](Self::deadline). `alone` is true if no node of another
    /// process has been found, and `announced` if a node of this process is announced.
    pub fn on_deadline(&mut self, now: Instant, alone: bool, announced: bool) -> Option<Operation> {
        let elapsed = now.since(self.started);
        if !self.complete && alone && elapsed < SECOND_RESPONSE {
            self.deadline = self.started + SECOND_RESPONSE;
            return None;
        }
        self.deadline = now + RESTART_ALONE;
        if !core::mem::replace(&mut self.complete, true) {
            return Some(Operation::Complete);
        }
        (alone || announced && elapsed >= RESTART_WITH_PEERS).then(|| {
            self.started = now;
            Operation::Restart
        })
    }

    /// Returns the time at which [`on_deadline`](Self::on_deadline) must be called.
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{Operation::*, *};

    /// Returns the operations of the first 200 seconds, with their times in milliseconds.
    fn run(alone: bool, announced: bool) -> Vec<(u64, Operation)> {
        let (mut browse, mut all) = (Browse::new(Instant::ZERO), Vec::new());
        while browse.deadline().as_millis() < 200_000 {
            let now = browse.deadline();
            all.extend(browse.on_deadline(now, alone, announced).map(|it| (now.as_millis(), it)));
        }
        all
    }

    #[test]
    fn reach_21_a_lone_node_waits_for_the_second_query_and_keeps_asking() {
        let expected =
            [(1_050, Complete), (61_050, Restart), (121_050, Restart), (181_050, Restart)];
        assert_eq!(run(true, true), expected);
    }

    #[test]
    fn reach_21_among_peers_only_announced_nodes_keep_asking() {
        assert_eq!(run(false, true), [(250, Complete), (180_250, Restart)]);
        assert_eq!(run(false, false), [(250, Complete)]);
    }
}
