//! The status that a member publishes to its host.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};

use super::{
    Blocked, Cursor, Index, Member, MissingSeeds, Output, Status,
    bonds::Bonds,
    config::GroupConfig,
    context::Cx,
    faults::Faults,
    history::{History, Phase},
    stance::Weight,
};
use crate::{
    ids::PeerId,
    raft::{Founders, Lag, Membership, Raft, Role, Seat, Term},
    time::Instant,
};

/// The status that was published last, and when the next is due.
#[derive(Debug)]
pub(super) struct Published {
    status: Option<Status>,
    log: Cursor,
    /// When positions that moved are published.
    due: Option<Instant>,
}

/// The parts from which the status of a member is made.
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) config: &'a GroupConfig,
    pub(super) bonds: &'a Bonds,
    pub(super) history: &'a History,
    pub(super) faults: &'a Faults,
    pub(super) leaving: bool,
    pub(super) seeds: Option<&'a MissingSeeds>,
    /// True if this member leads, but may not accept the first command yet (GRP-65).
    pub(super) unconfirmed: bool,
    pub(super) was_online: bool,
    /// True while a snapshot is on its way to this member.
    pub(super) fetching: bool,
    /// The reason why this member has no snapshot that it needs.
    pub(super) refused: Option<&'a str>,
    /// The weight of the history that goes on in place of this one.
    pub(super) stopped: Option<Weight>,
}

impl Published {
    /// No status was published yet.
    pub(super) const fn new() -> Self {
        Self { status: None, log: Cursor::new(Term(0), Index::ZERO), due: None }
    }

    /// When positions that moved are published.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// True if the last status said that the member is online.
    pub(super) fn is_online(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.online)
    }

    /// GRP-27: publishes what changed: positions at most once per heartbeat, everything else at
    /// once. `changed` says that there is something that handles may wait for.
    pub(super) fn publish(&mut self, view: &View<'_>, mut changed: bool, cx: &mut Cx<'_>) {
        let (now, group) = (cx.now(), view.config.id);
        let log = view.end_of_log();
        if log != self.log {
            self.log = log;
            cx.output(group, Output::LogPosition(log));
            self.due.get_or_insert(now + view.config.timing.heartbeat_interval);
        }
        // A reason for being blocked may be gone without a sign of its own.
        let before = self.status.as_ref().and_then(|status| status.blocked.as_ref());
        if before.is_some() || view.fetching {
            changed |= view.blocked().as_ref() != before;
        }
        if !changed && self.due.is_none_or(|at| at > now) {
            return;
        }
        self.due = None;
        let status = view.status();
        if self.status.as_ref() != Some(&status) {
            self.status = Some(status.clone());
            cx.output(group, Output::Status(Box::new(status)));
        }
    }
}

impl View<'_> {
    fn end_of_log(&self) -> Cursor {
        let Some(raft) = self.history.raft() else { return Cursor::default() };
        let log = raft.log();
        let term = if log.commands() == 0 { Term(0) } else { log.last().term };
        Cursor::new(term, Index(log.commands()))
    }

    fn status(&self) -> Status {
        let blocked = self.blocked();
        let mut status = Status {
            role: Role::Follower,
            can_vote: self.config.can_vote,
            term: Term(0),
            leader: None,
            seat: self.history.seat(),
            lineage: None,
            forked_from: None,
            voters: Vec::new(),
            learners: Vec::new(),
            bonds: self.bonds.peers().map(|(peer, _)| peer).collect(),
            log: self.end_of_log(),
            committed: Index::ZERO,
            durable: Index::ZERO,
            online: matches!(
                blocked,
                None | Some(Blocked::Conflict(_) | Blocked::Undecided { .. })
            ),
            blocked,
            tolerates: 0,
        };
        if let Some(part) = self.history.part() {
            let raft = part.raft();
            status.role = raft.role();
            status.term = raft.term();
            status.leader = raft.leader().map(|leader| leader.peer);
            status.lineage = Some(part.lineage());
            status.forked_from = part.parent();
            status.committed = Index(part.committed());
            status.durable = durable(raft);
            self.list_members(raft, &mut status);
        }
        status
    }

    fn list_members(&self, raft: &Raft, status: &mut Status) {
        let (lags, seats): (Vec<Lag>, _) = (raft.lags().collect(), self.history.seats(self.bonds));
        let member = |seat: &Seat| Member {
            seat: *seat,
            linked: seats.is_linked(seat),
            lag: lags.iter().find(|lag| lag.seat == *seat).copied(),
        };
        let membership = raft.membership();
        status.voters = membership.seats().iter().map(member).collect();
        let learners = lags.iter().filter(|lag| !lag.voter && lag.linked);
        status.learners = learners.map(|lag| member(&lag.seat)).collect();
        status.tolerates = membership
            .sets()
            .map(|set| {
                let linked = set.iter().filter(|seat| seats.is_linked(seat)).count();
                linked.saturating_sub(set.len() / 2 + 1)
            })
            .min()
            .unwrap_or(0);
    }

    /// GRP-28: the reason why commands and reads do not work here, or what the operator has to do.
    fn blocked(&self) -> Option<Blocked> {
        if let Err(why) = self.config.timing.check() {
            return Some(Blocked::Timing(why));
        }
        if let Some(fault) = self.faults.store() {
            return Some(Blocked::StoreFailed(fault.clone()));
        }
        if self.leaving {
            return Some(Blocked::Leaving);
        }
        if let Some(what) = self.faults.machine() {
            return Some(Blocked::Fenced(what.clone()));
        }
        let bound = || self.history.is_bound(self.config);
        let part = match self.history.phase() {
            Phase::Loading { .. } => return Some(Blocked::Loading),
            Phase::Empty if bound() => return Some(self.history.without_history(self.bonds)),
            Phase::Empty if !self.history.has_company() => return Some(self.history.lonely()),
            Phase::Empty => {
                let alone = self.bonds.peers().next().is_none();
                return self.awaited().or(Some(if alone {
                    Blocked::Alone
                } else {
                    Blocked::NoLeader
                }));
            }
            Phase::Member(part) => part,
        };
        let raft = part.raft();
        if raft.leader().is_none() {
            return Some(self.without_leader(raft));
        }
        if raft.role() == Role::Leader {
            if raft.log().term_at(raft.commit()) != Some(raft.term()) {
                return Some(self.without_leader(raft));
            }
            let waits = raft.log().commands() == 0 && self.config.founders != Founders::Anybody;
            if waits && !raft.founders_are_here() {
                return Some(Blocked::Founders);
            }
            // A member that is just connecting does not take an online leader offline.
            if self.unconfirmed
                && (self.seeds.is_some() || !self.was_online)
                && let Some(awaited) = self.awaited()
            {
                return Some(awaited);
            }
        } else if part.is_catching_up() || self.fetching {
            let refused = self.refused.map(|why| Blocked::Snapshot(why.into()));
            return Some(refused.unwrap_or(Blocked::CatchingUp));
        }
        if let Some(other) = self.stopped {
            return Some(Blocked::Stopped(other.lineage.0));
        }
        let (_, lineage) = self.history.conflict()?;
        Some(match self.history.held_up() {
            Some(by) => Blocked::Undecided { lineage, by },
            None => Blocked::Conflict(lineage),
        })
    }

    /// The seeds or members that a bootstrap waits for.
    fn awaited(&self) -> Option<Blocked> {
        if !self.config.can_vote {
            return None;
        }
        let members = || {
            (self.bonds.awaited().len() > 0)
                .then(|| Blocked::AwaitingMembers(self.bonds.awaited().collect()))
        };
        self.seeds.cloned().map(Blocked::AwaitingSeeds).or_else(members)
    }

    fn without_leader(&self, raft: &Raft) -> Blocked {
        if !raft.holds() {
            let led = self.bonds.peers().any(|(_, said)| said.leads || said.holds);
            return if !led && self.history.is_bound(self.config) {
                self.history.without_history(self.bonds)
            } else {
                self.awaited().filter(|_| !led).unwrap_or(Blocked::NoLeader)
            };
        }
        if raft.stands_back() && raft.log().commands() == 0 {
            return self.history.lonely();
        }
        let (membership, seats) = (raft.membership(), self.history.seats(self.bonds));
        if can_go_on(membership, |seat| seats.is_linked(seat), |seat| seats.is_superseded(seat)) {
            return Blocked::NoLeader;
        }
        let hopeless = !can_go_on(
            membership,
            |seat| !seats.is_superseded(seat),
            |seat| seats.is_superseded(seat),
        );
        if hopeless {
            return Blocked::NeedsRecovery { lost: self.lost(membership) };
        }
        let of = |set: &crate::raft::Voters| {
            let linked = set.iter().filter(|seat| seats.is_linked(seat)).count();
            (linked, set.len() / 2 + 1)
        };
        let worst = membership.sets().map(of).min_by_key(|(linked, needed)| {
            i64::try_from(*linked).unwrap_or(0) - i64::try_from(*needed).unwrap_or(0)
        });
        let (linked, needed) = worst.unwrap_or((0, 1));
        Blocked::NoQuorum { linked, needed }
    }

    /// The voters that `recover` is to call gone. A peer that votes under its present seat is none,
    /// even if a change lists it under its old one as well.
    fn lost(&self, membership: &Membership) -> Vec<PeerId> {
        let (listed, seats) = (membership.seats(), self.history.seats(self.bonds));
        let here = listed.iter().filter(|seat| seats.is_linked(seat)).map(|seat| seat.peer);
        let here: BTreeSet<PeerId> = here.collect();
        let lost = listed.iter().map(|seat| seat.peer).filter(|peer| !here.contains(peer));
        lost.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// True if these voters suffice to elect a leader.
fn can_go_on(
    membership: &Membership,
    has: impl Fn(&Seat) -> bool,
    superseded: impl Fn(&Seat) -> bool,
) -> bool {
    membership.has_majority(has, superseded)
}

/// The last command that survives a crash of this member. Counted from the end, where few do not.
fn durable(raft: &Raft) -> Index {
    let (log, durable) = (raft.log(), raft.durable());
    let mut lost = 0;
    for run in log.runs_from_the_end() {
        if run.end().index <= durable {
            break;
        }
        let kept = (durable.0 + 1).saturating_sub(run.first.0);
        lost += run.commands().saturating_sub(kept);
    }
    Index(log.commands() - lost)
}
