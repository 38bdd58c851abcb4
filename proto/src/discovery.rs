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
//!   anti-entropy *sync* of two round trips (`frames.rs`): list the versions, request what is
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
//! (`detector.rs`).
//!
//! The core consists of parts that each own their state. `parts.rs` lists them, and explains the
//! order in which they run.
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
//! answered by `Local`), searches its address sources (`Seek`, answered by `Search`) and mirrors the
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
mod announce;
mod candidate;
mod catalog;
mod clocks;
mod config;
mod connect_reasons;
mod connections;
mod context;
mod departure;
mod detector;
mod dial_loop;
mod dials;
pub(crate) mod entry;
mod events;
mod extensions;
mod forward;
pub(crate) mod frames;
mod invariants;
mod join;
pub(crate) mod known_data;
mod liveness;
mod local_record;
mod location;
mod merge;
pub(crate) mod monitoring_clients;
pub(crate) mod obstacles;
mod overlay;
mod parts;
mod peer_info;
pub(crate) mod peer_search;
mod publish;
mod pull;
mod redials;
pub(crate) mod rejection;
mod repair;
mod requests;
mod saved_peers;
mod seed_confirmation;
mod seeds;
mod send_queue;
mod skewed_records;
mod stored_group;
mod sync;
mod timer;
mod tombstone;
mod topology;
pub(crate) mod used_names;
pub(crate) mod validate;
mod zone_only;
mod zones;

pub use self::{
    access::Access,
    address::{EndpointAddr, ParseEndpointAddrError},
    candidate::{Candidate, CandidateSource, Probe},
    catalog::Catalog,
    config::Config,
    entry::{PeerEntry, PeerEntryVersion, SignedPeerEntry},
    events::{Change, Command, CommandError, Counter, Env, Input, News, Output},
    extensions::Abilities,
    local_record::{Draft, EntryError, LocalEntry},
    location::{InvalidLocation, Location},
    peer_info::PeerInfo,
    peer_search::SearchEvent,
    rejection::Refused,
    seeds::{MissingSeeds, NamedSeed, SeedAnswer},
    stored_group::StoredGroup,
    tombstone::Tombstone,
    zones::Presence,
};
use self::{
    connect_reasons::Wants,
    connections::Connections,
    context::{Cx, Shared},
    parts::Parts,
    timer::Timer,
};
pub(crate) use self::{
    entry::UnverifiedEntry, obstacles::SearchObstacles, peer_search::SearchStatus,
    validate::Verifier,
};
use crate::{
    core::{Core, Outbox},
    ids::{LinkId, NetworkId, PeerId},
    limits,
    rng::Rng,
    support::resources::Resources,
    time::{Instant, Now, TimerQueue},
    why::Findings,
};

/// The discovery core. See the [module](self) for how it works.
#[doc(alias("gossip", "membership"))]
#[derive(Debug)]
pub struct DiscoveryCore {
    shared: Shared,
    parts: Parts,
}

impl DiscoveryCore {
    /// Creates the discovery core of node `me` in `network`, starting at `now`. The first
    /// [`Input::Local`] must supply the node's record before any connection is reported.
    #[must_use]
    pub fn new(config: Config, network: NetworkId, me: PeerId, mut rng: Rng, now: Now) -> Self {
        let mut timers = TimerQueue::new();
        timers.set(Timer::Start, Some(now.mono));
        if !config.no_automatic_bootstrap {
            timers.set(Timer::Seek, Some(now.mono + limits::LONELY_AFTER));
        }
        timers.set(Timer::Announce, announce::next(&config, &mut rng, now.mono));
        let parts = Parts::new(&config, me, now.mono);
        let shared = Shared {
            config,
            rng,
            catalog: Catalog::new(network, me),
            connections: Connections::default(),
            wants: Wants::default(),
            timers,
        };
        Self { shared, parts }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.parts.zones.share_resources(resources);
        self
    }

    /// Returns the catalog of known peers.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        &self.shared.catalog
    }

    /// Returns how often a peer had a conflicting or newer version of this node's record. This
    /// happens once after a restart with the clock set back, and repeatedly if another process uses
    /// the same key.
    #[must_use]
    pub const fn clashes(&self) -> u64 {
        self.parts.intake.clashes()
    }

    /// Adds a diagnostic finding for each peer whose record was rejected.
    pub(crate) fn why_all(&self, findings: &mut Findings) {
        self.parts.intake.why_all(findings);
    }

    /// Returns true if a peer was in the catalog, has left it or is down, and is no seed.
    pub(crate) fn is_former(&self, peer: &PeerId) -> bool {
        let catalog = self.catalog();
        catalog.get(peer).is_none() && catalog.since(peer).is_some() && !self.parts.is_seed(peer)
    }

    /// Returns the milliseconds to add to the local wall clock when timestamping this node's
    /// record, so that peers accept it despite clock skew. Pass the value to
    /// [`LocalEntry::correct_dates`].
    #[must_use]
    pub const fn date_correction(&self) -> i64 {
        self.parts.clocks.correction()
    }

    /// Returns how many milliseconds the local wall clock is ahead of most connected peers' clocks.
    /// The value is negative if it is behind, and 0 if no peer has sent its time.
    #[must_use]
    pub fn clock_ahead(&self) -> i64 {
        self.parts.clocks.ahead_of_most()
    }

    pub(crate) const fn saved_peers(&self) -> &saved_peers::SavedPeers {
        &self.parts.saved
    }

    pub(crate) const fn with_verifier(mut self, verify: Verifier) -> Self {
        self.parts.intake.set_verifier(verify);
        self
    }

    /// Returns how many milliseconds the peer's clock on `link` is ahead of ours, if known.
    pub(crate) fn clock_of(&self, link: LinkId) -> Option<i64> {
        self.parts.clocks.clock_of(link)
    }
}

impl Core for DiscoveryCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        self.parts.handle(event, &mut Cx::new(&mut self.shared, env, out));
    }

    fn deadline(&self) -> Option<Instant> {
        self.shared.timers.next()
    }
}
