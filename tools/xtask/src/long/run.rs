//! Runs one part, and records its result and those of its steps.

use std::{path::Path, sync::Mutex, thread};

use super::{
    Check, MAY_SKIP_TESTS, Part,
    budget::Budget,
    checkout::Checkout,
    options::Options,
    record::{self, Entry, Outcome, Record, WHOLE},
};
use crate::{finding::Finding, optimized::Build, sim, skip};

/// One run of a part.
#[derive(Debug)]
pub(super) struct Run<'a> {
    pub(super) root: &'a Path,
    pub(super) first_seed: u32,
    pub(super) budget: Budget,
    /// True if a search uses all of its budget, instead of ending at its default size.
    pub(super) fills_budget: bool,
    part: &'a Part,
    options: &'a Options,
    checkout: Checkout,
    /// The names of all steps, including those that this run omits.
    step_names: Mutex<Vec<String>>,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        root: &'a Path,
        part: &'a Part,
        options: &'a Options,
        budget: Budget,
    ) -> Self {
        Self {
            root,
            first_seed: options.first_seed,
            budget,
            fills_budget: false,
            part,
            options,
            checkout: Checkout::read(root),
            step_names: Mutex::default(),
        }
    }

    pub(super) fn check(&self) -> Vec<Finding> {
        self.recorded(WHOLE, || match self.part.check {
            Check::Whole(check) => check(self.root),
            Check::Steps(check) | Check::Search(check) => check(self),
        })
    }

    /// True if the run has a time budget, which a build of its own would use up.
    pub(super) fn is_short(&self) -> bool {
        self.options.time.is_some()
    }

    /// Builds the simulator and its tests. A short run shares CI's build, which runs more slowly.
    pub(super) fn simulator(&self) -> Result<Build, Vec<Finding>> {
        if self.is_short() {
            let shared = Build::with_test_profile(self.root, sim::TARGETS);
            shared.map(Build::with_double_limit).map_err(|finding| vec![finding])
        } else {
            Build::new(self.root, sim::TARGETS)
        }
    }

    /// Runs the steps that are due, while the budget admits them. `check` gets an index into
    /// `names`, and the number of steps that are left, including this one.
    pub(super) fn steps(
        &self,
        names: &[impl AsRef<str>],
        threads: usize,
        check: impl Fn(usize, usize) -> Vec<Finding> + Sync,
    ) -> Vec<Finding> {
        let names = Vec::from_iter(names.iter().map(|name| name.as_ref().to_owned()));
        self.step_names.lock().expect("no thread panics").clone_from(&names);
        let due = match self.due(&names) {
            Ok(due) => due,
            Err(finding) => return vec![finding],
        };
        let queue = Mutex::new(due.iter().enumerate());
        let work = || {
            let steps = std::iter::from_fn(|| queue.lock().expect("no thread panics").next());
            // The first step belongs to the build. Otherwise a part whose build outlasts the budget
            // would never advance.
            let admitted = steps.filter(|(position, _)| *position == 0 || self.budget.admit());
            Vec::from_iter(admitted.flat_map(|(position, &index)| {
                self.recorded(&names[index], || check(index, due.len() - position))
            }))
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            threads.into_iter().flat_map(|it| it.join().expect("no thread panics")).collect()
        })
    }

    fn due(&self, names: &[String]) -> Result<Vec<usize>, Finding> {
        let mut due = Vec::from_iter(0..names.len());
        if self.options.resumes {
            let record = Record::load(self.root)?;
            // A search with time to fill spreads it over all steps.
            if !self.fills_budget {
                due.retain(|&it| !record.has_passed(self.part.name, &names[it], &self.checkout));
            }
            due.sort_by_key(|&it| record.recency(self.part.name, &names[it]));
        }
        Ok(due)
    }

    fn recorded(&self, step: &str, check: impl FnOnce() -> Vec<Finding>) -> Vec<Finding> {
        // A check that is killed has had its turn too.
        if let Err(finding) = self.record(step, Outcome::Started) {
            return vec![finding];
        }
        let skips = skip::count();
        let mut found = check();
        let outcome = if !found.is_empty() {
            Ok(Outcome::Failed)
        } else if skip::count() > skips {
            Ok(Outcome::Skipped)
        } else if MAY_SKIP_TESTS.contains(&self.part.name) && !self.options.forbids_skips {
            Ok(Outcome::Unconfirmed)
        } else if step == WHOLE {
            self.outcome_of_steps()
        } else {
            Ok(Outcome::Passed)
        };
        found.extend(outcome.and_then(|outcome| self.record(step, outcome)).err());
        found
    }

    /// Combines the steps of this run, none of which failed, with those of earlier runs.
    fn outcome_of_steps(&self) -> Result<Outcome, Finding> {
        if self.budget.skipped() == 0 {
            return Ok(Outcome::Passed);
        }
        let record = Record::load(self.root)?;
        let names = self.step_names.lock().expect("no thread panics");
        let verdict = |step| record.last(self.part.name, step).and_then(Entry::verdict);
        Ok(if names.iter().all(|step| record.has_passed(self.part.name, step, &self.checkout)) {
            Outcome::Passed
        } else if names.iter().all(|step| verdict(step) == Some(Outcome::Passed)) {
            Outcome::Mixed
        } else {
            Outcome::Unfinished
        })
    }

    pub(super) fn record(&self, step: &str, outcome: Outcome) -> Result<(), Finding> {
        let entry = Entry {
            time: record::now(),
            part: self.part.name.to_owned(),
            outcome,
            commit: self.checkout.commit.clone(),
            sources: self.checkout.unchanged_sources(self.root),
            first_seed: self.first_seed,
            step: step.to_owned(),
        };
        Record::add(self.root, entry)
    }
}
