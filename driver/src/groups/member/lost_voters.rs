//! Remembers that a group has shrunk because voters failed. Its status omits them (RAFT-19).

use std::time::Duration;

use mosaik_proto::{groups::Status, internal::sorted::SortedMap, raft::ReplicaId, time::Instant};

/// The absence after which a removed voter counts as failed. An online member may be 6 s behind, so
/// it can see a voter disconnect before it learns that the voter has handed over.
const MIN_ABSENCE: Duration = Duration::from_secs(6);

/// Tells the removal of unreachable voters from a graceful departure, by one member's statuses.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostVoters {
    absent: SortedMap<ReplicaId, Absence>,
    /// The number of voters before the loss, or zero if there is none.
    expected: usize,
    voters: usize,
}

/// A voter that is listed and not connected.
#[derive(Clone, Copy, Debug)]
struct Absence {
    since: Instant,
    /// The fewest voters meanwhile. A joint configuration lists more than the group has.
    voters: usize,
}

impl LostVoters {
    pub(crate) fn on_status(&mut self, status: &Status, now: Instant) {
        self.voters = status.voters.len();
        let mut before = std::mem::take(&mut self.absent);
        // A member that is cut off cannot tell whether the others have failed.
        if !status.online {
            return;
        }
        for voter in &status.voters {
            let earlier = before.remove(&voter.replica);
            if !voter.linked {
                let mut absence = earlier.unwrap_or(Absence { since: now, voters: self.voters });
                absence.voters = absence.voters.min(self.voters);
                self.absent.insert(voter.replica, absence);
            }
        }
        let failed = before.values().filter(|removed| now.since(removed.since) >= MIN_ABSENCE);
        self.expected = failed.map(|removed| removed.voters).fold(self.expected, usize::max);
        if self.voters - self.absent.len() >= self.expected {
            self.expected = 0;
        }
    }

    /// Returns how many voters the group lacks since it removed unreachable ones.
    pub(crate) const fn count(&self) -> usize {
        self.expected.saturating_sub(self.voters)
    }
}
