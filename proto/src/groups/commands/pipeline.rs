//! Connects the client, the leader's deduplication, the session table and the read queue of one
//! member. See the parent module for a diagram.

use bytes::Bytes;

use super::{
    Commands, apply_queue::ApplyQueue, control::Control, deduplication::ProposalHeader,
    sequence_ranges::SequenceRange, sessions::Sessions,
};
use crate::{
    groups::{Cursor, Index, bonds::frames::RefusalReason},
    raft::{Kind, Origin, RaftCore, ReplicaId, Role, Run, Snapshot},
    streams::item,
    time::Instant,
};

/// Describes the entries that the leader is about to append to the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct PendingAppend {
    pub(super) kind: Kind,
    /// The number of entries.
    pub(super) count: u32,
    pub(super) origin: Origin,
    /// How many session sequence numbers the entries consume.
    numbers: u32,
    /// Set if the start of the proposal is already in the log. Holds the index of its first
    /// command, if still known.
    known: Option<Option<Index>>,
}

/// The leader's decision on proposed commands that passed deduplication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Admission {
    /// All commands are already in the log. Holds the index of the first, if still known.
    Known(Option<Index>),
    /// The commands must be appended, followed by a call to [`Commands::appended`].
    Propose(PendingAppend, Bytes),
}

impl PendingAppend {
    /// The kind, number and origin of the entries.
    pub(in crate::groups) const fn entries(&self) -> (Kind, u32, Origin) {
        (self.kind, self.count, self.origin)
    }
}

impl Commands {
    // --- leading ---------------------------------------------------------------------------

    /// Handles a change of role, term or leader.
    pub(in crate::groups) fn on_leader(
        &mut self,
        role: Role,
        leader: Option<ReplicaId>,
        raft: &RaftCore,
    ) {
        if role == Role::Leader {
            self.dedup.rebuild(&self.sessions, raft.log(), self.dispatched(), self.index());
        } else {
            self.dedup.clear();
        }
        self.client.on_leader(leader.map(|leader| (leader.peer, raft.term())));
    }

    /// Deduplicates proposed commands. Empty `data` asks for their sequence numbers to be skipped.
    pub(in crate::groups) fn admit(
        &mut self,
        header: &ProposalHeader,
        data: Bytes,
    ) -> Result<Admission, RefusalReason> {
        let admitted = self.dedup.admit(&self.sessions, self.dispatched(), header)?;
        if admitted.known == header.count {
            return Ok(Admission::Known(admitted.index));
        }
        let numbers = header.count - admitted.known;
        let number = header.number + u64::from(admitted.known);
        let origin = Origin { session: header.session, number };
        let known = (admitted.known > 0).then_some(admitted.index);
        let (kind, count, data) = if data.is_empty() {
            (Kind::Control, 1, Control::Skip { count: numbers }.encode())
        } else if admitted.known > 0 {
            (Kind::Commands, numbers, behind(&data, admitted.known).ok_or(RefusalReason::Gap)?)
        } else {
            (Kind::Commands, numbers, data)
        };
        if kind == Kind::Commands && self.logged_split_brain().is_stopped() {
            return Err(RefusalReason::Conflict);
        }
        Ok(Admission::Propose(PendingAppend { kind, count, origin, numbers, known }, data))
    }

    /// Returns true if [`admit`](Self::admit) would append any of these commands.
    pub(super) fn has_new(&mut self, header: &ProposalHeader) -> bool {
        self.dedup
            .admit(&self.sessions, self.dispatched(), header)
            .is_ok_and(|it| it.known < header.count)
    }

    /// Records that entries were appended, after which the log has `commands` commands. Returns the
    /// index of the first proposed command.
    pub(in crate::groups) fn appended(
        &mut self,
        append: &PendingAppend,
        commands: u64,
    ) -> Option<Index> {
        let PendingAppend { kind, count, origin, numbers, known } = *append;
        let index = (kind == Kind::Commands).then(|| Index(commands + 1 - u64::from(count)));
        self.dedup.appended(origin.session, numbers, index);
        known.unwrap_or(index)
    }

    /// Handles a refusal from the leader; see [`Client::on_refused`](super::Client::on_refused).
    pub(super) fn on_refused(
        &mut self,
        attempt: u64,
        number: u64,
        why: RefusalReason,
        now: Instant,
    ) {
        self.client.on_refused(attempt, number, why, now, &mut self.out);
        if self.client.is_ending() {
            self.client.check_session(&self.sessions, self.dispatched());
        }
    }

    // --- the log ---------------------------------------------------------------------------

    /// Updates the session table for commands about to be applied from index `first`. Returns false
    /// if they must be skipped. Outcomes in `out` must be emitted after the commands.
    pub(super) fn apply_commands(&mut self, run: &Run, first: Index) -> bool {
        let applied = self.sessions.apply(run.origin, run.count, run.first, Some(first));
        let last = Index(first.0 + u64::from(run.count) - 1);
        self.sessions.last_command = Cursor::new(run.term, last);
        self.used_up(run, run.count, applied, Some(first));
        applied
    }

    fn used_up(&mut self, run: &Run, count: u32, applied: bool, index: Option<Index>) {
        let Origin { session, number } = run.origin;
        let range = SequenceRange { number, count: u64::from(count), index };
        self.dedup.applied(session, range.end());
        let ours = self.client.session() == Some(session);
        match (ours, applied) {
            (true, true) => self.client.on_applied(range, &mut self.out),
            (true, false) => self.client.on_session_over(),
            (false, _) => {}
        }
        if self.client.is_ending() {
            self.client.check_session(&self.sessions, run.first);
        }
    }

    /// Applies a committed control entry to the session table.
    pub(super) fn apply_control(&mut self, run: &Run, control: &Control) {
        match control {
            Control::OpenSession { peer, nonce } => {
                self.sessions.open(run.first, *peer, *nonce);
                self.dedup.opened(&self.sessions, run.first);
                self.client.on_opened(run.first.0, peer, *nonce);
                self.client.check_session(&self.sessions, run.first);
            }
            Control::Skip { count } => {
                let applied = self.sessions.apply(run.origin, *count, run.first, None);
                self.used_up(run, *count, applied, None);
            }
            Control::Fork { .. } => self.sessions.clear(),
            Control::Decided(decision) => self.sessions.split_brain.apply(*decision),
            Control::Mark
            | Control::Compare
            | Control::Yield { .. }
            | Control::Delete { .. }
            | Control::Inherited { .. } => {}
        }
    }

    /// Restores the session table from a snapshot. Returns false if the bytes are malformed.
    pub(in crate::groups) fn restore_sessions(
        &mut self,
        table: &[u8],
        snapshot: &Snapshot,
    ) -> bool {
        let Some(sessions) = Sessions::restore(table, snapshot) else { return false };
        self.sessions = sessions;
        self.client.on_installed(&self.sessions, snapshot.last.index, &mut self.out);
        true
    }

    /// Resets the state on leaving a lineage. `superseded` means that no other member can have its log.
    pub(in crate::groups) fn on_lineage_left(&mut self, superseded: bool) {
        self.sessions = Sessions::default();
        self.dedup.clear();
        self.client.on_lineage_left(superseded, &mut self.out);
        self.reads.restart();
        self.spans.on_lineage_left();
        self.apply_queue = ApplyQueue::default();
    }

    /// Continues with the same log under a new lineage. The fork entry ends all sessions.
    pub(in crate::groups) fn on_fork(&mut self) {
        self.dedup.clear();
        self.client.on_lineage_left(false, &mut self.out);
        self.reads.restart();
    }
}

/// Returns the encoded commands after the first `count`.
fn behind(data: &Bytes, count: u32) -> Option<Bytes> {
    let end = item::prefix(data, 0, u64::from(count), u64::MAX, usize::MAX).ok()?.end;
    Some(data.slice(end..))
}

/// Returns true if `data` holds exactly `count` commands within the size limit. Empty data stands
/// for skipped commands.
pub(super) fn is_valid(data: &[u8], count: u32) -> bool {
    let (mut at, mut left) = (0, count);
    while at < data.len() && left > 0 {
        match item::locate(data, at) {
            Ok((start, length)) if length <= crate::limits::COMMAND_BYTES => at = start + length,
            _ => return false,
        }
        left -= 1;
    }
    count > 0 && at == data.len() && (left == 0 || data.is_empty())
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{super::client::Request, *};
    use crate::{
        groups::{ConsensusConfig, Outcome, Output},
        ids::PeerId,
        limits,
        raft::{Lineage, LogIndex, Term},
    };

    const ME: PeerId = PeerId::from_bytes([1; 32]);

    fn entry(at: u64, kind: Kind, origin: Origin, data: Bytes) -> Run {
        Run { origin, data, ..Run::empty(Term(1), LogIndex(at), kind) }
    }

    fn control(calls: &mut Commands, at: u64, control: Control) {
        let run = entry(at, Kind::Control, Origin::default(), control.encode());
        calls.start_after(&Snapshot { last: run.end(), ..Snapshot::default() });
        calls.apply_control(&run, &control);
    }

    #[test]
    fn a_fork_knows_no_session_of_the_old_lineage() {
        // GRP-37: two forks of one lineage must not both apply a client's command.
        let mut calls = Commands::new(ME, 0, &ConsensusConfig::default());
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 7 });
        let command = |at, number| {
            let data = Bytes::from_static(&[0, 1, 9]);
            entry(at, Kind::Commands, Origin { session: 2, number }, data)
        };
        assert!(calls.apply_commands(&command(3, 0), Index(1)), "what the old lineage had");
        control(&mut calls, 4, Control::Fork { from: Lineage([1; 16]) });
        assert!(!calls.apply_commands(&command(5, 1), Index(2)), "void");
        let header = ProposalHeader { peer: ME, session: 2, number: 1, count: 1, attempt: 0 };
        let data = Bytes::from_static(&[0, 1, 9]);
        assert_eq!(calls.admit(&header, data), Err(RefusalReason::NoSession));
    }

    /// The leader knows that the session has expired before this member does.
    #[test]
    fn grp_31_commands_of_an_expired_session_move_to_the_next() {
        let (now, data) = (Instant::ZERO, Bytes::from_static(&[0, 1, 9]));
        let mut calls = Commands::new(ME, 0, &ConsensusConfig::default());
        let leader = (PeerId::from_bytes([2; 32]), Term(1));
        calls.client.on_leader(Some(leader));
        let next = |calls: &mut Commands| calls.client.next(now + limits::COMMAND_RETRY);
        (0..2).for_each(|n| calls.client.execute(n, 1, data.clone(), now, &mut calls.out));
        assert_eq!(next(&mut calls), Some(Request::Open { nonce: 1, attempt: 1 }));
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 1 });
        let header = |session, number, attempt| {
            Some(Request::Commands { session, number, count: 1, attempt, data: data.clone() })
        };
        assert_eq!(next(&mut calls), header(2, 0, 1));
        assert_eq!(next(&mut calls), header(2, 1, 1));
        calls.on_refused(1, 1, RefusalReason::NoSession, now);
        assert_eq!(next(&mut calls), None, "the log may have both");
        let origin = Origin { session: 2, number: 0 };
        assert!(calls.apply_commands(&entry(3, Kind::Commands, origin, data.clone()), Index(1)));
        let told: Vec<_> = calls.out.drain().collect();
        let committed = Outcome::Committed { index: Index(1) };
        let is_told = |it: &Output| matches!(it, Output::Outcome { first: 0, count: 1, outcome } if *outcome == committed);
        assert!(told.len() == 1 && is_told(&told[0]), "{told:?}");
        for nonce in 10..10 + limits::SESSIONS_PER_PEER as u64 {
            assert_eq!(next(&mut calls), None, "its session is still there");
            control(&mut calls, nonce, Control::OpenSession { peer: ME, nonce });
        }
        let Some(Request::Open { nonce: 2, attempt }) = next(&mut calls) else {
            panic!("a new one")
        };
        control(&mut calls, 40, Control::OpenSession { peer: ME, nonce: 2 });
        assert_eq!(
            next(&mut calls),
            header(40, 0, attempt),
            "the command that the log does not have"
        );
    }

    #[test]
    fn grp_32_a_known_part_is_not_appended_again() {
        let mut calls = Commands::new(ME, 0, &ConsensusConfig::default());
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 7 });
        let mut admit = |number, count: u32, data: &'static [u8]| {
            let header = ProposalHeader { peer: ME, session: 2, number, count, attempt: 0 };
            let verdict = calls.admit(&header, Bytes::from_static(data));
            if let Ok(Admission::Propose(append, _)) = &verdict {
                let commands = append.origin.number + u64::from(append.count);
                calls.appended(append, commands);
            }
            verdict
        };
        let first = admit(0, 2, &[0, 1, 7, 0, 1, 8]);
        assert!(matches!(first, Ok(Admission::Propose(..))));
        let Ok(Admission::Propose(append, data)) = admit(1, 2, &[0, 1, 8, 0, 1, 9]) else {
            panic!("the third is new");
        };
        assert_eq!((append.origin.number, append.count, &data[..]), (2, 1, &[0, 1, 9][..]));
        assert_eq!(admit(0, 3, &[0, 1, 7, 0, 1, 8, 0, 1, 9]), Ok(Admission::Known(Some(Index(1)))));
        let Ok(Admission::Propose(append, data)) = admit(2, 3, &[]) else {
            panic!("two are to be skipped");
        };
        assert_eq!((append.kind, append.count), (Kind::Control, 1));
        assert_eq!(Control::decode(&data), Some(Control::Skip { count: 2 }));
    }

    #[test]
    fn grp_32_only_whole_commands_are_taken_from_others() {
        assert!(is_valid(&[0, 1, 7, 0, 0], 2));
        assert!(is_valid(&[], 5), "numbers to be skipped");
        assert!(!is_valid(&[], 0) && !is_valid(&[0, 1, 7], 2) && !is_valid(&[0, 1, 7, 0, 0], 1));
        assert!(!is_valid(&[0, 2, 7], 1), "cut off");
        let mut large = item::long(limits::COMMAND_BYTES).to_vec();
        large.resize(item::LONG + limits::COMMAND_BYTES, 0);
        assert!(is_valid(&large, 1));
        let mut larger = item::long(limits::COMMAND_BYTES + 1).to_vec();
        larger.resize(item::LONG + limits::COMMAND_BYTES + 1, 0);
        assert!(!is_valid(&larger, 1), "one byte over the limit");
    }
}
