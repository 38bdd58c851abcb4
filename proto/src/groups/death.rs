//! Proofs that a diskless replica will never act again (GRP-140).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::raft::{ReplicaId, StorageId};

/// A random id of one run of a node. The ids of its diskless replicas end with it, so the end of that
/// run proves the death of them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId(pub [u8; 8]);

impl ProcessId {
    /// Stands for all runs of a node on this host, of which there is at least one (GRP-183).
    pub const ALL: Self = Self([u8::MAX; 8]);

    /// Returns the run that has created a diskless replica. For any other, it is one that never existed.
    pub(super) fn of(replica: StorageId) -> Self {
        Self(core::array::from_fn(|at| replica.0[8 + at]))
    }

    pub(super) fn mark(self, mut replica: StorageId) -> StorageId {
        replica.0[8..].copy_from_slice(&self.0);
        replica
    }
}

/// The proven end of a diskless replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Death {
    pub(super) replica: ReplicaId,
    /// The voters at the end of its log, if it has left gracefully.
    pub(super) successors: Vec<ReplicaId>,
}
