//! Replicas with simulated channels and disks, which a test advances one message at a time.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Digest, Outbox, PeerId,
    collections::Blob,
    discovery::{Catalog, Draft, LocalEntry},
    eventual::{
        Action, Collection, Config, Content, Dot, Env, Event, Input, Loader, Replicas, Report,
        Status, Write, WriteError, Written,
    },
    groups::GroupKey,
    ids::GroupId,
    internal::header,
    links::{DownReason, Paths},
    rng::Rng,
    time::{Instant, Now, UnixMillis},
    wire::CloseCode,
};
use mosaik_testkit::{
    net::{End, Network, written},
    peers::{WALL, clock, network, numbered_key},
    seeds,
};

pub(super) const ID: GroupId = Digest::from_bytes([9; 32]);

pub(super) fn config(durable: bool) -> Config {
    let mut config = Config::new(GroupKey::from_secret("key"));
    config.durable = durable;
    config
}

/// The records and snapshots that a replica has asked to store, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    /// Each task's ticket and bytes, and whether it is a snapshot.
    pub(super) tasks: Vec<(u64, Bytes, bool)>,
    pub(super) synced: usize,
}

pub(super) struct Host {
    core: Replicas,
    catalog: Catalog,
    pub(super) entry: LocalEntry,
    pub(super) config: Config,
    pub(super) disk: Disk,
    /// The content that the reported changes add up to.
    pub(super) watched: Vec<(Blob, Blob)>,
    /// The concurrent values of each key, as read when it was last reported.
    conflicts: BTreeMap<Blob, Vec<Blob>>,
    pub(super) resets: usize,
    /// How far the wall clock is ahead, in milliseconds.
    pub(super) ahead: u64,
    /// The codes with which this host has closed channels.
    pub(super) closed: Vec<CloseCode>,
    pub(super) ticket: u64,
    pub(super) not_handed_over: u64,
    results: Vec<Result<Written, WriteError>>,
}

pub(super) struct Cluster {
    pub(super) hosts: Vec<Host>,
    pub(super) net: Network,
    pub(super) rng: Rng,
    pub(super) now: Instant,
    /// The bytes that have been written to all channels.
    pub(super) sent: usize,
    /// The events in flight to each end of a channel.
    queues: BTreeMap<End, VecDeque<Event>>,
}

impl Cluster {
    /// Starts replicas that know each other but are not connected.
    pub(super) fn new(seed: u64, configs: impl IntoIterator<Item = Config>) -> Self {
        let host = |(at, config)| {
            let mut entry = LocalEntry::new(network(), numbered_key(at), UnixMillis(WALL));
            entry.edit(UnixMillis(WALL), |draft| draft.add_group(ID)).unwrap();
            Host {
                core: Replicas::new(entry.id(), seeds::rng(0)),
                catalog: Catalog::new(network(), entry.id()),
                entry,
                config,
                disk: Disk::default(),
                watched: Vec::new(),
                conflicts: BTreeMap::new(),
                resets: 0,
                ahead: 0,
                closed: Vec::new(),
                ticket: 0,
                not_handed_over: 0,
                results: Vec::new(),
            }
        };
        let hosts = configs.into_iter().enumerate().map(host).collect();
        let (net, rng, queues) = (Network::default(), seeds::rng(seed), BTreeMap::new());
        let mut cluster = Self { hosts, net, rng, now: Instant::ZERO, sent: 0, queues };
        (0..cluster.hosts.len()).for_each(|at| cluster.edit(at, |_| ()));
        (0..cluster.hosts.len()).for_each(|at| cluster.restart(at, Disk::default()));
        cluster
    }

    /// Starts a full mesh.
    pub(super) fn connected(configs: impl IntoIterator<Item = Config>) -> Self {
        let mut cluster = Self::new(0, configs);
        mosaik_testkit::net::pairs(cluster.hosts.len()).for_each(|(a, b)| cluster.link(a, b));
        cluster.run(Duration::from_millis(100));
        cluster
    }

    pub(super) fn peer(&self, at: usize) -> PeerId {
        self.hosts[at].entry.id()
    }

    pub(super) fn replica(&self, at: usize) -> Option<&Collection> {
        self.hosts[at].core.get(&ID)
    }

    pub(super) fn content(&self, at: usize) -> &Content {
        self.replica(at).unwrap().content()
    }

    pub(super) fn status(&self, at: usize) -> Status {
        self.replica(at).unwrap().status()
    }

    /// Edits a host's record, and shows it to all others.
    pub(super) fn edit(&mut self, at: usize, edit: impl FnOnce(&mut Draft<'_>)) {
        self.hosts[at].entry.edit(clock(self.now).wall, edit).unwrap();
        let entry = self.hosts[at].entry.signed().clone();
        for other in (0..self.hosts.len()).filter(|other| *other != at) {
            self.hosts[other].catalog.set(entry.clone());
            self.feed(other, Event::PeerChanged(entry.id()));
        }
    }

    /// Kills a replica, and starts it again from `disk`.
    pub(super) fn restart(&mut self, at: usize, mut disk: Disk) {
        (0..self.hosts.len()).for_each(|other| self.cut(at, other));
        let mut loader = Loader::default();
        let first = disk.tasks.iter().rposition(|(.., snapshot)| *snapshot).unwrap_or(0);
        disk.tasks[first..].iter().for_each(|(_, bytes, _)| loader.feed(bytes).unwrap());
        disk.tasks.iter_mut().for_each(|(ticket, ..)| *ticket = 0);
        disk.synced = disk.tasks.len();
        self.hosts[at].disk = disk;
        self.open(at);
        self.input(at, Input::Loaded { state: loader.finish().unwrap(), log_bytes: 0 });
    }

    /// Replaces a replica that has no links by one that has not loaded its disk yet.
    pub(super) fn open(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.core = Replicas::new(host.entry.id(), Rng::new(self.rng.bytes()));
        host.watched = Vec::new();
        let config = Box::new(host.config.clone());
        self.input(at, Input::Open(config));
        self.input(at, Input::Watch(true));
    }

    pub(super) fn sync(&mut self, at: usize) {
        let disk = &mut self.hosts[at].disk;
        disk.synced = disk.tasks.len();
        let ticket = disk.tasks.last().map_or(0, |(ticket, ..)| *ticket);
        self.input(at, Input::Persisted(ticket));
    }

    pub(super) fn link(&mut self, a: usize, b: usize) {
        if self.net.link(a, b).is_none() {
            let (link, binding) = (self.net.connect(a, b), self.rng.bytes());
            self.feed(a, Event::Connected { peer: self.peer(b), link, binding });
            self.feed(b, Event::Connected { peer: self.peer(a), link, binding });
        }
    }

    /// Breaks the link between two hosts, and drops the data in flight.
    pub(super) fn cut(&mut self, a: usize, b: usize) {
        let Some(link) = self.net.link(a, b) else { return };
        self.net.disconnect(link);
        for (at, other) in [(a, b), (b, a)] {
            self.feed(at, Event::Disconnected(self.peer(other)));
            for end in self.net.ends(link, at) {
                self.net.close(end);
                self.queues.remove(&end);
                self.feed(at, Event::ChannelDown(end.1, DownReason::Lost));
            }
        }
    }

    pub(super) fn try_write(&mut self, at: usize, write: Write) -> Result<Written, WriteError> {
        self.input(at, Input::Write(vec![write]));
        self.hosts[at].results.pop().unwrap()
    }

    pub(super) fn write(&mut self, at: usize, write: Write) -> Dot {
        self.try_write(at, write).unwrap().dot
    }

    pub(super) fn input(&mut self, at: usize, input: Input) {
        self.feed(at, Event::Input(ID, input));
    }

    /// Gives `to` a frame as if `from` had sent it on their channel.
    pub(super) fn forge(&mut self, from: usize, to: usize, kind: u8, payload: &[u8]) {
        self.forge_bytes(from, to, &[&header(kind, payload.len() as u32), payload].concat());
    }

    pub(super) fn forge_bytes(&mut self, from: usize, to: usize, bytes: &[u8]) {
        for (_, channel) in self.net.ends(self.net.link(from, to).unwrap(), to) {
            self.feed(to, Event::Data(channel, Bytes::copy_from_slice(bytes)));
        }
    }

    /// Delivers the next message of a random channel to a host that `to` accepts, and returns it.
    pub(super) fn deliver(&mut self, to: impl Fn(usize) -> bool) -> Option<usize> {
        self.queues.retain(|_, queue| !queue.is_empty());
        let ends: Vec<End> = self.queues.keys().copied().filter(|end| to(end.0)).collect();
        let end = *ends.get(self.rng.below(ends.len() as u64) as usize)?;
        let queue = self.queues.get_mut(&end).unwrap();
        let mut event = queue.pop_front().unwrap();
        let sender = self.net.route(end).map(|(_, sender)| sender);
        match &mut event {
            Event::Data(channel, chunk) => {
                if chunk.len() > 1 && self.rng.chance(200_000) {
                    let rest = chunk.split_off(1 + self.rng.below(chunk.len() as u64 - 1) as usize);
                    queue.push_front(Event::Data(*channel, rest));
                }
                let bytes = chunk.len() as u32;
                sender.into_iter().for_each(|(at, id)| self.feed(at, Event::Drained(id, bytes)));
            }
            Event::ChannelDown(..) => drop(self.net.close(end)),
            _ => {}
        }
        self.feed(end.0, event);
        Some(end.0)
    }

    /// Lets time pass without delivering anything.
    pub(super) fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
        for at in 0..self.hosts.len() {
            if self.hosts[at].core.deadline().is_some_and(|deadline| deadline <= self.now) {
                self.feed(at, Event::Timeout);
                let next = self.hosts[at].core.deadline();
                assert!(next.is_none_or(|next| next > self.now), "the deadline does not move");
            }
        }
    }

    /// Delivers all messages without delay, for this long.
    pub(super) fn run(&mut self, time: Duration) {
        self.run_only(time, |_| true);
    }

    /// Like [`run`](Self::run), but the hosts that `to` rejects receive nothing.
    pub(super) fn run_only(&mut self, time: Duration, to: impl Fn(usize) -> bool) {
        let end = self.now + time;
        for _ in 0..20_000 {
            if self.deliver(&to).is_some() {
                continue;
            }
            let next = self.hosts.iter().filter_map(|host| host.core.deadline()).min();
            let next = next.filter(|next| *next <= end);
            self.wait(next.unwrap_or(end).since(self.now));
            if next.is_none() {
                return;
            }
        }
        panic!("the replicas never fall silent");
    }

    /// Runs until nothing is left to do, and asserts that all replicas are equal and silent.
    pub(super) fn settle(&mut self) {
        // A join that waits for an unreachable member is announced when it ends (EVT-23).
        let end = self.now + Duration::from_secs(65);
        while self.now < end && !(0..self.hosts.len()).all(|at| self.status(at).joined) {
            self.run(Duration::from_secs(1));
        }
        self.run(Duration::from_secs(3));
        let sent = self.sent;
        self.run(Duration::from_secs(600));
        assert_eq!(self.sent, sent, "an idle collection sends nothing");
        for at in 0..self.hosts.len() {
            assert_eq!(self.content(at), self.content(0), "replica {at} has diverged");
            assert!(self.status(at).synced);
            self.check_watched(at);
        }
    }

    pub(super) fn check_watched(&self, at: usize) {
        let watched = self.hosts[at].watched.iter().map(|(key, value)| (key, value));
        assert!(watched.eq(self.content(at).iter()), "the changes do not add up to the content");
        for (key, _) in self.content(at).iter() {
            let values = self.content(at).conflicts(key).iter().map(|entry| &entry.value);
            assert!(values.eq(&self.hosts[at].conflicts[key]), "EVT-40: a conflict is unreported");
        }
    }

    pub(super) fn feed(&mut self, at: usize, event: Event) {
        let (host, mut out, paths) = (&mut self.hosts[at], Outbox::new(), Paths::default());
        let now = Now { wall: UnixMillis(clock(self.now).wall.0 + host.ahead), mono: self.now };
        host.core.handle(Env { now, catalog: &host.catalog, paths: &paths }, event, &mut out);
        for action in out.drain() {
            match action {
                Action::Open(link, channel) => {
                    let Some(end) = self.net.open(link, (at, channel)) else { continue };
                    self.queues.insert(end, [Event::Accepted(self.peer(at), end.1)].into());
                }
                Action::Write(channel, head, body) => {
                    self.sent += head.len() + body.len();
                    self.send((at, channel), |id| Event::Data(id, written(head, &body)));
                }
                Action::Close(channel, code) => {
                    self.hosts[at].closed.push(code);
                    self.send((at, channel), |id| Event::ChannelDown(id, DownReason::Closed(code)));
                    self.net.close((at, channel));
                }
                Action::Report(_, report) => self.hosts[at].on_report(report),
                _ => {}
            }
        }
    }

    fn send(&mut self, from: End, event: impl FnOnce(mosaik_proto::ids::ChannelId) -> Event) {
        if let Some((_, to)) = self.net.route(from).filter(|(_, to)| self.net.route(*to).is_some())
        {
            self.queues.entry(to).or_default().push_back(event(to.1));
        }
    }
}

impl Host {
    fn read_conflicts(&mut self, key: &Blob) {
        let entries = self.core.get(&ID).map_or(&[][..], |it| it.content().conflicts(key));
        self.conflicts.insert(key.clone(), entries.iter().map(|it| it.value.clone()).collect());
    }

    fn on_report(&mut self, report: Report) {
        match report {
            Report::Written { results, ticket } => (self.results, self.ticket) = (results, ticket),
            Report::Persist { ticket, record } => self.disk.tasks.push((ticket, record, false)),
            Report::Snapshot { ticket, state } => {
                self.disk.tasks.push((
                    ticket,
                    state.snapshot().collect::<Vec<_>>().concat().into(),
                    true,
                ));
            }
            Report::NotHandedOver { writes } => self.not_handed_over = writes,
            Report::Reset => {
                let content = self.core.get(&ID).unwrap().content().iter();
                self.watched = content.map(|(key, value)| (key.clone(), value.clone())).collect();
                self.watched.clone().iter().for_each(|(key, _)| self.read_conflicts(key));
                self.resets += 1;
            }
            Report::Changes(changes) => {
                for change in changes {
                    self.read_conflicts(&change.key);
                    if let Some(before) = change.before {
                        assert!(self.watched.remove(change.index) == (change.key.clone(), before));
                    }
                    if let Some(after) = change.after {
                        self.watched.insert(change.index, (change.key, after));
                    }
                }
            }
            _ => {}
        }
    }
}
