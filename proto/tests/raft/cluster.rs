//! A simulated Raft cluster with its links and disks.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    Core, Outbox, PeerId,
    raft::{
        Action, Config, Input, Kind, LogIndex, Message, Origin, Position, RaftCore, ReplicaId,
        Role, Run, Snapshot, StorageId, Stored, Term, Ticket, Write,
    },
    rng::Rng,
    streams::item,
    time::Instant,
};
use mosaik_testkit::{
    net::{Network, Queues, pairs, random_delay},
    seeds,
};

use crate::invariants::Invariants;

/// An applied log entry: its index, term and data.
pub(crate) type Applied = (u64, u64, Bytes);

/// A simulated host: its Raft member while it runs, and the state that survives a crash.
pub(crate) struct Host {
    pub(crate) config: Config,
    pub(crate) raft: Option<RaftCore>,
    pub(crate) disk: Stored,
    pub(crate) applied: Vec<Applied>,
    pub(crate) reads: BTreeMap<u64, LogIndex>,
    wipes: u8,
}

impl Host {
    pub(crate) fn raft(&self) -> &RaftCore {
        self.raft.as_ref().expect("it runs")
    }

    pub(crate) fn commands(&self) -> Vec<u64> {
        let commands = self.applied.iter().filter(|(_, _, data)| data.len() == 8);
        commands.map(|(_, _, data)| u64::from_be_bytes(data[..].try_into().unwrap())).collect()
    }
}

pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) hosts: Vec<Host>,
    pub(crate) rng: Rng,
    pub(crate) invariants: Invariants,
    /// The links, and the partitions, which random faults do not reconnect.
    pub(crate) net: Network,
    /// Bytes of entries that were sent to each host.
    pub(crate) sent: BTreeMap<usize, usize>,
    /// Hosts that can send messages but receive none.
    pub(crate) deaf: BTreeSet<usize>,
    /// The messages in flight, by sender and receiver.
    wires: Queues<(usize, usize), Message>,
    /// The pending disk writes of each host.
    writes: Queues<usize, (Ticket, Write)>,
    fetches: Vec<(Instant, usize, LogIndex)>,
    pub(crate) delay: (Duration, Duration),
    pub(crate) disk_delay: (Duration, Duration),
    /// The proposed commands, keyed by the log position that a leader assigned.
    pub(crate) proposed: BTreeMap<(u64, u64), u64>,
    pub(crate) acknowledged: Vec<u64>,
    /// The last acknowledged log index. `asked` holds its value at the start of each read.
    acknowledged_to: u64,
    asked: BTreeMap<u64, u64>,
    pub(crate) refused: u64,
    next_command: u64,
    out: Outbox<Action>,
    pub(crate) trace: bool,
}

pub(crate) fn replica_id(host: usize, storage_id: u8) -> ReplicaId {
    let mut id = [storage_id; 16];
    id[0] = host as u8;
    ReplicaId { peer: PeerId::from_bytes([host as u8 + 1; 32]), id: StorageId(id) }
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Cluster {
    /// Creates connected hosts, of which the first bootstraps the cluster. No message is delivered
    /// yet.
    pub(crate) fn new(seed: u64, hosts: usize, durable: impl Fn(usize) -> bool) -> Self {
        let at = |config: &Config| usize::from(config.replica.id.0[0]);
        Self::with(seed, hosts, |config| Config { durable: durable(at(&config)), ..config })
    }

    /// Creates a cluster like `new`, but lets `config` adjust each member's configuration.
    pub(crate) fn with(seed: u64, hosts: usize, config: impl Fn(Config) -> Config) -> Self {
        let mut cluster = Self {
            now: Instant::from_millis(1),
            hosts: Vec::new(),
            rng: seeds::rng(seed),
            invariants: Invariants::default(),
            net: Network::default(),
            sent: BTreeMap::new(),
            deaf: BTreeSet::new(),
            wires: Queues::default(),
            writes: Queues::default(),
            fetches: Vec::new(),
            delay: (ms(1), ms(10)),
            disk_delay: (ms(1), ms(5)),
            proposed: BTreeMap::new(),
            acknowledged: Vec::new(),
            acknowledged_to: 0,
            asked: BTreeMap::new(),
            refused: 0,
            next_command: 0,
            out: Outbox::new(),
            trace: false,
        };
        for host in 0..hosts {
            let config = config(Config::new(replica_id(host, 0)));
            let rng = cluster.rng.fork(&format!("host {host}"));
            let raft = if host == 0 {
                RaftCore::found(config.clone(), rng, cluster.now)
            } else {
                RaftCore::new(config.clone(), Stored::default(), rng, cluster.now)
            };
            cluster.hosts.push(Host {
                config,
                raft: Some(raft),
                disk: Stored::default(),
                applied: Vec::new(),
                reads: BTreeMap::new(),
                wipes: 0,
            });
        }
        cluster.heal();
        cluster
    }

    // --- test operations -------------------------------------------------------------------

    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &RaftCore)> {
        self.hosts.iter().enumerate().filter_map(|(at, host)| Some((at, host.raft.as_ref()?)))
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leaders = self.running().filter(|(_, raft)| raft.role() == Role::Leader);
        leaders.max_by_key(|(_, raft)| raft.term()).map(|(at, _)| at)
    }

    /// Proposes a new command at a host. Returns true if it was appended.
    pub(crate) fn propose(&mut self, host: usize) -> bool {
        self.next_command += 1;
        let command = self.next_command;
        let mut data = item::short(8).unwrap().to_vec();
        data.extend(command.to_be_bytes());
        let before = self.proposed.len();
        let data = data.into();
        let (kind, origin, asker) = (Kind::Commands, Origin::default(), None);
        self.feed(host, Input::Propose { kind, count: 1, origin, data, asker });
        self.proposed.len() > before
    }

    /// Begins a read, which must cover everything acknowledged by now.
    pub(crate) fn read(&mut self, host: usize) -> u64 {
        let id = self.asked.len() as u64;
        self.asked.insert(id, self.acknowledged_to);
        self.feed(host, Input::Read { id });
        id
    }

    pub(crate) fn feed(&mut self, host: usize, event: Input) {
        let Some(raft) = &mut self.hosts[host].raft else { return };
        if self.trace {
            eprintln!("{:?} {host} < {event:?}", self.now);
        }
        raft.handle(self.now, event, &mut self.out);
        let actions: Vec<_> = self.out.drain().collect();
        for action in actions {
            if self.trace {
                eprintln!("{:?} {host} > {action:?}", self.now);
            }
            self.execute(host, action);
        }
        self.invariants.check(self.now, host, &self.hosts);
    }

    pub(crate) fn is_linked(&self, a: usize, b: usize) -> bool {
        self.net.link(a, b).is_some()
    }

    pub(crate) fn link(&mut self, a: usize, b: usize) {
        let both = self.hosts[a].raft.is_some() && self.hosts[b].raft.is_some();
        if both && !self.net.is_cut(a, b) && !self.is_linked(a, b) {
            self.net.connect(a, b);
            for (at, of) in [(a, b), (b, a)] {
                let (replica, can_vote) =
                    (self.hosts[of].config.replica, self.hosts[of].config.can_vote);
                self.feed(at, Input::Linked { replica, can_vote });
            }
        }
    }

    pub(crate) fn unlink(&mut self, a: usize, b: usize) {
        if let Some(link) = self.net.link(a, b) {
            self.net.disconnect(link);
            for (at, of) in [(a, b), (b, a)] {
                self.wires.discard(|wire| wire == (at, of));
                let replica = self.hosts[of].config.replica;
                self.feed(at, Input::Unlinked(replica));
            }
        }
    }

    /// Removes all partitions and connects every pair of hosts.
    pub(crate) fn heal(&mut self) {
        self.net.heal_all();
        pairs(self.hosts.len()).for_each(|(a, b)| self.link(a, b));
    }

    /// Cuts the hosts of one side off from the others.
    pub(crate) fn partition(&mut self, side: &[usize]) {
        self.net.split(self.hosts.len(), side).into_iter().for_each(|(a, b)| self.unlink(a, b));
    }

    /// Crashes a host. A random number of its pending writes complete, but are never reported.
    pub(crate) fn crash(&mut self, host: usize) {
        let done = self.rng.below(self.writes.messages(host).count() as u64 + 1) as usize;
        self.crash_after(host, done);
    }

    /// Crashes a host. The first `done` of its pending writes complete, but are never reported.
    pub(crate) fn crash_after(&mut self, host: usize, done: usize) {
        (0..self.hosts.len()).filter(|it| *it != host).for_each(|other| self.unlink(host, other));
        let it = &mut self.hosts[host];
        it.raft = None;
        for (_, write) in std::iter::from_fn(|| self.writes.pop(host)).take(done) {
            it.disk.apply(write).unwrap();
        }
        self.writes.discard(|of| of == host);
        self.fetches.retain(|(_, to, _)| *to != host);
        self.invariants.stopped(host);
    }

    /// Restarts a host from its disk. An in-memory host gets a new replica id.
    pub(crate) fn restart(&mut self, host: usize) {
        let rng = self.rng.fork(&format!("restart {host} {:?}", self.now));
        let it = &mut self.hosts[host];
        assert!(it.raft.is_none());
        if !it.config.durable {
            it.wipes += 1;
            it.config.replica = replica_id(host, it.wipes);
            it.disk = Stored::default();
        }
        // The state machine is rebuilt from the snapshot at the log's base.
        it.applied.retain(|(index, _, _)| *index <= it.disk.base.last.index.0);
        it.raft = Some(RaftCore::new(it.config.clone(), it.disk.clone(), rng, self.now));
        (0..self.hosts.len()).filter(|it| *it != host).for_each(|other| self.link(host, other));
    }

    /// Crashes a host and restarts it at once.
    pub(crate) fn reboot(&mut self, host: usize) {
        self.crash(host);
        self.restart(host);
    }

    /// Runs the simulation for `time`.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
        self.now = end;
    }

    /// Runs until the condition holds. Panics if that takes longer than `time`.
    pub(crate) fn until(&mut self, what: &str, time: Duration, holds: impl Fn(&Self) -> bool) {
        let end = self.now + time;
        while !holds(self) {
            assert!(self.step(end), "{what}: not within {time:?}\n{}", self.describe());
        }
    }

    pub(crate) fn describe(&self) -> String {
        let one = |(at, raft): (usize, &RaftCore)| {
            format!(
                "{at}: {:?} {:?} leader {:?} last {:?} commit {:?} durable {:?} voters {:?}\n",
                raft.role(),
                raft.term(),
                raft.leader(),
                raft.log().last(),
                raft.commit(),
                raft.durable(),
                raft.membership()
            )
        };
        self.running().map(one).collect()
    }

    // --- manual stepping -------------------------------------------------------------------

    /// Delivers messages until none are left, without firing timers.
    pub(crate) fn pump(&mut self) {
        for _ in 0..100_000 {
            self.write_all();
            let Some((_, (from, to))) = self.wires.pending().next() else { return };
            self.deliver_one(from, to);
        }
        panic!("they never stop to talk");
    }

    /// Delivers one message on each `(from, to)` pair in turn, completing all writes in between,
    /// until the condition holds.
    pub(crate) fn play(&mut self, wires: &[(usize, usize)], holds: impl Fn(&Self) -> bool) {
        for _ in 0..50 {
            for (from, to) in wires {
                if holds(self) {
                    return;
                }
                self.write_all();
                self.deliver_one(*from, *to);
            }
        }
        panic!("it does not come to that\n{}", self.describe());
    }

    /// Delivers the next message from one host to another; true if there was one.
    pub(crate) fn deliver_one(&mut self, from: usize, to: usize) -> bool {
        let Some(message) = self.wires.pop((from, to)) else { return false };
        self.feed(to, Input::Message { from: self.hosts[from].config.replica, message });
        true
    }

    /// The next message from one host to another.
    pub(crate) fn waiting(&self, from: usize, to: usize) -> Option<&Message> {
        self.wires.messages((from, to)).next()
    }

    /// Completes and reports the pending writes of all hosts.
    pub(crate) fn write_all(&mut self) {
        (0..self.hosts.len()).for_each(|host| self.write_of(host));
    }

    /// Completes and reports the pending writes of one host.
    pub(crate) fn write_of(&mut self, host: usize) {
        while self.writes.messages(host).next().is_some() {
            self.write_one(host);
        }
    }

    /// Completes and reports a host's oldest pending write.
    pub(crate) fn write_one(&mut self, host: usize) {
        if let Some((ticket, write)) = self.writes.pop(host) {
            self.hosts[host].disk.apply(write).unwrap();
            self.feed(host, Input::Persisted(ticket));
        }
    }

    /// Sets whether a host may vote and lead, and tells its connected peers.
    pub(crate) fn can_vote(&mut self, host: usize, can_vote: bool) {
        self.hosts[host].config.can_vote = can_vote;
        let replica = self.hosts[host].config.replica;
        self.feed(host, Input::CanVote(can_vote));
        for other in 0..self.hosts.len() {
            if other != host && self.is_linked(host, other) {
                self.feed(other, Input::Linked { replica, can_vote });
            }
        }
    }

    /// Advances time by ten seconds and fires only this host's timer, so that it starts an
    /// election.
    pub(crate) fn campaign(&mut self, host: usize) {
        self.now = self.now + Duration::from_secs(10);
        self.feed(host, Input::Timeout);
    }

    /// Makes a host campaign, and delivers all resulting messages.
    pub(crate) fn run_election(&mut self, host: usize) {
        self.campaign(host);
        self.pump();
    }

    /// Connects these hosts to each other and disconnects all others.
    pub(crate) fn island(&mut self, hosts: &[usize]) {
        for (a, b) in pairs(self.hosts.len()) {
            self.unlink(a, b);
            if hosts.contains(&a) && hosts.contains(&b) {
                self.net.heal(a, b);
                self.link(a, b);
            } else {
                self.net.cut(a, b);
            }
        }
    }

    /// Proposes a new command of this size.
    pub(crate) fn propose_large(&mut self, host: usize, bytes: usize) {
        self.next_command += 1;
        let mut data = item::long(bytes).to_vec();
        data.resize(item::LONG + bytes, self.next_command as u8);
        let data = data.into();
        let (kind, origin, asker) = (Kind::Commands, Origin::default(), None);
        self.feed(host, Input::Propose { kind, count: 1, origin, data, asker });
    }

    // --- simulation ------------------------------------------------------------------------

    /// Runs the next event that is due before `end`. Returns false if there is none.
    pub(crate) fn step(&mut self, end: Instant) -> bool {
        let (message, write) = (self.wires.pending().min(), self.writes.pending().min());
        let timer = self.running().filter_map(|(at, raft)| Some((raft.deadline()?, at))).min();
        let fetch = self.fetches.iter().map(|(at, host, _)| (*at, *host)).min();
        let next =
            [message.map(|m| m.0), timer.map(|t| t.0), write.map(|w| w.0), fetch.map(|f| f.0)];
        let Some(at) = next.into_iter().flatten().min().filter(|at| *at <= end) else {
            return false;
        };
        self.now = self.now.max(at);
        if let Some((_, (from, to))) = message.filter(|message| message.0 == at) {
            self.deliver_one(from, to);
        } else if let Some((_, host)) = write.filter(|write| write.0 == at) {
            self.write_one(host);
        } else if let Some((_, host)) = fetch.filter(|fetch| fetch.0 == at) {
            self.install(host);
        } else if let Some((_, host)) = timer {
            self.feed(host, Input::Timeout);
        }
        true
    }

    fn execute(&mut self, host: usize, action: Action) {
        match action {
            Action::Send { to, message } => {
                let Some(other) = self.hosts.iter().position(|h| h.config.replica == to) else {
                    return;
                };
                if let Message::Append(append) = &message {
                    let bytes: usize = append.runs.iter().map(|run| run.data.len()).sum();
                    *self.sent.entry(other).or_default() += bytes;
                }
                if self.is_linked(host, other) && !self.deaf.contains(&other) {
                    let at = self.now + random_delay(&mut self.rng, self.delay);
                    self.wires.push((host, other), at, message);
                }
            }
            Action::Persist { ticket, write } => {
                let at = self.now + random_delay(&mut self.rng, self.disk_delay);
                self.writes.push(host, at, (ticket, *write));
            }
            Action::Accepted { first, .. } => {
                self.proposed.insert((first.term.0, first.index.0), self.next_command);
            }
            Action::Refused(_) => self.refused += 1,
            Action::Apply(run) => self.apply(host, &run),
            Action::ReadReady { id, index } => {
                assert!(index.0 >= self.asked[&id], "host {host}: read {id} is stale");
                self.hosts[host].reads.insert(id, index);
            }
            Action::Fetch { base, .. } => {
                let at = self.now + Duration::from_millis(50);
                self.fetches.retain(|(_, to, _)| *to != host);
                self.fetches.push((at, host, base.index));
            }
            Action::Truncated(_) | Action::Role { .. } => {}
            Action::Faulty { replica, fault } => {
                panic!("{host} finds {replica:?} faulty: {fault:?}")
            }
        }
    }

    fn apply(&mut self, host: usize, run: &Run) {
        let mut contents: Vec<Bytes> = match run.kind {
            Kind::Commands => item::Items::new(run.data.clone()).map(Result::unwrap).collect(),
            _ => vec![run.data.clone()],
        };
        let leads = self.hosts[host].raft().role() == Role::Leader;
        for (at, data) in contents.drain(..).enumerate() {
            let index = run.first.0 + at as u64;
            let of_term = self.proposed.get(&(run.term.0, index)).copied();
            if let (true, Some(command)) = (leads, of_term) {
                self.acknowledged.push(command);
                self.acknowledged_to = self.acknowledged_to.max(index);
            }
            let it = &mut self.hosts[host];
            let last = it.applied.last().map_or(0, |(index, ..)| *index);
            assert_eq!(last + 1, index, "host {host} skips or repeats entries");
            it.applied.push((index, run.term.0, data));
        }
    }

    /// Completes a host's snapshot fetch from any running host that has committed far enough.
    fn install(&mut self, host: usize) {
        let at = self.fetches.iter().position(|(_, to, _)| *to == host).expect("it was asked for");
        let (_, _, base) = self.fetches.remove(at);
        let source = self.running().find(|(at, raft)| *at != host && raft.commit() >= base);
        let Some((source, _)) = source else { return };
        self.install_from(host, source);
    }

    /// Installs a snapshot of the applied state of `source` on `host`.
    pub(crate) fn install_from(&mut self, host: usize, source: usize) {
        let raft = self.hosts[source].raft();
        let (commit, of_term) = (raft.commit(), raft.term());
        let membership = raft.membership_at(commit).clone();
        let applied = self.hosts[source].applied.clone();
        let Some((index, term, _)) = applied.last().cloned() else { return };
        assert_eq!(index, commit.0);
        let last = Position { term: Term(term), index: LogIndex(index) };
        let commands = applied.iter().filter(|(_, _, data)| data.len() == 8).count() as u64;
        if self.hosts[host].raft().commit() < last.index {
            self.hosts[host].applied = applied;
            let snapshot = Snapshot { last, membership, commands, ..Snapshot::default() };
            self.feed(host, Input::Install { term: of_term, snapshot });
        }
    }
}
