//! Three processes of `mosaik serve` with default settings, and their metrics.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use mosaik_testkit::{ChildGuard, reserved_addr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::spawn_blocking,
};

use crate::{connection::TOKEN, waiting::wait_until};

const ELECTIONS: &str = "mosaik_groups_raft_elections_total";
const IS_LEADER: &str = "mosaik_groups_is_leader";

pub(crate) struct Members {
    program: PathBuf,
    dir: PathBuf,
    addrs: [Addrs; 3],
    processes: Vec<ChildGuard>,
    /// The elections of the processes that have stopped.
    earlier_elections: u64,
}

struct Addrs {
    node: SocketAddr,
    http: SocketAddr,
    metrics: SocketAddr,
}

impl Members {
    /// Starts the members, and creates the map `map`.
    pub(crate) async fn start(program: &Path, dir: &Path) -> Result<Self> {
        fs::write(dir.join("http.token"), TOKEN)?;
        let addrs =
            |_| Addrs { node: reserved_addr(), http: reserved_addr(), metrics: reserved_addr() };
        let mut members = Self {
            program: program.into(),
            dir: dir.into(),
            addrs: std::array::from_fn(addrs),
            processes: Vec::new(),
            earlier_elections: 0,
        };
        members.processes =
            (0..members.len()).map(|it| members.spawn(it)).collect::<Result<_>>()?;
        members.wait_for(0, "online").await?;
        run(members.client(&["create", "map", "map", "--timeout", "60s"])).await?;
        members.wait_for(0, "redundant").await?;
        Ok(members)
    }

    pub(crate) const fn len(&self) -> usize {
        self.addrs.len()
    }

    pub(crate) fn http_addrs(&self) -> Vec<SocketAddr> {
        self.addrs.iter().map(|addrs| addrs.http).collect()
    }

    /// Returns a command that uses the members.
    pub(crate) fn client(&self, words: &[&str]) -> Command {
        self.command("guest", words)
    }

    /// Stops a member with SIGTERM, starts it, and waits until it counts again. Returns true if it was
    /// the leader.
    pub(crate) async fn restart(&mut self, index: usize) -> Result<bool> {
        let was_leader = self.metric(index, IS_LEADER).await? > 0;
        self.earlier_elections += self.metric(index, ELECTIONS).await?;
        self.processes[index].signal("TERM");
        ensure!(wait_until(|| self.processes[index].status().is_some()).await, "a stop hangs");
        self.revive(index).await?;
        Ok(was_leader)
    }

    /// Waits until one member leads, and returns its index.
    pub(crate) async fn leader(&self) -> Result<usize> {
        self.wait_for(0, "redundant").await?;
        for index in 0..self.len() {
            if self.metric(index, IS_LEADER).await? > 0 {
                return Ok(index);
            }
        }
        bail!("no member leads")
    }

    pub(crate) fn kill(&mut self, index: usize) {
        self.processes[index].kill();
    }

    /// Starts a member that has ended, and waits until it counts again.
    pub(crate) async fn revive(&mut self, index: usize) -> Result<()> {
        self.processes[index] = self.spawn(index)?;
        self.wait_for(index, "redundant").await
    }

    /// Returns the elections that all members have started so far.
    pub(crate) async fn elections(&self) -> Result<u64> {
        let mut elections = self.earlier_elections;
        for index in 0..self.len() {
            elections += self.metric(index, ELECTIONS).await?;
        }
        Ok(elections)
    }

    fn spawn(&self, index: usize) -> Result<ChildGuard> {
        let name = format!("member-{index}");
        let Addrs { node, http, metrics } = &self.addrs[index];
        let mut command = self.command(&name, &["serve"]);
        command.arg(self.dir.join(&name)).arg("--token-file").arg(self.dir.join("http.token"));
        for (option, addr) in [("--listen", node), ("--http", http), ("--metrics", metrics)] {
            command.arg(option).arg(addr.to_string());
        }
        let log = self.dir.join(format!("{name}.log"));
        let log = File::options().create(true).append(true).open(log)?;
        Ok(ChildGuard::spawn(command.stdout(Stdio::null()).stderr(log))?)
    }

    async fn wait_for(&self, index: usize, state: &str) -> Result<()> {
        let name = format!("member-{index}");
        let mut command = self.command(&name, &["groups", "--wait", state, "--timeout", "5m"]);
        command.arg(self.dir.join(&name));
        run(command).await
    }

    /// Returns a command with the environment of a host of its own.
    fn command(&self, host: &str, words: &[&str]) -> Command {
        let seeds = self.addrs.each_ref().map(|addrs| addrs.node.to_string());
        let mut command = Command::new(&self.program);
        command.args(words).env("MOSAIK_BOOTSTRAP", seeds.join(","));
        command.env("MOSAIK_MDNS", "off").env("MOSAIK_PORT_MAPPING", "off");
        command.env("MOSAIK_RUNTIME_DIR", self.dir.join(format!("{host}.run")));
        // Processes with different runtime directories cannot connect as private nodes.
        command.env("MOSAIK_OPEN_ACCESS", "on");
        command
    }

    /// Returns the sum of a metric's series.
    async fn metric(&self, index: usize, name: &str) -> Result<u64> {
        let mut socket = TcpStream::connect(self.addrs[index].metrics).await?;
        socket.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
        let mut page = String::new();
        socket.read_to_string(&mut page).await?;
        let prefix = format!("{name}{{");
        let series = page.lines().filter(|line| line.starts_with(&prefix));
        let values = series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        values.reduce(|sum, value| sum + value).with_context(|| format!("no metric {name}"))
    }
}

async fn run(mut command: Command) -> Result<()> {
    let description = format!("{command:?}");
    let output = spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "{description}: {output:?}");
    Ok(())
}
