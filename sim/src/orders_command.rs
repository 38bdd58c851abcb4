//! The command `orders`.

use std::time::Duration;

use clap::Args;
use mosaik_sim::{catch, level2::Orders};

use crate::seeds::Seeds;

/// Run an order pipeline on queues, logs and a lock under faults, and check their guarantees.
#[derive(Args, Debug)]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// The duration of the fault phase, in seconds.
    #[arg(long = "for", default_value_t = 12)]
    seconds: u64,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let results = self.seeds.run(|seed| {
            let mut run = Orders::new(seed);
            run.faults = Duration::from_secs(self.seconds);
            run.trace = trace;
            (catch(|| run.run()), run.swarm(), format!("orders --for {}", self.seconds))
        });
        println!("{results}");
        println!(
            "{} jobs acknowledged, {} redeliveries, {} late confirmations, {} dead letters, {} gaps, \
             {} locks",
            results.sum(|it| it.acknowledged),
            results.sum(|it| it.redeliveries),
            results.sum(|it| it.late_confirmations),
            results.sum(|it| it.dead_letters),
            results.sum(|it| it.gaps),
            results.sum(|it| it.locks)
        );
        results.exit_code()
    }
}
