//! A simulated group member: its state machine, store and clients.

mod clients;
mod executor;
mod machine;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    groups::{GroupConfig, SnapshotDigest, Status, StoreFault, head_length},
    ids::RequestId,
    internal::sorted::SortedMap,
    raft::Snapshot,
    rng::Rng,
    time::Instant,
};

pub use self::machine::Op;
pub(crate) use self::{
    clients::{ClientOp, Clients, Waiting},
    executor::{Executor, Job},
    machine::{Command, Machine},
};
use crate::disk::{DiskError, Habits};

/// The specification of a simulated group member.
#[derive(Clone, Debug)]
pub struct GroupSpec {
    /// The group's configuration. The member has a store if [`durable`](GroupConfig::durable) is
    /// set.
    pub config: GroupConfig,
    /// The behaviour of the disk.
    pub disk: Habits,
    /// The minimum and maximum time that the state machine takes to apply a batch.
    pub apply: (Duration, Duration),
    /// The number of clients. Each has at most one request in flight.
    pub clients: u64,
    /// The maximum time that a client waits between two requests.
    pub think: Duration,
    /// The number of registers that the clients use.
    pub keys: u8,
    /// The number of reads in a million operations.
    pub reads: u32,
    /// The maximum number of padding bytes added to a command.
    pub padding: u64,
}

impl GroupSpec {
    /// Creates a member with three clients, four registers and an instantaneous state machine.
    #[must_use]
    pub fn new(config: GroupConfig) -> Self {
        Self {
            config,
            disk: Habits::default(),
            apply: (Duration::ZERO, Duration::ZERO),
            clients: 3,
            think: Duration::from_millis(200),
            keys: 4,
            reads: 400_000,
            padding: 0,
        }
    }
}

/// Commands of this node: how many were executed, and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Used {
    pub(crate) commands: u64,
    pub(crate) bytes: u64,
}

/// A snapshot that can be read, or is being fetched.
#[derive(Clone, Debug)]
pub(crate) struct StoredSnapshot {
    pub(crate) snapshot: Snapshot,
    /// The snapshot header followed by the encoded state machine.
    pub(crate) bytes: Bytes,
}

impl StoredSnapshot {
    /// Decodes the state machine in this snapshot.
    pub(crate) fn machine(&self) -> Option<Machine> {
        Machine::decode(&self.bytes[head_length(&self.bytes)?..])
    }

    pub(crate) fn head(&self) -> Bytes {
        self.bytes.slice(..head_length(&self.bytes).unwrap_or_default())
    }

    pub(crate) fn digest(&self) -> mosaik_proto::Digest {
        let mut digest = SnapshotDigest::new();
        digest.update(&self.bytes);
        digest.finish()
    }
}

/// The state of a group member in a running process.
#[derive(Debug)]
pub(crate) struct GroupApp {
    pub(crate) spec: GroupSpec,
    pub(crate) machine: Machine,
    pub(crate) executor: Executor,
    pub(crate) clients: Clients,
    pub(crate) window: Used,
    pub(crate) used: Used,
    /// The snapshot that others may read.
    pub(crate) taken: Option<StoredSnapshot>,
    /// The snapshot being fetched, with the bytes received so far.
    pub(crate) fetched: Option<(Snapshot, BytesMut)>,
    /// A snapshot that the store has not confirmed.
    pub(crate) staging: Option<StoredSnapshot>,
    pub(crate) status: Option<Status>,
    /// The pending requests to confirm redundancy, with the times of their calls.
    pub(crate) redundancy: SortedMap<RequestId, Instant>,
    /// The number of bytes that are added to each snapshot.
    pub(crate) ballast: usize,
    pub(crate) leaving: bool,
    /// True if the host rejoins the group as soon as it has left.
    pub(crate) again: bool,
    /// The time until which the state machine starts no new job.
    pub(crate) paused_until: Instant,
    /// True if the machine failed: it applies nothing more.
    pub(crate) failed: bool,
    /// The generator for the time that the machine takes.
    pub(crate) rng: Rng,
}

impl GroupApp {
    pub(crate) fn new(spec: GroupSpec, rng: &Rng) -> Self {
        Self {
            machine: Machine::default(),
            executor: Executor::default(),
            clients: Clients::new(&spec, rng.fork("clients")),
            window: Used::default(),
            used: Used::default(),
            taken: None,
            fetched: None,
            staging: None,
            status: None,
            redundancy: SortedMap::new(),
            ballast: 0,
            leaving: false,
            again: false,
            paused_until: Instant::ZERO,
            failed: false,
            rng: rng.fork("machine"),
            spec,
        }
    }

    /// Draws the time that the machine takes for its next job.
    pub(crate) fn effort(&mut self) -> Duration {
        let (least, most) = self.spec.apply;
        let range = most.saturating_sub(least).as_nanos() as u64;
        least + Duration::from_nanos(if range == 0 { 0 } else { self.rng.below(range + 1) })
    }
}

/// Converts a disk error to the fault that is reported to the group.
pub(crate) fn fault(error: DiskError) -> StoreFault {
    match error {
        DiskError::Damaged => StoreFault::Damaged(error.to_string()),
        DiskError::Full | DiskError::Io | DiskError::NoSnapshot => {
            StoreFault::Failed(error.to_string())
        }
    }
}
