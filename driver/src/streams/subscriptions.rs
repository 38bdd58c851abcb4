//! The subscriptions of a producer or consumer, as its handles see them.

mod loss_reports;

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    ids::{StreamId, SubscriptionId},
    inspect::{Role, Topic},
    internal::sorted::SortedMap,
    streams::{Change, Condition, Criteria, EndReason, State, StreamKind, Terms},
    time::Instant,
};

use crate::{
    runtime::clock::Clock,
    sync::{broadcast::Broadcast, budget::Budget, watch::Watched},
    telemetry::{id_names, metrics::StreamMetrics, trace::Tracer},
};

pub use super::event::StreamEvent;

/// The number of subscription events that are buffered for slow receivers.
const EVENTS: usize = 256;

/// The numbers of items and bytes that were transferred, and the time since the connection was
/// made.
#[derive(Clone)]
pub struct Stats {
    counters: Arc<Counters>,
    clock: Clock,
}

/// The counts of [`Stats`], on a cache line of their own: a consumer writes them with every item.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Counters {
    datums: AtomicU64,
    bytes: AtomicU64,
    gaps: AtomicU64,
    /// The number of the next item to be sent, and the payload bytes of all items before it.
    next: AtomicU64,
    before: AtomicU64,
    since: Option<Instant>,
}

/// How far one end of a subscription is behind the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of items behind.
    pub items: u64,
    /// Payload bytes behind.
    pub bytes: u64,
}

impl Lag {
    /// Returns how far `done` is behind `all`, or zero if `done` was read later and is ahead.
    pub(crate) const fn between(done: (u64, u64), all: (u64, u64)) -> Self {
        Self { items: all.0.saturating_sub(done.0), bytes: all.1.saturating_sub(done.1) }
    }
}

/// A producer or consumer that computes the lag of its subscriptions on demand.
pub(crate) trait LagSource: fmt::Debug + Send + Sync {
    fn lag(&self, subscription: SubscriptionId, stats: &Stats) -> Lag;
}

impl Stats {
    pub(crate) fn new(since: Option<Instant>, clock: Clock) -> Self {
        Self { counters: Arc::new(Counters { since, ..Counters::default() }), clock }
    }

    /// Returns the number of items transferred so far. A producer with an undelivered sink counts a
    /// consumer's items when they are acknowledged.
    #[must_use]
    #[inline]
    pub fn datums(&self) -> u64 {
        self.counters.datums.load(Ordering::Relaxed)
    }

    /// Number of payload bytes so far, without lengths and headers.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.counters.bytes.load(Ordering::Relaxed)
    }

    /// The number of items that this subscription is known to have missed. It is zero in the stats of
    /// a whole consumer; use [`Consumer::missed`](super::consumer::Consumer::missed) for that.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.counters.gaps.load(Ordering::Relaxed)
    }

    /// Returns the time since the connection was made, or `None` while disconnected.
    #[must_use]
    pub fn uptime(&self) -> Option<Duration> {
        self.counters.since.map(|since| self.clock.mono().since(since))
    }

    /// Adds to the counts. Only the owner of a handle may call this: it is not atomic against
    /// another `add`.
    #[inline]
    pub(crate) fn add(&self, datums: u64, bytes: u64) {
        self.set(self.datums() + datums, self.bytes() + bytes);
    }

    #[inline]
    fn set(&self, datums: u64, bytes: u64) {
        self.counters.datums.store(datums, Ordering::Relaxed);
        self.counters.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The number of the next item, and the payload bytes of all items before it.
    pub(crate) fn position(&self) -> (u64, u64) {
        let Counters { next, before, .. } = &*self.counters;
        (next.load(Ordering::Relaxed), before.load(Ordering::Relaxed))
    }

    fn set_position(&self, next: u64, before: u64) {
        self.counters.next.store(next, Ordering::Relaxed);
        self.counters.before.store(before, Ordering::Relaxed);
    }

    /// Returns a copy of the counters with a new connection time.
    fn restarted(&self, since: Option<Instant>) -> Self {
        let fresh = Self::new(since, self.clock.clone());
        fresh.set(self.datums(), self.bytes());
        let (next, before) = self.position();
        fresh.set_position(next, before);
        fresh.counters.gaps.store(self.missed(), Ordering::Relaxed);
        fresh
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.uptime() {
            Some(uptime) => write!(f, "uptime: {:.1?}", uptime)?,
            None => write!(f, "uptime: N/A")?,
        }
        write!(f, ", datums: {}, bytes: {}", self.datums(), DecimalSize(self.bytes()))
    }
}

impl fmt::Debug for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Stats({self})")
    }
}

/// Formats a number of bytes in decimal units, such as `1.50 MB`.
struct DecimalSize(u64);

impl fmt::Display for DecimalSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
        let mut size = self.0 as f64;
        let mut unit = 0;
        while size >= 1000.0 && unit + 1 < UNITS.len() {
            size /= 1000.0;
            unit += 1;
        }
        if unit == 0 { write!(f, "{} B", self.0) } else { write!(f, "{size:.2} {}", UNITS[unit]) }
    }
}

/// The connection state and end reason of a subscription, shared by all its `ChannelInfo` values.
#[derive(Debug, Default)]
struct LiveState {
    connected: AtomicBool,
    ended: OnceLock<EndReason>,
}

/// A subscription between a producer and a consumer, as seen from this node. The peer and the first
/// item are snapshots; the state, the counters and the end reason keep updating.
#[derive(Clone, Debug)]
pub struct ChannelInfo {
    pub(crate) subscription: SubscriptionId,
    pub(crate) stream: StreamId,
    pub(crate) local: PeerId,
    pub(crate) local_produces: bool,
    pub(crate) peer: PeerEntry,
    pub(crate) stats: Stats,
    terms: Option<Terms>,
    live: Arc<LiveState>,
    lag_source: Option<Weak<dyn LagSource>>,
    pub(crate) status: Arc<Watched<Status>>,
    budget: Arc<Budget>,
}

impl ChannelInfo {
    /// Returns the id of the stream.
    #[must_use]
    pub const fn stream_id(&self) -> &StreamId {
        &self.stream
    }

    /// The part of the stream that the consumer asked for.
    #[must_use]
    pub const fn criteria(&self) -> Criteria {
        Criteria {}
    }

    /// Returns the peer id of the producer.
    #[must_use]
    pub fn producer_id(&self) -> PeerId {
        if self.local_produces { self.local } else { self.peer.id() }
    }

    /// Returns the peer id of the consumer.
    #[must_use]
    pub fn consumer_id(&self) -> PeerId {
        if self.local_produces { self.peer.id() } else { self.local }
    }

    /// The remote peer.
    #[must_use]
    pub const fn peer(&self) -> &PeerEntry {
        &self.peer
    }

    /// Returns the current state of the subscription.
    #[must_use]
    pub fn state(&self) -> State {
        if self.ended().is_some() {
            State::Terminated
        } else if self.live.connected.load(Ordering::Acquire) {
            State::Connected
        } else {
            State::Connecting
        }
    }

    /// Returns `true` if the subscription is currently connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.state() == State::Connected
    }

    /// Returns the counters of transferred items and bytes, which keep updating.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The kind of the stream, which tells whether the producer waits for consumers that cannot
    /// keep up; `None` until it is connected.
    #[must_use]
    pub fn kind(&self) -> Option<StreamKind> {
        self.terms.map(|terms| terms.kind)
    }

    /// Returns the sequence number at which the subscription started, counted since the producer
    /// started, or `None` if it has not connected yet.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.terms.map(|terms| terms.first)
    }

    /// Returns the current lag. At the producer, that is the items accepted but not yet sent to
    /// this consumer. At the consumer, it is the items received but not yet read by the
    /// application.
    #[must_use]
    pub fn lag(&self) -> Lag {
        let lag_source = self.lag_source.as_ref().and_then(Weak::upgrade);
        let lag_source = lag_source.filter(|_| self.ended().is_none());
        lag_source.map_or_else(Lag::default, |source| source.lag(self.subscription, &self.stats))
    }

    /// Returns why the subscription has ended, or `None` while it is active. A consumer that
    /// reconnects gets a new `ChannelInfo`.
    #[must_use]
    pub fn ended(&self) -> Option<EndReason> {
        self.live.ended.get().copied()
    }

    /// Resolves when the subscription has ended; [`ended`](Self::ended) returns the reason. The
    /// future is cancel safe and does not borrow the handle.
    pub fn disconnected(&self) -> impl Future<Output = ()> + Send + Sync + use<> {
        let (status, live) = (Arc::clone(&self.status), Arc::clone(&self.live));
        let budget = Arc::clone(&self.budget);
        async move { budget.until(&status, |_, _| live.ended.get().map(|_| ())).await }
    }
}

/// The state of a producer or consumer as its handles see it. All changes of a step become visible
/// together.
#[derive(Debug, Default)]
pub(crate) struct Status {
    pub(crate) online: bool,
    /// True once the producer rejects new items because the node is shutting down.
    pub(crate) closing: bool,
    /// True once the handle's node has ended, or the producer was closed.
    pub(crate) closed: bool,
    pub(crate) subscriptions: SortedMap<SubscriptionId, ChannelInfo>,
}

impl Status {
    /// The entries of all connected peers.
    pub(crate) fn connected(&self) -> impl Iterator<Item = &PeerEntry> {
        self.subscriptions.values().filter(|c| c.is_connected()).map(|channel| &channel.peer)
    }
}

/// The subscriptions, status and metrics of one producer or consumer.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    pub(crate) stream: StreamId,
    /// The item type for inspection reports; `None` in a zone.
    type_path: Option<&'static str>,
    pub(crate) status: Arc<Watched<Status>>,
    /// A copy of `status.online` that can be read without the lock.
    online: AtomicBool,
    local: PeerId,
    local_produces: bool,
    pub(super) clock: Clock,
    budget: Arc<Budget>,
    pub(crate) metrics: StreamMetrics,
    pub(crate) events: Broadcast<StreamEvent>,
    losses: Losses,
    /// The peers for which a decoding failure has been logged.
    pub(super) undecodable_peers: Mutex<BTreeSet<PeerId>>,
    lag_source: OnceLock<Weak<dyn LagSource>>,
    /// Further names under which `why` finds the stream.
    aliases: OnceLock<Vec<String>>,
    pub(crate) tracer: Tracer,
}

/// The totals of missed items and producer restarts over all subscriptions.
#[derive(Debug, Default)]
struct Losses {
    /// The items that are known to be missing, plus one for each gap of unknown size.
    missed: AtomicU64,
    unknown_gaps: AtomicU64,
    /// The items of the next gap that are already counted.
    repeated: AtomicU64,
    restarts: AtomicU64,
}

impl Subscriptions {
    pub(crate) fn new(
        stream: StreamId,
        type_path: Option<&'static str>,
        local: PeerId,
        local_produces: bool,
        clock: Clock,
        budget: Arc<Budget>,
        metrics: StreamMetrics,
    ) -> Self {
        Self {
            tracer: Tracer::new(local, stream),
            stream,
            type_path,
            status: Arc::default(),
            online: AtomicBool::new(false),
            local,
            local_produces,
            clock,
            budget,
            metrics,
            events: Broadcast::new(EVENTS),
            losses: Losses::default(),
            undecodable_peers: Mutex::default(),
            lag_source: OnceLock::new(),
            aliases: OnceLock::new(),
        }
    }

    /// Sets the owner that computes lags, and goes online if the condition is met without any
    /// connection.
    pub(crate) fn begin(&self, lag_source: Weak<dyn LagSource>, online_when: &Condition) {
        // A second call would be a bug whose only effect is wrong lags.
        let _ = self.lag_source.set(lag_source);
        if online_when.is_met(std::iter::empty()) {
            self.status.change(|status| status.online = true);
            self.online.store(true, Ordering::Release);
        }
    }

    /// Starts an entry of an inspection report, unless the stream is in a zone.
    pub(crate) fn topic(&self, role: Role) -> Option<Topic> {
        Some(Topic::new(role, self.stream, self.type_path?))
    }

    /// Creates counters at zero, whose uptime starts now.
    pub(crate) fn stats(&self) -> Stats {
        Stats::new(Some(self.clock.mono()), self.clock.clone())
    }

    #[inline]
    pub(crate) fn is_online(&self) -> bool {
        self.online.load(Ordering::Acquire)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.status.read(|status| status.closed)
    }

    pub(crate) fn set_aliases(&self, names: Vec<String>) {
        self.aliases.get_or_init(|| names);
    }

    /// Makes the name of the item type an alias, with and without its modules.
    pub(crate) fn set_type_alias(&self, path: &str) {
        let name = path.rsplit_once("::").map_or(path, |(_, name)| name);
        self.set_aliases(vec![path.to_owned(), name.to_owned()]);
    }

    pub(crate) fn has_alias(&self, name: &str) -> bool {
        self.aliases.get().is_some_and(|names| names.iter().any(|alias| alias == name))
    }

    pub(crate) fn missed(&self) -> u64 {
        self.losses.missed.load(Ordering::Relaxed)
    }

    pub(crate) fn unknown_gaps(&self) -> u64 {
        self.losses.unknown_gaps.load(Ordering::Relaxed)
    }

    pub(crate) fn restarts(&self) -> u64 {
        self.losses.restarts.load(Ordering::Relaxed)
    }

    pub(crate) fn list(&self) -> Vec<ChannelInfo> {
        self.status.read(|status| status.subscriptions.values().cloned().collect())
    }

    pub(crate) fn close(&self) {
        self.events.close();
        self.online.store(false, Ordering::Release);
        self.status.change(|status| {
            self.metrics.connected(status.connected().count(), 0);
            status.online = false;
            status.closed = true;
            while let Some((_, channel)) = status.subscriptions.pop_first() {
                let _ = channel.live.ended.set(EndReason::Cancelled);
            }
        });
    }

    /// Updates the running totals of a subscription.
    pub(crate) fn progress(&self, change: &Change) {
        let &Change::Progress { subscription, items, bytes, next, before, .. } = change else {
            return;
        };
        self.status.read(|status| {
            if let Some(channel) = status.subscriptions.get(&subscription) {
                channel.stats.set(items, bytes);
                channel.stats.set_position(next, before);
            }
        });
    }

    /// Applies the changes of one step, which become visible together.
    pub(crate) fn apply(&self, changes: Vec<Change>) {
        self.status.change_if(|status| {
            let before = status.connected().count();
            let mut visible = false;
            for change in changes {
                visible |= self.apply_one(status, change);
            }
            if visible {
                self.metrics.connected(before, status.connected().count());
            }
            self.online.store(status.online, Ordering::Release);
            visible
        });
    }

    fn apply_one(&self, status: &mut Status, change: Change) -> bool {
        match change {
            Change::Channel { subscription, peer, state, terms, .. } => {
                let was =
                    status.subscriptions.get(&subscription).is_some_and(ChannelInfo::is_connected);
                if let Some(Terms { first, .. }) = terms.filter(|_| !was) {
                    self.events.send(StreamEvent::Connected { peer: peer.id(), first });
                }
                self.put(status, subscription, peer, state, terms);
                true
            }
            Change::ChannelGone { subscription, reason, .. } => {
                let Some(channel) = status.subscriptions.remove(&subscription) else {
                    return false;
                };
                let (peer, connected) = (channel.peer.id(), channel.is_connected());
                let _ = channel.live.ended.set(reason);
                self.events.send(if connected {
                    StreamEvent::Disconnected { peer, reason }
                } else {
                    StreamEvent::Refused { peer, reason }
                });
                true
            }
            Change::Online { online, .. } => {
                status.online = online;
                true
            }
            // Progress is on the hot path, and goes through `progress`.
            Change::Progress { .. } => false,
            Change::Gap { subscription, first, last, .. } => {
                tracing::warn!(stream = %id_names::title(&self.stream), first, last, "stream items were missed");
                let missed = last - first + 1;
                let repeated = self.losses.repeated.swap(0, Ordering::Relaxed);
                self.count_missed(missed.saturating_sub(repeated));
                if let Some(channel) = status.subscriptions.get(&subscription) {
                    channel.stats.counters.gaps.fetch_add(missed, Ordering::Relaxed);
                    let peer = channel.peer.id();
                    self.events.send(StreamEvent::Gap { peer, first, last });
                }
                false
            }
            Change::Restarted { subscription, .. } => {
                tracing::info!(stream = %id_names::title(&self.stream), "the producer restarted");
                self.losses.restarts.fetch_add(1, Ordering::Relaxed);
                if let Some(channel) = status.subscriptions.get(&subscription) {
                    self.events.send(StreamEvent::Restarted(channel.peer.id()));
                }
                false
            }
        }
    }

    fn put(
        &self,
        status: &mut Status,
        subscription: SubscriptionId,
        peer: PeerEntry,
        state: State,
        terms: Option<Terms>,
    ) {
        let connected = state == State::Connected;
        let since = || connected.then(|| self.clock.mono());
        let old = status.subscriptions.get(&subscription);
        let stats = match old {
            Some(old) if old.is_connected() == connected => old.stats.clone(),
            Some(old) => old.stats.restarted(since()),
            None => Stats::new(since(), self.clock.clone()),
        };
        if let Some(Terms { first, before, .. }) = terms.filter(|_| old.is_none()) {
            stats.set_position(first, before);
        }
        let live = old.map(|old| Arc::clone(&old.live)).unwrap_or_default();
        live.connected.store(connected, Ordering::Release);
        let info = ChannelInfo {
            subscription,
            stream: self.stream,
            local: self.local,
            local_produces: self.local_produces,
            peer,
            stats,
            terms,
            live,
            lag_source: self.lag_source.get().cloned(),
            status: Arc::clone(&self.status),
            budget: Arc::clone(&self.budget),
        };
        status.subscriptions.insert(subscription, info);
    }
}
