//! The simulator's CLI. Its stdout depends only on the arguments, except for `soak`, which runs
//! real processes.

mod collections_command;
mod eventual_command;
mod functions_command;
mod lifecycle_command;
#[cfg(mosaik_mutants)]
mod mutants_command;
mod orders_command;
mod product_command;
mod seeds;
mod soak_command;
mod unattended_command;

use std::{process::ExitCode, time::Duration};

use clap::{Parser, Subcommand};
use mosaik_sim::{
    Failure, catch,
    checkers::groups::Figures,
    level2::{Endings, Groups as GroupWorld, Scenario},
    scenario::{
        Discovery, Faults, Streams,
        groups::{FaultCounts, Groups},
    },
};

use crate::seeds::Seeds;

/// A deterministic fault-injection simulator for mosaik.
///
/// Exit codes: 0 success, 1 panic, 2 safety violation, 3 liveness violation.
#[derive(Parser, Debug)]
#[command(name = "mosaik-sim")]
struct Cli {
    /// Print every event and action to stderr.
    #[arg(long, global = true)]
    trace: bool,
    /// Without a command: 1 simulates the protocol cores, 2 also runs the real event loop and
    /// handles in virtual time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    level: u8,
    /// Without a command: how many seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// Without a command: the first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// At level 2: the number of hosts in the stream simulation. The group simulation has three.
    #[arg(long, default_value_t = 5)]
    nodes: usize,
    /// At level 2: seconds of faults.
    #[arg(long = "for", default_value_t = 20)]
    seconds: u64,
    /// Without a command: also print a line for every seed that passed.
    #[arg(long)]
    verbose: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Check replicated collections against a sequential model, over many seeds.
    Collections(collections_command::Sweep),
    /// Measure the time and bandwidth of a join, the idle network, an update and a crash.
    Discovery {
        /// The number of nodes. All use the first node as their seed.
        #[arg(long, default_value_t = 100)]
        nodes: usize,
        /// The seed of the world.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Packets lost, in percent.
        #[arg(long, default_value_t = 0.0)]
        loss: f64,
        /// Seconds for which the steady state is measured.
        #[arg(long = "for", default_value_t = 300)]
        seconds: u64,
        /// Latencies of 10 to 50 ms instead of 0.25 to 0.75 ms.
        #[arg(long)]
        wan: bool,
    },
    /// Simulate an eventual map under faults over many seeds, and check that it converges.
    Eventual(eventual_command::Sweep),
    /// Simulate discovery and streams under faults over many seeds, and check recovery.
    Faults {
        #[command(flatten)]
        seeds: Seeds,
        /// The number of nodes.
        #[arg(long, default_value_t = 6)]
        nodes: usize,
        /// Seconds after which the world must have converged; faults take the first fifth.
        #[arg(long, default_value_t = 150)]
        until: u64,
        /// Items missed between two subscriptions are failures too.
        #[arg(long)]
        strict: bool,
        /// Give some consumers a window smaller than one item.
        #[arg(long)]
        tight: bool,
    },
    /// Simulate RPC under faults over many seeds, and interrupt calls after each message.
    Functions(functions_command::Sweep),
    /// Simulate Raft groups under network, process and disk faults, and check that no acknowledged
    /// command is lost.
    Groups {
        #[command(flatten)]
        seeds: Seeds,
        /// Only this seed.
        #[arg(long)]
        seed: Option<u64>,
        /// The duration of the fault phase, in seconds.
        #[arg(long = "for", default_value_t = 25)]
        seconds: u64,
        /// Also fail on data loss that the specification permits.
        #[arg(long)]
        strict: bool,
        /// Also restore stores from older copies, when the group can tolerate it.
        #[arg(long)]
        copies: bool,
    },
    /// A cluster's life cycle over many seeds: no acknowledged write may be lost.
    Lifecycle(lifecycle_command::Sweep),
    /// Inject known bugs one at a time, and count the seeds needed to detect each.
    #[cfg(mosaik_mutants)]
    Mutants(mutants_command::Mutants),
    /// Simulate an order pipeline on queues, logs and a lock under faults, over many seeds.
    Orders(orders_command::Sweep),
    /// Simulate the whole product, with its operator, against one ledger, over many seeds.
    Product(product_command::Sweep),
    /// Run durable members as real processes, and kill and partition them under client load.
    Soak(soak_command::Soak),
    /// Simulate streams for one seed, with connection faults and slow consumers.
    Streams {
        /// The seed of the world.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// The number of nodes.
        #[arg(long, default_value_t = 5)]
        nodes: usize,
        /// The duration of the fault phase, in seconds.
        #[arg(long = "for", default_value_t = 20)]
        seconds: u64,
    },
    /// Simulate groups with default settings and a careless operator, over many seeds.
    Unattended(unattended_command::Sweep),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let started = std::time::Instant::now();
    let seeds = Seeds { seeds: cli.seeds, first: cli.first, verbose: cli.verbose };
    let code = match cli.command {
        None if cli.level == 2 => level2_streams(&cli, seeds)
            .max(level2_endings(&cli, seeds))
            .max(level2_groups(&cli, seeds)),
        None => faults(&Faults { trace: cli.trace, ..Faults::new(cli.first) }, seeds),
        Some(Command::Discovery { nodes, seed, loss, seconds, wan }) => {
            let loss_ppm = (loss * 10_000.0).clamp(0.0, 1_000_000.0) as u32;
            let measure = Duration::from_secs(seconds);
            let run = Discovery { nodes, seed, loss_ppm, measure, wan, trace: cli.trace };
            report(&catch(|| run.run()))
        }
        Some(Command::Faults { seeds, nodes, until, strict, tight }) => {
            let run = Faults {
                nodes,
                faults: Duration::from_secs(until) / 5,
                until: Duration::from_secs(until),
                strict,
                tight,
                trace: cli.trace,
                ..Faults::new(seeds.first)
            };
            faults(&run, seeds)
        }
        Some(Command::Groups { seeds, seed, seconds, strict, copies }) => {
            let seeds = seed.map_or(seeds, |first| Seeds { seeds: 1, first, verbose: true });
            let base = Groups {
                faults: Duration::from_secs(seconds),
                strict,
                copies,
                trace: cli.trace,
                ..Groups::new(seeds.first)
            };
            groups(&base, seeds)
        }
        Some(Command::Collections(sweep)) => sweep.run(cli.trace),
        Some(Command::Eventual(sweep)) => sweep.run(cli.trace),
        Some(Command::Functions(sweep)) => sweep.run(cli.trace),
        Some(Command::Lifecycle(sweep)) => sweep.run(cli.trace),
        Some(Command::Orders(sweep)) => sweep.run(cli.trace),
        Some(Command::Product(sweep)) => sweep.run(cli.trace),
        Some(Command::Unattended(sweep)) => sweep.run(cli.trace),
        Some(Command::Soak(soak)) => soak.run(),
        #[cfg(mosaik_mutants)]
        Some(Command::Mutants(mutants)) => mutants.run(),
        Some(Command::Streams { seed, nodes, seconds }) => {
            let faults = Duration::from_secs(seconds);
            let run = Streams {
                nodes,
                faults,
                until: faults + Duration::from_secs(100),
                trace: cli.trace,
                ..Streams::new(seed)
            };
            report(&catch(|| run.run()))
        }
    };
    eprintln!("{:.2} s of wall time", started.elapsed().as_secs_f64());
    ExitCode::from(code)
}

fn report(result: &Result<impl std::fmt::Display, Failure>) -> u8 {
    match result {
        Ok(report) => {
            println!("{report}");
            0
        }
        Err(failure) => {
            println!("{failure}");
            failure.exit_code()
        }
    }
}

/// Runs the level 2 group simulation, and returns the exit code.
fn level2_groups(cli: &Cli, seeds: Seeds) -> u8 {
    let results = seeds.run(|seed| {
        let faults = Duration::from_secs(cli.seconds);
        let run = GroupWorld { faults, trace: cli.trace, ..GroupWorld::new(seed) };
        (catch(|| run.run()), run.swarm(), format!("--level 2 --for {}", cli.seconds))
    });
    let (slowest, acknowledged) =
        (results.slowest(|it| it.online), results.sum(|it| it.acknowledged));
    println!("groups: {results}");
    println!("online at most {slowest:?} after faults ended; {acknowledged} commands acknowledged");
    results.exit_code()
}

/// Runs the level 2 stream simulation, and returns the exit code.
fn level2_streams(cli: &Cli, seeds: Seeds) -> u8 {
    let Cli { nodes, seconds, trace, .. } = *cli;
    let results = seeds.run(|seed| {
        let faults = Duration::from_secs(seconds);
        let run = Scenario { nodes, faults, trace, ..Scenario::new(seed) };
        (catch(|| run.run()), run.swarm(), format!("--level 2 --nodes {nodes} --for {seconds}"))
    });
    let slowest = results.slowest(|it| it.converged);
    let (taken, polls) = (results.sum(|it| it.taken), results.sum(|it| it.polls));
    println!("{results}");
    println!(
        "slowest convergence after faults ended {slowest:?}; {taken} items consumed, {polls} \
         task polls"
    );
    results.exit_code()
}

/// Runs the level 2 simulation of producers that end, and returns the exit code.
fn level2_endings(cli: &Cli, seeds: Seeds) -> u8 {
    let results = seeds.run(|seed| {
        let run = Endings { trace: cli.trace, ..Endings::new(seed) };
        (catch(|| run.run()), format!("{:?}", run.ending), "--level 2".to_owned())
    });
    let (missed, unknown) = (results.sum(|it| it.missed), results.sum(|it| it.unknown_gaps));
    println!("{results}");
    println!("{missed} items missed and {unknown} unknown gaps after producers ended");
    results.exit_code()
}

/// Runs the level 1 simulation of discovery and streams, and returns the exit code.
fn faults(base: &Faults, seeds: Seeds) -> u8 {
    let flags = flag(base.strict, " --strict").to_owned() + flag(base.tight, " --tight");
    let arguments =
        format!("faults --nodes {} --until {}{flags}", base.nodes, base.until.as_secs());
    let results = seeds.run(|seed| {
        let run = Faults { seed, ..base.clone() };
        (catch(|| run.run()), run.swarm(), arguments.clone())
    });
    let (slowest, lines) = (results.slowest(|it| it.converged), results.sum(|it| it.lines));
    println!("{results}");
    println!("slowest convergence after faults ended {slowest:?}; {lines} lines of trace");
    println!(
        "{} items in order, {} reported missing, {} between subscriptions",
        results.sum(|it| it.items.items),
        results.sum(|it| it.items.reported),
        results.sum(|it| it.items.between)
    );
    results.exit_code()
}

/// Runs the level 1 group simulation, and returns the exit code.
fn groups(base: &Groups, seeds: Seeds) -> u8 {
    let flags = flag(base.strict, " --strict").to_owned() + flag(base.copies, " --copies");
    let results = seeds.run(|seed| {
        let run = Groups { seed, ..base.clone() };
        (catch(|| run.run()), run.swarm(), format!("groups --for {}{flags}", base.faults.as_secs()))
    });
    let (mut faults, mut figures) = (FaultCounts::default(), Figures::default());
    for report in &results.passed {
        faults.add(&report.faults);
        figures.add(&report.figures);
    }
    let (slowest, operator) =
        (results.slowest(|it| it.served), results.sum(|it| u64::from(it.operator)));
    // Commands that were lost in violation of the specification.
    let lost = results.failed.iter().map(|failure| match failure {
        Failure::Lost { commands, .. } => *commands,
        _ => 0,
    });
    println!("{results}");
    println!("{:.1} simulated hours, {figures}", results.sum(|it| it.time).as_secs_f64() / 3600.0);
    println!("faults: {faults}");
    println!(
        "slowest recovery after faults ended {slowest:?}; operators were needed {operator} times"
    );
    println!("lost = {}", lost.sum::<u64>());
    println!(
        "permitted losses: {} commands of {} seeds were superseded (a cache, or the only copy), {} \
         of {} were discarded by an operator",
        results.sum(|it| it.losses.superseded),
        results.sum(|it| u64::from(it.losses.superseded > 0)),
        results.sum(|it| it.losses.given_up),
        results.sum(|it| u64::from(it.losses.given_up > 0))
    );
    results.exit_code()
}

const fn flag(is_set: bool, flag: &'static str) -> &'static str {
    if is_set { flag } else { "" }
}
