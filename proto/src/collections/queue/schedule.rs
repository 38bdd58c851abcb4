//! Keeps one run of a periodic job in a queue (QUE-52).
//!
//! The sender decides, and uses only commands that every version has. An `Expire` names the index of its
//! lease, so it has no effect if it is late, or if several hosts send it.

use alloc::{vec, vec::Vec};
use core::time::Duration;

use super::{Command, NewJob, Queue, leases::job_key};
use crate::{
    collections::{Expiry, Lease},
    time::Instant,
};

/// Returns the commands that make the queue follow the period of `run`, which is its delay.
#[must_use]
pub fn commands(
    queue: &Queue,
    expiry: &Expiry,
    run: NewJob,
    max_bytes: u64,
    now: Instant,
) -> Vec<Command> {
    let leases = queue.leases();
    let Some(id) = run.order_key.as_ref().and_then(|key| queue.jobs.first_in_order(key)) else {
        // The key of a removed run must not hold off the next one for a period that no longer applies.
        let outdated = queue.leases.of_key(&run).filter(|(key, _)| {
            leases.leased(key).is_some_and(|it| it.lease != Lease::For(run.delay_ms))
        });
        let push = Command::Push { jobs: vec![run], max_bytes };
        return outdated.map(|key| Command::Expire(vec![key])).into_iter().chain([push]).collect();
    };
    // After a delivery, the lease is a deadline or a backoff.
    let is_new = queue.jobs.get(id).is_some_and(|job| job.token == 0);
    let key = job_key(id);
    // A run is never postponed: hosts with different periods could otherwise keep it from starting.
    if is_new
        && let Some(leased) = leases.leased(&key)
        && let Lease::For(delay_ms) = leased.lease
        && delay_ms > run.delay_ms
        && let Some(left) = expiry.remaining(leases, &key, now)
        && left <= Duration::from_millis(delay_ms - run.delay_ms)
    {
        return vec![Command::Expire(vec![(key, leased.since)])];
    }
    Vec::new()
}
