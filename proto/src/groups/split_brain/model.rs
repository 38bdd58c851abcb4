//! A bounded model checker for split-brain resolution, with leader changes and with lost, delayed
//! and duplicated messages.
//!
//! A lineage is modelled as its committed decisions, its uncommitted ones, and its leader's
//! volatile state. Messages stay in flight forever, so each can be delivered late, twice or never.

use alloc::{collections::BTreeSet, vec::Vec};
use core::cmp::Reverse;

use mosaik_testkit::size;

use super::{Decision, Negotiation, SplitBrainState, Weight};
use crate::raft::Lineage;

/// The remaining budget for each kind of event on one path through the state space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Left {
    commands: u8,
    leaders: u8,
    operators: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClusterState {
    id: u8,
    several: bool,
    commands: u64,
    /// The split-brain state according to the committed log.
    log: SplitBrainState,
    /// Decisions that are appended but not committed.
    tail: Vec<Decision>,
    /// The weight that the current leader sent to each other lineage.
    told: Vec<Option<Weight>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    histories: Vec<ClusterState>,
    under_way: BTreeSet<(usize, usize, Negotiation)>,
    left: Left,
}

impl ClusterState {
    fn weight(&self) -> Weight {
        let said = self.log.claimed.map_or(0, |claimed| claimed.said);
        let lineage = Reverse(Lineage([self.id; 16]));
        Weight { said, several: self.several, standing: self.commands, lineage }
    }

    /// Returns the split-brain state according to the leader's whole log.
    fn view(&self) -> SplitBrainState {
        let mut view = self.log;
        self.tail.iter().for_each(|decision| view.apply(*decision));
        view
    }

    /// Builds the message for lineage `to`. The weight is fixed by the leader's first message.
    fn negotiate(&mut self, to: usize) -> Negotiation {
        let weight = self.weight().max(self.log.claimed.unwrap_or_else(|| self.weight()));
        let weight = *self.told[to].get_or_insert(weight);
        let SplitBrainState { claimed, stopped } = self.log;
        let weight = claimed.map_or(weight, |claimed| claimed.max(weight));
        Negotiation { weight, claimed, stopped, yields: false, takes_over: false }
    }

    fn hear(&mut self, from: usize, word: &Negotiation) {
        let mine = self.negotiate(from).weight;
        if let Some(decision) = self.view().decide(mine, word) {
            self.tail.push(decision);
        }
    }
}

impl State {
    fn new(sizes: &[(bool, u64)], left: Left) -> Self {
        let cluster = |(at, (several, commands)): (usize, &(bool, u64))| ClusterState {
            id: at as u8,
            several: *several,
            commands: *commands,
            log: SplitBrainState::default(),
            tail: Vec::new(),
            told: alloc::vec![None; sizes.len()],
        };
        let histories = sizes.iter().enumerate().map(cluster).collect();
        Self { histories, under_way: BTreeSet::new(), left }
    }

    fn next(&self) -> Vec<Self> {
        let mut next = Vec::new();
        let mut with = |change: &dyn Fn(&mut Self)| {
            let mut state = self.clone();
            change(&mut state);
            next.push(state);
        };
        for (from, to, word) in &self.under_way {
            with(&|state| state.histories[*to].hear(*from, word));
        }
        for (at, cluster) in self.histories.iter().enumerate() {
            for to in (0..self.histories.len()).filter(|to| *to != at) {
                with(&|state| {
                    let word = state.histories[at].negotiate(to);
                    state.under_way.insert((at, to, word));
                });
            }
            if !cluster.tail.is_empty() {
                with(&|state| state.histories[at].commit());
            }
            if self.left.leaders > 0 {
                for kept in 0..=cluster.tail.len() {
                    with(&|state| {
                        state.left.leaders -= 1;
                        state.histories[at].tail.truncate(kept);
                        state.histories[at].told.fill(None);
                    });
                }
            }
            if self.left.commands > 0 && !cluster.view().is_stopped() {
                with(&|state| {
                    state.left.commands -= 1;
                    state.histories[at].commands += 2;
                });
            }
            if self.left.operators > 0 && cluster.log.is_stopped() {
                with(&|state| {
                    state.left.operators -= 1;
                    let cluster = &mut state.histories[at];
                    let decision = cluster.view().override_stop(cluster.weight());
                    cluster.tail.push(decision);
                });
            }
        }
        next
    }

    /// Asserts that at least one lineage has not stopped.
    fn check(&self) {
        let stopped = self.histories.iter().filter(|cluster| cluster.log.is_stopped()).count();
        assert!(stopped < self.histories.len(), "no cluster continues: {self:#?}");
    }

    /// Lets all leaders exchange messages without faults, and asserts that exactly one lineage
    /// continues, which all others name.
    fn calm(mut self) {
        for _ in 0..12 {
            for at in 0..self.histories.len() {
                for to in (0..self.histories.len()).filter(|to| *to != at) {
                    let word = self.histories[at].negotiate(to);
                    self.histories[to].hear(at, &word);
                }
                while !self.histories[at].tail.is_empty() {
                    self.histories[at].commit();
                    self.check();
                }
            }
        }
        let go_on = self.histories.iter().filter(|cluster| !cluster.log.is_stopped()).count();
        assert_eq!(go_on, 1, "{self:#?}");
        for winner in self.histories.iter().filter_map(|cluster| cluster.log.stopped) {
            let named = &self.histories[usize::from(winner.lineage.0.0[0])];
            assert!(!named.log.is_stopped(), "{self:#?}");
        }
    }
}

impl ClusterState {
    fn commit(&mut self) {
        let decision = self.tail.remove(0);
        self.log.apply(decision);
    }
}

/// Checks the reachable states breadth first, stopping after about `most`. Returns how many were
/// visited.
fn explore(sizes: &[(bool, u64)], left: Left, most: usize) -> usize {
    let mut seen = BTreeSet::from([State::new(sizes, left)]);
    let mut edge: Vec<State> = seen.iter().cloned().collect();
    while !edge.is_empty() && seen.len() < most {
        let mut next = Vec::new();
        for state in edge {
            state.check();
            state.clone().calm();
            next.extend(state.next().into_iter().filter(|state| seen.insert(state.clone())));
        }
        edge = next;
    }
    seen.len()
}

#[test]
fn grp_14_one_of_two_lineages_always_continues() {
    let left = Left { commands: 1, leaders: 2, operators: 1 };
    for sizes in [[(false, 3), (false, 3)], [(true, 1), (false, 9)], [(false, 2), (false, 3)]] {
        assert!(explore(&sizes, left, 20_000) > 1_000);
    }
}

#[test]
fn grp_14_one_of_three_lineages_always_continues() {
    let left = Left { commands: 2, leaders: 1, operators: 0 };
    let states = size::pick(3_000, 30_000);
    assert!(explore(&[(false, 3), (false, 4), (false, 5)], left, states) > states / 3);
}
