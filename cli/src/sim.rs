//! `mosaik sim`: runs one simulation and writes its timeline as HTML.

use std::{fmt::Display, fs::File, io::Write, path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, ValueEnum};
use mosaik_sim::{Failure, Timeline, catch, level2, scenario};
use serde_json::json;

use crate::{input::DurationArg, process::Outcome};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The scenario to simulate
    #[arg(value_enum, ignore_case = true, default_value = "groups")]
    scenario: Scenario,
    /// The random seed; the same seed gives the same run as in `mosaik-sim`
    // The simulator's tests read the same variable.
    #[arg(long, env = "MOSAIK_SIM_SEED", default_value_t = 1)]
    seed: u64,
    /// How long faults are injected, from 5s to 1h [default: as in `mosaik-sim`]
    #[arg(long = "for", value_name = "DURATION")]
    faults: Option<DurationArg>,
    /// Number of nodes in the faults, streams and driver-streams scenarios
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(2..=100))]
    nodes: Option<u8>,
    /// In the groups and faults scenarios, also fail on losses that the guarantees permit
    #[arg(long)]
    strict: bool,
    /// In the groups scenario, roll storage back to older copies
    #[arg(long)]
    copies: bool,
    /// In the faults and streams scenarios, make some flow-control windows smaller than one item
    #[arg(long)]
    tight: bool,
    /// The file to write [default: mosaik-SCENARIO-SEED.html]
    #[arg(short, long, value_name = "FILE")]
    #[arg(value_parser = crate::input::path())]
    out: Option<PathBuf>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Scenario {
    Groups,
    Faults,
    Streams,
    Collections,
    Functions,
    Workers,
    DriverGroups,
    DriverStreams,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    if arguments.faults.is_some_and(|span| !(5..=3_600).contains(&span.0.as_secs())) {
        return Err("--for: expected a duration from 5s to 1h".into());
    }
    let scenario = arguments.scenario.to_possible_value().unwrap_or_default();
    let (scenario, seed) = (scenario.get_name(), arguments.seed);
    let path =
        arguments.out.clone().unwrap_or_else(|| format!("mosaik-{scenario}-{seed}.html").into());
    let named = |error| format!("{}: {error}", path.display());
    let mut file = File::create(&path).map_err(named)?;
    let (result, timeline) = Timeline::record(|| catch(|| simulate(arguments)));
    let page = timeline.to_html(&format!("{scenario}, seed {seed}"), &result);
    file.write_all(page.as_bytes()).map_err(named)?;
    let (well, text) = (result.is_ok(), result.unwrap_or_else(|failure| failure.to_string()));
    let file = path.display().to_string();
    if arguments.json {
        outln!("{}", json!({ "well": well, "text": text, "file": file }));
    } else {
        let went = if well { "passed" } else { "failed" };
        outln!("Seed {seed} of {scenario} {went}: {text}\nTimeline written to {file}");
    }
    Ok(if well { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn simulate(arguments: &Arguments) -> Result<String, Failure> {
    let Arguments { seed, strict, copies, tight, .. } = *arguments;
    let faults = |default| arguments.faults.map_or(default, |span| span.0);
    let nodes = |default| arguments.nodes.map_or(default, usize::from);
    match arguments.scenario {
        Scenario::Groups => {
            let scenario = scenario::groups::Groups::new(seed);
            to_text(
                scenario::groups::Groups {
                    faults: faults(scenario.faults),
                    strict,
                    copies,
                    ..scenario
                }
                .run(),
            )
        }
        Scenario::Faults => {
            let scenario = scenario::Faults::new(seed);
            let (faults, nodes) = (faults(scenario.faults), nodes(scenario.nodes));
            to_text(
                scenario::Faults { faults, nodes, until: 5 * faults, strict, tight, ..scenario }
                    .run(),
            )
        }
        Scenario::Streams => {
            let scenario = scenario::Streams::new(seed);
            let (faults, nodes) = (faults(scenario.faults), nodes(scenario.nodes));
            let until = faults + Duration::from_secs(100);
            to_text(scenario::Streams { faults, nodes, until, tight, ..scenario }.run())
        }
        Scenario::Collections => {
            let scenario = level2::Collections::new(seed);
            to_text(level2::Collections { faults: faults(scenario.faults), ..scenario }.run())
        }
        Scenario::Functions => {
            let scenario = level2::Functions::new(seed);
            to_text(level2::Functions { faults: faults(scenario.faults), ..scenario }.run())
        }
        Scenario::Workers => {
            let scenario = level2::Workers::new(seed);
            to_text(level2::Workers { faults: faults(scenario.faults), ..scenario }.run())
        }
        Scenario::DriverGroups => {
            let scenario = level2::Groups::new(seed);
            to_text(level2::Groups { faults: faults(scenario.faults), ..scenario }.run())
        }
        Scenario::DriverStreams => {
            let scenario = level2::Scenario::new(seed);
            let (faults, nodes) = (faults(scenario.faults), nodes(scenario.nodes));
            let until = scenario.until + faults.saturating_sub(scenario.faults);
            to_text(level2::Scenario { faults, nodes, until, ..scenario }.run())
        }
    }
}

fn to_text(result: Result<impl Display, Failure>) -> Result<String, Failure> {
    result.map(|report| report.to_string())
}
