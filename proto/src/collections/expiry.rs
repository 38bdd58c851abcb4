//! Expiry of TTL entries and ephemeral entries (COL-01 to COL-07, COL-18 to COL-21).
//!
//! Members share no clock. Each one times an entry from the moment it applied the write, and the
//! leader removes it through the log, so all members remove it at the same index and never early.
//! The leader also writes the age of the entries to the log, from which a restarted member continues.
//!
//! Nothing here is replicated state: members may disagree about it without diverging.

mod batch;
mod command_ages;
mod exact_ages;
mod invariants;
mod member;
mod sessions;
mod timers;

use alloc::vec::Vec;
use core::time::Duration;

pub use self::member::{Member, Outage};
use self::{batch::Batch, sessions::Holders, timers::Timers};
use super::{
    Blob, Lease, Table,
    table::{Command, Step},
};
use crate::{
    groups::Index,
    ids::PeerId,
    limits,
    time::{Instant, earliest},
    wire,
};

/// Marks an [`End`](Command::End) as a checkpoint. No lease has this index, so the command changes
/// nothing.
const CHECKPOINT: Index = Index::ZERO;

/// The state of the local member, passed to [`Expiry::poll`].
#[derive(Clone, Copy, Debug)]
pub struct Env {
    /// The member's monotonic time.
    pub now: Instant,
    /// The member's id, if it has caught up and can reach a quorum.
    pub online_as: Option<PeerId>,
    /// True if the member is online and the leader.
    pub leads: bool,
}

/// Decides, on one member, which entries of a [`Table`] have expired.
#[derive(Debug)]
pub struct Expiry {
    /// The number of this process's [`Session`](super::Session).
    session: [u8; 8],
    timers: Timers,
    holders: Holders,
    /// Keys that may have got or lost a TTL since the last poll.
    written: Vec<Blob>,
    /// The checkpoints of other processes that have arrived since the last poll.
    checkpoints: Vec<Vec<(Index, u64)>>,
    /// The share of the expiry window that proposed removals use, and the time at which they count
    /// as lost.
    in_flight: (usize, Instant),
}

impl Expiry {
    /// Creates the expiry state for an empty table, in the process with this session number.
    #[must_use]
    pub fn new(session: [u8; 8]) -> Self {
        Self {
            session,
            timers: Timers::default(),
            holders: Holders::default(),
            written: Vec::new(),
            checkpoints: Vec::new(),
            in_flight: (0, Instant::ZERO),
        }
    }

    /// Returns the expiry state for a table that was restored from a later snapshot of the same
    /// log.
    #[must_use]
    pub fn restored(&self) -> Self {
        Self { timers: self.timers.restored(), ..Self::new(self.session) }
    }

    /// Takes over the timers of another state for the same table, which may have another session.
    pub fn take_over(&mut self, other: &mut Self) {
        core::mem::swap(self, other);
        if self.session != other.session {
            core::mem::swap(&mut self.session, &mut other.session);
            core::mem::swap(&mut self.holders, &mut other.holders);
        }
    }

    /// The number of this process's session.
    #[must_use]
    pub const fn session(&self) -> [u8; 8] {
        self.session
    }

    /// Returns what is left of a key's TTL by this member's timer, or `None` if it has no TTL.
    #[must_use]
    pub fn remaining(&self, table: &Table, key: &[u8], now: Instant) -> Option<Duration> {
        self.timers.remaining(key, *table.leased(key)?, now)
    }

    /// Observes a command that is being applied to the table.
    pub fn on_command(&mut self, command: &Command) {
        match command {
            Command::Transact { then, or_else, .. } => {
                for step in then.iter().chain(or_else) {
                    match step {
                        Step::Lend(key, _, Lease::For(_)) | Step::Renew(key) => {
                            self.written.push(key.clone());
                        }
                        Step::Lend(key, _, Lease::While(session)) => {
                            self.holders.on_write(session);
                            self.on_overwrite(key);
                        }
                        Step::Set(key, _) | Step::Remove(key) => self.on_overwrite(key),
                        Step::Update(..) => {}
                    }
                }
            }
            Command::Insert(pairs) => pairs.iter().for_each(|(key, _)| self.on_overwrite(key)),
            Command::Remove(keys) => keys.iter().for_each(|key| self.on_overwrite(key)),
            Command::Clear => self.timers.clear(),
            Command::End(keys) => match &keys[..] {
                [(bytes, CHECKPOINT)] => match wire::decode::<([u8; 8], Vec<_>)>(bytes) {
                    Ok((session, ages)) if session == self.session => {
                        if ages.is_empty() {
                            self.timers.exact_ages().on_request_applied();
                        }
                    }
                    Ok((_, ages)) => self.checkpoints.push(ages),
                    Err(error) => tracing::warn!(%error, "ignoring a malformed TTL checkpoint"),
                },
                keys => self.in_flight.0 = self.in_flight.0.saturating_sub(batch::weight(keys)),
            },
            Command::EnableVersions => {}
        }
    }

    /// Notes a key that may lose its TTL, so that its timer does not stay until the deadline.
    fn on_overwrite(&mut self, key: &Blob) {
        if self.timers.contains(key) {
            self.written.push(key.clone());
        }
    }

    /// Schedules a new TTL checkpoint after a snapshot, because snapshots do not contain one.
    pub const fn on_snapshot(&mut self) {
        self.timers.checkpoint_now();
    }

    /// True if polling would do nothing.
    #[must_use]
    pub fn is_idle(&self, table: &Table) -> bool {
        !table.has_leases()
            && self.written.is_empty()
            && self.checkpoints.is_empty()
            && self.timers.is_idle()
            && self.holders.is_idle()
    }

    /// Does a bounded amount of work. Returns the commands to propose, and when to poll again
    /// unless a command is applied first.
    pub fn poll(
        &mut self,
        table: &Table,
        env: Env,
        member: &mut impl Member,
    ) -> (Vec<Command>, Option<Instant>) {
        let now = env.now;
        // The extra budget keeps expiry from falling behind a steady stream of writes.
        let budget = limits::EXPIRY_KEYS + self.written.len();
        let written = core::mem::take(&mut self.written);
        for ages in core::mem::take(&mut self.checkpoints) {
            self.timers.on_checkpoint(&ages, env, member.can_vote());
        }
        self.timers.update(table, env, &written);
        self.holders.update(table, env, self.session, member);
        if now >= self.in_flight.1 {
            self.in_flight.0 = 0;
        }
        let room = self.in_flight.0 < limits::EXPIRY_WINDOW;
        let mut batch = Batch::new(if room { budget } else { 0 });
        // A member may be waiting for a lock, so ephemeral entries go first.
        let holders = self.holders.collect(table, now, &mut batch, member);
        let timers = self.timers.collect(table, env, budget, &mut batch, member);
        let mut commands = Vec::new();
        let weight = batch.weight();
        if weight > 0 {
            self.in_flight = (self.in_flight.0 + weight, now + limits::LEASE_AGAIN);
        }
        let keys = batch.into_keys();
        if !keys.is_empty() {
            commands.push(Command::End(keys));
        }
        let exchanged = self.timers.exchange(env, member.can_vote());
        for ages in self.timers.checkpoint(env).into_iter().chain(exchanged) {
            let bytes = wire::encode(&(self.session, ages));
            commands.push(Command::End(Vec::from([(Blob::from(&bytes[..]), CHECKPOINT)])));
        }
        if env.online_as.is_none() && self.timers.exact_ages().has_request() {
            // The next host of a rolling restart stops soon after this one is online.
            member.poll_when_online();
        }
        // With a full window, the next applied removal causes a poll.
        let removals = earliest([holders, timers]);
        let removals = removals.map(|at| if room { at } else { at.max(self.in_flight.1) });
        let next = earliest([removals, self.timers.deadline(), self.holders.deadline()]);
        (commands, next.map(|at| at.max(now)))
    }
}

#[cfg(test)]
mod tests;
