//! Benchmarks between two hosts: mosaik compared with zenoh, NATS, iroh, tonic, etcd and openraft.
//!
//! ```text
//! cargo bench --manifest-path benches/peers/Cargo.toml
//! cargo bench --manifest-path benches/peers/Cargo.toml -- --link 80/0.1/1000 --system mosaik,zenoh pubsub/1KiB/1:1
//! cargo bench --manifest-path benches/peers/Cargo.toml --no-default-features    # builds only mosaik
//! ```
//!
//! The hosts are network namespaces, so this needs Linux, `ip`, and either root or `unshare -r`.
//! Each measurement starts a server process on one host and a client process on the other.
//! `workloads.rs` describes the workloads, and `--help` lists the options.
//!
//! `nats-server` and `etcd` are taken from `PATH`, and skipped if they are missing. Debian packages
//! them as `nats-server` and `etcd-server`. The versions of the other systems are in `Cargo.lock`.

mod agent;
mod end;
mod figure;
mod link;
mod meter;
mod options;
mod process;
mod report;
mod role;
mod system;
mod systems;
mod workloads;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use clap::Parser as _;

use crate::{
    figure::Figure,
    link::{Hosts, Link},
    options::Options,
    process::Agent,
    report::{Report, Runs},
    role::Role,
    system::System,
    workloads::Workload,
};

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some((role, args)) = options.agent.split_first() {
        return agent::run(&options, role, args);
    }
    let (plan, systems) = (options.plan(), installed(&options));
    ensure!(!plan.is_empty(), "no workload matches {:?}; see --help", options.workloads);
    let (mut report, mut failures) = (Report::default(), 0);
    for (link, workloads) in plan {
        // Without `--link`, an unprivileged user still gets the rows that need no namespaces.
        let hosts = match Hosts::new(link) {
            Err(error) if options.link.is_empty() => {
                println!("# SKIPPED link {link}: {error:#}");
                continue;
            }
            hosts => hosts?,
        };
        report.begin(link, &hosts.tcp_congestion_control()?, &options);
        drop(hosts);
        for workload in workloads {
            let systems = systems.iter().copied().filter(|system| workload.supports(*system));
            let runs = compare(&options, link, workload, systems.collect());
            failures += runs.iter().filter(|it| it.system == System::Mosaik && it.failed).count();
            report.add(workload, &runs);
        }
    }
    print!("{report}");
    ensure!(failures == 0, "mosaik failed in {failures} workloads; see the FAILED lines");
    Ok(())
}

/// Returns the selected systems that can run on this machine.
fn installed(options: &Options) -> Vec<System> {
    let usable = |system: &System| {
        let Some(program) = system.program() else { return true };
        let version = Command::new(program).arg("--version").output();
        match &version {
            Ok(output) => {
                let text = String::from_utf8_lossy(&output.stdout);
                println!("# {system}: {}", text.lines().next().unwrap_or_default());
            }
            Err(error) => println!("# SKIPPED {system}: cannot run `{program}` from PATH: {error}"),
        }
        version.is_ok()
    };
    options.systems().into_iter().filter(usable).collect()
}

/// Runs a workload on each system, in an order that rotates with every round.
fn compare(options: &Options, link: Link, workload: Workload, systems: Vec<System>) -> Vec<Runs> {
    let mut all: Vec<_> = systems.into_iter().map(Runs::new).collect();
    let count = all.len();
    for round in 0..options.rounds(link) {
        for turn in 0..count {
            let runs = &mut all[(round + turn) % count];
            match measure(options, link, workload, runs.system) {
                Ok(figures) => runs.figures.extend(figures),
                Err(error) => {
                    println!("# FAILED {workload} link={link} system={}: {error:#}", runs.system);
                    runs.failed = true;
                }
            }
        }
    }
    all
}

/// Runs a workload once, with new hosts and processes, and returns the figures of both ends.
fn measure(
    options: &Options,
    link: Link,
    workload: Workload,
    system: System,
) -> Result<Vec<Figure>> {
    let (hosts, scratch) = (Hosts::new(link)?, Scratch::new()?);
    let start = |role: Role, address: &str| {
        let mut command = hosts.command(role, std::env::current_exe()?);
        command.args(std::env::args().skip(1)).arg("--agent").arg(role.name());
        command.args([&link.to_string(), &workload.to_string(), &system.to_string(), address]);
        command.current_dir(&scratch.0).env("MOSAIK_RUNTIME_DIR", scratch.0.join(role.name()));
        Agent::start(command, options.timeout(link, workload))
    };
    let mut server = start(Role::Server, "")?;
    let mut client = start(Role::Client, &server.read_line().context("server")?)?;
    let mut figures = client.read_line().with_context(|| match server.error() {
        Some(error) => format!("server: {error}; client"),
        None => "client".to_owned(),
    })?;
    figures += " ";
    figures += &server.finish().context("server")?;
    figures.split_whitespace().map(str::parse).collect()
}

/// The working directory of one measurement, which is removed on drop.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Result<Self> {
        // The system's temporary directory may be in memory, where fsync costs nothing.
        let name = format!("peers-{}", mosaik::UniqueId::random());
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::create_dir_all(&path)?;
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
