//! The state that the handles of one node share with its event loop.

pub(crate) mod access_settings;
pub(crate) mod catalog;
pub(crate) mod catalog_event;
pub(crate) mod catch_panics;
pub(crate) mod common_types;
pub(crate) mod control_demand;
pub(crate) mod env_flags;
#[cfg(feature = "conformance")]
pub(crate) mod event_tap;
pub(crate) mod guards;
pub(crate) mod layouts;
pub(crate) mod lock_claims;
pub(crate) mod one_or_many;
pub(crate) mod rankings;
mod remote_workers;
pub(crate) mod requirements;
pub(crate) mod reread;
mod saved_lists;
pub(crate) mod tag_names;
pub(crate) mod validators;
pub(crate) mod zones;

use std::{
    collections::{BTreeSet, VecDeque},
    pin::pin,
    sync::{
        Arc, Mutex, Once, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_proto::{
    NetworkId, PeerId,
    discovery::{
        Command, CommandError, Draft, EndpointAddr, EntryError, LocalEntry, NamedSeed,
        PeerEntryVersion, SearchEvent, SignedPeerEntry, Tombstone,
    },
    groups::{MemberOptions, NodeInput},
    ids::{RequestId, StreamId, TypeMark},
    internal::{
        Milestone, same_credentials,
        sorted::{SortedMap, SortedSet},
    },
    links::{LinkLimits, Policy},
    node::{self, NodeCore},
    raft::Founders,
    streams::Request,
    tickets::Zone,
    time::{Instant, Now},
};
use mosaik_storage::internal::{Background, Memory};

use self::{
    catalog::{Catalog, CatalogMirror},
    remote_workers::RemoteWorkers,
    zones::{ZoneResource, Zones},
};
use crate::{
    data_dir::DataDirectory,
    repair::Repairs,
    runtime::{Machines, clock::Clock},
    sync::{
        budget::Budget,
        buffer_pool::BufferPool,
        event_source::{Inbox, Source},
        inbox::Queued,
        loop_monitor::LoopMonitor,
        reply::{Replies, Reply},
        send_memory::SendMemory,
        watch::{Watched, lock},
    },
    telemetry::metrics::NodeMetrics,
};

/// How long after its last failure a handler or worker is reported as failing (INS-07).
pub(crate) const PROBLEM_LIFETIME: Duration = Duration::from_secs(60);
/// The maximum number of peers found in address books that can be queued for the event loop.
const MAX_FOUND_PEERS: usize = 1_024;

/// The lifecycle state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lifecycle {
    Running,
    Stopping,
    Stopped,
}

/// A query that runs in the event loop against the node's state, and delivers its own result.
#[derive(derive_more::Debug)]
#[debug("NodeQuery")]
pub(crate) struct NodeQuery(Box<QueryFn>);

type QueryFn = dyn FnOnce(&NodeCore, Now) + Send;

impl NodeQuery {
    pub(crate) fn answer(self, node: &NodeCore, now: Now) {
        (self.0)(node, now);
    }
}

/// Learns of each change of the node's tags, tickets or location, on the thread that makes it.
pub(crate) trait CredentialsObserver: Send + Sync {
    fn on_credentials_changed(&self, version: PeerEntryVersion);
}

/// Pending node-wide requests for the event loop.
#[derive(Debug, Default)]
struct PendingInput {
    /// Bounded by `limits::REQUESTS` through the replies that they wait for.
    requests: VecDeque<(RequestId, Command)>,
    /// The ids of requests whose futures were dropped.
    cancelled: Vec<RequestId>,
    entry_changed: bool,
    /// When the entry last got a ticket while it had none.
    first_ticket_at: Option<Instant>,
    /// True if its tickets have changed again since then.
    is_renewed: bool,
    /// The admission policy, if it changed since the event loop last read it.
    policy: Option<Policy>,
    /// The connection limits, if they changed since the event loop last read them.
    limits: Option<LinkLimits>,
    found: Vec<EndpointAddr>,
    /// The latest DNS and connection state of each seed host whose state changed.
    seeds: SortedMap<String, NamedSeed>,
    /// The other events of the peer search: one for each setting, source or probe.
    search: Vec<SearchEvent>,
    /// Pending queries from the application.
    queries: Vec<NodeQuery>,
    /// True if the node's zone memberships changed.
    zones_changed: bool,
    /// Zones are left under the locks of registries, so the loop drops their validators.
    left_zones: Vec<Zone>,
    /// A shutdown request: the leave message, unless the loop has already taken it, and the
    /// deadline.
    end: Option<(Option<Tombstone>, Instant)>,
    /// Failed and finished dials, bounded by `limits::DIALS`.
    dials: VecDeque<node::Event>,
    /// Inputs for all groups, bounded by the checks that the event loop has started.
    groups: Vec<NodeInput>,
}

/// The node-wide state that all handles share with the event loop.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) network: NetworkId,
    pub(crate) me: PeerId,
    pub(crate) clock: Clock,
    pub(crate) machines: Machines,
    pub(crate) background: Background,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) monitor: Arc<LoopMonitor>,
    /// The budget of the node's own conditions.
    pub(crate) budget: Arc<Budget>,
    pub(crate) catalog: CatalogMirror,
    pub(crate) lifecycle: Watched<Lifecycle>,
    /// True once the program has stopped taking requests, ahead of the node's shutdown.
    pub(crate) is_draining: Watched<bool>,
    /// True once the event loop has ended, which is before the node has stopped.
    pub(crate) has_ended: Watched<bool>,
    /// True if the drop of the last `Network` has begun the shutdown.
    pub(crate) was_dropped: AtomicBool,
    drop_warning: Once,
    pub(crate) metrics: NodeMetrics,
    pub(crate) tag_names: tag_names::TagNames,
    pub(crate) memory: Arc<Memory>,
    pub(crate) buffers: Arc<BufferPool>,
    pub(crate) send_memory: SendMemory,
    /// The data directory, if the node has one.
    pub(crate) data_dir: Option<Arc<DataDirectory>>,
    pub(crate) repairs: Arc<Repairs>,
    pub(crate) lock_claims: Arc<lock_claims::LockClaims>,
    pub(crate) remote_workers: Mutex<RemoteWorkers>,
    pub(crate) control: Arc<Watched<control_demand::ControlDemand>>,
    /// The default founders (initial members) for groups that do not set their own.
    pub(crate) founders: Founders,
    /// The options that all members on this node have, such as the failure domain.
    pub(crate) member_options: MemberOptions,
    /// The timing of groups and the backoff of consumers that do not set their own.
    pub(crate) timing: mosaik_proto::groups::ConsensusConfig,
    pub(crate) backoff: mosaik_proto::streams::Backoff,
    pub(crate) access: access_settings::AccessSettings,
    logged_weaknesses: Mutex<SortedSet<String>>,
    local: LocalState,
    queue: InputQueue,
}

/// The pending requests for the event loop, and the slots for their replies.
#[derive(Debug)]
struct InputQueue {
    input: Mutex<PendingInput>,
    queued: Queued,
    replies: Arc<Replies>,
    search_started: Once,
    /// Address sources that have not finished their first lookup.
    unread_sources: AtomicUsize,
}

/// The node's current discovery entry, admission policy, connection limits and zones.
#[derive(Debug)]
struct LocalState {
    entry: Mutex<LocalEntry>,
    observer: Mutex<Option<Weak<dyn CredentialsObserver>>>,
    policy: Mutex<Policy>,
    limits: Mutex<LinkLimits>,
    zones: Mutex<Zones>,
    validators: validators::Validators,
}

impl LocalState {
    fn new(entry: LocalEntry, policy: Policy) -> Self {
        Self {
            entry: Mutex::new(entry),
            observer: Mutex::default(),
            policy: Mutex::new(policy),
            limits: Mutex::default(),
            zones: Mutex::default(),
            validators: validators::Validators::default(),
        }
    }
}

impl Shared {
    pub(crate) fn new(
        entry: LocalEntry,
        policy: Policy,
        network: NetworkId,
        (clock, machines, background, memory_budget): (Clock, Machines, Background, u64),
        catalog: CatalogMirror,
        data_dir: Option<Arc<DataDirectory>>,
        founders: Founders,
    ) -> Self {
        let metrics = NodeMetrics::new(&network);
        let tag_names = tag_names::TagNames::new(&network, entry.signed());
        let dir = data_dir.as_ref().map(|data_dir| data_dir.dir().to_owned());
        let has_threads = machines != Machines::InTasks;
        let stalls = metrics.stalls.clone();
        let monitor = Arc::new(LoopMonitor::new(Box::new(clock.clone()), has_threads, stalls));
        let memory = Memory::new(
            background.clone(),
            metrics.memory_limit.clone(),
            metrics.memory_room.clone(),
        );
        let buffers = Arc::new(BufferPool::new(memory_budget));
        Self {
            budget: Budget::shared(&monitor),
            monitor,
            memory: Arc::new(memory),
            send_memory: SendMemory::new(Arc::clone(&buffers), memory_budget),
            buffers,
            control: Arc::default(),
            repairs: Arc::new(Repairs::new(background.clone(), dir, metrics.repairs.clone())),
            network,
            me: entry.id(),
            clock,
            machines,
            background,
            inbox: Arc::default(),
            catalog,
            lifecycle: Watched::new(Lifecycle::Running),
            is_draining: Watched::new(false),
            has_ended: Watched::new(false),
            was_dropped: AtomicBool::new(false),
            drop_warning: Once::new(),
            lock_claims: Arc::default(),
            remote_workers: Mutex::default(),
            tag_names,
            metrics,
            data_dir,
            founders,
            member_options: MemberOptions::default(),
            timing: Default::default(),
            backoff: Default::default(),
            access: access_settings::AccessSettings::default(),
            logged_weaknesses: Mutex::default(),
            queue: InputQueue {
                input: Mutex::new(PendingInput {
                    entry_changed: true,
                    policy: Some(policy.clone()),
                    ..PendingInput::default()
                }),
                queued: Queued::default(),
                replies: Arc::default(),
                search_started: Once::new(),
                unread_sources: AtomicUsize::new(0),
            },
            local: LocalState::new(entry, policy),
        }
    }

    // --- our own entry ---------------------------------------------------------------------

    /// Returns this node's signed discovery entry, including all changes made so far.
    pub(crate) fn me(&self) -> SignedPeerEntry {
        let mut entry = lock(&self.local.entry);
        if !self.has_departed() && entry.sign_streams(self.clock.now().wall) {
            self.catalog.set_local(entry.signed().clone());
        }
        entry.signed().clone()
    }

    pub(crate) const fn validators(&self) -> &validators::Validators {
        &self.local.validators
    }

    /// Returns the last signed entry, which may lack new streams.
    pub(crate) fn last_signed(&self) -> SignedPeerEntry {
        lock(&self.local.entry).signed().clone()
    }

    /// Returns the version of the last signed entry.
    pub(crate) fn entry_version(&self) -> PeerEntryVersion {
        lock(&self.local.entry).signed().update_version()
    }

    pub(crate) fn observe_credentials(&self, observer: Weak<dyn CredentialsObserver>) {
        *lock(&self.local.observer) = Some(observer);
    }

    /// Advertises a stream in this node's discovery entry, which is signed when it is next read.
    pub(crate) fn list_stream(
        &self,
        stream: StreamId,
        fingerprint: Option<TypeMark>,
    ) -> Result<(), EntryError> {
        {
            let mut entry = lock(&self.local.entry);
            if self.has_departed() {
                return Ok(());
            }
            entry.list_stream(stream, fingerprint)?;
        }
        self.post(|input| input.entry_changed = true);
        Ok(())
    }

    /// Removes a stream from this node's discovery entry.
    pub(crate) fn unlist_stream(&self, stream: &StreamId) {
        {
            let mut entry = lock(&self.local.entry);
            if self.has_departed() {
                return;
            }
            entry.unlist_stream(stream);
        }
        self.post(|input| input.entry_changed = true);
    }

    /// Calls `read` with the node's zone memberships.
    pub(crate) fn zones<R>(&self, read: impl FnOnce(&Zones) -> R) -> R {
        read(&lock(&self.local.zones))
    }

    /// Adds a stream, function or group to a zone, so that it is advertised only to zone members.
    pub(crate) fn enter_zone(&self, zone: &Zone, part: ZoneResource) {
        lock(&self.local.zones).enter(zone, part);
        self.post(|input| input.zones_changed = true);
    }

    /// Removes a stream, function or group from its zone. Returns `false` if it was not in one.
    pub(crate) fn leave_zone(&self, part: &ZoneResource) -> bool {
        let Some(zone) = lock(&self.local.zones).leave(part) else { return false };
        self.post(|input| {
            input.zones_changed = true;
            input.left_zones.push(zone);
        });
        true
    }

    /// Returns a snapshot of the catalog, including the local entry.
    pub(crate) fn catalog(&self) -> Catalog {
        self.me();
        self.catalog.snapshot()
    }

    /// Edits and signs the local entry on the caller's thread, and notifies the event loop. Nothing
    /// is signed after the leave message, which a newer entry would override.
    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Draft<'_>)) -> Result<(), EntryError> {
        let mut entry = lock(&self.local.entry);
        let before = entry.signed().clone();
        let now = self.clock.now();
        if self.has_departed() || !entry.edit(now.wall, edit)? {
            return Ok(());
        }
        let after = entry.signed().clone();
        // The entry's lock is held, so that the snapshot never goes back in versions.
        self.catalog.set_local(after.clone());
        drop(entry);
        if !same_credentials(&before, &after) {
            let observer = lock(&self.local.observer).as_ref().and_then(Weak::upgrade);
            if let Some(observer) = observer {
                observer.on_credentials_changed(after.update_version());
            }
        }
        self.post(|input| {
            input.entry_changed = true;
            if !before.tickets().keys().eq(after.tickets().keys()) {
                input.is_renewed = !before.tickets().is_empty();
                if !input.is_renewed {
                    input.first_ticket_at = Some(now.mono);
                }
            }
        });
        Ok(())
    }

    /// Returns `true` once shutdown has started. Call it with the entry locked, so that nothing is
    /// signed after the leave message.
    pub(crate) fn has_departed(&self) -> bool {
        self.lifecycle.read(|lifecycle| *lifecycle != Lifecycle::Running)
    }

    /// Re-signs the local entry with a version higher than `above`, and from now on adjusts its
    /// timestamps by `correction` milliseconds.
    pub(crate) fn raise_version(&self, above: PeerEntryVersion, correction: i64) {
        {
            let mut entry = lock(&self.local.entry);
            if self.has_departed() {
                return;
            }
            entry.correct_dates(correction);
            self.catalog.correct_dates(correction);
            entry.raise(self.clock.now().wall, above);
            self.catalog.set_local(entry.signed().clone());
        }
        self.post(|input| input.entry_changed = true);
    }

    /// Changes the admission policy and passes the new one to the event loop.
    pub(crate) fn change_policy(&self, change: impl FnOnce(&mut Policy)) {
        let mut policy = lock(&self.local.policy);
        // These copies keep the predicates and validators that the change removes until it is unlocked.
        let before = policy.clone();
        change(&mut policy);
        let mut unread = Some(policy.clone());
        self.post(|input| std::mem::swap(&mut input.policy, &mut unread));
        drop(policy);
        drop((before, unread));
    }

    /// Calls `read` with the current admission policy.
    pub(crate) fn policy<R>(&self, read: impl FnOnce(&Policy) -> R) -> R {
        read(&lock(&self.local.policy))
    }

    /// Returns the ids under which the node is announced in mDNS and the DHT (LINK-24).
    pub(crate) fn discovery_ids(&self) -> BTreeSet<NetworkId> {
        self.policy(|policy| policy.discovery_ids(&self.network))
    }

    /// Replaces the connection limits, which must already be validated.
    pub(crate) fn change_limits(&self, limits: LinkLimits) {
        let mut latest = lock(&self.local.limits);
        *latest = limits;
        self.post(|input| input.limits = Some(limits));
    }

    /// Returns the current connection limits.
    pub(crate) fn limits(&self) -> LinkLimits {
        *lock(&self.local.limits)
    }

    // --- requests --------------------------------------------------------------------------

    /// Queues a request for discovery immediately, and returns the future of its reply.
    pub(crate) fn request(self: &Arc<Self>, command: Command) -> Reply {
        let id = self.queue.replies.open();
        if let Ok(id) = id {
            self.post(|input| input.requests.push_back((id, command)));
        }
        let weak: Weak<Self> = Arc::downgrade(self);
        Reply::new(Arc::clone(&self.queue.replies), id, move |id| {
            if let Some(shared) = weak.upgrade() {
                shared.post(|input| input.cancelled.push(id));
            }
        })
    }

    /// Queues a discovery request without waiting for its reply. Fails if too many are pending.
    pub(crate) fn send(self: &Arc<Self>, command: Command) -> Result<(), CommandError> {
        let id = self.queue.replies.open()?;
        self.post(|input| input.requests.push_back((id, command)));
        self.queue.replies.ignore(id);
        Ok(())
    }

    /// Returns the reply slots of pending requests.
    pub(crate) fn replies(&self) -> &Replies {
        &self.queue.replies
    }

    /// Runs a query on the node's protocol state in the event loop. Returns `None` once the node
    /// has stopped.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        run: impl FnOnce(&NodeCore, Now) -> T + Send + 'static,
    ) -> Option<T> {
        self.budget.proceed_if_stopping().await;
        // No event loop would take the query from the queue.
        if self.has_stopped() {
            return None;
        }
        let answer = Arc::new(Watched::new(None));
        let slot = Arc::clone(&answer);
        let query = NodeQuery(Box::new(move |node, now| {
            let answer = run(node, now);
            slot.change(|slot| *slot = Some(answer));
        }));
        self.post(|input| input.queries.push(query));
        let answered = pin!(answer.until(Option::take));
        let stopped = pin!(self.until_stopped());
        match select(answered, stopped).await {
            Either::Left((answer, _)) => Some(answer),
            Either::Right(_) => None,
        }
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Stopped)
    }

    /// Resolves once the node's shutdown has begun.
    pub(crate) async fn until_stopping(&self) {
        self.lifecycle.until(|it| (*it != Lifecycle::Running).then_some(())).await;
    }

    /// Resolves once the node's shutdown has ended.
    pub(crate) async fn until_stopped(&self) {
        self.lifecycle.until(|it| (*it == Lifecycle::Stopped).then_some(())).await;
    }

    /// Takes the pending queries.
    pub(crate) fn queries(&self) -> Vec<NodeQuery> {
        std::mem::take(&mut lock(&self.queue.input).queries)
    }

    pub(crate) fn found(&self, peers: Vec<EndpointAddr>) {
        self.post(|input| {
            let room = MAX_FOUND_PEERS - input.found.len().min(MAX_FOUND_PEERS);
            input.found.extend(peers.into_iter().take(room));
        });
    }

    /// Searches the address books now, because a handle of the application needs peers (DISC-51).
    pub(crate) fn start_search(&self) {
        self.queue.search_started.call_once(|| self.report_search(SearchEvent::Start));
    }

    /// Keeps groups from bootstrapping until [`on_source_scanned`](Self::on_source_scanned) has
    /// been called `count` times.
    pub(crate) fn expect_sources(&self, count: usize) {
        self.queue.unread_sources.store(count, Ordering::SeqCst);
        self.report_search(SearchEvent::Reading(count > 0));
    }

    /// Notes that an address source has reported all peers of its first lookup.
    pub(crate) fn on_source_scanned(&self) {
        if self.queue.unread_sources.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.report_search(SearchEvent::Reading(false));
        }
    }

    pub(crate) fn report_search(&self, event: SearchEvent) {
        self.post(|input| match event {
            SearchEvent::Seed(seed) => drop(input.seeds.insert(seed.name.clone(), seed)),
            SearchEvent::Candidates(..) | SearchEvent::Processes(_) => {
                // In its place, because the end of the source's scan may follow it.
                let is_outdated = |it: &&mut _| match (&**it, &event) {
                    (SearchEvent::Candidates(old, _), SearchEvent::Candidates(new, _)) => {
                        old == new
                    }
                    (SearchEvent::Processes(_), SearchEvent::Processes(_)) => true,
                    _ => false,
                };
                match input.search.iter_mut().find(is_outdated) {
                    Some(outdated) => *outdated = event,
                    None => input.search.push(event),
                }
            }
            event => input.search.push(event),
        });
    }

    pub(crate) fn tell_groups(&self, news: NodeInput) {
        self.post(|input| input.groups.push(news));
    }

    pub(crate) fn dial_failed(&self, event: node::Event) {
        self.post(|input| input.dials.push_back(event));
    }

    /// Starts the shutdown, allowing `within` for deliveries. A later call can only shorten that
    /// time.
    pub(crate) fn shut_down(&self, within: Duration) {
        self.monitor.on_stopping();
        let mut first = false;
        // Sign the entry once more: streams opened a moment ago must be found while the last items
        // are delivered.
        self.me();
        self.lifecycle.change_if(|lifecycle| {
            first = *lifecycle == Lifecycle::Running;
            if first {
                *lifecycle = Lifecycle::Stopping;
            }
            first
        });
        let now = self.clock.now();
        let by = now.mono + within;
        if first {
            self.data_dir.iter().for_each(|data_dir| data_dir.begin_shutdown());
            let tombstone = lock(&self.local.entry).depart(now.wall);
            self.post(|input| input.end = Some((Some(tombstone), by)));
        } else {
            self.post(|input| {
                let end = input.end.get_or_insert((None, by));
                end.1 = end.1.min(by);
            });
        }
    }

    /// Resolves all waiting requests, because the loop has ended.
    pub(crate) fn end(&self) {
        self.monitor.on_end();
        self.has_ended.change(|has_ended| *has_ended = true);
        self.queue.replies.close();
        self.catalog.events.close();
    }

    /// INS-08: warns once that a handle has outlived the last `Network`, if that ended the node.
    #[cold]
    pub(crate) fn warn_if_dropped(&self) {
        if !self.was_dropped.load(Ordering::Relaxed) {
            return;
        }
        // A second caller waits for the line, because its program may exit next.
        self.drop_warning.call_once(|| {
            tracing::warn!(
                "the node has shut down because its last `Network` was dropped, so its open \
                 streams, functions and collections no longer work; keep a `Network` for as long \
                 as they are used, or call `shutdown`"
            );
        });
    }

    /// Releases the data directory after all tasks have finished, and then marks the node as
    /// stopped.
    pub(crate) fn stopped(self: &Arc<Self>) {
        let this = Arc::clone(self);
        let leave = move || {
            this.data_dir.iter().for_each(|data_dir| data_dir.release());
            this.lifecycle.change(|lifecycle| *lifecycle = Lifecycle::Stopped);
        };
        if self.data_dir.is_some() { self.background.run(leave) } else { leave() }
    }

    /// Returns a message naming the process that still locks the data directory, if the node is
    /// waiting for one.
    pub(crate) fn lock_conflict(&self) -> Option<String> {
        self.data_dir.as_ref().and_then(|data_dir| data_dir.lock_conflict())
    }

    /// Resolves when the node has started, or has shut down without starting.
    pub(crate) async fn started(&self) {
        if let Some(data_dir) = &self.data_dir {
            data_dir.lock_resolved().await;
        }
    }

    /// Schedules another turn for node-wide requests, after the inputs that are already in the
    /// inbox.
    pub(crate) fn reschedule(&self) {
        self.post(|_| {});
    }

    fn post(&self, change: impl FnOnce(&mut PendingInput)) {
        change(&mut lock(&self.queue.input));
        if self.queue.queued.set() {
            self.inbox.push(Source::Node);
        }
    }

    /// Moves pending requests into `events`. Returns a shutdown request, if any, to start after
    /// them.
    pub(crate) fn take(
        &self,
        events: &mut VecDeque<node::Event>,
    ) -> Option<(Option<Tombstone>, Instant)> {
        self.queue.queued.clear();
        let input = {
            let mut input = lock(&self.queue.input);
            let queries = std::mem::take(&mut input.queries);
            std::mem::replace(&mut *input, PendingInput { queries, ..PendingInput::default() })
        };
        if input.entry_changed {
            events.push_back(node::Event::LocalEntry(self.me()));
        }
        if let Some(at) = input.first_ticket_at {
            let milestone = Milestone::FirstTicket { is_renewed: input.is_renewed };
            events.push_back(node::Event::Streams(Request::Reached(milestone, at)));
        }
        if input.zones_changed {
            events.push_back(node::Event::Zones(self.zones(Zones::presences)));
        }
        events.extend(input.policy.map(node::Event::Admission));
        events.extend(input.limits.map(node::Event::Limits));
        events.extend(input.dials);
        events.extend(input.groups.into_iter().map(node::Event::Groups));
        events.extend(input.seeds.into_values().map(SearchEvent::Seed).map(node::Event::Search));
        if !input.found.is_empty() {
            events.push_back(node::Event::Found(input.found));
        }
        events.extend(input.search.into_iter().map(node::Event::Search));
        let requests = input.requests.into_iter();
        events
            .extend(requests.map(|(request, command)| node::Event::Discovery { request, command }));
        events.extend(input.cancelled.into_iter().map(node::Event::Cancel));
        input.end
    }
}
