//! The plan of a run: a numbered list of everything that its seed drew.
//!
//! A run asks [`includes`] before it uses something that it drew. Leaving an entry out changes no
//! other draw, so the seed and the numbers of the remaining entries identify a smaller run.

use std::{cell::RefCell, collections::BTreeSet, fmt};

use crate::failure::{Failure, catch};

/// The number of runs after which shrinking stops.
const SHRINK_RUNS: usize = 200;

thread_local! {
    /// The plan of the run on this thread. Passing it would change the signature of every test.
    static CURRENT: RefCell<Option<Plan>> = const { RefCell::new(None) };
}

/// The workloads, factors, incidents and actions that a seed drew. `Display` lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    entries: Vec<String>,
    /// The numbers of the entries that take effect, or `None` for all.
    kept: Option<BTreeSet<usize>>,
}

impl Plan {
    /// Runs a simulation with only the `kept` entries, or with all, and returns its result and plan.
    /// A panic becomes [`Failure::Crash`].
    pub fn record<T>(
        kept: Option<BTreeSet<usize>>,
        run: impl FnOnce() -> Result<T, Failure>,
    ) -> (Result<T, Failure>, Self) {
        let outer = CURRENT.replace(Some(Self { entries: Vec::new(), kept }));
        let result = catch(run);
        let plan = CURRENT.replace(outer).expect("the plan was installed above");
        (result, plan)
    }

    /// Leaves out entries for as long as the run fails in the same way, and returns the smallest plan
    /// found, with its failure.
    #[must_use]
    pub fn shrink<T>(
        mut self,
        mut failure: Failure,
        run: impl Fn() -> Result<T, Failure>,
    ) -> (Failure, Self) {
        let mut runs = 0;
        let mut chunk = self.kept().len().div_ceil(2);
        while chunk > 0 {
            let mut end = self.kept().len();
            while end > 0 && runs < SHRINK_RUNS {
                let start = end.saturating_sub(chunk);
                let mut kept = self.kept();
                kept.drain(start..end.min(kept.len()));
                runs += 1;
                let (result, plan) = Self::record(Some(kept.into_iter().collect()), &run);
                if let Some(other) = result.err().filter(|other| is_alike(other, &failure)) {
                    failure = other;
                    self = plan;
                }
                end = start.min(self.kept().len());
            }
            chunk /= 2;
        }
        (failure, self)
    }

    /// Returns the numbers of the entries that took effect.
    #[must_use]
    pub fn kept(&self) -> Vec<usize> {
        (0..self.entries.len()).filter(|number| self.keeps(*number)).collect()
    }

    /// Formats [`kept`](Self::kept) as the replay commands take it.
    #[must_use]
    pub fn kept_list(&self) -> String {
        let numbers: Vec<_> = self.kept().iter().map(ToString::to_string).collect();
        numbers.join(",")
    }

    /// Parses the output of [`kept_list`](Self::kept_list).
    ///
    /// # Errors
    /// Fails if an element is not a number.
    pub fn parse_kept(list: &str) -> Result<BTreeSet<usize>, String> {
        let numbers = list.split(',').map(str::trim).filter(|number| !number.is_empty());
        let invalid = |number| format!("{number:?} is not the number of a plan's entry");
        numbers.map(|number| number.parse().map_err(|_| invalid(number))).collect()
    }

    fn keeps(&self, number: usize) -> bool {
        self.kept.as_ref().is_none_or(|kept| kept.contains(&number))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for number in self.kept() {
            writeln!(f, "{number:>6}  {}", self.entries[number])?;
        }
        Ok(())
    }
}

/// Adds an entry to the current plan, and returns true if it takes effect.
pub(crate) fn includes(entry: impl fmt::Display) -> bool {
    CURRENT.with_borrow_mut(|plan| {
        let Some(plan) = plan else { return true };
        plan.entries.push(entry.to_string());
        plan.keeps(plan.entries.len() - 1)
    })
}

/// Compares the first lines of two failures without their times, ids and counts.
fn is_alike(a: &Failure, b: &Failure) -> bool {
    let words = |failure: &Failure| -> Vec<String> {
        let text = failure.to_string();
        let words = text.lines().next().unwrap_or_default().split(' ');
        let fixed = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        fixed.take(8).map(str::to_owned).collect()
    };
    words(a) == words(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails in one way with the entries 3 and 11, and in another way without entry 5.
    fn run() -> Result<(), Failure> {
        let kept: Vec<_> = (0..20).filter(|step| includes(format_args!("step {step}"))).collect();
        if !kept.contains(&5) {
            return Err(Failure::Liveness("another failure".into()));
        }
        if kept.contains(&3) && kept.contains(&11) {
            return Err(Failure::Safety(format!("a write is lost after {} steps", kept.len())));
        }
        Ok(())
    }

    #[test]
    fn a_plan_shrinks_to_the_entries_that_its_failure_needs_and_replays() {
        let (result, plan) = Plan::record(None, run);
        assert_eq!(plan.kept().len(), 20);
        let (failure, plan) = plan.shrink(result.unwrap_err(), run);
        assert_eq!(plan.kept_list(), "3,5,11");
        assert_eq!(plan.to_string(), "     3  step 3\n     5  step 5\n    11  step 11\n");
        let kept = Plan::parse_kept(&plan.kept_list()).unwrap();
        assert_eq!(Plan::record(Some(kept), run).0, Err(failure));
    }

    #[test]
    fn a_list_of_entries_may_be_empty_but_not_malformed() {
        assert_eq!(Plan::parse_kept(""), Ok(BTreeSet::new()));
        assert_eq!(Plan::parse_kept("1, 2"), Ok(BTreeSet::from([1, 2])));
        assert!(Plan::parse_kept("1;2").is_err());
    }
}
