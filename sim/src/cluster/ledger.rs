//! The ledger: what users were told, and the checks of what they may rely on.

mod history;
mod violation;
mod wrong_read;

use std::{collections::BTreeMap, fmt};

use mosaik_collections::Error;
use mosaik_driver::{
    Datum,
    groups::{CallError, CommandError, StateMachine},
};
use mosaik_json::ErrorKind;
use mosaik_proto::{
    groups::Rejection,
    internal::sorted::{SortedMap, SortedSet},
    time::Instant,
};

pub use self::violation::Rule;
pub(crate) use self::{
    history::History,
    violation::Violation,
    wrong_read::{Missed, WrongRead},
};
use crate::net::HostId;

/// The records of all workloads. It outlives every process.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// One history for each workload.
    pub(super) histories: Vec<History>,
    /// The last time at which an operation of a workload completed on a host.
    pub(super) progress: SortedMap<(usize, HostId), Instant>,
    /// The last error of a workload on a host since then, which explains a lack of progress.
    pub(super) errors: SortedMap<(usize, HostId), String>,
    /// The workloads and hosts whose last error is that of an operation which adds no data.
    pub(super) needs_no_room: SortedSet<(usize, HostId)>,
    /// The incidents that have begun, and the hosts that were lost permanently.
    pub(super) disruptions: usize,
    /// The time at which the quorum was last lost permanently.
    pub(super) last_recovery: Option<Instant>,
    /// Violations that the cluster has yet to look at.
    pub(super) violations: Vec<Violation>,
    pub(super) excused: BTreeMap<Excuse, u64>,
    /// The races of writes with a deletion whose result was checked.
    pub(super) deletion_races: u64,
    pub(super) restores: Vec<Restore>,
    /// The server and the name of a store that its next start may find corrupt.
    pub(super) corrupt_store: Option<(HostId, String)>,
    /// The source of the ids of writes, and of the order of moments.
    counter: u64,
}

/// A point in the order of all operations. Many share one instant, because polls take no time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    pub(super) time: Instant,
    order: u64,
}

/// What the result of a write promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The write is durable.
    Acknowledged,
    /// The write was not applied, and never will be.
    Refused,
    /// Like `Refused`, for lack of space. It counts as progress on small volumes.
    DiskFull,
    /// The write may be applied, now or later.
    Unknown,
}

/// A [restore](crate::Action::Restore): all members were stopped, and all volumes were emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restore {
    /// The server that was backed up.
    pub source: HostId,
    /// The backup has what its server had stored before this time. [`Excuse::Restore`] covers the rest.
    pub backup_begun: Instant,
    /// The server on which the backup was restored.
    pub target: HostId,
    /// The time at which the volumes were emptied.
    pub begun: Instant,
}

/// A reason for which the ledger does not apply a rule. `Display` cites the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Excuse {
    /// A restore loses the writes after the backup.
    Restore,
    /// `recover` loses the writes that only the lost voters had.
    Recover,
    /// Writes that add data are refused before they fill a quorum's disks.
    DiskFull,
    /// A signal describes a process that is not frozen.
    Frozen,
    /// A node without a data directory finds the network only through a seed, and a new group needs it.
    SeedDown,
    /// An idle node keeps dialling lost peers and seeds, within a budget.
    Redial,
    /// Tokens can fall if a restore or recovery follows another, on a host whose clock is behind.
    Clock,
    /// An eventual collection whose store is corrupt at a start loses the writes that no peer had.
    CorruptStore,
    /// A worker that is lost between a job's `Start` and its first instruction is charged for it.
    LostAtStart,
}

impl Ledger {
    pub(super) const fn moment(&mut self, time: Instant) -> Moment {
        Moment { time, order: self.next_id() }
    }

    pub(super) const fn next_id(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(super) fn excuse(&mut self, excuse: Excuse, count: u64) {
        if count > 0 {
            *self.excused.entry(excuse).or_default() += count;
        }
    }

    /// Records that the cluster returns to a backup, which has everything up to `begun` and nothing
    /// after `ended`.
    pub(super) fn restore(&mut self, begun: Moment, ended: Moment) {
        let histories = self.histories.iter_mut();
        let lost = histories.map(|history| history.roll_back(begun, Some(ended))).sum();
        self.excuse(Excuse::Restore, lost);
    }

    /// Like [`restore`](Self::restore), for one workload.
    pub(super) fn restore_one(&mut self, workload: usize, begun: Moment, ended: Moment) {
        let lost = self.histories[workload].roll_back(begun, Some(ended));
        self.excuse(Excuse::Restore, lost);
    }

    /// Records that the indexes are about to jump to the time of a clock that may be wrong.
    pub(super) fn distrust_clock(&mut self) {
        let forgotten = self.histories.iter_mut().map(History::forget_jumped_tokens).sum();
        self.excuse(Excuse::Clock, forgotten);
    }

    /// Records that the cluster continues from a survivor that has everything up to `synced`.
    pub(super) fn recover(&mut self, synced: Moment) {
        let lost = self.histories.iter_mut().map(|history| history.roll_back(synced, None)).sum();
        self.excuse(Excuse::Recover, lost);
    }
}

impl Moment {
    /// The moment before everything that happens at `time`.
    pub(super) const fn before(time: Instant) -> Self {
        Self { time, order: 0 }
    }
}

impl Outcome {
    const fn is_refused(self) -> bool {
        matches!(self, Self::Refused | Self::DiskFull)
    }
}

impl<T, I> From<&Result<T, Error<I>>> for Outcome {
    fn from(result: &Result<T, Error<I>>) -> Self {
        match result {
            Ok(_) => Self::Acknowledged,
            // A command whose result went unheard may have been refused by the state machine.
            Err(
                Error::Unknown(_) | Error::Unheard(_) | Error::Undecodable(..) | Error::NetworkDown,
            ) => Self::Unknown,
            Err(Error::Refused(_, Rejection::DiskFull)) => Self::DiskFull,
            Err(_) => Self::Refused,
        }
    }
}

impl<T, M: StateMachine> From<&Result<T, CommandError<M>>> for Outcome {
    fn from(result: &Result<T, CommandError<M>>) -> Self {
        result.as_ref().map_or_else(Self::of_failed_command, |_| Self::Acknowledged)
    }
}

impl<T, M: StateMachine, A: Datum> From<&Result<T, CallError<M, A>>> for Outcome {
    fn from(result: &Result<T, CallError<M, A>>) -> Self {
        match result {
            Ok(_) => Self::Acknowledged,
            Err(CallError::Command(error)) => Self::of_failed_command(error),
            // The missing response may have been a refusal.
            Err(_) => Self::Unknown,
        }
    }
}

impl<T> From<&Result<T, mosaik_json::Error>> for Outcome {
    fn from(result: &Result<T, mosaik_json::Error>) -> Self {
        let Err(error) = result else { return Self::Acknowledged };
        match error.kind() {
            ErrorKind::UnknownOutcome => Self::Unknown,
            _ if error.message().contains(&Rejection::DiskFull.to_string()) => Self::DiskFull,
            _ => Self::Refused,
        }
    }
}

impl Outcome {
    const fn of_failed_command<M: StateMachine>(error: &CommandError<M>) -> Self {
        match error {
            CommandError::Rejected(_, Rejection::DiskFull) => Self::DiskFull,
            _ if error.is_certain() => Self::Refused,
            _ => Self::Unknown,
        }
    }
}

impl Excuse {
    /// All excuses.
    pub const ALL: &[Self] = &[
        Self::Restore,
        Self::Recover,
        Self::DiskFull,
        Self::Frozen,
        Self::SeedDown,
        Self::Redial,
        Self::Clock,
        Self::CorruptStore,
        Self::LostAtStart,
    ];

    /// Returns the section of the manual that states the exception.
    #[must_use]
    pub const fn guarantee(self) -> &'static str {
        match self {
            Self::Restore | Self::Recover => "docs/reference/guarantees.md#durability",
            Self::DiskFull => "docs/reference/guarantees.md#collections",
            Self::Clock => "docs/operations/operating-groups.md#leader-election-and-fencing",
            Self::CorruptStore => "docs/reference/guarantees.md#eventual-collections",
            Self::LostAtStart => "docs/reference/guarantees.md#durable-job-queues",
            Self::Frozen => "docs/reference/signals.md#signals",
            Self::SeedDown | Self::Redial => "docs/reference/guarantees.md#discovery",
        }
    }
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?} ({})", self.guarantee())
    }
}
