//! The command `unattended`.

use std::collections::BTreeSet;

use clap::Args;
use mosaik_proto::internal::sorted::SortedMap;
use mosaik_sim::{Failure, Plan, Unattended, UnattendedReport};

use crate::seeds::{Results, Seeds, each};

/// The number of lines before a failure that are all printed.
const TAIL_LINES: usize = 60;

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
            let (result, plan) = Plan::record(self.keep.clone(), || Ok(scenario.run()));
            // One call, so that the output of two threads does not mix.
            print!("{}", self.describe(seed, &result, &plan));
            result
        };
        for (seed, result) in each(self.seeds.first, self.seeds.seeds, run) {
            let rule = result.as_ref().ok().and_then(|report| report.broken_rule);
            match result.and_then(UnattendedReport::into_result) {
                Ok(report) => results.passed.push(report),
                Err(failure) => {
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

    /// Returns the output for a seed that has just ended.
    fn describe(
        &self,
        seed: u64,
        result: &Result<UnattendedReport, Failure>,
        plan: &Plan,
    ) -> String {
        let timeline = match result {
            Ok(report) if self.seeds.verbose => {
                format!("seed {seed}: {report}{}\n", report.timeline)
            }
            Ok(report) if report.failure.is_some() => excerpt(&report.timeline),
            _ => String::new(),
        };
        let Some(failure) = result.as_ref().map_or_else(Some, |it| it.failure.as_ref()) else {
            return timeline;
        };
        let keep = self.keep.as_ref().map(|_| format!(" --keep={}", plan.kept_list()));
        format!(
            "{timeline}seed {seed}: {failure}\n{plan}    replay: \
             cargo sim unattended --verbose --seeds 1 --first {seed}{}\n",
            keep.unwrap_or_default()
        )
    }
}

/// Returns a timeline without the statuses and notices that precede its last lines.
fn excerpt(timeline: &str) -> String {
    let tail = timeline.lines().count().saturating_sub(TAIL_LINES);
    // The lines of processes are indented after their time.
    let is_of_process = |line: &str| line.trim_start().contains("        ");
    let lines = timeline.lines().enumerate();
    let kept = lines.filter(|(number, line)| *number >= tail || !is_of_process(line));
    kept.flat_map(|(_, line)| [line, "\n"]).collect()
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
