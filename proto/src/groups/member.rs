//! This node's member of one group: its bonds, replica, commands and snapshots.
//!
//! These parts depend on each other within one Raft step, so they are stepped together here. The
//! parts of a [`Group`](super::group::Group) build on the member, which knows none of them: it
//! leaves [`Changes`] for them to act on.

mod announcement;
mod index_gaps;
mod lineage;
mod rollback;
mod snapshots;
mod split_brain;
mod storage;
mod write_time;

use alloc::{string::String, vec::Vec};

use self::write_time::WriteTime;
use super::{
    CoreOutput, Counter, GroupConfig, MemberOptions, Notice, OperatorError, Output, Rejection,
    bonds::{
        Bonds,
        frames::{Class, Frame, Halt, Signal},
    },
    cluster::{ClusterState, Leaving, Operator, Replica, RequestKind, new_replica_id},
    commands::{Commands, control::Control},
    commit_point::CommitReports,
    context::Cx,
    dirty_flags::Changes,
    faults::Faults,
    freshness::Stage,
    redundancy,
    snapshots::Snapshots,
    step_context::Step,
};
use crate::{
    admission::MemberMemory,
    core::{Core as _, Outbox},
    discovery::Abilities,
    discovery::known_data::StoreRole,
    ids::{PeerId, RequestId},
    raft::{self, Kind, Lineage, LogIndex, Message, Origin, RaftCore, ReplicaId, Role},
    rng::Rng,
    support::retention::{Release, Retention},
    time::{Instant, earliest},
};

/// Marks the read-index requests of probes and checks. Those of callers count from one.
const OWN_READ: u64 = 1 << 63;

/// Returns a new id for the read-index request of a probe or check.
pub(super) const fn read_id(cx: &mut Cx<'_>) -> u64 {
    OWN_READ | cx.next_serial()
}

/// The log index at which Raft appended a proposal, or the reason why it refused.
type AppendResult = Result<LogIndex, raft::Refused>;

/// The state of this node's member of a group. See the module documentation.
#[derive(Debug)]
pub(super) struct LocalMember {
    pub(super) config: GroupConfig,
    pub(super) bonds: Bonds,
    pub(super) cluster: ClusterState,
    pub(super) commands: Commands,
    pub(super) snapshots: Snapshots,
    pub(super) faults: Faults,
    pub(super) memory: MemberMemory,
    /// MEM-36: true once this member has had a worker of a queue.
    pub(super) has_worker: bool,
    pub(super) leaving: Leaving,
    pub(super) retention: Retention,
    /// GRP-82: true if this member stopped participating because its schema is incompatible.
    pub(super) withdrawn: bool,
    /// The value of the last [`StorageOutput::KeptStore`](super::StorageOutput::KeptStore).
    pub(super) store_role: Option<StoreRole>,
    /// GRP-180: set while the last decision lacked only stated founders, or a free name.
    start_refusal: Option<Rejection>,
    /// The abilities that a member needs to apply this replica's log (COL-15, QUE-21).
    pub(super) required: Abilities,
    /// The dirty flags to process before the step ends.
    pub(super) changes: Changes,
    /// The lineage to which this one gives way by itself, as of the last decision (GRP-14, STORE-96).
    replaced_by: Option<Lineage>,
    /// GRP-179: the replica id of the log that is being wiped.
    wiped: Option<ReplicaId>,
    /// GRP-179: the random number from which the nonces of this member's sessions count up.
    nonce: u64,
    pub(super) operator: Operator,
    commit_reports: CommitReports,
    write_time: WriteTime,
    /// True once this member has warned that its index is ahead of the clock.
    has_warned_of_clock: bool,
    /// A reusable buffer for Raft's actions, empty between steps.
    actions: Outbox<raft::Action>,
}

impl LocalMember {
    /// Creates the member. A durable one stays idle until its storage is loaded.
    pub(super) fn new(config: GroupConfig, cx: &mut Cx<'_>) -> Self {
        let mut rng = Rng::new(cx.shared.rng.bytes());
        let idle = config.durable || config.timing.check().is_err();
        let replica = (!idle).then(|| new_replica_id(cx.me, cx.shared.process, &mut rng));
        let nonce = rng.next_u64();
        let mut commands = Commands::new(cx.me, nonce, &config.timing);
        commands.client.entry_counter = config.options.entry_counter;
        let mut member = Self {
            bonds: Bonds::new(&config),
            cluster: ClusterState::new(replica, rng.next_u64(), rng, cx),
            commands,
            snapshots: Snapshots::new(&config),
            faults: Faults::default(),
            memory: MemberMemory::new(config.durable),
            has_worker: false,
            leaving: Leaving::No,
            retention: Retention::default(),
            withdrawn: false,
            store_role: None,
            start_refusal: None,
            required: Abilities::NONE,
            changes: Changes::BONDS | Changes::CLUSTER,
            replaced_by: None,
            wiped: None,
            nonce,
            operator: Operator::default(),
            commit_reports: CommitReports::default(),
            write_time: WriteTime::default(),
            has_warned_of_clock: false,
            actions: Outbox::new(),
            config,
        };
        member.update_rejection();
        member
    }

    /// Returns the earliest of the deadlines that commands and reads move.
    #[inline]
    pub(super) fn routine_deadline(&self) -> Option<Instant> {
        let raft = self.cluster.raft().and_then(RaftCore::deadline);
        earliest([raft, self.commit_reports.deadline(), self.commands.deadline()])
    }

    /// Returns the earliest of the other deadlines.
    pub(super) fn upkeep_deadline(&self) -> Option<Instant> {
        earliest([
            self.cluster.deadline(&self.config),
            self.snapshots.deadline(),
            self.operator.deadline(),
            self.leaving.deadline(),
        ])
    }

    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if self.cluster.raft().and_then(RaftCore::deadline).is_some_and(|at| at <= now) {
            self.raft(raft::Input::Timeout, cx);
        }
        self.changes |= self.cluster.on_timeout(&self.config, now);
        let (commands, snapshots, mut step) = self.parts(cx);
        snapshots.on_timeout(&mut step);
        commands.on_timeout(now);
        for late in self.operator.on_timeout(now) {
            self.reply(late, Err(OperatorError::TimedOut), cx);
        }
    }

    /// Returns true if further commands change neither this member's announcement nor its role in the
    /// cluster.
    pub(super) fn is_settled(&self) -> bool {
        let is_current = |replica: &Replica| {
            replica.is_established()
                && !replica.is_catching_up()
                && !replica.raft().is_changing_voters()
        };
        self.cluster.replica().is_some_and(is_current)
            && self.changes.is_empty()
            && !self.cluster.is_blank()
            && !self.cluster.is_copy()
            && !self.leaving.has_begun()
            && self.retention.release != Release::Writing
            && !self.operator.is_yielding()
            && self.replaced_by.is_none()
            && self.snapshots.is_idle()
            && self.bonds.mismatches().next().is_none()
    }

    /// Returns true once [`Output::Closed`] has been emitted.
    pub(super) fn is_closed(&self) -> bool {
        self.leaving == Leaving::Over
    }

    /// Returns true if this member is configured to vote and is not giving up its vote.
    pub(super) fn votes(&self) -> bool {
        self.config.can_vote && !self.leaving.resigns()
    }

    /// Returns true if this member can serve commands and reads.
    pub(super) fn serves(&self) -> bool {
        !self.faults.is_fenced()
            && !self.faults.is_behind_for_memory()
            && !self.cluster.is_storage_unusable()
            && self.config.timing.check().is_ok()
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.cluster.replica().map(Replica::lineage)
    }

    // --- Raft ------------------------------------------------------------------------------

    /// Passes an input to Raft and executes its actions. Returns its answer to a proposal or a read.
    pub(super) fn raft(&mut self, input: raft::Input, cx: &mut Cx<'_>) -> Option<AppendResult> {
        self.cluster.replica_mut()?.handle(cx.now(), input, &mut self.actions);
        if self.actions.is_empty() {
            return None;
        }
        // Executing an action may step Raft again, so the buffer is taken out meanwhile.
        let mut actions = core::mem::take(&mut self.actions);
        let mut answer = None;
        for action in actions.drain() {
            match action {
                raft::Action::Accepted { first, .. } => answer = Some(Ok(first.index)),
                raft::Action::Refused(refused) => answer = Some(Err(refused)),
                action => self.execute(action, cx),
            }
        }
        self.actions = actions;
        answer
    }

    pub(super) fn execute(&mut self, action: raft::Action, cx: &mut Cx<'_>) {
        let Some(replica) = self.cluster.replica_mut() else { return };
        match action {
            raft::Action::Send { to, message } => {
                let frame = Frame::Raft { lineage: replica.lineage(), storage_id: to.id, message };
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
            raft::Action::Persist { ticket, write } => {
                self.output(Output::Persist { ticket, write }, cx);
            }
            raft::Action::Apply(run) => replica.commit(&run),
            raft::Action::Role { role, leader, .. } => self.on_role(role, leader, cx),
            raft::Action::Faulty { replica: id, fault } => {
                assert!(id.peer != cx.me, "the host must submit only complete commands");
                self.on_faulty(id.peer, fault, cx);
            }
            raft::Action::ReadReady { id, index } => self.on_read_index(id, index),
            raft::Action::Truncated(from) => {
                self.snapshots.local.truncated(from);
                self.changes |= Changes::TRUNCATED;
            }
            // MEM-21: each request for the snapshot would make the leader keep its log.
            raft::Action::Fetch { .. } if self.faults.halt().is_some() => {}
            raft::Action::Fetch { from, base } => {
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.on_behind(from, base, &mut step);
            }
            raft::Action::Accepted { .. } | raft::Action::Refused(_) => {}
        }
    }

    /// Handles a change of role, term or leader.
    fn on_role(&mut self, role: Role, leader: Option<ReplicaId>, cx: &mut Cx<'_>) {
        self.changes |= Changes::CLUSTER_AND_STATUS;
        if let Some(replica) = self.cluster.replica_mut() {
            if let Some(Stage::Pong(former, _)) = replica.freshness.stage() {
                self.bonds.await_backlog(&former, cx);
            }
            replica.on_role(role, leader, cx.now());
        }
        self.cluster.reset_conflicts();
        if leader.is_some_and(|leader| leader.peer != cx.me) {
            self.finish_request(RequestKind::Transfer, cx);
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

    /// GRP-08: periodically tells Raft that a large entry is still arriving. Returns true if it did.
    pub(super) fn on_receiving(&mut self, peer: PeerId, cx: &mut Cx<'_>) -> bool {
        let pause = self.config.timing.heartbeat_interval / 2;
        let Some(replica) = self.cluster.replica_mut() else { return false };
        let announced =
            self.bonds.get(&peer).filter(|announced| announced.lineage == Some(replica.lineage()));
        let Some(id) = announced.map(|it| it.replica_id(peer)) else {
            return false;
        };
        let is_due = replica.on_receiving(id, cx.now(), pause);
        if is_due {
            self.raft(raft::Input::Receiving(id), cx);
        }
        is_due
    }

    /// Passes a read index to the caller, probe or check that requested it.
    fn on_read_index(&mut self, id: u64, index: LogIndex) {
        if id & OWN_READ == 0 {
            return self.commands.reads.on_answer(id, index);
        }
        let Some(Replica { responses, freshness, .. }) = self.cluster.replica_mut() else { return };
        if responses.stage() == Some(redundancy::Stage::ReadIndex(id)) {
            responses.advance(redundancy::Stage::Commit(index));
        }
        if freshness.stage() == Some(Stage::ReadIndex(id)) {
            freshness.advance(Stage::Dispatch(index));
        }
    }

    /// Appends a control entry as the leader. Returns `None` if Raft refuses it.
    pub(super) fn append_control(
        &mut self,
        control: &Control,
        cx: &mut Cx<'_>,
    ) -> Option<LogIndex> {
        let (kind, origin, data) = (Kind::Control, Origin::default(), control.encode());
        let event = raft::Input::Propose { kind, count: 1, origin, data, asker: None };
        self.raft(event, cx)?.ok()
    }

    pub(super) fn limit_log(&mut self, bytes: u64, cx: &mut Cx<'_>) {
        if self.cluster.raft().is_some_and(|raft| raft.log_limit() != bytes) {
            self.raft(raft::Input::LogLimit(bytes), cx);
        }
    }

    // --- requests and settings -------------------------------------------------------------

    pub(super) fn on_can_vote(&mut self, can_vote: bool, cx: &mut Cx<'_>) {
        if self.config.can_vote != can_vote {
            self.config.can_vote = can_vote;
            self.changes |= Changes::ALL;
            self.update_rejection();
            self.raft(raft::Input::CanVote(can_vote), cx);
        }
    }

    pub(super) fn on_options(&mut self, options: MemberOptions, cx: &mut Cx<'_>) {
        let placement = |it: &MemberOptions| (it.autopilot, it.failure_domain);
        self.changes |= Changes::BONDS.when(placement(&self.config.options) != placement(&options));
        self.config.options = options;
        self.commands.client.entry_counter = options.entry_counter;
        self.update_rejection();
        for peer in self.bonds.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            self.declare_writes(&peer, cx);
        }
    }

    /// GRP-62: tells a member if this one writes without a vote.
    pub(super) fn declare_writes(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.config.options.writes_without_vote {
            self.bonds.signal(peer, Signal::Writes, cx);
        }
    }

    /// Updates whether new commands are rejected, and with which reason.
    pub(super) fn update_rejection(&mut self) {
        // `Closed` is final, and the leave of a released member may be cancelled.
        let closes = self.leaving.has_begun() && self.retention.release == Release::None;
        let rejection = if closes || self.withdrawn {
            Some(Rejection::Closed)
        } else if self.config.timing.check().is_err() {
            Some(Rejection::Timing)
        } else if self.cluster.is_storage_unusable() {
            Some(Rejection::StoreFailed)
        } else if !self.config.can_vote && !self.config.options.writes_without_vote {
            Some(Rejection::ReadOnly)
        } else if self.start_refusal.is_some() {
            self.start_refusal
        } else {
            (self.faults.halt() == Some(Halt::Failure)).then_some(Rejection::Closed)
        };
        self.commands.client.refuse(rejection);
    }

    /// Ends all pending commands and reads, because this member applies no more entries.
    pub(super) fn fail_pending(&mut self, rejection: Rejection, cx: &mut Cx<'_>) {
        let (commands, _, mut step) = self.parts(cx);
        commands.end(rejection, &mut step);
    }

    /// GRP-26: marks the state machine as failed and transfers leadership away from this member.
    pub(super) fn fence(&mut self, what: impl Into<String>, cx: &mut Cx<'_>) {
        self.faults.fence(what);
        self.changes |= Changes::STATUS;
        self.raft(raft::Input::Transfer(None), cx);
    }

    /// GRP-25: transfers leadership to another voter.
    pub(super) fn transfer(&mut self, request: RequestId, to: Option<PeerId>, cx: &mut Cx<'_>) {
        match self.cluster.successor(to, &self.bonds) {
            Ok(replica) => {
                self.begin_request(RequestKind::Transfer, request, cx);
                self.bonds.broadcast(&Frame::Signal(Signal::Transferring), cx);
                self.raft(raft::Input::Transfer(replica), cx);
            }
            Err(error) => self.reply(request, Err(error), cx),
        }
    }

    /// Keeps an operator's request for an election timeout. An earlier one of its kind fails.
    fn begin_request(&mut self, kind: RequestKind, request: RequestId, cx: &mut Cx<'_>) {
        let until = cx.now() + self.config.timing.election_timeout;
        if let Some(earlier) = self.operator.begin(kind, request, until) {
            self.reply(earlier, Err(OperatorError::TimedOut), cx);
        }
    }

    fn finish_request(&mut self, kind: RequestKind, cx: &mut Cx<'_>) {
        if let Some(done) = self.operator.finish(kind) {
            self.reply(done, Ok(()), cx);
        }
    }

    pub(super) fn reply(
        &self,
        request: RequestId,
        result: Result<(), OperatorError>,
        cx: &mut Cx<'_>,
    ) {
        self.output(Output::Reply { request, result }, cx);
    }

    // --- helpers ---------------------------------------------------------------------------

    /// Splits the borrow of `self` into commands, snapshots and the context that both need.
    pub(super) fn parts<'a, 'c>(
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

    pub(super) fn output(&self, output: Output, cx: &mut Cx<'_>) {
        cx.output(self.config.id, output);
    }

    pub(super) fn notice(&self, notice: Notice, cx: &mut Cx<'_>) {
        self.output(Output::Notice(notice), cx);
    }
}
