//! Recovery: continuing in a new lineage without the voters that are lost (GRP-16, GRP-17).

use alloc::{boxed::Box, collections::BTreeSet};

use crate::{
    Digest,
    groups::{
        OperatorError, Output, SnapshotHead, StorageOutput, context::Cx, dirty_flags::Changes,
        lifecycle::Discard, member::LocalMember, snapshots::header,
    },
    ids::{PeerId, RequestId},
    raft::{Beginning, LogIndex, Snapshot, Ticket},
};

/// The recoveries that wait for the driver. A new request replaces an older one, which fails.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// A recovery that waits for the entries which it copies to the new lineage.
    loading: Option<Loading>,
    /// A recovery that waits for this snapshot to be written. It has no timeout.
    snapshotting: Option<(Cause, Snapshot)>,
    /// A recovery whose new lineage a crash would still undo.
    storing: Option<Storing>,
}

#[derive(Debug)]
struct Storing {
    request: RequestId,
    tenure: u64,
    write: Ticket,
}

#[derive(Debug)]
struct Loading {
    cause: Cause,
    tenure: u64,
}

#[derive(Debug)]
enum Cause {
    Operator { request: RequestId, gone: BTreeSet<PeerId> },
    DeadMajority,
}

impl Cause {
    const fn beginning(&self) -> Beginning {
        match self {
            Self::Operator { .. } => Beginning::Recovery,
            Self::DeadMajority => Beginning::Automatic,
        }
    }

    const fn request(&self) -> Option<RequestId> {
        match self {
            Self::Operator { request, .. } => Some(*request),
            Self::DeadMajority => None,
        }
    }

    fn reply(&self, member: &LocalMember, result: Result<(), OperatorError>, cx: &mut Cx<'_>) {
        if let Some(request) = self.request() {
            member.reply(request, result, cx);
        }
    }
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
        let decision = member.decision(cx);
        if let Some(result) =
            member.cluster.check_forced_bootstrap(&decision, &member.config, &member.bonds)
        {
            if result.is_ok() {
                member.cluster.force_bootstrap(&decision);
                member.bonds.give_up_absent_data(cx);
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
        match member.cluster.check_recovery(gone, &member.bonds) {
            Ok(()) => self.fork(member, Cause::Operator { request, gone: gone.clone() }, cx),
            refused => member.reply(request, refused, cx),
        }
    }

    /// GRP-16: recovers from a majority that is proven dead.
    pub(super) fn recover_automatically(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if !self.is_pending()
            && !member.snapshots.fetch.is_installing()
            && member.faults.store().is_none()
        {
            self.fork(member, Cause::DeadMajority, cx);
        }
    }

    fn fork(&mut self, member: &mut LocalMember, cause: Cause, cx: &mut Cx<'_>) {
        if Self::missing_for_fork(member).is_some() {
            let loading = Loading { cause, tenure: member.cluster.tenure() };
            if let Some(earlier) = self.loading.replace(loading) {
                earlier.cause.reply(member, Err(OperatorError::TimedOut), cx);
            }
            return;
        }
        // The stored snapshot belongs to the old lineage, so durable storage needs a new snapshot
        // to start the new lineage from.
        let stored = member.config.durable && member.config.snapshots;
        if !stored || member.commands.dispatched() == LogIndex(0) {
            if let Some(base) = member.cluster.fork_base(cause.beginning()) {
                member.fork(base, cx);
            }
            return self.reply_when_stored(member, &cause, cx);
        }
        match self.snapshot_for_fork(member, cause.beginning(), cx) {
            Some(snapshot) => self.snapshotting = Some((cause, snapshot)),
            None => cause.reply(member, Err(OperatorError::TimedOut), cx),
        }
    }

    fn reply_when_stored(&mut self, member: &LocalMember, cause: &Cause, cx: &mut Cx<'_>) {
        let raft = member.cluster.raft().filter(|_| member.config.durable);
        let Some((request, raft)) = cause.request().zip(raft) else {
            return cause.reply(member, Ok(()), cx);
        };
        let storing =
            Storing { request, tenure: member.cluster.tenure(), write: raft.last_write() };
        if let Some(earlier) = self.storing.replace(storing) {
            member.reply(earlier.request, Err(OperatorError::TimedOut), cx);
        }
    }

    fn poll_storing(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let Some(Storing { request, tenure, write }) = self.storing else { return };
        let result = if tenure != member.cluster.tenure() || member.faults.store().is_some() {
            Err(OperatorError::TimedOut)
        } else if member.cluster.raft().is_some_and(|raft| raft.has_written(write)) {
            Ok(())
        } else {
            return;
        };
        self.storing = None;
        member.reply(request, result, cx);
    }

    /// STORE-86: has the driver replace the empty storage of a member that waits for lost data.
    pub(super) fn salvage(member: &mut LocalMember, request: RequestId, cx: &mut Cx<'_>) {
        let decision = member.decision(cx);
        let result =
            member.cluster.check_forced_bootstrap(&decision, &member.config, &member.bonds);
        let result = result.filter(|_| member.config.durable);
        let result = result.unwrap_or(Err(OperatorError::NothingToRecover));
        if result.is_ok() {
            member.bonds.give_up_absent_data(cx);
            cx.report(member.config.id, StorageOutput::Salvage);
            member.discard_replica(Discard::Empty, cx);
        }
        member.reply(request, result, cx);
    }

    fn snapshot_for_fork(
        &self,
        member: &mut LocalMember,
        beginning: Beginning,
        cx: &mut Cx<'_>,
    ) -> Option<Snapshot> {
        let (dispatched, commands) = (member.commands.dispatched(), member.commands.index());
        let snapshot = member.cluster.snapshot_base(dispatched, commands, beginning)?;
        let head = header::encode(&snapshot, &member.commands.sessions.encode(snapshot.last))?;
        if member.snapshots.is_busy() || self.snapshotting.is_some() {
            return None;
        }
        member.output(Output::TakeSnapshot { snapshot: Box::new(snapshot.clone()), head }, cx);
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
        let head = header::encode(snapshot, &member.commands.sessions.encode(snapshot.last));
        let head = head.filter(|_| unchanged).ok_or(OperatorError::NothingToRecover)?;
        member.fork(snapshot.clone(), cx);
        member.snapshots.local.loaded(snapshot.clone(), &SnapshotHead { head, bytes, digest });
        Ok(())
    }

    /// Returns the first entry that a recovery would copy and that is not in memory.
    fn missing_for_fork(member: &LocalMember) -> Option<LogIndex> {
        let after =
            if member.config.snapshots { member.commands.dispatched() } else { LogIndex(0) };
        member.cluster.raft()?.log().first_missing(after)
    }

    pub(super) fn poll(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        self.poll_storing(member, cx);
        if self.loading.is_none() || Self::missing_for_fork(member).is_some() {
            return;
        }
        let Some(Loading { cause, tenure }) = self.loading.take() else { return };
        // The conditions are checked again.
        match cause {
            Cause::DeadMajority => member.changes |= Changes::CLUSTER,
            Cause::Operator { request, gone } if tenure == member.cluster.tenure() => {
                self.recover(member, request, &gone, cx);
            }
            Cause::Operator { .. } => cause.reply(member, Err(OperatorError::NothingToRecover), cx),
        }
    }

    /// Completes the recovery that waits for this snapshot. Returns false if there is none.
    pub(super) fn on_snapshot_taken(
        &mut self,
        member: &mut LocalMember,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> bool {
        let Some((cause, _)) = self.snapshotting.take_if(|(_, it)| it == snapshot) else {
            return false;
        };
        match Self::recover_after(member, snapshot, bytes, digest, cx) {
            Ok(()) => self.reply_when_stored(member, &cause, cx),
            failed => cause.reply(member, failed, cx),
        }
        true
    }

    pub(super) fn on_snapshot_failed(
        &mut self,
        member: &LocalMember,
        at: LogIndex,
        cx: &mut Cx<'_>,
    ) {
        if let Some((cause, _)) = self.snapshotting.take_if(|(_, it)| it.last.index == at) {
            cause.reply(member, Err(OperatorError::SnapshotFailed), cx);
        }
    }

    pub(super) fn on_read_failed(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        if let Some(Loading { cause, .. }) = self.loading.take() {
            cause.reply(member, Err(OperatorError::SnapshotFailed), cx);
        }
    }

    /// Returns true while a recovery needs the log to stay in memory.
    pub(super) const fn is_pending(&self) -> bool {
        self.loading.is_some() || self.snapshotting.is_some()
    }

    /// Returns the next entry that a recovery waits for.
    pub(super) fn wanted(&self, member: &LocalMember) -> Option<LogIndex> {
        self.loading.as_ref().and_then(|_| Self::missing_for_fork(member))
    }

    /// Removes and returns all requests, because the group is closing.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        let Self { loading, snapshotting, storing } = core::mem::take(self);
        let causes = [snapshotting.map(|(cause, _)| cause), loading.map(|it| it.cause)];
        causes.into_iter().filter_map(|cause| cause?.request()).chain(storing.map(|it| it.request))
    }
}
