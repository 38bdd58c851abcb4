//! What a store returns when it is opened.

use mosaik_proto::{
    groups::Index,
    raft::{Kind, ReplicaId, Run, StorageId, Stored},
};

/// The contents of a store at the time it was opened.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The replica id, chosen at random when the store was created.
    pub storage_id: StorageId,
    /// The number of times the store has been started; 0 if never. Increment it before the first
    /// vote.
    pub boot: u64,
    /// The highest boot number seen from each other replica, most recently updated last.
    pub boots: Vec<(ReplicaId, u64)>,
    /// The state that the Raft core starts with.
    pub stored: Stored,
    /// The size of the snapshot in bytes; `None` if the log does not start at a snapshot.
    pub snapshot: Option<u64>,
    /// True if the store has never been started.
    pub fresh: bool,
    /// The number of bytes of a torn write that recovery truncated. They were never acknowledged.
    pub cut: u64,
}

/// Returns the last command in the log, ignoring a gap that a restore left after it.
pub fn last_command(loaded: &Loaded) -> Index {
    let runs = loaded.stored.runs.iter().rev().skip_while(|run| run.kind != Kind::Commands);
    Index(loaded.stored.base.commands + runs.map(Run::commands).sum::<u64>())
}
