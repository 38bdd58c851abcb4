//! Loading a member's storage, and what follows when it fails.

use super::{LocalMember, write_time::WriteTime};
use crate::{
    groups::{
        CommitPoint, Loaded, Notice, Output, Rejection, SetAside, StorageOutput, StoreFault,
        cluster::Phase, commands::control::Control, context::Cx, dirty_flags::Changes,
        lifecycle::Discard,
    },
    ids::PeerId,
    raft::{self, Kind, Lineage, LogIndex, Stored, Ticket, Write},
};

/// The id of the empty write that syncs the storage, or tests it. Raft's write ids start at 1.
const STORAGE_PROBE: Ticket = Ticket(0);

impl LocalMember {
    /// Records that the driver found quarantined storage files.
    pub(in crate::groups) fn on_set_aside(&mut self, store: SetAside) {
        self.cluster.on_set_aside(store);
        self.changes |= Changes::CLUSTER_AND_STATUS;
    }

    pub(in crate::groups) fn on_loaded(&mut self, loaded: Loaded, cx: &mut Cx<'_>) {
        if !self.cluster.is_loading() {
            if !self.config.durable {
                self.notice(Notice::NotDurable, cx);
            }
            return;
        }
        let foreign = |owner: &PeerId| *owner != cx.me;
        if let Some(owner) = loaded.owner().filter(foreign) {
            return self.on_foreign_store(owner, cx);
        }
        let Loaded { storage_id, boot, boots, stored, snapshot } = loaded;
        // GRP-179: a salvaged log may keep the replica id, because it starts a new lineage.
        let is_empty = stored.base.lineage == Lineage::default();
        if self.wiped.take().is_some_and(|wiped| wiped.id == storage_id) && is_empty {
            self.notice(Notice::ReplicaIdReused, cx);
        }
        // Only at the first load: a salvaged log may have the sessions of this run.
        let is_first_load = self.cluster.replica_id().is_none();
        let is_nonce_logged = logged_nonces(&stored, cx.me).any(|it| self.is_own_nonce(it));
        self.write_time = WriteTime::load(&boots);
        self.cluster.open(storage_id, boot, boots);
        let fault = self.faults.on_loaded();
        self.update_rejection();
        self.changes |= Changes::ALL;
        if !is_empty {
            let base = stored.base.clone();
            self.resume(stored, cx);
            let whole = base.last.index == LogIndex(0) || {
                let sessions = snapshot.and_then(|it| self.snapshots.restore(base.clone(), &it));
                sessions.is_some_and(|sessions| self.commands.restore_sessions(&sessions, &base))
            };
            if !whole {
                let what = "the snapshot does not match the start of the log";
                return self.on_store_failed(StoreFault::Damaged(what.into()), cx);
            }
        }
        let is_nonce_in_snapshot =
            self.commands.sessions.nonces_of(cx.me).any(|it| self.is_own_nonce(it));
        if is_first_load && (is_nonce_logged || is_nonce_in_snapshot) {
            self.notice(Notice::SeedReused, cx);
        }
        if self.cluster.is_copy() {
            self.store_copy_mark(cx);
        }
        if self.cluster.is_refilling() {
            // Write the marker again even if it exists, because storage evicts the least recently
            // updated boot record first.
            self.output(self.cluster.loss_mark().encode(), cx);
        }
        if let Some(fault) = fault {
            self.faults.on_store(fault);
            self.await_store(cx);
        }
    }

    /// GRP-179: returns true if a session has one of the first nonces that this run would use.
    fn is_own_nonce(&self, nonce: u64) -> bool {
        nonce.wrapping_sub(self.nonce) <= u16::MAX.into()
    }

    /// GRP-64: applies the log up to the commit point that the driver stored.
    pub(in crate::groups) fn on_commit_point(&mut self, point: CommitPoint, cx: &mut Cx<'_>) {
        if self.cluster.replica().is_some_and(|replica| replica.lineage() == point.lineage) {
            self.raft(raft::Input::Committed(point.position), cx);
            self.changes |= Changes::CLUSTER_AND_STATUS;
        }
    }

    /// GRP-64: gives the driver the commit point to store, when that is due.
    pub(in crate::groups) fn report_commit(&mut self, cx: &mut Cx<'_>) {
        let (replica, closed) =
            (self.cluster.replica().filter(|_| self.config.durable), self.is_closed());
        if let Some(point) = self.commit_reports.poll(replica, closed, cx.now()) {
            cx.report(self.config.id, StorageOutput::Committed(point));
        }
    }

    /// Resumes the lineage found in storage.
    pub(super) fn resume(&mut self, stored: Stored, cx: &mut Cx<'_>) {
        self.commands.start_after(&stored.base);
        if let Some(replica) = self.cluster.resume(stored, &self.config, cx.now()) {
            self.enter(replica, cx);
        }
    }

    /// GRP-29: refuses storage that belongs to another peer, without using or wiping it.
    fn on_foreign_store(&mut self, owner: PeerId, cx: &mut Cx<'_>) {
        let fault = StoreFault::Foreign(owner);
        self.notice(Notice::StoreLost(fault.clone()), cx);
        self.faults.on_store(fault);
        self.changes |= Changes::STATUS;
        self.end_without_store(cx);
    }

    /// GRP-19: handles a storage fault. Only corrupt storage is replaced. Other faults are treated
    /// as temporary: the data may be intact, and all members may fail at once.
    pub(in crate::groups) fn on_store_failed(&mut self, fault: StoreFault, cx: &mut Cx<'_>) {
        if self.faults.store() != Some(&fault) {
            self.notice(Notice::StoreLost(fault.clone()), cx);
        }
        let passes = matches!(fault, StoreFault::Failed(_));
        match *self.cluster.phase() {
            Phase::Loading { anew, .. } if anew || passes => self.end_without_store(cx),
            _ if passes => self.await_store(cx),
            _ => self.lose_store(cx),
        }
        self.faults.on_store(fault);
        self.changes |= Changes::STATUS;
    }

    /// GRP-50: keeps running while storage is failing. Messages that need a durable write are
    /// delayed, so leadership is transferred.
    fn await_store(&mut self, cx: &mut Cx<'_>) {
        self.raft(raft::Input::Transfer(None), cx);
        self.sync_store(cx);
    }

    /// Makes all earlier outputs to the storage durable, with an empty write.
    pub(super) fn sync_store(&mut self, cx: &mut Cx<'_>) {
        self.faults.on_probe_issued();
        self.output(Output::Persist { ticket: STORAGE_PROBE, write: Write::default().into() }, cx);
    }

    /// Handles a durable write. If it is a probe, every write before it is durable too.
    pub(in crate::groups) fn on_persisted(&mut self, ticket: Ticket, cx: &mut Cx<'_>) {
        if ticket != STORAGE_PROBE {
            self.raft(raft::Input::Persisted(ticket), cx);
        } else if !self.cluster.is_loading() && self.faults.on_probe_written() {
            self.changes |= Changes::STATUS;
        }
    }

    /// Returns true if this member has storage that is not already being wiped.
    pub(super) const fn has_store_to_lose(&self) -> bool {
        self.config.durable && !matches!(self.cluster.phase(), Phase::Loading { anew: true, .. })
    }

    /// Restarts as an empty member because storage was corrupt or rolled back.
    pub(super) fn lose_store(&mut self, cx: &mut Cx<'_>) {
        let reached = self.cluster.last_stored_index();
        self.discard_replica(Discard::Corrupt, cx);
        self.cluster.lose(reached);
    }

    /// Fails all commands and reads, because storage cannot be opened.
    fn end_without_store(&mut self, cx: &mut Cx<'_>) {
        self.cluster.give_up_store();
        self.fail_pending(Rejection::StoreFailed, cx);
    }
}

/// Returns the nonces of the sessions that a log opens for `me`.
fn logged_nonces(stored: &Stored, me: PeerId) -> impl Iterator<Item = u64> {
    let controls = stored.runs.iter().filter(|run| run.kind == Kind::Control);
    controls.filter_map(move |run| match Control::decode(&run.data)? {
        Control::OpenSession { peer, nonce } if peer == me => Some(nonce),
        _ => None,
    })
}
