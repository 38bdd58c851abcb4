//! The mDNS address book: nodes discover each other by multicast DNS on all local interfaces.
//!
//! # Theory of operation
//!
//! A *listed* node is announced as a DNS-SD service ([`service`]). Its network is a subtype of that
//! service, so only nodes of that network answer a query. Discovered peers are stored in a private
//! [`ProcessBook`], which notifies the subscriptions.
//!
//! One mDNS daemon serves the whole process and runs while any node is listed or subscribed. Each
//! browsed network has a thread that reads the daemon's events.
//!
//! In a large network only a few nodes need to be announced, because gossip supplies the rest. A
//! node that sees [`limits::LAN_LISTED`] peers with smaller ids withdraws its service (DISC-54).
//! Otherwise a thousand nodes would answer each query.

mod service;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock, Mutex, Once, Weak},
    thread,
    time::{Duration, Instant},
};

use mdns_sd::{DaemonStatus, Receiver, RecvTimeoutError, ServiceDaemon, ServiceEvent};
use mosaik_proto::{
    NetworkId, PeerId,
    internal::{
        books::{
            is_listed_on_lan,
            mdns::{Browse, Operation},
        },
        sorted::SortedMap,
    },
    limits, time,
};

use super::{Found, Look, Looked, ProcessBook, Publication, Published, Record, lock};
use crate::shared::env_flags::is_switched_off;

/// The environment variable that disables mDNS.
const ENV_VAR: &str = "MOSAIK_MDNS";
/// The interval at which the daemon checks for new interfaces, so that a node is found soon after
/// its network comes up.
const INTERFACE_CHECK_SECONDS: u32 = 2;

/// An address book for the local network, based on multicast DNS. Clones share the same book.
#[derive(Clone, derive_more::Debug)]
#[debug("LanBook {{ .. }}")]
pub(in crate::bootstrap) struct LanBook(Arc<Lan>);

struct Lan {
    /// The peers discovered through mDNS.
    discovered: ProcessBook,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    daemon: Daemon,
    tokens: u64,
    /// The listed nodes of this process, by network and publication token.
    listings: BTreeMap<(NetworkId, u64), Listing>,
    /// The networks that have subscriptions.
    searches: SortedMap<NetworkId, Search>,
}

#[derive(Default)]
enum Daemon {
    #[default]
    Idle,
    Running(ServiceDaemon),
    /// The daemon could not open a multicast socket.
    Refused,
}

struct Listing {
    record: Record,
    /// The full name of the service, while it is announced.
    announced: Option<String>,
}

#[derive(Default)]
struct Search {
    /// Distinguishes this search from earlier searches for the same network.
    number: u64,
    subscriptions: usize,
    /// True once the initial scan has finished.
    complete: bool,
    /// The callbacks that wait for the initial scan to finish.
    waiting: Vec<Looked>,
    /// The discovered peers, by full service name.
    seen: SortedMap<String, (PeerId, Publication)>,
}

impl LanBook {
    /// Returns the process-wide mDNS book, or `None` if `MOSAIK_MDNS` is `off`.
    pub(super) fn standard() -> Option<Self> {
        static STANDARD: LazyLock<LanBook> = LazyLock::new(LanBook::new);
        (!is_switched_off(ENV_VAR)).then(|| STANDARD.clone())
    }

    fn new() -> Self {
        Self(Arc::new(Lan { discovered: ProcessBook::isolated(), state: Mutex::default() }))
    }

    pub(in crate::bootstrap) fn subscribe(
        &self,
        network: NetworkId,
        me: PeerId,
        found: Found,
        looked: Looked,
    ) -> Look {
        let discovered = self.0.discovered.subscribe(network, me, found);
        let complete_scan = lock(&self.0.state).search(&self.0, network, looked);
        if let Some(looked) = complete_scan {
            looked();
        }
        Look::new((discovered, SubscriptionGuard { lan: Arc::clone(&self.0), network }))
    }

    /// Sends new queries for a network that has a subscription, and calls `looked` after that scan.
    pub(in crate::bootstrap) fn rescan(&self, network: NetworkId, looked: Looked) {
        let complete_scan = lock(&self.0.state).browse(&self.0, network, looked);
        if let Some(looked) = complete_scan {
            looked();
        }
    }

    pub(super) fn resolve(&self, peer: &PeerId) -> BTreeSet<SocketAddr> {
        self.0.discovered.resolve_in(None, peer)
    }

    pub(in crate::bootstrap) fn publish(&self, record: Record) -> Publication {
        let token = {
            let state = &mut *lock(&self.0.state);
            state.tokens += 1;
            state.tokens
        };
        let entry = Entry { lan: Arc::clone(&self.0), token, network: Mutex::new(None) };
        entry.update(record);
        Publication::new(entry)
    }
}

impl State {
    /// Returns the daemon, starting it if necessary.
    fn daemon(&mut self) -> Option<&ServiceDaemon> {
        if let Daemon::Idle = self.daemon {
            self.daemon = match ServiceDaemon::new() {
                Ok(daemon) => {
                    _ = daemon.set_ip_check_interval(INTERFACE_CHECK_SECONDS);
                    Daemon::Running(daemon)
                }
                Err(error) => {
                    log_unavailable(&error);
                    Daemon::Refused
                }
            };
        }
        match &self.daemon {
            Daemon::Running(daemon) => Some(daemon),
            Daemon::Idle | Daemon::Refused => None,
        }
    }

    /// Stops the daemon if there are no listings and no searches.
    fn stop_if_unused(&mut self) {
        if self.listings.is_empty()
            && self.searches.is_empty()
            && let Daemon::Running(daemon) = std::mem::take(&mut self.daemon)
        {
            _ = daemon.shutdown();
        }
    }

    /// Adds a subscription to the search for a network. Returns `looked` if the caller should run
    /// it right away.
    fn search(&mut self, lan: &Arc<Lan>, network: NetworkId, looked: Looked) -> Option<Looked> {
        if let Some(search) = self.searches.get_mut(&network) {
            search.subscriptions += 1;
            if search.complete {
                return Some(looked);
            }
            search.waiting.push(looked);
            return None;
        }
        let search = Search { subscriptions: 1, complete: true, ..Search::default() };
        self.searches.insert(network, search);
        self.browse(lan, network, looked)
    }

    /// Starts the scan of a search, with a thread that replaces any earlier one. Returns `looked` if
    /// the caller should run it right away.
    fn browse(&mut self, lan: &Arc<Lan>, network: NetworkId, looked: Looked) -> Option<Looked> {
        self.tokens += 1;
        let number = self.tokens;
        let events =
            self.daemon().and_then(|daemon| daemon.browse(&service::subtype(&network)).ok());
        let Some((events, search)) = events.zip(self.searches.get_mut(&network)) else {
            return Some(looked);
        };
        search.number = number;
        search.complete = false;
        search.waiting.push(looked);
        let browser = Browser { lan: Arc::downgrade(lan), network, number };
        let started =
            thread::Builder::new().name("mosaik-lan".into()).spawn(|| browser.run(events));
        if let Err(error) = started {
            log_unavailable(&error);
            search.complete = true;
            return search.waiting.pop();
        }
        None
    }

    /// Announces the local nodes that should represent this network, and withdraws the others
    /// (DISC-54).
    fn relist(&mut self, network: &NetworkId) {
        let all = (*network, 0)..=(*network, u64::MAX);
        let seen = self.searches.get(network).into_iter().flat_map(|search| search.seen.values());
        let ours = self.listings.range(all.clone()).map(|(_, listing)| listing.record.peer);
        let peers: BTreeSet<PeerId> = seen.map(|(peer, _)| *peer).chain(ours).collect();
        let mut listings = std::mem::take(&mut self.listings);
        for (_, listing) in listings.range_mut(all) {
            let wanted = is_listed_on_lan(&listing.record.peer, &peers);
            match &listing.announced {
                None if wanted => listing.announced = self.announce(network, &listing.record),
                Some(name) if !wanted => {
                    self.withdraw(name);
                    listing.announced = None;
                }
                _ => {}
            }
        }
        self.listings = listings;
    }

    fn announce(&mut self, network: &NetworkId, record: &Record) -> Option<String> {
        let service = service::write(network, record, &interface_ips())?;
        let name = service.get_fullname().to_owned();
        let registered = self.daemon()?.register(service);
        registered
            .inspect_err(|error| tracing::debug!(%error, "failed to announce the node by mDNS"))
            .ok()?;
        Some(name)
    }

    fn withdraw(&mut self, name: &str) {
        if let Some(daemon) = self.daemon() {
            _ = daemon.unregister(name);
        }
    }
}

/// Returns the IP addresses of this host's interfaces, or nothing if they cannot be listed.
fn interface_ips() -> Vec<IpAddr> {
    if_addrs::get_if_addrs().unwrap_or_default().iter().map(if_addrs::Interface::ip).collect()
}

/// Logs once per process that mDNS is unavailable.
fn log_unavailable(why: &dyn fmt::Display) {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::info!(
            %why,
            "mDNS is unavailable, so nodes on other hosts are not discovered; configure a seed with `with_bootstrap`"
        );
    });
}

/// The publication of one local node in the mDNS book.
#[derive(derive_more::Debug)]
struct Entry {
    #[debug(skip)]
    lan: Arc<Lan>,
    token: u64,
    /// The network under which the node is listed.
    network: Mutex<Option<NetworkId>>,
}

impl Published for Entry {
    fn update(&self, record: Record) {
        let (mut listed, mut state) = (lock(&self.network), lock(&self.lan.state));
        if let Some(before) = listed.filter(|before| Some(*before) != record.network) {
            state.unlist(before, self.token);
        }
        *listed = record.network;
        let Some(network) = record.network else { return };
        let key = (network, self.token);
        let before = state.listings.insert(key, Listing { record, announced: None });
        state.relist(&network);
        // A new announcement replaces the old one. Without one, the old one must be withdrawn.
        if let Some(name) = before.and_then(|listing| listing.announced)
            && state.listings.get(&key).is_none_or(|listing| listing.announced.is_none())
        {
            state.withdraw(&name);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let (listed, mut state) = (lock(&self.network), lock(&self.lan.state));
        if let Some(network) = *listed {
            state.unlist(network, self.token);
            state.stop_if_unused();
        }
    }
}

impl State {
    fn unlist(&mut self, network: NetworkId, token: u64) {
        let Some(listing) = self.listings.remove(&(network, token)) else { return };
        if let Some(name) = listing.announced {
            self.withdraw(&name);
        }
        self.relist(&network);
    }
}

/// A guard that removes one subscription from a search when it is dropped.
struct SubscriptionGuard {
    lan: Arc<Lan>,
    network: NetworkId,
}

impl Drop for SubscriptionGuard {
    fn drop(&mut self) {
        let over = {
            let state = &mut *lock(&self.lan.state);
            let Some(search) = state.searches.get_mut(&self.network) else { return };
            search.subscriptions -= 1;
            if search.subscriptions > 0 {
                return;
            }
            let search = state.searches.remove(&self.network);
            if let Some(daemon) = state.daemon() {
                _ = daemon.stop_browse(&service::subtype(&self.network));
            }
            state.stop_if_unused();
            search
        };
        // Dropping the search withdraws its peers, which may run callbacks, so the lock is released
        // first.
        drop(over);
    }
}

/// The thread that reads the mDNS events of one network.
struct Browser {
    lan: Weak<Lan>,
    network: NetworkId,
    number: u64,
}

impl Browser {
    fn run(self, mut events: Receiver<ServiceEvent>) {
        let epoch = Instant::now();
        let mut browse = Browse::new(time::Instant::ZERO);
        loop {
            let event = events.recv_deadline(epoch + browse.deadline().since(time::Instant::ZERO));
            let Some(lan) = self.lan.upgrade() else { return };
            match event {
                Ok(ServiceEvent::ServiceResolved(service)) => {
                    if let Some(peer) = service::read(&service) {
                        lan.found(&self, service.get_fullname(), peer);
                    }
                }
                Ok(ServiceEvent::ServiceRemoved(_, name)) => lan.lost(&self, &name),
                Err(RecvTimeoutError::Timeout) => {
                    let Some((alone, announced)) = lan.scan_state(&self) else { return };
                    match browse.on_deadline(
                        time::Instant::ZERO + epoch.elapsed(),
                        alone,
                        announced,
                    ) {
                        Some(Operation::Complete) => lan.complete_scan(&self),
                        Some(Operation::Restart) => {
                            events = lan.restart_browse(&self).unwrap_or(events)
                        }
                        _ => {}
                    }
                }
                Ok(ServiceEvent::SearchStopped(_)) | Err(RecvTimeoutError::Disconnected) => {
                    lan.complete_scan(&self);
                    match lan.restart_browse(&self) {
                        Some(next) => events = next,
                        None => return,
                    }
                }
                Ok(_) => {}
            }
        }
    }
}

impl Lan {
    /// Runs `act` on a thread's search. Returns `None` if that search has ended.
    fn with<T>(&self, browser: &Browser, act: impl FnOnce(&mut Search) -> T) -> Option<T> {
        let mut state = lock(&self.state);
        state
            .searches
            .get_mut(&browser.network)
            .filter(|search| search.number == browser.number)
            .map(act)
    }

    fn found(&self, browser: &Browser, name: &str, (peer, addrs): service::Discovered) {
        let record = Record { peer, addrs, network: Some(browser.network) };
        let known = self.with(browser, |search| search.seen.remove(name)).flatten();
        if known.is_none()
            && self.with(browser, |search| search.seen.len() < limits::LAN_KNOWN) != Some(true)
        {
            return;
        }
        // Subscriptions are notified without holding the lock.
        let publication = match known {
            Some((_, publication)) => {
                publication.update(record);
                publication
            }
            None => self.discovered.publish_in(browser.network, record),
        };
        self.with(browser, |search| search.seen.insert(name.to_owned(), (peer, publication)));
        lock(&self.state).relist(&browser.network);
    }

    fn lost(&self, browser: &Browser, name: &str) {
        let gone = self.with(browser, |search| search.seen.remove(name));
        if gone.flatten().is_some() {
            lock(&self.state).relist(&browser.network);
        }
    }

    /// Returns whether a thread's search has found only nodes of this process, and whether any of
    /// those is announced. Returns `None` if the search has ended.
    fn scan_state(&self, browser: &Browser) -> Option<(bool, bool)> {
        let state = lock(&self.state);
        let search = state
            .searches
            .get(&browser.network)
            .filter(|search| search.number == browser.number)?;
        let ours = || state.listings.range((browser.network, 0)..=(browser.network, u64::MAX));
        let is_ours = |peer: &PeerId| ours().any(|(_, listing)| listing.record.peer == *peer);
        let alone = search.seen.values().all(|(peer, _)| is_ours(peer));
        Some((alone, ours().any(|(_, listing)| listing.announced.is_some())))
    }

    /// Runs the callbacks that wait for the initial scan, and logs if no interface supports
    /// multicast.
    fn complete_scan(&self, browser: &Browser) {
        let waiting = self.with(browser, |search| {
            search.complete = true;
            std::mem::take(&mut search.waiting)
        });
        let status = match &lock(&self.state).daemon {
            Daemon::Running(daemon) => daemon.status().ok(),
            Daemon::Idle | Daemon::Refused => None,
        };
        waiting.into_iter().flatten().for_each(|looked| looked());
        if let Some(DaemonStatus::Running(state)) =
            status.and_then(|status| status.recv_timeout(Duration::from_secs(1)).ok())
        {
            let joined = state.enabled_intfs().iter().any(|interface| {
                let families = [interface.ipv4(), interface.ipv6()];
                families.into_iter().flatten().any(|family| family.is_joined())
            });
            if !joined {
                log_unavailable(&"no network interface has joined the multicast group");
            }
        }
    }

    /// Restarts a thread's browse request and returns the new event channel, or `None` if the
    /// search has ended.
    fn restart_browse(&self, browser: &Browser) -> Option<Receiver<ServiceEvent>> {
        let mut state = lock(&self.state);
        state.searches.get(&browser.network).filter(|search| search.number == browser.number)?;
        state.daemon()?.browse(&service::subtype(&browser.network)).ok()
    }
}
