//! The state machine of a workload, its jobs and its speed.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{Applying, Index, Outcome},
    raft::{LogIndex, Snapshot},
    time::Instant,
};

/// The state that a group replicates. The default is the state before the first command.
pub trait Machine: Default {
    /// Applies a command. The host has checked that the indexes are in order.
    ///
    /// # Errors
    /// Fails if no client can have sent this command, or if it was already applied.
    fn apply(&mut self, at: Index, command: &[u8]) -> Result<(), String>;

    /// Encodes the state for a snapshot.
    fn encode(&self) -> Bytes;

    /// Replaces the state with an encoded one, which filler bytes may follow. Returns `None` if it is
    /// malformed.
    fn restore(&mut self, state: &[u8]) -> Option<()>;

    /// Hashes the state.
    fn digest(&self) -> Digest {
        Digest::hash(&self.encode())
    }
}

/// The state machine that ignores its commands.
impl Machine for () {
    fn apply(&mut self, _: Index, _: &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &[u8]) -> Option<()> {
        Some(())
    }
}

/// An output of the core that refers to the state after all earlier ones.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant is the `Output` of that name")]
pub enum Job {
    Apply(Applying),
    Outcome { first: u64, count: u32, outcome: Outcome },
    ReadReady(u64),
    TakeSnapshot { snapshot: Box<Snapshot>, head: Bytes },
    Install { snapshot: Box<Snapshot>, bytes: u64, digest: Digest },
    TakeDigest(LogIndex),
    Barrier(u64),
    Reset,
}

impl Job {
    pub(crate) const fn takes_time(&self) -> bool {
        matches!(self, Self::Apply(_) | Self::TakeSnapshot { .. } | Self::Install { .. })
    }

    pub(crate) const fn bytes(&self) -> usize {
        if let Self::Apply(applying) = self { applying.data.len() } else { 0 }
    }
}

/// The time that a state machine takes for commands and snapshots. The default is none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// The minimum and maximum time before a job may start. Queued jobs spend it together.
    pub latency: (Duration, Duration),
    /// The minimum and maximum time that a job occupies the state machine.
    pub effort: (Duration, Duration),
    /// No job that starts before this time ends before it.
    pub paused_until: Instant,
}
