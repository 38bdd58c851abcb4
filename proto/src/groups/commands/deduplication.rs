//! The leader's deduplication: each sequence number of a session enters the log once, and in order.
//!
//! The session table covers the entries dispatched to the state machine. This module tracks the
//! sequence numbers in the rest of the log, committed or not. Its state is rebuilt after every
//! election, and a batch of commands costs the same as a single command.

use super::{
    control::Control,
    sequence_ranges::{SequenceRange, SequenceRanges},
    sessions::Sessions,
};
use crate::{
    groups::{Index, bonds::frames::RefusalReason, split_brain::SplitBrainState},
    ids::PeerId,
    limits,
    raft::{Kind, Log, LogIndex, Run},
    support::sorted::SortedMap,
};

/// Identifies the commands that a member proposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct ProposalHeader {
    /// The member that owns the session.
    pub(in crate::groups) peer: PeerId,
    /// The id of the session.
    pub(in crate::groups) session: u64,
    /// The sequence number of the first command.
    pub(in crate::groups) number: u64,
    /// The number of commands.
    pub(in crate::groups) count: u32,
    /// Increases when the sender restarts its transmission, so that delayed frames of earlier
    /// attempts are refused.
    pub(in crate::groups) attempt: u64,
}

impl ProposalHeader {
    /// Returns the header for a request to open a session.
    pub(in crate::groups) const fn session(peer: PeerId, attempt: u64) -> Self {
        Self { peer, session: 0, number: 0, count: 0, attempt }
    }
}

/// The prefix of a proposal that is already in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Duplicates {
    /// How many of the proposed commands are already in the log.
    pub(super) known: u32,
    /// The index of the first command, if it is in the log, was not skipped and is still known.
    pub(super) index: Option<Index>,
}

/// The state of one session at the end of the leader's log.
#[derive(Debug)]
struct SessionState {
    peer: PeerId,
    nonce: u64,
    /// True while the entry that opens the session has not been applied.
    opening: bool,
    /// The next expected sequence number.
    next: u64,
    attempt: u64,
    /// The command indexes of the sequence numbers that are appended but not yet applied.
    tail: SequenceRanges,
}

/// The leader's deduplication state. See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Deduplicator {
    seen: SortedMap<u64, SessionState>,
    /// The log index of the last fork entry. Sessions up to this index belong to the parent
    /// lineage.
    fork: LogIndex,
    /// The split-brain state according to the whole log.
    pub(super) split_brain: SplitBrainState,
}

impl Deduplicator {
    /// Clears all state, because this member is not the leader.
    pub(super) fn clear(&mut self) {
        self.seen.clear();
        self.fork = LogIndex(0);
        self.split_brain = SplitBrainState::default();
    }

    /// Rebuilds the state from the log entries after `dispatched`. The session table covers the log up
    /// to `dispatched`, which contains `commands` commands.
    pub(super) fn rebuild(
        &mut self,
        sessions: &Sessions,
        log: &Log,
        dispatched: LogIndex,
        commands: Index,
    ) {
        self.clear();
        self.split_brain = sessions.split_brain;
        let mut index = commands;
        for run in log.runs().filter(|run| run.end().index > dispatched) {
            let gone = (dispatched.0 + 1).saturating_sub(run.first.0) as u32;
            match run.kind {
                Kind::Commands => {
                    let (number, count) = (run.origin.behind(gone).number, run.count - gone);
                    let range = SequenceRange {
                        number,
                        count: u64::from(count),
                        index: Some(index.next()),
                    };
                    self.put(sessions, dispatched, run.origin.session, range);
                    index.0 += u64::from(count);
                }
                Kind::Control if run.gap() > 0 => index.0 += run.gap(),
                Kind::Control => self.rebuild_control(sessions, dispatched, run),
                Kind::Noop | Kind::Membership => {}
            }
        }
    }

    fn rebuild_control(&mut self, sessions: &Sessions, dispatched: LogIndex, run: &Run) {
        match Control::decode(&run.data) {
            Some(Control::OpenSession { peer, nonce }) => self.opening(run.first, peer, nonce),
            Some(Control::Skip { count }) => {
                let (number, count) = (run.origin.number, u64::from(count));
                let range = SequenceRange { number, count, index: None };
                self.put(sessions, dispatched, run.origin.session, range);
            }
            Some(Control::Fork { .. }) => self.forked(run.first),
            Some(Control::Decided(decision)) => self.split_brain.apply(decision),
            Some(
                Control::Mark
                | Control::Compare
                | Control::Yield { .. }
                | Control::Delete { .. }
                | Control::Inherited { .. },
            )
            | None => {}
        }
    }

    /// Records sequence numbers found in the unapplied log. Numbers that are out of order are
    /// ignored.
    fn put(
        &mut self,
        sessions: &Sessions,
        dispatched: LogIndex,
        session: u64,
        range: SequenceRange,
    ) {
        if let Some(seen) = self.look(sessions, dispatched, session)
            && seen.next == range.number
        {
            seen.next = range.end();
            seen.tail.push(range);
        }
    }

    /// GRP-30: looks up a session that is live at `dispatched` or was opened after it.
    fn look(
        &mut self,
        sessions: &Sessions,
        dispatched: LogIndex,
        id: u64,
    ) -> Option<&mut SessionState> {
        if id <= self.fork.0 {
            return None;
        }
        let known = sessions.next(id, dispatched);
        if known.is_none() && self.seen.get(&id).is_some_and(|seen| !seen.opening) {
            self.seen.remove(&id);
        }
        match known {
            Some((peer, next)) => Some(self.seen.entry(id).or_insert_with(|| SessionState {
                peer,
                nonce: 0,
                opening: false,
                next,
                attempt: 0,
                tail: SequenceRanges::default(),
            })),
            None => self.seen.get_mut(&id),
        }
    }

    /// GRP-32: returns how many of the proposed commands are duplicates. Fails if the session is
    /// unknown or its sequence numbers would have a gap.
    pub(super) fn admit(
        &mut self,
        sessions: &Sessions,
        dispatched: LogIndex,
        header: &ProposalHeader,
    ) -> Result<Duplicates, RefusalReason> {
        let seen = self.look(sessions, dispatched, header.session);
        let seen = seen.filter(|seen| seen.peer == header.peer).ok_or(RefusalReason::NoSession)?;
        if header.attempt < seen.attempt || header.number > seen.next {
            return Err(RefusalReason::Gap);
        }
        seen.attempt = header.attempt;
        if header.number == seen.next {
            return Ok(Duplicates { known: 0, index: None });
        }
        let range = seen.tail.find(header.number);
        let range = range.or_else(|| sessions.range(header.session, header.number));
        let known = (seen.next - header.number).min(u64::from(header.count)) as u32;
        Ok(Duplicates { known, index: range.and_then(|range| range.index) })
    }

    /// Records that the next `count` sequence numbers of a session were appended, either as
    /// commands starting at `index` or as a skip entry.
    pub(super) fn appended(&mut self, session: u64, count: u32, index: Option<Index>) {
        if let Some(seen) = self.seen.get_mut(&session) {
            let range = SequenceRange { number: seen.next, count: u64::from(count), index };
            seen.next = range.end();
            seen.tail.push(range);
        }
    }

    /// Returns true if an entry opening this session should be appended: it is not a duplicate, and
    /// the peer does not have too many pending.
    pub(super) fn admit_opening(&self, sessions: &Sessions, peer: &PeerId, nonce: u64) -> bool {
        let opening = |seen: &&SessionState| seen.opening && seen.peer == *peer;
        let twin = |seen: &SessionState| seen.nonce == nonce;
        self.seen.values().filter(opening).count() < limits::SESSIONS_PER_PEER
            && !self.seen.values().filter(opening).any(twin)
            && sessions.opened_by(peer, nonce).is_none_or(|id| id <= self.fork.0)
    }

    /// Records that the entry opening a session was appended at `at`.
    pub(super) fn opening(&mut self, at: LogIndex, peer: PeerId, nonce: u64) {
        let tail = SequenceRanges::default();
        let seen = SessionState { peer, nonce, opening: true, next: 0, attempt: 0, tail };
        self.seen.insert(at.0, seen);
    }

    /// Ends the sessions opened before the fork entry at `at` (GRP-37).
    pub(super) fn forked(&mut self, at: LogIndex) {
        self.fork = at;
        self.seen.retain(|id, _| *id > at.0);
    }

    /// Drops a session's sequence numbers below `number`, which the session table now covers.
    pub(super) fn applied(&mut self, session: u64, number: u64) {
        if let Some(seen) = self.seen.get_mut(&session) {
            seen.tail.forget_below(number);
        }
    }

    /// Records that the session opened at `at` is now in the session table, which may have evicted
    /// others.
    pub(super) fn opened(&mut self, sessions: &Sessions, at: LogIndex) {
        if let Some(seen) = self.seen.get_mut(&at.0) {
            seen.opening = false;
        }
        self.seen.retain(|id, seen| seen.opening || sessions.next(*id, at).is_some());
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::raft::{Origin, Term};

    const ME: PeerId = PeerId::from_bytes([1; 32]);
    const YOU: PeerId = PeerId::from_bytes([2; 32]);

    fn ask(session: u64, number: u64, count: u32) -> ProposalHeader {
        ProposalHeader { peer: ME, session, number, count, attempt: 0 }
    }

    const fn new(known: u32) -> Result<Duplicates, RefusalReason> {
        Ok(Duplicates { known, index: None })
    }

    fn known(known: u32, index: u64) -> Result<Duplicates, RefusalReason> {
        Ok(Duplicates { known, index: Some(Index(index)) })
    }

    fn open() -> Sessions {
        let mut sessions = Sessions::default();
        sessions.open(LogIndex(2), ME, 7);
        sessions
    }

    #[test]
    fn grp_32_numbers_enter_once_and_without_gaps() {
        let (sessions, at) = (open(), LogIndex(2));
        let mut dedup = Deduplicator::default();
        assert_eq!(dedup.admit(&sessions, at, &ask(3, 0, 1)), Err(RefusalReason::NoSession));
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 1, 1)), Err(RefusalReason::Gap));
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 0, 5)), new(0));
        dedup.appended(2, 5, Some(Index(1)));
        assert_eq!(
            dedup.admit(&sessions, at, &ask(2, 0, 5)),
            known(5, 1),
            "uncommitted, but there"
        );
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 3, 5)), known(2, 4), "three are new");
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 5, 1)), new(0));
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 6, 1)), Err(RefusalReason::Gap));
        let theirs = ProposalHeader { peer: YOU, ..ask(2, 5, 1) };
        assert_eq!(
            dedup.admit(&sessions, at, &theirs),
            Err(RefusalReason::NoSession),
            "not their session"
        );
    }

    #[test]
    fn grp_32_applied_commands_are_still_deduplicated() {
        let (mut sessions, mut dedup) = (open(), Deduplicator::default());
        assert_eq!(dedup.admit(&sessions, LogIndex(2), &ask(2, 0, 5)), new(0));
        dedup.appended(2, 5, Some(Index(1)));
        let at = LogIndex(7);
        let origin = Origin { session: 2, number: 0 };
        assert!(sessions.apply(origin, 5, LogIndex(3), Some(Index(1))));
        dedup.applied(2, 5);
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 1, 4)), known(4, 2));
        dedup.clear();
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 1, 4)), known(4, 2), "another leader");
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 5, 4)), new(0));
    }

    #[test]
    fn grp_34_frames_of_an_earlier_attempt_are_refused() {
        let (sessions, at, mut dedup) = (open(), LogIndex(2), Deduplicator::default());
        let second = ProposalHeader { attempt: 2, ..ask(2, 0, 1) };
        assert_eq!(dedup.admit(&sessions, at, &second), new(0));
        dedup.appended(2, 1, Some(Index(1)));
        assert_eq!(dedup.admit(&sessions, at, &ask(2, 1, 1)), Err(RefusalReason::Gap));
    }

    /// Returns a log that opens a session, has five commands, skips three numbers and has two more
    /// commands.
    fn tail() -> Log {
        let mut log = Log::default();
        let opening = Control::OpenSession { peer: ME, nonce: 7 }.encode();
        let entry = |log: &Log, kind| Run::empty(Term(1), log.last().index.next(), kind);
        let origin = |number| Origin { session: 2, number };
        log.append(entry(&log, Kind::Noop));
        log.append(Run { data: opening, ..entry(&log, Kind::Control) });
        let commands = |count: u32| -> Vec<u8> { (0..count).flat_map(|_| [0, 1, 9]).collect() };
        let run = entry(&log, Kind::Commands);
        log.append(Run { count: 5, data: commands(5).into(), origin: origin(0), ..run });
        let data = Control::Skip { count: 3 }.encode();
        log.append(Run { data, origin: origin(5), ..entry(&log, Kind::Control) });
        let run = entry(&log, Kind::Commands);
        log.append(Run { count: 2, data: commands(2).into(), origin: origin(8), ..run });
        log
    }

    #[test]
    fn grp_32_a_new_leader_finds_what_is_in_its_log() {
        let (log, mut dedup) = (tail(), Deduplicator::default());
        let empty = Sessions::default();
        dedup.rebuild(&empty, &log, LogIndex(0), Index(0));
        assert_eq!(dedup.admit(&empty, LogIndex(0), &ask(2, 8, 3)), known(2, 6));
        assert_eq!(dedup.admit(&empty, LogIndex(0), &ask(2, 6, 1)), new(1), "skipped");
        assert_eq!(dedup.admit(&empty, LogIndex(0), &ask(2, 11, 3)), Err(RefusalReason::Gap));
        assert!(!dedup.admit_opening(&empty, &ME, 7), "it is in the log");
        assert!(dedup.admit_opening(&empty, &YOU, 7));
        // Only part of the batch has been applied.
        let mut sessions = open();
        assert!(sessions.apply(Origin { session: 2, number: 0 }, 2, LogIndex(3), Some(Index(1))));
        dedup.rebuild(&sessions, &log, LogIndex(4), Index(2));
        assert_eq!(dedup.admit(&sessions, LogIndex(4), &ask(2, 2, 3)), known(3, 3));
        assert_eq!(dedup.admit(&sessions, LogIndex(4), &ask(2, 10, 3)), new(0));
        assert!(!dedup.admit_opening(&sessions, &ME, 7), "it is applied");
    }

    #[test]
    fn two_forks_one_session() {
        // GRP-37: a forked lineage accepts no commands from the sessions of its parent.
        let (mut log, mut dedup) = (tail(), Deduplicator::default());
        let data = Control::Fork { from: crate::raft::Lineage([3; 16]) }.encode();
        let at = log.last().index.next();
        log.append(Run { data, ..Run::empty(Term(2), at, Kind::Control) });
        let mut sessions = open();
        dedup.rebuild(&sessions, &log, LogIndex(2), Index(0));
        assert_eq!(
            dedup.admit(&sessions, LogIndex(2), &ask(2, 10, 1)),
            Err(RefusalReason::NoSession)
        );
        assert_eq!(
            dedup.admit(&sessions, LogIndex(2), &ask(2, 9, 1)),
            Err(RefusalReason::NoSession)
        );
        assert!(dedup.admit_opening(&sessions, &ME, 7), "the session must be opened again");
        sessions.clear();
        assert_eq!(sessions.next(2, at), None);
    }
}
