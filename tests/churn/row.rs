//! One kind of churn, and the check that its cost levels off.

use std::time::Duration;

use super::{
    site::Site,
    usage::{Series, Usage, Work},
};
use crate::common::simulated_nodes::Nodes as _;

/// The samples of each of the two periods that are compared.
const SAMPLES: u64 = 4;
/// The heap growth that is taken for noise, such as a few nodes of a B-tree.
const HEAP_SLACK: usize = 1_024;
/// The disk growth that is taken for noise: segments and reserves are allocated in large steps.
const DISK_SLACK: usize = 640 * 1_024;
/// The growth in files that is taken for noise: a segment and a snapshot on two members.
const FILES_SLACK: usize = 4;

/// Creates and discards one thing. The argument is different each time.
pub(super) type Operation = Box<dyn FnMut(&mut Site, u64)>;

#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) name: &'static str,
    /// Starts the nodes, and opens what outlives the operations.
    setup: fn(&mut Site) -> Operation,
    /// The operations before the first period.
    warm_up: u64,
    /// The operations in each period.
    operations: u64,
    /// The virtual time before each sample, in which what was discarded has to be freed.
    settle: Duration,
    /// The heap that each operation may add to a bounded history that is too long to fill here.
    history: usize,
}

impl Row {
    pub(super) const fn new(name: &'static str, setup: fn(&mut Site) -> Operation) -> Self {
        let settle = Duration::from_secs(3);
        Self { name, setup, warm_up: 24, operations: 48, settle, history: 0 }
    }

    pub(super) const fn warm_up(self, warm_up: u64) -> Self {
        Self { warm_up, ..self }
    }

    pub(super) const fn operations(self, operations: u64) -> Self {
        Self { operations, ..self }
    }

    pub(super) const fn settle(self, seconds: u64) -> Self {
        Self { settle: Duration::from_secs(seconds), ..self }
    }

    /// Allows each operation to add `bytes` to the heap. Name the limit that ends this growth.
    pub(super) const fn history(self, bytes: usize) -> Self {
        Self { history: bytes, ..self }
    }

    /// Runs two equal periods, and returns what grew from the first to the second.
    pub(super) fn run(&self) -> Vec<&'static str> {
        let series = Series::default();
        let [(before, first), (after, second)] =
            metrics::with_local_recorder(&series, || self.measure(&series));
        let history = self.history * self.operations as usize;
        let checks = [
            ("heap", before.heap, after.heap, HEAP_SLACK + history),
            ("disk", before.disk, after.disk, DISK_SLACK),
            ("files", before.files, after.files, FILES_SLACK),
            ("handles", before.handles, after.handles, FILES_SLACK),
            ("series", before.series, after.series, 0),
            ("allocations", first.allocations, second.allocations, first.allocations / 5),
            ("polls", first.polls, second.polls, first.polls / 5),
        ];
        let shown = checks.map(|(what, before, after, _)| {
            format!("{what} {before}{:+}", after as isize - before as isize)
        });
        println!("{} ({} times): {}", self.name, self.operations, shown.join(", "));
        let grown = checks.into_iter().filter(|(_, before, after, slack)| *after > before + slack);
        grown.map(|(what, ..)| what).collect()
    }

    fn measure(&self, series: &Series) -> [(Usage, Work); 2] {
        let mut site = Site::new();
        let mut operation = (self.setup)(&mut site);
        // The numbers have the same length in every encoding.
        let mut numbers = 3_000_000..;
        let mut run = |site: &mut Site, count: u64| {
            numbers.by_ref().take(count as usize).for_each(|number| operation(site, number));
            site.cluster.pass(self.settle);
            Usage::of(site, series)
        };
        run(&mut site, self.warm_up);
        [(); 2].map(|()| {
            let start = Work::of(&mut site);
            let samples = (0..SAMPLES).map(|_| run(&mut site, self.operations / SAMPLES));
            let floor = samples.reduce(Usage::min).expect("there are samples");
            (floor, Work::of(&mut site).since(start))
        })
    }
}
