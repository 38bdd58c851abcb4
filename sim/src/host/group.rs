//! The application of a simulated group member: its state machine and clients.

mod clients;
mod machine;

use std::time::Duration;

use mosaik_group_host::Totals;
use mosaik_proto::{
    groups::GroupConfig, ids::RequestId, internal::sorted::SortedMap, rng::Rng, time::Instant,
};

pub use self::machine::Op;
pub(crate) use self::{
    clients::{ClientOp, Clients, Waiting},
    machine::{Command, Registers},
};
use crate::disk::Habits;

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

/// The application's state for a group in a running process.
#[derive(Debug)]
pub(crate) struct GroupApp {
    pub(crate) spec: GroupSpec,
    pub(crate) clients: Clients,
    /// The commands that were submitted since the join.
    pub(crate) used: Totals,
    /// The pending requests to confirm redundancy, with the times of their calls.
    pub(crate) redundancy: SortedMap<RequestId, Instant>,
    pub(crate) leaving: bool,
    /// True if the host rejoins the group as soon as it has left.
    pub(crate) again: bool,
}

impl GroupApp {
    pub(crate) fn new(spec: GroupSpec, rng: &Rng) -> Self {
        Self {
            clients: Clients::new(&spec, rng.fork("clients")),
            used: Totals::default(),
            redundancy: SortedMap::new(),
            leaving: false,
            again: false,
            spec,
        }
    }
}
