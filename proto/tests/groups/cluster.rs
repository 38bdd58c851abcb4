//! A simulated cluster of group cores, with their links, hosts and clients.

mod host;
mod links;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use mosaik_group_host::{
    Effect,
    disk::{Contents, DiskError},
};
use mosaik_proto::{
    Core, Digest, Outbox, PeerId,
    discovery::{Catalog, SignedPeerEntry},
    groups::{
        CoreInput, CoreOutput, Counter, Env, GroupConfig, Input, MemberOptions, NodeInput,
        OperatorError, StoreFault,
    },
    ids::{ChannelId, GroupId, RequestId, Side},
    limits,
    links::{DownReason, Path},
    rng::Rng,
    streams::item,
    time::Instant,
};
use mosaik_testkit::{
    net::{End, Network, Queues, pair, pairs, random_delay, written},
    peers::{clock, id, network},
    seeds,
};

pub(crate) use self::host::Host;
use crate::invariants::Invariants;

/// A test command, identified by its sequence number in the cluster.
pub(crate) type Command = u64;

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
        let host = |at| Host::new(at, config(at), &rng);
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
        let saved = host.start(at, self.now, rng);
        self.publish(at);
        for other in self.known_to(at) {
            if let Some(entry) = saved.signed(&peer(other)) {
                self.hosts[at].catalog.set(entry.clone());
                self.step_core(at, CoreInput::PeerChanged(peer(other)));
            }
        }
        if let Some(process) = self.hosts[at].process {
            self.learn(at, NodeInput::Process(process));
        }
        self.open(at);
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

    /// Updates a host's record, and sends it over the host's links. Others get it when they connect.
    pub(crate) fn publish(&mut self, at: usize) {
        self.hosts[at].advertise(self.now);
        let entry = self.hosts[at].entry.signed().clone();
        self.hosts[at].catalog.set(entry);
        self.step_core(at, CoreInput::PeerChanged(peer(at)));
        for other in 0..self.hosts.len() {
            if other != at && self.net.link(at, other).is_some() {
                self.send_record(at, other);
            }
        }
    }

    fn send_record(&mut self, of: usize, to: usize) {
        let entry = self.hosts[of].entry.signed().clone();
        if self.hosts[to].catalog.signed(&peer(of)) != Some(&entry) {
            self.hosts[to].catalog.set(entry);
            self.feed(to, CoreInput::PeerChanged(peer(of)));
        }
    }

    fn open(&mut self, at: usize) {
        self.set_delays(at);
        self.hosts[at].join(self.now);
        self.run_driver(at);
        self.send_options(at);
    }

    /// Crashes a host, which loses its unfinished writes.
    pub(crate) fn crash(&mut self, at: usize) {
        (0..self.hosts.len()).for_each(|other| self.unlink(at, other));
        // The next process reuses the ids of channels that this one has closed.
        self.wires.discard(|(to, _)| to == at);
        let host = &mut self.hosts[at];
        host.groups = None;
        host.driver.crash();
        if self.trace {
            eprintln!("{:?} {at} crashes", self.now);
        }
    }

    /// Crashes a host, and restarts it from an earlier copy of its disk.
    pub(crate) fn restart_from(&mut self, at: usize, copy: Option<Contents>) {
        self.crash(at);
        self.hosts[at].disk.roll_back(copy);
        self.start(at);
    }

    /// Rejoins a member that has left the group.
    pub(crate) fn again(&mut self, at: usize) {
        assert!(self.hosts[at].closed);
        self.open(at);
    }

    /// Erases the disk of a stopped host.
    pub(crate) fn wipe(&mut self, at: usize) {
        assert!(!self.hosts[at].is_up());
        self.hosts[at].driver.delete_directory();
    }

    /// The host finds that its store is damaged, and sets the files aside.
    pub(crate) fn damage(&mut self, at: usize) {
        self.hosts[at].set_aside = Some(self.hosts[at].log.index());
        let fault = StoreFault::Damaged("a block is not what it was".into());
        self.input(at, Input::StoreFailed(fault));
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
        let host = &self.hosts[at];
        let number = host.sent.len() as u64 - u64::from(count);
        assert!(number < host.window.commands, "within the window of {:?}", host.window);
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

    /// Gives an event to a host's core, and then the answers that its driver has at once.
    pub(crate) fn feed(&mut self, at: usize, event: CoreInput) {
        self.step_core(at, event);
        self.run_driver(at);
    }

    fn run_driver(&mut self, at: usize) {
        while let Some(effect) = self.hosts[at].driver.poll(self.now) {
            match effect {
                Effect::Input(_, Input::StoreFailed(StoreFault::Failed(why)))
                    if why == DiskError::NoSnapshot.to_string() =>
                {
                    panic!("host {at} begins its log with a snapshot that was not staged");
                }
                Effect::Input(group, input) => {
                    if let Some(input) = self.hosts[at].tamper(input) {
                        self.step_core(at, CoreInput::Input { group, input });
                    }
                }
                Effect::Node(input) => self.step_core(at, input.into()),
                Effect::Record => self.publish(at),
                Effect::Done(_, _, job) => self.hosts[at].on_job(&job),
                Effect::Closed(_) => self.hosts[at].closed = true,
                Effect::Violation(what) => panic!("host {at}: {what}"),
            }
        }
    }

    fn set_delays(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let (least, most) = self.machine_delay;
        host.pace.latency = (least + host.slow, most + host.slow);
        host.disk.habits.delay = self.disk_delay;
    }

    /// Runs one step of a host's core and executes the resulting actions.
    fn step_core(&mut self, at: usize, event: CoreInput) {
        self.set_delays(at);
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
        self.hosts[at].driver.end_step(self.now);
        self.invariants.check(at, &self.hosts);
        // Report drained bytes only after all of the step's actions.
        let enough = |(_, bytes): &(&End, &u32)| u64::from(**bytes) >= limits::DRAIN_REPORT;
        while let Some((&(at, channel), &bytes)) = self.drained.iter().find(enough) {
            self.drained.remove(&(at, channel));
            self.step_core(at, CoreInput::Drained { channel, bytes });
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
                self.hosts[at].observe(&output);
                self.hosts[at].driver.output(self.now, of, None, output);
            }
            CoreOutput::Count(Counter::Violation(_)) => panic!("nobody here breaks the rules"),
            CoreOutput::Want(_)
            | CoreOutput::Unwant(_)
            | CoreOutput::Count(_)
            | CoreOutput::Left => {}
            CoreOutput::Node(output) => {
                self.hosts[at].node_outputs.push(output.clone());
                self.hosts[at].driver.node_output(output);
            }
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

    /// Runs the next event that is due before `end`. Returns false if there is none.
    pub(crate) fn step(&mut self, end: Instant) -> bool {
        let wires = self.wires.pending().map(|(at, to)| (at, 0, to));
        let nobody = ChannelId(0);
        let hosts = || self.hosts.iter().enumerate().filter(|(_, host)| host.is_up());
        let timers = hosts()
            .filter_map(|(at, host)| Some((host.groups.as_ref()?.deadline()?, 2, (at, nobody))));
        let drivers =
            hosts().filter_map(|(at, host)| Some((host.driver.deadline()?, 1, (at, nobody))));
        let next = wires
            .chain(timers)
            .chain(drivers)
            .filter(|(.., who)| !self.paused.contains(&who.0))
            .min();
        let Some((at, what, who)) = next.filter(|(at, ..)| *at <= end) else { return false };
        self.now = self.now.max(at);
        let host = who.0;
        match what {
            0 => self.deliver(who),
            1 => self.run_driver(host),
            _ => self.feed(host, CoreInput::Timeout),
        }
        true
    }
}
