//! One group on this node: routes inputs to its parts, and runs them in order at the end of a step.
//!
//! The [`LocalMember`] holds the replica. Each other part owns one concern, keeps its state private,
//! and changes the rest of the group only through the member:
//!
//! | part | state |
//! |---|---|
//! | [`eligibility`] | none: it tells Raft which connected members get the log, and which may vote |
//! | [`Failover`] | the leader that is being probed |
//! | [`Inquiries`] | the questions about replicas that may be dead |
//! | [`LeaderBalance`] | when this member may hand its leadership to the preferred voter |
//! | [`Removals`], [`Recovery`], [`Deletion`], [`RedundancyChecks`] | an operator's requests |
//! | [`Reclaim`] | the reasons for a snapshot that frees space |
//! | [`MemoryRooms`] | what this member has announced and reported about memory |
//! | [`MemoryCredit`] | the memory that admitted commands may have taken |
//! | [`Halting`] | why this member applies no entries, and its attempts to catch up |
//! | [`Postponement`] | the entries that the disk has no room for |
//! | [`LogOnDisk`] | the read of unloaded entries |
//! | [`Repair`] | the replacement of corrupt files |
//! | [`Readiness`] | the published status |
//! | [`Sessions`] | whether this member's locks and workers are alive |
//! | [`SessionEnds`] | the sessions that this leader is ending, and the reads that wait for that |
//!
//! A handler only records what happened and sets [`Changes`]. Whatever follows from that belongs in
//! [`Group::settle`], which is the only place where the order of the parts matters. The steps of a
//! healthy group skip most of them: see [`steady`].

mod backpressure;
mod deletion;
mod departure;
mod dispatch;
mod eligibility;
mod erasure;
mod failover;
mod halting;
mod inbound;
mod inquiries;
mod leader_balance;
mod log_on_disk;
mod log_tail;
mod memory_credit;
mod memory_rooms;
mod postponement;
mod proposals;
mod readiness;
mod reclaim;
mod recovery;
mod redundancy_checks;
mod removals;
mod repair;
mod retention;
mod schemas;
mod session_ends;
mod session_state;
mod steady;
mod worker_rooms;

use alloc::vec::Vec;

use self::{
    deletion::Deletion, failover::Failover, halting::Halting, inquiries::Inquiries,
    leader_balance::LeaderBalance, log_on_disk::LogOnDisk, log_tail::LogTail,
    memory_credit::MemoryCredit, memory_rooms::MemoryRooms, postponement::Postponement,
    readiness::Readiness, reclaim::Reclaim, recovery::Recovery,
    redundancy_checks::RedundancyChecks, removals::Removals, repair::Repair,
    session_ends::SessionEnds, session_state::Sessions, steady::Steadiness,
};
use super::{
    AdminInput, GroupConfig, Input, LimitsInput, MachineInput, ProcessId, Rejection, StorageInput,
    context::{Cx, Timer},
    dirty_flags::Changes,
    member::LocalMember,
};
use crate::{
    ids::PeerId,
    raft::{self, Run},
    time::{Instant, earliest},
};

/// The most rounds of [`Group::settle`] in one step.
const ROUNDS: usize = 16;

/// A group on this node. See the module documentation.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) member: LocalMember,
    /// True if the driver has leases from a deleted generation of this group (GRP-151).
    pub(super) withholds_locks: bool,
    failover: Failover,
    inquiries: Inquiries,
    balance: LeaderBalance,
    removals: Removals,
    recovery: Recovery,
    deletion: Deletion,
    checks: RedundancyChecks,
    reclaim: Reclaim,
    rooms: MemoryRooms,
    credit: MemoryCredit,
    halting: Halting,
    postponement: Postponement,
    log_on_disk: LogOnDisk,
    log_tail: LogTail,
    repair: Repair,
    readiness: Readiness,
    sessions: Sessions,
    session_ends: SessionEnds,
    steadiness: Steadiness,
    /// The time for which the group's timer is set.
    timer: Option<Instant>,
    /// A reusable buffer for committed entries, empty between steps.
    runs: Vec<Run>,
}

impl Group {
    pub(super) fn join(config: GroupConfig, cx: &mut Cx<'_>) -> Self {
        Self {
            member: LocalMember::new(config, cx),
            withholds_locks: false,
            failover: Failover::default(),
            inquiries: Inquiries::default(),
            balance: LeaderBalance::default(),
            removals: Removals::default(),
            recovery: Recovery::default(),
            deletion: Deletion::default(),
            checks: RedundancyChecks::default(),
            reclaim: Reclaim::default(),
            rooms: MemoryRooms::default(),
            credit: MemoryCredit::default(),
            halting: Halting::default(),
            postponement: Postponement::default(),
            log_on_disk: LogOnDisk::default(),
            log_tail: LogTail::default(),
            repair: Repair::default(),
            readiness: Readiness::default(),
            sessions: Sessions::default(),
            session_ends: SessionEnds::default(),
            steadiness: Steadiness::Changed,
            timer: None,
            runs: Vec::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.routine_deadline(), self.upkeep_deadline()])
    }

    /// Returns the earliest of the deadlines that a routine step can move.
    #[inline]
    fn routine_deadline(&self) -> Option<Instant> {
        earliest([self.member.routine_deadline(), self.readiness.deadline(&self.member)])
    }

    fn upkeep_deadline(&self) -> Option<Instant> {
        earliest([
            self.member.upkeep_deadline(),
            self.inquiries.deadline(),
            self.removals.deadline(),
            self.deletion.deadline(),
            self.checks.deadline(),
            self.reclaim.deadline(),
            self.halting.deadline(),
            self.rooms.deadline(),
            self.postponement.deadline(),
            self.log_on_disk.deadline(),
            self.repair.deadline(),
            self.sessions.deadline(),
        ])
    }

    /// Sets the group's timer to its deadline.
    fn set_timer(&mut self, cx: &mut Cx<'_>) {
        let deadline = self.next_deadline();
        if core::mem::replace(&mut self.timer, deadline) != deadline {
            cx.set_timer(Timer::Group(self.member.config.id), deadline);
        }
    }

    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        self.timer = None;
        self.repair.on_timeout(&mut self.member, cx);
        self.member.on_timeout(cx);
        self.member.check_clock(cx);
        self.inquiries.on_timeout(&mut self.member, cx);
        self.balance.on_timeout(&mut self.member, cx);
        Readiness::step_down_if_stalled(&mut self.member);
        self.leaving_timeout(cx);
    }

    pub(super) fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        self.classify_input(&input);
        let member = &mut self.member;
        match input {
            Input::CanVote(can_vote) => member.on_can_vote(can_vote, cx),
            Input::Options(options) => member.on_options(options, cx),
            Input::Leave => self.leave(cx),
            Input::Transfer { request, to } => member.transfer(request, to, cx),
            Input::Recover { request, gone } => self.recovery.recover(member, request, &gone, cx),
            Input::Yield { request, to } => member.yield_to(request, to, cx),
            Input::Loaded(loaded) => member.on_loaded(*loaded, cx),
            Input::StoreFailed(fault) => member.on_store_failed(fault, cx),
            Input::Persisted(ticket) => member.on_persisted(ticket, cx),
            Input::Execute { first, count, data } => {
                member.commands.execute(first, count, data, cx.now())
            }
            Input::Read(id) => member.commands.read(id, member.serves(), cx.now()),
            Input::Applied(through) => member.commands.apply_queue.on_applied(through),
            Input::BarrierReached(barrier) => {
                self.credit.on_barrier(member, barrier);
                Readiness::on_barrier(member, barrier, cx);
            }
            Input::MachineFailed { at, what } => {
                member.fail_pending(Rejection::Closed, cx);
                member.fence(alloc::format!("failed to apply log entry {at:?}: {what}"), cx);
            }
            Input::SnapshotTaken { snapshot, bytes, digest } => {
                if !self.recovery.on_snapshot_taken(member, &snapshot, bytes, digest, cx) {
                    let unreadable = self.log_on_disk.unreadable_entry(member, cx);
                    let is_tight = self.reclaim.garbage.is_tight();
                    member.on_snapshot_taken(&snapshot, bytes, digest, is_tight, unreadable, cx);
                }
            }
            Input::SnapshotFailed(at) => {
                member.snapshots.local.on_snapshot_failed(at);
                self.recovery.on_snapshot_failed(member, at, cx);
            }
            Input::Commands(input) => member.commands.on_input(input),
            Input::Storage(input) => self.on_storage(input, cx),
            Input::Machine(input) => self.on_machine(input, cx),
            Input::Limits(input) => self.on_limits(input, cx),
            Input::Deletion(input) => self.deletion.on_input(member, input, cx),
            Input::Admin(input) => self.on_admin(input, cx),
            input => member.on_snapshot_input(input, cx),
        }
    }

    fn on_storage(&mut self, input: StorageInput, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        match input {
            StorageInput::Committed(point) => member.on_commit_point(point, cx),
            StorageInput::SetAside(store) => member.on_set_aside(store),
            StorageInput::Copied => member.cluster.on_copied(),
            StorageInput::BootPending => member.faults.on_boot_pending(),
            StorageInput::LogOnDisk { tail, weights } => {
                self.log_on_disk.on_log_on_disk(member, tail, weights);
            }
            StorageInput::LogRead { read, result } => {
                self.log_on_disk.on_log_read(member, &mut self.recovery, read, result, cx);
            }
            StorageInput::Repair => self.repair.begin(member, &self.recovery, cx),
            StorageInput::Layouts(layouts) => member.bonds.types.add_layouts(layouts),
        }
    }

    fn on_machine(&mut self, input: MachineInput, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        match input {
            MachineInput::Probe(peer) => self.probe_writer(peer, cx),
            MachineInput::Session { number } => self.sessions.on_session(number, member, cx),
            MachineInput::EndSession { session, removal } => {
                self.end_session(session, &removal, cx)
            }
            MachineInput::RequireAbilities { abilities } => {
                eligibility::require(member, abilities, cx)
            }
            MachineInput::DataDeleted => self.reclaim.on_data_deleted(member),
        }
    }

    fn on_limits(&mut self, input: LimitsInput, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        match input {
            LimitsInput::LiveSize { bytes, at_snapshot } => {
                member.memory.content.bytes = bytes;
                self.reclaim.on_live_size(bytes, at_snapshot);
            }
            LimitsInput::Room { bytes } => self.reclaim.garbage.set_room(bytes),
            LimitsInput::Memory { room } => {
                self.reclaim.on_memory(member, room);
                self.log_on_disk.on_memory(member, room);
                self.log_tail.on_memory(room);
                self.rooms.on_room(member, room);
            }
            LimitsInput::Content { size, at_snapshot } => {
                self.rooms.on_content(member, size, at_snapshot)
            }
            LimitsInput::EvictTail { keep } => {
                self.log_tail.evict(keep, member, &mut self.log_on_disk, &mut self.reclaim);
            }
            LimitsInput::Worker => self.rooms.on_worker(member),
            LimitsInput::RestoreAborted { room } => {
                self.halting.on_restore_aborted(member, room, cx)
            }
        }
    }

    fn on_admin(&mut self, input: AdminInput, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        match input {
            AdminInput::RemoveVoter { request, peer } => {
                self.removals.remove_voter(member, request, peer, cx)
            }
            AdminInput::CheckRedundancy(request) => {
                self.checks.check_redundancy(member, request, cx)
            }
            AdminInput::SkipPast { request, index } => member.skip_past(request, index, cx),
            AdminInput::CheckAbilities { request, abilities } => {
                member.reply(request, eligibility::check(member, abilities, cx), cx);
            }
            AdminInput::Compact(request) => self.reclaim.compact(member, request, cx),
            AdminInput::Salvage(request) => Recovery::salvage(member, request, cx),
            AdminInput::Released => self.on_released(),
            AdminInput::Reopened => self.on_reopened(cx),
        }
    }

    pub(super) fn on_process_ended(&mut self, peer: PeerId, process: ProcessId, cx: &mut Cx<'_>) {
        self.inquiries.on_process_ended(&mut self.member, peer, process, cx);
    }

    /// Notes progress of the node's search for peers and seeds (GRP-56).
    pub(super) fn on_search(&mut self) {
        self.member.changes |= Changes::CLUSTER_AND_STATUS;
    }

    // --- the end of a step -----------------------------------------------------------------

    /// Finishes a step: makes pending decisions, dispatches committed entries and announces changes.
    #[inline]
    pub(super) fn settle(&mut self, cx: &mut Cx<'_>) {
        if self.begins_steady(cx) {
            self.receive(cx);
            if self.is_at_rest() {
                debug_assert_eq!(self.timer, self.deadline(), "a step at rest moved a deadline");
                return self.verify_skipped_parts(cx);
            }
        }
        self.run_parts(cx);
        self.set_timer(cx);
    }

    fn run_parts(&mut self, cx: &mut Cx<'_>) {
        // GRP-24: a closed group must do nothing, as its storage may already have a new owner.
        if self.member.is_closed() {
            return;
        }
        // Another round follows only if one has changed the members, the leader or the lineage, and
        // each of those needs input from outside to change again.
        let mut rounds = 1;
        while self.run_round(cx) && rounds < ROUNDS {
            rounds += 1;
        }
        // A release build continues, and handles the remaining flags in its next step.
        debug_assert!(
            !self.member.changes.intersects(Changes::BONDS | Changes::CLUSTER),
            "INV-GRP-4"
        );
        self.log_tail.report(&self.member, &self.log_on_disk, &self.reclaim, cx);
        // The rounds have fixed the outcomes and the role, so each is reported once.
        let (commands, _, mut step) = self.member.parts(cx);
        commands.settle(&mut step);
        if self.stays_steady() {
            self.member.note_write_time(cx);
            self.member.report_commit(cx);
            self.readiness.publish_progress(&mut self.member, cx);
            return self.verify_skipped_parts(cx);
        }
        self.member.announce(cx);
        self.member.note_write_time(cx);
        // Leaving waits for those outcomes, and must be last to act: nothing follows `Closed`.
        let was_leaving = self.member.leaving.has_begun();
        self.advance_leave(cx);
        self.advance_release(cx);
        if was_leaving != self.member.leaving.has_begun() {
            // GRP-147: a release has begun or cancelled a leave, each at most once. Every part has to see that.
            return self.run_parts(cx);
        }
        if !self.member.is_closed() {
            self.removals.settle(&self.member, cx);
            self.member.report_data(cx);
            self.member.report_commit(cx);
            self.publish(cx);
            self.update_steadiness(cx);
        }
    }

    /// Lets every part act once. Returns true if that has invalidated an earlier decision.
    fn run_round(&mut self, cx: &mut Cx<'_>) -> bool {
        // First, so that no frame of a member with incompatible types is processed (GRP-82).
        if !self.stays_steady() {
            self.check_schemas(cx);
            self.receive(cx);
            self.prepare_log(cx);
        }
        // Dispatching opens sessions and frees the window for further commands, which a sole
        // in-memory voter commits at once.
        self.dispatch_committed(cx);
        while self.submit(cx) {
            self.dispatch_committed(cx);
        }
        if self.stays_steady() {
            self.log_on_disk.page_log(&mut self.member, &self.recovery, cx);
        } else {
            self.review(cx);
        }
        self.member.changes.intersects(Changes::BONDS | Changes::CLUSTER)
    }

    /// Handles what has happened on the bonds.
    #[inline]
    fn receive(&mut self, cx: &mut Cx<'_>) {
        while let Some(event) = self.member.bonds.next_event() {
            self.on_bond(event, cx);
        }
    }

    /// Runs the parts that must act before entries are dispatched or commands appended.
    fn prepare_log(&mut self, cx: &mut Cx<'_>) {
        // Everything below asks Raft to do something, so it has to know the current members.
        self.sync_members(cx);
        let member = &mut self.member;
        // A deleted replica is discarded before it can append or apply anything.
        self.deletion.settle(member, cx);
        self.removals.request_removals(member, cx);
        self.session_ends.settle(member, cx);
        member.limit_votes(cx);
        eligibility::review_learners(member, cx);
        self.credit.update(member);
        self.halting.resume(member, &self.credit, &self.recovery, cx);
        // Compaction makes room in the log, and a marker must get it before new commands do.
        let unreadable = self.log_on_disk.unreadable_entry(member, cx);
        member.compact_log(unreadable, cx);
        let reclaims = self.reclaim.reclaim_space(member, cx);
        let unreadable = self.log_on_disk.unreadable_entry(member, cx);
        let is_too_soon = self.reclaim.is_too_soon(member);
        member.append_markers(reclaims, is_too_soon, unreadable, cx);
    }

    /// Runs the parts that depend on how far the log has been dispatched.
    fn review(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        let (commands, snapshots, mut step) = member.parts(cx);
        snapshots.passed(commands.dispatched(), &mut step);
        self.recovery.poll(member, cx);
        self.repair.poll(member, cx);
        self.log_on_disk.page_log(member, &self.recovery, cx);
        self.postponement.settle(member, &mut self.reclaim, &self.recovery, cx);
        self.credit.request_barrier(member, cx);
        self.halting.publish(member, cx);
        self.throttle_entries(cx);
        let member = &mut self.member;
        if member.changes.take(Changes::STEP_DOWN) {
            member.raft(raft::Input::Transfer(None), cx);
        }
        // Last, because a decision may discard the replica: it must see every committed entry and
        // every announcement of this step.
        if member.changes.take(Changes::CLUSTER) {
            if member.decide(cx) {
                self.recovery.recover_automatically(member, cx);
            }
            LeaderBalance::count(member, cx);
            self.inquiries.watch(member, cx.now());
            self.failover.watch_voters(member, cx);
        }
    }

    /// Tells Raft about changes in the set of connected members.
    fn sync_members(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        if member.changes.take(Changes::BONDS) {
            member.changes |= Changes::CLUSTER_AND_STATUS;
            member.cluster.note_members(&member.config, &member.bonds, cx);
            self.deletion.note_outdated_voters(member, cx);
            eligibility::link_members(member, cx);
        }
    }

    /// Publishes the status, and then advances the checks, which depend on it.
    fn publish(&mut self, cx: &mut Cx<'_>) {
        let has_changed = self.member.changes.intersects(Changes::STATUS);
        self.readiness.publish(&mut self.member, &mut self.reclaim, cx);
        if has_changed {
            self.rooms.on_members_changed();
        }
        self.rooms.share(&mut self.member, self.readiness.was_usable(), self.halting.need(), cx);
        self.sessions.publish(&mut self.member, self.readiness.is_online(), has_changed, cx);
        self.checks.advance_checks(&mut self.member, &self.readiness, cx);
    }
}
