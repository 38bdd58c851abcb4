//! The state of the model, and what each process sees of it.

use alloc::vec::Vec;

use crate::{
    groups::{
        lifecycle::{Census, Delay, Fate, MemberState, Quorum, ReplicaState, View, Waits},
        log_extent::LogExtent,
        split_brain::SplitBrainState,
    },
    ids::PeerId,
    raft::{Lineage, LogIndex, Membership, Position, ReplicaId, StorageId, Term, Voters},
    time::UnixMillis,
};

pub(super) const PROCESSES: usize = 5;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) processes: &'static str,
    /// The first processes vote in a cluster that has one write. With zero, there is no cluster yet.
    pub(super) voters: usize,
    pub(super) autopilot: bool,
    /// True if the group is declared a cache.
    pub(super) is_cache: bool,
    pub(super) bug: Option<Bug>,
}

/// A fault of an earlier version or design, which is put back by falsifying the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    LearnerBootstraps,
    FollowsAnyFork,
    FollowsStrangers,
    IgnoresProofs,
    NeedsAllVotersDead,
    ForgetsSilentMembers,
    RecoversWithLoss,
    LoserDiscards,
    LoserStaysApart,
}

/// How many events of each kind are left on one path through the state space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Budget {
    pub(super) writes: u8,
    pub(super) crashes: u8,
    pub(super) partitions: u8,
    pub(super) recoveries: u8,
    pub(super) elections: u8,
    pub(super) delays: u8,
}

/// The logs of one lineage are prefixes of each other, so a summary describes one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    pub(super) lineage: Lineage,
    pub(super) end: u8,
    pub(super) last_write: u8,
    /// One bit for each write.
    pub(super) writes: u8,
    /// The replica id with which each process votes.
    pub(super) voters: [Option<u8>; PROCESSES],
    pub(super) established: bool,
    /// The parent, and the `end` and `last_write` of what was inherited.
    pub(super) fork: Option<(Lineage, u8, u8)>,
    pub(super) split_brain: SplitBrainState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Role {
    #[default]
    Leaderless,
    Follower,
    Leader,
    /// The process has ended permanently.
    Dead {
        is_proven: bool,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Process {
    pub(super) role: Role,
    pub(super) replica: u8,
    pub(super) log: Option<Log>,
    /// The side of the partition.
    pub(super) side: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) processes: [Process; PROCESSES],
    /// A process whose messages are delayed, and the state in which the others still see it.
    pub(super) delayed: Option<(usize, Process)>,
    pub(super) budget: Budget,
    /// The writes that the [first lineage](first_lineage) has committed.
    pub(super) acknowledged: u8,
}

pub(super) fn first_lineage() -> Lineage {
    Lineage::new([0; 16], UnixMillis(100))
}

pub(super) const fn replica_id(at: usize, replica: u8) -> ReplicaId {
    ReplicaId { peer: PeerId::from_bytes([at as u8; 32]), id: StorageId([replica; 16]) }
}

pub(super) fn process_of(replica: &ReplicaId) -> usize {
    replica.peer.as_bytes()[0].into()
}

pub(super) const fn position(index: u8) -> Position {
    Position { term: Term(1), index: LogIndex(index as u64) }
}

impl Setup {
    pub(super) fn is(&self, at: usize, kind: u8) -> bool {
        self.processes.as_bytes()[at] == kind
    }

    pub(super) const fn all(&self) -> core::ops::Range<usize> {
        0..self.processes.len()
    }
}

impl Log {
    pub(super) fn membership(&self) -> Membership {
        let replicas = (0..PROCESSES).filter_map(|at| Some(replica_id(at, self.voters[at]?)));
        Membership::single(Voters::new(replicas))
    }
}

impl Process {
    pub(super) const fn is_alive(&self) -> bool {
        !matches!(self.role, Role::Dead { .. })
    }

    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.log.as_ref().map(|log| log.lineage)
    }

    pub(super) fn announcement(&self, at: usize, setup: &Setup) -> MemberState {
        let log = self.log.unwrap_or_default();
        let holds = log.voters[at] == Some(self.replica);
        let has_durable_voter =
            setup.all().any(|it| log.voters[it].is_some() && setup.is(it, b'd'));
        let inherited = log.fork.filter(|_| !setup.is(at, b'o'));
        let is_stopped = log.split_brain.is_stopped();
        // The leader of a fork announces the number of commands that it has inherited.
        let count = match log.fork {
            Some((.., last_write)) if self.role == Role::Leader => last_write,
            _ => log.last_write,
        };
        MemberState {
            can_vote: !setup.is(at, b'r'),
            is_durable: setup.is(at, b'd'),
            lineage: self.lineage(),
            holds,
            leads: self.role == Role::Leader,
            follows: self.role == Role::Follower,
            established: log.established,
            is_stopped,
            is_reader_copy: setup.is(at, b'r')
                || !holds && !setup.is(at, b'd') && has_durable_voter,
            commands: count.into(),
            end: position(log.end),
            parent: log.fork.map(|(parent, ..)| parent),
            inherited: inherited
                .map(|(_, end, last)| LogExtent { end: position(end), last_write: position(last) }),
            ..MemberState::empty(replica_id(at, 0).peer)
        }
    }
}

impl State {
    pub(super) fn new(setup: &Setup, budget: Budget) -> Self {
        let log = Log {
            lineage: first_lineage(),
            end: 1,
            last_write: 1,
            writes: 1,
            voters: core::array::from_fn(|at| (at < setup.voters).then_some(0)),
            established: true,
            ..Log::default()
        };
        let process = Process { log: (setup.voters > 0).then_some(log), ..Process::default() };
        Self { processes: [process; PROCESSES], delayed: None, budget, acknowledged: log.writes }
    }

    /// Returns the state in which `at` sees `other`, if they are connected.
    pub(super) fn seen(&self, at: usize, other: usize) -> Option<&Process> {
        let process = &self.processes[other];
        let delayed = self.delayed.as_ref().filter(|(late, _)| *late == other && at != other);
        let is_connected = process.is_alive() && process.side == self.processes[at].side;
        is_connected.then(|| delayed.map_or(process, |(_, earlier)| earlier))
    }

    /// True if Raft messages pass between two processes.
    pub(super) fn exchange(&self, at: usize, other: usize) -> bool {
        let is_delayed = self.delayed.as_ref().is_some_and(|(late, _)| [at, other].contains(late));
        at == other
            || !is_delayed
                && self
                    .seen(at, other)
                    .is_some_and(|it| it.lineage() == self.processes[at].lineage())
    }

    pub(super) fn is_proven_dead(&self, at: usize, setup: &Setup) -> bool {
        self.processes[at].role == Role::Dead { is_proven: true }
            && setup.bug != Some(Bug::IgnoresProofs)
    }

    pub(super) fn fate(&self, at: usize, voter: &ReplicaId, setup: &Setup) -> Fate {
        let other = process_of(voter);
        match self.seen(at, other) {
            Some(it) if replica_id(other, it.replica) != *voter && setup.is(other, b'd') => {
                Fate::LostDisk
            }
            Some(it) if replica_id(other, it.replica) != *voter => Fate::Dead,
            Some(it) if it.lineage() == self.processes[at].lineage() => Fate::Connected,
            None if self.is_proven_dead(other, setup) => Fate::Dead,
            _ => Fate::Unknown,
        }
    }

    pub(super) fn view(&self, at: usize, setup: &Setup) -> View {
        let log = self.processes[at].log.unwrap_or_default();
        let own = self.processes[at].announcement(at, setup);
        let others = || setup.all().filter(|other| *other != at);
        let peers: Vec<_> =
            others().filter_map(|it| Some(self.seen(at, it)?.announcement(it, setup))).collect();
        let writers = || others().filter(|other| !setup.is(*other, b'r'));
        let is_absent =
            |other| self.seen(at, other).is_none() && !self.is_proven_dead(other, setup);
        let absent = writers().filter(|other| is_absent(*other)).count();
        let reachable = 1 + peers.iter().filter(|peer| peer.can_vote).count();
        let membership = log.membership();
        let mut view = View {
            own,
            replica: ReplicaState {
                last_write: position(log.last_write),
                quorum: Quorum::of(&membership, |voter| self.fate(at, voter, setup)),
                accepts_loss: setup.is_cache,
                is_expendable: setup.is_cache,
                is_sole_voter: own.holds && membership.voters.len() == 1,
                ..ReplicaState::default()
            },
            waits: Waits {
                knows_cluster: peers.iter().any(|peer| peer.established),
                // Every writer is a seed.
                seeds: setup.autopilot && reachable * 2 <= writers().count() + 1,
                possible_voters: absent > 0,
                ..Waits::default()
            },
            census: Census {
                reachable,
                ready: 1 + writers().filter(|other| self.exchange(at, *other)).count(),
                ..Census::default()
            },
            peers,
            elapsed: Some(if log.writes > 0 { Delay::Recovery } else { Delay::Bootstrap }),
            is_forced: false,
        };
        if let Some(bug) = setup.bug {
            bug.falsify(&mut view);
        }
        view
    }
}

impl Bug {
    fn falsify(self, view: &mut View) {
        match self {
            Self::LearnerBootstraps if !view.own.holds => {
                view.own.commands = 0;
                view.elapsed = Some(Delay::Bootstrap);
            }
            Self::FollowsAnyFork => view.replica.last_write = position(0),
            Self::FollowsStrangers => view.own.is_reader_copy = !view.own.holds,
            Self::NeedsAllVotersDead if view.own.holds => view.replica.quorum = Quorum::Possible,
            Self::ForgetsSilentMembers => view.waits.possible_voters = false,
            Self::RecoversWithLoss => view.replica.accepts_loss = true,
            Self::LoserDiscards => view.replica.is_expendable = true,
            Self::LoserStaysApart => view.replica.is_expendable &= !view.own.is_stopped,
            _ => {}
        }
    }
}
