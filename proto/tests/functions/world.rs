//! Whole nodes with functions, wired to each other in virtual time. Messages can be counted and cut.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Digest, Outbox, PeerId,
    discovery::{self, Command, EndpointAddr, LocalEntry},
    functions::{Demands, Failure, Form, Ranking, Report, Request, Returned, Target, Terms},
    ids::{CallId, CallerId, ChannelId, FunctionId, InvocationId, LinkId, RequestId, Side},
    limits,
    links::DownReason,
    node::{Action, Config, Event, Node, Output},
    streams,
    time::Instant,
    wire::CloseCode,
};

use crate::common::{WALL, clock, id, local, network};

/// The caller is `m`.
const NAMES: [&str; 4] = ["m", "b", "x", "c"];
/// The time that a message takes.
pub(crate) const WAY: Duration = Duration::from_millis(1);

/// What a node does with a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Conduct {
    /// Returns the argument after this time.
    Echo(Duration),
    /// Returns its own error.
    Fails,
    /// After this time, returns its own error if the argument is `bad`, and else the argument.
    Picky(Duration),
    /// Returns the largest possible response.
    Large,
    Panics,
    /// Never answers.
    Silent,
}

enum Due {
    Event(usize, Event),
    Answer(usize, InvocationId, Result<Returned, CloseCode>),
}

/// The nodes, and what is on its way between them.
pub(crate) struct World {
    nodes: Vec<Node>,
    locals: Vec<LocalEntry>,
    pub(crate) conduct: Vec<Conduct>,
    pub(crate) now: Instant,
    queue: BTreeMap<(Instant, u64), Due>,
    /// The name of a channel at the other end, and that end.
    channels: BTreeMap<(usize, ChannelId), (usize, ChannelId)>,
    links: BTreeMap<LinkId, (usize, usize)>,
    next: u64,
    /// Nodes that cannot be reached.
    pub(crate) dead: BTreeSet<usize>,
    /// Writes from now on after which the link with this node is cut.
    pub(crate) cut: Option<(usize, usize)>,
    /// Calls that ran: at which node, with which argument.
    pub(crate) ran: Vec<(usize, Bytes)>,
    pub(crate) abandoned: Vec<usize>,
    pub(crate) drained: Vec<usize>,
    /// The node at which each span of a call or an item arrived.
    pub(crate) spans: Vec<usize>,
    /// The node at which each batch of items arrived.
    pub(crate) delivered: Vec<usize>,
    pub(crate) answers: BTreeMap<u64, (Duration, Result<Returned, Failure>)>,
    /// The handlers that the caller knows.
    pub(crate) known: usize,
}

pub(crate) fn function() -> FunctionId {
    "echo".into()
}

pub(crate) fn terms(timeout: u64) -> Terms {
    Terms {
        form: Form::PLAIN,
        timeout: Duration::from_millis(timeout),
        target: Target::Best,
        key: None,
        hedge: None,
        span: None,
    }
}

impl World {
    /// A caller, and nodes that serve the function in these ways.
    pub(crate) fn new(conduct: &[Conduct]) -> Self {
        let count = conduct.len() + 1;
        let nodes = NAMES[..count].iter().map(|name| {
            let config = Config { discovery: discovery::Config::default() };
            Node::new(config, network(), id(name), [7; 32], clock(Instant::ZERO))
        });
        let mut world = Self {
            nodes: nodes.collect(),
            locals: NAMES[..count].iter().map(|name| local(name, network(), WALL)).collect(),
            conduct: [&[Conduct::Silent], conduct].concat(),
            now: Instant::ZERO,
            queue: BTreeMap::new(),
            channels: BTreeMap::new(),
            links: BTreeMap::new(),
            next: 1,
            dead: BTreeSet::new(),
            cut: None,
            ran: Vec::new(),
            abandoned: Vec::new(),
            drained: Vec::new(),
            spans: Vec::new(),
            delivered: Vec::new(),
            answers: BTreeMap::new(),
            known: 0,
        };
        for node in 0..count {
            world.announce(node, node > 0);
            if node > 0 {
                world.serve(node, Demands::default(), usize::MAX);
                world.dial(node);
            }
        }
        world.open_caller(0);
        assert_eq!(world.known, conduct.len());
        world
    }

    fn dial(&mut self, node: usize) {
        let peers = vec![EndpointAddr::from(self.id(node))];
        let (request, command) = (RequestId(node as u64), Command::Dial(peers));
        self.step(0, Event::Discovery { request, command });
    }

    fn open_caller(&mut self, node: usize) {
        let (caller, function) = (CallerId(1), function());
        let (demands, ranking) = (Demands::default(), Ranking::default());
        self.request(node, Request::OpenCaller { caller, function, demands, ranking });
        self.run(Duration::from_secs(1));
    }

    /// Turns a handler into one more caller.
    pub(crate) fn make_caller(&mut self, node: usize) {
        self.announce(node, false);
        self.open_caller(node);
    }

    /// The caller's process starts again with the same identity.
    pub(crate) fn restart_caller(&mut self) {
        self.lose(0);
        self.run(2 * WAY);
        let (config, now) = (Config { discovery: discovery::Config::default() }, clock(self.now));
        self.nodes[0] = Node::new(config, network(), self.id(0), [8; 32], now);
        self.locals[0] = local(NAMES[0], network(), WALL + self.now.as_millis());
        self.announce(0, false);
        (1..self.nodes.len()).for_each(|node| self.dial(node));
        self.open_caller(0);
    }

    pub(crate) fn id(&self, node: usize) -> PeerId {
        self.locals[node].id()
    }

    /// Has a node say that it serves the function, or that it does not.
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
        self.locals[node].edit(clock(self.now).wall, edit).unwrap();
        let entry = self.locals[node].signed().clone();
        self.step(node, Event::LocalEntry(entry));
    }

    pub(crate) fn serve(&mut self, node: usize, demands: Demands, max_concurrent: usize) {
        self.request(
            node,
            Request::Serve { function: function(), form: Form::PLAIN, demands, max_concurrent },
        );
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
        let (call, caller, argument) = (CallId(call), CallerId(1), argument.into());
        self.request(0, Request::CallOnce { call, caller, argument, terms: terms(timeout), key });
    }

    pub(crate) fn step(&mut self, node: usize, event: Event) {
        if self.dead.contains(&node) {
            return;
        }
        let mut out = Outbox::new();
        self.nodes[node].step(clock(self.now), event, &mut out);
        for output in out.drain() {
            match output {
                Output::Streams(streams::Report::Spans { .. }) => self.spans.push(node),
                Output::Action(Action::Deliver(_)) => self.delivered.push(node),
                Output::Action(action) => self.act(node, action),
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
                    Conduct::Large => (WAY, Ok(Returned::Ok(vec![0; limits::CALL_BYTES].into()))),
                    Conduct::Panics => (Duration::ZERO, Err(CloseCode::FUNCTION_FAILED)),
                    Conduct::Silent => return,
                };
                self.push(after, Due::Answer(node, invocation, outcome));
            }
            Report::Drained => self.drained.push(node),
            Report::Abandoned(_) => self.abandoned.push(node),
            Report::Answered { call, result, .. } => {
                let at = self.now.since(Instant::ZERO);
                let twice = self.answers.insert(call.0, (at, result));
                assert!(twice.is_none(), "INV-FUN-1");
            }
            Report::Handlers { peers, .. } => self.known = peers.len(),
            _ => {}
        }
    }

    fn push(&mut self, after: Duration, due: Due) {
        self.next += 1;
        self.queue.insert((self.now + after, self.next), due);
    }

    fn act(&mut self, node: usize, action: Action) {
        match action {
            Action::Dial { peer, .. } => {
                let Some(other) = (0..self.nodes.len()).find(|n| self.id(*n) == peer) else {
                    return;
                };
                if self.dead.contains(&other) {
                    let reason = mosaik_proto::links::DialError::Timeout;
                    return self.push(WAY, Due::Event(node, Event::DialFailed { peer, reason }));
                }
                self.next += 1;
                let (link, rtt) = (LinkId(self.next), 2 * WAY);
                self.links.insert(link, (node, other));
                for (at, of, side) in [(node, other, Side::Dialer), (other, node, Side::Listener)] {
                    let (peer, binding) = (self.id(of), [link.0 as u8; 32]);
                    self.push(
                        WAY,
                        Due::Event(at, Event::LinkUp { link, peer, side, rtt, binding }),
                    );
                }
            }
            Action::OpenChannel { link, channel, .. } => {
                let Some((a, b)) = self.links.get(&link).copied() else { return };
                let other = if a == node { b } else { a };
                self.next += 1;
                let theirs = ChannelId::driver(self.next);
                self.channels.insert((node, channel), (other, theirs));
                self.channels.insert((other, theirs), (node, channel));
                self.push(WAY, Due::Event(other, Event::ChannelUp { link, channel: theirs }));
            }
            Action::Write { channel, head, body } => {
                let Some((other, theirs)) = self.channels.get(&(node, channel)).copied() else {
                    return;
                };
                let bytes = (head.len() + body.len()) as u32;
                let chunk = [head.as_slice(), &body].concat().into();
                self.push(WAY, Due::Event(other, Event::Data { channel: theirs, chunk }));
                self.push(WAY, Due::Event(node, Event::Drained { channel, bytes }));
                if let Some((with, left)) = &mut self.cut
                    && (*with == node || *with == other)
                {
                    if *left == 0 {
                        let with = *with;
                        self.cut = None;
                        self.lose(with);
                    } else {
                        *left -= 1;
                    }
                }
            }
            Action::CloseChannel { channel, code } => {
                if let Some((other, channel)) = self.channels.get(&(node, channel)).copied() {
                    let reason = DownReason::Closed(code);
                    self.push(WAY, Due::Event(other, Event::ChannelDown { channel, reason }));
                }
            }
            Action::CloseLink { link, code } => {
                if let Some((a, b)) = self.links.remove(&link) {
                    let (other, reason) = (if a == node { b } else { a }, DownReason::Closed(code));
                    self.push(WAY, Due::Event(other, Event::LinkDown { link, reason }));
                }
            }
            _ => {}
        }
    }

    /// The links with a node are gone, and what is under way on them.
    pub(crate) fn lose(&mut self, node: usize) {
        let lost: Vec<_> = self
            .links
            .iter()
            .filter(|(_, (a, b))| *a == node || *b == node)
            .map(|(l, e)| (*l, *e))
            .collect();
        for (link, (a, b)) in lost {
            self.links.remove(&link);
            let of_pair = |at: usize, with: usize| (at == a && with == b) || (at == b && with == a);
            let ends = self.channels.iter().filter(|((at, _), (with, _))| of_pair(*at, *with));
            let gone: Vec<_> = ends.map(|(end, _)| *end).collect();
            self.queue.retain(|_, due| match due {
                Due::Event(at, Event::Data { channel, .. } | Event::Drained { channel, .. }) => {
                    !gone.contains(&(*at, *channel))
                }
                _ => true,
            });
            self.channels.retain(|end, _| !gone.contains(end));
            for end in [a, b] {
                let reason = DownReason::Timeout;
                self.push(WAY, Due::Event(end, Event::LinkDown { link, reason }));
            }
        }
    }

    /// The process of a node dies.
    pub(crate) fn kill(&mut self, node: usize) {
        self.lose(node);
        self.dead.insert(node);
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = self.queue.first_key_value().map(|((at, _), _)| *at);
            let live = (0..self.nodes.len()).filter(|node| !self.dead.contains(node));
            let timer = live.filter_map(|node| self.nodes[node].deadline()).min();
            let Some(next) = due.into_iter().chain(timer).min().filter(|at| *at <= end) else {
                break;
            };
            self.now = self.now.max(next);
            if due.is_some_and(|at| at <= self.now) {
                match self.queue.pop_first().unwrap().1 {
                    Due::Event(node, event) => self.step(node, event),
                    Due::Answer(node, invocation, outcome) => {
                        self.request(node, Request::Answer { invocation, outcome });
                    }
                }
            } else {
                (0..self.nodes.len()).for_each(|node| self.step(node, Event::Timeout));
            }
        }
        self.now = end;
    }
}
