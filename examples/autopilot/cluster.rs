//! Runs the members as child processes on loopback, and records their acknowledged writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    io::{BufRead as _, BufReader, Write as _},
    net::{SocketAddr, UdpSocket},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use mosaik::UniqueId;

/// Host `n` is in zone `n % 3`. The first host of each zone is a seed.
pub(crate) const ZONES: [&str; 3] = ["a", "b", "c"];
pub(crate) const HOSTS: usize = 9;
const ANY_PORT: &str = "127.0.0.1:0";
/// Only detects a hang.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Cluster {
    dir: PathBuf,
    secret: String,
    seeds: Vec<SocketAddr>,
    /// Keeps other programs from the port of a seed that is down.
    reserved: BTreeMap<usize, UdpSocket>,
    running: BTreeMap<usize, Member>,
    /// Makes the keys of all writes different.
    serial: u32,
    on_write: Sender<String>,
    acknowledged: Receiver<String>,
    started: Instant,
}

impl Cluster {
    pub(crate) fn new() -> Result<Self> {
        let mut seeds = Vec::new();
        let mut reserved = BTreeMap::new();
        for host in 0..ZONES.len() {
            let socket = UdpSocket::bind(ANY_PORT)?;
            seeds.push(socket.local_addr()?);
            reserved.insert(host, socket);
        }
        let (on_write, acknowledged) = mpsc::channel();
        Ok(Self {
            dir: env::temp_dir().join(format!("autopilot-{:.12}", UniqueId::random().to_string())),
            secret: UniqueId::random().to_string(),
            seeds,
            reserved,
            running: BTreeMap::new(),
            serial: 0,
            on_write,
            acknowledged,
            started: Instant::now(),
        })
    }

    /// Starts these hosts together, and waits until they are online.
    pub(crate) fn start(&mut self, hosts: &[usize]) -> Result<()> {
        let seeds: Vec<_> = self.seeds.iter().map(ToString::to_string).collect();
        for &host in hosts {
            self.serial += 1;
            let dir = self.dir.join(host.to_string());
            let mut command = Command::new(env::current_exe()?);
            command
                .arg("member")
                .env("SECRET", &self.secret)
                .env("SEEDS", seeds.join(","))
                .env("ZONE", ZONES[host % ZONES.len()])
                .env("DIR", dir.join("data"))
                .env("LISTEN", seeds.get(host).map_or(ANY_PORT, String::as_str))
                .env("RUN", self.serial.to_string())
                // As on separate machines, the members find each other only through the seeds.
                .env("MOSAIK_RUNTIME_DIR", dir.join("run"))
                .env("MOSAIK_PORT_MAPPING", "off");
            self.reserved.remove(&host);
            self.running.insert(host, Member::start(&mut command, self.on_write.clone())?);
        }
        self.ask(hosts, "online").map(drop)
    }

    /// Shuts these hosts down gracefully, all at once.
    pub(crate) fn stop(&mut self, hosts: &[usize]) -> Result<()> {
        self.ask(hosts, "stop")?;
        self.kill(hosts);
        Ok(())
    }

    pub(crate) fn kill(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.running.remove(&host);
            if let Some(Ok(socket)) = self.seeds.get(host).map(UdpSocket::bind) {
                self.reserved.insert(host, socket);
            }
        }
    }

    /// Removes the data and the keys of hosts that are down.
    pub(crate) fn erase(&self, hosts: &[usize]) -> Result<()> {
        for host in hosts {
            fs::remove_dir_all(self.dir.join(host.to_string()))?;
        }
        Ok(())
    }

    /// Waits until the cluster can lose any zone.
    pub(crate) fn settle(&self, step: &str) -> Result<()> {
        self.ask_all("redundant").with_context(|| step.to_owned())?;
        println!("{:>4} s  {step}", self.started.elapsed().as_secs());
        Ok(())
    }

    /// Returns the host that leads, or the first one during an election.
    pub(crate) fn leader(&self) -> Result<usize> {
        let mut answers = self.ask_all("leads")?.into_iter();
        Ok(answers.find(|(_, leads)| leads == "true").map_or(0, |(host, _)| host))
    }

    /// Checks that every running host can write.
    pub(crate) fn check_writes(&mut self) -> Result<()> {
        self.serial += 1;
        self.ask_all(&format!("write {}", self.serial)).map(drop)
    }

    /// Checks that every host has all acknowledged writes, and returns their number.
    pub(crate) fn check_replicas(&self) -> Result<usize> {
        let written: BTreeSet<_> = self.acknowledged.try_iter().collect();
        for (host, list) in self.ask_all("list")? {
            let present = list.split(' ').map(str::to_owned).collect();
            let lost: Vec<_> = written.difference(&present).collect();
            ensure!(lost.is_empty(), "host {host} lacks {lost:?}");
        }
        Ok(written.len())
    }

    fn ask_all(&self, request: &str) -> Result<BTreeMap<usize, String>> {
        self.ask(&Vec::from_iter(self.running.keys().copied()), request)
    }

    fn ask(&self, hosts: &[usize], request: &str) -> Result<BTreeMap<usize, String>> {
        for host in hosts {
            let mut input = self.running[host].child.stdin.as_ref().context("no input")?;
            writeln!(input, "{request}").with_context(|| format!("host {host} has ended"))?;
        }
        let answer = |host: &usize| {
            let answer = self.running[host].answers.recv_timeout(TIMEOUT);
            Ok((*host, answer.with_context(|| format!("host {host} did not answer `{request}`"))?))
        };
        hosts.iter().map(answer).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.running.clear();
        _ = fs::remove_dir_all(&self.dir);
    }
}

/// The process of a member, which is killed on drop.
struct Member {
    child: Child,
    answers: Receiver<String>,
}

impl Member {
    fn start(command: &mut Command, on_write: Sender<String>) -> Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no output")?);
        let (on_answer, answers) = mpsc::channel();
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                match line.split_once(' ') {
                    Some(("wrote", key)) => _ = on_write.send(key.to_owned()),
                    Some(("done", answer)) => _ = on_answer.send(answer.to_owned()),
                    _ => {}
                }
            }
        });
        Ok(Self { child, answers })
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
