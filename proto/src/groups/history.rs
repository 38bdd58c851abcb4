//! The history that a member takes part in: founding, joining, rivals, copies, leaving.
//!
//! ```text
//!  store ── Loading ──► Empty ── found, follow ──► Member ── fork ──► Member of a new lineage
//!              ▲                                      │
//!              └───────────── begin anew ─────────────┘
//! ```
//!
//! [`rules`] decide by the announcements of all members; this part knows that of this member, and
//! what binds it: [`past`], [`company`], [`rivals`].

mod announcing;
mod bootstrap;
mod company;
mod founding;
mod leaving;
mod operator;
mod past;
mod phase;
mod restored;
mod rivals;
mod rules;
mod seats;
mod starts;

use alloc::vec::Vec;

use self::{
    bootstrap::Founding, company::Company, past::Past, rivals::Rivals, rules::Own, starts::Starts,
};
pub(super) use self::{
    founding::new_seat,
    leaving::{Departure, Leaving, Vote},
    operator::Operator,
    phase::{Part, Phase},
    restored::Deferral,
    rivals::{Stances, who_cannot_decide},
    rules::Verdict,
    seats::Seats,
    starts::Start,
};
use super::{
    Blocked, Index, SetAside,
    bonds::{
        Bonds,
        frames::{Announcement, Life},
    },
    changes::Changes,
    config::GroupConfig,
    context::Cx,
    stance::Word,
};
use crate::{
    core::Core as _,
    ids::PeerId,
    limits,
    raft::{Founders, Lineage, Raft, Role, Seat, SeatId},
    rng::Rng,
    time::{Instant, earliest},
};

/// An entry of this seat among the starts that a store remembers says that the store took the place
/// of one that was damaged or rolled back. Nobody has this key.
///
/// A host that sets such a store aside may put it into the new one at once; else the core asks for it. In
/// place of a start stands one more than the last command that the old store held, or 1 if that is not known.
pub const LOST_STORE: Seat = Seat { peer: PeerId::from_bytes([0; 32]), id: SeatId([0; 16]) };

/// The store of this member, as others know it.
#[derive(Debug)]
struct Store {
    /// The seat; `None` before the store is loaded.
    seat: Option<Seat>,
    life: Life,
}

/// Histories as a member knows them, above all its own. See the module's documentation.
#[derive(Debug)]
pub(super) struct History {
    me: PeerId,
    rng: Rng,
    store: Store,
    phase: Phase,
    /// Starts of the stores of others.
    starts: Starts,
    past: Past,
    company: Company,
    founding: Founding,
    /// True if an operator asked for a bootstrap without waiting for seeds.
    forced: bool,
    /// Another lineage that will not yield, and its leader.
    conflict: Option<(PeerId, Lineage)>,
    rivals: Rivals,
    /// Rises with every lineage entered or left.
    tenure: u64,
}

impl History {
    /// No history yet. A member without a store has its seat at once; one with a store loads it.
    pub(super) const fn new(me: PeerId, seat: Option<Seat>, start: u64, rng: Rng) -> Self {
        let phase = match seat {
            Some(_) => Phase::Empty,
            None => Phase::Loading { anew: false, given_up: false },
        };
        Self {
            me,
            rng,
            store: Store { seat, life: Life { boot: 0, start } },
            phase,
            starts: Starts::new(),
            past: Past::new(),
            company: Company::new(),
            founding: Founding::Idle,
            forced: false,
            conflict: None,
            rivals: Rivals::new(),
            tenure: 0,
        }
    }

    /// The next deadline.
    pub(super) fn deadline(&self, config: &GroupConfig) -> Option<Instant> {
        let company = self.company.deadline(&config.timing, config.durable);
        earliest([self.raft().and_then(Raft::deadline), self.founding.deadline(), company])
    }

    // --- views -----------------------------------------------------------------------------

    pub(super) const fn phase(&self) -> &Phase {
        &self.phase
    }

    /// This member's part in a history.
    pub(super) const fn part(&self) -> Option<&Part> {
        match &self.phase {
            Phase::Member(part) => Some(part),
            Phase::Loading { .. } | Phase::Empty => None,
        }
    }

    /// This member's part in a history, to change it.
    pub(super) const fn part_mut(&mut self) -> Option<&mut Part> {
        match &mut self.phase {
            Phase::Member(part) => Some(part),
            Phase::Loading { .. } | Phase::Empty => None,
        }
    }

    /// Raft, if this member takes part in a history.
    pub(super) fn raft(&self) -> Option<&Raft> {
        self.part().map(Part::raft)
    }

    /// True if this member leads.
    pub(super) fn leads(&self) -> bool {
        self.raft().is_some_and(|raft| raft.role() == Role::Leader)
    }

    /// The leader of the history of this member.
    pub(super) fn leader(&self) -> Option<PeerId> {
        Some(self.raft()?.leader()?.peer)
    }

    pub(super) const fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Loading { .. })
    }

    /// True if the store can neither be opened nor made anew, so that nobody waits for it.
    pub(super) const fn is_given_up(&self) -> bool {
        matches!(self.phase, Phase::Loading { given_up: true, .. })
    }

    /// The seat of this member.
    pub(super) const fn seat(&self) -> Option<Seat> {
        self.store.seat
    }

    /// A number that tells the present lineage from those before and after it.
    pub(super) const fn tenure(&self) -> u64 {
        self.tenure
    }

    /// The members that are here, by their seats.
    pub(super) const fn seats<'a>(&self, bonds: &'a Bonds) -> Seats<'a> {
        Seats::new(self.me, self.store.seat, bonds)
    }

    // --- members ---------------------------------------------------------------------------

    /// Takes in what a member announced: the start of its store, and maybe that it leaves.
    pub(super) fn on_said(&mut self, peer: PeerId, said: &Announcement) -> Start {
        if said.left {
            self.company.part(&peer);
        }
        self.starts.meet(Seat { peer, id: said.seat }, said.life)
    }

    /// Forgets the starts of all stores, because the cluster was restored to an earlier state.
    pub(super) fn forget_starts(&mut self) {
        self.starts = Starts::new();
    }

    /// Forgets what was told to a member, which may not have heard it.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.rivals.forget(peer);
    }

    /// Takes in a message from the leader of another history.
    pub(super) fn on_word(&mut self, peer: PeerId, word: Word) {
        self.rivals.hear(peer, word);
    }

    /// Notes which members are here.
    pub(super) fn note_company(&mut self, bonds: &Bonds, now: Instant) {
        self.company.note(bonds, now);
    }

    /// GRP-57: true if this member would lead by its own vote alone, and must not.
    pub(super) fn must_stand_back(&self, bonds: &Bonds) -> bool {
        self.raft().is_some_and(|raft| self.company.holds_back(raft, bonds))
    }

    /// GRP-57: true if this member may found: at least half of the members that it met are here.
    pub(super) fn has_company(&self) -> bool {
        self.company.is_enough()
    }

    /// The reason why a member stands back, or may not found.
    pub(super) fn lonely(&self) -> Blocked {
        self.company.lonely()
    }

    // --- time ------------------------------------------------------------------------------

    /// Serves the deadlines that have passed, but for Raft's timers.
    pub(super) fn on_timeout(&mut self, config: &GroupConfig, now: Instant) -> Changes {
        let changes = Changes::PART.when(self.founding.on_timeout(now) || self.rivals.may_go_on());
        changes | Changes::SEEN.when(self.company.on_timeout(&config.timing, config.durable, now))
    }

    // --- deciding --------------------------------------------------------------------------

    /// Notes which histories the others have. A voter forgets them: its own is all that matters.
    pub(super) fn look(&mut self, config: &GroupConfig, bonds: &Bonds) {
        self.judge(config);
        if self.holds() {
            self.past = Past::new();
        } else if bonds.peers().any(|(_, said)| said.established && said.lineage.is_some()) {
            self.past.meet();
        }
    }

    /// GRP-12: decides anew whether this member's history is established.
    pub(super) fn judge(&mut self, config: &GroupConfig) {
        let counts = config.durable || config.founders != Founders::Anybody;
        if let Some(part) = self.part_mut() {
            part.judge(counts);
        }
    }

    /// Puts founding off: somebody knows a history, or this member may not begin one.
    pub(super) fn stop_waiting(&mut self) {
        if self.founding.deadline().is_some() {
            self.founding = Founding::Idle;
        }
    }

    /// Decides by all announcements. `votes` says whether this member may vote, `stands_back` that
    /// it must not lead.
    pub(super) fn decide(
        &mut self,
        (votes, stands_back): (bool, bool),
        config: &GroupConfig,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Verdict {
        let released = self.past.is_released();
        let mut claim = self.claim(votes);
        // GRP-55: a member that must not lead is no holder: it follows any leader it meets.
        claim.holds &= !stands_back;
        let looking = !released && (cx.shared.is_searching() || bonds.awaited().len() > 0);
        let own = Own {
            claim,
            orphaned: self.is_orphaned(bonds),
            durable: config.durable,
            bound: self.is_bound(config),
            looking,
            waited: self.founding == Founding::Due || released,
            connecting: bonds.awaited().any(|peer| cx.env.catalog.get(&peer).is_some()),
            abandoned: self.is_abandoned(bonds),
        };
        let mut verdict = rules::decide(&own, &claims(bonds, cx));
        let founds = matches!(verdict, Verdict::Wait | Verdict::Found) && !released;
        let follows = matches!(verdict, Verdict::Follow(_));
        if founds && !self.has_company() || stands_back && !follows {
            verdict = Verdict::Stay;
        }
        match verdict {
            Verdict::Wait => self.wait(&config.timing, cx),
            Verdict::Stay if bonds.awaited().len() > 0 && !claim.holds && !claim.follows => {
                self.founding = Founding::Delayed(cx.now() + limits::MEETING);
            }
            Verdict::Found => {}
            _ => self.founding = Founding::Idle,
        }
        if follows {
            self.past.follow();
        }
        verdict
    }

    /// GRP-16: true if each voter that this copy lists is here under another seat, so that nobody
    /// holds the lineage any more.
    fn is_orphaned(&self, bonds: &Bonds) -> bool {
        let (Some(raft), seats) = (self.raft(), self.seats(bonds)) else { return false };
        let voters = raft.membership().seats();
        let gone = |seat: &Seat| seats.is_superseded(seat);
        let lost = !voters.is_empty() && voters.iter().all(gone);
        lost && !raft.holds()
    }

    /// Another history that never yields, and its leader.
    pub(super) const fn conflict(&self) -> Option<(PeerId, Lineage)> {
        self.conflict
    }

    /// Notes the conflict that the verdict names. True if it is another than before.
    pub(super) fn note_conflict(&mut self, verdict: Verdict) -> bool {
        let conflict = match verdict {
            Verdict::Conflict(peer, lineage) => Some((peer, lineage)),
            _ => None,
        };
        core::mem::replace(&mut self.conflict, conflict) != conflict
    }

    // --- the past --------------------------------------------------------------------------

    /// True if this member is a voter by its log.
    pub(super) fn holds(&self) -> bool {
        self.raft().is_some_and(Raft::holds)
    }

    /// True if this member's store took the place of one that was damaged or rolled back, and it is no
    /// voter by its log since: commands that the group acknowledged may have been there, and nowhere else
    /// where this member looks. Survives restarts.
    pub(super) fn is_refilling(&self) -> bool {
        self.past.has_lost() && !self.holds()
    }

    /// GRP-55: true if this member, which has a store and lost a history, copies or met one, waits
    /// for a member that has it.
    pub(super) fn is_bound(&self, config: &GroupConfig) -> bool {
        let copies =
            || self.part().is_some_and(|it| it.is_established() || it.raft().log().commands() > 0);
        let free = !config.durable || self.past.is_released();
        !free && (self.is_refilling() || self.past.has_met() || copies())
    }

    /// Notes that the host found files of an earlier store.
    pub(super) fn on_set_aside(&mut self, store: SetAside) {
        self.past.set_aside(store);
    }

    /// The mark that stands in the store beside [`LOST_STORE`].
    pub(super) fn mark(&self) -> u64 {
        self.past.mark()
    }

    /// The last command in this member's store; `None` while that is not known.
    pub(super) fn end_of_store(&self) -> Option<Index> {
        match &self.phase {
            Phase::Member(part) => Some(Index(part.raft().log().commands())),
            Phase::Empty => Some(Index::ZERO),
            Phase::Loading { .. } => None,
        }
    }

    /// The reason why a member waits for a history that is away.
    pub(super) fn without_history(&self, bonds: &Bonds) -> Blocked {
        let aside = self.is_refilling().then(|| self.past.aside());
        let has = self.end_of_store().unwrap_or_default();
        let linked = bonds.peers().map(|(peer, _)| peer).collect();
        Blocked::HistoryAway { aside, has, linked }
    }
}

/// The claims of all bonded members.
fn claims(bonds: &Bonds, cx: &Cx<'_>) -> Vec<rules::Claim> {
    let here = bonds.peers().filter(|(_, said)| !said.left);
    here.map(|(peer, said)| announcing::claim_of(peer, said, cx.is_legacy(&peer))).collect()
}
