//! The command `functions`.

use std::time::Duration;

use clap::Args;
use mosaik_sim::{
    Failure, catch,
    level2::{CallCounts, CallCut, Functions},
    scenario::cuts::Kind,
};

use crate::seeds::{Seeds, each};

/// Simulate RPC under faults, with handlers that are slow, unresponsive, overloaded, withdrawn or
/// killed. Checks that each call completes once, that keyed calls run at most once, and that calls
/// reported as not run did not run. Then interrupts a few calls after each of their messages.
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
        self.worlds(trace).max(self.cuts())
    }

    fn worlds(&self, trace: bool) -> u8 {
        let results = self.seeds.run(|seed| {
            let faults = Duration::from_secs(self.seconds);
            let run = Functions { faults, trace, ..Functions::new(seed) };
            (catch(|| run.run()), run.swarm(), format!("functions --for {}", self.seconds))
        });
        let (slowest, mut calls) = (results.slowest(|it| it.recovered), CallCounts::default());
        results.passed.iter().for_each(|report| calls += report.calls);
        println!("functions: {results}");
        println!("recovered at most {slowest:?} after faults ended; {calls}");
        results.exit_code()
    }

    /// Interrupts a set of calls after each message in turn, for every kind of interruption.
    fn cuts(&self) -> u8 {
        let ways = Kind::ALL.into_iter().flat_map(|kind| {
            [(true, true), (true, false), (false, true), (false, false)]
                .map(|(of_handler, keyed)| (kind, of_handler, keyed))
        });
        let ways: Vec<_> = ways.collect();
        let results = each(0, ways.len() as u64, |way| {
            let (kind, of_handler, keyed) = ways[way as usize];
            let cuts = (1..).map(|message| CallCut {
                seed: self.seeds.first,
                kind,
                message,
                of_handler,
                keyed,
            });
            let mut count = 0;
            for cut in cuts {
                match catch(|| cut.run()) {
                    Ok(true) => count += 1,
                    Ok(false) => break,
                    Err(failure) => return Err((cut, failure)),
                }
            }
            Ok(count)
        });
        let (mut worst, mut sum) = (0, 0u64);
        for (_, result) in results {
            match result {
                Ok(count) => sum += count,
                Err((cut, failure)) => {
                    worst = worst.max(Failure::exit_code(&failure));
                    println!("{cut:?}: {failure}");
                }
            }
        }
        println!("functions: interrupted after each of their messages, {sum} times in all");
        worst
    }
}
