//! A network of nodes that call and serve a function in virtual time. Tests can drop a link after a
//! given number of messages.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Digest, Outbox, PeerId, discovery,
    functions::{CallerConfig, Demands, Failure, HandlerConfig, Report, Request, Returned, Terms},
    ids::{CallId, CallerId, FunctionId},
    limits,
    node::{Action, Config, Event, NodeCore, Output},
    streams,
    time::Instant,
    wire::CloseCode,
};
use mosaik_testkit::{
    net::Nodes,
    peers::{clock, local, network},
};

/// The names of the nodes. The first one is the caller.
const NAMES: [&str; 4] = ["m", "b", "x", "c"];
/// The one-way delay of a message.
const DELAY: Duration = Duration::from_millis(1);

/// How a simulated handler responds to calls.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Conduct {
    /// Returns the argument after this time.
    Echo(Duration),
    /// Returns an application error.
    Fails,
    /// After this delay, returns an application error if the argument is `bad`, and otherwise
    /// echoes it.
    Picky(Duration),
    /// Returns the largest possible response.
    Large,
    Panics,
    /// Never responds to a call.
    Silent,
}

/// The simulated nodes, and a record of what their applications observed.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) nodes: Nodes,
    pub(crate) conduct: Vec<Conduct>,
    /// A node whose link is to be dropped, and the number of writes left until then.
    pub(crate) cut: Option<(usize, usize)>,
    /// The node and the argument of each call that ran.
    pub(crate) ran: Vec<(usize, Bytes)>,
    pub(crate) abandoned: Vec<usize>,
    pub(crate) drained: Vec<usize>,
    /// The node at which each span of a call or an item arrived.
    pub(crate) spans: Vec<usize>,
    /// The node at which each batch of items arrived.
    pub(crate) delivered: Vec<usize>,
    pub(crate) answers: BTreeMap<u64, (Duration, Result<Returned, Failure>)>,
    /// The number of handlers that the caller knows.
    pub(crate) known: usize,
    /// The node that sent each probe.
    pub(crate) probed: Vec<usize>,
    /// The reports that a transport took bytes, while they are withheld as if no peer read anything.
    pub(crate) undrained: Option<Vec<(usize, Event)>>,
    /// The paused nodes, and the events that wait for each.
    paused: BTreeMap<usize, Vec<Event>>,
}

pub(crate) fn function() -> FunctionId {
    "echo".into()
}

pub(crate) fn idempotent(timeout: u64) -> Terms {
    Terms { is_idempotent: true, ..terms(timeout) }
}

pub(crate) fn terms(timeout: u64) -> Terms {
    Terms::new(Duration::from_millis(timeout))
}

impl World {
    /// Creates a caller and one handler node for each of these behaviours.
    pub(crate) fn new(conduct: &[Conduct]) -> Self {
        Self::with_caller(conduct, CallerConfig::new(function()))
    }

    pub(crate) fn with_caller(conduct: &[Conduct], caller: CallerConfig) -> Self {
        let count = conduct.len() + 1;
        let mut world = Self {
            nodes: Nodes::new(&NAMES[..count], 7, DELAY, 2 * DELAY),
            conduct: [&[Conduct::Silent], conduct].concat(),
            ..Self::default()
        };
        for node in 0..count {
            world.announce(node, node > 0);
            if node > 0 {
                world.serve(node, Demands::default(), usize::MAX);
                world.step(0, world.nodes.dial(node));
            }
        }
        world.open_caller(0, caller);
        assert_eq!(world.known, conduct.len());
        world
    }

    fn open_caller(&mut self, node: usize, config: CallerConfig) {
        self.request(node, Request::OpenCaller(CallerId(1), config));
        self.run(Duration::from_secs(1));
    }

    /// Turns a handler into one more caller.
    pub(crate) fn make_caller(&mut self, node: usize) {
        self.announce(node, false);
        self.open_caller(node, CallerConfig::new(function()));
    }

    /// Restarts the caller with the same identity.
    pub(crate) fn restart_caller(&mut self) {
        self.lose(0);
        self.run(2 * DELAY);
        let now = clock(self.nodes.now);
        self.nodes.cores[0] = NodeCore::new(Config::default(), network(), self.id(0), [8; 32], now);
        self.nodes.entries[0] = local(NAMES[0], network(), now.wall.0);
        self.announce(0, false);
        (1..self.conduct.len()).for_each(|node| self.step(0, self.nodes.dial(node)));
        self.open_caller(0, CallerConfig::new(function()));
    }

    /// Restarts a handler with the same identity, and with its clock set back by a minute.
    pub(crate) fn restart_handler_in_the_past(&mut self, node: usize) {
        self.lose(node);
        self.run(2 * DELAY);
        let now = clock(self.nodes.now);
        self.nodes.cores[node] =
            NodeCore::new(Config::default(), network(), self.id(node), [8; 32], now);
        self.nodes.entries[node] = local(NAMES[node], network(), now.wall.0 - 60_000);
        self.announce(node, true);
        self.serve(node, Demands::default(), usize::MAX);
    }

    pub(crate) fn id(&self, node: usize) -> PeerId {
        self.nodes.entries[node].id()
    }

    /// Adds the function to a node's advertised entry, or removes it.
    pub(crate) fn announce(&mut self, node: usize, serves: bool) {
        self.edit(node, |entry| {
            if serves {
                entry.functions().insert(function());
            } else {
                entry.functions().remove(&function());
            }
        });
    }

    pub(crate) fn edit(&mut self, node: usize, edit: impl FnOnce(&mut discovery::Draft<'_>)) {
        let event = self.nodes.edit(node, edit);
        self.step(node, event);
    }

    pub(crate) fn serve(&mut self, node: usize, demands: Demands, max_concurrent: usize) {
        let config = HandlerConfig { demands, max_concurrent, ..HandlerConfig::new(function()) };
        self.request(node, Request::Serve(config));
    }

    pub(crate) fn request(&mut self, node: usize, request: Request) {
        self.step(node, Event::Functions(request));
    }

    pub(crate) fn call(&mut self, call: u64, argument: impl Into<Bytes>, terms: Terms) {
        self.call_from(0, call, argument, terms);
    }

    pub(crate) fn call_from(
        &mut self,
        node: usize,
        call: u64,
        argument: impl Into<Bytes>,
        terms: Terms,
    ) {
        let (call, caller, argument) = (CallId(call), CallerId(1), argument.into());
        self.request(node, Request::Call { call, caller, argument, terms });
    }

    pub(crate) fn call_once(
        &mut self,
        call: u64,
        argument: impl Into<Bytes>,
        key: Digest,
        timeout: u64,
    ) {
        self.call(call, argument, Terms { key: Some(key), ..terms(timeout) });
    }

    pub(crate) fn step(&mut self, node: usize, event: Event) {
        if self.nodes.dead.contains(&node) {
            return;
        }
        if let (Some(withheld), Event::Drained { .. }) = (&mut self.undrained, &event) {
            return withheld.push((node, event));
        }
        let mut out = Outbox::new();
        self.nodes.cores[node].handle(clock(self.nodes.now), event, &mut out);
        for output in out.drain() {
            match output {
                Output::Streams(streams::Report::Spans { .. }) => self.spans.push(node),
                Output::Action(Action::Deliver(_)) => self.delivered.push(node),
                Output::Action(action) => self.execute(node, &action),
                Output::Functions(report) => self.report(node, report),
                _ => {}
            }
        }
    }

    fn report(&mut self, node: usize, report: Report) {
        match report {
            Report::Invoke { invocation, argument, span, .. } => {
                self.spans.extend(span.map(|_| node));
                self.ran.push((node, argument.clone()));
                let (after, outcome) = match self.conduct[node] {
                    Conduct::Picky(after) if argument == "bad" => {
                        (after, Ok(Returned::Err(argument)))
                    }
                    Conduct::Echo(after) | Conduct::Picky(after) => {
                        (after, Ok(Returned::Ok(argument)))
                    }
                    Conduct::Fails => (Duration::ZERO, Ok(Returned::Err(argument))),
                    Conduct::Large => (DELAY, Ok(Returned::Ok(vec![0; limits::CALL_BYTES].into()))),
                    Conduct::Panics => (Duration::ZERO, Err(CloseCode::FUNCTION_FAILED)),
                    Conduct::Silent => return,
                };
                let answer = Event::Functions(Request::Answer { invocation, outcome });
                self.nodes.queue.push(self.nodes.now + after, (node, answer));
            }
            Report::Probing(_) => self.probed.push(node),
            Report::Drained => self.drained.push(node),
            Report::Abandoned(_) => self.abandoned.push(node),
            Report::Answered { call, result, .. } => {
                let at = self.nodes.now.since(Instant::ZERO);
                let twice = self.answers.insert(call.0, (at, result));
                assert!(twice.is_none(), "INV-FUN-1");
            }
            Report::Handlers { peers, .. } => self.known = peers.len(),
            _ => {}
        }
    }

    /// Executes an action, and counts it towards the pending [`cut`](Self::cut) if it is a write.
    fn execute(&mut self, node: usize, action: &Action) {
        self.nodes.execute(node, action);
        if let Action::Write { channel, .. } = *action
            && let Some((_, (other, _))) = self.nodes.net.route((node, channel))
            && let Some((with, left)) = self.cut.filter(|(with, _)| [node, other].contains(with))
        {
            self.cut = left.checked_sub(1).map(|left| (with, left));
            if left == 0 {
                self.lose(with);
            }
        }
    }

    /// Drops all links of a node, and the messages in flight on them.
    pub(crate) fn lose(&mut self, node: usize) {
        self.nodes.lose_links(node);
    }

    /// Kills a node, which drops its links and makes it unreachable.
    pub(crate) fn kill(&mut self, node: usize) {
        self.lose(node);
        self.nodes.dead.insert(node);
    }

    /// Stops a node without ending its links.
    pub(crate) fn pause(&mut self, node: usize) {
        self.nodes.dead.insert(node);
        self.paused.insert(node, Vec::new());
    }

    /// Lets a paused node continue. Its timers fire before it reads what has arrived.
    pub(crate) fn resume(&mut self, node: usize) {
        self.nodes.dead.remove(&node);
        self.step(node, Event::Timeout);
        for event in self.paused.remove(&node).unwrap_or_default() {
            self.step(node, event);
        }
    }

    fn hold_events(&mut self) {
        for (node, held) in &mut self.paused {
            held.extend(self.nodes.queue.extract(|(to, _)| to == node).map(|(_, event)| event));
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.nodes.now + time;
        self.hold_events();
        while let Some((node, event)) = self.nodes.next_event(end) {
            self.step(node, event);
            self.hold_events();
        }
    }
}
