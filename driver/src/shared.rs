//! The state that the handles of one node share with its loop.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    pin::pin,
    sync::{
        Arc, Mutex, Once, Weak,
        atomic::{AtomicUsize, Ordering},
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
    ids::{RequestId, StreamId, TypeMark},
    links::{LinkLimits, Policy},
    node::{self, Node},
    raft::Founders,
    tickets::Zone,
    time::{Instant, Now},
};

use crate::{
    background::Background,
    clock::Clock,
    discovery::catalog::{Catalog, CatalogMirror},
    home::Home,
    metrics::NodeMetrics,
    runtime::Machines,
    sync::{
        cell::{Watched, lock},
        inbox::Queued,
        reply::{Replies, Reply},
        source::{Inbox, Source},
    },
    zones::{Part, Zones},
};

/// Peers from address books that may wait for the loop.
const FOUND: usize = 1_024;

/// Stages in the life of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Life {
    Running,
    Stopping,
    Stopped,
}

/// A question about the state of the cores, which delivers its own answer.
pub(crate) struct Asked(Box<Question>);

type Question = dyn FnOnce(&Node, Now) + Send;

impl Asked {
    pub(crate) fn answer(self, node: &Node, now: Now) {
        (self.0)(node, now);
    }
}

impl fmt::Debug for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Asked")
    }
}

/// Starts the search for peers, for handles that must not keep the node's state alive.
#[derive(Clone, Debug, Default)]
pub(crate) struct SearchTrigger(Weak<Shared>);

impl SearchTrigger {
    pub(crate) fn of(shared: &Arc<Shared>) -> Self {
        Self(Arc::downgrade(shared))
    }

    pub(crate) fn start(&self) {
        self.0.upgrade().iter().for_each(|shared| shared.start_search());
    }
}

// A trigger exposes no state, so public handles that hold one stay unwind safe.
impl UnwindSafe for SearchTrigger {}
impl RefUnwindSafe for SearchTrigger {}

/// Requests for the loop besides those of links, channels, streams and groups.
#[derive(Debug, Default)]
struct Host {
    /// Bounded by [`limits::REQUESTS`] through the replies that they wait for.
    requests: VecDeque<(RequestId, Command)>,
    /// Commands whose answer is not needed; bounded by the caller's thread, see `post`.
    cancelled: Vec<RequestId>,
    entry_changed: bool,
    /// The latest policy, if it is new.
    policy: Option<Policy>,
    /// The latest limits, if they are new.
    limits: Option<LinkLimits>,
    found: Vec<EndpointAddr>,
    /// The latest state of each named seed that changed.
    seeds: BTreeMap<String, NamedSeed>,
    /// Other events of the search, each of which happens once.
    search: Vec<SearchEvent>,
    /// Questions of the application that wait for an answer.
    questions: Vec<Asked>,
    /// True if the node's part in zones changed.
    zones_changed: bool,
    /// The requested end of the node: its farewell, unless the loop has it, and the latest moment
    /// for it.
    end: Option<(Option<Tombstone>, Instant)>,
    /// Failed and finished dials, bounded by [`limits::DIALS`].
    dials: VecDeque<node::Event>,
}

/// Everything that handles and the loop share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) network: NetworkId,
    pub(crate) me: PeerId,
    pub(crate) clock: Clock,
    pub(crate) machines: Machines,
    pub(crate) background: Background,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) catalog: CatalogMirror,
    pub(crate) life: Watched<Life>,
    pub(crate) metrics: NodeMetrics,
    /// The data directory, if the node has one.
    pub(crate) home: Option<Arc<Home>>,
    /// The founders of groups that name none.
    pub(crate) founders: Founders,
    said: Said,
    desk: Desk,
}

/// Requests that wait for the loop, and the places for their replies.
#[derive(Debug)]
struct Desk {
    host: Mutex<Host>,
    queued: Queued,
    replies: Arc<Replies>,
    search_started: Once,
    /// Address sources that have not finished their first lookup.
    unread_sources: AtomicUsize,
}

/// The latest entry of the node, its latest rules for others, and what it says to some only.
#[derive(Debug)]
struct Said {
    entry: Mutex<LocalEntry>,
    policy: Mutex<Policy>,
    limits: Mutex<LinkLimits>,
    zones: Mutex<Zones>,
}

impl Shared {
    pub(crate) fn new(
        entry: LocalEntry,
        policy: Policy,
        network: NetworkId,
        (clock, machines, background): (Clock, Machines, Background),
        catalog: CatalogMirror,
        home: Option<Arc<Home>>,
        founders: Founders,
    ) -> Self {
        Self {
            network,
            me: entry.id(),
            clock,
            machines,
            background,
            inbox: Arc::default(),
            catalog,
            life: Watched::new(Life::Running),
            metrics: NodeMetrics::new(&network),
            home,
            founders,
            desk: Desk {
                host: Mutex::new(Host {
                    entry_changed: true,
                    policy: Some(policy.clone()),
                    ..Host::default()
                }),
                queued: Queued::default(),
                replies: Arc::default(),
                search_started: Once::new(),
                unread_sources: AtomicUsize::new(0),
            },
            said: Said {
                entry: Mutex::new(entry),
                policy: Mutex::new(policy),
                limits: Mutex::default(),
                zones: Mutex::default(),
            },
        }
    }

    // --- our own entry ---------------------------------------------------------------------

    /// Our signed entry with all changes so far.
    pub(crate) fn me(&self) -> SignedPeerEntry {
        let mut entry = lock(&self.said.entry);
        if !self.has_departed() && entry.sign_streams(self.clock.now().wall) {
            self.catalog.set_local(entry.signed().clone());
        }
        entry.signed().clone()
    }

    /// Lists a stream in our entry, which is signed when a handle or the loop reads it.
    pub(crate) fn list_stream(
        &self,
        stream: StreamId,
        mark: Option<TypeMark>,
    ) -> Result<(), EntryError> {
        {
            let mut entry = lock(&self.said.entry);
            if self.has_departed() {
                return Ok(());
            }
            entry.list_stream(stream, mark)?;
        }
        self.post(|host| host.entry_changed = true);
        Ok(())
    }

    /// Removes a stream from our entry.
    pub(crate) fn unlist_stream(&self, stream: &StreamId) {
        {
            let mut entry = lock(&self.said.entry);
            if self.has_departed() {
                return;
            }
            entry.unlist_stream(stream);
        }
        self.post(|host| host.entry_changed = true);
    }

    /// Reads the node's part in zones.
    pub(crate) fn zones<R>(&self, read: impl FnOnce(&Zones) -> R) -> R {
        read(&lock(&self.said.zones))
    }

    /// Puts something into a zone: only members are told of it.
    pub(crate) fn enter_zone(&self, zone: &Zone, part: Part) {
        lock(&self.said.zones).enter(zone, part);
        self.post(|host| host.zones_changed = true);
    }

    /// Takes something out of the zone that it is in, if it is in one.
    pub(crate) fn leave_zone(&self, part: &Part) -> bool {
        let left = lock(&self.said.zones).leave(part);
        if left {
            self.post(|host| host.zones_changed = true);
        }
        left
    }

    /// The catalog of this moment, our own entry included.
    pub(crate) fn catalog(&self) -> Catalog {
        self.me();
        self.catalog.snapshot()
    }

    /// Edits and signs our entry in the caller's thread, and tells the loop. Nothing is signed
    /// after the farewell, because a later version would outlive it.
    pub(crate) fn edit(&self, edit: impl FnOnce(&mut Draft<'_>)) -> Result<(), EntryError> {
        let changed = {
            let mut entry = lock(&self.said.entry);
            if self.has_departed() {
                return Ok(());
            }
            let changed = entry.edit(self.clock.now().wall, edit)?;
            if changed {
                // The entry's lock is held, so that the snapshot never goes back in versions.
                self.catalog.set_local(entry.signed().clone());
            }
            changed
        };
        if changed {
            self.post(|host| host.entry_changed = true);
        }
        Ok(())
    }

    /// True once the farewell is signed. Must be called with the entry locked, so that nothing is
    /// signed after it.
    fn has_departed(&self) -> bool {
        self.life.read(|life| *life != Life::Running)
    }

    /// Signs our entry anew above a version. Its dates are corrected by this many milliseconds from
    /// now on.
    pub(crate) fn raise(&self, above: PeerEntryVersion, correction: i64) {
        {
            let mut entry = lock(&self.said.entry);
            if self.has_departed() {
                return;
            }
            entry.correct_dates(correction);
            self.catalog.correct_dates(correction);
            entry.raise(self.clock.now().wall, above);
            self.catalog.set_local(entry.signed().clone());
        }
        self.post(|host| host.entry_changed = true);
    }

    /// Changes the rules of admission.
    pub(crate) fn change_policy(&self, change: impl FnOnce(&mut Policy)) {
        let mut policy = lock(&self.said.policy);
        change(&mut policy);
        let latest = policy.clone();
        self.post(|host| host.policy = Some(latest));
    }

    /// Changes the limits on what others may make us hold. They must have been checked.
    pub(crate) fn change_limits(&self, limits: LinkLimits) {
        let mut latest = lock(&self.said.limits);
        *latest = limits;
        self.post(|host| host.limits = Some(limits));
    }

    /// The limits on what others may make us hold.
    pub(crate) fn limits(&self) -> LinkLimits {
        *lock(&self.said.limits)
    }

    // --- requests --------------------------------------------------------------------------

    /// Sends a request to discovery; it is under way when this returns.
    pub(crate) fn request(self: &Arc<Self>, command: Command) -> Reply {
        let id = self.desk.replies.open();
        if let Ok(id) = id {
            self.post(|host| host.requests.push_back((id, command)));
        }
        let weak: Weak<Self> = Arc::downgrade(self);
        Reply::new(Arc::clone(&self.desk.replies), id, move |id| {
            if let Some(shared) = weak.upgrade() {
                shared.post(|host| host.cancelled.push(id));
            }
        })
    }

    /// Sends a request whose answer is not needed. Fails if too many wait already.
    pub(crate) fn tell(self: &Arc<Self>, command: Command) -> Result<(), CommandError> {
        let id = self.desk.replies.open()?;
        self.post(|host| host.requests.push_back((id, command)));
        self.desk.replies.ignore(id);
        Ok(())
    }

    /// The places for the replies to requests.
    pub(crate) fn replies(&self) -> &Replies {
        &self.desk.replies
    }

    /// Asks the loop about the state of the cores. `None` once the node has ended.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Node, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let answer = Arc::new(Watched::new(None));
        let place = Arc::clone(&answer);
        let asked = Asked(Box::new(move |node, now| {
            let answer = question(node, now);
            place.change(|place| *place = Some(answer));
        }));
        self.post(|host| host.questions.push(asked));
        let told = pin!(answer.until(Option::take));
        let over = pin!(self.life.until(|life| (*life == Life::Stopped).then_some(())));
        match select(told, over).await {
            Either::Left((answer, _)) => Some(answer),
            Either::Right(_) => None,
        }
    }

    /// Takes the questions that wait.
    pub(crate) fn questions(&self) -> Vec<Asked> {
        std::mem::take(&mut lock(&self.desk.host).questions)
    }

    pub(crate) fn found(&self, peers: Vec<EndpointAddr>) {
        self.post(|host| {
            let room = FOUND - host.found.len().min(FOUND);
            host.found.extend(peers.into_iter().take(room));
        });
    }

    /// Searches the address books now, because the application waits for peers (DISC-51).
    pub(crate) fn start_search(&self) {
        self.desk.search_started.call_once(|| self.tell_search(SearchEvent::Start));
    }

    /// Keeps groups from bootstrapping until [`source_read`](Self::source_read) was called this often.
    pub(crate) fn expect_sources(&self, count: usize) {
        self.desk.unread_sources.store(count, Ordering::SeqCst);
        self.tell_search(SearchEvent::Reading(count > 0));
    }

    /// Notes that an address source has reported all peers of its first lookup.
    pub(crate) fn source_read(&self) {
        if self.desk.unread_sources.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.tell_search(SearchEvent::Reading(false));
        }
    }

    pub(crate) fn tell_search(&self, event: SearchEvent) {
        self.post(|host| match event {
            SearchEvent::Seed(seed) => drop(host.seeds.insert(seed.name.clone(), seed)),
            event => host.search.push(event),
        });
    }

    pub(crate) fn dial_failed(&self, event: node::Event) {
        self.post(|host| host.dials.push_back(event));
    }

    /// Starts the end of the node, with this much time for accepted items. A later call can only
    /// make it shorter.
    pub(crate) fn shut_down(&self, within: Duration) {
        let mut first = false;
        // Sign the entry once more: streams opened a moment ago must be found while the last items
        // are delivered.
        self.me();
        self.life.change_if(|life| {
            first = *life == Life::Running;
            if first {
                *life = Life::Stopping;
            }
            first
        });
        let now = self.clock.now();
        let by = now.mono + within;
        if first {
            self.home.iter().for_each(|home| home.end());
            let farewell = lock(&self.said.entry).depart(now.wall);
            self.post(|host| host.end = Some((Some(farewell), by)));
        } else {
            self.post(|host| {
                let end = host.end.get_or_insert((None, by));
                end.1 = end.1.min(by);
            });
        }
    }

    /// Resolves all waiting requests, because the loop has ended.
    pub(crate) fn end(&self) {
        self.desk.replies.close();
        self.catalog.events.close();
    }

    /// Gives up the data directory, because nothing of the node runs any more, and then says that the node stopped.
    pub(crate) fn stopped(self: &Arc<Self>) {
        let this = Arc::clone(self);
        let leave = move || {
            this.home.iter().for_each(|home| home.leave());
            this.life.change(|life| *life = Life::Stopped);
        };
        if self.home.is_some() { self.background.run(leave) } else { leave() }
    }

    /// The process for which the node waits before it begins, and what the user can do.
    pub(crate) fn waits(&self) -> Option<String> {
        self.home.as_ref().and_then(|home| home.waits())
    }

    /// Resolves when the node has begun, or never will.
    pub(crate) async fn begun(&self) {
        if let Some(home) = &self.home {
            home.settled().await;
        }
    }

    /// Puts the node's requests into the loop's inbox again, behind present news.
    pub(crate) fn look_again(&self) {
        self.post(|_| {});
    }

    fn post(&self, change: impl FnOnce(&mut Host)) {
        change(&mut lock(&self.desk.host));
        if self.desk.queued.raise() {
            self.inbox.push(Source::Host);
        }
    }

    /// Takes events for the core, and the end of the node, which comes after them.
    pub(crate) fn take(
        &self,
        events: &mut VecDeque<node::Event>,
    ) -> Option<(Option<Tombstone>, Instant)> {
        self.desk.queued.lower();
        let host = {
            let mut host = lock(&self.desk.host);
            let questions = std::mem::take(&mut host.questions);
            std::mem::replace(&mut *host, Host { questions, ..Host::default() })
        };
        if host.entry_changed {
            events.push_back(node::Event::LocalEntry(self.me()));
        }
        if host.zones_changed {
            events.push_back(node::Event::Zones(self.zones(Zones::presences)));
        }
        events.extend(host.policy.map(node::Event::Admission));
        events.extend(host.limits.map(node::Event::Limits));
        events.extend(host.dials);
        events.extend(host.seeds.into_values().map(SearchEvent::Seed).map(node::Event::Search));
        if !host.found.is_empty() {
            events.push_back(node::Event::Found(host.found));
        }
        events.extend(host.search.into_iter().map(node::Event::Search));
        let requests = host.requests.into_iter();
        events
            .extend(requests.map(|(request, command)| node::Event::Discovery { request, command }));
        events.extend(host.cancelled.into_iter().map(node::Event::Cancel));
        host.end
    }

    /// Wakes the loop for the node's requests once, at its start.
    pub(crate) fn kick(&self) {
        self.post(|_| {});
    }
}
