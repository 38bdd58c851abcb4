//! Halts a member that cannot apply the log, and lets it catch up when it can (MEM-20, MEM-21, GRP-161).
//!
//! A halted member keeps its replica and its vote. A voter stores a bounded amount of entries without
//! applying them, so that the removal that frees it can commit.

use core::time::Duration;

use super::{
    eligibility,
    memory_credit::MemoryCredit,
    memory_rooms::{QuorumNeed, lacks_quorum},
    recovery::Recovery,
};
use crate::{
    groups::{
        bonds::frames::{CatchUp, Halt, Signal},
        context::Cx,
        dirty_flags::Changes,
        member::LocalMember,
        snapshots::SnapshotLimit,
    },
    limits,
    raft::{LogIndex, Position, RaftCore, ReplicaId, Term},
    time::{Backoff, Instant},
};

/// How often a halted member checks whether it can catch up. That takes no message.
const REVIEW: Duration = Duration::from_millis(500);
/// The reviews for which a measured shortage only delays entries, because it may be a short peak.
const QUIET_REVIEWS: u32 = 3;
/// The reviews for which a leader that is behind tries to hand over.
const HANDOVER_REVIEWS: u32 = 20;
/// The pauses between requests that cost the leader a snapshot, or make it keep its log.
const REQUESTS: Backoff = Backoff { min: Duration::from_secs(2), max: Duration::from_secs(64) };
/// How long a snapshot whose restore ran out of memory is not fetched again with the same room.
const RESTORES: Backoff = Backoff { min: Duration::from_secs(20), max: Duration::from_secs(1_280) };
/// The memory for further entries on a halted voter without room, if the quorum needs it. A quarter of
/// it is for any entries, and the rest for removals.
const STORED_LEAST_BYTES: u64 = 4 * 1024 * 1024;

/// Why this member is halted, and its attempts to catch up.
#[derive(Debug, Default)]
pub(super) struct Halting {
    tenure: u64,
    halted: Option<Halted>,
    /// The last dispatched entry when the state machine failed.
    failed_at: Option<LogIndex>,
    need: QuorumNeed,
    /// The term in which this member has led while behind, and no other voter has taken over.
    forced_term: Option<Term>,
    /// The number of recent requests to the leader, and the earliest time for the next.
    requests: u32,
    next_request: Instant,
    aborted: Option<AbortedRestore>,
}

#[derive(Clone, Copy, Debug)]
struct Halted {
    cause: Cause,
    /// The last dispatched entry. A shortage ends when the member gets past it.
    at: LogIndex,
    /// The memory that the stored entries took then.
    stored: u64,
    review_at: Instant,
    reviews_as_leader: u32,
    /// The reviews until the halt is published.
    quiet_reviews: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// The next commands need this much memory.
    Commands(u64),
    /// The leader has only a snapshot, which does not fit.
    Snapshot,
    Failure,
}

/// The last restore that ran out of memory.
#[derive(Clone, Copy, Debug)]
struct AbortedRestore {
    bytes: u64,
    room: u64,
    earlier: u32,
    /// `None` once it may be tried again.
    until: Option<Instant>,
}

impl Halted {
    fn stored_since(&self, member: &LocalMember) -> u64 {
        stored_memory(member).saturating_sub(self.stored)
    }

    /// Returns true if the rest of the room for entries has to be kept for removals.
    fn has_long_backlog(&self, member: &LocalMember) -> bool {
        let waiting = member.cluster.raft().map_or(0, |raft| raft.log().weight_after(self.at));
        self.stored_since(member) > storable(member) / 4
            || waiting > member.snapshots.local.log_limit()
    }
}

/// Returns the memory of the log that grows while no entry is applied.
fn stored_memory(member: &LocalMember) -> u64 {
    let Some(log) = member.cluster.raft().map(RaftCore::log) else { return 0 };
    let payloads =
        if member.config.durable { 0 } else { log.weight_after(member.commands.dispatched()) };
    log.header_bytes() + payloads
}

fn storable(member: &LocalMember) -> u64 {
    member.memory.room.map_or(u64::MAX, |own| own.room.rewrites.max(STORED_LEAST_BYTES))
}

impl Halting {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.halted.map(|halted| halted.review_at)
    }

    /// Returns true if no entry may be dispatched.
    pub(super) const fn holds_log(&self) -> bool {
        matches!(self.halted, Some(Halted { cause: Cause::Commands(_) | Cause::Failure, .. }))
    }

    pub(super) const fn need(&self) -> QuorumNeed {
        self.need
    }

    /// Returns true if this member must take no entries.
    pub(super) fn needs_throttle(&self, member: &LocalMember) -> bool {
        self.halted.as_ref().is_some_and(|halted| match halted.cause {
            Cause::Snapshot => false,
            Cause::Failure => !self.need.is_needed || Self::needs_shorter_log(member),
            Cause::Commands(_) if self.need.is_needed => {
                halted.stored_since(member) > storable(member)
            }
            Cause::Commands(_) => !member.cluster.holds() || halted.has_long_backlog(member),
        })
    }

    /// Returns true if this member applies its log whatever that costs, because no other can lead.
    pub(super) fn is_exempt(&self, member: &LocalMember) -> bool {
        member.cluster.raft().is_some_and(|raft| {
            self.forced_term == Some(raft.term())
                || raft.membership().sets().all(|set| set.iter().eq([&raft.id()]))
        })
    }

    /// Halts this member because the next commands need `bytes`, unless it has to apply them.
    pub(super) fn on_shortage(
        &mut self,
        member: &LocalMember,
        recovery: &Recovery,
        bytes: u64,
        cx: &Cx<'_>,
    ) {
        if !member.faults.is_fenced() && !recovery.is_pending() {
            self.halt(member, Cause::Commands(bytes), cx.now());
        }
    }

    pub(super) fn on_restore_aborted(
        &mut self,
        member: &mut LocalMember,
        room: u64,
        cx: &mut Cx<'_>,
    ) {
        let (_, snapshots, mut step) = member.parts(cx);
        let Some(bytes) = snapshots.on_restore_aborted(&mut step) else { return };
        let earlier = self.aborted.map_or(0, |it| it.earlier.saturating_add(1));
        let until = Some(cx.now() + RESTORES.delay(earlier));
        self.aborted = Some(AbortedRestore { bytes, room, earlier, until });
    }

    /// Ends a halt that is over, and tries to catch up. Call it before entries are dispatched.
    pub(super) fn resume(
        &mut self,
        member: &mut LocalMember,
        credit: &MemoryCredit,
        recovery: &Recovery,
        cx: &mut Cx<'_>,
    ) {
        let tenure = member.cluster.tenure();
        if self.tenure != tenure {
            *self = Self { tenure, ..Self::default() };
        }
        let limit = self.snapshot_limit(member);
        let (_, snapshots, mut step) = member.parts(cx);
        snapshots.set_limit(limit, &mut step);
        let Some(halted) = &mut self.halted else { return };
        let is_due = halted.review_at <= cx.now();
        if is_due {
            halted.review_at = cx.now() + REVIEW;
            halted.quiet_reviews = halted.quiet_reviews.saturating_sub(1);
            halted.reviews_as_leader += u32::from(member.cluster.leads());
        }
        let has_moved = halted.at != member.commands.dispatched();
        let must_lead = Self::must_lead(member, halted);
        if must_lead {
            self.forced_term = member.cluster.raft().map(RaftCore::term);
        }
        let is_over = match halted.cause {
            Cause::Failure => !member.faults.is_fenced(),
            _ if has_moved || must_lead || member.faults.is_fenced() => true,
            Cause::Snapshot => false,
            Cause::Commands(bytes) => {
                recovery.is_pending() || is_due && Self::can_replay(member, credit, bytes)
            }
        };
        if is_over {
            self.halted = None;
            self.aborted = None;
            member.snapshots.fetch.oversized = None;
        } else if is_due && member.faults.halt().is_some() {
            member.changes |= Changes::STEP_DOWN.when(member.cluster.leads());
            if let Some(aborted) = &mut self.aborted {
                aborted.until.take_if(|until| *until <= cx.now());
            }
            self.seek_snapshot(member, limit, cx);
        }
    }

    /// Begins a halt that has become necessary, and lets the rest of the member know of any change.
    pub(super) fn publish(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if !member.faults.is_fenced() {
            self.failed_at = None;
            if self.halted.is_none() && member.snapshots.fetch.oversized.is_some() {
                self.halt(member, Cause::Snapshot, cx.now());
            }
        } else if let Some(raft) = member.cluster.raft().filter(|_| self.halted.is_none()) {
            let at = *self.failed_at.get_or_insert_with(|| member.commands.dispatched());
            // A leader has to apply the entries that open sessions, and limits its log itself.
            if raft.log().weight_after(at) > limits::FAILED_BACKLOG_BYTES && !member.cluster.leads()
            {
                self.halt(member, Cause::Failure, cx.now());
            }
        }
        let halt =
            self.halted.filter(|it| it.quiet_reviews == 0).map(|halted| match halted.cause {
                Cause::Commands(_) | Cause::Snapshot => Halt::Memory,
                Cause::Failure => Halt::Failure,
            });
        let is_needed = halt.is_some() && Self::quorum_needs(member, cx);
        let is_saturated = is_needed
            && halt == Some(Halt::Memory)
            && self.halted.is_some_and(|halted| halted.has_long_backlog(member));
        let need = QuorumNeed { is_needed, is_saturated };
        member.changes |= Changes::STATUS.when(self.need != need);
        self.need = need;
        if !member.faults.set_halt(halt) {
            return;
        }
        member.changes |= Changes::STATUS;
        member.update_rejection();
        member.commands.on_halt(halt);
        eligibility::place_members(member, cx);
    }

    fn halt(&mut self, member: &LocalMember, cause: Cause, now: Instant) {
        let at = member.commands.dispatched();
        let may_pass = matches!(cause, Cause::Commands(_))
            && member.faults.halt().is_none()
            && member.memory.room.is_some_and(|own| own.is_measured);
        self.halted = Some(Halted {
            cause,
            at,
            stored: stored_memory(member),
            review_at: now + REVIEW,
            reviews_as_leader: 0,
            quiet_reviews: if may_pass { QUIET_REVIEWS } else { 0 },
        });
    }

    /// Returns true if this member leads, and no other voter takes over.
    fn must_lead(member: &LocalMember, halted: &Halted) -> bool {
        let Some(raft) = member.cluster.raft().filter(|_| member.cluster.leads()) else {
            return false;
        };
        let is_halted =
            |id: &ReplicaId| *id == raft.id() || member.bonds.memory(&id.peer).halt.is_some();
        halted.reviews_as_leader > HANDOVER_REVIEWS
            || raft.membership().replicas().iter().all(is_halted)
    }

    fn quorum_needs(member: &LocalMember, cx: &Cx<'_>) -> bool {
        let Some((raft, leader)) = member.cluster.raft().zip(member.cluster.leader()) else {
            return false;
        };
        // The voters in this member's log may be outdated, so the leader is believed.
        if leader != cx.me {
            return Self::catch_up(member).is_needed;
        }
        raft.holds() && lacks_quorum(member, raft, false)
    }

    /// Returns true if the next commands fit now, and the member would not just halt at those after them.
    fn can_replay(member: &LocalMember, credit: &MemoryCredit, bytes: u64) -> bool {
        let memory = &member.memory;
        let fits = |size| memory.fits(size, Self::obsolete_log(member));
        // A leader gets no report of the content's size until its successor sends one.
        let hands_over = member.cluster.leads() && member.faults.halt().is_some();
        let is_worthwhile = bytes <= memory.growth()
            || !hands_over && Self::catch_up(member).content.is_none_or(fits);
        bytes <= credit.allowance(member) && is_worthwhile && !member.snapshots.is_fetching()
    }

    /// Fetches a snapshot that gets this member past its halt, or asks the leader to take one.
    fn seek_snapshot(&mut self, member: &mut LocalMember, limit: SnapshotLimit, cx: &mut Cx<'_>) {
        let leader = member.cluster.raft().and_then(RaftCore::leader);
        let Some(leader) = leader.filter(|it| it.peer != cx.me && member.config.snapshots) else {
            return;
        };
        let next = member.commands.dispatched().next();
        let catch_up = Self::catch_up(member);
        let fetches = if member.snapshots.is_fetching() {
            true
        } else if member.faults.is_fenced() {
            let replica = member.cluster.replica();
            let lacks_entries = replica.is_some_and(|it| it.needs_snapshot());
            self.need.is_needed && (lacks_entries || Self::needs_shorter_log(member))
        } else if let Some((last, size)) = catch_up.snapshot {
            let known = member.snapshots.fetch.oversized.filter(|(refused, _)| *refused == last);
            // The buffers of a fetch may take the room that has admitted it, so a repetition backs off.
            last >= next
                && limit.admits(last, known.map_or(size.bytes, |(_, bytes)| bytes))
                && (known.is_none() || self.may_request(cx.now()))
        } else {
            // The leader has announced no size yet, and tells it when asked.
            catch_up.content.is_none() && self.may_request(cx.now())
        };
        let fits = |size| member.memory.fits(size, Self::obsolete_log(member));
        if fetches {
            let (_, snapshots, mut step) = member.parts(cx);
            snapshots.on_behind(leader, Position { term: Term(0), index: next }, &mut step);
        } else if catch_up.content.is_some_and(|size| fits(size) && size.bytes <= limit.most_bytes)
            && catch_up
                .snapshot
                .is_none_or(|(last, size)| last < next || Some(size) != catch_up.content)
            && self.may_request(cx.now())
        {
            member.bonds.signal(&leader.peer, Signal::Compact(false), cx);
        }
    }

    /// The pauses outlast a halt, because a member at the edge of its room halts again and again.
    fn may_request(&mut self, now: Instant) -> bool {
        if now < self.next_request {
            return false;
        }
        if now.since(self.next_request) > REQUESTS.max {
            self.requests = 0;
        }
        self.next_request = now + REQUESTS.delay(self.requests);
        self.requests = self.requests.saturating_add(1);
        true
    }

    /// MEM-21: returns which snapshots fit.
    fn snapshot_limit(&self, member: &LocalMember) -> SnapshotLimit {
        let memory = &member.memory;
        // Without storage, the chunks that have arrived are part of the use.
        let is_staging = !member.config.durable && member.snapshots.is_fetching();
        let Some(own) = memory.room.filter(|_| !is_staging) else {
            return SnapshotLimit::default();
        };
        let freed = Self::obsolete_log(member);
        let announced = Self::catch_up(member).snapshot;
        let like = announced.map_or(memory.content, |(_, size)| size);
        // Another attempt needs an eighth more room for each byte.
        let scaled = |it: AbortedRestore| {
            let bytes = u128::from(it.bytes / 8 * 7) * u128::from(own.room.rewrites);
            u64::try_from(bytes / u128::from(it.room.max(1))).unwrap_or(u64::MAX)
        };
        SnapshotLimit {
            announced: announced.map(|(last, size)| (last, memory.fits(size, freed))),
            unannounced_bytes: memory.largest_snapshot(like, freed),
            most_bytes: self.aborted.filter(|it| it.until.is_some()).map_or(u64::MAX, scaled),
        }
    }

    /// Returns the measured memory of the log that a snapshot would free, beyond the content's own copy.
    fn obsolete_log(member: &LocalMember) -> u64 {
        let counts =
            !member.config.durable && member.memory.room.is_some_and(|own| own.is_measured);
        // The entries that its own snapshot covers count as room already (MEM-28).
        let covered = member.snapshots.last().unwrap_or_default();
        let raft = member.cluster.raft().filter(|_| counts);
        let log = raft.map_or(0, |raft| raft.log().weight_after(covered));
        log.saturating_sub(member.memory.content.bytes)
    }

    /// GRP-161: returns true if a failed member has as much log as a leader may have.
    fn needs_shorter_log(member: &LocalMember) -> bool {
        // Only committed entries count, because a snapshot covers no others.
        let is_long = |raft: &RaftCore| {
            let log = raft.log();
            log.weight() - log.weight_after(raft.commit()) > member.snapshots.local.log_limit()
        };
        member.faults.is_fenced()
            && member.config.snapshots
            && member.cluster.raft().is_some_and(is_long)
    }

    fn catch_up(member: &LocalMember) -> CatchUp {
        let leader = member.cluster.leader();
        leader.map(|leader| member.bonds.memory(&leader).catch_up).unwrap_or_default()
    }
}
