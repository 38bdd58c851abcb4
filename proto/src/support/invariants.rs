//! Checks of the state that a core maintains, for simulators and tests. Not a stable API.
//!
//! An invariant holds between any two steps, whatever peers send. A check reads all of the state and
//! changes nothing, so a run is the same with and without it.

use core::cell::Cell;

/// State that can check its own consistency.
pub trait Invariants {
    /// Panics if an invariant is violated, in every build profile.
    fn check_invariants(&self, check: &Check);
}

/// One pass over some state. It counts the entries that it visits, as a measure of its cost.
#[derive(Debug, Default)]
pub struct Check {
    visited: Cell<usize>,
}

impl Check {
    /// Iterates over `entries`, and counts them.
    pub fn each<I: IntoIterator>(&self, entries: I) -> impl Iterator<Item = I::Item> {
        entries.into_iter().inspect(|_| self.charge(1))
    }

    /// Counts work that takes as long as visiting this many entries.
    pub(crate) fn charge(&self, entries: usize) {
        self.visited.set(self.visited.get() + entries);
    }

    /// Counts the hashing of `bytes`.
    pub(crate) fn charge_hash(&self, bytes: usize) {
        self.charge(1 + bytes / 128);
    }
}

/// Spaces checks so that they take a fixed share of the time, however large the state is.
///
/// Each step earns some visits, and a check runs once the previous ones are paid for. Corrupt state
/// usually stays corrupt, so a later check still finds it.
#[derive(Debug, Default)]
pub struct Pace {
    /// The visits that steps have not paid for yet.
    debt: usize,
}

impl Pace {
    /// The entries that checks visit per step, on average.
    const VISITS_PER_STEP: usize = 4;
    /// The debt below which every step is checked, so that short runs are checked closely.
    const CREDIT: usize = 1_000;
    /// The cost of a check of empty state, in visits.
    const OVERHEAD: usize = 8;

    /// Counts a step, and runs `check_invariants` if a check is due.
    pub fn after_step(&mut self, check_invariants: impl FnOnce(&Check)) {
        self.debt = self.debt.saturating_sub(Self::VISITS_PER_STEP);
        if self.debt < Self::CREDIT {
            let check = Check::default();
            check_invariants(&check);
            self.debt += Self::OVERHEAD + check.visited.get();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checks_in(steps: usize, entries: usize) -> usize {
        let mut pace = Pace::default();
        let mut checks = 0;
        for _ in 0..steps {
            pace.after_step(|check| {
                assert_eq!(check.each(0..entries).count(), entries);
                checks += 1;
            });
        }
        checks
    }

    #[test]
    fn a_short_run_is_checked_after_every_step() {
        assert_eq!(checks_in(50, 10), 50);
    }

    #[test]
    fn the_cost_per_step_does_not_grow_with_the_state() {
        let budget = 100_000 * Pace::VISITS_PER_STEP;
        for entries in [100, 10_000] {
            let visited = checks_in(100_000, entries) * entries;
            assert!(
                visited.abs_diff(budget) < budget / 10,
                "{visited} visits of {entries} entries"
            );
        }
    }
}
