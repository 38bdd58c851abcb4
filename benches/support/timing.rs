//! Timing with criterion, with access to the samples for `RESULT` lines.

use std::{env, fs, path::PathBuf, time::Duration};

use criterion::{Bencher, Criterion, SamplingMode, Throughput};
use serde_json::Value;

/// The time of one operation, in nanoseconds.
#[derive(Clone, Copy)]
pub struct Timing {
    /// The time in the median sample.
    pub median: f64,
    /// The time in the fastest sample, which other load on the machine affects least.
    pub fastest: f64,
}

/// A criterion instance that takes about `time` per benchmark.
pub struct Timer(Criterion);

impl Timer {
    /// Creates a timer that ignores the command line.
    pub fn new(samples: usize, time: Duration) -> Self {
        let criterion = Criterion::default().output_directory(&directory()).nresamples(10_000);
        Self(criterion.sample_size(samples).measurement_time(time).warm_up_time(time / 4))
    }

    /// Creates a timer that takes criterion's options, such as a filter or `--save-baseline`.
    pub fn from_args(samples: usize, time: Duration) -> Self {
        Self(Self::new(samples, time).0.configure_from_args())
    }

    /// Times `routine`, one iteration of which performs `operations` operations. `name` has the
    /// form `group/benchmark`.
    ///
    /// Returns `None` if criterion took no samples: the name does not match the filter, or this is
    /// `cargo test`.
    pub fn time(
        &mut self,
        name: &str,
        operations: usize,
        routine: impl FnMut(&mut Bencher<'_>),
    ) -> Option<Timing> {
        let (group, benchmark) = name.split_once('/').expect("the name starts with a group");
        let samples = directory().join(group).join(benchmark.replace('/', "_"));
        let samples = samples.join("new/sample.json");
        // Samples of an earlier run must not pass for new ones. Baselines are separate copies.
        let _ = fs::remove_file(&samples);
        let mut group = self.0.benchmark_group(group);
        group.sampling_mode(SamplingMode::Flat).throughput(Throughput::Elements(operations as u64));
        group.bench_function(benchmark, routine);
        group.finish();

        let samples: Value = serde_json::from_slice(&fs::read(samples).ok()?).expect("valid JSON");
        let column = |key: &str| {
            samples[key].as_array().expect("an array of samples").iter().filter_map(Value::as_f64)
        };
        let per_operation = |(time, iterations): (f64, f64)| time / iterations / operations as f64;
        let mut times = Vec::from_iter(column("times").zip(column("iters")).map(per_operation));
        times.sort_by(f64::total_cmp);
        Some(Timing { median: times[times.len() / 2], fastest: times[0] })
    }
}

/// Returns `target/criterion`.
fn directory() -> PathBuf {
    let program = env::current_exe().expect("the benchmark has a path");
    let target = program.ancestors().nth(6).expect("the benchmark is in cargo's build directory");
    target.join("criterion")
}
