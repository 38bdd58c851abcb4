//! What the processes of the model do by themselves, and the invariants that this must keep.

use alloc::vec::Vec;

use super::{
    Violation,
    inputs::Probe,
    state::{Log, Process, Role, Setup, State, first_lineage, process_of, replica_id},
};
use crate::{
    groups::{
        lifecycle::{Decision, Discard, Origin, Step},
        precedence::wins_by_age,
        split_brain::{Negotiation, Weight},
    },
    raft::{
        Beginning, Candidate, Health, Lineage, Occasion, Profile, ReplicaId, Standing, VoterPolicy,
        Voters, select_voters,
    },
    time::UnixMillis,
};

/// No path within the budgets needs more replica ids or entries, unless it never ends.
const LIVELOCK: u8 = 40;

impl State {
    pub(super) fn decision(&self, at: usize, setup: &Setup, probe: &mut Probe) -> Decision {
        probe.decide(self.view(at, setup))
    }

    /// Carries out a decision. Returns false if it changes nothing.
    pub(super) fn act(&mut self, at: usize, step: &Step, setup: &Setup) -> Result<bool, Violation> {
        let log = self.processes[at].log.unwrap_or_default();
        if self.processes[at].replica.max(log.end) > LIVELOCK {
            return Err("livelock");
        }
        match *step {
            Step::Stay | Step::Wait(_) => return Ok(false),
            Step::Conflict(peer, _) => {
                return Ok(self.negotiate(at, peer.as_bytes()[0].into(), setup));
            }
            Step::Yield(lineage) => {
                self.check_discard(at, lineage, Discard::Expendable, setup)?;
                let members: Vec<_> = setup.all().filter(|it| self.exchange(at, *it)).collect();
                for member in members {
                    self.processes[member].log = None;
                    self.processes[member].replica += 1;
                    self.processes[member].role = Role::Leaderless;
                }
            }
            Step::Join(lineage, reason) => {
                self.check_discard(at, lineage, reason, setup)?;
                self.replace_log(at, Log { lineage, ..Log::default() });
            }
            Step::Start(Origin::Empty) => {
                self.check_empty_start(at, setup)?;
                self.replace_log(at, Log::default());
                self.start(at, None);
            }
            Step::Start(Origin::OwnLog) => {
                self.check_recovery(at, setup)?;
                self.start(at, Some(Beginning::Automatic));
            }
        }
        Ok(true)
    }

    fn check_discard(
        &self,
        at: usize,
        target: Lineage,
        reason: Discard,
        setup: &Setup,
    ) -> Result<(), Violation> {
        let log = self.processes[at].log.unwrap_or_default();
        let mut logs = setup.all().filter_map(|other| self.seen(at, other)?.log);
        let is_true = match reason {
            Discard::Empty => log.writes == 0,
            Discard::Covered => {
                logs.any(|it| it.lineage == target && it.writes & log.writes == log.writes)
            }
            Discard::ReaderCopy => self.processes[at].announcement(at, setup).is_reader_copy,
            Discard::Expendable => setup.is_cache,
            _ => false,
        };
        is_true.then_some(()).ok_or("invariant 1: a replica is discarded without a true reason")
    }

    pub(super) fn check_empty_start(&self, at: usize, setup: &Setup) -> Result<(), Violation> {
        let has_writes = |other| {
            self.seen(at, other).is_some_and(|it| {
                it.log.is_some_and(|log| log.writes > 0) && !setup.is(other, b'r')
            })
        };
        (!setup.all().any(has_writes))
            .then_some(())
            .ok_or("invariant 2: an empty start beside data")
    }

    /// No living writer may have more of the lineage, and so be able to continue it.
    fn check_recovery(&self, at: usize, setup: &Setup) -> Result<(), Violation> {
        let own = self.processes[at].log.unwrap_or_default();
        if !setup.is_cache && own.lineage == first_lineage() && own.writes != self.acknowledged {
            return Err("invariant 5: a recovery loses an acknowledged write");
        }
        let writers = setup.all().filter(|other| !setup.is(*other, b'r'));
        let mut fellows =
            writers.map(|it| &self.processes[it]).filter(|it| it.lineage() == Some(own.lineage));
        let is_ahead =
            |it: &Process| it.role == Role::Leader || it.log.is_some_and(|log| log.end > own.end);
        (!fellows.any(is_ahead)).then_some(()).ok_or("a recovery bypasses a living member")
    }

    fn replace_log(&mut self, at: usize, log: Log) {
        let process = &mut self.processes[at];
        process.replica += u8::from(process.log.replace(log).is_some());
        process.role = Role::Leaderless;
    }

    /// Makes a process the only voter of a new lineage, which inherits its log.
    pub(super) fn start(&mut self, at: usize, beginning: Option<Beginning>) {
        let process = &mut self.processes[at];
        let old = process.log.unwrap_or_default();
        let mut id = [0; 16];
        id[..3].copy_from_slice(&[at as u8, process.replica, old.end]);
        let lineage = Lineage::new(id, UnixMillis(200 + 10 * at as u64));
        process.role = Role::Leader;
        process.log = Some(Log {
            lineage: beginning.map_or(lineage, |beginning| old.lineage.fork(beginning, id)),
            end: old.end + 1,
            voters: core::array::from_fn(|other| (other == at).then_some(process.replica)),
            established: beginning.is_some(),
            fork: beginning.map(|_| (old.lineage, old.end, old.last_write)),
            ..old
        });
    }

    /// Returns true if a quorum of the voters in `log` responds to a process, and is not ahead of it.
    fn has_quorum(&self, at: usize, log: &Log, setup: &Setup) -> bool {
        let grants = |voter: &ReplicaId| {
            let other = process_of(voter);
            let process = &self.processes[other];
            self.exchange(at, other)
                && replica_id(other, process.replica) == *voter
                && process.log.as_ref().is_some_and(|theirs| theirs.end <= log.end)
        };
        log.membership().has_majority(grants, |voter| self.fate(at, voter, setup).is_gone())
    }

    pub(super) fn may_be_elected(&self, at: usize, setup: &Setup) -> bool {
        let process = &self.processes[at];
        process.role == Role::Leaderless
            && process.log.is_some_and(|log| {
                log.voters[at] == Some(process.replica) && self.has_quorum(at, &log, setup)
            })
    }

    /// Deposes the leaders without a quorum, and lets the others replicate their logs.
    pub(super) fn replicate(&mut self, setup: &Setup) -> Result<(), Violation> {
        for process in self.processes.iter_mut().filter(|it| it.role == Role::Follower) {
            process.role = Role::Leaderless;
        }
        for at in setup.all() {
            let Process { role: Role::Leader, log: Some(log), replica, .. } = self.processes[at]
            else {
                continue;
            };
            if !self.has_quorum(at, &log, setup) {
                self.processes[at].role = Role::Leaderless;
                continue;
            }
            // RAFT-09: this also holds for a leader whom only half of the voters have elected.
            if log.lineage == first_lineage() && log.writes != self.acknowledged {
                return Err("a leader lacks an acknowledged write");
            }
            let stays = log.voters[at] == Some(replica);
            for other in setup.all().filter(|other| *other != at) {
                let theirs = self.processes[other].log.filter(|it| it.lineage == log.lineage);
                if theirs.is_some_and(|theirs| theirs.end > log.end) {
                    return Err("a leader lacks committed entries");
                }
                if self.exchange(at, other) {
                    self.processes[other].log = Some(log);
                    self.processes[other].role =
                        if stays { Role::Follower } else { Role::Leaderless };
                }
            }
            if !stays {
                self.processes[at].role = Role::Leaderless;
            }
        }
        Ok(())
    }

    /// Lets a leader change the voters. Returns false if it keeps them.
    pub(super) fn change_voters(
        &mut self,
        at: usize,
        occasion: Occasion,
        setup: &Setup,
    ) -> Result<bool, Violation> {
        let Some(mut log) = self.processes[at].log.filter(|log| log.writes > 0) else {
            return Ok(false);
        };
        let voters = log.membership().voters;
        let is_ready = |other: &usize| self.exchange(at, *other) && !setup.is(*other, b'r');
        let ready: Vec<_> = setup
            .all()
            .filter(is_ready)
            .map(|it| replica_id(it, self.processes[it].replica))
            .collect();
        let candidate = |replica: &ReplicaId| Candidate {
            replica: *replica,
            standing: match voters.contains(replica) {
                true if process_of(replica) == at => Standing::Leader,
                true => Standing::Voter,
                false => Standing::Stable,
            },
            health: if ready.contains(replica) { Health::Responsive } else { Health::Expired },
            must_go: self.is_proven_dead(process_of(replica), setup),
            is_superseded: self.fate(at, replica, setup).is_gone(),
            is_founder: false,
            profile: Profile {
                is_diskless: !setup.is(process_of(replica), b'd'),
                ..Profile::default()
            },
        };
        let all = Voters::new(voters.iter().chain(&ready).copied());
        let candidates: Vec<_> = all.iter().map(candidate).collect();
        let policy = VoterPolicy {
            max_voters: setup.voters.max(3),
            founders: 1,
            autopilot: setup.autopilot,
            occasion,
        };
        let Some(wanted) = select_voters(&candidates, &policy) else { return Ok(false) };
        let replica_of =
            |other| wanted.iter().find(|it| process_of(it) == other).map(|it| it.id.0[0]);
        log.voters = core::array::from_fn(replica_of);
        log.end += 1;
        log.established = true;
        self.processes[at].log = Some(log);
        self.has_quorum(at, &log, setup).then_some(true).ok_or("a change of voters cannot commit")
    }

    /// Lets a leader log its next split-brain decision. Returns false if there is none.
    fn negotiate(&mut self, at: usize, rival: usize, setup: &Setup) -> bool {
        let mut ours = self.processes[at].log.unwrap_or_default();
        let others = setup.all().skip(rival).filter_map(|other| self.seen(at, other));
        let leaders = others.filter(|it| it.role == Role::Leader).filter_map(|it| it.log);
        let weight = |log: &Log, against: &Log| {
            let weight = Weight::new(0, log.membership().voters.len(), log.lineage);
            let gives_way = wins_by_age(against.lineage, 0, log.lineage);
            let weight =
                if gives_way { Weight { several: false, standing: 0, ..weight } } else { weight };
            log.split_brain.opening_weight(weight, log.membership().voters.len())
        };
        let decision =
            leaders.filter(|it| it.established && it.lineage != ours.lineage).find_map(|theirs| {
                let word = Negotiation::yielding(weight(&theirs, &ours), theirs.split_brain);
                let own = weight(&ours, &theirs);
                let is_senior = wins_by_age(ours.lineage, 0, theirs.lineage);
                ours.split_brain
                    .decide(if is_senior { own.outbid(word.weight) } else { own }, &word)
            });
        let Some(decision) = decision else { return false };
        ours.split_brain.apply(decision);
        ours.end += 1;
        ours.last_write = ours.end;
        self.processes[at].log = Some(ours);
        true
    }
}
