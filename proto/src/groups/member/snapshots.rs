//! Snapshot markers, the driver's snapshot results, and compacting the log behind a snapshot.

use super::LocalMember;
use crate::{
    Digest,
    groups::{
        Counter, Input, Notice, Output, commands::control::Control, context::Cx,
        dirty_flags::Changes,
    },
    raft::{self, LogIndex, Position, Snapshot},
};

impl LocalMember {
    pub(in crate::groups) fn on_snapshot_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let tenure = self.cluster.tenure();
        let (_, snapshots, mut step) = self.parts(cx);
        match input {
            Input::StateDigest { at, digest } => {
                let diverged = snapshots.on_digest(at, digest, tenure, &mut step);
                self.on_diverged(diverged, cx);
            }
            Input::Installed(last) => self.on_installed(last, cx),
            input => snapshots.on_input(input, &mut step),
        }
    }

    /// GRP-41, GRP-101: drops the entries that a snapshot covers and no member needs.
    pub(in crate::groups) fn compact_log(&mut self, unreadable: Option<LogIndex>, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let due = self.snapshots.compaction(raft, cx.now());
        // GRP-103: an entry that cannot be read is kept for nobody.
        let replaced = unreadable.and_then(|at| self.snapshots.last().filter(|last| *last >= at));
        if let Some(index) = replaced.or(due) {
            self.raft(raft::Input::Compact(index), cx);
        }
    }

    /// Appends the markers for snapshots and state comparisons that are due, if this member leads.
    /// `reclaims` asks for a snapshot to free space, and `unreadable` is an entry that one must replace.
    /// While it `is_too_soon`, a long log is no reason for one.
    pub(in crate::groups) fn append_markers(
        &mut self,
        reclaims: bool,
        is_too_soon: bool,
        unreadable: Option<LogIndex>,
        cx: &mut Cx<'_>,
    ) {
        let Some(raft) = self.cluster.raft().filter(|_| self.cluster.leads()) else { return };
        if self.faults.is_fenced() {
            return;
        }
        // An entry that the current snapshot covers is still there if that ends within its run.
        let urgent = unreadable.is_some();
        if reclaims || self.snapshots.wants_marker(raft, urgent, is_too_soon) {
            // A full log must not refuse the entry that compacts it.
            self.limit_log(u64::MAX, cx);
            if let Some(at) = self.append_control(&Control::Mark, cx) {
                self.snapshots.marked(at);
            }
        }
        self.limit_log(self.snapshots.local.log_limit(), cx);
        let Some(raft) = self.cluster.raft() else { return };
        let commands = raft.log().commands();
        if self.snapshots.wants_comparison(commands)
            && self.append_control(&Control::Compare, cx).is_some()
        {
            self.snapshots.compares_at(commands);
        }
    }

    /// Takes a snapshot where this member has applied the log, without a marker.
    pub(in crate::groups) fn take_snapshot(&mut self, cx: &mut Cx<'_>) {
        let index = self.commands.dispatched();
        let Some(replica) = self.cluster.replica().filter(|_| index > LogIndex(0)) else { return };
        let Some(term) = replica.raft().log().term_at(index) else { return };
        let snapshot = replica.snapshot(Position { term, index }, self.commands.index());
        let sessions = self.commands.sessions.encode(snapshot.last);
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.take(snapshot, &sessions, &mut step);
    }

    /// Handles a snapshot that the driver took.
    pub(in crate::groups) fn on_snapshot_taken(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        is_tight: bool,
        unreadable: Option<LogIndex>,
        cx: &mut Cx<'_>,
    ) {
        let Some(raft) = self.cluster.raft() else { return };
        if self.snapshots.on_snapshot_taken(snapshot, bytes, digest, is_tight, raft, cx.now()) {
            self.compact_store(snapshot, cx);
        }
        self.compact_log(unreadable, cx);
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.serve(&mut step);
    }

    /// Makes the stored log start after the snapshot that the driver has staged.
    fn compact_store(&mut self, snapshot: &Snapshot, cx: &mut Cx<'_>) {
        if self.cluster.raft().is_some_and(|raft| raft.needs_rebase(snapshot)) {
            self.raft(raft::Input::Rebase(snapshot.clone()), cx);
        } else {
            self.output(Output::Compact(snapshot.last), cx);
        }
    }

    /// Updates the Raft log, the voters and the sessions after the state machine was restored from
    /// a fetched snapshot.
    fn on_installed(&mut self, last: LogIndex, cx: &mut Cx<'_>) {
        let Some(fetched) = self.snapshots.on_installed(last) else { return };
        let Some(replica) = self.cluster.replica_mut() else { return };
        let (term, snapshot) = (fetched.manifest.term, fetched.manifest.snapshot);
        let (last, base) = (snapshot.last, replica.raft().log().base());
        replica.on_installed(&snapshot);
        self.commands.start_after(&snapshot);
        self.commands.restore_sessions(&fetched.sessions, &snapshot);
        self.raft(raft::Input::Install { term, snapshot: snapshot.clone() }, cx);
        let Some(replica) = self.cluster.replica_mut() else { return };
        if replica.keeps_log(&snapshot, base) {
            // The log after the snapshot is kept. Storage drops only the entries that it covers.
            self.compact_store(&snapshot, cx);
            self.raft(raft::Input::Compact(last.index), cx);
        }
        cx.count(Counter::SnapshotFetched(self.config.id));
        self.changes |= Changes::CLUSTER_AND_STATUS;
    }

    /// GRP-48: fences this member if its state diverged from the other replicas at log index `at`.
    pub(in crate::groups) fn on_diverged(&mut self, at: Option<LogIndex>, cx: &mut Cx<'_>) {
        if let Some(at) = at.filter(|_| !self.faults.is_fenced()) {
            self.notice(Notice::Diverged { at }, cx);
            self.snapshots.local.reset();
            self.fence("its state diverged from the other replicas", cx);
        }
    }
}
