//! One group on this node. This module routes events between the parts of the group.
//!
//! | from | to | what |
//! |---|---|---|
//! | driver | commands, snapshots, cluster | requests, state machine results, completed writes |
//! | bonds | all | connected members; frames, by type |
//! | cluster (Raft) | bonds, driver | messages, storage writes |
//! | cluster (Raft) | commands, snapshots | leader changes, commits, truncated or missing entries |
//! | commands | driver, snapshots, cluster | committed commands, snapshot markers, decisions |
//! | commands, snapshots | cluster (Raft) | entries to append |
//!
//! Each part mutates only itself, reaches other members through [`Bonds`], and returns values. The
//! [`Changes`] that it returns are processed at the end of the step ([`Group::settle`]).

mod deletion;
mod departure;
mod failover;
mod in_memory_writers;
mod inbound;
mod index_gaps;
mod lineage;
mod log_on_disk;
mod members;
mod proposals;
mod readiness;
mod reclaim;
mod recovery;
mod redundancy_checks;
mod rollback;
mod schemas;
mod snapshots;
mod split_brain;
mod storage;
mod storage_facts;
mod version_check;

use alloc::{collections::BTreeSet, string::String, vec::Vec};

use self::log_on_disk::LogOnDisk;
use super::{
    CoreOutput, Counter, GroupConfig, Input, MemberOptions, Notice, Output, Rejection,
    bonds::{
        Bonds,
        frames::{Class, Frame},
    },
    cluster::{ClusterState, Leaving, Operator, new_seat},
    commands::{Commands, control::Control},
    commit_point::CommitReports,
    context::Cx,
    dirty_flags::Changes,
    faults::Faults,
    redundancy::Check,
    removals::Removals,
    snapshots::Snapshots,
    status::Published,
    step_context::Step,
};
use crate::{
    core::{Core as _, Outbox},
    ids::{GroupId, PeerId},
    raft::{self, Kind, LogIndex, Message, Role, Run, Seat, Ticket},
    rng::Rng,
    time::{Instant, earliest},
    trace::Spans,
};

/// The id of the empty write that tests whether storage has recovered. Raft's write ids start at 1.
const STORAGE_PROBE: Ticket = Ticket(0);

/// The log index at which Raft appended a proposal, or the reason why it refused.
type AppendResult = Result<LogIndex, raft::Refused>;

/// A group on this node. See the module documentation.
#[derive(Debug)]
pub(super) struct Group {
    config: GroupConfig,
    pub(super) bonds: Bonds,
    pub(super) cluster: ClusterState,
    commands: Commands,
    snapshots: Snapshots,
    log_on_disk: LogOnDisk,
    operator: Operator,
    removals: Removals,
    deletion: deletion::Deletion,
    reclaim: reclaim::Reclaim,
    /// The running redundancy checks, oldest first.
    checks: Vec<Check>,
    /// GRP-72: true if this member was usable as a voter at the end of the last step.
    usable: bool,
    options: MemberOptions,
    commit_reports: CommitReports,
    /// The leader that is being probed for this group.
    probed: Option<PeerId>,
    /// In-memory writers that have to respond before they are promoted.
    pinged: BTreeSet<PeerId>,
    /// True if older versions cannot read the log.
    upgraded_only: bool,
    faults: Faults,
    /// GRP-82: true if this member stopped participating because its schema is incompatible.
    withdrawn: bool,
    leaving: Leaving,
    published: Published,
    /// The dirty flags to process before the step ends.
    changes: Changes,
    /// A reusable buffer for Raft's actions, empty between steps.
    actions: Outbox<raft::Output>,
    runs: Vec<Run>,
}

impl Group {
    /// Joins the group. A durable member stays idle until its storage is loaded.
    pub(super) fn join(config: GroupConfig, cx: &mut Cx<'_>) -> Self {
        let mut rng = Rng::new(cx.shared.rng.bytes());
        let idle = config.durable || config.timing.check().is_err();
        let seat = (!idle).then(|| new_seat(cx.me, &mut rng));
        let commands = Commands::new(cx.me, rng.next_u64(), &config.timing);
        let mut group = Self {
            bonds: Bonds::new(&config),
            cluster: ClusterState::new(cx.me, seat, rng.next_u64(), rng),
            commands,
            snapshots: Snapshots::new(&config),
            log_on_disk: LogOnDisk::default(),
            operator: Operator::default(),
            removals: Removals::default(),
            deletion: deletion::Deletion::default(),
            reclaim: reclaim::Reclaim::default(),
            checks: Vec::new(),
            usable: false,
            options: MemberOptions::default(),
            commit_reports: CommitReports::default(),
            probed: None,
            pinged: BTreeSet::new(),
            upgraded_only: false,
            faults: Faults::new(),
            withdrawn: false,
            leaving: Leaving::No,
            published: Published::new(),
            changes: Changes::BONDS | Changes::CLUSTER,
            actions: Outbox::new(),
            runs: Vec::new(),
            config,
        };
        group.update_rejection();
        group
    }

    /// GRP-01: adds a legacy id under which older versions know the group.
    pub(super) fn also_known_as(&mut self, former: GroupId) {
        self.bonds.also_known_as(former, &self.config);
    }

    /// TRC-04: stores the tracing spans of the next local commands.
    pub(super) fn trace(&mut self, spans: Spans) {
        self.commands.spans.on_own(spans);
    }

    /// Returns true once [`Output::Closed`] has been emitted.
    pub(super) fn is_closed(&self) -> bool {
        self.leaving == Leaving::Over
    }

    /// Returns the replica id of this member, once it is known.
    #[cfg(test)]
    const fn seat(&self) -> Option<Seat> {
        self.cluster.seat()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let parts = [
            self.cluster.deadline(&self.config),
            self.removals.deadline(),
            self.deletion.deadline(),
            self.reclaim.deadline(),
            self.commit_reports.deadline(),
            self.commands.deadline(),
            self.snapshots.deadline(),
            self.log_on_disk.deadline(),
            self.operator.deadline(),
            self.leaving.deadline(),
            self.published.deadline(),
            self.readiness_deadline(),
        ];
        earliest(parts)
    }

    // --- from outside ----------------------------------------------------------------------

    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if self.cluster.raft().and_then(raft::RaftCore::deadline).is_some_and(|at| at <= now) {
            self.raft(raft::Input::Timeout, cx);
        }
        self.changes |= self.cluster.on_timeout(&self.config, now);
        let (commands, snapshots, mut step) = self.parts(cx);
        snapshots.on_timeout(&mut step);
        commands.on_timeout(now);
        self.step_down_if_stalled();
        self.requests_timeout(cx);
        self.leaving_timeout(cx);
    }

    pub(super) fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let now = cx.now();
        match input {
            Input::CanVote(can_vote) => self.on_can_vote(can_vote, cx),
            Input::Leave => self.leave(cx),
            Input::Transfer { request, to } => self.transfer(request, to, cx),
            Input::Recover { request, gone } => self.recover(request, &gone, cx),
            Input::Yield { request, to } => self.yield_to(request, to, cx),
            Input::Loaded(loaded) => self.on_loaded(*loaded, cx),
            Input::StoreFailed(fault) => self.on_store_failed(fault, cx),
            Input::Persisted(STORAGE_PROBE) => self.on_store_recovered(),
            Input::Persisted(ticket) => {
                self.raft(raft::Input::Persisted(ticket), cx);
            }
            Input::Execute { first, count, data } => {
                self.commands.execute(first, count, data, now);
            }
            Input::Read(id) => self.commands.read(id, self.serves(), now),
            Input::Applied(through) => self.commands.on_applied(through),
            Input::MachineFailed { at, what } => {
                self.fail_pending(Rejection::Closed, cx);
                self.fence(alloc::format!("failed to apply log entry {at:?}: {what}"), cx);
            }
            input => self.on_snapshot_input(input, cx),
        }
    }

    /// Notes progress of the node's search for peers and seeds (GRP-56).
    pub(super) fn on_search(&mut self) {
        self.changes |= Changes::CLUSTER_AND_STATUS;
    }

    // --- from members ----------------------------------------------------------------------

    /// GRP-08: periodically tells Raft that a large entry is still arriving.
    fn on_receiving(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let pause = self.config.timing.heartbeat_interval / 2;
        let Some(replica) = self.cluster.replica_mut() else { return };
        let announced =
            self.bonds.get(&peer).filter(|announced| announced.lineage == Some(replica.lineage()));
        let Some(seat) = announced.map(|announced| Seat { peer, id: announced.seat }) else {
            return;
        };
        if replica.on_receiving(seat, cx.now(), pause) {
            self.raft(raft::Input::Receiving(seat), cx);
        }
    }

    // --- from Raft -------------------------------------------------------------------------

    /// Passes an event to Raft and executes the resulting actions.
    fn raft(&mut self, event: raft::Input, cx: &mut Cx<'_>) -> Option<AppendResult> {
        self.cluster.replica_mut()?.handle(cx.now(), event, &mut self.actions);
        let mut actions = core::mem::take(&mut self.actions);
        let mut taken = None;
        for action in actions.drain() {
            match action {
                raft::Output::Accepted { first, .. } => taken = Some(Ok(first.index)),
                raft::Output::Refused(refused) => taken = Some(Err(refused)),
                action => self.execute(action, cx),
            }
        }
        self.actions = actions;
        taken
    }

    fn execute(&mut self, action: raft::Output, cx: &mut Cx<'_>) {
        let Some(replica) = self.cluster.replica_mut() else { return };
        match action {
            raft::Output::Send { to, message } => {
                let frame = Frame::Raft { lineage: replica.lineage(), seat: to.id, message };
                if !self.commands.spans.is_empty()
                    && let Frame::Raft { message: Message::Append(append), .. } = &frame
                {
                    let (commands, _, mut step) = self.parts(cx);
                    for run in &append.runs {
                        commands.spans.send(
                            (run.origin, run.count),
                            (&to.peer, Class::Bond),
                            &mut step,
                        );
                    }
                }
                self.bonds.send(&to.peer, &frame, cx);
            }
            raft::Output::Persist { ticket, write } => {
                self.output(Output::Persist { ticket, write }, cx);
            }
            raft::Output::Apply(run) => replica.commit(&run),
            raft::Output::Role { role, leader, .. } => self.on_role(role, leader, cx),
            raft::Output::Faulty { seat, fault } => self.on_faulty(seat.peer, fault, cx),
            raft::Output::ReadReady { id, index } => self.on_read_index(id, index),
            raft::Output::Truncated(from) => {
                self.snapshots.on_truncated(from);
                self.log_on_disk.on_truncated();
            }
            raft::Output::Fetch { from, base } => {
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.on_behind(from, base, &mut step);
            }
            raft::Output::Released(through) => {
                self.log_on_disk.on_released(self.config.id, through, cx)
            }
            raft::Output::Accepted { .. } | raft::Output::Refused(_) => {}
        }
    }

    /// Handles a change of role, term or leader.
    fn on_role(&mut self, role: Role, leader: Option<Seat>, cx: &mut Cx<'_>) {
        self.changes |= Changes::CLUSTER_AND_STATUS;
        if let Some(replica) = self.cluster.replica_mut() {
            replica.on_role(role, leader, cx.now());
        }
        self.cluster.reset_conflicts();
        if leader.is_some_and(|leader| leader.peer != cx.me)
            && let Some(done) = self.operator.transferred()
        {
            self.reply(done, Ok(()), cx);
        }
        let (commands, snapshots, mut step) = self.parts(cx);
        if let Some(raft) = step.raft {
            commands.on_leader(role, leader, raft);
        }
        snapshots.on_leader(role, leader, &mut step);
        let unfit = role == Role::Leader && self.faults.should_not_lead();
        self.changes |= Changes::STEP_DOWN.when(unfit);
        let id = self.config.id;
        cx.out.push(CoreOutput::Count(match role {
            Role::Candidate => Counter::Election(id),
            _ => Counter::LeaderChanged(id),
        }));
    }

    // --- from the log ----------------------------------------------------------------------

    /// GRP-20: dispatches committed entries to the state machine while its queue has room.
    fn dispatch_committed(&mut self, cx: &mut Cx<'_>) {
        let mut runs = core::mem::take(&mut self.runs);
        while let Some(raft) = self.cluster.raft() {
            if self.snapshots.is_installing() || !self.commands.next_runs(raft, &mut runs) {
                break;
            }
            let tenure = self.cluster.tenure();
            for run in runs.drain(..) {
                // Applying an entry may make this member leave the lineage.
                if self.cluster.tenure() == tenure {
                    self.dispatch(run, cx);
                }
            }
        }
        runs.clear();
        self.runs = runs;
    }

    fn dispatch(&mut self, run: Run, cx: &mut Cx<'_>) {
        self.reclaim.on_dispatched(&run);
        let (commands, _, mut step) = self.parts(cx);
        // The index gap left by a restore reaches the state machine as one skipped command.
        if run.commands() > 0 {
            let gap = run.gap() > 0;
            commands.dispatch(run, &mut step);
            self.changes |= Changes::BONDS.when(gap);
            return;
        }
        let control = commands.pass(&run);
        if run.kind == Kind::Membership {
            if let Some(replica) = self.cluster.replica_mut() {
                replica.on_voters(&run);
            }
            self.changes |= Changes::ALL;
        }
        if let Some(control) = control {
            self.on_control(&run, control, cx);
        }
    }

    fn on_control(&mut self, run: &Run, control: Control, cx: &mut Cx<'_>) {
        let (index, tenure) = (self.commands.index(), self.cluster.tenure());
        match control {
            Control::Fork { from } => {
                if let Some(replica) = self.cluster.replica_mut() {
                    replica.on_forked(from, index);
                    self.changes |= Changes::STATUS;
                }
            }
            Control::Yield { to } => self.on_yield(to, cx),
            Control::Delete { at } => self.on_deleted(at, cx),
            Control::Decided(decision) => self.on_decided(decision, cx),
            Control::Mark => {
                let Some(replica) = self.cluster.replica() else { return };
                self.reclaim.on_marker(run.first);
                let snapshot = replica.snapshot(run, index);
                let sessions = self.commands.encoded_sessions(run.first);
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.freeze(snapshot, &sessions, &mut step);
            }
            Control::Compare => {
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.compares_at(index.0);
                snapshots.take_digest(run.first, tenure, &mut step);
            }
            Control::OpenSession { .. } | Control::Skip { .. } => {}
        }
    }

    // --- the end of a step -----------------------------------------------------------------

    /// Finishes a step: makes pending decisions, dispatches committed entries and announces
    /// changes.
    pub(super) fn settle(&mut self, cx: &mut Cx<'_>) {
        // GRP-24: a closed group must do nothing, as its storage may already have a new owner.
        if self.is_closed() {
            return;
        }
        // Each round makes progress, so the loop terminates. The bound only guards against bugs.
        for _ in 0..16 {
            self.check_schemas(cx);
            while let Some(event) = self.bonds.next_event() {
                self.on_bond(event, cx);
            }
            self.sync_members(cx);
            self.settle_deletion(cx);
            self.request_removals(cx);
            self.limit_votes(cx);
            self.compact_log(cx);
            self.append_markers(cx);
            self.dispatch_committed(cx);
            while self.submit(cx) {
                self.dispatch_committed(cx);
            }
            let (commands, snapshots, mut step) = self.parts(cx);
            snapshots.passed(commands.dispatched(), &mut step);
            self.page_log(cx);
            self.throttle_entries(cx);
            if self.changes.take(Changes::STEP_DOWN) {
                self.raft(raft::Input::Transfer(None), cx);
            }
            if self.changes.take(Changes::CLUSTER) {
                self.decide(cx);
                self.watch_voters(cx);
            }
            if !self.changes.has(Changes::BONDS | Changes::CLUSTER) {
                break;
            }
        }
        let (commands, _, mut step) = self.parts(cx);
        commands.settle(&mut step);
        self.announce(cx);
        self.advance_leave(cx);
        if !self.is_closed() {
            self.removals.settle(self.config.id, &self.cluster, &self.bonds, cx);
            self.report_commit(cx);
            self.publish(cx);
        }
    }

    // --- helpers ---------------------------------------------------------------------------

    /// Splits the borrow of `self` into commands, snapshots and the context that both need.
    fn parts<'a, 'c>(
        &'a mut self,
        cx: &'a mut Cx<'c>,
    ) -> (&'a mut Commands, &'a mut Snapshots, Step<'a, 'c>) {
        let step = Step {
            group: self.config.id,
            raft: self.cluster.raft(),
            fenced: self.faults.is_fenced(),
            bonds: &mut self.bonds,
            cx,
        };
        (&mut self.commands, &mut self.snapshots, step)
    }

    /// Returns true if this member can serve commands and reads.
    fn serves(&self) -> bool {
        !self.faults.is_fenced()
            && !self.cluster.is_storage_unusable()
            && self.config.timing.check().is_ok()
    }

    pub(super) fn output(&self, output: Output, cx: &mut Cx<'_>) {
        cx.output(self.config.id, output);
    }

    fn notice(&self, notice: Notice, cx: &mut Cx<'_>) {
        self.output(Output::Notice(notice), cx);
    }

    /// GRP-26: marks the state machine as failed and transfers leadership away from this member.
    fn fence(&mut self, what: impl Into<String>, cx: &mut Cx<'_>) {
        self.faults.fence(what);
        self.changes |= Changes::STATUS;
        self.raft(raft::Input::Transfer(None), cx);
    }
}
