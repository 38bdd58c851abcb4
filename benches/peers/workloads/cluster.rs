//! Durable work on three hosts: mosaik's `Store` compared with etcd and JetStream.
//!
//! Each member is a process on its own host, with a data directory on the disk of `target`. All
//! hosts share that disk and the processors. The callers are on the third host, whichever member
//! leads. Each round starts a new cluster.
//!
//! The `durable` workloads are closed loops, and measure a rate. The `tail` workloads are open
//! loops of 1,000 operations per second, and measure latency from the time at which each was due.
//! An operation that fails is counted and retried, and its latency includes the retries. They load
//! their content once, and then run their [phases](Phase) one after the other.
//!
//! The steady phase lasts until every member of mosaik has begun and completed a snapshot, and the
//! other system then runs for as long. A snapshot is due when 5/4 of the content has been
//! overwritten (GRP-109). At this rate, that takes 31 s for 200 MB of 8 KiB values, 305 s for 2 GB,
//! and a quarter of an hour for a million small values. Both systems are compacted before the phase,
//! so that it starts at a known point, and a map of more than 100,000 keys is then overwritten in
//! batches until a snapshot is nearly due.
//!
//! In the steady phase, `snapshots` counts those that every member has begun and completed. In the
//! other phases, it counts those that the third member has completed.
//!
//! # Asymmetries
//!
//! In mosaik's favour:
//! - Its callers run inside the member. The others' are a client of the member on the same host.
//! - A compare-and-swap reads the old value from memory. etcd's client sends its member a
//!   serializable read, which involves no other member either.
//! - etcd also writes each value to a B-tree on disk, and keeps old revisions. So that its backup
//!   and its new member do not carry the history of the steady phase, etcd is compacted and
//!   defragmented after that phase, outside of any measurement.
//!
//! In the others' favour:
//! - mosaik encrypts, and they do not.
//! - JetStream does not sync each write. mosaik and etcd do.
//! - etcd does not compact during the steady phase, as by default, so its file grows without bound.
//!   Its quota is raised to allow that; all other settings of the servers are defaults.
//!
//! Different work under one name:
//! - `compact` writes a snapshot on each member of mosaik, and deletes old revisions in etcd.
//! - `backup` is `Network::backup`, `etcdctl snapshot save`, or a snapshot of JetStream's stream.
//!   Each writes and syncs a file on the first host.
//! - `join` adds a fourth host. mosaik's member only needs to be started. etcd's is added as a
//!   learner and then promoted. JetStream's stream is raised to four replicas.
//! - The queue of `tail/jobs` is nearly empty, so its backup and its new member copy little.

pub(super) mod member;

use std::fmt;

use clap::ValueEnum;

/// The size of a small value, and of a job.
const SMALL: usize = 256;
const LARGE: usize = 8 << 10;
/// The most keys for which the paced writes cause a snapshot within about two minutes.
const PACED_KEYS_MAX: usize = 100_000;

/// The work of the callers.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Load {
    /// Paced overwrites of the values in a full map.
    Overwrites { size: usize },
    /// Paced jobs, each timed until a worker with 64 slots has confirmed it.
    PacedJobs,
    /// Each caller overwrites its own key.
    Puts { size: usize, callers: usize },
    /// All callers increment one key by compare-and-swap. Only successes count.
    Swaps { callers: usize },
    /// The callers push jobs, and a worker with as many slots confirms them. Confirmations count.
    Jobs { callers: usize },
}

impl Load {
    pub(crate) const ALL: [Self; 9] = [
        Self::Puts { size: SMALL, callers: 1 },
        Self::Puts { size: SMALL, callers: 64 },
        Self::Puts { size: 64 << 10, callers: 16 },
        Self::Swaps { callers: 64 },
        Self::Jobs { callers: 1 },
        Self::Jobs { callers: 64 },
        Self::Overwrites { size: LARGE },
        Self::Overwrites { size: SMALL },
        Self::PacedJobs,
    ];

    /// Returns the phases of an open loop in their order, or none for a closed loop.
    pub(crate) fn phases(self) -> &'static [Phase] {
        match self {
            Self::Overwrites { .. } => &[Phase::Steady, Phase::Backup, Phase::Compact, Phase::Join],
            Self::PacedJobs => &[Phase::Steady, Phase::Backup, Phase::Join],
            _ => &[],
        }
    }

    pub(crate) fn uses_queue(self) -> bool {
        matches!(self, Self::PacedJobs | Self::Jobs { .. })
    }

    pub(crate) fn has_content(self) -> bool {
        matches!(self, Self::Overwrites { .. })
    }

    /// True if the paced writes alone would take too long to cause a snapshot, given the value
    /// of `--megabytes`.
    pub(crate) fn needs_fast_forward(self, option: Option<u32>) -> bool {
        let Self::Overwrites { size } = self else { return false };
        self.megabytes(option) as usize * 1_000_000 / size > PACED_KEYS_MAX
    }

    /// Returns the size of the content in MB, given the value of `--megabytes`.
    pub(crate) fn megabytes(self, option: Option<u32>) -> u32 {
        match self {
            Self::Overwrites { size: SMALL } => option.unwrap_or(256),
            Self::Overwrites { .. } => option.unwrap_or(200),
            _ => 0,
        }
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Overwrites { size } => write!(f, "tail/{}", super::size_name(size)),
            Self::PacedJobs => f.write_str("tail/jobs"),
            Self::Puts { size, callers } => {
                write!(f, "durable/put/{}/{callers}", super::size_name(size))
            }
            Self::Swaps { callers } => write!(f, "durable/cas/{callers}"),
            Self::Jobs { callers } => write!(f, "durable/jobs/{callers}"),
        }
    }
}

/// What happens beside the writes of an open loop. A phase with an event begins with it, and lasts
/// a quarter of `--seconds` but at most 10 s, or until the event has finished if that is later.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Phase {
    Steady,
    Backup,
    Compact,
    Join,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Steady => "steady",
            Self::Backup => "backup",
            Self::Compact => "compact",
            Self::Join => "join",
        })
    }
}

/// A line from the parent process to an agent, which responds with a line of figures when done.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Request {
    /// Starts the member. This is the first request to each agent.
    Start,
    /// Waits until the cluster is complete and the member is up to date.
    Settle,
    /// Loads the content, or starts the worker.
    Prepare,
    /// Overwrites the content in batches, until a snapshot of mosaik is nearly due.
    FastForward,
    /// Measures a closed loop.
    Saturate,
    /// Starts an open loop, and waits for its warm-up.
    BeginWrites,
    /// Stops the open loop, and reports its latencies.
    EndWrites,
    /// Reports the snapshots that the member has begun and completed, or nothing if they are unknown.
    CountSnapshots,
    BackUp,
    Compact,
    DropHistory,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no request is hidden").get_name())
    }
}
