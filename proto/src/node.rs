//! A node: the cores for links, reach, discovery, streams, functions, groups and eventual collections.
//!
//! # Theory of operation
//!
//! A [`NodeCore`] has its cores, a router and a table of channel owners. It changes a core only through
//! [`Core::handle`]. A step turns the event into an input for one core, and then works off a queue:
//! pop an input, pass it to its core, drain that core's outputs at once. Each output either leaves
//! the node or becomes an input for another core. Nothing is left over when the step ends,
//! and the work is iterative, so no chain of consequences can overflow the stack.
//!
//! ```text
//!              ┌─────────────────────────── NodeCore ───────────────────────────┐
//!   Event ───► │  work queue ──► links ──────┐                                  │ ───► Output
//!              │      ▲          discovery ──┼── actions: out, or to a sibling ─┤
//!              │      │          reach ──────┤                                  │
//!              │      │          streams ────┤            (node/route.rs)       │
//!              │      │          functions ──┤                                  │
//!              │      │          eventual ───┤                                  │
//!              │      └────────── groups ────┘                                  │
//!              └────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Cores read each other's state through the views in their `Env` (the catalog, the admitted
//! connections), and share their [`Resources`]. Only `route.rs` turns one core's outputs into another's
//! inputs, and `channels.rs` decides which core owns a channel.
//!
//! The leave message is delayed until the node has left its groups (NODE-02), because a group needs
//! the node's connections to transfer leadership.
//!
//! # Invariants
//!
//! - INV-NODE-1: after a step the work queue and all scratch outboxes are empty.
//! - INV-NODE-2: a step passes at most [`limits::HOPS`] inputs to its cores.

mod channels;
mod events;
mod inspect;
mod route;
pub(crate) mod verdict;

use alloc::{collections::BTreeSet, vec::Vec};

pub use self::events::{Action, Event, Output};
use self::route::{Routed, Router};
use crate::{
    core::{Core, Outbox},
    discovery::{self, Catalog, DiscoveryCore, EndpointAddr},
    eventual::{self, Collection, Replicas},
    functions::{self, FunctionsCore},
    groups::{self, GroupsCore},
    ids::{CallId, GroupId, InvocationId, NetworkId, PeerId},
    limits,
    links::{self, LinksCore, Paths},
    reach::{self, ReachCore},
    rng::Rng,
    streams::{self, StreamsCore},
    support::{
        address::Address,
        invariants::{Check, Invariants},
        resources::Resources,
    },
    time::{Instant, Now, earliest},
    why::{Findings, Question, Reason, Topic, What, Why},
    wire::CloseCode,
};

/// The configuration of a node, grouped by core.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The configuration of discovery.
    pub discovery: discovery::Config,
}

/// The sans-I/O state machine of one node in a network. See the module's documentation.
#[derive(Debug)]
pub struct NodeCore {
    links: LinksCore,
    reach: ReachCore,
    discovery: DiscoveryCore,
    streams: StreamsCore,
    functions: FunctionsCore,
    groups: GroupsCore,
    eventual: Replicas,
    resources: Resources,
    router: Router,
    scratch: Scratch,
    last_step: Instant,
}

/// One reusable action buffer for each core.
#[derive(Debug, Default)]
struct Scratch {
    links: Outbox<links::Output>,
    reach: Outbox<reach::Output>,
    discovery: Outbox<discovery::Output>,
    streams: Outbox<streams::Output>,
    functions: Outbox<functions::Output>,
    groups: Outbox<groups::CoreOutput>,
    eventual: Outbox<eventual::Action>,
}

impl NodeCore {
    /// Creates a node with no known peers. All its randomness derives from `seed`. Its first event
    /// must be [`Event::LocalEntry`].
    #[must_use]
    pub fn new(config: Config, network: NetworkId, me: PeerId, seed: [u8; 32], now: Now) -> Self {
        let rng = Rng::new(seed);
        let seeds = config.discovery.bootstrap.iter().map(|seed| seed.id);
        Self {
            links: LinksCore::new(network, me, rng.fork("links")).with_seeds(seeds),
            reach: ReachCore::new(rng.fork("reach")),
            discovery: DiscoveryCore::new(
                config.discovery,
                network,
                me,
                rng.fork("discovery"),
                now,
            ),
            streams: StreamsCore::new(me, rng.fork("streams")),
            functions: FunctionsCore::new(),
            groups: GroupsCore::new(me, rng.fork("groups")),
            eventual: Replicas::new(me, rng.fork("eventual")),
            resources: Resources::new(),
            router: Router::default(),
            scratch: Scratch::default(),
            last_step: now.mono,
        }
        .share_resources()
    }

    /// Replaces the signature check of gossiped records, so that simulated nodes can share results.
    #[doc(hidden)]
    #[must_use]
    pub fn with_verifier(mut self, verify: discovery::Verifier) -> Self {
        self.discovery = self.discovery.with_verifier(verify);
        self
    }

    /// Returns the last known addresses of a peer, which may have left the catalog.
    #[doc(hidden)]
    #[must_use]
    pub fn last_addresses(&self, peer: &PeerId) -> Vec<Address> {
        let mut addrs = self.catalog().last_addrs(peer);
        if addrs.is_empty() {
            addrs.extend(self.links.members().get(peer).into_iter().flatten());
        }
        addrs
    }

    /// Returns the peers to save besides the [members](NodeCore::members) (DISC-70).
    #[doc(hidden)]
    #[must_use]
    pub fn peers_to_save(&self) -> Vec<PeerId> {
        self.discovery.saved_peers().ids()
    }

    /// Returns a counter that advances when those peers or the members have new addresses.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn saved_version(&self) -> u64 {
        self.members_version() + self.discovery.saved_peers().version()
    }

    /// Returns the transports over which an [`Action::Dial`] of this peer is to be made.
    #[doc(hidden)]
    #[must_use]
    pub fn transports(&self, peer: &PeerId) -> reach::transports::Transports {
        self.reach.transports(peer)
    }

    fn share_resources(mut self) -> Self {
        self.links = self.links.with_resources(&self.resources);
        self.reach = self.reach.with_resources(&self.resources);
        self.discovery = self.discovery.with_resources(&self.resources);
        self.streams = self.streams.with_resources(&self.resources);
        self.functions = self.functions.with_resources(&self.resources);
        self.groups = self.groups.with_resources(&self.resources);
        self.eventual = self.eventual.with_resources(&self.resources);
        self
    }

    /// Lets stream windows, replay buffers, call streams and snapshot transfers grow with the
    /// bandwidth-delay product, within `bytes` in total. Without a budget they keep their
    /// configured sizes. Call this before the first event.
    ///
    /// When memory is short, windows also shrink below their defaults. The host then has to follow
    /// [`streams::Report::Window`], unless it reports every consumed batch at once.
    #[must_use]
    pub fn with_memory_budget(mut self, bytes: u64) -> Self {
        self.resources = self.resources.with_memory_budget(bytes);
        self.share_resources()
    }

    /// Returns the bytes of the [memory budget](Self::with_memory_budget) that hold data or are
    /// promised to peers as credit.
    #[must_use]
    pub fn memory_reserved(&self) -> u64 {
        self.resources.budget.used()
    }

    /// Returns the catalog of known peers.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        self.discovery.catalog()
    }

    /// Returns this node's replica of an eventual collection, while it is open.
    #[must_use]
    pub fn eventual(&self, collection: &GroupId) -> Option<&Collection> {
        self.eventual.get(collection)
    }

    /// Returns the call of this node that has started an invocation, unless a peer has.
    #[doc(hidden)]
    #[must_use]
    pub fn own_call(&self, invocation: InvocationId) -> Option<CallId> {
        self.functions.own_call(invocation)
    }

    /// Explains why the streams, functions and groups with a given name are or are not connected,
    /// from local state.
    #[must_use]
    pub fn why(&self, now: Now, question: &Question) -> Why {
        let (catalog, paths) = (self.discovery.catalog(), self.links.paths());
        let link = |peer: &PeerId| self.links.why(peer);
        let env = streams::Env { now, catalog, paths };
        let mut topics = self.streams.why(env, question, &link);
        let calls = functions::Env { now, catalog, paths };
        topics.extend(self.functions.why(calls, question, &link));
        topics.extend(self.why_groups(now, question));
        if topics.is_empty() {
            let mut others = Findings::default();
            StreamsCore::others(env, &question.name, &mut others);
            FunctionsCore::others(calls, &question.name, &mut others);
            let in_group = catalog.peers().filter(|entry| entry.has_group_of(&question.key));
            in_group.for_each(|entry| others.push(entry.id(), Reason::HasIt));
            topics.push(others.of(What::Nothing));
        }
        for topic in &mut topics {
            self.suggest_name(&question.name, topic);
        }
        self.answer(&question.name, topics)
    }

    /// Completes the diagnosis of some topics with what concerns the whole node.
    fn answer(&self, name: &str, mut topics: Vec<Topic>) -> Why {
        topics.iter_mut().for_each(|topic| self.add_differences(topic));
        let mut unheard = Findings::default();
        self.discovery.why_all(&mut unheard);
        self.links.why_all(&mut unheard);
        let known = self.catalog().peers().count();
        Why {
            name: name.into(),
            topics,
            known,
            unheard: unheard.into_inner(),
            over_tcp: Default::default(),
        }
    }

    /// Returns the milliseconds to add to the timestamps of this node's peer record; see
    /// [`DiscoveryCore::date_correction`].
    #[must_use]
    pub const fn date_correction(&self) -> i64 {
        self.discovery.date_correction()
    }

    /// How far our wall clock is ahead of most linked peers' clocks; see [`DiscoveryCore::clock_ahead`].
    #[must_use]
    pub fn clock_ahead(&self) -> i64 {
        self.discovery.clock_ahead()
    }

    /// Returns the established connections.
    #[must_use]
    pub const fn paths(&self) -> &Paths {
        self.links.paths()
    }

    /// The peers that groups need links to, with their last known addresses. A host may save them,
    /// and report them as [`Event::Found`] after a restart.
    pub fn members(&self) -> impl Iterator<Item = EndpointAddr> {
        let udp = |addrs: &BTreeSet<Address>| addrs.iter().filter_map(|addr| addr.udp()).collect();
        self.links
            .members()
            .iter()
            .map(move |(id, addrs)| EndpointAddr { id: *id, addrs: udp(addrs) })
    }

    /// A counter that advances when [`members`](Self::members) has new addresses.
    #[must_use]
    pub const fn members_version(&self) -> u64 {
        self.links.members_version()
    }

    /// True if a group needs this peer, and its link was lost or a dial has failed. A transport
    /// should not back off within a dial to such a peer (LINK-19).
    #[must_use]
    pub fn is_missing_member(&self, peer: &PeerId) -> bool {
        self.links.is_missing_member(peer)
    }

    /// Tells the links core if the timer has fired late (LINK-42).
    fn report_lag(&mut self, now: Instant) {
        let Some(deadline) = self.deadline() else { return };
        // The last step may have set a deadline in the past.
        let lag = now.since(deadline.max(self.last_step));
        if lag > limits::LAG_MIN {
            self.router.queue.push_back(Routed::Links(links::Input::Lag(lag)));
        }
    }

    /// Runs one step of one core, and routes its outputs.
    #[inline(never)]
    fn dispatch(&mut self, now: Now, input: Routed, out: &mut Outbox<Output>) {
        let Self { links, discovery, router, scratch, .. } = self;
        match input {
            Routed::Links(input) => {
                let env = links::Env { now, catalog: discovery.catalog() };
                links.handle(env, input, &mut scratch.links);
                for output in scratch.links.drain() {
                    router.on_links(output, links.is_steered(), now.mono, out);
                }
            }
            Routed::Reach(input) => {
                let catalog = discovery.catalog();
                let env = reach::Env { now, catalog, paths: links.paths(), policy: links.policy() };
                self.reach.handle(env, input, &mut scratch.reach);
                for output in scratch.reach.drain() {
                    router.on_reach(output, out);
                }
            }
            Routed::Discovery(input) => {
                let env = discovery::Env { now, paths: links.paths() };
                discovery.handle(env, input, &mut scratch.discovery);
                for output in scratch.discovery.drain() {
                    router.on_discovery(output, out);
                }
            }
            Routed::Streams(input) => {
                let env = streams::Env { now, catalog: discovery.catalog(), paths: links.paths() };
                self.streams.handle(env, input, &mut scratch.streams);
                for output in scratch.streams.drain() {
                    router.on_streams(output, out);
                }
            }
            Routed::Functions(input) => {
                let env =
                    functions::Env { now, catalog: discovery.catalog(), paths: links.paths() };
                self.functions.handle(env, input, &mut scratch.functions);
                for output in scratch.functions.drain() {
                    router.on_functions(output, out);
                }
            }
            Routed::Groups(input) => {
                let env = groups::Env { now, catalog: discovery.catalog(), paths: links.paths() };
                self.groups.handle(env, input, &mut scratch.groups);
                for output in scratch.groups.drain() {
                    router.on_groups(output, out);
                }
            }
            Routed::Eventual(input) => {
                let env = eventual::Env { now, catalog: discovery.catalog(), paths: links.paths() };
                self.eventual.handle(env, input, &mut scratch.eventual);
                for output in scratch.eventual.drain() {
                    router.on_eventual(output, out);
                }
            }
            Routed::Stopped => out.push(Action::Stopped.into()),
        }
    }
}

impl Core for NodeCore {
    type Env<'a> = Now;
    type Event = Event;
    type Action = Output;

    fn handle(&mut self, now: Now, event: Event, out: &mut Outbox<Output>) {
        debug_assert!(
            self.router.queue.is_empty() && self.router.deferred.is_empty(),
            "INV-NODE-1"
        );
        if matches!(event, Event::Timeout) {
            self.report_lag(now.mono);
        }
        self.last_step = now.mono;
        while matches!(event, Event::Timeout)
            && let Some(channel) = self.router.channels.pop_expired(now.mono, None)
        {
            self.router.refuse(channel, CloseCode::TIMEOUT, out);
        }
        self.router.on_event(event, self.links.is_steered());
        let mut hops = 0;
        loop {
            while let Some(input) = self.router.queue.pop_front() {
                hops += 1;
                assert!(hops < limits::HOPS, "INV-NODE-2: the cores exchange inputs endlessly");
                self.dispatch(now, input, out);
            }
            if !self.router.deferred.is_empty() {
                self.router.queue.extend(self.router.deferred.pop_front());
            } else if self.resources.is_memory_short() {
                self.router.queue.push_back(Routed::Streams(streams::Input::MemoryShort));
            } else {
                return;
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let below = [self.links.deadline(), self.reach.deadline(), self.discovery.deadline()];
        let above = [self.streams.deadline(), self.functions.deadline(), self.groups.deadline()];
        let others = [self.eventual.deadline(), self.router.channels.deadline()];
        earliest([earliest(below), earliest(above), earliest(others)])
    }
}

impl Invariants for NodeCore {
    fn check_invariants(&self, check: &Check) {
        self.links.check_invariants(check);
        self.reach.check_invariants(check);
        self.discovery.check_invariants(check);
        self.streams.check_invariants(check);
        self.functions.check_invariants(check);
        self.groups.check_invariants(check);
        self.eventual.check_invariants(check);
    }
}
