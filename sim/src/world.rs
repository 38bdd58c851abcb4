//! The level 1 simulation: a queue of scheduled events, and the hosts that handle them.

mod eventual;
mod eventual_signals;
mod execute;
mod faults;
mod groups;
mod hostile;
mod process;
mod queries;
mod signatures;

use std::{fmt, mem, net::SocketAddr, time::Duration};

use mosaik_proto::{
    Outbox, PeerId,
    core::Core as _,
    crypto::SecretKey,
    discovery::Draft,
    groups::NodeOutput,
    ids::{ConsumerId, GroupId, ProducerId, RequestId, StreamId},
    internal::{invariants::Invariants, sorted::SortedMap},
    limits,
    node::{Event, Output},
    rng::Rng,
    time::Instant,
};

pub use self::eventual::Image;
use self::execute::Book;
pub use self::faults::{DiskFault, Fault};
pub use self::groups::Answer;
use crate::{
    checkers::{Checkers, signals::Signals},
    failure::Failure,
    fault_triggers::Traps,
    host::{ConsumerSpec, Host, NodeSpec, ProducerSpec, Running},
    net::{self, Effect, HostId, Net, Packet, Process},
    queue::Queue,
    trace::Trace,
};

/// The number of steps without time advancing after which a livelock is reported.
const STEPS_AT_ONCE: u64 = 2_000_000;

/// The number of steps per simulated second above which a message storm is reported.
const STEPS_PER_SECOND: u64 = 3_000_000;

/// The number of hosts from which that limit grows with the world.
const HOSTS_PER_LIMIT: u64 = 500;

/// The options of a world.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The options of the network.
    pub net: net::Options,
    /// Print every line of the trace to stderr.
    pub trace: bool,
}

/// A scheduled event.
#[derive(Debug)]
enum Task {
    Packet(Packet),
    Feed(Process, Event),
    Start(HostId),
    Timer(Process, u64),
    Thaw(Process),
    Produce(Process, ProducerId),
    Consume(Process, ConsumerId),
    GroupHost(Process),
    Clients(Process, GroupId),
    Status(Process, GroupId),
    /// A successful reply, which is checked after the step that made it.
    Confirmed(Process, GroupId, RequestId),
    Sync(Process, u64),
    Hostile(Process),
    Fault(Fault),
}

/// A seeded world of nodes.
pub struct World {
    now: Instant,
    rng: Rng,
    queue: Queue<Task>,
    hosts: Vec<Host>,
    net: Net,
    book: Book,
    replicas: eventual::Replicas,
    trace: Trace,
    checkers: Checkers,
    signals: Signals,
    out: Outbox<Output>,
    traps: Traps<Fault>,
    failure: Option<Failure>,
    /// The counter from which unique register values and command ids are drawn.
    values: u64,
    /// The results of requests that a test made directly, by request id.
    answers: SortedMap<u64, Answer>,
    /// How often a node has removed a peer from its catalog.
    removals: u64,
    steps: u64,
    steps_at_once: u64,
    /// The present second of the world, and the steps in it.
    second: (u64, u64),
}

impl World {
    /// An empty world.
    #[must_use]
    pub fn new(seed: u64, options: Options) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_be_bytes());
        let rng = Rng::new(bytes);
        Self {
            now: Instant::ZERO,
            queue: Queue::new(),
            hosts: Vec::new(),
            net: Net::new(&rng.fork("net"), options.net),
            book: Book::default(),
            replicas: eventual::Replicas::default(),
            trace: Trace::new(options.trace),
            checkers: Checkers::default(),
            signals: Signals::default(),
            out: Outbox::new(),
            traps: Traps::default(),
            failure: None,
            values: 0,
            answers: SortedMap::new(),
            removals: 0,
            steps: 0,
            steps_at_once: 0,
            second: (0, 0),
            rng,
        }
    }

    /// Adds a host; its process starts when the specification says.
    pub fn add_node(&mut self, spec: NodeSpec) -> HostId {
        let number = self.hosts.len();
        let key = SecretKey::from(self.rng.fork(&format!("key {number}")).bytes());
        let [_, b, c, d] = (number as u32 + 1).to_be_bytes();
        let addr = SocketAddr::from(([10, b, c, d], 4433));
        let id = self.net.add_host(key.public(), addr);
        let start = Instant::ZERO + spec.start;
        self.hosts.push(Host::new(id, key, addr, spec));
        self.queue.push(start.max(self.now), Task::Start(id));
        id
    }

    /// Gives a host a producer, now and after every restart.
    pub fn add_producer(&mut self, host: HostId, spec: ProducerSpec) {
        self.hosts[host.0].producers.push(spec.clone());
        if self.hosts[host.0].running.is_some() {
            self.open_producer(host, spec);
        }
    }

    /// Gives a host a consumer, now and after every restart.
    pub fn add_consumer(&mut self, host: HostId, spec: ConsumerSpec) {
        self.hosts[host.0].consumers.push(spec.clone());
        if self.hosts[host.0].running.is_some() {
            self.open_consumer(host, spec);
        }
    }

    /// Has every producer make this many more items.
    pub fn top_up(&mut self, items: u64) {
        self.top_up_where(items, |_, _| true);
    }

    /// Has the producers of one stream on one host make this many more items.
    pub fn offer(&mut self, host: HostId, stream: StreamId, items: u64) {
        self.top_up_where(items, |at, of| at == host && of == stream);
    }

    fn top_up_where(&mut self, items: u64, which: impl Fn(HostId, StreamId) -> bool) {
        for host in &mut self.hosts {
            let process = host.process();
            let Some(running) = &mut host.running else { continue };
            let id = host.id;
            let all = running.producers.iter_mut().filter(|(_, app)| which(id, app.spec.stream));
            for (producer, app) in all {
                if app.is_done() {
                    self.queue.push(self.now, Task::Produce(process, *producer));
                }
                app.top_up(items);
            }
        }
    }

    /// Makes items missed between two subscriptions failures too.
    pub const fn be_strict(&mut self) {
        self.checkers.order.strict = true;
    }

    /// Schedules a fault.
    pub fn schedule(&mut self, at: Instant, fault: Fault) {
        self.queue.push(at.max(self.now), Task::Fault(fault));
    }

    /// Injects `faults`, each after its delay, as soon as the `count`-th message from now on has
    /// arrived along a path. A message is everything that one step wrote to a channel.
    pub fn after_messages(
        &mut self,
        path: (HostId, HostId),
        count: u64,
        faults: Vec<(Duration, Fault)>,
    ) {
        self.traps.set(path, count, faults);
    }

    /// Returns true if all faults set with [`after_messages`](Self::after_messages) were triggered.
    #[must_use]
    pub const fn is_sprung(&self) -> bool {
        self.traps.are_sprung()
    }

    fn spring(&mut self, path: Option<(HostId, HostId)>) {
        for (delay, fault) in self.traps.count(path) {
            self.queue.push(self.now + delay, Task::Fault(fault));
        }
    }

    /// Does the next thing in the queue. `Ok(false)` if there is none.
    ///
    /// # Errors
    /// The first invariant violation, now or before.
    pub fn step(&mut self) -> Result<bool, Failure> {
        self.result()?;
        let Some((at, task)) = self.queue.pop() else { return Ok(false) };
        self.steps += 1;
        self.steps_at_once = if at > self.now { 0 } else { self.steps_at_once + 1 };
        if self.steps_at_once > STEPS_AT_ONCE {
            self.fail(Failure::safety(format_args!("livelock: time does not advance past {at:?}")));
        }
        self.now = self.now.max(at);
        let second = self.now.since(Instant::ZERO).as_secs();
        self.second =
            if second == self.second.0 { (second, self.second.1 + 1) } else { (second, 0) };
        let limit = STEPS_PER_SECOND * (self.hosts.len() as u64).div_ceil(HOSTS_PER_LIMIT).max(1);
        if self.second.1 > limit {
            self.fail(Failure::safety(format_args!(
                "message storm: more than {limit} steps in one second"
            )));
        }
        match task {
            Task::Packet(packet) => {
                let path = self.net.path_of(&packet);
                self.net.arrive(self.now, packet);
                self.absorb();
                self.spring(path);
            }
            Task::Feed(process, event) => self.feed(process, event),
            Task::Start(host) => self.start(host),
            Task::Timer(process, timer) => self.on_timer(process, timer),
            Task::Thaw(process) => self.on_thaw(process),
            Task::Produce(process, producer) => self.on_produce(process, producer),
            Task::Consume(process, consumer) => self.on_consume(process, consumer),
            Task::GroupHost(process) => self.wake_group_host(process),
            Task::Clients(process, group) => self.on_clients(process, group),
            Task::Status(process, group) => self.watch_status(process, group),
            Task::Confirmed(process, group, reply) => self.check_redundant(process, group, reply),
            Task::Sync(process, ticket) => self.on_sync(process, ticket),
            Task::Hostile(process) => self.on_hostile(process),
            Task::Fault(fault) => self.inject(fault),
        }
        self.result().map(|()| true)
    }

    /// Runs until the world's time is `until`.
    ///
    /// # Errors
    /// The first invariant violation.
    pub fn run_until(&mut self, until: Instant) -> Result<(), Failure> {
        while self.queue.next_at().is_some_and(|at| at <= until) {
            self.step()?;
        }
        self.now = self.now.max(until);
        self.result()
    }

    /// Runs for this long.
    ///
    /// # Errors
    /// The first invariant violation.
    pub fn run_for(&mut self, time: Duration) -> Result<(), Failure> {
        self.run_until(self.now + time)
    }

    /// Runs until `holds` succeeds, checking every 10 ms.
    ///
    /// # Errors
    /// Returns a checker's failure, or [`Failure::Liveness`] with the last error at `limit`.
    pub fn run_until_holds(
        &mut self,
        limit: Instant,
        holds: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<Instant, Failure> {
        self.poll(Duration::from_millis(10), limit, holds)
    }

    fn poll(
        &mut self,
        every: Duration,
        limit: Instant,
        mut holds: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<Instant, Failure> {
        loop {
            match holds(self) {
                Ok(()) => return Ok(self.now),
                Err(what) if self.now >= limit => {
                    return Err(Failure::Liveness(format!("by {limit:?}: {what}")));
                }
                Err(_) => self.run_for(every)?,
            }
        }
    }

    /// Changes a host's own entry.
    ///
    /// # Panics
    /// If the entry becomes too large.
    pub fn edit(&mut self, host: HostId, edit: impl FnOnce(&mut Draft<'_>)) {
        let this = &mut self.hosts[host.0];
        let wall = this.clock.read(self.now).wall;
        let process = this.process();
        let Some(running) = &mut this.running else { return };
        match running.entry.edit(wall, edit) {
            Ok(true) => {
                let entry = running.entry.signed().clone();
                self.queue.push(self.now, Task::Feed(process, Event::LocalEntry(entry)));
            }
            Ok(false) => {}
            Err(error) => panic!("the edited entry of {host} exceeds its limits: {error}"),
        }
    }

    /// Gives an event to a process and carries out its actions.
    fn feed(&mut self, process: Process, event: Event) {
        let host = &mut self.hosts[process.host.0];
        if host.boots != process.boot {
            return;
        }
        if host.hostile.is_some() {
            return self.feed_hostile(process, event);
        }
        let Some(running) = &mut host.running else { return };
        if running.frozen_until > self.now {
            return running.inbox.push(event);
        }
        self.trace.event(self.now, process.host, &event);
        self.signals.event(self.now, process.host, &event);
        let checked = self.checkers.event(process, &event);
        let is_shutdown = matches!(event, Event::Shutdown(_));
        let mut out = mem::take(&mut self.out);
        running.node.handle(host.clock.read(self.now), event, &mut out);
        running.invariant_checks.after_step(|check| running.node.check_invariants(check));
        self.check(checked);
        if is_shutdown {
            self.note_replica_closing(process);
        }
        let actions = out.iter().filter_map(|output| match output {
            Output::Action(action) => Some(action),
            _ => None,
        });
        self.checkers.groups.step(process, actions);
        for output in out.drain() {
            if let Output::Eventual { report, .. } = output {
                self.on_replica_report(process, report);
                continue;
            }
            if let Output::KeepAlive { link, mode } = output {
                self.net.set_keep_alive(self.now, process.host, link, mode);
            }
            if let Output::Groups(output) = output {
                if output == NodeOutput::RepeatSearch {
                    self.end_search(process);
                }
                self.hosts[process.host.0].group_host.node_output(output);
                continue;
            }
            let Output::Action(action) = output else { continue };
            self.trace.action(self.now, process.host, &action);
            self.signals.action(self.now, process.host, &action);
            self.note_last_announcement(process, &action);
            let checked = self.checkers.action(self.now, process, &action);
            self.check(checked);
            self.execute(process, action);
            if self.running(process).is_none() {
                // The process died in the middle of the step.
                break;
            }
        }
        self.hosts[process.host.0].group_host.end_step(self.now);
        self.run_group_host(process);
        self.out = out;
        self.arm(process);
        self.net.flush(self.now);
        self.absorb();
    }

    /// Rearms the timer of a process if its deadline has changed.
    fn arm(&mut self, process: Process) {
        let host = &mut self.hosts[process.host.0];
        let Some(running) = &mut host.running else { return };
        let deadline = running.node.deadline();
        if deadline == running.armed {
            return;
        }
        running.armed = deadline;
        running.timer += 1;
        if let Some(deadline) = deadline {
            let at = host.clock.world_time(deadline).max(self.now);
            self.queue.push(at, Task::Timer(process, running.timer));
        }
    }

    /// Schedules the effects of the network.
    fn absorb(&mut self) {
        for effect in self.net.take_effects() {
            match effect {
                Effect::At(at, packet) => self.queue.push(at, Task::Packet(packet)),
                Effect::Tell(process, event) => {
                    if let Some(event) = self.reported(process, event) {
                        self.queue.push(self.now, Task::Feed(process, event));
                    }
                }
                // Channels end as a whole at this level.
                Effect::Stopped(..) => {}
            }
        }
    }

    /// Coalesces `Drained` events as far as a real driver may. Other events pass through.
    fn reported(&mut self, process: Process, event: Event) -> Option<Event> {
        let Event::Drained { channel, bytes } = event else { return Some(event) };
        let Some(running) = self.running(process) else { return Some(event) };
        let drained = running.drained.entry(channel).or_default();
        *drained += bytes;
        let enough = u64::from(*drained) >= limits::DRAIN_REPORT;
        enough.then(|| Event::Drained { channel, bytes: mem::take(drained) })
    }

    fn running(&mut self, process: Process) -> Option<&mut Running> {
        let host = &mut self.hosts[process.host.0];
        if host.boots == process.boot { host.running.as_mut() } else { None }
    }

    fn check(&mut self, checked: Result<(), String>) {
        if let Err(what) = checked {
            self.fail(Failure::Safety(what));
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.trace.note(self.now, format_args!("{failure}"));
        let now = self.now;
        self.failure.get_or_insert_with(|| match failure {
            Failure::Safety(what) => Failure::Safety(format!("at {now:?}: {what}")),
            other => other,
        });
    }

    fn result(&self) -> Result<(), Failure> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn host_of(&self, peer: PeerId) -> Option<&Host> {
        self.hosts.iter().find(|host| host.peer == peer)
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "World(at {:?}, {} hosts, {} steps)", self.now, self.hosts.len(), self.steps)
    }
}
