//! Three group cores, connected by queues without delay.

use std::{collections::VecDeque, time::Duration};

use bytes::{BufMut as _, Bytes, BytesMut};
use mosaik_bench_support::steps::Case;
use mosaik_proto::{
    Core as _, Digest, Outbox, PeerId,
    discovery::Catalog,
    groups::{CoreInput, CoreOutput, Env, GroupConfig, GroupsCore, Input, Outcome, Output},
    ids::{GroupId, Side},
    links::{Path, Paths},
    raft::{LogIndex, Role},
    rng::Rng,
    streams::item,
    time::{Instant, Now, UnixMillis},
};
use mosaik_testkit::{
    net::{Network, pairs},
    peers::{self, edited, local, network},
};

const PAYLOAD: usize = 16;
const GROUP: GroupId = Digest::from_bytes([7; 32]);
const WALL: UnixMillis = UnixMillis(peers::WALL);

/// The request that a member submits in each step.
#[derive(Clone, Copy)]
pub(crate) enum Request {
    /// A batch of this many commands.
    Commands(u32),
    /// One linearizable read.
    Read,
}

struct Host {
    groups: GroupsCore,
    catalog: Catalog,
    paths: Paths,
    leads: bool,
    /// Reports of the state machine that the core has not received yet.
    reports: VecDeque<Input>,
}

pub(crate) struct Cluster {
    hosts: Vec<Host>,
    peers: Vec<PeerId>,
    now: Instant,
    net: Network,
    queue: VecDeque<(usize, CoreInput)>,
    out: Outbox<CoreOutput>,
    batch: BytesMut,
    request: Request,
    /// The index of the member that submits the requests.
    at: usize,
    executed: u64,
    committed: u64,
    read: u64,
    frames: u64,
}

impl Cluster {
    pub(crate) fn new(leader: bool, request: Request) -> Self {
        let entries = ["a", "b", "c"].map(|name| {
            edited(&mut local(name, network(), WALL.0), |draft| draft.groups().extend([GROUP]))
        });
        let peers: Vec<PeerId> = entries.iter().map(|entry| entry.id()).collect();
        let mut net = Network::default();
        pairs(3).for_each(|(a, b)| _ = net.connect(a, b));
        let host = |at: usize| {
            let (mut catalog, mut paths) = (Catalog::new(network(), peers[at]), Paths::default());
            entries.iter().for_each(|entry| catalog.set(entry.clone()));
            for other in (0..3).filter(|other| *other != at) {
                let side = if at < other { Side::Dialer } else { Side::Listener };
                let rtt = Duration::from_micros(50);
                paths.set(peers[other], net.link(at, other).map(|link| Path { link, rtt, side }));
            }
            let groups = GroupsCore::new(peers[at], Rng::new([at as u8; 32]));
            let reports = VecDeque::new();
            Host { groups, catalog, paths, leads: false, reports }
        };
        let mut cluster = Self {
            hosts: (0..3).map(host).collect(),
            peers: peers.clone(),
            now: Instant::from_millis(1),
            net,
            queue: VecDeque::new(),
            out: Outbox::new(),
            batch: BytesMut::new(),
            request,
            at: 0,
            executed: 0,
            committed: 0,
            read: 0,
            frames: 0,
        };
        cluster.bootstrap(leader);
        cluster
    }

    fn bootstrap(&mut self, leader: bool) {
        for at in 0..3 {
            let mut config = GroupConfig::new(GROUP, Digest::from("secret"));
            config.snapshots = true;
            self.input(at, Input::Join(Box::new(config)));
            for other in (0..3).filter(|other| *other != at) {
                let link = self.net.link(at, other).expect("all members are connected");
                let (peer, binding) = (self.peers[other], [link.0 as u8; 32]);
                self.handle(at, CoreInput::Connected { peer, link, binding });
            }
        }
        self.deliver();
        for _ in 0..100 {
            self.advance(Duration::from_millis(50));
        }
        let leads = self.hosts.iter().position(|host| host.leads).expect("a leader is elected");
        self.at = if leader { leads } else { (leads + 1) % 3 };
        // The other members become voters after the first command.
        self.execute(1);
        for _ in 0..100 {
            self.advance(Duration::from_millis(50));
        }
        assert_eq!(self.committed, 1, "the first command is committed");
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now + time;
        for at in 0..3 {
            if self.hosts[at].groups.deadline().is_some_and(|at| at <= self.now) {
                self.handle(at, CoreInput::Timeout);
            }
        }
        self.deliver();
    }

    fn input(&mut self, at: usize, input: Input) {
        self.handle(at, CoreInput::Input { group: GROUP, input });
    }

    fn handle(&mut self, at: usize, event: CoreInput) {
        let host = &mut self.hosts[at];
        let now = Now { mono: self.now, wall: WALL };
        let env = Env { now, catalog: &host.catalog, paths: &host.paths };
        let mut out = std::mem::take(&mut self.out);
        host.groups.handle(env, event, &mut out);
        for action in out.drain() {
            self.act(at, action);
        }
        self.out = out;
    }

    fn act(&mut self, at: usize, action: CoreOutput) {
        match action {
            CoreOutput::Open { link, channel } => {
                let (to, theirs) = self.net.open(link, (at, channel)).expect("the link exists");
                let accepted = CoreInput::Accepted { peer: self.peers[at], channel: theirs };
                self.queue.push_back((to, accepted));
            }
            CoreOutput::Write { channel, head, body } => {
                let bytes = (head.as_slice().len() + body.len()) as u32;
                let (_, (to, theirs)) = self.net.route((at, channel)).expect("the channel is open");
                self.queue.push_back((at, CoreInput::Drained { channel, bytes }));
                for chunk in [Bytes::copy_from_slice(head.as_slice()), body] {
                    if !chunk.is_empty() {
                        self.queue.push_back((to, CoreInput::Data { channel: theirs, chunk }));
                    }
                }
                self.frames += 1;
            }
            CoreOutput::Output { output, .. } => self.output(at, output),
            _ => {}
        }
    }

    fn output(&mut self, at: usize, output: Output) {
        let reports = &mut self.hosts[at].reports;
        match output {
            Output::Apply(applying) => reports.push_back(Input::Applied(applying.through())),
            Output::Outcome { count, outcome: Outcome::Committed { .. }, .. } => {
                self.committed += u64::from(count);
            }
            Output::Barrier(barrier) => reports.push_back(Input::BarrierReached(barrier)),
            Output::ReadReady(_) => self.read += 1,
            Output::TakeSnapshot { snapshot, head } => {
                let (bytes, digest) = (head.len() as u64, Digest::from("frozen"));
                reports.push_back(Input::SnapshotTaken { snapshot, bytes, digest });
            }
            Output::Status(status) => self.hosts[at].leads = status.role == Role::Leader,
            _ => {}
        }
    }

    fn deliver(&mut self) {
        loop {
            while let Some((to, event)) = self.queue.pop_front() {
                self.handle(to, event);
            }
            for at in 0..3 {
                // As with a real state machine, one report covers all entries applied since the last.
                let mut applied = LogIndex(0);
                while let Some(report) = self.hosts[at].reports.pop_front() {
                    match report {
                        Input::Applied(through) => applied = through,
                        other => self.input(at, other),
                    }
                }
                if applied > LogIndex(0) {
                    self.input(at, Input::Applied(applied));
                }
            }
            if self.queue.is_empty() && self.hosts.iter().all(|host| host.reports.is_empty()) {
                return;
            }
        }
    }

    fn execute(&mut self, count: u32) {
        self.batch.reserve(count as usize * (item::SHORT + PAYLOAD));
        for n in 0..count {
            let length = item::short(PAYLOAD).expect("the length fits a short prefix");
            self.batch.put_slice(&length);
            self.batch.put_bytes(n as u8, PAYLOAD);
        }
        let (first, data) = (self.executed, self.batch.split().freeze());
        self.executed += u64::from(count);
        self.input(self.at, Input::Execute { first, count, data });
    }
}

impl Case for Cluster {
    fn step(&mut self) {
        let before = self.committed + self.read;
        let expected = match self.request {
            Request::Commands(count) => {
                self.execute(count);
                u64::from(count)
            }
            Request::Read => {
                self.input(self.at, Input::Read(self.read));
                1
            }
        };
        self.deliver();
        assert_eq!(self.committed + self.read - before, expected);
    }

    fn messages(&self) -> Option<u64> {
        Some(self.frames)
    }
}
