//! Peer discovery: signed peer records, the catalog that holds them, and the gossip that spreads
//! them.
//!
//! # Theory of operation
//!
//! Every node signs a record about itself, its [`PeerEntry`]. Discovery delivers the latest record
//! of every node to every other node, detects failed peers, and keeps the connections that gossip
//! needs. It has three layers:
//!
//! - **State** is a CRDT, the [`Catalog`]. For each peer the highest version wins, and a signed
//!   leave message ([`Tombstone`]) beats the record of the same version. Two catalogs merge in an
//!   anti-entropy *sync* of two round trips ([`frames`]): list the versions, request what is
//!   missing, send it, confirm.
//! - **Gossip** forwards each newly accepted item once to every neighbour. Queues hold peer ids
//!   instead of items, so updates coalesce on slow connections and memory stays bounded.
//! - **Failure detection** is local. A connected peer is alive. A peer that is unreachable for
//!   [`SILENCE_MAX`] is marked down at its current version, which hides its record but does not
//!   delete it. Other nodes are told of the suspicion and check for themselves; no node trusts
//!   another's verdict.
//!
//! Larger networks add four mechanisms (ADR 0023): seeds redirect new
//! nodes to random contacts (`join.rs`), items are announced by hash and pulled once (`pull.rs`),
//! syncs compare digests (`repair.rs`), and a confirmed suspicion reaches all nodes at once
//! (`alarms.rs`).
//!
//! # States of a peer
//!
//! | state | meaning | transitions |
//! |---|---|---|
//! | unknown | nothing is stored | record → visible; tombstone → left |
//! | visible | believed alive | unreachable → suspect; tombstone → left; purge → floor |
//! | suspect | visible, not connected, timer running | connection → visible; timeout → down |
//! | down | record hidden at this version | connection or higher version → visible; a day → unknown |
//! | left | tombstone kept for [`TOMBSTONE_LIFE`] | higher version → visible |
//! | floor | purged; only the version is kept | higher version → visible |
//!
//! # Events and actions
//!
//! The links core reports connections, disconnections and failed dials, and carries the frames.
//! Discovery tells it which peers to connect to. The driver signs the local record (`Raise`,
//! answered by `Local`), searches its address sources (`Seek`, answered by `Found`) and mirrors the
//! catalog for the application (`Publish`). The other cores receive `Changed` and read the catalog.
//! `sync_with` completes when the other side has merged.
//!
//! # Timers
//!
//! All timers share one queue. If a step runs more than half a second late, failure deadlines are
//! extended by the same amount, because the fault is then probably local.
//!
//! # Invariants
//!
//! - INV-DISC-1: merging is commutative, associative and idempotent.
//! - INV-DISC-2: every item in the catalog has passed the checks in `validate.rs`.
//! - INV-DISC-3: no signature is checked for a version that is already known.
//! - INV-DISC-4: a version at or below a tombstone or floor never becomes visible.
//! - INV-DISC-5: a connected peer is never marked down.
//! - INV-DISC-6: known and connected peers are never evicted to make room for unknown ones.
//! - INV-DISC-7: the bytes queued per connection stay below [`CHANNEL_DEBT`] plus one frame.
//! - INV-DISC-8: `Synced` follows every item that either side had to send in that round.
//! - INV-DISC-9: every `Want` is matched by one `Unwant` once its last reason is gone.
//! - INV-DISC-10: each request is answered exactly once, unless cancelled.
//! - INV-DISC-11: the local record is replaced only by [`Input::Local`].
//!
//! # References
//!
//! Rules DISC-01 … in `docs/spec/discovery.md`; SWIM (Das et al. 2002) for suspicion, Lifeguard
//! (Dadgar et al. 2018) for local health awareness, and Shapiro et al. 2011 for CRDTs.
//!
//! [`SILENCE_MAX`]: crate::limits::SILENCE_MAX
//! [`TOMBSTONE_LIFE`]: crate::limits::TOMBSTONE_LIFE
//! [`CHANNEL_DEBT`]: crate::limits::CHANNEL_DEBT

mod access;
mod address;
mod alarms;
mod bootstrap;
mod catalog;
mod clocks;
mod compat;
mod config;
mod connect_reasons;
mod connections;
mod entry;
mod events;
mod extensions;
pub mod frames;
mod invariants;
mod join;
mod liveness;
mod local_record;
mod location;
mod merge;
pub(crate) mod monitoring_clients;
mod overlay;
mod peer_info;
mod peer_search;
mod pull;
mod redials;
pub(crate) mod rejection;
mod repair;
mod requests;
mod roles;
mod seeds;
mod send_queue;
mod stored_group;
mod sync;
mod timer;
mod tombstone;
mod validate;
mod zone_only;
mod zones;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use bytes::Bytes;

#[doc(hidden)]
pub use self::compat::{Action, Discovery, Event};
pub use self::{
    access::Access,
    address::{EndpointAddr, ParseEndpointAddrError},
    catalog::Catalog,
    config::Config,
    entry::{PeerEntry, PeerEntryVersion, SignedPeerEntry, UnverifiedEntry},
    events::{Change, Command, CommandError, Counter, Env, Input, News, Output},
    extensions::Abilities,
    local_record::{Draft, EntryError, LocalEntry},
    location::{InvalidLocation, Location},
    peer_info::PeerInfo,
    peer_search::{SearchEvent, SearchStatus},
    rejection::Refused,
    seeds::{MissingSeeds, NamedSeed, SeedAnswer},
    stored_group::StoredGroup,
    tombstone::Tombstone,
    validate::{EntryRules, Verifier},
    zones::Presence,
};
use self::{
    alarms::Reports,
    clocks::Clocks,
    connect_reasons::Wants,
    frames::Message,
    join::{Join, Seed},
    liveness::Liveness,
    merge::VersionConflict,
    overlay::Overlay,
    peer_search::Search,
    pull::Pulls,
    redials::Redials,
    requests::Requests,
    send_queue::{Gossip, SendQueue},
    sync::Round,
    timer::Timer,
    zones::Zones,
};
use crate::{
    core::{Core, Outbox},
    ids::{LinkId, NetworkId, PeerId},
    limits,
    paths::{LinkRole, Paths},
    resources::Resources,
    rng::Rng,
    time::{Instant, Now, TimerQueue},
    why::{Findings, Reason},
    wire::{self, CloseCode},
};

/// The discovery core. See the [module](self) for how it works.
#[doc(alias("gossip", "membership"))]
#[derive(Debug)]
pub struct DiscoveryCore {
    me: PeerId,
    config: Config,
    rng: Rng,
    catalog: Catalog,
    links: BTreeMap<PeerId, LinkId>,
    queues: BTreeMap<LinkId, SendQueue>,
    /// Connections whose send queue may have a frame to send.
    ready: BTreeSet<LinkId>,
    rounds: BTreeMap<LinkId, Round>,
    requests: Requests,
    search: Search,
    wants: Wants,
    overlay: Overlay,
    pulls: Pulls,
    join: Option<Join>,
    seeds: BTreeMap<PeerId, Seed>,
    /// The changes of connection roles in this step, of which only the last is output.
    roles: BTreeMap<LinkId, LinkRole>,
    liveness: Liveness,
    reports: Reports,
    redials: Redials,
    verify: Verifier,
    clash: VersionConflict,
    /// Peers whose latest record was rejected, with the reason.
    refused: BTreeMap<PeerId, (Refused, Instant)>,
    clocks: Clocks,
    zones: Zones,
    resources: Resources,
    timers: TimerQueue<Timer>,
    /// The number of peers that the application asked to dial.
    named: usize,
    /// The number of peers from address sources that are being dialled.
    hints: usize,
    started: bool,
    sought: bool,
    departing: bool,
    /// The encoded leave message, while this node is shutting down.
    leave_frame: Bytes,
    departed: bool,
}

/// The environment and the action buffer of one step.
struct Step<'a> {
    now: Now,
    paths: &'a Paths,
    out: &'a mut Outbox<Output>,
}

impl<'a> Step<'a> {
    const fn new(env: Env<'a>, out: &'a mut Outbox<Output>) -> Self {
        Self { now: env.now, paths: env.paths, out }
    }
}

impl DiscoveryCore {
    /// Creates the discovery core of node `me` in `network`, starting at `now`. The first
    /// [`Input::Local`] must supply the node's record before any connection is reported.
    #[must_use]
    pub fn new(config: Config, network: NetworkId, me: PeerId, rng: Rng, now: Now) -> Self {
        let mut timers = TimerQueue::new();
        timers.set(Timer::Start, Some(now.mono));
        if !config.no_automatic_bootstrap {
            timers.set(Timer::Seek, Some(now.mono + limits::LONELY_AFTER));
        }
        let mut discovery = Self {
            me,
            search: Search::new(config.bootstrap.clone(), now.mono),
            config,
            rng,
            catalog: Catalog::new(network, me),
            links: BTreeMap::new(),
            queues: BTreeMap::new(),
            ready: BTreeSet::new(),
            rounds: BTreeMap::new(),
            requests: Requests::default(),
            wants: Wants::default(),
            overlay: Overlay::new(me),
            pulls: Pulls::default(),
            join: None,
            seeds: BTreeMap::new(),
            roles: BTreeMap::new(),
            liveness: Liveness::new(now.mono),
            reports: Reports::default(),
            redials: Redials::default(),
            verify: UnverifiedEntry::verify,
            clash: VersionConflict::new(),
            refused: BTreeMap::new(),
            clocks: Clocks::default(),
            zones: Zones::default(),
            resources: Resources::unshared(0),
            timers,
            named: 0,
            hints: 0,
            started: false,
            sought: false,
            departing: false,
            leave_frame: Bytes::new(),
            departed: false,
        };
        discovery.sought = discovery.config.no_automatic_bootstrap;
        discovery.arm_announce(now.mono);
        discovery
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.resources = resources.clone();
        self
    }

    /// Returns the catalog of known peers.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns how often a peer had a conflicting or newer version of this node's record. This
    /// happens once after a restart with the clock set back, and repeatedly if another process uses
    /// the same key.
    #[must_use]
    pub const fn clashes(&self) -> u64 {
        self.clash.count()
    }

    /// Adds a diagnostic finding for each peer whose record was rejected.
    pub(crate) fn why_all(&self, findings: &mut Findings) {
        for (peer, (refused, _)) in &self.refused {
            findings.push(*peer, Reason::EntryRefused(*refused));
        }
    }

    /// Returns the milliseconds to add to the local wall clock when timestamping this node's
    /// record, so that peers accept it despite clock skew. Pass the value to
    /// [`LocalEntry::correct_dates`].
    #[must_use]
    pub const fn date_correction(&self) -> i64 {
        self.clocks.correction()
    }

    /// Returns how many milliseconds the local wall clock is ahead of most connected peers' clocks.
    /// The value is negative if it is behind, and 0 if no peer has sent its time.
    #[must_use]
    pub fn clock_ahead(&self) -> i64 {
        self.clocks.ahead_of_most()
    }

    pub(crate) const fn with_verifier(mut self, verify: Verifier) -> Self {
        self.verify = verify;
        self
    }

    fn is_linked(&self, peer: &PeerId) -> bool {
        self.links.contains_key(peer)
    }

    fn step(&mut self, event: Input, step: &mut Step<'_>) {
        match event {
            Input::Timeout => self.expire(step),
            Input::Local(entry) => self.local(entry),
            Input::Connected { peer, link, side, entry } => {
                self.connected(peer, link, side, entry, step);
            }
            Input::Disconnected { peer, link, reason } => {
                self.disconnected(peer, link, reason, step);
            }
            Input::Unreachable { peer, foreign } => {
                if foreign {
                    self.on_foreign_peer(peer, step);
                }
                if !self.is_linked(&peer) {
                    self.search.forget(&peer);
                }
                self.dial_failed(peer, step);
            }
            Input::Frame { peer: _, link, kind, payload } => {
                let Some(queue) = self.queues.get(&link).filter(|it| !it.closed) else { return };
                let agreed = kind < frames::ANNOUNCE || queue.gossip != Gossip::Flood;
                match Message::decode(kind, &payload) {
                    Ok(message) if agreed => self.received(link, message, step),
                    _ => self.violated(link, step),
                }
            }
            Input::Drained { link, bytes } => self.drained(link, bytes),
            Input::Found(peers) => self.found(peers, step),
            Input::Command { request, command } => self.command(request, command, step),
            Input::Cancel(request) => self.cancel(request, step),
            Input::Depart(tombstone) => self.depart(&tombstone, step),
            Input::Silent(link, silent) => self.on_silence(link, silent, step),
            Input::Retry => self.retry(step.now.mono),
            Input::Zones(ours) => self.enter_zones(ours, step),
            Input::Search(event) => self.on_search(event, step),
            Input::ReviewSearch => self.review_search(step),
        }
    }

    /// Handles events during shutdown, when only delivering the leave message matters.
    fn step_departing(&mut self, event: Input, step: &mut Step<'_>) {
        match event {
            Input::Timeout => self.expire(step),
            Input::Drained { link, bytes } => self.drained(link, bytes),
            Input::Disconnected { link, .. } => {
                self.queues.remove(&link);
            }
            Input::Command { request, command } => self.command(request, command, step),
            // The peer is leaving too, so each side closes the connection on the other's leave message.
            Input::Frame { peer, link, kind, payload }
                if Message::decode(kind, &payload).is_ok_and(|m| m.is_leave_of(&peer)) =>
            {
                step.out.push(Output::Retire(link));
            }
            // A peer that connects during shutdown gets the leave message too.
            Input::Connected { peer, link, .. } => {
                self.queues.insert(link, SendQueue::new(peer, step.now.mono));
                self.send_leave(link, step);
            }
            _ => {}
        }
        // Peers close the connection when they get the leave message. Closing it here as soon as
        // the transport accepts the bytes could overtake them (DISC-35).
        if self.queues.is_empty() {
            self.departed(step);
        }
    }

    fn local(&mut self, entry: SignedPeerEntry) {
        debug_assert_eq!(entry.id(), self.me);
        if self.catalog.set_local(entry) {
            self.relay(self.me, None);
        }
    }

    fn drained(&mut self, link: LinkId, bytes: u32) {
        if let Some(queue) = self.queues.get_mut(&link) {
            queue.drained(bytes);
            self.ready.insert(link);
        }
    }

    /// Sends the queued frames of the connections touched in this step, as far as they have room.
    fn flush(&mut self, step: &mut Step<'_>) {
        if !self.departing {
            self.pull(step);
            self.announce_batch(step);
        }
        while let Some(link) = self.ready.pop_first() {
            let Some(queue) = self.queues.get_mut(&link) else { continue };
            let clocks = (step.now, self.clocks.dated(step.now));
            while let Some((kind, payload)) = queue.next(&self.catalog, clocks) {
                step.out.push(Output::Send { link, kind, payload });
            }
        }
    }

    fn violated(&mut self, link: LinkId, step: &mut Step<'_>) {
        self.close(link, CloseCode::PROTOCOL_VIOLATION, step);
    }

    /// Closes a connection. Nothing more is read from it or sent on it; `Disconnected` follows.
    fn close(&mut self, link: LinkId, code: CloseCode, step: &mut Step<'_>) {
        step.out.push(Output::Close { link, code });
        if let Some(queue) = self.queues.get_mut(&link) {
            queue.clear();
            queue.closed = true;
        }
    }

    fn announce(&mut self, step: &mut Step<'_>) {
        if let Some(entry) = self.catalog.local() {
            step.out.push(Output::Raise { above: entry.update_version() });
        }
        self.arm_announce(step.now.mono);
    }

    fn arm_announce(&mut self, now: Instant) {
        let Some(interval) = self.config.announce_interval else { return };
        let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX).max(1_000_000);
        let jitter = u64::from(self.config.announce_jitter_millionths.min(1_000_000));
        let spread = u64::try_from(u128::from(nanos) * u128::from(jitter) / 1_000_000);
        let spread = spread.unwrap_or(0);
        let drawn = self.rng.below(spread.saturating_mul(2).saturating_add(1));
        let wait = (nanos - spread).saturating_add(drawn).max(1_000_000);
        self.timers.set(Timer::Announce, Some(now + core::time::Duration::from_nanos(wait)));
    }

    fn depart(&mut self, tombstone: &Tombstone, step: &mut Step<'_>) {
        self.departing = true;
        self.timers = TimerQueue::new();
        self.refuse_requests(step);
        self.rounds.clear();
        self.leave_frame = wire::encode(&frames::Item::Tombstone(tombstone.clone()));
        for link in self.queues.keys().copied().collect::<Vec<_>>() {
            self.send_leave(link, step);
        }
        if self.queues.is_empty() {
            self.departed(step);
        } else {
            self.timers.set(Timer::Leave, Some(step.now.mono + limits::FAREWELL));
        }
    }

    fn send_leave(&mut self, link: LinkId, step: &mut Step<'_>) {
        let payload = self.leave_frame.clone();
        if let Some(queue) = self.queues.get_mut(&link) {
            queue.clear();
            queue.sent(&payload);
            step.out.push(Output::Send { link, kind: frames::ITEMS, payload });
        }
    }

    fn departed(&mut self, step: &mut Step<'_>) {
        self.timers = TimerQueue::new();
        if !core::mem::replace(&mut self.departed, true) {
            step.out.push(Output::Departed);
        }
    }
}

impl Core for DiscoveryCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let mut step = Step::new(env, out);
        self.liveness.observe(env.now, self.timers.next());
        let clock_was_set = self.clocks.observe(env.now);
        if !core::mem::replace(&mut self.started, true) {
            self.start(&mut step);
        }
        if self.departing {
            self.step_departing(event, &mut step);
        } else {
            if clock_was_set {
                self.clock_was_set(&mut step);
            }
            self.step(event, &mut step);
        }
        self.flush(&mut step);
        while !self.roles.is_empty() {
            out.extend(self.roles.pop_first().map(|(link, role)| Output::Role(link, role)));
        }
        self.search.request_review(out);
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }
}
