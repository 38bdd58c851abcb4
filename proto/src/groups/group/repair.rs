//! Gives the driver what it needs to replace corrupt files of a running member (STORE-80).
//!
//! A repair needs no leader and no quorum: the snapshot is taken where this member has applied the
//! log, not at a marker.

use alloc::vec::Vec;

use super::recovery::Recovery;
use crate::{
    groups::{StorageOutput, context::Cx, member::LocalMember},
    raft::{Lineage, Run},
    time::Instant,
};

/// The progress of a repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Repair {
    #[default]
    Idle,
    /// The state machine is writing a snapshot.
    Snapshot,
    /// The log is reported at this time. That has to be a later step than the snapshot's, because
    /// reports precede the outputs of their step.
    Log(Instant),
}

impl Repair {
    pub(super) const fn deadline(self) -> Option<Instant> {
        if let Self::Log(at) = self { Some(at) } else { None }
    }

    /// Begins a repair. A snapshot that is already being taken or fetched serves as well as a new one.
    pub(super) fn begin(&mut self, member: &mut LocalMember, recovery: &Recovery, cx: &mut Cx<'_>) {
        *self = Self::Snapshot;
        if !recovery.is_pending() {
            member.take_snapshot(cx);
        }
    }

    /// Continues once the snapshot is done or has failed. A failure does not end the repair, because
    /// the damage may be only in the log.
    pub(super) fn poll(&mut self, member: &LocalMember, cx: &Cx<'_>) {
        if *self == Self::Snapshot && !member.snapshots.is_busy() {
            *self = Self::Log(cx.now());
        }
    }

    pub(super) fn on_timeout(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if self.deadline().is_none() {
            return;
        }
        *self = Self::Idle;
        // The new log will not have the entries that were kept for members that catch up.
        let snapshot = member.snapshots.last();
        member.compact_log(snapshot, cx);
        let (lineage, runs) = match member.cluster.raft() {
            Some(raft) => {
                let loaded = raft.log().runs().filter(|run| !run.is_unloaded());
                (raft.lineage(), loaded.cloned().collect::<Vec<Run>>())
            }
            None => (Lineage::default(), Vec::new()),
        };
        cx.report(member.config.id, StorageOutput::RewriteLog { lineage, runs });
    }
}
