//! Snapshots that give space back: after a shrink, on a full disk, and on request (GRP-109 to GRP-113).

use alloc::vec::Vec;
use core::{mem::replace, time::Duration};

use super::erasure::Erasure;
use crate::{
    admission::NodeRoom,
    compaction::Garbage,
    groups::{
        LimitsOutput, OperatorError, bonds::frames::Signal, context::Cx, member::LocalMember,
    },
    ids::{PeerId, RequestId},
    limits,
    raft::{LogIndex, ReplicaId, Run},
    time::{Instant, earliest},
};

/// How long a request waits for a snapshot to begin, in election timeouts.
const ELECTIONS: u32 = 4;
/// The shortest time between two requests to the leader.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The reasons that this member has for a snapshot, besides the length of its log.
#[derive(Debug, Default)]
pub(super) struct Reclaim {
    pub(super) garbage: Garbage,
    erasure: Erasure,
    /// The tenure and the snapshot that `garbage` refers to.
    tenure: u64,
    held: Option<LogIndex>,
    /// The marker of the snapshot that is being taken, and the bytes of the log before it.
    taking: Option<(LogIndex, u64)>,
    /// The end of the interval after the last snapshot, until it has passed.
    interval_ends: Option<Instant>,
    /// The live size when the state machine last took or restored a snapshot.
    snapshot_live: u64,
    /// The operator's requests, oldest first. The driver limits their number.
    requests: Vec<Request>,
    /// Set if a member has asked this leader for a marker; true if an operator is behind it.
    asked: Option<bool>,
    next_ask: Instant,
    /// The room that this member last announced, and the quorum's room that it last reported.
    own_room: Option<u64>,
    quorum_room: Option<u64>,
    /// MEM-05: true if writes have to wait while a snapshot is taken.
    is_memory_tight: bool,
}

#[derive(Debug)]
struct Request {
    id: RequestId,
    /// The request ends with a snapshot after this entry.
    after: LogIndex,
    until: Instant,
}

impl Reclaim {
    pub(super) fn deadline(&self) -> Option<Instant> {
        let ask = (!self.requests.is_empty()).then_some(self.next_ask);
        earliest([self.garbage.deadline(), self.erasure.deadline(), self.interval_ends, ask])
    }

    /// Returns true if no snapshot is requested, and the log that the last one replaced is released.
    pub(super) const fn is_idle(&self) -> bool {
        self.requests.is_empty()
            && self.asked.is_none()
            && self.taking.is_none()
            && !self.erasure.is_releasing()
    }

    pub(super) const fn on_dispatched(&mut self, run: &Run) {
        self.garbage.on_logged((run.data.len() + limits::RUN_COST) as u64);
    }

    /// Records a marker. A member that is still busy with an earlier one skips it.
    pub(super) fn on_marker(&mut self, at: LogIndex) {
        if self.taking.is_none() {
            self.taking = Some((at, self.garbage.on_attempt()));
        }
    }

    pub(super) fn on_live_size(&mut self, bytes: u64, at_snapshot: bool) {
        self.garbage.set_live(bytes);
        if at_snapshot {
            self.snapshot_live = bytes;
        }
    }

    pub(super) const fn on_data_deleted(&mut self, member: &LocalMember) {
        if member.config.durable && member.config.snapshots {
            self.erasure.on_deleted();
        }
    }

    /// GRP-134: postponed entries share a segment with the markers among them, so erasing their data
    /// takes a later marker.
    pub(super) const fn on_postponed_stored(&mut self) {
        if self.erasure.is_pending() {
            self.erasure.on_deleted();
        }
    }

    pub(super) fn on_memory(&mut self, member: &LocalMember, own: Option<NodeRoom>) {
        self.is_memory_tight = own.is_some_and(|own| own.is_tight);
        if !member.config.durable {
            self.garbage.set_memory_room(own.map(|own| own.room.growth));
        }
    }

    /// Returns true during the interval after a snapshot.
    pub(super) const fn is_pausing(&self) -> bool {
        self.interval_ends.is_some()
    }

    /// GRP-40: returns true if the last snapshot is too recent for the log's length to cause another.
    pub(super) fn is_too_soon(&self, member: &LocalMember) -> bool {
        self.interval_ends.is_some()
            && member.config.snapshot_after == limits::SNAPSHOT_AFTER_BYTES
            && self.garbage.can_wait()
            && member.bonds.peers().all(|(peer, _)| member.bonds.room(&peer).is_none())
    }

    pub(super) fn on_asked(&mut self, operator: bool) {
        self.asked = self.asked.max(Some(operator));
    }

    /// Removes and returns all requests, because the group is closing.
    pub(super) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.requests).into_iter().map(|request| request.id)
    }

    /// Follows this member's snapshots. Returns the marker at which one has just failed.
    fn observe(&mut self, member: &LocalMember, now: Instant) -> Option<LogIndex> {
        let tenure = member.cluster.tenure();
        let held = member.snapshots.last();
        self.interval_ends.take_if(|end| *end <= now);
        if replace(&mut self.tenure, tenure) != tenure {
            (self.held, self.taking) = (None, None);
            self.requests.iter_mut().for_each(|request| request.after = LogIndex(0));
            self.garbage.on_snapshot(0, u64::MAX);
        }
        if replace(&mut self.held, held) != held && held.is_some() {
            let taken = self.taking.take().filter(|(at, _)| Some(*at) == held);
            self.garbage.on_snapshot(self.snapshot_live, taken.map_or(u64::MAX, |it| it.1));
            let waits = taken.is_some() && self.garbage.can_wait();
            self.interval_ends = waits.then(|| now + limits::SNAPSHOT_INTERVAL);
        }
        self.taking.take_if(|_| !member.snapshots.is_busy()).map(|(at, _)| at)
    }

    /// GRP-110: starts an operator's request for a snapshot.
    pub(super) fn compact(&mut self, member: &LocalMember, id: RequestId, cx: &mut Cx<'_>) {
        if !member.config.snapshots {
            return member.reply(id, Err(OperatorError::NoSnapshots), cx);
        }
        if !self.garbage.fits() || member.faults.is_fenced() || member.faults.is_behind_for_memory()
        {
            return member.reply(id, Err(OperatorError::CompactionFailed), cx);
        }
        let (after, until) = (member.commands.dispatched(), Self::request_deadline(member, cx));
        self.requests.push(Request { id, after, until });
        self.next_ask = cx.now();
    }

    /// GRP-111, MEM-05: returns true while new commands would take the room of a snapshot that is
    /// under way, or would copy the state that it shares.
    pub(super) fn awaits_room(&self, member: &LocalMember) -> bool {
        (self.garbage.is_contended(0) || self.is_memory_tight) && member.snapshots.is_under_way()
    }

    /// GRP-111: returns true if a follower's log would take the room of its snapshot. Entries that pile
    /// up behind a failed or stalled write would do so as soon as the disk works again.
    pub(super) fn needs_throttle(&self, member: &LocalMember, unwritten: u64) -> bool {
        let piles_up = member.faults.store().is_some()
            || member.faults.is_store_stalled()
            || unwritten > limits::COMMANDS_BYTES;
        (self.garbage.is_contended(unwritten) || self.is_memory_tight)
            && (member.snapshots.is_under_way() || piles_up)
    }

    /// GRP-113: announces this member's room, and reports that of the quorum. `changed` is true if
    /// the members, or what they have announced, may have changed.
    pub(super) fn share_room(&mut self, member: &mut LocalMember, changed: bool, cx: &mut Cx<'_>) {
        let own = self.garbage.scarce_room();
        if replace(&mut self.own_room, own) == own && !changed {
            return;
        }
        member.bonds.announce_room(own, cx);
        let bytes = Self::quorum_room(member, cx.me).filter(|it| *it != u64::MAX);
        if replace(&mut self.quorum_room, bytes) != bytes {
            cx.report(member.config.id, LimitsOutput::QuorumRoom { bytes });
        }
    }

    /// Returns the room that a quorum of the voters has. That of a disconnected voter is of no use,
    /// unless there is no quorum without it.
    fn quorum_room(member: &LocalMember, me: PeerId) -> Option<u64> {
        let voters = member.cluster.raft()?.membership();
        let bonds = &member.bonds;
        let is_present = |id: &ReplicaId| id.peer == me || bonds.get(&id.peer).is_some();
        let has_quorum = voters.has_majority(is_present, |_| false);
        // This member's own disk is left to the driver, which measures it afresh.
        let room = |id: &ReplicaId| match has_quorum && !is_present(id) {
            true => 0,
            false => bonds.room(&id.peer).unwrap_or(u64::MAX),
        };
        (!voters.replicas().is_empty()).then(|| voters.agreed(room, |_| false))
    }

    /// Ends requests, and asks the leader for the snapshots that are due. Returns true if this
    /// member is the leader, and should append a marker.
    pub(super) fn reclaim_space(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) -> bool {
        let busy = member.snapshots.is_busy();
        let failed = self.observe(member, cx.now());
        self.answer_requests(member, failed, cx);
        let (now, leads) = (cx.now(), member.cluster.leads());
        let may_ask = self.next_ask <= now;
        let requested = may_ask && !self.requests.is_empty();
        if requested {
            self.next_ask = now + ASK_AGAIN;
        }
        if !leads || member.snapshots.local.is_marked() {
            self.asked = None;
        }
        // GRP-113: the log that a fetch holds has no markers, so the member needs room for all of it.
        member.snapshots.retention.keep_fetches(|peer| {
            member.bonds.room(peer).is_none_or(|room| self.garbage.can_follow(room))
        });
        let erases = self.erasure.poll(member, self.garbage.live(), cx) && self.garbage.fits();
        let current = member.cluster.replica().is_some_and(|it| leads || !it.is_catching_up());
        let current = current && member.faults.halt().is_none();
        let able = member.config.snapshots && current && !member.faults.is_fenced();
        let is_prompt = !self.is_too_soon(member);
        let garbage = &mut self.garbage;
        if !able || busy || member.snapshots.local.is_marked() {
            garbage.pause();
            return false;
        }
        if leads {
            let pressing = garbage.has_shrunk() || garbage.is_tight();
            let (due, asked) = (garbage.poll(now, 1, is_prompt), self.asked.take());
            let wanted = due || erases || asked.is_some();
            return requested
                || asked == Some(true)
                || wanted && (pressing || !member.snapshots.retention.is_fetched());
        }
        // The leader's own timer comes first, unless this member has skipped a marker.
        let due = garbage.poll(now, 2, may_ask && (garbage.is_tight() || garbage.is_hastened()));
        if let Some(leader) = member.cluster.leader().filter(|_| due || erases || requested) {
            self.next_ask = now + ASK_AGAIN;
            member.bonds.signal(&leader, Signal::Compact(requested), cx);
        }
        false
    }

    fn answer_requests(&mut self, member: &LocalMember, failed: Option<LogIndex>, cx: &mut Cx<'_>) {
        for mut request in core::mem::take(&mut self.requests) {
            if member.snapshots.is_busy() {
                request.until = Self::request_deadline(member, cx);
            }
            let result = match member.cluster.leader() {
                _ if self.held > Some(request.after) => Ok(()),
                _ if failed > Some(request.after) => Err(OperatorError::CompactionFailed),
                _ if cx.now() < request.until => {
                    self.requests.push(request);
                    continue;
                }
                Some(_) => Err(OperatorError::TimedOut),
                None => Err(OperatorError::NoQuorum),
            };
            member.reply(request.id, result, cx);
        }
    }

    fn request_deadline(member: &LocalMember, cx: &Cx<'_>) -> Instant {
        cx.now() + member.config.timing.election_timeout.saturating_mul(ELECTIONS)
    }
}
