//! Three durable members, each in a process of its own.
//!
//! The benchmark provides the member's program. It prints its address, and then answers each line
//! of JSON with a [`Response`]. It answers the request `"Settle"` once all members vote, with a
//! count of 1 on the leader.

use std::{
    env,
    fmt::Debug,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use mosaik_testkit::ChildGuard;
use serde::{Deserialize, Serialize};

use crate::usage::status_bytes;

/// The running members, which are killed on drop.
pub struct Cluster {
    dir: PathBuf,
    members: Vec<Member>,
}

/// A member's answer. The request decides what the fields mean.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Response {
    /// A number of items or bytes.
    pub count: u64,
    /// The measured durations.
    pub times: Vec<Duration>,
}

struct Member {
    number: u8,
    process: ChildGuard,
    addr: String,
}

impl Cluster {
    /// The position of the leader after [`settle`](Self::settle).
    pub const LEADER: usize = 0;
    /// The position of a follower after [`settle`](Self::settle).
    pub const FOLLOWER: usize = 1;

    /// Starts the members, or restarts them if `dir` has their data. Does not wait for a quorum.
    pub fn start(dir: &Path) -> Result<Self> {
        let mut cluster = Self { dir: dir.to_owned(), members: Vec::new() };
        cluster.start_missing()?;
        Ok(cluster)
    }

    /// Restarts killed members, waits until all three vote, and moves the leader to the front.
    pub fn settle(&mut self) -> Result<()> {
        self.start_missing()?;
        for member in 0..self.members.len() {
            if self.ask(member, "Settle")?.count == 1 {
                self.members.swap(Self::LEADER, member);
            }
        }
        Ok(())
    }

    /// Kills a member. Those behind it move up.
    pub fn kill(&mut self, member: usize) {
        self.members.remove(member);
    }

    /// Returns the highest peak of resident memory among the members.
    pub fn peak_memory(&self) -> Result<u64> {
        let mut peaks = self.members.iter().map(|it| status_bytes(it.process.id(), "VmHWM:"));
        peaks.try_fold(0, |highest, peak| Ok(peak?.max(highest)))
    }

    /// Returns the address from which other nodes can bootstrap.
    pub fn seed(&self) -> &str {
        &self.members[0].addr
    }

    /// Returns the addresses of all members.
    pub fn seeds(&self) -> Vec<String> {
        self.members.iter().map(|member| member.addr.clone()).collect()
    }

    /// Sends a request to a member, and waits for its response.
    pub fn ask(&mut self, member: usize, request: impl Serialize + Debug) -> Result<Response> {
        let member = &mut self.members[member];
        let input = member.process.stdin.as_mut().context("no stdin")?;
        writeln!(input, "{}", serde_json::to_string(&request)?)?;
        let line = member.read_line().with_context(|| format!("{request:?}"))?;
        Ok(serde_json::from_str(&line)?)
    }

    fn start_missing(&mut self) -> Result<()> {
        for number in 0..3 {
            if self.members.iter().any(|member| member.number == number) {
                continue;
            }
            let dir = self.dir.join(format!("member{number}"));
            let mut command = Command::new(env::current_exe()?);
            command.arg("member").arg(&dir).args(self.members.iter().map(|seed| &seed.addr));
            command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
            command.env("MOSAIK_RUNTIME_DIR", dir.with_extension("run"));
            // Processes with different runtime directories cannot connect as private nodes.
            command.env("MOSAIK_OPEN_ACCESS", "on");
            let process = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
            let mut member = Member { number, process, addr: String::new() };
            member.addr = member.read_line()?;
            self.members.push(member);
        }
        Ok(())
    }
}

impl Member {
    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        let output = self.process.stdout.as_mut().context("no stdout")?;
        BufReader::new(output).read_line(&mut line)?;
        ensure!(!line.is_empty(), "the member exited");
        Ok(line.trim().to_owned())
    }
}
