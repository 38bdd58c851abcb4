//! A soak test that kills and partitions real processes under client load.
//!
//! # How it works
//!
//! A run starts each member of a group as a process with its own directory, and clients that read
//! and write through all of them. Members are killed with SIGKILL and restarted from their disks.
//! With network namespaces ([`Hosts`]), they are also partitioned by blackhole routes. After the
//! faults end, the run is checked:
//!
//! - Every key's history is linearizable ([`linearize`](crate::linearize)). Commands with an
//!   unknown outcome may or may not have committed.
//! - All members have the same state. Every acknowledged command was applied, no rejected command
//!   was, and none was applied twice ([`Store`]).
//! - While a majority is up, the group is available within [`Options::stall`] of every fault.
//!
//! ```text
//!                  ┌──────────── Fleet ────────────┐
//! clients ─ Ask ─► │ member 0 ─ stdin ──► process  │ ◄── kill -9, start        chaos
//!         ◄ Answer │ member 1 ◄─ stdout ─ process  │ ◄── blackhole routes
//!    │             │ member 2 …                    │        │
//!    ▼             └───────────────────────────────┘        ▼
//!  histories, command outcomes ─────────► checks ◄────── availability over time
//! ```
//!
//! This crate depends on no async runtime, so the caller supplies the member program, which must
//! implement the [`protocol`] on its standard input and output. The `soak` command builds and uses
//! the `soak_member` example.
//!
//! The seed determines the fault schedule, but not how the operating system schedules the
//! processes.

mod availability;
mod chaos;
mod clients;
mod command;
mod corruption;
mod final_checks;
mod member;
mod processes;
pub mod protocol;
mod store;

use std::{
    fmt,
    path::PathBuf,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use mosaik_proto::rng::Rng;

pub use self::{availability::Stalls, final_checks::Judged, store::Store};
use self::{clients::Record, processes::Fleet};
use crate::{cluster::lock, failure::Failure, linearize::Effort, netns::Hosts};

/// How long a client waits for an answer before the outcome counts as unknown.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of clients. Each runs on its own thread.
pub const CLIENTS: usize = 1_000;

/// Directions in which members are cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// Either what one member sends is lost, or what it is sent.
    OneWay,
    /// Both directions are lost.
    TwoWay,
}

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Members of the group.
    pub members: usize,
    /// Clients, up to [`CLIENTS`].
    pub clients: usize,
    /// Keys that the clients use.
    pub keys: u64,
    /// The duration of the fault phase.
    pub time: Duration,
    /// The longest pause of a client between two operations.
    pub pause: Duration,
    /// Time from the end of one incident to the next, at least and at most.
    pub every: (Duration, Duration),
    /// How long a killed member stays away, at least and at most.
    pub down: (Duration, Duration),
    /// How long a member is cut off, at least and at most.
    pub cut_off: (Duration, Duration),
    /// Directions in which members are also cut off; needs [`Hosts`].
    pub cut: Option<Cut>,
    /// Set if a killed member may also lose its directory, or a bit of it. The run then waits until
    /// the member votes again.
    pub damage: bool,
    /// The seed of the schedule.
    pub seed: u64,
    /// The longest time for which the group may be unavailable while a majority is up.
    pub stall: Duration,
    /// The timeout for members to start, rejoin and converge. It must exceed the command timeout.
    pub settle: Duration,
    /// The directory for the stores and logs of members.
    pub dir: PathBuf,
}

impl Options {
    /// The usual options for a seed.
    #[must_use]
    pub fn new(seed: u64, dir: PathBuf) -> Self {
        Self {
            members: 3,
            clients: 200,
            keys: 100,
            time: Duration::from_secs(300),
            pause: Duration::from_millis(100),
            every: (Duration::from_millis(1_500), Duration::from_secs(6)),
            down: (Duration::from_millis(50), Duration::from_secs(3)),
            cut_off: (Duration::from_millis(500), Duration::from_secs(12)),
            cut: None,
            damage: false,
            seed,
            stall: Duration::from_secs(5),
            settle: Duration::from_secs(60),
            dir,
        }
    }
}

/// The index, directory and host with which a member is started.
#[derive(Clone, Debug)]
pub struct Place<'a> {
    /// Number of the member, from 0; the same number keeps the same key.
    pub index: usize,
    /// The member's directory.
    pub dir: PathBuf,
    /// The host of the member; without one it runs on loopback.
    pub host: Option<(&'a Hosts, u8)>,
}

/// Makes the command that starts a member.
pub type Launch<'a> = dyn Fn(&Place<'_>) -> Command + Sync + 'a;

/// Summary of a run.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The seed of the schedule.
    pub seed: u64,
    /// Time until faults had ended and all members were back.
    pub time: Duration,
    /// Commands and reads by how they ended.
    pub tally: Tally,
    /// Members killed.
    pub kills: u64,
    /// Times that a member was cut off.
    pub cuts: u64,
    /// Members that lost their directory or a bit of it.
    pub damages: u64,
    /// Statistics on the periods of unavailability.
    pub stalls: Stalls,
    /// The size and cost of the final checks.
    pub judged: Judged,
    /// The worst failure, if any.
    pub failure: Option<Failure>,
}

/// Operations by how they ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Commands that were acknowledged.
    pub acknowledged: u64,
    /// Commands whose outcome is unknown.
    pub unknown: u64,
    /// Commands that were rejected and never committed.
    pub refused: u64,
    /// Reads that were served.
    pub reads: u64,
    /// Reads that were not served.
    pub unread: u64,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, time, tally, kills, cuts, damages, stalls, judged, failure } = self;
        let Tally { acknowledged, unknown, refused, reads, unread } = tally;
        let Judged { effort: Effort { steps, .. }, took, applied } = judged;
        writeln!(
            f,
            "seed {seed}: {time:.1?}, {kills} kills, {cuts} cuts, {damages} damaged stores"
        )?;
        writeln!(f, "commands: {acknowledged} acknowledged, {unknown} unknown, {refused} refused")?;
        writeln!(f, "applied: {applied}; reads: {reads} served, {unread} not")?;
        writeln!(f, "{stalls}")?;
        writeln!(f, "linearizability: {steps} steps, {took:.1?}")?;
        match failure {
            None => write!(f, "well: nothing lost, nothing twice, linearizable, no long stall"),
            Some(failure) => write!(f, "FAILED, {failure}"),
        }
    }
}

/// Nanoseconds since the run began.
#[derive(Clone, Copy, Debug)]
struct Clock(Instant);

impl Clock {
    fn now(self) -> u64 {
        u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

fn rng(seed: u64) -> Rng {
    let mut bytes = [0; 32];
    bytes[..8].copy_from_slice(&seed.to_be_bytes());
    Rng::new(bytes).fork("soak")
}

/// Runs the soak test and checks the results. With `hosts`, each member runs on its own host.
///
/// # Errors
/// Fails if the members cannot be started. Later failures are reported in the summary.
///
/// # Panics
/// Panics if [`Options::cut`] is set and `hosts` is `None`.
pub fn run(
    options: &Options,
    hosts: Option<&Hosts>,
    launch: &Launch<'_>,
) -> Result<Summary, String> {
    assert!(options.cut.is_none() || hosts.is_some(), "partitions require network namespaces");
    let clock = Clock(Instant::now());
    let fleet = Fleet::new(options, hosts, launch, clock);
    fleet.start_all()?;
    let (record, stop) = (Record::new(options), AtomicBool::new(false));
    let begin = Instant::now();
    let chaos = thread::scope(|scope| {
        let client = |number| {
            let (fleet, record, stop) = (&fleet, &record, &stop);
            move || clients::run(number, options, fleet, record, stop)
        };
        for number in 0..options.clients.min(CLIENTS) as u64 {
            scope.spawn(client(number));
        }
        let chaos = chaos::run(options, &fleet);
        stop.store(true, Ordering::Relaxed);
        chaos
    });
    let time = begin.elapsed();
    let mut failure = chaos.failure;
    let judged = final_checks::judge(options, &fleet, &record, &mut failure);
    let stalls = lock(&fleet.availability).stalls();
    if failure.is_none() && stalls.longest > options.stall {
        failure = Some(Failure::Liveness(format!("no service for {:.2?}", stalls.longest)));
    }
    let chaos::Done { kills, cuts, damages, .. } = chaos;
    let (seed, tally) = (options.seed, record.tally());
    Ok(Summary { seed, time, tally, kills, cuts, damages, stalls, judged, failure })
}
