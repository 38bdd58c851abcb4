//! The command `lifecycle`.

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use mosaik_sim::{
    catch,
    level2::{Lifecycle, Step},
};

use crate::each;

/// Starts, changes, restores and recovers a cluster with default settings while clients write.
#[derive(Args, Debug)]
pub(crate) struct Sweep {
    /// How many seeds.
    #[arg(long, default_value_t = 60)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// The round-trip time in milliseconds. By default the seed draws it.
    #[arg(long, value_name = "MS")]
    round_trip: Option<u16>,
    /// Run only this many minutes of 5 % packet loss, which must cause no election.
    #[arg(long, value_name = "MINUTES")]
    loss_for: Option<u16>,
    /// Also print a line for every seed that passed.
    #[arg(long)]
    verbose: bool,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let results = each(self.first, self.seeds, |seed| {
            let run = self.scenario(seed, trace);
            (catch(|| run.run()), run)
        });
        let (mut worst, mut passed, mut writes) = (0, 0, 0);
        let mut outages = BTreeMap::<Step, Vec<Duration>>::new();
        for (seed, (result, Lifecycle { steps, round_trip, .. })) in results {
            match result {
                Ok(report) => {
                    (passed, writes) = (passed + 1, writes + report.acknowledged);
                    if self.verbose {
                        println!("seed {seed} {steps:?}: outages {:.2?}", report.outages);
                    }
                    for (step, time) in report.outages {
                        outages.entry(step).or_default().push(time);
                    }
                }
                Err(failure) => {
                    worst = worst.max(failure.exit_code());
                    println!("seed {seed} {steps:?}: {failure}");
                    println!(
                        "    replay: cargo run --release -p mosaik-sim -- --trace lifecycle --seeds 1 --first {seed} --round-trip {}{}",
                        round_trip.as_millis(),
                        self.loss_for.map(|time| format!(" --loss-for {time}")).unwrap_or_default()
                    );
                }
            }
        }
        println!("{passed} of {} seeds passed, with {writes} acknowledged writes", self.seeds);
        for (step, mut times) in outages {
            times.sort_unstable();
            let (count, median, max) =
                (times.len(), times[times.len() / 2], times[times.len() - 1]);
            println!(
                "{step:?}: first write after {median:.2?} (median of {count}), at most {max:.2?}"
            );
        }
        worst
    }

    fn scenario(&self, seed: u64, trace: bool) -> Lifecycle {
        let mut run = Lifecycle::new(seed);
        run.trace = trace;
        if let Some(millis) = self.round_trip {
            run.round_trip = Duration::from_millis(millis.into());
        }
        if let Some(minutes) = self.loss_for {
            run.steps = vec![Step::PacketLoss(Duration::from_mins(minutes.into()))];
        }
        run
    }
}
