//! Forced recovery: continuing in a new lineage without the voters that are lost (GRP-17).

use alloc::{boxed::Box, collections::BTreeSet};

use super::{Group, log_on_disk::Recovery};
use crate::{
    Digest,
    groups::{FrozenHead, OperatorError, Output, context::Cx, snapshots::header},
    ids::{PeerId, RequestId},
    raft::{LogIndex, Snapshot},
};

impl Group {
    /// GRP-17: forces a recovery without the voters that the operator declares permanently lost.
    pub(super) fn recover(&mut self, request: RequestId, gone: &BTreeSet<PeerId>, cx: &mut Cx<'_>) {
        if let Some(result) = self.cluster.release(&self.config, &self.bonds, cx) {
            if result.is_ok() {
                self.bonds.clear_awaited();
                // An empty replica is discarded first, which is asynchronous for a durable member.
                self.found(cx);
            }
            return self.reply(request, result, cx);
        }
        if self.commands.split_brain().is_stopped()
            && let Some(leader) = self.cluster.leader()
        {
            return self.override_stop(request, leader, cx);
        }
        let result = self.cluster.check_recovery(gone, &self.bonds);
        if result.is_ok() && self.missing_for_fork().is_some() {
            return self.load_for_recovery(request, gone, cx);
        }
        // The stored snapshot belongs to the old lineage, so durable storage needs a new snapshot
        // to start the new lineage from.
        let stored = self.config.durable && self.config.snapshots;
        if result.is_err() || !stored || self.commands.dispatched() == LogIndex(0) {
            if result.is_ok() {
                self.fork(true, cx);
            }
            return self.reply(request, result, cx);
        }
        match self.freeze_for_fork(cx) {
            Some(snapshot) => self.operator.recover(request, snapshot),
            None => self.reply(request, Err(OperatorError::TimedOut), cx),
        }
    }

    fn freeze_for_fork(&mut self, cx: &mut Cx<'_>) -> Option<Snapshot> {
        let (dispatched, commands) = (self.commands.dispatched(), self.commands.index());
        let snapshot = self.cluster.frozen_base(dispatched, commands)?;
        let head = header::encode(&snapshot, &self.commands.encoded_sessions(dispatched))?;
        if self.snapshots.is_busy() || self.operator.is_recovering() {
            return None;
        }
        self.output(Output::Freeze { snapshot: Box::new(snapshot.clone()), head }, cx);
        Some(snapshot)
    }

    /// Completes a recovery once its snapshot is written. The new lineage starts after that
    /// snapshot.
    pub(super) fn recover_after(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> Result<(), OperatorError> {
        let at = snapshot.last.index;
        let leaderless = self.cluster.raft().is_some_and(|raft| raft.leader().is_none());
        let unchanged =
            leaderless && self.commands.dispatched() == at && self.missing_for_fork().is_none();
        let head = header::encode(snapshot, &self.commands.encoded_sessions(at));
        let head = head.filter(|_| unchanged).ok_or(OperatorError::NothingToRecover)?;
        self.fork_after(snapshot.clone(), true, cx);
        self.snapshots.begin_with(snapshot.clone(), &FrozenHead { head, bytes, digest });
        Ok(())
    }

    /// Returns the first entry that a recovery would copy and that is not in memory.
    pub(super) fn missing_for_fork(&self) -> Option<LogIndex> {
        let after = if self.config.snapshots { self.commands.dispatched() } else { LogIndex(0) };
        self.cluster.raft()?.log().first_missing(after)
    }

    /// Delays a recovery until the entries that it copies are in memory.
    fn load_for_recovery(&mut self, request: RequestId, gone: &BTreeSet<PeerId>, cx: &mut Cx<'_>) {
        let recovery = Recovery { request, gone: gone.clone(), tenure: self.cluster.tenure() };
        if let Some(earlier) = self.log_on_disk.recovery.replace(recovery) {
            self.reply(earlier.request, Err(OperatorError::TimedOut), cx);
        }
    }

    pub(super) fn resume_recovery(&mut self, cx: &mut Cx<'_>) {
        if self.log_on_disk.recovery.is_none() || self.missing_for_fork().is_some() {
            return;
        }
        let Some(Recovery { request, gone, tenure }) = self.log_on_disk.recovery.take() else {
            return;
        };
        if tenure == self.cluster.tenure() {
            self.recover(request, &gone, cx);
        } else {
            self.reply(request, Err(OperatorError::NothingToRecover), cx);
        }
    }
}
