//! Keeps only a tail of a durable member's log in memory, and has the driver read older entries for
//! the state machine and for members that are behind (GRP-102, GRP-103).

use alloc::vec::Vec;

use super::recovery::Recovery;
use crate::{
    admission::NodeRoom,
    groups::{StorageOutput, StoreFault, context::Cx, dirty_flags::Changes, member::LocalMember},
    limits,
    raft::{self, LogIndex, Position, Run},
    support::title::Title,
    time::Instant,
};

/// The state of reading one member's log from disk.
#[derive(Debug, Default)]
pub(super) struct LogOnDisk {
    /// The bytes of entries to keep in memory; `None` if the driver cannot read the log.
    tail: Option<u64>,
    /// The most that the memory limit allows, if there is one.
    allowed_tail: Option<u64>,
    /// The most that an eviction in this step leaves.
    evicted_to: Option<u64>,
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
}

#[derive(Clone, Copy, Debug)]
struct Read {
    id: u64,
    from: LogIndex,
    to: Position,
}

impl LogOnDisk {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Returns false while the log has an entry that could not be read.
    pub(super) fn is_readable(&self, raft: &raft::RaftCore) -> bool {
        self.unreadable <= raft.log().base().index
    }

    /// Returns true if the driver can read entries back.
    pub(super) const fn can_read(&self) -> bool {
        self.tail.is_some()
    }

    /// MEM-28: keeps only this much of the log in memory at the end of the step.
    pub(super) const fn unload_once(&mut self, tail: u64) {
        self.evicted_to = Some(tail);
    }

    /// Handles the driver's offer to read the log that it is about to load.
    pub(super) fn on_log_on_disk(&mut self, member: &LocalMember, tail: u64, weights: Vec<u64>) {
        if member.config.durable && member.cluster.is_loading() {
            (self.tail, self.weights) = (Some(tail), weights);
        }
    }

    /// MEM-11: keeps fewer entries while little memory is left.
    pub(super) fn on_memory(&mut self, member: &mut LocalMember, own: Option<NodeRoom>) {
        self.allowed_tail = own.map(|own| own.room.tail_bytes(own.content));
        // The entries that are kept after a snapshot may be on no disk, so they cannot be unloaded.
        if let Some(allowed) = self.allowed_tail.filter(|bytes| *bytes < member.config.log_tail)
            && let Some(snapshot) = member.snapshots.last()
            && let Some(raft) = member.cluster.raft()
        {
            let through = raft.log().before_tail(allowed).min(snapshot);
            member.snapshots.local.shorten_tail(through);
        }
    }

    /// Catches up with what has happened to the log. Every method that uses this state calls it first.
    fn follow_log(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        // A read in progress could meet the entries that replace those which it asked for.
        if member.changes.take(Changes::TRUNCATED) {
            self.read = None;
        }
        if member.changes.take(Changes::NEW_LOG) {
            self.read = None;
            self.released = LogIndex(0);
            self.unreadable = LogIndex(0);
            let weights = core::mem::take(&mut self.weights);
            member.raft(raft::Input::UnloadedWeights(weights), cx);
        }
    }

    /// Unloads old entries, and requests those that are needed.
    pub(super) fn page_log(
        &mut self,
        member: &mut LocalMember,
        recovery: &Recovery,
        cx: &mut Cx<'_>,
    ) {
        self.follow_log(member, cx);
        let Some(tail) = self.tail else { return };
        let tail = tail.min(self.allowed_tail.unwrap_or(u64::MAX));
        self.paused_until.take_if(|until| *until <= cx.now());
        self.release_log(member, cx);
        if !recovery.is_pending() {
            let tail = self.evicted_to.take().map_or(tail, |left| left.min(tail));
            member.raft(raft::Input::Unload { tail, applied: member.commands.dispatched() }, cx);
        }
        if self.read.is_none() && self.paused_until.is_none() {
            self.request_page(member, tail, recovery.wanted(member), cx);
        }
    }

    /// Tells the driver which entries it need not keep for reading.
    fn release_log(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let Some(log) = member.cluster.raft().map(raft::RaftCore::log) else { return };
        let snapshot = member.snapshots.last().unwrap_or_default().max(log.base().index);
        let through = log.releasable(snapshot);
        if through > self.released {
            self.released = through;
            member.raft(raft::Input::Release(snapshot), cx);
            cx.report(member.config.id, StorageOutput::LogReleased { through });
        }
    }

    /// Reads only for a consumer that can take the entries now, so one that is stuck delays no other.
    fn request_page(
        &mut self,
        member: &LocalMember,
        tail: u64,
        fork: Option<LogIndex>,
        cx: &mut Cx<'_>,
    ) {
        let Some(raft) = member.cluster.raft() else { return };
        let (log, applied) = (raft.log(), member.commands.dispatched());
        let last = log.last_unloaded();
        if last <= log.base().index {
            return;
        }
        let machine = (applied < raft.commit()).then(|| applied.next());
        let members = raft.next_entries().filter_map(|(next, due)| due.then_some(next));
        let wanted: Vec<_> =
            members.chain(machine).chain(fork).filter(|next| !log.is_loaded(*next)).collect();
        let Some(turn) = self.turn.checked_rem(wanted.len()) else { return };
        let Some(term) = log.term_at(last) else { return };
        let (read, from) = (cx.next_serial(), wanted[turn]);
        self.turn = self.turn.wrapping_add(1);
        self.read = Some(Read { id: read, from, to: Position { term, index: last } });
        let (group, bytes) = (member.config.id, limits::LOG_PAGE_BYTES.min(tail).max(1));
        cx.report(group, StorageOutput::ReadLog { read, from, to: last, bytes });
    }

    /// Handles the driver's response to a [`StorageOutput::ReadLog`].
    pub(super) fn on_log_read(
        &mut self,
        member: &mut LocalMember,
        recovery: &mut Recovery,
        id: u64,
        result: Result<Vec<Run>, StoreFault>,
        cx: &mut Cx<'_>,
    ) {
        self.follow_log(member, cx);
        let Some(read) = self.read.take_if(|read| read.id == id) else { return };
        let Some(log) = member.cluster.raft().map(|raft| raft.log()) else { return };
        // If the entries were compacted or replaced meanwhile, even an error means nothing.
        if read.from <= log.base().index || log.term_at(read.to.index) != Some(read.to.term) {
            return;
        }
        let fault = match result {
            Ok(runs) if log.matches(read.from, &runs) => {
                member.raft(raft::Input::Page(runs), cx);
                return;
            }
            Ok(_) => StoreFault::Damaged("the stored entries differ from those written".into()),
            Err(fault) => fault,
        };
        recovery.on_read_failed(member, cx);
        self.on_read_failed(member, read.from, fault, cx);
    }

    /// GRP-103: the state machine still has the effect of an applied entry, so a snapshot replaces
    /// it. Giving up the store instead could lose the only copy.
    fn on_read_failed(
        &mut self,
        member: &mut LocalMember,
        from: LogIndex,
        fault: StoreFault,
        cx: &mut Cx<'_>,
    ) {
        tracing::error!(group = %Title(member.config.id), entry = from.0, %fault, "cannot read the log");
        self.paused_until = Some(cx.now() + limits::LOG_READ_RETRY);
        let replaceable = member.config.snapshots && from <= member.commands.dispatched();
        if replaceable {
            self.unreadable = self.unreadable.max(from);
        }
        if !replaceable || matches!(fault, StoreFault::Failed(_)) {
            member.on_store_failed(fault, cx);
        }
    }

    /// Returns an entry of the log that cannot be read, and that a snapshot has to replace.
    pub(super) fn unreadable_entry(
        &mut self,
        member: &mut LocalMember,
        cx: &mut Cx<'_>,
    ) -> Option<LogIndex> {
        self.follow_log(member, cx);
        let base = member.cluster.raft()?.log().base().index;
        Some(self.unreadable).filter(|index| *index > base)
    }
}
