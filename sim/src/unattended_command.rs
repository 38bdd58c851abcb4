//! The command `unattended`.

use std::collections::BTreeSet;

use clap::Args;
use mosaik_proto::internal::sorted::SortedMap;
use mosaik_sim::{Plan, Unattended, UnattendedReport};

use crate::seeds::{Results, Seeds, each};

/// Simulate groups with default settings and a careless operator.
#[derive(Args, Debug)]
#[command(mut_arg("verbose", |verbose| verbose.help("Also print the timeline of every seed")))]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// Run only these episodes of the seed, such as 0,2.
    #[arg(long, value_parser = Plan::parse_kept, value_name = "LIST")]
    keep: Option<BTreeSet<usize>>,
}

impl Sweep {
    /// Runs the seeds on all processors, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let mut results = Results { passed: Vec::new(), failed: Vec::new() };
        let mut broken = SortedMap::<String, Vec<u64>>::new();
        let run = |seed| {
            let mut scenario = Unattended::new(seed);
            scenario.trace = trace;
            Plan::record(self.keep.clone(), || Ok(scenario.run()))
        };
        for (seed, (result, plan)) in each(self.seeds.first, self.seeds.seeds, run) {
            if let Ok(report) = &result
                && self.seeds.verbose
            {
                println!("seed {seed}: {report}{}", report.timeline);
            }
            let rule = result.as_ref().ok().and_then(|report| report.broken_rule);
            match result.and_then(UnattendedReport::into_result) {
                Ok(report) => results.passed.push(report),
                Err(failure) => {
                    print!("seed {seed}: {failure}\n{plan}");
                    self.print_replay(seed, &plan);
                    let name = rule.map_or_else(|| "other".into(), |rule| format!("{rule:?}"));
                    broken.entry(name).or_default().push(seed);
                    results.failed.push(failure);
                }
            }
        }
        print_totals(&results);
        for (rule, seeds) in broken {
            println!("{rule}: {} failed, seeds {seeds:?}", seeds.len());
        }
        results.exit_code()
    }

    fn print_replay(&self, seed: u64, plan: &Plan) {
        let keep = self.keep.as_ref().map(|_| format!(" --keep={}", plan.kept_list()));
        println!(
            "    replay: cargo run --profile stress -p mosaik-sim -- unattended --verbose \
             --seeds 1 --first {seed}{}",
            keep.unwrap_or_default()
        );
    }
}

fn print_totals(results: &Results<UnattendedReport>) {
    println!("{results}");
    println!(
        "in those that passed: {} virtual seconds, {} writes acknowledged, {} lost within the \
         documented limits, {} interventions in {} seeds",
        results.sum(|report| report.time.as_secs()),
        results.sum(|report| report.acknowledged),
        results.sum(|report| report.excused),
        results.sum(|report| report.interventions),
        results.sum(|report| usize::from(report.interventions > 0)),
    );
}
