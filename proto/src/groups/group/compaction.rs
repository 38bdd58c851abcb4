//! Passes the driver's snapshot results on, and compacts the log behind a snapshot.

use super::Group;
use crate::{
    groups::{Input, OperatorError, context::Cx, dirty_flags::Changes},
    raft,
};

impl Group {
    pub(super) fn on_snapshot_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let tenure = self.cluster.tenure();
        let (_, snapshots, mut step) = self.parts(cx);
        match input {
            Input::StateDigest { at, digest } => {
                let diverged = snapshots.on_digest(at, digest, tenure, &mut step);
                self.on_diverged(diverged, cx);
            }
            Input::Frozen { snapshot, bytes, digest } => {
                self.on_frozen(&snapshot, bytes, digest, cx);
            }
            Input::FreezeFailed(at) => {
                snapshots.on_freeze_failed(at);
                if let Some(request) = self.operator.recovery_failed(at) {
                    self.reply(request, Err(OperatorError::SnapshotFailed), cx);
                }
            }
            Input::Chunk { read, data } => snapshots.on_read(read, data, &mut step),
            Input::ChunkKept => snapshots.on_chunk_kept(&mut step),
            Input::FetchFailed(what) => snapshots.on_fetch_failed(&what, &mut step),
            Input::Installed(last) => self.on_installed(last, cx),
            Input::InstallFailed { last, why } => {
                snapshots.on_install_failed(last, &why, &mut step);
            }
            _ => {}
        }
    }

    /// GRP-41, GRP-101: drops the entries that a snapshot covers and no member needs.
    pub(super) fn compact_log(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let urgent = self.cluster.gap_excludes_member;
        let due = self.snapshots.compaction(raft, urgent, cx.now());
        // GRP-103: an entry that cannot be read is kept for nobody.
        let replaced =
            self.unreadable_entry().and_then(|at| self.snapshots.last().filter(|last| *last >= at));
        if let Some(index) = replaced.or(due) {
            self.changes |= Changes::BONDS.when(self.cluster.has_gap());
            self.raft(raft::Input::Compact(index), cx);
        }
    }
}
