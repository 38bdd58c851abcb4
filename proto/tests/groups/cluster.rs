//! A simulated cluster of group cores, with their links, disks, state machines and clients.

mod links;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    Core, Digest, Outbox, PeerId,
    discovery::{Catalog, LocalEntry, SignedPeerEntry},
    groups::{
        CoreInput, CoreOutput, Counter, Cursor, Env, GroupConfig, GroupsCore, Input, MemberOptions,
        NodeInput, NodeOutput, Notice, OperatorError, Outcome, Output, ProcessId, Status,
    },
    ids::{ChannelId, GroupId, RequestId, Side},
    limits,
    links::{DownReason, Path, Paths},
    raft::{Lineage, Role},
    rng::Rng,
    streams::item,
    time::Instant,
};
use mosaik_testkit::{
    net::{End, Network, Queues, pair, pairs, random_delay, written},
    peers::{WALL, clock, edited, id, local, network},
    seeds,
};

use crate::{
    disk::{Contents, Disk},
    invariants::Invariants,
    state_machine::{Done, Machine},
};

/// A test command, identified by its sequence number in the cluster.
pub(crate) type Command = u64;

/// A simulated node: its core while it runs, and the state that survives a crash.
pub(crate) struct Host {
    pub(crate) groups: Option<GroupsCore>,
    pub(crate) config: GroupConfig,
    /// The group's legacy id, if this host knows it.
    pub(crate) former: Option<GroupId>,
    /// The id of the host's next run, if its driver can prove the end of others.
    pub(crate) process: Option<ProcessId>,
    pub(crate) disk: Disk,
    pub(crate) machine: Machine,
    later: VecDeque<(Instant, Input)>,
    pub(crate) status: Option<Status>,
    /// The number of status updates that the core has reported.
    pub(crate) said: u64,
    pub(crate) log: Cursor,
    pub(crate) notices: Vec<Notice>,
    pub(crate) closed: bool,
    pub(crate) replies: Vec<Reply>,
    /// True if the host leaves barriers to the test.
    pub(crate) is_stuck: bool,
    /// Those barriers and the nested outputs since the last start that no test has taken yet.
    pub(crate) reports: Vec<Output>,
    /// The outputs of all groups since the last start.
    pub(crate) node_outputs: Vec<NodeOutput>,
    /// The commands submitted since the last start, in order.
    pub(crate) sent: Vec<Command>,
    pub(crate) window: (u64, u64),
    bytes: u64,
    pub(crate) outcomes: BTreeMap<Command, Outcome>,
    /// For each finished read, the number of commands passed to the state machine, or `None` if it
    /// failed.
    pub(crate) reads: BTreeMap<u64, Option<u64>>,
    pub(crate) entry: LocalEntry,
    catalog: Catalog,
    paths: Paths,
    lives: u64,
}

impl Host {
    pub(crate) fn is_up(&self) -> bool {
        self.groups.is_some()
    }

    /// Resets the volatile state when the host joins the group.
    fn begin(&mut self) {
        self.machine = Machine::default();
        (self.status, self.closed, self.window, self.bytes) = (None, false, (0, 0), 0);
        self.sent.clear();
        self.replies.clear();
    }

    /// GRP-178, GRP-179: these hosts follow the contract, whatever the faults.
    fn on_notice(&mut self, notice: Notice) {
        let blames_host = matches!(
            notice,
            Notice::Unlisted | Notice::NotDurable | Notice::ReplicaIdReused | Notice::SeedReused
        );
        assert!(!blames_host, "a false notice: {notice}");
        self.notices.push(notice);
    }

    pub(crate) fn status(&self) -> &Status {
        self.status.as_ref().expect("a member says what it is")
    }

    pub(crate) fn leads(&self) -> bool {
        let leads = || self.status.as_ref().is_some_and(|status| status.role == Role::Leader);
        self.is_up() && !self.closed && leads()
    }

    pub(crate) fn lineage(&self) -> Option<Lineage> {
        self.status.as_ref()?.lineage
    }
}

/// The result of an operator request.
pub(crate) type Reply = (RequestId, Result<(), OperatorError>);

/// A message in flight. Messages on one channel arrive in order.
#[derive(Debug)]
enum Message {
    Opened,
    Data(Bytes),
    Closed,
}

pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) hosts: Vec<Host>,
    pub(crate) rng: Rng,
    pub(crate) invariants: Invariants,
    pub(crate) net: Network,
    /// Pairs that have never had each other in their catalogs.
    pub(crate) strangers: BTreeSet<(usize, usize)>,
    /// Hosts whose process is stopped, with their links up.
    pub(crate) paused: BTreeSet<usize>,
    /// The additional delay of messages to these hosts.
    pub(crate) queueing: BTreeMap<usize, Duration>,
    /// The messages in flight to each channel end.
    wires: Queues<End, Message>,
    /// Bytes sent but not yet reported to the core. Drivers may hold back a report of the last few.
    drained: BTreeMap<End, u32>,
    next_command: Command,
    pub(crate) delay: (Duration, Duration),
    pub(crate) disk_delay: (Duration, Duration),
    pub(crate) machine_delay: (Duration, Duration),
    /// The host that submitted each command.
    pub(crate) executed: BTreeMap<Command, usize>,
    pub(crate) trace: bool,
    has_autopilot: bool,
}

const fn us(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

pub(crate) fn peer(host: usize) -> PeerId {
    id(&name(host))
}

fn name(host: usize) -> String {
    char::from(b'a' + host as u8).to_string()
}

pub(crate) fn group() -> GroupId {
    Digest::from("the group")
}

pub(crate) fn config() -> GroupConfig {
    GroupConfig { restartable: true, ..GroupConfig::new(group(), Digest::from("the secret")) }
}

impl Cluster {
    /// Creates a cluster of running hosts that are all connected.
    pub(crate) fn new(seed: u64, hosts: usize, config: impl Fn(usize) -> GroupConfig) -> Self {
        let mut cluster = Self::apart(seed, hosts, config);
        cluster.heal();
        cluster
    }

    /// Creates a connected cluster in which all hosts follow one leader.
    pub(crate) fn elected(seed: u64, hosts: usize, config: impl Fn(usize) -> GroupConfig) -> Self {
        let mut cluster = Self::new(seed, hosts, config);
        cluster.until("a leader", crate::SECOND, Self::is_formed);
        cluster
    }

    /// Creates a cluster of running hosts that are not connected yet.
    pub(crate) fn apart(seed: u64, hosts: usize, config: impl Fn(usize) -> GroupConfig) -> Self {
        let rng = seeds::rng(seed);
        let host = |at: usize| Host {
            groups: None,
            config: config(at),
            former: None,
            process: None,
            disk: Disk::new(rng.fork(&format!("disk {at}"))),
            machine: Machine::default(),
            later: VecDeque::new(),
            status: None,
            said: 0,
            log: Cursor::default(),
            notices: Vec::new(),
            closed: false,
            replies: Vec::new(),
            is_stuck: false,
            reports: Vec::new(),
            node_outputs: Vec::new(),
            sent: Vec::new(),
            window: (0, 0),
            bytes: 0,
            outcomes: BTreeMap::new(),
            reads: BTreeMap::new(),
            entry: local(&name(at), network(), WALL),
            catalog: Catalog::new(network(), peer(at)),
            paths: Paths::default(),
            lives: 0,
        };
        let mut cluster = Self {
            now: Instant::from_millis(1),
            hosts: (0..hosts).map(host).collect(),
            invariants: Invariants::default(),
            net: Network::default(),
            strangers: pairs(hosts).collect(),
            paused: BTreeSet::new(),
            queueing: BTreeMap::new(),
            wires: Queues::default(),
            drained: BTreeMap::new(),
            next_command: 0,
            delay: (us(200), us(2_000)),
            disk_delay: (us(500), us(5_000)),
            machine_delay: (us(10), us(1_000)),
            executed: BTreeMap::new(),
            trace: std::env::var("TRACE").is_ok(),
            has_autopilot: true,
            rng,
        };
        pairs(hosts).for_each(|(a, b)| cluster.net.cut(a, b));
        (0..hosts).for_each(|at| cluster.start(at));
        cluster
    }

    /// Turns autopilot off on all hosts, so that an even number of them can vote (RAFT-44).
    pub(crate) fn stop_autopilot(&mut self) {
        self.has_autopilot = false;
        for at in 0..self.hosts.len() {
            self.send_options(at);
        }
    }

    fn send_options(&mut self, at: usize) {
        if !self.has_autopilot && self.hosts[at].is_up() {
            let mut options = MemberOptions::default();
            options.autopilot = false;
            self.input(at, Input::Options(options));
        }
    }

    // --- starts and crashes ----------------------------------------------------------------

    /// Starts a host from its disk, if it has one.
    pub(crate) fn start(&mut self, at: usize) {
        let rng = self.rng.fork(&format!("life {at} {}", self.hosts[at].lives));
        let host = &mut self.hosts[at];
        assert!(!host.is_up());
        host.lives += 1;
        host.reports.clear();
        host.node_outputs.clear();
        host.groups = Some(GroupsCore::new(peer(at), rng));
        host.begin();
        host.catalog = Catalog::new(network(), peer(at));
        host.paths = Paths::default();
        let (id, former) = (host.config.id, host.former);
        let entry = edited(&mut host.entry, |draft| {
            draft.groups().clear();
            draft.groups().extend([id].into_iter().chain(former));
        });
        let config = GroupConfig { alias: former, ..host.config.clone() };
        let all: Vec<_> =
            self.known_to(at).into_iter().map(|it| self.hosts[it].entry.signed().clone()).collect();
        all.into_iter().for_each(|entry| self.hosts[at].catalog.set(entry));
        self.know(at, &entry);
        if let Some(process) = self.hosts[at].process {
            self.learn(at, NodeInput::Process(process));
        }
        self.input(at, Input::Join(Box::new(config.clone())));
        self.send_options(at);
        if config.durable {
            self.load(at);
        }
        (0..self.hosts.len()).for_each(|other| self.link(at, other));
    }

    /// Drops a host's record from the catalog of `at`, but keeps their connection.
    pub(crate) fn drop_record(&mut self, at: usize, of: usize) {
        let mut catalog = Catalog::new(network(), peer(at));
        let kept = (0..self.hosts.len()).filter(|host| *host != of);
        for entry in kept.filter_map(|host| self.hosts[at].catalog.signed(&peer(host))) {
            catalog.set(entry.clone());
        }
        self.hosts[at].catalog = catalog;
        self.feed(at, CoreInput::PeerChanged(peer(of)));
    }

    /// Puts this entry of a host into the catalog of every host that knows it.
    pub(crate) fn know(&mut self, at: usize, entry: &SignedPeerEntry) {
        for other in self.known_to(at) {
            self.hosts[other].catalog.set(entry.clone());
            if other != at {
                self.feed(other, CoreInput::PeerChanged(peer(at)));
            }
        }
    }

    /// Opens a host's storage, which reports its contents to the core after a delay.
    fn load(&mut self, at: usize) {
        let after = random_delay(&mut self.rng, self.disk_delay);
        self.hosts[at].disk.open(self.now + after);
    }

    /// Crashes a host, which loses its unfinished writes.
    pub(crate) fn crash(&mut self, at: usize) {
        (0..self.hosts.len()).for_each(|other| self.unlink(at, other));
        // The next process reuses the ids of channels that this one has closed.
        self.wires.discard(|(to, _)| to == at);
        let host = &mut self.hosts[at];
        host.groups = None;
        host.disk.crash(&mut self.rng);
        if self.trace {
            eprintln!("{:?} {at} crashes", self.now);
        }
    }

    /// Crashes a host, and restarts it from an earlier copy of its disk.
    pub(crate) fn restart_from(&mut self, at: usize, copy: Option<Contents>) {
        self.crash(at);
        self.hosts[at].disk.put_back(copy);
        self.start(at);
    }

    /// Rejoins a member that has left the group.
    pub(crate) fn again(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        assert!(host.closed);
        host.begin();
        let config = host.config.clone();
        self.input(at, Input::Join(Box::new(config.clone())));
        self.send_options(at);
        if config.durable {
            self.load(at);
        }
    }

    // --- client operations -----------------------------------------------------------------

    /// Submits a new command at a host and returns its number.
    pub(crate) fn execute(&mut self, at: usize) -> Command {
        self.execute_many(at, 1)
    }

    /// Submits a batch of `count` commands and returns the number of the first.
    pub(crate) fn execute_many(&mut self, at: usize, count: u32) -> Command {
        self.execute_padded(at, count, &[])
    }

    /// Like [`execute_many`](Self::execute_many), with these bytes at the end of each command.
    pub(crate) fn execute_padded(&mut self, at: usize, count: u32, padding: &[u8]) -> Command {
        let first = self.next_command;
        let mut data = Vec::new();
        for command in first..first + u64::from(count) {
            item::append(&mut data, &[&command.to_be_bytes(), padding].concat());
            self.executed.insert(command, at);
            self.hosts[at].sent.push(command);
        }
        self.next_command += u64::from(count);
        let host = &mut self.hosts[at];
        host.bytes += data.len() as u64;
        let number = host.sent.len() as u64 - u64::from(count);
        assert!(number < host.window.0, "within the window of {:?}", host.window);
        self.input(at, Input::Execute { first: number, count, data: data.into() });
        first
    }

    pub(crate) fn input(&mut self, at: usize, input: impl Into<Input>) {
        self.feed(at, CoreInput::Input { group: self.hosts[at].config.id, input: input.into() });
    }

    pub(crate) fn learn(&mut self, at: usize, input: impl Into<CoreInput>) {
        self.feed(at, input.into());
    }

    // --- simulation ------------------------------------------------------------------------

    /// Runs one step of a host's core and executes the resulting actions.
    pub(crate) fn feed(&mut self, at: usize, event: CoreInput) {
        if self.trace && !matches!(event, CoreInput::Data { .. } | CoreInput::Drained { .. }) {
            eprintln!("{:?} {at} < {event:?}", self.now);
        }
        let host = &mut self.hosts[at];
        let Some(groups) = &mut host.groups else { return };
        let env = Env { now: clock(self.now), catalog: &host.catalog, paths: &host.paths };
        let mut out = Outbox::new();
        groups.handle(env, event, &mut out);
        for action in out.drain().collect::<Vec<_>>() {
            self.act(at, action);
        }
        self.invariants.check(at, &self.hosts);
        // Report drained bytes only after all of the step's actions.
        let enough = |(_, bytes): &(&End, &u32)| u64::from(**bytes) >= limits::DRAIN_REPORT;
        while let Some((&(at, channel), &bytes)) = self.drained.iter().find(enough) {
            self.drained.remove(&(at, channel));
            self.feed(at, CoreInput::Drained { channel, bytes });
        }
    }

    fn act(&mut self, at: usize, action: CoreOutput) {
        if self.trace && !matches!(action, CoreOutput::Write { .. } | CoreOutput::Count(_)) {
            eprintln!("{:?} {at} > {action:?}", self.now);
        }
        match action {
            CoreOutput::Open { link, channel } => {
                self.net.open(link, (at, channel));
                self.send((at, channel), Message::Opened);
            }
            CoreOutput::Write { channel, head, body } => {
                let bytes = written(head, &body);
                let drained = bytes.len() as u32;
                self.send((at, channel), Message::Data(bytes));
                *self.drained.entry((at, channel)).or_default() += drained;
            }
            CoreOutput::Close { channel, .. } => {
                self.send((at, channel), Message::Closed);
                self.net.close((at, channel));
                self.drained.remove(&(at, channel));
            }
            CoreOutput::Output { group: of, output } => {
                assert_eq!(of, self.hosts[at].config.id);
                // These draw no random delays, so that a new one does not change a seed's run.
                match output {
                    Output::Barrier(barrier) if !self.hosts[at].is_stuck => {
                        self.soon(at, Input::BarrierReached(barrier))
                    }
                    Output::Barrier(_)
                    | Output::Storage(_)
                    | Output::Machine(_)
                    | Output::Limits(_)
                    | Output::Deletion(_)
                    | Output::Admin(_) => self.hosts[at].reports.push(output),
                    output => self.output(at, output),
                }
            }
            CoreOutput::Count(Counter::Violation(_)) => panic!("nobody here breaks the rules"),
            CoreOutput::Want(_)
            | CoreOutput::Unwant(_)
            | CoreOutput::Count(_)
            | CoreOutput::Left => {}
            CoreOutput::Node(output) => self.hosts[at].node_outputs.push(output),
        }
    }

    /// Sends a message to the other end of a channel, with a random delay.
    fn send(&mut self, from: End, message: Message) {
        let Some((_, to)) = self.net.route(from) else { return };
        let queued = self.now + self.queueing.get(&to.0).copied().unwrap_or_default();
        self.wires.push(to, queued + random_delay(&mut self.rng, self.delay), message);
    }

    fn deliver(&mut self, to: End) {
        let Some(message) = self.wires.pop(to) else { return };
        let (at, channel) = to;
        match message {
            Message::Opened => {
                let Some((_, (from, _))) = self.net.route(to) else { return };
                self.feed(at, CoreInput::Accepted { peer: peer(from), channel });
            }
            Message::Data(chunk) if self.net.route(to).is_some() => {
                self.feed(at, CoreInput::Data { channel, chunk });
            }
            Message::Data(_) => {}
            Message::Closed => {
                self.wires.discard(|end| end == to);
                if self.net.close(to) {
                    self.feed(at, CoreInput::ChannelDown { channel, reason: DownReason::Lost });
                }
            }
        }
    }

    fn output(&mut self, at: usize, output: Output) {
        let disk = random_delay(&mut self.rng, self.disk_delay);
        let work = random_delay(&mut self.rng, self.machine_delay);
        let (disk, work) = (self.now + disk, self.now + work);
        let host = &mut self.hosts[at];
        match output {
            Output::Persist { ticket, write } => host.disk.write(disk, ticket, *write),
            Output::RememberBoot { replica, boot } => host.disk.remember(replica, boot),
            Output::Wipe => host.disk.renew(disk),
            Output::Apply(applying) => host.machine.apply(work, applying),
            Output::Reset => host.machine.reset(),
            Output::TakeDigest(entry) => host.machine.take_digest(work, entry),
            Output::TakeSnapshot { snapshot, head } => {
                host.machine.take_snapshot(work, *snapshot, head)
            }
            Output::Install { snapshot, bytes, digest, .. } => {
                host.machine.install(work, *snapshot, bytes, digest);
            }
            Output::Compact(last) if host.config.durable => host.disk.compact(disk, last),
            Output::ReadChunk { read, last, chunk } => {
                let data = host.machine.chunk(last, chunk);
                self.soon(at, Input::Chunk { read, data });
            }
            Output::FetchBegin { snapshot, .. } => {
                host.machine.fetched = Some((*snapshot, Vec::new()));
            }
            Output::FetchChunk(chunk) => {
                if let Some((_, fetched)) = &mut host.machine.fetched {
                    fetched.extend(chunk);
                }
                self.soon(at, Input::ChunkKept);
            }
            Output::FetchCancel => host.machine.fetched = None,
            Output::Outcome { first, count, outcome } => {
                for at in 0..u64::from(count) {
                    let command = host.sent[(first + at) as usize];
                    let outcome = match outcome {
                        Outcome::Committed { index } => {
                            Outcome::Committed { index: (index.0 + at).into() }
                        }
                        other => other,
                    };
                    let before = host.outcomes.insert(command, outcome);
                    assert_eq!(before, None, "{command} ends once");
                }
            }
            Output::Status(status) => (host.status, host.said) = (Some(*status), host.said + 1),
            Output::LogPosition(log) => host.log = log,
            Output::Notice(notice) => host.on_notice(notice),
            Output::Window { commands, bytes } => host.window = (commands, bytes),
            Output::ReadReady(id) => {
                host.reads.insert(id, Some(host.machine.handed()));
            }
            Output::ReadFailed(id) => {
                host.reads.insert(id, None);
            }
            Output::Closed => host.closed = true,
            Output::Reply { request, result } => host.replies.push((request, result)),
            _ => {}
        }
    }

    /// Queues an input that the core handles after the current step.
    fn soon(&mut self, at: usize, input: Input) {
        self.hosts[at].later.push_back((self.now, input));
    }

    /// Runs the next event that is due before `end`. Returns false if there is none.
    pub(crate) fn step(&mut self, end: Instant) -> bool {
        let wires = self.wires.pending().map(|(at, to)| (at, 0, to));
        let nobody = ChannelId(0);
        let hosts = || self.hosts.iter().enumerate().filter(|(_, host)| host.is_up());
        let timers = hosts()
            .filter_map(|(at, host)| Some((host.groups.as_ref()?.deadline()?, 3, (at, nobody))));
        let disks = hosts().filter_map(|(at, host)| Some((host.disk.next()?, 1, (at, nobody))));
        let jobs = hosts().filter_map(|(at, host)| Some((host.machine.next()?, 2, (at, nobody))));
        let later = hosts().filter_map(|(at, h)| Some((h.later.front()?.0, 4, (at, nobody))));
        let wires = wires.chain(later);
        let next = wires
            .chain(timers)
            .chain(disks)
            .chain(jobs)
            .filter(|(.., who)| !self.paused.contains(&who.0))
            .min();
        let Some((at, what, who)) = next.filter(|(at, ..)| *at <= end) else { return false };
        self.now = self.now.max(at);
        let host = who.0;
        match what {
            0 => self.deliver(who),
            1 => {
                if let Some(input) = self.hosts[host].disk.work() {
                    self.on_disk(host, input);
                }
            }
            2 => match self.hosts[host].machine.work() {
                Done::Said(input) => self.input(host, input),
                Done::Whole(taken, install) => self.on_whole(host, taken, install),
            },
            4 => {
                let input = self.hosts[host].later.pop_front().map(|(_, input)| input);
                input.into_iter().for_each(|input| self.input(host, input));
            }
            _ => self.feed(host, CoreInput::Timeout),
        }
        true
    }
}
