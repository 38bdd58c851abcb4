//! The sending half of a channel: announcements, pushes and answers to pulls.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Buf as _, Bytes};

use super::{
    content::Content,
    context::Cx,
    events::{Action, Counters},
    frames::{self, Backlog, Flags, Have},
    state::{Parts, Size, State},
    tail::Tail,
    vector::{Dot, ReplicaId, Vector},
};
use crate::{
    ids::ChannelId,
    limits,
    support::sorted::SortedSet,
    time::{Instant, earliest},
    wire::{self, HEADER_LEN, Head, header},
};

/// The pause between two steps that send, which lets other events in.
const RESUME: Duration = Duration::from_micros(50);

/// The debt from which no delta is sent, so that one more frame leaves room for control frames.
const DELTA_DEBT: u64 = limits::CHANNEL_DEBT - limits::EVENTUAL_PART as u64 - 16 * 1024;

/// Sends a peer what it lacks. It has no queue: it reads the tail or a clone of the state as the
/// transport takes bytes, so a slow peer holds up no other.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) channel: ChannelId,
    /// The bytes that the transport has not taken yet.
    debt: u64,
    /// What the peer has, or will have once it has read all that was sent.
    pub(super) theirs: Vector,
    /// The rows of our vector that changed since the last announcement. `None` if none is due.
    untold: Option<SortedSet<ReplicaId>>,
    announce_from: Instant,
    /// A batch of the tail before which the peer lacks nothing.
    cursor: Option<u64>,
    /// The batches before this one are sent if the peer lacks them.
    until: u64,
    /// The end of the tail when the unanswered pull arrived.
    answering: Option<u64>,
    /// The catch-up in progress, and the end of the tail when it started.
    catch_up: Option<(Parts, u64)>,
    /// The turnover of the tail at that start.
    turnover: u64,
    /// True if the peer has announced its room.
    pub(super) is_limited: bool,
    /// The peer's flags.
    flags: Flags,
    /// The hashes of both vectors at the last `BACKLOG` for a peer that is behind.
    reported: Option<[u64; 2]>,
    report_from: Instant,
    /// When the next one is sent, if it is due but has to wait.
    report_at: Option<Instant>,
    /// The rows of the peer's staged catch-up, for its next pull.
    pub(super) staged: Option<Vector>,
    /// Set while the catch-up has yet to be introduced; true if it continues a staged one.
    introduction: Option<bool>,
    has_answered: bool,
    /// The unsent rest of a batch or a part.
    rest: Bytes,
    /// When to continue sending, if a step ended with work and room left.
    resume_at: Option<Instant>,
    /// What has been counted since the collection last took the counts.
    counters: Counters,
}

impl Sender {
    pub(super) fn new(channel: ChannelId) -> Self {
        Self {
            channel,
            debt: 0,
            theirs: Vector::default(),
            untold: None,
            announce_from: Instant::ZERO,
            cursor: None,
            until: 0,
            answering: None,
            catch_up: None,
            turnover: 0,
            is_limited: false,
            flags: Flags::empty(),
            reported: None,
            report_from: Instant::ZERO,
            report_at: None,
            staged: None,
            introduction: None,
            has_answered: false,
            rest: Bytes::new(),
            resume_at: None,
            counters: Counters::default(),
        }
    }

    pub(super) fn send(&mut self, kind: u8, payload: Bytes, cx: &mut Cx<'_>) {
        let size = (HEADER_LEN + payload.len()) as u64;
        self.debt += size;
        self.counters.bytes_sent += size;
        let head = Head::new().with(&header(kind, payload.len() as u32));
        cx.out.push(Action::Write(self.channel, head, payload));
    }

    pub(super) const fn on_drained(&mut self, bytes: u32) {
        self.debt = self.debt.saturating_sub(bytes as u64);
    }

    pub(super) const fn on_flags(&mut self, flags: Flags) {
        self.flags = flags;
    }

    pub(super) fn count_into(&mut self, total: &mut Counters) {
        let counted = core::mem::take(&mut self.counters);
        total.bytes_sent += counted.bytes_sent;
        total.catch_ups += counted.catch_ups;
    }

    /// Schedules an announcement of these rows.
    pub(super) fn changed(&mut self, rows: impl Iterator<Item = ReplicaId>) {
        self.untold.get_or_insert_default().extend(rows);
    }

    /// Returns true if control frames may be sent.
    pub(super) const fn has_room(&self) -> bool {
        self.debt < limits::CHANNEL_DEBT
    }

    pub(super) const fn is_answering(&self) -> bool {
        self.answering.is_some()
    }

    /// Returns true if a catch-up is read from a state that is older than the one that has `seen`.
    pub(super) fn keeps_state_before(&self, seen: &Vector) -> bool {
        let is_older = |parts: &Parts| parts.seen().fingerprint() != seen.fingerprint();
        self.catch_up.as_ref().is_some_and(|(parts, _)| is_older(parts))
    }

    /// MEM-18: estimates the memory that only the catch-up's older state still holds.
    pub(super) fn pinned(&self, state: &State, tail: &Tail) -> u64 {
        let Some((parts, _)) = &self.catch_up else { return 0 };
        let old = parts.state().size();
        let entries = state.content().seen().ahead_of(parts.seen());
        let written = Size { bytes: tail.turnover - self.turnover, entries };
        old.plus(written).memory().saturating_sub(state.size().memory()).min(old.memory())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.announcement(), self.resume_at, self.report_at])
    }

    /// Returns when the next announcement is due.
    pub(super) fn announcement(&self) -> Option<Instant> {
        (self.untold.is_some() && self.has_room()).then_some(self.announce_from)
    }

    /// Announces the rows that changed. Returns true if none is left.
    pub(super) fn announce(&mut self, content: &Content, cx: &mut Cx<'_>) -> bool {
        while self.has_room()
            && let Some(untold) = &mut self.untold
        {
            let rows = core::iter::from_fn(|| untold.pop_first()).take(limits::EVENTUAL_HAVE_ROWS);
            let rows = rows.map(|replica| replica.dot(content.seen().get(replica))).collect();
            let complete = self.untold.take_if(|untold| untold.is_empty()).is_some();
            let checksums = complete.then(|| (content.seen().fingerprint(), content.checksum()));
            self.send(frames::HAVE, wire::encode(&Have { rows, checksums }), cx);
            self.announce_from = cx.now() + limits::EVENTUAL_ANNOUNCE;
        }
        self.untold.is_none()
    }

    /// MEM-15: tells a peer that is behind what it lacks, if that has changed.
    pub(super) fn report_backlog(&mut self, state: &State, tail: &Tail, cx: &mut Cx<'_>) {
        self.report_at = None;
        if !self.flags.contains(Flags::BEHIND) || self.is_answering() || !self.has_room() {
            return;
        }
        let vectors = Some([state.content().seen().fingerprint(), self.theirs.fingerprint()]);
        if self.reported == vectors {
            return;
        }
        if self.report_from > cx.now() {
            self.report_at = Some(self.report_from);
        } else if self.announce(state.content(), cx) {
            self.reported = vectors;
            self.report_from = cx.now() + limits::EVENTUAL_BACKLOG;
            self.send_backlog(state, tail, cx);
        }
    }

    fn send_backlog(&mut self, state: &State, tail: &Tail, cx: &mut Cx<'_>) {
        let backlog = Backlog {
            missing: state.size_above(&self.theirs),
            content: state.size(),
            is_in_tail: tail.first_missing(self.cursor, &self.theirs).is_some(),
        };
        self.send(frames::BACKLOG, wire::encode(&backlog), cx);
    }

    /// EVT-19: sends the rows that the answer to the next pull can leave out.
    pub(super) fn send_resume(&mut self, rows: impl Iterator<Item = Dot>, cx: &mut Cx<'_>) {
        let mut rows = rows.peekable();
        loop {
            let some: Vec<_> = rows.by_ref().take(limits::EVENTUAL_HAVE_ROWS).collect();
            self.send(frames::RESUME, wire::encode(&some), cx);
            if rows.peek().is_none() {
                return;
            }
        }
    }

    /// EVT-10: pushes the next batch of the tail, if the peer has or is getting all earlier ones.
    pub(super) fn push_next(&mut self, tail: &Tail) {
        self.cursor = tail.first_missing(self.cursor, &self.theirs);
        if self.until == tail.end() || self.cursor == Some(tail.end()) {
            self.until = tail.end() + 1;
        }
    }

    /// Starts to answer a pull. Returns false if the previous one is unanswered.
    pub(super) fn on_pull(&mut self, state: &State, tail: &Tail) -> bool {
        self.until = tail.end();
        self.reported = None;
        // A new replica needs no history that is much longer than the content.
        let history = (tail.bytes() as u64).saturating_sub(limits::CHANNEL_DEBT);
        let is_new = self.theirs.is_empty() && history > state.content().encoded_bytes();
        // Only a catch-up can be resumed, and a long batch may have outlasted the previous channel.
        let is_first = !core::mem::replace(&mut self.has_answered, true);
        let is_long = || is_first && tail.has_long_batch(&self.theirs);
        // MEM-16: a peer that is behind asks for a catch-up if it has the room for one.
        if is_new || self.staged.is_some() || !self.flags.contains(Flags::BEHIND) && is_long() {
            self.start_catch_up(state, tail);
        }
        self.answering.replace(tail.end()).is_none()
    }

    /// Sends deltas while the channel has room, and ends the answer to a pull.
    pub(super) fn pump(&mut self, state: &State, tail: &Tail, cx: &mut Cx<'_>) {
        self.resume_at = None;
        for _ in 0..limits::EVENTUAL_STEP_FRAMES {
            if self.debt >= DELTA_DEBT {
                return;
            }
            if let Some(resumed) = self.introduction.filter(|_| self.rest.is_empty()) {
                // The peer must know all that the catch-up reflects before it stages a part.
                if !self.announce(state.content(), cx) {
                    return;
                }
                if self.flags.contains(Flags::LIMITED) {
                    self.send_backlog(state, tail, cx);
                }
                self.send(frames::CATCH_UP, wire::encode(&resumed), cx);
                self.introduction = None;
            }
            let frame = self.next_frame(state, tail);
            let idle = frame.is_empty() && self.introduction.is_none();
            if !frame.is_empty() {
                self.send(frames::DELTA, frame.into(), cx);
            }
            if self.rest.is_empty() && self.is_answered() {
                self.answering = None;
                self.send(frames::DONE, Bytes::new(), cx);
            } else if idle {
                return;
            }
        }
        // The transport need not report so few bytes as drained.
        self.resume_at = (self.debt < DELTA_DEBT).then(|| cx.now() + RESUME);
    }

    fn is_answered(&self) -> bool {
        self.catch_up.is_none() && self.answering.is_some() && self.cursor >= self.answering
    }

    fn next_frame(&mut self, state: &State, tail: &Tail) -> Vec<u8> {
        let mut frame = Vec::new();
        while frame.len() < limits::EVENTUAL_PART {
            if self.rest.is_empty() {
                // A short part of a catch-up may have been as much work as a full one.
                let pause = !frame.is_empty() && self.catch_up.is_some();
                let Some(next) = (!pause).then(|| self.next_bytes(state, tail)).flatten() else {
                    break;
                };
                self.rest = next;
            }
            let taken = self.rest.len().min(limits::EVENTUAL_PART - frame.len());
            frame.extend_from_slice(&self.rest[..taken]);
            self.rest.advance(taken);
        }
        if self.rest.is_empty() {
            // Releases the batch, which may be large.
            self.rest = Bytes::new();
        }
        frame
    }

    /// Returns the next batch or part that the peer should get.
    fn next_bytes(&mut self, state: &State, tail: &Tail) -> Option<Bytes> {
        if self.introduction.is_some() {
            return None;
        }
        if let Some((parts, end)) = &mut self.catch_up {
            if let Some(part) = parts.next() {
                return Some(part);
            }
            parts.seen().iter().for_each(|dot| self.theirs.raise(dot));
            (self.cursor, self.catch_up) = (Some(*end), None);
        }
        if self.is_answered() || self.answering.is_none() && self.until <= self.cursor.unwrap_or(0)
        {
            return None;
        }
        self.cursor = tail.first_missing(self.cursor, &self.theirs);
        let Some(next) = self.cursor else {
            // EVT-13: the tail no longer has what the peer lacks.
            if self.answering.is_none() {
                self.until = 0;
                return None;
            }
            self.start_catch_up(state, tail);
            return self.next_bytes(state, tail);
        };
        let batch = tail.get(next).filter(|_| next < self.until)?;
        batch.raised.iter().for_each(|dot| self.theirs.raise(*dot));
        self.cursor = Some(next + 1);
        Some(batch.bytes.clone())
    }

    fn start_catch_up(&mut self, state: &State, tail: &Tail) {
        if self.catch_up.is_none() {
            self.counters.catch_ups += 1;
            let (mut known, staged) = (self.theirs.clone(), self.staged.take());
            staged.iter().flat_map(Vector::iter).for_each(|dot| known.raise(dot));
            let parts = if self.is_limited || self.flags.contains(Flags::LIMITED) {
                state.removals_and_additions_since(known)
            } else {
                state.parts_since(known)
            };
            self.catch_up = Some((parts, tail.end()));
            self.turnover = tail.turnover;
            self.introduction = Some(staged.is_some());
        }
    }
}
