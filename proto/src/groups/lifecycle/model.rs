//! An exhaustive search over the real [`decide`](super::decide), choice of voters, quorum arithmetic
//! and split-brain rules.
//!
//! Raft is abstracted: an entry reaches a quorum and all connected followers at once, or nobody. Every
//! delay and every wait that can expire may have passed. From each state the network can heal, so the
//! states in which nothing more happens are those that must work, or have a true reason not to.
//!
//! The inputs that this search leaves constant have the models in [`small`].

mod faults;
mod inputs;
mod small;
mod state;
mod steps;

use alloc::{collections::BTreeSet, string::String, vec, vec::Vec};
use core::hash::{Hash as _, Hasher};

use mosaik_testkit::size;

use self::{
    inputs::Probe,
    state::{Budget, Bug, Setup, State},
};

/// The name of a property that does not hold.
type Violation = &'static str;

const SMALL: Budget =
    Budget { writes: 1, crashes: 2, partitions: 1, recoveries: 0, elections: 0, delays: 0 };
const MISTAKE: Budget = Budget { crashes: 0, recoveries: 1, elections: 1, delays: 1, ..SMALL };
const TWO_CLUSTERS: Budget = Budget { writes: 2, crashes: 0, ..SMALL };
const FULL: Budget = Budget { writes: 2, recoveries: 1, ..SMALL };

/// Mixes each field into the hash with the finalizer of SplitMix64.
#[derive(Default)]
struct Fingerprint(u64);

impl Hasher for Fingerprint {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let mut hash = (self.0 ^ u64::from_le_bytes(word)).wrapping_add(0x9e37_79b9_7f4a_7c15);
            hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
            self.0 = hash ^ hash >> 31;
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Returns the number of states, or the first violation with the steps that lead to it.
fn explore(setup: &Setup, budget: Budget, probe: &mut Probe) -> Result<usize, String> {
    let mut seen = BTreeSet::new();
    let mut path: Vec<(&str, usize)> = Vec::new();
    let mut stack = vec![(0, ("start", 0), State::new(setup, budget))];
    while let Some((depth, step, state)) = stack.pop() {
        path.truncate(depth);
        path.push(step);
        let next = state
            .successors(setup, probe)
            .map_err(|violation| alloc::format!("{violation}: {setup:?} {path:?}\n{state:?}"))?;
        for (step, state) in next {
            // Fingerprints save memory. A collision among 10⁸ states has a chance of 1 in 3,000.
            let mut hasher = Fingerprint::default();
            state.hash(&mut hasher);
            if seen.insert(hasher.finish()) {
                stack.push((depth + 1, step, state));
            }
        }
    }
    Ok(seen.len())
}

/// Each letter is a process: `m` in memory, `d` durable, `o` in memory and announcing forks without
/// what they have inherited, `r` a reader.
const fn setup(processes: &'static str, voters: usize) -> Setup {
    Setup { processes, voters, autopilot: false, is_cache: false, bug: None }
}

const fn cache(processes: &'static str, voters: usize) -> Setup {
    Setup { is_cache: true, ..setup(processes, voters) }
}

#[test]
fn the_life_cycle_keeps_its_invariants() {
    let preset = |setup| Setup { autopilot: true, ..setup };
    let one_crash = Budget { crashes: 1, ..SMALL };
    let small = vec![
        (setup("mmm", 3), SMALL),
        (cache("mmm", 3), Budget { writes: 0, ..SMALL }),
        (setup("mmm", 0), TWO_CLUSTERS),
        (cache("ddd", 0), TWO_CLUSTERS),
        (setup("mmr", 2), one_crash),
        (setup("ddd", 3), Budget { delays: 0, ..MISTAKE }),
        (preset(setup("dmm", 1)), one_crash),
    ];
    let full = vec![
        (setup("mmm", 3), FULL),
        (setup("mmm", 3), Budget { delays: 1, elections: 1, ..SMALL }),
        (setup("ddd", 3), Budget { crashes: 1, ..MISTAKE }),
        (setup("dmm", 3), Budget { writes: 1, ..FULL }),
        (setup("mmo", 3), Budget { crashes: 1, ..MISTAKE }),
        (setup("mmr", 2), Budget { delays: 1, ..SMALL }),
        (setup("mmm", 0), Budget { writes: 2, ..SMALL }),
        (preset(setup("ddm", 0)), Budget { writes: 2, ..SMALL }),
        (cache("mmm", 3), FULL),
        (cache("mmm", 0), Budget { writes: 2, ..SMALL }),
        (cache("dmm", 3), Budget { writes: 1, ..FULL }),
        (cache("mmmmm", 3), SMALL),
        (setup("mmmm", 4), SMALL),
        (setup("mmmmm", 3), SMALL),
        (setup("ddddd", 3), Budget { delays: 0, ..MISTAKE }),
        (preset(setup("dddmm", 3)), SMALL),
    ];
    for (setup, budget) in size::pick(small, full) {
        let states = explore(&setup, budget, &mut Probe::default())
            .unwrap_or_else(|violation| panic!("{violation}"));
        assert!(states > size::pick(100, 10_000), "only {states} states: {setup:?}");
    }
}

#[test]
fn each_known_fault_fails_the_model() {
    let crashes = Budget { writes: 0, partitions: 0, ..SMALL };
    let partition = Budget { crashes: 0, ..SMALL };
    for (bug, setup, budget, expected) in [
        (Bug::LearnerBootstraps, setup("mmmm", 3), partition, "invariant 2"),
        (Bug::FollowsAnyFork, setup("ddd", 3), MISTAKE, "invariant 1"),
        (Bug::FollowsStrangers, setup("mm", 1), Budget { crashes: 1, ..SMALL }, "invariant 1"),
        (Bug::IgnoresProofs, setup("mm", 2), crashes, "invariant 5"),
        (Bug::NeedsAllVotersDead, cache("mmm", 3), crashes, "invariant 5"),
        (Bug::ForgetsSilentMembers, cache("mmmm", 3), Budget { writes: 0, ..SMALL }, "a recovery"),
        (Bug::RecoversWithLoss, setup("mmm", 3), SMALL, "invariant 5: a recovery loses"),
        (Bug::LoserDiscards, setup("mm", 0), TWO_CLUSTERS, "invariant 1"),
        (Bug::LoserStaysApart, cache("dd", 0), TWO_CLUSTERS, "a cache that has lost"),
    ] {
        let violation =
            explore(&Setup { bug: Some(bug), ..setup }, budget, &mut Probe::default()).unwrap_err();
        assert!(violation.starts_with(expected), "{violation}");
    }
}

#[test]
fn every_input_varies_in_some_model() {
    let mut probe = Probe::recording();
    small::explore_all(&mut probe).unwrap_or_else(|violation| panic!("{violation}"));
    let mistake = Budget { delays: 0, elections: 0, ..MISTAKE };
    let crash = Budget { crashes: 1, partitions: 0, ..SMALL };
    for (setup, budget) in [(setup("ddd", 3), mistake), (setup("mmr", 2), crash)] {
        explore(&setup, budget, &mut probe).unwrap_or_else(|violation| panic!("{violation}"));
    }
    assert_eq!(probe.constant_inputs(), [""; 0]);
}
