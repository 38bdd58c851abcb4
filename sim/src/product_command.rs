//! The command `product`.

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use mosaik_proto::internal::sorted::SortedMap;
use mosaik_sim::{ClusterReport, Failure, Plan, Product};

use crate::seeds::{Results, Seeds, each};

/// About one seed in six has a map in a store, so this many must complete a race with its deletion.
const SEEDS_WITH_RACE: usize = 100;

/// Simulate the whole product: workloads, operator actions and environments, against one ledger.
#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent flags")]
pub(crate) struct Sweep {
    #[command(flatten)]
    seeds: Seeds,
    /// The time for actions and incidents, in seconds.
    #[arg(long = "for", default_value_t = 60)]
    seconds: u64,
    /// Use only these entries of the seed's plan, such as 2,5.
    #[arg(long, value_parser = Plan::parse_kept, value_name = "LIST")]
    keep: Option<BTreeSet<usize>>,
    /// Shrink the plan of each seed that fails. This takes up to 200 runs.
    #[arg(long)]
    shrink: bool,
    /// Accepted as in the other scenarios. Every violation fails a seed.
    #[arg(long = "strict", hide = true)]
    _strict: bool,
    /// Run each seed twice, and fail if the traces differ.
    #[arg(long)]
    twice: bool,
    /// List each action with the workloads and factors that it never met.
    #[arg(long)]
    pairs: bool,
}

impl Sweep {
    /// Runs the seeds on all processors, and returns the exit code.
    pub(crate) fn run(&self, trace: bool) -> u8 {
        let mut results = Results { passed: Vec::new(), failed: Vec::new() };
        let run = |seed| self.run_seed(seed, trace);
        for (seed, (result, plan)) in each(self.seeds.first, self.seeds.seeds, run) {
            match result {
                Ok(report) => {
                    if self.seeds.verbose {
                        println!("seed {seed}: {report}");
                    }
                    results.passed.push(report);
                }
                Err(failure) => {
                    self.print_failure(seed, &failure, &plan);
                    results.failed.push(failure);
                }
            }
        }
        println!("{results}");
        print_totals(&results);
        let missing = Product::missing_pairs(&results.passed);
        println!("{} pairs of an action and a workload or factor never occurred", missing.len());
        if self.pairs {
            for pairs in missing.chunk_by(|a, b| a.0 == b.0) {
                let names: Vec<_> = pairs.iter().map(|(_, name)| name.as_str()).collect();
                println!("    {:?} with {}", pairs[0].0, names.join(", "));
            }
        }
        let races = results.sum(|report| report.deletion_races);
        println!("{races} races of writes with a deletion were checked");
        if races == 0 && self.keep.is_none() && results.passed.len() >= SEEDS_WITH_RACE {
            let failure = Failure::Liveness("every race with a deletion ended in an error".into());
            println!("{failure}");
            results.failed.push(failure);
        }
        results.exit_code()
    }

    fn run_seed(&self, seed: u64, trace: bool) -> (Result<ClusterReport, Failure>, Plan) {
        let mut product = Product::new(seed);
        product.time = Duration::from_secs(self.seconds);
        product.trace = trace;
        let run = || Plan::record(self.keep.clone(), || product.run());
        match run() {
            (Err(failure), plan) if self.shrink => {
                let (failure, plan) = plan.shrink(failure, || product.run());
                (Err(failure), plan)
            }
            (Ok(report), plan) if self.twice && run().0.as_ref() != Ok(&report) => {
                (Err(Failure::Safety("a second run has another trace".into())), plan)
            }
            other => other,
        }
    }

    fn print_failure(&self, seed: u64, failure: &Failure, plan: &Plan) {
        println!("seed {seed}: {failure}\nplan:\n{plan}");
        println!(
            "    replay: cargo sim product --for {} --seeds 1 --first {seed} --keep={}",
            self.seconds,
            plan.kept_list()
        );
    }
}

fn print_totals(results: &Results<ClusterReport>) {
    println!(
        "{} virtual seconds, {} writes acknowledged",
        results.sum(|report| report.time.as_secs()),
        results.sum(|report| report.acknowledged)
    );
    let mut excused = SortedMap::<_, u64>::new();
    for (excuse, count) in results.passed.iter().flat_map(|report| &report.excused) {
        *excused.entry(excuse).or_default() += count;
    }
    for (excuse, count) in excused {
        println!("excused {count} times: {excuse}");
    }
}
