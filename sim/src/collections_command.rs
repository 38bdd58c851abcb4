//! The command `collections`.

use std::time::Duration;

use clap::Args;
use mosaik_sim::{
    catch,
    collections::{Checked, Kind},
    level2::Collections,
};

use crate::each;

/// Shared collections against those of the standard library: three writers and three readers of one, the real handles,
/// under faults. The kind of collection changes with the seed.
#[derive(Args, Debug)]
pub(crate) struct Sweep {
    /// How many seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Use this kind of collection for all seeds, such as `leases` or `store`.
    #[arg(long, value_parser = kind)]
    kind: Option<Kind>,
    /// Seconds of faults.
    #[arg(long = "for", default_value_t = 12)]
    seconds: u64,
    /// Also print a line for every seed that went well.
    #[arg(long)]
    verbose: bool,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let results = each(self.first, self.seeds, |seed| {
            let faults = Duration::from_secs(self.seconds);
            let run = Collections::new(seed);
            let run = Collections { faults, trace, kind: self.kind.unwrap_or(run.kind), ..run };
            (run.kind, run.swarm(), catch(|| run.run()))
        });
        let (mut worst, mut well, mut slowest) = (0, 0, Duration::ZERO);
        let mut sum = Checked::default();
        for (seed, (kind, swarm, result)) in &results {
            match result {
                Ok(report) => {
                    well += 1;
                    slowest = slowest.max(report.online);
                    sum.versions += report.checked.versions;
                    sum.acknowledged += report.checked.acknowledged;
                    sum.unheard += report.checked.unheard;
                    sum.seen += report.checked.seen;
                    if self.verbose {
                        println!("seed {seed}: {report}");
                    }
                }
                Err(failure) => {
                    worst = worst.max(failure.exit_code());
                    println!("seed {seed}, {kind:?}: {failure} [{swarm}]");
                    println!(
                        "    replay: cargo run --release -p mosaik-sim -- --trace collections --seeds 1 --first {seed} --kind {kind:?} --for {}",
                        self.seconds
                    );
                }
            }
        }
        let Checked { versions, acknowledged, unheard, seen } = sum;
        println!(
            "{well} of {} seeds of {} kinds of collections well; online at most {slowest:?} after calm",
            self.seeds,
            Kind::ALL.len()
        );
        println!(
            "{versions} writes in force, {acknowledged} of them acknowledged; {unheard} writes unheard of; {seen} versions seen"
        );
        worst
    }
}

fn kind(name: &str) -> Result<Kind, String> {
    let named = |kind: &Kind| format!("{kind:?}").eq_ignore_ascii_case(name);
    Kind::ALL.into_iter().find(named).ok_or_else(|| format!("expected one of {:?}", Kind::ALL))
}
