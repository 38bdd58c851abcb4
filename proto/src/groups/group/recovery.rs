//! Forced recovery: continuing in a new lineage without the voters that are lost (GRP-17).

use alloc::{boxed::Box, collections::BTreeSet};

use crate::{
    Digest,
    groups::{
        FrozenHead, OperatorError, Output, Report, context::Cx, member::LocalMember,
        snapshots::header,
    },
    ids::{PeerId, RequestId},
    raft::{LogIndex, Snapshot},
};

/// The recoveries that wait for the driver. A new request replaces an older one, which fails.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// A recovery that waits for the entries which it copies to the new lineage.
    loading: Option<Loading>,
    /// A recovery that waits for this snapshot to be written. It has no timeout.
    freezing: Option<(RequestId, Snapshot)>,
}

#[derive(Debug)]
struct Loading {
    request: RequestId,
    gone: BTreeSet<PeerId>,
    tenure: u64,
}

impl Recovery {
    /// GRP-17: forces a recovery without the voters that the operator declares permanently lost.
    pub(super) fn recover(
        &mut self,
        member: &mut LocalMember,
        request: RequestId,
        gone: &BTreeSet<PeerId>,
        cx: &mut Cx<'_>,
    ) {
        if let Some(result) = member.cluster.release(&member.config, &member.bonds, cx) {
            if result.is_ok() {
                member.bonds.clear_awaited();
                // An empty replica is discarded first, which is asynchronous for a durable member.
                member.found(cx);
            }
            return member.reply(request, result, cx);
        }
        if member.commands.split_brain().is_stopped()
            && let Some(leader) = member.cluster.leader()
        {
            return member.override_stop(request, leader, cx);
        }
        let result = member.cluster.check_recovery(gone, &member.bonds);
        if result.is_ok() && Self::missing_for_fork(member).is_some() {
            return self.load_for_recovery(member, request, gone, cx);
        }
        // The stored snapshot belongs to the old lineage, so durable storage needs a new snapshot
        // to start the new lineage from.
        let stored = member.config.durable && member.config.snapshots;
        if result.is_err() || !stored || member.commands.dispatched() == LogIndex(0) {
            if result.is_ok() {
                member.fork(true, cx);
            }
            return member.reply(request, result, cx);
        }
        match self.freeze_for_fork(member, cx) {
            Some(snapshot) => self.freezing = Some((request, snapshot)),
            None => member.reply(request, Err(OperatorError::TimedOut), cx),
        }
    }

    /// STORE-86: has the driver replace the empty storage of a member that waits for lost data.
    pub(super) fn salvage(member: &mut LocalMember, request: RequestId, cx: &mut Cx<'_>) {
        let result = member.cluster.check_release(&member.config, &member.bonds, cx);
        let result = result.filter(|_| member.config.durable);
        let result = result.unwrap_or(Err(OperatorError::NothingToRecover));
        if result.is_ok() {
            member.bonds.clear_awaited();
            cx.shared.reports.push(Report::Salvage { group: member.config.id });
            member.reset_replica(cx);
        }
        member.reply(request, result, cx);
    }

    fn freeze_for_fork(&self, member: &mut LocalMember, cx: &mut Cx<'_>) -> Option<Snapshot> {
        let (dispatched, commands) = (member.commands.dispatched(), member.commands.index());
        let snapshot = member.cluster.frozen_base(dispatched, commands)?;
        let head = header::encode(&snapshot, &member.commands.encoded_sessions(dispatched))?;
        if member.snapshots.is_busy() || self.freezing.is_some() {
            return None;
        }
        member.output(Output::Freeze { snapshot: Box::new(snapshot.clone()), head }, cx);
        Some(snapshot)
    }

    /// Completes a recovery once its snapshot is written. The new lineage starts after that
    /// snapshot.
    fn recover_after(
        member: &mut LocalMember,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> Result<(), OperatorError> {
        let at = snapshot.last.index;
        let leaderless = member.cluster.raft().is_some_and(|raft| raft.leader().is_none());
        let unchanged = leaderless
            && member.commands.dispatched() == at
            && Self::missing_for_fork(member).is_none();
        let head = header::encode(snapshot, &member.commands.encoded_sessions(at));
        let head = head.filter(|_| unchanged).ok_or(OperatorError::NothingToRecover)?;
        member.fork_after(snapshot.clone(), true, cx);
        member.snapshots.begin_with(snapshot.clone(), &FrozenHead { head, bytes, digest });
        Ok(())
    }

    /// Returns the first entry that a recovery would copy and that is not in memory.
    fn missing_for_fork(member: &LocalMember) -> Option<LogIndex> {
        let after =
            if member.config.snapshots { member.commands.dispatched() } else { LogIndex(0) };
        member.cluster.raft()?.log().first_missing(after)
    }

    /// Delays a recovery until the entries that it copies are in memory.
    fn load_for_recovery(
        &mut self,
        member: &LocalMember,
        request: RequestId,
        gone: &BTreeSet<PeerId>,
        cx: &mut Cx<'_>,
    ) {
        let recovery = Loading { request, gone: gone.clone(), tenure: member.cluster.tenure() };
        if let Some(earlier) = self.loading.replace(recovery) {
            member.reply(earlier.request, Err(OperatorError::TimedOut), cx);
        }
    }

    pub(super) fn poll(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if self.loading.is_none() || Self::missing_for_fork(member).is_some() {
            return;
        }
        let Some(Loading { request, gone, tenure }) = self.loading.take() else {
            return;
        };
        if tenure == member.cluster.tenure() {
            self.recover(member, request, &gone, cx);
        } else {
            member.reply(request, Err(OperatorError::NothingToRecover), cx);
        }
    }

    /// Completes the recovery that waits for this snapshot. Returns false if there is none.
    pub(super) fn on_frozen(
        &mut self,
        member: &mut LocalMember,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some((request, _)) = self.freezing.take_if(|(_, it)| it == snapshot) else {
            return false;
        };
        let result = Self::recover_after(member, snapshot, bytes, digest, cx);
        member.reply(request, result, cx);
        true
    }

    pub(super) fn on_freeze_failed(&mut self, member: &LocalMember, at: LogIndex, cx: &mut Cx<'_>) {
        if let Some((request, _)) = self.freezing.take_if(|(_, it)| it.last.index == at) {
            member.reply(request, Err(OperatorError::SnapshotFailed), cx);
        }
    }

    pub(super) fn on_read_failed(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        if let Some(Loading { request, .. }) = self.loading.take() {
            member.reply(request, Err(OperatorError::SnapshotFailed), cx);
        }
    }

    /// Returns true while a recovery needs the log to stay in memory.
    pub(super) const fn is_pending(&self) -> bool {
        self.loading.is_some() || self.freezing.is_some()
    }

    /// Returns the next entry that a recovery waits for.
    pub(super) fn wanted(&self, member: &LocalMember) -> Option<LogIndex> {
        self.loading.as_ref().and_then(|_| Self::missing_for_fork(member))
    }

    /// Removes and returns all requests, because the group is closing.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        let Self { loading, freezing } = core::mem::take(self);
        freezing.map(|(request, _)| request).into_iter().chain(loading.map(|it| it.request))
    }
}
