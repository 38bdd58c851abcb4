//! A member in a process of its own. It reads one request per line, and responds with one line.

use std::{
    env, fs,
    io::{self, BufRead, BufReader, Write},
    ops::Range,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use mosaik::{Bytes, Network, collections::Map};
use mosaik_testkit::ChildGuard;

/// The first argument of a member with a data directory.
pub(crate) const DURABLE: &str = "member";
/// The first argument of a member without one.
pub(crate) const DISKLESS: &str = "diskless-member";
/// The passes over all keys: one that loads them, and three that overwrite them.
pub(crate) const PASSES: u8 = 4;
/// The bytes of values in one write.
const BATCH_BYTES: u64 = 1_000_000;

/// The content of the map.
#[derive(Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) keys: u64,
    pub(crate) value_bytes: u64,
}

impl Workload {
    /// Returns the keys of each write of one pass, at most `max_keys` at a time.
    pub(crate) fn batches(self, max_keys: u64) -> impl Iterator<Item = Range<u64>> {
        let step = (BATCH_BYTES / self.value_bytes).min(max_keys);
        (0..self.keys).step_by(step as usize).map(move |from| from..self.keys.min(from + step))
    }
}

/// A running member, which is killed on drop.
pub(crate) struct Member {
    process: ChildGuard,
    addr: String,
}

impl Member {
    /// Starts a member in each directory.
    pub(crate) fn start_all(dirs: &[PathBuf]) -> Result<Vec<Self>> {
        let mut members = Vec::new();
        for dir in dirs {
            members.push(Self::start(DURABLE, dir, &members)?);
        }
        Ok(members)
    }

    pub(crate) fn start(role: &str, dir: &Path, seeds: &[Self]) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.arg(role).arg(dir).args(seeds.iter().map(|seed| &seed.addr));
        command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
        command.env("MOSAIK_RUNTIME_DIR", dir.with_extension("run"));
        // Processes with different runtime directories cannot connect as private nodes.
        command.env("MOSAIK_OPEN_ACCESS", "on");
        let process = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let mut member = Self { process, addr: String::new() };
        member.addr = member.ask("addr")?;
        Ok(member)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Writes every key once.
    pub(crate) fn write(&mut self, workload: Workload, pass: u8) -> Result<()> {
        self.ask(&format!("write {} {} {pass}", workload.keys, workload.value_bytes)).map(drop)
    }

    /// Returns the bytes that the member has written to storage.
    pub(crate) fn written(&self) -> Result<u64> {
        let io = fs::read_to_string(format!("/proc/{}/io", self.pid()))?;
        let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        Ok(bytes.context("no I/O accounting")?.parse()?)
    }

    pub(crate) fn ask(&mut self, request: &str) -> Result<String> {
        let child = &mut self.process;
        writeln!(child.stdin.as_mut().context("no stdin")?, "{request}")?;
        let mut response = String::new();
        BufReader::new(child.stdout.as_mut().context("no stdout")?).read_line(&mut response)?;
        ensure!(!response.is_empty(), "the member exited during `{request}`");
        Ok(response.trim().to_owned())
    }
}

#[tokio::main]
pub(crate) async fn run(dir: Option<&str>, seeds: &[&str]) -> Result<()> {
    let mut builder = Network::builder("sizing").with_addresses(([127, 0, 0, 1], 0));
    if let Some(dir) = dir {
        builder = builder.with_data_dir(dir);
    }
    let network = builder.with_bootstrap(seeds).build().await?;
    let map = Map::<u64, Bytes>::new(&network, "map");
    for request in io::stdin().lines() {
        let request = request?;
        match request.split(' ').collect::<Vec<_>>()[..] {
            ["addr"] => print!("{}", network.local().addr()),
            ["write", keys, value_bytes, pass] => {
                let workload = Workload { keys: keys.parse()?, value_bytes: value_bytes.parse()? };
                let value = Bytes::from(vec![pass.parse::<u8>()?; workload.value_bytes as usize]);
                for keys in workload.batches(u64::MAX) {
                    map.extend(keys.map(|key| (key, value.clone()))).await?;
                }
            }
            ["check", keys, pass] => {
                map.when().online().await;
                map.sync().await?;
                let pass: u8 = pass.parse()?;
                let current = map.iter().filter(|(_, value)| value[0] == pass).count();
                ensure!(
                    current == keys.parse::<usize>()?,
                    "{current} of {keys} values are current"
                );
            }
            ["clear"] => drop(map.clear().await?),
            ["backup", ..] => drop(network.backup(&request["backup ".len()..]).await?),
            _ => bail!("unknown request {request:?}"),
        }
        println!();
    }
    Ok(())
}
