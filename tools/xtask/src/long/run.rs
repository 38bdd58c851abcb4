//! Runs one part, and records what has passed.

use std::{path::Path, sync::Mutex, thread};

use super::{
    Check, MAY_SKIP_TESTS, Part,
    budget::Budget,
    options::Options,
    record::{Record, WHOLE},
};
use crate::{finding::Finding, optimized::Build, sim, skip};

/// One run of a part.
#[derive(Debug)]
pub(super) struct Run<'a> {
    pub(super) root: &'a Path,
    pub(super) first_seed: u32,
    pub(super) budget: Budget,
    part: &'a Part,
    options: &'a Options,
    /// `None` if this run neither continues an earlier one nor can be continued.
    record: Option<Record>,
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
            part,
            options,
            // A search is never complete: each run has other seeds.
            record: Record::of(root).filter(|_| options.resumes && !part.is_search()),
        }
    }

    /// Returns true if an earlier run has passed this step, or the [`WHOLE`] part.
    pub(super) fn has_passed(&self, step: &str) -> bool {
        self.record.as_ref().is_some_and(|record| record.has_passed(self.part.name, step))
    }

    pub(super) fn check(&self) -> Vec<Finding> {
        self.recorded(WHOLE, || match self.part.check {
            Check::Whole(check) => check(self.root),
            Check::Steps(check) | Check::Search(check) => check(self),
        })
    }

    /// True if the run has a time budget. A search then fills it, instead of ending at its default size.
    pub(super) fn is_short(&self) -> bool {
        self.options.time.is_some()
    }

    /// Builds the simulator and its tests. A short run has no time for that, and shares CI's slower build.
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
        let names = Vec::from_iter(names.iter().map(AsRef::as_ref));
        let mut due = Vec::from_iter((0..names.len()).filter(|&it| !self.has_passed(names[it])));
        // Otherwise short searches would never reach the last steps.
        if self.options.resumes && self.part.is_search() {
            due.rotate_left(self.first_seed as usize % names.len().max(1));
        }
        let queue = Mutex::new(due.iter().enumerate());
        let work = || {
            let steps = std::iter::from_fn(|| queue.lock().expect("no thread panics").next());
            // The first step belongs to the build. Otherwise a part whose build outlasts the budget
            // would never advance.
            let admitted = steps.filter(|(position, _)| *position == 0 || self.budget.admit());
            Vec::from_iter(admitted.flat_map(|(position, &index)| {
                self.recorded(names[index], || check(index, due.len() - position))
            }))
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            threads.into_iter().flat_map(|it| it.join().expect("no thread panics")).collect()
        })
    }

    /// Runs a check, and records it if all of it has run and passed on the same sources.
    fn recorded(&self, step: &str, check: impl FnOnce() -> Vec<Finding>) -> Vec<Finding> {
        let skips = skip::count();
        let mut found = check();
        let may_have_skipped = skip::count() > skips
            || MAY_SKIP_TESTS.contains(&self.part.name) && !self.options.forbids_skips
            || step == WHOLE && self.budget.skipped() > 0;
        if let Some(record) = &self.record
            && found.is_empty()
            && !may_have_skipped
            && Record::of(self.root) == self.record
        {
            found.extend(record.add(self.part.name, step).err());
        }
        found
    }
}
