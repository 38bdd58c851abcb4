//! Every order of events, within bounds: histories that meet, whose leaders change, whose messages are lost,
//! late or doubled.
//!
//! A history is its committed decisions, the tail that its leader appended, and what that leader knows and a
//! later one does not. A message stays under way for ever, so that it can come late, twice, or never.

use alloc::{collections::BTreeSet, vec::Vec};
use core::cmp::Reverse;

use super::{Decision, Stance, Weight, Word};
use crate::raft::Lineage;

/// How often each kind of event may still happen on one way through the states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Left {
    commands: u8,
    leaders: u8,
    operators: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    id: u8,
    several: bool,
    commands: u64,
    /// The stance by the committed log.
    log: Stance,
    /// Decisions that the present leader appended, and that are not committed.
    tail: Vec<Decision>,
    /// The weight of this history that the present leader told each of the others.
    told: Vec<Option<Weight>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    histories: Vec<History>,
    under_way: BTreeSet<(usize, usize, Word)>,
    left: Left,
}

impl History {
    fn weight(&self) -> Weight {
        let said = self.log.claimed.map_or(0, |claimed| claimed.said);
        let lineage = Reverse(Lineage([self.id; 16]));
        Weight { said, several: self.several, standing: self.commands, lineage }
    }

    /// The stance by the leader's whole log.
    fn view(&self) -> Stance {
        let mut view = self.log;
        self.tail.iter().for_each(|decision| view.apply(*decision));
        view
    }

    /// Speaks to another history. The weight against it is fixed when the leader first does.
    fn speak(&mut self, to: usize) -> Word {
        let weight = self.weight().max(self.log.claimed.unwrap_or_else(|| self.weight()));
        let weight = *self.told[to].get_or_insert(weight);
        let Stance { claimed, stopped } = self.log;
        let weight = claimed.map_or(weight, |claimed| claimed.max(weight));
        Word { weight, claimed, stopped, yields: false, takes_over: false }
    }

    fn hear(&mut self, from: usize, word: &Word) {
        let mine = self.speak(from).weight;
        if let Some(decision) = self.view().decide(mine, word) {
            self.tail.push(decision);
        }
    }
}

impl State {
    fn new(sizes: &[(bool, u64)], left: Left) -> Self {
        let history = |(at, (several, commands)): (usize, &(bool, u64))| History {
            id: at as u8,
            several: *several,
            commands: *commands,
            log: Stance::default(),
            tail: Vec::new(),
            told: alloc::vec![None; sizes.len()],
        };
        let histories = sizes.iter().enumerate().map(history).collect();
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
        for (at, history) in self.histories.iter().enumerate() {
            for to in (0..self.histories.len()).filter(|to| *to != at) {
                with(&|state| {
                    let word = state.histories[at].speak(to);
                    state.under_way.insert((at, to, word));
                });
            }
            if !history.tail.is_empty() {
                with(&|state| state.histories[at].commit());
            }
            if self.left.leaders > 0 {
                for kept in 0..=history.tail.len() {
                    with(&|state| {
                        state.left.leaders -= 1;
                        state.histories[at].tail.truncate(kept);
                        state.histories[at].told.fill(None);
                    });
                }
            }
            if self.left.commands > 0 && !history.view().is_stopped() {
                with(&|state| {
                    state.left.commands -= 1;
                    state.histories[at].commands += 2;
                });
            }
            if self.left.operators > 0 && history.log.is_stopped() {
                with(&|state| {
                    state.left.operators -= 1;
                    let history = &mut state.histories[at];
                    let decision = history.view().call_back(history.weight());
                    history.tail.push(decision);
                });
            }
        }
        next
    }

    /// Checks that one history goes on, whatever happened.
    fn check(&self) {
        let stopped = self.histories.iter().filter(|history| history.log.is_stopped()).count();
        assert!(stopped < self.histories.len(), "nobody goes on: {self:#?}");
    }

    /// Ends all faults and has all leaders speak with each other: one history goes on.
    fn calm(mut self) {
        for _ in 0..12 {
            for at in 0..self.histories.len() {
                for to in (0..self.histories.len()).filter(|to| *to != at) {
                    let word = self.histories[at].speak(to);
                    self.histories[to].hear(at, &word);
                }
                while !self.histories[at].tail.is_empty() {
                    self.histories[at].commit();
                    self.check();
                }
            }
        }
        let go_on = self.histories.iter().filter(|history| !history.log.is_stopped()).count();
        assert_eq!(go_on, 1, "{self:#?}");
    }
}

impl History {
    fn commit(&mut self) {
        let decision = self.tail.remove(0);
        self.log.apply(decision);
    }
}

/// Looks at every state that is reached within so many steps, or at the first so many.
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
fn grp_14_of_two_histories_one_goes_on_whatever_happens() {
    let left = Left { commands: 1, leaders: 2, operators: 1 };
    for sizes in [[(false, 3), (false, 3)], [(true, 1), (false, 9)], [(false, 2), (false, 3)]] {
        assert!(explore(&sizes, left, 20_000) > 1_000);
    }
}

#[test]
fn grp_14_of_three_that_meet_in_turn_one_goes_on() {
    let left = Left { commands: 2, leaders: 1, operators: 0 };
    assert!(explore(&[(false, 3), (false, 4), (false, 5)], left, 30_000) > 10_000);
}
