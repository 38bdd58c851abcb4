//! Ends a job's grant on its worker before the leader can act on its deadline (QUE-45, QUE-46).
//!
//! The leader times a deadline from its commit, of which the worker may hear arbitrarily late. So the
//! worker counts from a time that is known to precede the commit: the start of the last read that did
//! not show the deadline. [`logged_ms`] adds what that costs, so that the job still gets its full time.
//!
//! All times are by the clock that counts suspends.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Command, JobId, Queue, Receipt};
use crate::{
    collections::{Lease, Leased},
    groups::Index,
    limits,
    support::sorted::SortedMap,
};

/// A job that has this long can start before the restart of its deadline, and often needs none.
const AMPLE: Duration = Duration::from_secs(10);

/// Returns the timeout that a worker puts into a command, for the one that the program has asked for.
#[must_use]
pub const fn logged_ms(timeout_ms: u64) -> u64 {
    timeout_ms.saturating_add(limits::DEADLINE_GRACE.as_millis() as u64)
}

/// The deadlines of the jobs of one process in one queue.
#[derive(Debug)]
pub struct Deadlines {
    /// The deliveries by token. Those that have ended stay until the next full pass.
    grants: SortedMap<u64, Grant>,
    /// Every deadline that is not in `grants` was committed after this time.
    complete_at: Duration,
    /// The queue's last token at the last poll.
    polled_token: u64,
    next_pass: Duration,
}

#[derive(Debug)]
struct Grant {
    id: JobId,
    /// The command that has last started the deadline.
    since: Index,
    /// This process has sent no `Extend` for the delivery before this time.
    first_seen: Duration,
    /// When the job is reported as lost, and the latest time to which that could be delayed.
    end: Duration,
    safe_until: Duration,
    /// When to restart the deadline, because `end` leaves the job less than its time.
    restart: Option<Duration>,
    /// The restarts that were sent and not seen yet. They must not cause further ones.
    restarts_in_flight: u32,
    /// True once a worker has asked for the delivery after its end.
    was_revived: bool,
}

impl Deadlines {
    /// Creates the state, before the first worker with a timeout joins.
    #[must_use]
    pub const fn new(now: Duration) -> Self {
        Self { grants: SortedMap::new(), complete_at: now, polled_token: 0, next_pass: now }
    }

    /// Returns true if a worker may start this delivery. Otherwise its deadline is restarted or passes.
    pub fn may_start(&mut self, queue: &Queue, receipt: Receipt, now: Duration) -> bool {
        let Some(grant) = self.observe(queue, receipt, now) else { return true };
        // Only once, because a timeout may be too short for any worker.
        if grant.end <= now && !core::mem::replace(&mut grant.was_revived, true) {
            grant.restart.get_or_insert(now);
        }
        grant.restart.is_none() && now < grant.safe_until || grant.end >= now + AMPLE
    }

    /// Returns true if the leader may soon end this delivery for its deadline.
    pub fn has_passed(&mut self, queue: &Queue, receipt: Receipt, now: Duration) -> bool {
        self.observe(queue, receipt, now).is_some_and(|grant| grant.end <= now)
    }

    /// Notes the deliveries to the process with this session, and returns the commands that restart
    /// deadlines. `queue` must have every command that was committed before the time `confirmed`.
    pub fn poll(
        &mut self,
        queue: &Queue,
        session: [u8; 8],
        confirmed: Duration,
        now: Duration,
    ) -> Vec<Command> {
        let mut after = core::mem::replace(&mut self.polled_token, queue.last_token);
        if confirmed > self.complete_at || now >= self.next_pass {
            after = 0;
            self.next_pass = now + limits::MEMBER_PROBE / 2;
            self.grants.retain(|token, it| queue.is_running(Receipt { id: it.id, token: *token }));
        }
        let mut commands = Vec::new();
        for receipt in queue.deliveries_after(session, after) {
            if let Some(grant) = self.observe(queue, receipt, now)
                && grant.restart.is_some_and(|at| at <= now)
            {
                grant.restart = Some(now + limits::LEASE_AGAIN);
                grant.restarts_in_flight += 1;
                commands.push(Command::Extend { receipt, time_ms: 0 });
            }
        }
        // Last, because the deadlines that this pass has found may be older than the read.
        self.complete_at = self.complete_at.max(confirmed);
        commands
    }

    /// Brings a delivery's grant up to date. Returns `None` if it has no deadline.
    fn observe(&mut self, queue: &Queue, receipt: Receipt, now: Duration) -> Option<&mut Grant> {
        let Leased { lease: Lease::For(ms), since } = queue.leases.of_job(receipt.id)? else {
            return None;
        };
        let timeout = Duration::from_millis(ms);
        let full = now + timeout.saturating_sub(limits::DEADLINE_GRACE);
        // The margin is the time within which a job is woken.
        let safe = |start: Duration| start + timeout.saturating_sub(limits::MEMBER_PROBE);
        let complete_at = self.complete_at;
        let grant = self.grants.entry(receipt.token).or_insert_with(|| {
            let end = full.min(safe(complete_at));
            let due = if end >= now + 2 * AMPLE { now + limits::LEASE_AGAIN } else { now };
            Grant {
                id: receipt.id,
                since,
                first_seen: now,
                end,
                safe_until: safe(complete_at),
                restarts_in_flight: 0,
                was_revived: false,
                restart: (end < full).then_some(due),
            }
        });
        if core::mem::replace(&mut grant.since, since) != since {
            grant.safe_until = safe(complete_at.max(grant.first_seen));
            grant.end = full.min(grant.safe_until);
            // The program has extended the deadline while reads failed. They should resume shortly.
            let is_short = grant.restarts_in_flight == 0 && grant.end + limits::MEMBER_PROBE < full;
            grant.restart = is_short.then(|| now + 2 * limits::MEMBER_PROBE);
            grant.restarts_in_flight = grant.restarts_in_flight.saturating_sub(1);
        }
        Some(grant)
    }
}
