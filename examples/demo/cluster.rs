//! Starts and kills the processes, and records what they report.

use std::{
    collections::BTreeMap,
    env,
    fmt::Display,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    net::SocketAddr,
    ops::Index,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, SystemTime},
};

use mosaik::{PeerId, UniqueId};
use orderbook::book::Fill;
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    time::{Instant, timeout_at},
};

use crate::{
    Result,
    node::{Receipt, Report, Request},
    verdict::Replica,
};

/// The limit of each wait. It only detects a hang.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The capacity of the queue of reports. It is read only during a wait, and must not slow the nodes.
const OUTPUT_LINES_MAX: usize = 10_000;
/// How many lines of each node's log a failure shows.
const LOG_LINES: usize = 30;

/// The processes and their temporary directory. Dropping it removes both.
pub(crate) struct Cluster {
    dir: PathBuf,
    secret: String,
    nodes: BTreeMap<&'static str, Node>,
    on_output: Sender<Output>,
    output: Receiver<Output>,
    started: Instant,
}

impl Cluster {
    pub(crate) fn new() -> Result<Self> {
        let dir =
            env::temp_dir().join(format!("mosaik-demo-{:.12}", UniqueId::random().to_string()));
        fs::create_dir(&dir)
            .map_err(|error| format!("cannot create {}: {error}", dir.display()))?;
        let (on_output, output) = mpsc::channel(OUTPUT_LINES_MAX);
        let secret = UniqueId::random().to_string();
        Ok(Self { dir, secret, nodes: BTreeMap::new(), on_output, output, started: Instant::now() })
    }

    /// Starts this program as a node. One that has run before gets the same directory again.
    pub(crate) fn start(&mut self, name: &'static str, tags: &str) -> Result {
        let mut command = Command::new(env::current_exe()?);
        for (variable, _) in env::vars_os() {
            if variable.to_string_lossy().to_uppercase().starts_with("MOSAIK_") {
                command.env_remove(variable);
            }
        }
        command.env("MOSAIK_SECRET", &self.secret);
        if let Some(seed) = self.nodes.get("seed").and_then(|seed| seed.address) {
            command.env("MOSAIK_BOOTSTRAP", seed.to_string());
        }
        command.env("MOSAIK_TAG", tags);
        command.env("MOSAIK_DATA_DIR", self.dir.join(name).join("data"));
        // Nodes that share a runtime directory find each other there. These have to use the seed,
        // as on separate machines.
        command.env("MOSAIK_RUNTIME_DIR", self.dir.join(name).join("run"));
        // The name is only for display.
        command.env("MOSAIK_NAME", name);
        // Ctrl-C must reach only the parent, which would otherwise report that a node has crashed.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);

        let log = File::options().create(true).append(true).open(self.log(name))?;
        command.arg("node").stderr(log);
        let process = Process::start(&mut command, self.on_output.clone())?;
        self.nodes.insert(name, Node { process: Some(process), ..Node::default() });
        Ok(())
    }

    /// Kills a node, and returns its process id.
    pub(crate) fn kill(&mut self, name: &str) -> Result<u32> {
        Ok(self.node(name).process.take().ok_or("the node is not running")?.0.id())
    }

    /// Sends a request, and waits until the node has carried it out.
    pub(crate) async fn ask(&mut self, name: &str, request: Request) -> Result {
        let node = self.node(name);
        node.is_done = false;
        let input = node.process.as_mut().and_then(|it| it.0.stdin.as_mut()).ok_or("no pipe")?;
        let line = serde_json::to_string(&request)?;
        writeln!(input, "{line}").map_err(|_| format!("{name} has ended unexpectedly"))?;
        self.wait(format!("{name} to answer {request:?}"), |it| it[name].is_done.then_some(()))
            .await
    }

    /// Records reports until `find` returns something. Fails after a timeout, or if a node crashes.
    pub(crate) async fn wait<T>(
        &mut self,
        what: impl Display,
        find: impl Fn(&Self) -> Option<T>,
    ) -> Result<T> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if let Some(found) = find(self) {
                return Ok(found);
            }
            let Ok(Some((pid, line))) = timeout_at(deadline, self.output.recv()).await else {
                break;
            };
            // What a killed process has still written is ignored.
            let is_sender = |node: &Node| node.process.as_ref().is_some_and(|it| it.0.id() == pid);
            if let Some((name, node)) = self.nodes.iter_mut().find(|(_, node)| is_sender(node)) {
                let line = line
                    .ok_or_else(|| format!("{name} ended unexpectedly in the wait for {what}"))?;
                node.record(serde_json::from_str(&line)?);
            }
        }
        Err(format!("timed out after {TIMEOUT:?} waiting for {what}").into())
    }

    /// The node that has led in the latest Raft term, and that term.
    pub(crate) fn leader(&self) -> Option<(&'static str, u64)> {
        let leaders = self.nodes.iter().filter_map(|(name, node)| Some((*name, node.led_in?)));
        leaders.max_by_key(|(_, term)| *term)
    }

    /// The names of the peers on which this node sees the tag that it looks for.
    pub(crate) fn found_by(&self, name: &str) -> Vec<&'static str> {
        let is_found = |peer: &Node| peer.id.is_some_and(|id| self[name].found.contains(&id));
        self.nodes.iter().filter(|(_, peer)| is_found(peer)).map(|(name, _)| *name).collect()
    }

    /// The orders that have been acknowledged to any trader.
    pub(crate) fn receipts(&self) -> impl Iterator<Item = &Receipt> {
        self.nodes.values().flat_map(|node| &node.receipts)
    }

    /// Prints a line with the time since the start.
    pub(crate) fn say(&self, text: impl Display) -> Result {
        Ok(writeln!(io::stdout(), "{:4.1} s  {text}", self.started.elapsed().as_secs_f64())?)
    }

    /// Prints the end of each node's log to standard error.
    pub(crate) fn print_logs(&self) -> io::Result<()> {
        for name in self.nodes.keys() {
            let log = fs::read_to_string(self.log(name)).unwrap_or_else(|error| error.to_string());
            let lines = Vec::from_iter(log.lines());
            let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
            writeln!(io::stderr(), "--- the log of {name} ---\n{end}")?;
        }
        Ok(())
    }

    fn log(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.log"))
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.nodes.get_mut(name).expect("the node has been started")
    }
}

impl Index<&str> for Cluster {
    type Output = Node;

    fn index(&self, name: &str) -> &Node {
        &self.nodes[name]
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        _ = fs::remove_dir_all(&self.dir);
    }
}

/// A process, and what it has reported since its start.
#[derive(Default)]
pub(crate) struct Node {
    /// `None` once it has been killed.
    process: Option<Process>,
    found: Vec<PeerId>,
    led_in: Option<u64>,
    is_done: bool,
    pub(crate) id: Option<PeerId>,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) loaded: Option<usize>,
    /// When it first committed an order after its latest election.
    pub(crate) first_commit: Option<SystemTime>,
    pub(crate) receipts: Vec<Receipt>,
    pub(crate) received: Vec<Fill>,
    pub(crate) replica: Option<Replica>,
}

impl Node {
    fn record(&mut self, report: Report) {
        match report {
            Report::Started { id, address } => (self.id, self.address) = (Some(id), Some(address)),
            Report::Found(peers) => self.found = peers,
            Report::Loaded { orders } => self.loaded = Some(orders),
            Report::Leads { term } => (self.led_in, self.first_commit) = (Some(term), None),
            Report::CommittedNewOrder(time) => self.first_commit = Some(time),
            Report::Acknowledged(receipt) => self.receipts.push(receipt),
            Report::Received(fill) => self.received.push(fill),
            Report::Holds(replica) => self.replica = Some(replica),
            Report::Done => self.is_done = true,
        }
    }
}

/// A child process. Dropping it ends it without warning: by SIGKILL, or its equivalent on Windows.
struct Process(Child);

impl Process {
    fn start(command: &mut Command, on_output: Sender<Output>) -> Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let pid = child.id();
        let lines = BufReader::new(child.stdout.take().ok_or("no pipe")?).lines();
        thread::spawn(move || {
            for line in lines.map_while(io::Result::ok) {
                _ = on_output.blocking_send((pid, Some(line)));
            }
            _ = on_output.blocking_send((pid, None));
        });
        Ok(Self(child))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// The id of a process, and a line of its standard output or `None` for the end.
type Output = (u32, Option<String>);
