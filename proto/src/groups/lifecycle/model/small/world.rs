//! The members of a small model. Only a sole voter is elected, and replication takes no time.

use alloc::vec::Vec;
use core::ops::Range;

use super::{Model, Probe, Violation, require};
use crate::{
    groups::{
        lifecycle::{
            Blocker, Census, Decision, Delay, Discard, MemberState, Origin, ReplicaState, Step,
            View, Waits,
            model::state::{position, replica_id},
        },
        log_extent::LogExtent,
    },
    raft::{Beginning, Lineage},
    time::UnixMillis,
};

/// No path needs more changes of lineage, unless it never ends.
const LIVELOCK: u8 = 30;
const DELAYS: [Delay; 3] = [Delay::Bootstrap, Delay::Restore, Delay::Recovery];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct World<M> {
    pub(super) facts: M,
    pub(super) members: Vec<Member>,
    /// The number of lineages that members have started.
    pub(super) starts: u8,
    joins: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Member {
    pub(super) state: MemberState,
    /// Members on the same side are connected.
    pub(super) side: usize,
    pub(super) is_sole_voter: bool,
    /// True for a part of the environment, which does not act.
    pub(super) is_passive: bool,
    has_stepped_down: bool,
    /// A position in [`DELAYS`].
    elapsed: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    StepDown,
    Resume,
    Join(Lineage, Discard),
    Start(Origin),
    Elapse(Delay),
    Lead,
    /// The leader of an empty log would accept a command. This changes nothing.
    FirstWrite,
}

/// Returns the lineage that was created at this time.
pub(super) fn lineage(time: u8) -> Lineage {
    Lineage::new([time; 16], UnixMillis(time.into()))
}

impl Member {
    pub(super) fn empty(at: usize) -> Self {
        let state = MemberState::empty(replica_id(at, 0).peer);
        Self {
            state,
            side: 0,
            is_sole_voter: false,
            is_passive: false,
            has_stepped_down: false,
            elapsed: None,
        }
    }

    pub(super) fn voter(at: usize, lineage: Lineage, commands: u8) -> Self {
        let mut member = Self::empty(at);
        member.state.lineage = Some(lineage);
        member.state.holds = true;
        member.state.established = commands > 0;
        member.state.commands = commands.into();
        member.state.end = position(commands);
        member
    }

    /// Returns a passive leader that is not connected yet.
    pub(super) fn distant_leader(at: usize, lineage: Lineage, commands: u8) -> Self {
        let mut member = Self { side: 1, is_passive: true, ..Self::voter(at, lineage, commands) };
        member.state.leads = true;
        member
    }

    pub(super) const fn has_waited(&self) -> bool {
        self.elapsed.is_some()
    }

    fn enter(&mut self, lineage: Lineage, is_founder: bool) {
        let MemberState { peer, is_durable, reluctance, .. } = self.state;
        let state = MemberState {
            lineage: Some(lineage),
            holds: is_founder,
            leads: is_founder,
            is_durable,
            reluctance,
            ..MemberState::empty(peer)
        };
        *self = Self { state, side: self.side, is_sole_voter: is_founder, ..Self::empty(0) };
    }

    fn fork(&mut self, random: u8) {
        let MemberState { lineage: parent, commands, end, .. } = self.state;
        self.enter(parent.unwrap_or_default().fork(Beginning::Automatic, [random; 16]), true);
        let inherited = Some(LogExtent { end, last_write: end });
        self.state =
            MemberState { established: true, commands, end, parent, inherited, ..self.state };
    }
}

impl<M: Model> World<M> {
    pub(super) fn new(facts: M, members: impl IntoIterator<Item = Member>) -> Self {
        Self { facts, members: members.into_iter().collect(), starts: 0, joins: 0 }
    }

    pub(super) fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    pub(super) const fn all(&self) -> Range<usize> {
        0..self.members.len()
    }

    pub(super) fn states(&self) -> impl Iterator<Item = MemberState> {
        self.members.iter().map(|member| member.state)
    }

    pub(super) fn peers(&self, at: usize) -> impl Iterator<Item = MemberState> {
        let own = self.members[at];
        let peers = self
            .members
            .iter()
            .filter(move |it| it.side == own.side && it.state.peer != own.state.peer);
        peers.map(|peer| peer.state)
    }

    /// Counts a member and the peers in its lineage.
    pub(super) fn cluster_size(&self, at: usize) -> usize {
        1 + self.peers(at).filter(|peer| peer.lineage == self.members[at].state.lineage).count()
    }

    pub(super) fn leaders(&self) -> usize {
        self.states().filter(|state| state.leads).count()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.members.iter().all(|member| member.side == 0)
    }

    pub(super) fn is_one_cluster(&self) -> bool {
        self.leaders() == 1 && self.states().all(|state| state.has_leader())
    }

    pub(super) fn decision(&self, at: usize, probe: &mut Probe) -> Decision {
        let Member { state: own, is_sole_voter, has_stepped_down, elapsed, .. } = self.members[at];
        let peers: Vec<_> = self.peers(at).collect();
        let mut view = View {
            own,
            replica: ReplicaState {
                last_write: own.end,
                is_expendable: !own.established,
                is_sole_voter,
                has_stepped_down,
                ..ReplicaState::default()
            },
            waits: Waits::default(),
            census: Census {
                reachable: 1 + peers.len(),
                ready: self.cluster_size(at),
                ..Census::default()
            },
            peers,
            elapsed: elapsed.map(|delay| DELAYS[delay]),
            is_forced: false,
        };
        M::observe(self, at, &mut view);
        probe.decide(view)
    }

    /// Returns what a member does about a decision, in the order of `LocalMember::decide`.
    pub(super) fn action(&self, at: usize, decision: &Decision) -> Option<Action> {
        let Member { state, is_passive, is_sole_voter, has_stepped_down, .. } = self.members[at];
        match decision.step {
            _ if is_passive => None,
            _ if state.lineage.is_some() && has_stepped_down == decision.may_lead => {
                Some(if has_stepped_down { Action::Resume } else { Action::StepDown })
            }
            Step::Join(lineage, reason) => Some(Action::Join(lineage, reason)),
            Step::Start(origin) => Some(Action::Start(origin)),
            _ if is_sole_voter && decision.may_lead && !state.leads => Some(Action::Lead),
            _ if state.leads && state.commands == 0 && decision.allows_first_write() => {
                Some(Action::FirstWrite)
            }
            _ => DELAYS
                .into_iter()
                .find(|it| decision.waits_for(Blocker::Delay(*it)))
                .map(Action::Elapse),
        }
    }

    pub(super) fn after(&self, at: usize, action: Action) -> Result<Self, Violation> {
        require(self.starts + self.joins < LIVELOCK, "livelock")?;
        let mut next = self.clone();
        M::judge(&mut next, at, action)?;
        next.starts += u8::from(matches!(action, Action::Start(_)));
        next.joins += u8::from(matches!(action, Action::Join(..)));
        let member = &mut next.members[at];
        match action {
            Action::StepDown => {
                member.has_stepped_down = true;
                member.state.leads = false;
            }
            Action::Resume => member.has_stepped_down = false,
            Action::Join(lineage, _) => member.enter(lineage, false),
            Action::Start(Origin::Empty) => member.enter(lineage(100 + next.starts), true),
            Action::Start(Origin::OwnLog) => member.fork(next.starts),
            Action::Elapse(delay) => member.elapsed = DELAYS.iter().position(|it| *it == delay),
            Action::Lead => member.state.leads = true,
            Action::FirstWrite => {}
        }
        Ok(next)
    }

    /// Lets each member follow a connected leader of its lineage that is not behind it.
    pub(super) fn replicate(&mut self) {
        for at in self.all() {
            let own = self.members[at].state;
            let leader = self
                .peers(at)
                .find(|it| it.leads && it.lineage == own.lineage && it.end >= own.end);
            let MemberState { established, commands, end, parent, inherited, .. } =
                leader.unwrap_or(own);
            self.members[at].state = MemberState {
                follows: leader.is_some(),
                established,
                commands,
                end,
                parent,
                inherited,
                ..own
            };
        }
    }
}
