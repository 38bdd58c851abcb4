//! The command `soak`.

use std::{
    env,
    hash::{BuildHasher, RandomState},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use clap::{Args, ValueEnum};
use mosaik_sim::{
    collections::soak::{Soak as Collections, Start},
    netns::Hosts,
    soak::{self, Cut, Options, Place},
};

/// Directions in which members are cut off.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Ways {
    /// Either what a member sends is lost, or what it is sent.
    OneWay,
    /// Both directions are lost.
    TwoWay,
}

/// Run durable members as real processes under client load, kill and restart them at random,
/// optionally partition them, and check the results.
#[derive(Args, Debug)]
pub(crate) struct Soak {
    /// Test collections instead, with three writers and two readers of every kind. Only --minutes,
    /// --seed and --dir apply.
    #[arg(long)]
    collections: bool,
    /// Minutes of faults.
    #[arg(long, default_value_t = 5.0)]
    minutes: f64,
    /// The number of group members.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// The number of clients.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=1000))]
    clients: u16,
    /// Keys that the clients use.
    #[arg(long, default_value_t = 100)]
    keys: u64,
    /// The longest pause of a client between two operations, in milliseconds.
    #[arg(long, default_value_t = 100)]
    pause: u64,
    /// The seed of a schedule to repeat; how the operating system runs the processes may differ.
    #[arg(long)]
    seed: Option<u64>,
    /// Also partition members, each in its own network namespace. Needs root and `ip`.
    #[arg(long, value_enum)]
    cut: Option<Ways>,
    /// Also delete or corrupt the directory of a killed member, which must then resync and vote
    /// again.
    #[arg(long)]
    damage: bool,
    /// The program of a member; without it the example `soak_member` is built.
    #[arg(long)]
    member: Option<PathBuf>,
    /// Directory for the stores and logs of members; removed if the run passes.
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Soak {
    /// Runs the soak, prints a summary, and returns the exit code.
    pub(crate) fn run(&self) -> u8 {
        match if self.collections { self.collections() } else { self.begin() } {
            Ok(code) => code,
            Err(error) => {
                println!("failed to run the soak test: {error}");
                1
            }
        }
    }

    fn time(&self) -> Duration {
        Duration::from_secs_f64(self.minutes.clamp(0.05, 1_440.0) * 60.0)
    }

    fn collections(&self) -> Result<u8, String> {
        let random = RandomState::new().hash_one("collections");
        let (program, name) = (build("soak_collections")?, format!("mosaik-soak-{random:016x}"));
        let dir = self.dir.clone().unwrap_or_else(|| env::temp_dir().join(&name));
        let (seed, time) = (self.seed.unwrap_or(random >> 40), self.time());
        println!("seed {seed}, {time:.0?}");
        let soak = Collections::new(seed, time, dir.clone());
        let launch = |start: &Start| {
            let mut command = start.command(&program, &name);
            // The members have no seeds, so each could otherwise bootstrap a cluster of its own.
            command.args(["--founders", &soak.writers.to_string()]);
            command
        };
        Ok(match soak.run(&launch) {
            Ok(soaked) => {
                println!("{soaked}");
                let _ = std::fs::remove_dir_all(&dir);
                0
            }
            Err(failure) => {
                println!("FAILED, {failure}\ndata and logs are in {}", dir.display());
                failure.exit_code()
            }
        })
    }

    fn begin(&self) -> Result<u8, String> {
        let random = RandomState::new().hash_one("soak");
        let hosts = match self.cut {
            None => None,
            Some(_) => {
                match Hosts::new(u8::try_from(self.members).map_err(|_| "too many members")?) {
                    Ok(hosts) => Some(hosts),
                    Err(reason) => return Err(format!("--cut needs network namespaces: {reason}")),
                }
            }
        };
        let program = self.member.clone().map_or_else(|| build("soak_member"), Ok)?;
        let name = format!("mosaik-soak-{random:016x}");
        let dir = self.dir.clone().unwrap_or_else(|| env::temp_dir().join(&name));
        let options = Options {
            members: self.members,
            clients: usize::from(self.clients),
            keys: self.keys.max(1),
            time: self.time(),
            pause: Duration::from_millis(self.pause),
            cut: self.cut.map(|ways| match ways {
                Ways::OneWay => Cut::OneWay,
                Ways::TwoWay => Cut::TwoWay,
            }),
            damage: self.damage,
            ..Options::new(self.seed.unwrap_or(random >> 40), dir.clone())
        };
        println!("seed {}, {:.0?}", options.seed, options.time);
        let launch = |place: &Place<'_>| member(&program, &name, self.members, place);
        let summary = soak::run(&options, hosts.as_ref(), &launch)?;
        println!("{summary}");
        Ok(match &summary.failure {
            None => {
                let _ = std::fs::remove_dir_all(&dir);
                0
            }
            Some(failure) => {
                println!("stores and logs are in {}", dir.display());
                failure.exit_code()
            }
        })
    }
}

/// The command of a member.
fn member(program: &Path, name: &str, members: usize, place: &Place<'_>) -> Command {
    let (mut command, bind) = match place.host {
        Some((hosts, index)) => (hosts.command(index, program), hosts.addr(index).to_string()),
        None => (Command::new(program), "127.0.0.1".to_owned()),
    };
    let secret = format!("{name} {}", place.index);
    command.args(["--network", name, "--secret", &secret, "--bind", &bind]);
    command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
    command.args(["--founders", &members.to_string(), "--dir"]).arg(&place.dir);
    command
}

/// Returns the path of an example in the profile of this program. Under `cargo run` it is built
/// here, whereas `cargo sim` has built it already.
fn build(example: &str) -> Result<PathBuf, String> {
    let own = env::current_exe().map_err(|error| error.to_string())?;
    let folder = own.parent().ok_or("the executable has no parent directory")?;
    let program = folder.join("examples").join(example);
    let program = program.with_extension(env::consts::EXE_EXTENSION);
    let (Some(cargo), Some(manifest)) = (env::var_os("CARGO"), env::var_os("CARGO_MANIFEST_DIR"))
    else {
        let missing = "cannot build the member program outside of `cargo run`; pass --member";
        return if program.exists() { Ok(program) } else { Err(missing.to_owned()) };
    };
    let mut command = Command::new(cargo);
    let root = Path::new(&manifest).join("../Cargo.toml");
    command.args(["build", "-q", "-p", "mosaik", "--example", example, "--manifest-path"]);
    command.arg(root);
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    match command.status() {
        Ok(status) if status.success() && program.exists() => Ok(program),
        Ok(status) => Err(format!("{command:?}: {status}, {} is missing", program.display())),
        Err(error) => Err(format!("{command:?}: {error}")),
    }
}
