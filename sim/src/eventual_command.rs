//! The command `eventual`.

use std::time::Duration;

use clap::Args;
use mosaik_sim::{catch, scenario::Eventual};

use crate::seeds::Seeds;

/// Simulate an eventual map under partitions, crashes, restored and cloned disks and wrong clocks.
/// Checks replicas against the history of all writes, and that they converge and fall silent.
#[derive(Args, Debug)]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// The number of replicas. By default each seed has 2 to 12.
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..))]
    replicas: Option<u16>,
    /// The duration of the fault phase, in seconds.
    #[arg(long = "for", default_value_t = 15)]
    seconds: u64,
}

impl Sweep {
    /// Runs the seeds on all processors, prints in their order, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let flag = self.replicas.map(|count| format!(" --replicas {count}")).unwrap_or_default();
        let results = self.seeds.run(|seed| {
            let (replicas, faults) =
                (self.replicas.map(usize::from), Duration::from_secs(self.seconds));
            let run = Eventual { seed, replicas, faults, trace };
            (catch(|| run.run()), run.swarm(), format!("eventual --for {}{flag}", self.seconds))
        });
        println!("eventual: {results}");
        println!(
            "equal at most {:?} after faults ended, then silent; {} writes, {} disks replaced",
            results.slowest(|it| it.converged),
            results.sum(|it| it.writes),
            results.sum(|it| it.restores)
        );
        results.exit_code()
    }
}
