//! Keeps only a tail of a durable member's log in memory, and has the driver read older entries for
//! the state machine and for members that are behind (GRP-102, GRP-103).

use alloc::{collections::BTreeSet, vec::Vec};

use super::Group;
use crate::{
    Short,
    groups::{OperatorError, Report, StoreFault, context::Cx},
    ids::{GroupId, PeerId, RequestId},
    limits,
    raft::{self, LogIndex, Position, Run},
    time::Instant,
};

/// The state of reading one member's log from disk.
#[derive(Debug, Default)]
pub(super) struct LogOnDisk {
    /// The bytes of entries to keep in memory; `None` if the driver cannot read the log.
    tail: Option<u64>,
    /// The weights of the unloaded runs in the log that is being loaded.
    weights: Vec<u64>,
    /// The read in progress. There is one at a time.
    read: Option<Read>,
    /// The number of reads so far, by which their consumers take turns.
    turn: usize,
    /// The end of the pause after a failed read.
    paused_until: Option<Instant>,
    /// The index up to which the driver may delete the log.
    released: LogIndex,
    /// An applied entry that could not be read, and that a snapshot has to replace.
    unreadable: LogIndex,
    pub(super) recovery: Option<Recovery>,
}

#[derive(Clone, Copy, Debug)]
struct Read {
    id: u64,
    from: LogIndex,
    to: Position,
}

/// A forced recovery, which waits for the entries that it copies to the new lineage.
#[derive(Debug)]
pub(super) struct Recovery {
    pub(super) request: RequestId,
    pub(super) gone: BTreeSet<PeerId>,
    pub(super) tenure: u64,
}

impl LogOnDisk {
    pub(in crate::groups) const fn deadline(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Starts on the log of a new replica. Returns the weights of its unloaded runs.
    pub(super) fn on_replica(&mut self) -> Vec<u64> {
        (self.read, self.released, self.unreadable) = (None, LogIndex(0), LogIndex(0));
        core::mem::take(&mut self.weights)
    }

    /// Tells the driver which entries it need not keep for reading.
    pub(super) fn on_released(&mut self, group: GroupId, through: LogIndex, cx: &mut Cx<'_>) {
        if through > self.released {
            self.released = through;
            cx.shared.reports.push(Report::LogReleased { group, through });
        }
    }

    /// Ignores the read in progress, which may meet the entries that replace the truncated ones.
    pub(super) const fn on_truncated(&mut self) {
        self.read = None;
    }

    /// Removes and returns the request of a recovery that waits.
    pub(super) fn end_recovery(&mut self) -> Option<RequestId> {
        self.recovery.take().map(|recovery| recovery.request)
    }
}

impl Group {
    /// Handles the driver's offer to read the log that it is about to load.
    pub(super) fn on_log_on_disk(&mut self, tail: u64, weights: Vec<u64>) {
        if self.config.durable && self.cluster.is_loading() {
            (self.log_on_disk.tail, self.log_on_disk.weights) = (Some(tail), weights);
        }
    }

    /// Unloads old entries, and requests those that are needed.
    pub(super) fn page_log(&mut self, cx: &mut Cx<'_>) {
        let Some(tail) = self.log_on_disk.tail else { return };
        self.log_on_disk.paused_until.take_if(|until| *until <= cx.now());
        self.resume_recovery(cx);
        self.release_log(cx);
        let forks = self.log_on_disk.recovery.is_some() || self.operator.is_recovering();
        if !forks {
            self.raft(raft::Input::Unload { tail, applied: self.commands.dispatched() }, cx);
        }
        if self.log_on_disk.read.is_none() && self.log_on_disk.paused_until.is_none() {
            self.request_page(tail, cx);
        }
    }

    fn release_log(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let snapshot = self.snapshots.last().unwrap_or_default().max(raft.log().base().index);
        if snapshot > self.log_on_disk.released {
            self.raft(raft::Input::Release(snapshot), cx);
        }
    }

    /// Reads only for a consumer that can take the entries now, so one that is stuck delays no other.
    fn request_page(&mut self, tail: u64, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let (log, applied) = (raft.log(), self.commands.dispatched());
        let last = log.last_unloaded();
        if last <= log.base().index {
            return;
        }
        let machine = (applied < raft.commit()).then(|| applied.next());
        let fork = self.log_on_disk.recovery.as_ref().and_then(|_| self.missing_for_fork());
        let members = raft.next_entries().filter_map(|(next, due)| due.then_some(next));
        let wanted: Vec<_> =
            members.chain(machine).chain(fork).filter(|next| !log.is_loaded(*next)).collect();
        let Some(turn) = self.log_on_disk.turn.checked_rem(wanted.len()) else { return };
        let Some(term) = log.term_at(last) else { return };
        let (read, from) = (cx.next_serial(), wanted[turn]);
        self.log_on_disk.turn = self.log_on_disk.turn.wrapping_add(1);
        self.log_on_disk.read = Some(Read { id: read, from, to: Position { term, index: last } });
        let (group, bytes) = (self.config.id, limits::LOG_PAGE_BYTES.min(tail).max(1));
        cx.shared.reports.push(Report::ReadLog { group, read, from, to: last, bytes });
    }

    /// Handles the driver's response to a [`Report::ReadLog`].
    pub(super) fn on_log_read(
        &mut self,
        id: u64,
        result: Result<Vec<Run>, StoreFault>,
        cx: &mut Cx<'_>,
    ) {
        let Some(read) = self.log_on_disk.read.take_if(|read| read.id == id) else { return };
        let Some(log) = self.cluster.raft().map(|raft| raft.log()) else { return };
        // If the entries were compacted or replaced meanwhile, even an error means nothing.
        if read.from <= log.base().index || log.term_at(read.to.index) != Some(read.to.term) {
            return;
        }
        let fault = match result {
            Ok(runs) if log.matches(read.from, &runs) => {
                self.raft(raft::Input::Page(runs), cx);
                return;
            }
            Ok(_) => StoreFault::Damaged("the stored entries differ from those written".into()),
            Err(fault) => fault,
        };
        self.on_read_failed(read.from, fault, cx);
    }

    /// GRP-103: the state machine still has the effect of an applied entry, so a snapshot replaces
    /// it. Giving up the store instead could lose the only copy.
    fn on_read_failed(&mut self, from: LogIndex, fault: StoreFault, cx: &mut Cx<'_>) {
        tracing::error!(group = %Short(self.config.id), entry = from.0, %fault, "cannot read the log");
        self.log_on_disk.paused_until = Some(cx.now() + limits::LOG_READ_RETRY);
        if let Some(request) = self.log_on_disk.end_recovery() {
            self.reply(request, Err(OperatorError::SnapshotFailed), cx);
        }
        let replaceable = self.config.snapshots && from <= self.commands.dispatched();
        if replaceable {
            self.log_on_disk.unreadable = self.log_on_disk.unreadable.max(from);
        }
        if !replaceable || matches!(fault, StoreFault::Failed(_)) {
            self.on_store_failed(fault, cx);
        }
    }

    /// Returns an entry of the log that cannot be read, and that a snapshot has to replace.
    pub(super) fn unreadable_entry(&self) -> Option<LogIndex> {
        let base = self.cluster.raft()?.log().base().index;
        Some(self.log_on_disk.unreadable).filter(|index| *index > base)
    }
}
