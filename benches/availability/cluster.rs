//! The processes of one cluster, and the faults that can be injected into it.

use std::{
    env,
    ffi::OsStr,
    fs,
    io::{BufRead, BufReader, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Duration,
};

use anyhow::{Context, Error, Result, ensure};
use mosaik::UniqueId;
use mosaik_bench_support::etcd::member_args;
use mosaik_sim::netns::Hosts;
use mosaik_testkit::{ChildGuard, reserved_addr};

#[derive(Clone, Copy, Debug)]
pub(crate) enum System {
    Mosaik,
    Etcd,
}

/// A running cluster. Dropping it removes its processes, data and namespaces.
pub(crate) struct Cluster {
    system: System,
    hosts: Option<Hosts>,
    dir: PathBuf,
    /// Each node's address for peers, and for etcd's clients.
    addrs: Vec<[SocketAddr; 2]>,
    agents: Vec<ChildGuard>,
    /// The etcd processes. Empty for mosaik, whose agents are the nodes.
    servers: Vec<ChildGuard>,
}

impl Cluster {
    pub(crate) fn new(system: System, size: usize, isolated: bool) -> Result<Self> {
        let hosts = isolated.then(|| Hosts::new(size as u8)).transpose().map_err(Error::msg)?;
        let addr = |node: usize| {
            let local = reserved_addr();
            hosts.as_ref().map_or(local, |hosts| (hosts.addr(node as u8), local.port()).into())
        };
        let addrs = (0..size).map(|node| [addr(node), addr(node)]).collect();
        // The system's temporary directory may be in memory.
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(UniqueId::random().to_string());
        fs::create_dir_all(&dir)?;
        Ok(Self { system, hosts, dir, addrs, agents: Vec::new(), servers: Vec::new() })
    }

    /// Starts all nodes, waits until they vote, and returns the leader.
    pub(crate) fn bootstrap(&mut self) -> Result<usize> {
        self.start()?;
        self.ask_all("write")?;
        self.ask_all(&format!("voters {}", self.addrs.len()))?;
        // Faults strike an idle cluster, at a random phase of its heartbeats.
        sleep(Duration::from_millis(2000 + 4 * u64::from(UniqueId::random().as_bytes()[0])));
        self.ask_all("leads")?.iter().position(|leads| *leads == 1).context("no leader")
    }

    pub(crate) fn start(&mut self) -> Result<()> {
        let peers: Vec<_> = self.addrs.iter().map(|[peer, _]| peer.to_string()).collect();
        for (node, [_, client]) in self.addrs.iter().enumerate() {
            let mut agent = self.command(node, env::current_exe()?);
            agent.arg("agent").stdin(Stdio::piped()).stdout(Stdio::piped());
            if let System::Etcd = self.system {
                let mut etcd = self.command(node, "etcd");
                etcd.args(member_args(node, &self.addrs));
                etcd.stdout(Stdio::null()).stderr(Stdio::null());
                self.servers.push(ChildGuard::spawn(&mut etcd)?);
                agent.args(["etcd", &client.to_string()]);
            } else {
                let seeds = if peers.len() > 1 { &peers[..] } else { &[] };
                agent.args(["mosaik", &format!("node{node}"), &peers[node]]).args(seeds);
            }
            self.agents.push(ChildGuard::spawn(&mut agent)?);
        }
        Ok(())
    }

    /// Runs an agent that exits by itself.
    pub(crate) fn run(&self, role: &str) -> Result<()> {
        succeed(self.command(0, env::current_exe()?).args(["agent", role]))
    }

    pub(crate) fn ask(&mut self, node: usize, request: &str) -> Result<u64> {
        let (agent, mut response) = (&mut self.agents[node], String::new());
        writeln!(agent.stdin.as_mut().expect("piped"), "{request}")?;
        BufReader::new(agent.stdout.as_mut().expect("piped")).read_line(&mut response)?;
        response.trim().parse().with_context(|| format!("{:?}: `{request}` failed", self.system))
    }

    pub(crate) fn ask_all(&mut self, request: &str) -> Result<Vec<u64>> {
        (0..self.addrs.len()).map(|node| self.ask(node, request)).collect()
    }

    /// Returns the bytes that each node has written to storage.
    pub(crate) fn written(&self) -> Result<Vec<u64>> {
        let of = |node| {
            let io = fs::read_to_string(format!("/proc/{}/io", self.pid(node)))?;
            let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
            Ok(bytes.context("no I/O accounting")?.parse()?)
        };
        (0..self.addrs.len()).map(of).collect()
    }

    pub(crate) fn signal(&self, node: usize, signal: &str) -> Result<()> {
        succeed(Command::new("sh").args(["-c", &format!("kill -{signal} {}", self.pid(node))]))
    }

    pub(crate) fn kill_all(&mut self) {
        // All get the signal before any is waited for, so that they fail together.
        for process in self.servers.iter_mut().chain(&mut self.agents) {
            _ = Child::kill(process);
        }
        self.servers.clear();
        self.agents.clear();
    }

    /// Separates `side` from the other nodes, in addition to earlier partitions. Receivers drop the
    /// packets: a blackhole route would give the sender an error, and let multicast through.
    pub(crate) fn partition(&self, side: &[usize]) -> Result<()> {
        self.firewalls(|node| {
            let far = (0..self.addrs.len()).filter(|n| side.contains(n) != side.contains(&node));
            let far = Vec::from_iter(far.map(|n| self.addrs[n][0].ip().to_string())).join(",");
            format!(
                "add table inet cut; add chain inet cut in {{ type filter hook input priority 0; }}; \
                 add rule inet cut in ip saddr {{ {far} }} drop; \
                 add rule inet cut in iif eth0 meta nfproto ipv6 drop"
            )
        })
    }

    pub(crate) fn heal(&self) -> Result<()> {
        self.firewalls(|_| "delete table inet cut".into())
    }

    /// Changes all firewalls at the same time.
    fn firewalls(&self, script: impl Fn(usize) -> String) -> Result<()> {
        let hosts = self.hosts.as_ref().context("partitions need network namespaces")?;
        let nft = |node| hosts.command(node as u8, "nft").arg(script(node)).spawn();
        for nft in Vec::from_iter((0..self.addrs.len()).map(nft)) {
            ensure!(nft?.wait()?.success(), "nft failed");
        }
        Ok(())
    }

    fn pid(&self, node: usize) -> u32 {
        self.servers.get(node).unwrap_or_else(|| &self.agents[node]).id()
    }

    fn command(&self, node: usize, program: impl AsRef<OsStr>) -> Command {
        // Multicast DNS keeps its default, but must not reach a real network.
        let (mut command, mdns) = match &self.hosts {
            Some(hosts) => (hosts.command(node as u8, program), ""),
            None => (Command::new(program), "off"),
        };
        command.current_dir(&self.dir).env("MOSAIK_MDNS", mdns).env("MOSAIK_PORT_MAPPING", "off");
        command.env("MOSAIK_RUNTIME_DIR", self.dir.join(format!("run{node}")));
        // Processes with different runtime directories cannot connect as private nodes.
        command.env("MOSAIK_OPEN_ACCESS", "on");
        command
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        let _ = fs::remove_dir_all(&self.dir);
    }
}

fn succeed(command: &mut Command) -> Result<()> {
    ensure!(command.status()?.success(), "{command:?} failed");
    Ok(())
}
