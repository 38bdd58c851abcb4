//! Calls of this node, and of members that forward theirs to it.
//!
//! ```text
//!  execute ─► client ──ask──► intake (of the leader, here or there) ──► log ──► sessions ─► machine
//!               ▲                                                                   │
//!               └──────────────────────── outcome, behind the Apply ────────────────┘
//! ```

use bytes::Bytes;

use super::{
    client::Client,
    control::Control,
    intake::{Asked, Intake},
    places::Place,
    reads::Reads,
    sessions::Sessions,
};
use crate::{
    core::Outbox,
    groups::{Index, Output, bonds::frames::Why, config::ConsensusConfig},
    ids::PeerId,
    raft::{Kind, Log, LogIndex, Origin, Run, Term},
    streams::item,
    time::{Instant, earliest},
};

/// Entries that a leader proposes to Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Proposal {
    pub(super) kind: Kind,
    /// The number of entries.
    pub(super) count: u32,
    pub(super) origin: Origin,
    /// How many numbers of the session are used up.
    numbers: u32,
    /// Set if commands before these are in the log already: the place of the first, if remembered.
    known: Option<Option<Index>>,
}

/// The verdict on commands that a leader was asked to take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Verdict {
    /// The commands are in the log, the first at this place, if that is remembered.
    Known(Option<Index>),
    /// The commands have to be proposed; then comes [`Calls::appended`].
    Propose(Proposal, Bytes),
}

impl Proposal {
    /// The kind, number and origin of the entries.
    pub(in crate::groups) const fn entries(&self) -> (Kind, u32, Origin) {
        (self.kind, self.count, self.origin)
    }
}

/// Commands and reads of one group at one member.
#[derive(Debug)]
pub(super) struct Calls {
    pub(super) sessions: Sessions,
    pub(super) intake: Intake,
    pub(super) client: Client,
    pub(super) reads: Reads,
    /// Outputs for the host.
    pub(super) out: Outbox<Output>,
}

impl Calls {
    /// No calls. `nonce` is random.
    pub(super) fn new(me: PeerId, nonce: u64, timing: &ConsensusConfig) -> Self {
        let (command, forward) = (timing.command_timeout, timing.forward_timeout);
        Self {
            sessions: Sessions::default(),
            intake: Intake::default(),
            client: Client::new(me, nonce, command, forward),
            reads: Reads::new(timing.query_timeout),
            out: Outbox::new(),
        }
    }

    // --- leading ---------------------------------------------------------------------------

    /// Takes in another leader, another term, or none. The table of sessions has `handed` entries
    /// with `commands` commands.
    pub(super) fn on_leader(
        &mut self,
        leader: Option<(PeerId, Term)>,
        leads: bool,
        log: &Log,
        handed: LogIndex,
        commands: Index,
    ) {
        if leads {
            self.intake.rebuild(&self.sessions, log, handed, commands);
        } else {
            self.intake.clear();
        }
        self.client.on_leader(leader);
    }

    /// Judges commands for the log: `data` without any means that their numbers are to be skipped.
    pub(super) fn admit(
        &mut self,
        asked: &Asked,
        data: Bytes,
        handed: LogIndex,
    ) -> Result<Verdict, Why> {
        let admitted = self.intake.admit(&self.sessions, handed, asked)?;
        if admitted.known == asked.count {
            return Ok(Verdict::Known(admitted.index));
        }
        let numbers = asked.count - admitted.known;
        let number = asked.number + u64::from(admitted.known);
        let origin = Origin { session: asked.session, number };
        let known = (admitted.known > 0).then_some(admitted.index);
        let (kind, count, data) = if data.is_empty() {
            (Kind::Control, 1, Control::Skip { count: numbers }.encode())
        } else if admitted.known > 0 {
            (Kind::Commands, numbers, behind(&data, admitted.known).ok_or(Why::Gap)?)
        } else {
            (Kind::Commands, numbers, data)
        };
        Ok(Verdict::Propose(Proposal { kind, count, origin, numbers, known }, data))
    }

    /// Notes that the proposal was appended, behind which the log has `commands` commands. Returns
    /// the place of the first command that was asked for.
    pub(super) fn appended(&mut self, proposal: &Proposal, commands: u64) -> Option<Index> {
        let Proposal { kind, count, origin, numbers, known } = *proposal;
        let index = (kind == Kind::Commands).then(|| Index(commands + 1 - u64::from(count)));
        self.intake.appended(origin.session, numbers, index);
        known.unwrap_or(index)
    }

    /// Notes that the leader refused; see [`Client::on_refused`].
    pub(super) fn on_refused(
        &mut self,
        attempt: u64,
        number: u64,
        why: Why,
        handed: LogIndex,
        now: Instant,
    ) {
        self.client.on_refused(attempt, number, why, now, &mut self.out);
        if self.client.is_ending() {
            self.client.check_session(&self.sessions, handed);
        }
    }

    // --- the log ---------------------------------------------------------------------------

    /// Counts commands that are about to be handed to the machine, the first as `first`. False if
    /// they are void. Outcomes in `out` belong behind them.
    pub(super) fn hand(&mut self, run: &Run, first: Index) -> bool {
        let applied = self.sessions.apply(run.origin, run.count, run.first, Some(first));
        self.used_up(run, run.count, applied, Some(first));
        applied
    }

    fn used_up(&mut self, run: &Run, count: u32, applied: bool, index: Option<Index>) {
        let Origin { session, number } = run.origin;
        let place = Place { number, count: u64::from(count), index };
        self.intake.applied(session, place.end());
        let ours = self.client.session() == Some(session);
        match (ours, applied) {
            (true, true) => self.client.on_applied(place, &mut self.out),
            (true, false) => self.client.on_session_over(),
            (false, _) => {}
        }
        if self.client.is_ending() {
            self.client.check_session(&self.sessions, run.first);
        }
    }

    /// Takes in an entry of the group's own that is committed.
    pub(super) fn hand_control(&mut self, run: &Run, control: &Control) {
        match control {
            Control::OpenSession { peer, nonce } => {
                self.sessions.open(run.first, *peer, *nonce);
                self.intake.opened(&self.sessions, run.first);
                self.client.on_opened(run.first.0, peer, *nonce);
                self.client.check_session(&self.sessions, run.first);
            }
            Control::Skip { count } => {
                let applied = self.sessions.apply(run.origin, *count, run.first, None);
                self.used_up(run, *count, applied, None);
            }
            Control::Fork { .. } => self.sessions.clear(),
            Control::Decided(decision) => self.sessions.stance.apply(*decision),
            Control::Mark | Control::Compare | Control::Yield { .. } => {}
        }
    }

    /// Takes the table of sessions from a snapshot up to `at`. False if the bytes are none.
    pub(super) fn install(&mut self, table: &[u8], at: LogIndex) -> bool {
        let Some(sessions) = Sessions::decode(table) else { return false };
        self.sessions = sessions;
        self.client.on_installed(&self.sessions, at, &mut self.out);
        true
    }

    /// Leaves the lineage for another or none; see [`Client::on_lineage_left`].
    pub(super) fn on_lineage_left(&mut self, superseded: bool) {
        self.sessions = Sessions::default();
        self.intake.clear();
        self.client.on_lineage_left(superseded, &mut self.out);
        self.reads.ask_again();
    }

    /// Goes on with the log in another lineage. The entry that says so ends all sessions.
    pub(super) fn on_fork(&mut self) {
        self.intake.clear();
        self.client.on_lineage_left(false, &mut self.out);
        self.reads.ask_again();
    }

    // --- time ------------------------------------------------------------------------------

    /// Serves the deadlines that have passed.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.client.on_timeout(now, &mut self.out);
        self.reads.on_timeout(now, &mut self.out);
    }

    /// The next deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.client.deadline(), self.reads.deadline()])
    }
}

/// The commands behind the first `count`.
fn behind(data: &Bytes, count: u32) -> Option<Bytes> {
    let end = item::prefix(data, 0, u64::from(count), u64::MAX, usize::MAX).ok()?.end;
    Some(data.slice(end..))
}

/// True if `data` is `count` whole commands, none too large; empty data stands for skipped ones.
pub(super) fn is_sound(data: &[u8], count: u32) -> bool {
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

    use super::{super::client::Ask, *};
    use crate::{groups::Outcome, limits, raft::Lineage};

    const ME: PeerId = PeerId::from_bytes([1; 32]);

    fn entry(at: u64, kind: Kind, origin: Origin, data: Bytes) -> Run {
        Run { origin, data, ..Run::empty(Term(1), LogIndex(at), kind) }
    }

    fn control(calls: &mut Calls, at: u64, control: Control) {
        let run = entry(at, Kind::Control, Origin::default(), control.encode());
        calls.hand_control(&run, &control);
    }

    #[test]
    fn a_fork_knows_no_session_of_the_old_lineage() {
        // GRP-37: two forks of one lineage must not both apply a client's command.
        let mut calls = Calls::new(ME, 0, &ConsensusConfig::default());
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 7 });
        let command = |at, number| {
            let data = Bytes::from_static(&[0, 1, 9]);
            entry(at, Kind::Commands, Origin { session: 2, number }, data)
        };
        assert!(calls.hand(&command(3, 0), Index(1)), "what the old lineage had");
        control(&mut calls, 4, Control::Fork { from: Lineage([1; 16]) });
        assert!(!calls.hand(&command(5, 1), Index(2)), "void");
        let asked = Asked { peer: ME, session: 2, number: 1, count: 1, attempt: 0 };
        let data = Bytes::from_static(&[0, 1, 9]);
        assert_eq!(calls.admit(&asked, data, LogIndex(5)), Err(Why::NoSession));
    }

    /// The leader knows that the session is over, and this member does not yet.
    #[test]
    fn grp_31_commands_of_a_session_that_is_over_go_on_in_the_next() {
        let (now, data) = (Instant::ZERO, Bytes::from_static(&[0, 1, 9]));
        let mut calls = Calls::new(ME, 0, &ConsensusConfig::default());
        let leader = (PeerId::from_bytes([2; 32]), Term(1));
        calls.on_leader(Some(leader), false, &Log::default(), LogIndex(1), Index(0));
        let ask = |calls: &mut Calls| calls.client.next(now + limits::COMMAND_RETRY);
        (0..2).for_each(|n| calls.client.execute(n, 1, data.clone(), now, &mut calls.out));
        assert_eq!(ask(&mut calls), Some(Ask::Open { nonce: 1, attempt: 1 }));
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 1 });
        let asked = |session, number, attempt| {
            Some(Ask::Commands { session, number, count: 1, attempt, data: data.clone() })
        };
        assert_eq!(ask(&mut calls), asked(2, 0, 1));
        assert_eq!(ask(&mut calls), asked(2, 1, 1));
        calls.on_refused(1, 1, Why::NoSession, LogIndex(2), now);
        assert_eq!(ask(&mut calls), None, "the log may have both");
        let origin = Origin { session: 2, number: 0 };
        assert!(calls.hand(&entry(3, Kind::Commands, origin, data.clone()), Index(1)));
        let told: Vec<_> = calls.out.drain().collect();
        let committed = Outcome::Committed { index: Index(1) };
        let is_told = |it: &Output| matches!(it, Output::Outcome { first: 0, count: 1, outcome } if *outcome == committed);
        assert!(told.len() == 1 && is_told(&told[0]), "{told:?}");
        for nonce in 10..10 + limits::SESSIONS_PER_PEER as u64 {
            assert_eq!(ask(&mut calls), None, "its session is still there");
            control(&mut calls, nonce, Control::OpenSession { peer: ME, nonce });
        }
        let Some(Ask::Open { nonce: 2, attempt }) = ask(&mut calls) else { panic!("a new one") };
        control(&mut calls, 40, Control::OpenSession { peer: ME, nonce: 2 });
        assert_eq!(
            ask(&mut calls),
            asked(40, 0, attempt),
            "the command that the log does not have"
        );
    }

    #[test]
    fn grp_32_a_known_part_is_not_appended_again() {
        let mut calls = Calls::new(ME, 0, &ConsensusConfig::default());
        control(&mut calls, 2, Control::OpenSession { peer: ME, nonce: 7 });
        let mut admit = |number, count: u32, data: &'static [u8]| {
            let asked = Asked { peer: ME, session: 2, number, count, attempt: 0 };
            let verdict = calls.admit(&asked, Bytes::from_static(data), LogIndex(2));
            if let Ok(Verdict::Propose(proposal, _)) = &verdict {
                let commands = proposal.origin.number + u64::from(proposal.count);
                calls.appended(proposal, commands);
            }
            verdict
        };
        let first = admit(0, 2, &[0, 1, 7, 0, 1, 8]);
        assert!(matches!(first, Ok(Verdict::Propose(..))));
        let Ok(Verdict::Propose(proposal, data)) = admit(1, 2, &[0, 1, 8, 0, 1, 9]) else {
            panic!("the third is new");
        };
        assert_eq!((proposal.origin.number, proposal.count, &data[..]), (2, 1, &[0, 1, 9][..]));
        assert_eq!(admit(0, 3, &[0, 1, 7, 0, 1, 8, 0, 1, 9]), Ok(Verdict::Known(Some(Index(1)))));
        let Ok(Verdict::Propose(proposal, data)) = admit(2, 3, &[]) else {
            panic!("two are to be skipped");
        };
        assert_eq!((proposal.kind, proposal.count), (Kind::Control, 1));
        assert_eq!(Control::decode(&data), Some(Control::Skip { count: 2 }));
    }

    #[test]
    fn grp_32_only_whole_commands_are_taken_from_others() {
        assert!(is_sound(&[0, 1, 7, 0, 0], 2));
        assert!(is_sound(&[], 5), "numbers to be skipped");
        assert!(!is_sound(&[], 0) && !is_sound(&[0, 1, 7], 2) && !is_sound(&[0, 1, 7, 0, 0], 1));
        assert!(!is_sound(&[0, 2, 7], 1), "cut off");
        let mut large = item::long(limits::COMMAND_BYTES).to_vec();
        large.resize(item::LONG + limits::COMMAND_BYTES, 0);
        assert!(is_sound(&large, 1));
        let mut larger = item::long(limits::COMMAND_BYTES + 1).to_vec();
        larger.resize(item::LONG + limits::COMMAND_BYTES + 1, 0);
        assert!(!is_sound(&larger, 1), "one byte over the limit");
    }
}
