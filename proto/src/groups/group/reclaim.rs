//! Snapshots that give space back: after a shrink, on a full disk, and on request (GRP-109 to GRP-113).

use alloc::vec::Vec;
use core::{mem::replace, time::Duration};

use super::Group;
use crate::{
    compaction::Garbage,
    discovery::Abilities,
    groups::{OperatorError, Report, bonds::frames::Signal, context::Cx},
    ids::RequestId,
    limits,
    raft::{self, LogIndex, Run, Seat},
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
    /// The tenure and the snapshot that `garbage` refers to.
    tenure: u64,
    held: Option<LogIndex>,
    /// The marker of the snapshot that is being taken, and the bytes of the log before it.
    taking: Option<(LogIndex, u64)>,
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
}

#[derive(Debug)]
struct Request {
    id: RequestId,
    /// The request ends with a snapshot after this entry.
    after: LogIndex,
    until: Instant,
}

impl Reclaim {
    pub(in crate::groups) fn deadline(&self) -> Option<Instant> {
        earliest([self.garbage.deadline(), (!self.requests.is_empty()).then_some(self.next_ask)])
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

    pub(super) fn on_asked(&mut self, operator: bool) {
        self.asked = self.asked.max(Some(operator));
    }

    /// Removes and returns all requests, because the group is closing.
    pub(in crate::groups) fn end(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        core::mem::take(&mut self.requests).into_iter().map(|request| request.id)
    }

    /// Follows this member's snapshots. Returns the marker at which one has just failed.
    fn observe(&mut self, tenure: u64, held: Option<LogIndex>, busy: bool) -> Option<LogIndex> {
        if replace(&mut self.tenure, tenure) != tenure {
            (self.held, self.taking) = (None, None);
            self.requests.iter_mut().for_each(|request| request.after = LogIndex(0));
            self.garbage.on_snapshot(0, u64::MAX);
        }
        if replace(&mut self.held, held) != held && held.is_some() {
            let taken = self.taking.take().filter(|(at, _)| Some(*at) == held);
            self.garbage.on_snapshot(self.snapshot_live, taken.map_or(u64::MAX, |it| it.1));
        }
        self.taking.take_if(|_| !busy).map(|(at, _)| at)
    }
}

impl Group {
    /// GRP-110: starts an operator's request for a snapshot.
    pub(super) fn compact(&mut self, id: RequestId, cx: &mut Cx<'_>) {
        if !self.config.snapshots {
            return self.reply(id, Err(OperatorError::NoSnapshots), cx);
        }
        if !self.reclaim.garbage.fits() || self.faults.is_fenced() {
            return self.reply(id, Err(OperatorError::CompactionFailed), cx);
        }
        let (after, until) = (self.commands.dispatched(), self.request_deadline(cx));
        self.reclaim.requests.push(Request { id, after, until });
        self.reclaim.next_ask = cx.now();
    }

    /// GRP-111: returns true while new commands would take the room of a snapshot that is under way.
    pub(super) fn awaits_room(&self) -> bool {
        self.reclaim.garbage.is_contended(0) && self.snapshots.is_under_way()
    }

    /// GRP-111: keeps a follower's log from taking the room of its snapshot. Entries that pile up behind
    /// a failed write would do so as soon as space is freed.
    pub(super) fn throttle_entries(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.cluster.raft() else { return };
        let unwritten = raft.unwritten_bytes();
        let throttle = self.reclaim.garbage.is_contended(unwritten)
            && (self.snapshots.is_under_way()
                || self.faults.store().is_some()
                || unwritten > limits::COMMANDS_BYTES);
        if raft.is_throttled() != throttle {
            self.raft(raft::Input::Throttle(throttle), cx);
        }
    }

    /// GRP-113: announces this member's room, and reports that of the quorum. `changed` is true if
    /// the members, or what they have announced, may have changed.
    pub(super) fn share_room(&mut self, changed: bool, cx: &mut Cx<'_>) {
        let own = self.reclaim.garbage.scarce_room();
        if replace(&mut self.reclaim.own_room, own) == own && !changed {
            return;
        }
        self.bonds.announce_room(own, cx);
        // This member's own disk is left to the driver, which measures it afresh.
        let room = |seat: &Seat| self.bonds.room(&seat.peer).unwrap_or(u64::MAX);
        let voters =
            self.cluster.raft().map(|raft| raft.membership()).filter(|it| !it.seats().is_empty());
        let bytes = voters.map(|it| it.agreed(room, |_| false)).filter(|it| *it != u64::MAX);
        if replace(&mut self.reclaim.quorum_room, bytes) != bytes {
            cx.shared.reports.push(Report::QuorumRoom { group: self.config.id, bytes });
        }
    }

    /// Ends requests, and asks the leader for the snapshots that are due. Returns true if this
    /// member is the leader, and should append a marker.
    pub(super) fn reclaim_space(&mut self, cx: &mut Cx<'_>) -> bool {
        let (held, busy) = (self.snapshots.last(), self.snapshots.is_busy());
        let failed = self.reclaim.observe(self.cluster.tenure(), held, busy);
        self.answer_requests(failed, cx);
        let (now, leads) = (cx.now(), self.cluster.leads());
        let may_ask = self.reclaim.next_ask <= now;
        let requested = may_ask && !self.reclaim.requests.is_empty();
        if requested {
            self.reclaim.next_ask = now + ASK_AGAIN;
        }
        if !leads || self.snapshots.is_marked() {
            self.reclaim.asked = None;
        }
        // GRP-113: the log that a fetch holds has no markers, so the member needs room for all of it.
        self.snapshots.keep_fetches(|peer| {
            self.bonds.room(peer).is_none_or(|room| self.reclaim.garbage.can_follow(room))
        });
        let current = self.cluster.replica().is_some_and(|it| leads || !it.is_catching_up());
        let able = self.config.snapshots && current && !self.faults.is_fenced();
        let garbage = &mut self.reclaim.garbage;
        if !able || busy || self.snapshots.is_marked() {
            garbage.pause();
            return false;
        }
        if leads {
            let pressing = garbage.has_shrunk() || garbage.is_tight();
            let (due, asked) = (garbage.poll(now, 1, true), self.reclaim.asked.take());
            let wanted = due || asked.is_some();
            return requested
                || asked == Some(true)
                || wanted && (pressing || !self.snapshots.is_fetched());
        }
        // The leader's own timer comes first, unless this member has skipped a marker.
        let due = garbage.poll(now, 2, may_ask && garbage.is_tight());
        if let Some(leader) = self.cluster.leader().filter(|_| due || requested)
            && cx.has_ability(&leader, Abilities::COMPACTION)
        {
            self.reclaim.next_ask = now + ASK_AGAIN;
            self.bonds.signal(&leader, Signal::Compact(requested), cx);
        }
        false
    }

    fn answer_requests(&mut self, failed: Option<LogIndex>, cx: &mut Cx<'_>) {
        for mut request in core::mem::take(&mut self.reclaim.requests) {
            if self.snapshots.is_busy() {
                request.until = self.request_deadline(cx);
            }
            let result = match self.cluster.leader() {
                _ if self.reclaim.held > Some(request.after) => Ok(()),
                _ if failed > Some(request.after) => Err(OperatorError::CompactionFailed),
                Some(leader)
                    if leader != cx.me && !cx.has_ability(&leader, Abilities::COMPACTION) =>
                {
                    Err(OperatorError::LeaderTooOld(leader))
                }
                _ if cx.now() < request.until => {
                    self.reclaim.requests.push(request);
                    continue;
                }
                Some(_) => Err(OperatorError::TimedOut),
                None => Err(OperatorError::NoQuorum),
            };
            self.reply(request.id, result, cx);
        }
    }

    fn request_deadline(&self, cx: &Cx<'_>) -> Instant {
        cx.now() + self.config.timing.election_timeout.saturating_mul(ELECTIONS)
    }
}
