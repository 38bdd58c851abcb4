//! Command-line options of the benchmarks that run nodes.

use std::time::Duration;

use clap::Parser;

use super::runtime::RuntimeKind;

/// Options that select rows and set the length of each measurement.
#[derive(Debug, Parser)]
pub struct Options {
    /// Run only the rows whose name contains one of these words
    filters: Vec<String>,
    /// Runtimes to measure, in benchmarks that support several
    #[arg(long = "runtime", value_delimiter = ',')]
    pub runtimes: Vec<RuntimeKind>,
    /// Measurements per row
    #[arg(long, default_value_t = 5, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub rounds: usize,
    /// Length of each measurement
    #[arg(long = "seconds", value_name = "SECONDS", default_value = "0.5", value_parser = seconds)]
    pub time: Duration,
}

impl Options {
    /// Returns true if the row `name` is selected.
    pub fn wants(&self, name: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| name.contains(filter))
    }

    /// Returns true if `runtime` is selected. All runtimes are selected by default.
    pub fn runs(&self, runtime: RuntimeKind) -> bool {
        self.runtimes.is_empty() || self.runtimes.contains(&runtime)
    }
}

/// Parses the command line. Returns `None` under `cargo test`, which does not pass `--bench`.
pub fn parse<T: Parser>() -> Option<T> {
    let (bench, args): (Vec<_>, Vec<_>) = std::env::args().partition(|arg| arg == "--bench");
    (!bench.is_empty()).then(|| T::parse_from(args))
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}
