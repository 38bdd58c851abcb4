//! Snapshots: how the machines of members come to hold the same. They are frozen, served, fetched
//! and installed, and states are compared.
//!
//! ```text
//!  freezing ── this member's snapshot ──► serving ──► other members
//!  other members ──► fetch ──► the machine, the log, the sessions
//!  digests ── of all members, behind the same entry ──► who went another way
//! ```

mod digests;
mod fetch;
mod freezing;
pub(super) mod head;
pub(super) mod loaded;
mod serving;
pub(super) mod snapshot_digest;

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

pub(super) use self::fetch::Fetched;
use self::{
    digests::{Digests, Verdict},
    fetch::{Effect, Fetch},
    freezing::Freezing,
    loaded::FrozenHead,
    serving::Question,
};
use super::{
    Notice,
    bonds::{
        BondEvent,
        frames::{Class, Frame, Told},
    },
    config::GroupConfig,
    step::Step,
    vocabulary::{Counter, InstallFault, Output},
};
use crate::{
    Digest,
    core::Outbox,
    ids::PeerId,
    limits,
    raft::{Log, LogIndex, Position, Raft, Role, Seat, Snapshot},
    time::Instant,
    wire::CloseCode,
};

/// The snapshots of one member, and the states of other machines. See the module's documentation.
#[derive(Debug)]
pub(super) struct Snapshots {
    freezing: Freezing,
    /// True if the machine can be restored.
    restores: bool,
    fetch: Fetch,
    /// True if the machine can tell digests of its state.
    compares: bool,
    digests: Digests,
    /// Digests that the host was asked for, each with the tenure of its lineage. The host answers
    /// in order.
    asked: VecDeque<(LogIndex, u64)>,
    /// The number of commands up to the last entry at which states are compared.
    compared: u64,
    effects: Outbox<Effect>,
}

impl Snapshots {
    /// No snapshot yet.
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            freezing: Freezing::new(config),
            restores: config.snapshots,
            fetch: Fetch::default(),
            compares: config.digests,
            digests: Digests::default(),
            asked: VecDeque::new(),
            compared: 0,
            effects: Outbox::new(),
        }
    }

    /// The moment at which a member that is asked for chunks has been silent for too long.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.fetch.deadline()
    }

    /// True while the host replaces the machine: nothing may be handed to it (GRP-47).
    pub(super) fn is_installing(&self) -> bool {
        self.fetch.is_installing()
    }

    /// True while a snapshot is on its way to this member.
    pub(super) const fn is_fetching(&self) -> bool {
        self.fetch.is_busy()
    }

    /// The reason why this member has no snapshot that it needs.
    pub(super) fn refused(&self) -> Option<&str> {
        self.fetch.refused()
    }

    /// True while the host freezes the machine or takes a snapshot over.
    pub(super) const fn is_busy(&self) -> bool {
        self.freezing.is_freezing() || self.fetch.is_busy()
    }

    // --- the history -----------------------------------------------------------------------

    /// Forgets everything about the history that was left.
    pub(super) fn reset(&mut self, step: &mut Step<'_, '_>) {
        self.freezing.reset();
        self.digests.reset();
        self.compared = 0;
        self.act(step, |sync, _, out| sync.fetch.reset(out));
    }

    /// Takes over the snapshot that the log in the store begins with, and from which the machine
    /// was restored. Returns its sessions, or `None` if it is not what the log needs.
    pub(super) fn restore(&mut self, base: Snapshot, frozen: &FrozenHead) -> Option<Bytes> {
        let (covers, sessions) = head::decode(&frozen.head)?;
        // A lineage that was made from another has a snapshot of that one: no use to newcomers.
        let fits = covers.last == base.last;
        if covers == base {
            self.freezing.loaded(base, frozen);
        }
        fits.then_some(sessions)
    }

    /// Takes over a snapshot that was frozen for the beginning of the log.
    pub(super) fn begin_with(&mut self, snapshot: Snapshot, frozen: &FrozenHead) {
        self.freezing.loaded(snapshot, frozen);
    }

    /// Notes that Raft cut its log.
    pub(super) fn on_truncated(&mut self, from: LogIndex) {
        self.freezing.truncated(from);
    }

    /// Takes in another leader, or none: a new leader is told the states of this machine.
    pub(super) fn on_leader(&mut self, role: Role, leader: Option<Seat>, step: &mut Step<'_, '_>) {
        if role == Role::Leader {
            return;
        }
        self.freezing.deposed();
        self.digests.deposed();
        let (Some(leader), Some(lineage)) = (leader, step.lineage()) else { return };
        for (at, digest) in self.digests.latest() {
            step.bonds.send(&leader.peer, &Frame::Digest { lineage, at, digest }, step.cx);
        }
    }

    // --- marks and snapshots ---------------------------------------------------------------

    /// GRP-40: true if this member, which leads, has to put a mark into the log.
    pub(super) fn wants_mark(&self, raft: &Raft) -> bool {
        let (log, base) = (raft.log(), raft.log().base().index);
        let fetched = || raft.lags().any(|lag| lag.linked && lag.received < base);
        self.freezing.wants_mark(log, fetched)
    }

    /// The log size at which proposals are refused.
    pub(super) fn log_limit(&self) -> u64 {
        self.freezing.log_limit()
    }

    /// Sets whether a member of a released version may have to lead this log.
    pub(super) const fn fix_log_limit(&mut self, fixed: bool) {
        self.freezing.fix_log_limit(fixed);
    }

    /// Notes that the mark is in the log.
    pub(super) fn marked(&mut self, at: LogIndex) {
        self.freezing.marked(at);
    }

    /// GRP-41: has the machine frozen at a mark, with everything up to it.
    pub(super) fn freeze(&mut self, snapshot: Snapshot, sessions: &[u8], step: &mut Step<'_, '_>) {
        let idle = !self.is_fetching() && !step.fenced;
        self.act(step, |sync, _, out| sync.freezing.freeze(snapshot, sessions, idle, out));
    }

    /// Takes in that the host froze the machine. Returns up to where Raft may forget the log; then
    /// comes [`serve`](Self::serve).
    pub(super) fn on_frozen(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        log: &Log,
    ) -> Option<LogIndex> {
        self.freezing.on_frozen(snapshot, bytes, digest, log, &mut self.effects)
    }

    /// Notes that the host could not freeze the machine.
    pub(super) fn on_freeze_failed(&mut self, at: LogIndex) {
        self.freezing.on_freeze_failed(at);
    }

    /// Passes on a chunk that the host read for another member.
    pub(super) fn on_read(&mut self, read: u64, data: Option<Bytes>, step: &mut Step<'_, '_>) {
        self.act(step, |sync, _, out| sync.freezing.on_read(read, data, out));
    }

    /// Answers the members that can be answered.
    pub(super) fn serve(&mut self, step: &mut Step<'_, '_>) {
        self.act(step, |_, _, _| {});
    }

    // --- fetching --------------------------------------------------------------------------

    /// Begins to fetch a snapshot, because Raft needs entries that only snapshots have.
    pub(super) fn on_behind(&mut self, from: Seat, base: Position, step: &mut Step<'_, '_>) {
        // The host is busy with a snapshot of our own.
        if self.freezing.is_freezing() {
            return;
        }
        if !self.restores {
            return self.fetch.cannot(from.peer, base);
        }
        let lineage = step.lineage();
        let members = step.bonds.peers().filter(|(_, said)| said.lineage == lineage);
        let members = members.map(|(peer, _)| peer).collect::<Vec<_>>();
        self.act(step, |sync, now, out| {
            sync.fetch.need(from.peer, base, members.into_iter(), now, out);
        });
    }

    /// Notes how far the log was handed over: what is being fetched may not be needed any more.
    pub(super) fn passed(&mut self, handed: LogIndex, step: &mut Step<'_, '_>) {
        if self.is_fetching() || self.refused().is_some() {
            self.act(step, |sync, _, out| sync.fetch.passed(handed, out));
        }
    }

    /// Notes that the host took one chunk over.
    pub(super) fn on_chunk_kept(&mut self, step: &mut Step<'_, '_>) {
        self.act(step, |sync, now, out| sync.fetch.kept(now, out));
    }

    /// Notes that the host cannot keep what is fetched.
    pub(super) fn on_fetch_failed(&mut self, what: &str, step: &mut Step<'_, '_>) {
        self.act(step, |sync, now, out| sync.fetch.on_fetch_failed(what, now, out));
    }

    /// Takes in that the machine was restored from the snapshot. Raft's log, the voters and the
    /// sessions have to follow.
    pub(super) fn on_installed(&mut self, last: LogIndex) -> Option<Fetched> {
        let fetched = self.fetch.on_installed(last)?;
        self.digests.reset();
        self.freezing.installed(fetched.manifest.clone());
        Some(fetched)
    }

    /// The machine could not install the snapshot and is unchanged.
    pub(super) fn on_install_failed(
        &mut self,
        last: LogIndex,
        why: &InstallFault,
        step: &mut Step<'_, '_>,
    ) {
        self.act(step, |sync, now, out| sync.fetch.on_install_failed(last, why, now, out));
    }

    /// Gives up members that were silent for too long.
    pub(super) fn on_timeout(&mut self, step: &mut Step<'_, '_>) {
        if self.deadline().is_some_and(|at| at <= step.now()) {
            self.act(step, |sync, now, out| sync.fetch.on_timeout(now, out));
        }
    }

    // --- members ---------------------------------------------------------------------------

    /// Takes in what happened to a bond or its channels.
    pub(super) fn on_bond(&mut self, event: &BondEvent, step: &mut Step<'_, '_>) {
        match *event {
            BondEvent::Down(peer) => {
                self.digests.lost(peer);
                self.act(step, |sync, now, out| {
                    sync.freezing.lost(peer);
                    sync.fetch.lost(peer, now, out);
                });
            }
            BondEvent::Closed { peer, class: Class::Snapshot, accepted } => {
                self.act(step, |sync, now, out| match accepted {
                    true => sync.freezing.lost(peer),
                    false => sync.fetch.lost(peer, now, out),
                });
            }
            // What a member says elsewhere is no answer.
            BondEvent::Progress { peer, class: Class::Snapshot } => {
                self.fetch.heard(peer, step.now());
            }
            BondEvent::Drained { class: Class::Snapshot, .. } => self.serve(step),
            _ => {}
        }
    }

    /// Reads a frame about snapshots or states. Returns the entry behind which this member's own
    /// state was found to be another, if that is said.
    pub(super) fn on_frame(
        &mut self,
        peer: PeerId,
        frame: Frame,
        step: &mut Step<'_, '_>,
    ) -> Option<LogIndex> {
        let question = match frame {
            Frame::FetchManifest => Question::Manifest,
            Frame::FetchChunk { last, digest, chunk } => Question::Chunk { last, digest, chunk },
            Frame::Manifest(manifest) => {
                let lineage = step.lineage()?;
                let manifest = manifest.map(|manifest| *manifest);
                self.act(step, |sync, now, out| {
                    sync.fetch.on_manifest(peer, manifest, lineage, now, out);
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
        self.act(step, |sync, _, out| sync.freezing.on_ask(peer, question, out));
        None
    }

    fn on_chunk(&mut self, from: PeerId, chunk: u64, data: Option<Bytes>, step: &mut Step<'_, '_>) {
        self.act(step, |sync, now, out| sync.fetch.on_chunk(from, chunk, data, now, out));
    }

    // --- states ----------------------------------------------------------------------------

    /// GRP-48: true if states are to be compared behind the next entry of this leader's log, which has so
    /// many commands.
    pub(super) const fn wants_comparison(&self, commands: u64) -> bool {
        self.compares && commands >= self.compared + limits::DIGEST_EVERY
    }

    /// Notes that the entry that says so is in the log behind so many commands.
    pub(super) fn compares_at(&mut self, commands: u64) {
        self.compared = self.compared.max(commands);
    }

    /// GRP-48: has a digest taken behind this entry, which is handed over in this tenure.
    pub(super) fn take_digest(&mut self, at: LogIndex, tenure: u64, step: &mut Step<'_, '_>) {
        if self.compares && !step.fenced && self.asked.len() < limits::DIGESTS {
            self.asked.push_back((at, tenure));
            step.output(Output::TakeDigest(at));
        }
    }

    /// Takes in a digest of this machine's state. Returns what [`on_frame`](Self::on_frame) does.
    pub(super) fn on_digest(
        &mut self,
        at: LogIndex,
        digest: Digest,
        tenure: u64,
        step: &mut Step<'_, '_>,
    ) -> Option<LogIndex> {
        // A digest that was asked for in an earlier history says nothing about this one.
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

    /// Compares states, as the leader: tells members that theirs is another, and returns where this
    /// one's is.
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

    /// Drops the snapshots of this machine, which went another way than the others.
    pub(super) fn on_diverged(&mut self) {
        self.freezing.reset();
    }

    // --- effects ---------------------------------------------------------------------------

    /// Does something and carries out its effects; then answers the members that can be answered.
    fn act(
        &mut self,
        step: &mut Step<'_, '_>,
        act: impl FnOnce(&mut Self, Instant, &mut Outbox<Effect>),
    ) {
        let mut effects = core::mem::take(&mut self.effects);
        act(self, step.now(), &mut effects);
        self.carry_out(&mut effects, step);
        if let Some(raft) = step.raft {
            let debt = |peer: PeerId| step.bonds.debt(&peer, Class::Snapshot);
            self.freezing.serve(raft.term(), debt, &mut effects);
            self.carry_out(&mut effects, step);
        }
        self.effects = effects;
    }

    fn carry_out(&mut self, effects: &mut Outbox<Effect>, step: &mut Step<'_, '_>) {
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
                        // A lost frame would leave questions and answers that do not fit each
                        // other, so the channel ends.
                        let accepted = frame.is_answer();
                        step.bonds.hang_up(&to, Class::Snapshot, accepted, step.cx);
                        match accepted {
                            true => self.freezing.lost(to),
                            false => self.fetch.lost(to, now, &mut next),
                        }
                    }
                    Effect::HangUp(peer) => {
                        step.bonds.hang_up(&peer, Class::Snapshot, false, step.cx);
                    }
                    Effect::Violation(peer) => {
                        step.cx.count(Counter::Violation(step.group));
                        step.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, step.cx);
                    }
                    Effect::Faulty(peer) => step.notice(Notice::Faulty(peer)),
                }
            }
            *effects = next;
        }
    }
}
