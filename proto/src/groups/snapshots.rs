//! Snapshots: taking, serving, fetching and installing them, and comparing members' states.
//!
//! ```text
//!  creation ── this member's snapshot ──► serving ──► other members
//!  other members ──► fetch ──► the state machine, the log, the sessions
//!  digests ── of all members, at the same index ──► members that diverged
//! ```

mod creation;
mod digests;
mod fetch;
pub(super) mod header;
mod retention;
mod serving;
pub(super) mod snapshot_digest;
pub(super) mod stored_state;

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

pub(super) use self::fetch::{Fetched, SnapshotLimit};
use self::{
    creation::LocalSnapshots,
    digests::{Digests, Verdict},
    fetch::{Effect, Fetch},
    retention::Retention,
    serving::Request,
    stored_state::SnapshotHead,
};
use super::{
    Notice,
    bonds::{
        BondEvent,
        frames::{Class, Frame, Told},
    },
    config::GroupConfig,
    events::{Counter, Input, Output},
    step_context::Step,
};
use crate::{
    Digest,
    core::Outbox,
    ids::PeerId,
    limits,
    raft::{LogIndex, Position, RaftCore, ReplicaId, Role, Snapshot},
    time::{Instant, earliest},
    wire::CloseCode,
};

/// One member's snapshot and state comparison logic. See the module's documentation.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    pub(super) local: LocalSnapshots,
    pub(super) retention: Retention,
    /// The index up to which Raft was told to compact the log.
    compacted: LogIndex,
    /// True if the state machine can be restored from a snapshot.
    restores: bool,
    pub(super) fetch: Fetch,
    /// True if the state machine can compute a digest of its state.
    compares: bool,
    digests: Digests,
    /// Pending digest requests to the host, which answers in order. Each has the tenure (membership
    /// period) in which it was made.
    asked: VecDeque<(LogIndex, u64)>,
    /// The number of commands up to the last entry at which states are compared.
    compared: u64,
    effects: Outbox<Effect>,
}

impl Snapshots {
    /// Creates the state of a member that has no snapshot.
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            local: LocalSnapshots::new(config),
            restores: config.snapshots,
            compares: config.digests,
            ..Self::default()
        }
    }

    /// Returns when the next snapshot source, or member that catches up, times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.fetch.deadline(), self.retention.deadline()])
    }

    /// Returns true if no snapshot is being taken or fetched, and no log is kept for a member.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_under_way()
            && !self.is_fetching()
            && self.fetch.refused().is_none()
            && self.local.floor() <= self.compacted
            && self.retention.is_empty()
            && !self.retention.wants_refresh()
    }

    /// Returns the last entry of this member's snapshot.
    pub(super) fn last(&self) -> Option<LogIndex> {
        self.local.last()
    }

    /// Returns `true` while this member fetches a snapshot.
    pub(super) const fn is_fetching(&self) -> bool {
        self.fetch.is_busy()
    }

    /// Returns `true` while a snapshot is being taken, fetched or installed.
    pub(super) const fn is_busy(&self) -> bool {
        self.local.is_taking() || self.fetch.is_busy()
    }

    /// Returns `true` from this leader's marker until its snapshot is done.
    pub(super) const fn is_under_way(&self) -> bool {
        self.local.is_marked() || self.local.is_taking()
    }

    // --- the cluster -----------------------------------------------------------------------

    /// Clears all snapshot state, because this member has left its cluster.
    pub(super) fn reset(&mut self, step: &mut Step<'_, '_>) {
        self.local.reset();
        self.retention.clear();
        self.compacted = LogIndex(0);
        self.digests.reset();
        self.compared = 0;
        self.act(step, |this, _, out| this.fetch.reset(out));
    }

    /// Adopts the stored snapshot that the state machine was restored from. Returns its session
    /// table, or `None` if it does not match the log.
    pub(super) fn restore(&mut self, base: Snapshot, stored: &SnapshotHead) -> Option<Bytes> {
        let (covers, sessions) = header::decode(&stored.head)?;
        // A forked cluster starts with its parent's snapshot, which new members cannot use.
        let fits = covers.last == base.last;
        if covers == base {
            self.local.loaded(base, stored);
        }
        fits.then_some(sessions)
    }

    /// Handles a leader change, and sends this member's state digests to the new leader.
    pub(super) fn on_leader(
        &mut self,
        role: Role,
        leader: Option<ReplicaId>,
        step: &mut Step<'_, '_>,
    ) {
        if role == Role::Leader {
            // A halted member fetches entries that its log has, so it can be elected meanwhile.
            if !self.fetch.is_installing() {
                self.act(step, |this, _, out| this.fetch.reset(out));
            }
            return;
        }
        self.local.on_step_down();
        self.retention.clear();
        self.digests.on_step_down();
        let (Some(leader), Some(lineage)) = (leader, step.lineage()) else { return };
        for (at, digest) in self.digests.latest() {
            step.bonds.send(&leader.peer, &Frame::Digest { lineage, at, digest }, step.cx);
        }
    }

    // --- markers and snapshots -------------------------------------------------------------

    /// GRP-40: returns `true` if this leader should append a snapshot marker to the log. `urgent`
    /// asks for one whatever the size of the log.
    pub(super) fn wants_marker(&self, raft: &RaftCore, urgent: bool, is_too_soon: bool) -> bool {
        let fetched = || self.retention.is_fetched();
        let urgent = urgent || self.retention.wants_refresh();
        urgent && self.local.is_ready()
            || !is_too_soon && self.local.wants_marker(raft.log(), fetched)
    }

    /// GRP-101: returns the index up to which Raft may compact the log, if that has advanced.
    pub(super) fn compaction(&mut self, raft: &RaftCore, now: Instant) -> Option<LogIndex> {
        let mut index = self.local.floor();
        if !self.retention.is_empty() {
            index =
                self.retention.advance(index, self.local.bounds(), raft.log(), raft.lags(), now);
        }
        (index > self.compacted).then(|| {
            self.compacted = index;
            index
        })
    }

    /// Records that a snapshot marker was appended at this index.
    pub(super) fn marked(&mut self, at: LogIndex) {
        self.local.marked(at);
        self.retention.on_marker();
    }

    /// GRP-41: asks the host to take a snapshot at a marker.
    pub(super) fn take(&mut self, snapshot: Snapshot, sessions: &[u8], step: &mut Step<'_, '_>) {
        let idle = !self.is_fetching() && !step.fenced;
        self.act(step, |this, _, out| this.local.take_snapshot(snapshot, sessions, idle, out));
    }

    /// Handles a completed snapshot, and returns false if it is no longer wanted. Call
    /// [`serve`](Self::serve) afterwards.
    pub(super) fn on_snapshot_taken(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        is_tight: bool,
        raft: &RaftCore,
        now: Instant,
    ) -> bool {
        let log = raft.log();
        if self.local.on_snapshot_taken(snapshot, bytes, digest, log).is_none() {
            return false;
        }
        // GRP-111: the volume of a member that lags is probably as small. It would have to store the
        // tails of all its groups at once, which no other member has on its disk.
        if is_tight {
            self.local.shorten_tail(snapshot.last.index);
        }
        let others = raft.lags().filter(|lag| lag.replica != raft.id());
        self.retention.on_snapshot(self.local.floor(), self.local.bounds(), log, others, now);
        true
    }

    /// Handles the host's response to a read, or to a step of a fetch that has not completed it.
    pub(super) fn on_input(&mut self, input: Input, step: &mut Step<'_, '_>) {
        if matches!(input, Input::ChunkKept) {
            self.fetch.tune(step.cx);
        }
        self.act(step, |this, now, out| match input {
            Input::Chunk { read, data } => this.local.on_read(read, data, out),
            Input::ChunkKept => this.fetch.kept(now, out),
            Input::FetchFailed(what) => this.fetch.on_fetch_failed(&what, now, out),
            Input::InstallFailed { last, why } => {
                this.fetch.on_install_failed(last, &why, now, out)
            }
            _ => {}
        });
    }

    /// Responds to the pending snapshot requests of other members, as far as possible.
    pub(super) fn serve(&mut self, step: &mut Step<'_, '_>) {
        self.act(step, |_, _, _| {});
    }

    // --- fetching --------------------------------------------------------------------------

    /// Begins to fetch a snapshot, because Raft needs entries that only snapshots have.
    pub(super) fn on_behind(&mut self, from: ReplicaId, base: Position, step: &mut Step<'_, '_>) {
        // The host is busy with a snapshot of our own.
        if self.local.is_taking() {
            return;
        }
        if !self.restores {
            return self.fetch.on_unsupported(from.peer, base);
        }
        let lineage = step.lineage();
        let members = step.bonds.peers().filter(|(_, announced)| announced.lineage == lineage);
        let members = members.map(|(peer, _)| peer).collect::<Vec<_>>();
        self.act(step, |this, now, out| {
            this.fetch.need(from.peer, base, members.into_iter(), now, out);
        });
    }

    /// Records how far the log has been passed to the state machine, which may make a fetch
    /// unnecessary.
    pub(super) fn passed(&mut self, handed: LogIndex, step: &mut Step<'_, '_>) {
        if self.is_fetching() || self.fetch.refused().is_some() || self.fetch.oversized.is_some() {
            self.act(step, |this, _, out| this.fetch.passed(handed, out));
        }
    }

    /// MEM-21: sets which snapshots fit in memory, and gives up a fetch of another.
    pub(super) fn set_limit(&mut self, limit: SnapshotLimit, step: &mut Step<'_, '_>) {
        self.fetch.limit = limit;
        if self.fetch.exceeds_limit() {
            self.act(step, |this, _, out| this.fetch.on_oversized(out));
        }
    }

    /// Gives up the snapshot that is being installed, because it does not fit. Returns its size.
    pub(super) fn on_restore_aborted(&mut self, step: &mut Step<'_, '_>) -> Option<u64> {
        if !self.fetch.is_installing() {
            return None;
        }
        self.act(step, |this, _, out| this.fetch.on_oversized(out));
        self.fetch.oversized.map(|(_, bytes)| bytes)
    }

    /// Handles a completed snapshot installation. The caller must then update Raft's log, the
    /// voters and the sessions.
    pub(super) fn on_installed(&mut self, last: LogIndex) -> Option<Fetched> {
        let fetched = self.fetch.on_installed(last)?;
        self.digests.reset();
        self.local.installed(fetched.manifest.clone());
        Some(fetched)
    }

    /// Drops the snapshot sources that have timed out.
    pub(super) fn on_timeout(&mut self, step: &mut Step<'_, '_>) {
        if self.fetch.deadline().is_some_and(|at| at <= step.now()) {
            self.act(step, |this, now, out| this.fetch.on_timeout(now, out));
        }
    }

    // --- members ---------------------------------------------------------------------------

    /// Handles an event of a bond or its channels.
    pub(super) fn on_bond(&mut self, event: &BondEvent, step: &mut Step<'_, '_>) {
        match *event {
            BondEvent::Down(peer) => {
                self.digests.lost(peer);
                self.act(step, |this, now, out| {
                    this.local.lost(peer);
                    this.fetch.lost(peer, now, out);
                });
            }
            BondEvent::Closed { peer, class: Class::Snapshot, accepted } => {
                self.act(step, |this, now, out| match accepted {
                    true => this.local.lost(peer),
                    false => this.fetch.lost(peer, now, out),
                });
            }
            // Traffic on other channels does not count as a response.
            BondEvent::Progress { peer, class: Class::Snapshot } => {
                self.fetch.heard(peer, step.now());
            }
            BondEvent::Drained { peer, class: Class::Snapshot } => {
                self.retention.on_drained(peer, step.now());
                self.serve(step);
            }
            _ => {}
        }
    }

    /// Handles a snapshot or digest frame. Returns the index at which this member's state has
    /// diverged, if the frame says so.
    pub(super) fn on_frame(
        &mut self,
        peer: PeerId,
        frame: Frame,
        step: &mut Step<'_, '_>,
    ) -> Option<LogIndex> {
        let request = match frame {
            Frame::FetchManifest => Request::Manifest,
            Frame::FetchChunk { last, digest, chunk } => Request::Chunk { last, digest, chunk },
            Frame::Manifest(manifest) => {
                let lineage = step.lineage()?;
                // A fetch would replace the snapshot that the host is staging. The leader asks again.
                let manifest = manifest.filter(|_| !self.local.is_taking()).map(|it| *it);
                self.act(step, |this, now, out| {
                    this.fetch.on_manifest(peer, manifest, lineage, now, out);
                });
                return None;
            }
            Frame::Chunk { chunk, data } => {
                self.on_chunk(peer, chunk, Some(data), step);
                return None;
            }
            Frame::NoChunk { chunk } => {
                self.on_chunk(peer, chunk, None, step);
                return None;
            }
            Frame::Digest { lineage, at, digest } => {
                if step.lineage() != Some(lineage) {
                    return None;
                }
                self.digests.theirs(peer, at, digest);
                return self.compare(step);
            }
            Frame::Told(Told::Diverged { lineage, at }) => {
                let right = step.lineage() == Some(lineage) && step.leader() == Some(peer);
                return (right && self.digests.has(at)).then_some(at);
            }
            _ => return None,
        };
        self.on_request(peer, request, step);
        None
    }

    fn on_request(&mut self, peer: PeerId, request: Request, step: &mut Step<'_, '_>) {
        let is_current = self.local.last().is_some_and(|held| match request {
            Request::Manifest => true,
            Request::Chunk { last, .. } => last == held,
        });
        if let Some(raft) = step.raft.filter(|_| is_current && step.leads()) {
            self.retention.on_fetch(peer, self.local.bounds(), raft.log(), step.now());
        }
        self.act(step, |this, _, out| this.local.on_request(peer, request, out));
    }

    fn on_chunk(&mut self, from: PeerId, chunk: u64, data: Option<Bytes>, step: &mut Step<'_, '_>) {
        self.act(step, |this, now, out| this.fetch.on_chunk(from, chunk, data, now, out));
    }

    // --- states ----------------------------------------------------------------------------

    /// GRP-48: returns `true` if the leader should start a state comparison, given the command
    /// count of its log.
    pub(super) const fn wants_comparison(&self, commands: u64) -> bool {
        self.compares && commands >= self.compared + limits::DIGEST_EVERY
    }

    /// Records that a state comparison was appended after this many commands.
    pub(super) fn compares_at(&mut self, commands: u64) {
        self.compared = self.compared.max(commands);
    }

    /// GRP-48: asks the host for a digest of the state after this entry.
    pub(super) fn take_digest(&mut self, at: LogIndex, tenure: u64, step: &mut Step<'_, '_>) {
        if self.compares && !step.fenced && self.asked.len() < limits::DIGESTS {
            self.asked.push_back((at, tenure));
            step.output(Output::TakeDigest(at));
        }
    }

    /// Handles a digest of the local state. Returns the same as [`on_frame`](Self::on_frame).
    pub(super) fn on_digest(
        &mut self,
        at: LogIndex,
        digest: Digest,
        tenure: u64,
        step: &mut Step<'_, '_>,
    ) -> Option<LogIndex> {
        // Ignore a digest that was requested in a previous cluster.
        let asked = &mut self.asked;
        let found = core::iter::from_fn(|| asked.pop_front()).find(|(asked, _)| *asked == at);
        if found != Some((at, tenure)) {
            return None;
        }
        let lineage = step.lineage()?;
        self.digests.mine(at, digest);
        if step.leads() {
            return self.compare(step);
        }
        if let Some(leader) = step.leader() {
            step.bonds.send(&leader, &Frame::Digest { lineage, at, digest }, step.cx);
        }
        None
    }

    /// Compares the members' digests on the leader, and notifies those that diverged. Returns the
    /// index at which the leader itself diverged, if it did.
    fn compare(&mut self, step: &mut Step<'_, '_>) -> Option<LogIndex> {
        let raft = step.raft.filter(|raft| raft.role() == Role::Leader && !step.fenced)?;
        let (lineage, bonds) = (raft.lineage(), &step.bonds);
        let linked = |peer: &PeerId| bonds.get(peer).is_some_and(|s| s.lineage == Some(lineage));
        for verdict in self.digests.verdicts(step.cx.me, raft.membership(), linked) {
            match verdict {
                Verdict::Mine(at) => return Some(at),
                Verdict::Theirs(peer, at) => {
                    let told = Frame::Told(Told::Diverged { lineage, at });
                    step.bonds.send(&peer, &told, step.cx);
                }
            }
        }
        None
    }

    // --- effects ---------------------------------------------------------------------------

    /// Runs `act`, executes its effects, and then responds to pending snapshot requests.
    fn act(
        &mut self,
        step: &mut Step<'_, '_>,
        act: impl FnOnce(&mut Self, Instant, &mut Outbox<Effect>),
    ) {
        let mut effects = core::mem::take(&mut self.effects);
        act(self, step.now(), &mut effects);
        self.execute(&mut effects, step);
        if let Some(raft) = step.raft {
            let undrained = |peer: PeerId| step.bonds.undrained(&peer, Class::Snapshot);
            self.local.serve(raft.term(), undrained, &mut effects);
            self.execute(&mut effects, step);
        }
        self.effects = effects;
    }

    fn execute(&mut self, effects: &mut Outbox<Effect>, step: &mut Step<'_, '_>) {
        let now = step.now();
        while !effects.is_empty() {
            let mut next = Outbox::new();
            for effect in effects.drain() {
                match effect {
                    Effect::Output(output) => step.output(output),
                    Effect::Send(to, frame) => {
                        if step.bonds.send(&to, &frame, step.cx) {
                            continue;
                        }
                        // A lost frame would mismatch requests and responses, so close the channel.
                        let accepted = frame.is_answer();
                        step.bonds.close_channel(&to, Class::Snapshot, accepted, step.cx);
                        match accepted {
                            true => self.local.lost(to),
                            false => self.fetch.lost(to, now, &mut next),
                        }
                    }
                    Effect::CloseChannel(peer) => {
                        step.bonds.close_channel(&peer, Class::Snapshot, false, step.cx);
                    }
                    Effect::Violation(peer) => {
                        step.cx.count(Counter::Violation(step.group));
                        step.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, step.cx);
                    }
                    Effect::Faulty(peer) => step.output(Output::Notice(Notice::Faulty(peer))),
                }
            }
            *effects = next;
        }
    }
}
