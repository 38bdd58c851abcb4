//! Measures the resources that a cluster holds, and the work that it has done.

use std::{
    collections::BTreeMap,
    fs,
    sync::{Arc, Mutex, atomic::AtomicU64},
};

use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder, SharedString, Unit,
};
use mosaik_testkit::memory::{self, Memory};

use super::site::Site;
use crate::support::files_below;

/// The resources in use at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) heap: usize,
    pub(super) disk: usize,
    pub(super) files: usize,
    /// Open files, tasks, timers, links and channels.
    pub(super) handles: usize,
    pub(super) series: usize,
}

/// The work since the start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) allocations: usize,
    pub(super) polls: usize,
}

impl Usage {
    pub(super) fn of(site: &mut Site, series: &Series) -> Self {
        let series = series.sweep();
        let world = site.cluster.world();
        let heap = Memory::now().heap;
        let files = files_below(&site.dir);
        let disk = files.iter().map(|file| fs::metadata(file).expect("a file").len() as usize);
        let descriptors = fs::read_dir("/dev/fd").map_or(0, Iterator::count);
        let tasks: usize = world.hosts().map(|host| world.tasks(host)).sum();
        let handles = descriptors + tasks + world.handles();
        Self { heap, disk: disk.sum(), files: files.len(), handles, series }
    }

    /// Returns the lower value of each resource. Logs grow and shrink, but a leak raises the floor.
    pub(super) fn min(self, other: Self) -> Self {
        Self {
            heap: self.heap.min(other.heap),
            disk: self.disk.min(other.disk),
            files: self.files.min(other.files),
            handles: self.handles.min(other.handles),
            series: self.series.min(other.series),
        }
    }
}

impl Work {
    pub(super) fn of(site: &mut Site) -> Self {
        Self { allocations: memory::allocations(), polls: site.cluster.world().polls() as usize }
    }

    pub(super) const fn since(self, start: Self) -> Self {
        Self { allocations: self.allocations - start.allocations, polls: self.polls - start.polls }
    }
}

/// A recorder that, like the Prometheus exporter, drops the series of a stream, function, group,
/// collection or queue with their last handle, and keeps all others.
#[derive(Default)]
pub(super) struct Series(Mutex<BTreeMap<Key, Arc<AtomicU64>>>);

struct Samples {
    _series: Arc<AtomicU64>,
}

impl HistogramFn for Samples {
    fn record(&self, _: f64) {}
}

impl Series {
    fn sweep(&self) -> usize {
        let mut series = self.0.lock().expect("not poisoned");
        series.retain(|key, value| {
            let topics = ["stream", "group", "function", "collection", "queue"];
            let of_topic = key.labels().any(|it| topics.contains(&it.key()));
            !of_topic || Arc::strong_count(value) > 1
        });
        series.len()
    }

    fn register(&self, key: &Key) -> Arc<AtomicU64> {
        Arc::clone(self.0.lock().expect("not poisoned").entry(key.clone()).or_default())
    }
}

impl Recorder for Series {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.register(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.register(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::new(Samples { _series: self.register(key) }))
    }
}
