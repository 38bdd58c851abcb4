//! The book of the local network: nodes find each other by multicast DNS, on every wire that the host is on.
//!
//! # Theory of operation
//!
//! A *listed* node is announced as a service (`lan/advert.rs`). Its network is a subtype of that service, so a question
//! is answered by nodes of that network only. What others announce goes into a [`ProcessBook`] of its own, which tells
//! the looks.
//!
//! One daemon serves the whole process. It runs while somebody is listed or looks, and each network that is looked for
//! has a thread that reads what the daemon hears.
//!
//! In a large network not everybody has to be listed: whoever is known to others leads to all. So a node that sees
//! [`limits::LAN_LISTED`] others with smaller ids withdraws (DISC-54); otherwise a thousand nodes would answer each
//! question.

mod advert;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
    sync::{Arc, LazyLock, Mutex, Once, Weak},
    thread,
    time::{Duration, Instant},
};

use mdns_sd::{DaemonStatus, Receiver, RecvTimeoutError, ServiceDaemon, ServiceEvent};
use mosaik_proto::{NetworkId, PeerId, books::is_listed_on_lan, limits};

use super::{AddressBook, Found, Look, Looked, ProcessBook, Publication, Published, Record, lock};
use crate::switch::is_switched_off;

/// The environment variable that switches this book off.
const VARIABLE: &str = "MOSAIK_MDNS";
/// Time in which nodes that are listed already have answered.
const ANSWERS: Duration = Duration::from_millis(250);
/// Interval in which the daemon looks for new interfaces, so that a node whose network comes up late is soon found.
const INTERFACE_CHECK_SECONDS: u32 = 2;

/// The address book of the local network. Clones are handles of the same book.
#[derive(Clone)]
pub struct LanBook(Arc<Lan>);

struct Lan {
    /// Peers that others announce.
    heard: ProcessBook,
    desk: Mutex<Desk>,
}

#[derive(Default)]
struct Desk {
    daemon: Daemon,
    tokens: u64,
    /// The nodes of this process that are listed.
    listings: BTreeMap<(NetworkId, u64), Listing>,
    /// Networks that somebody looks for.
    searches: BTreeMap<NetworkId, Search>,
}

#[derive(Default)]
enum Daemon {
    #[default]
    Idle,
    Running(ServiceDaemon),
    /// The system gives no socket for multicast.
    Refused,
}

struct Listing {
    record: Record,
    /// The full name of the service, while it is announced.
    announced: Option<String>,
}

struct Search {
    /// Tells the thread of this search from that of an earlier one.
    number: u64,
    looks: usize,
    began: Instant,
    /// Callers that wait until everybody who is listed had time to answer.
    waiting: Vec<Looked>,
    /// Peers that are announced, by the full names of their services.
    seen: BTreeMap<String, (PeerId, Publication)>,
}

impl LanBook {
    /// The one book of this process. `None` if `MOSAIK_MDNS` is `off`.
    #[must_use]
    pub fn standard() -> Option<Self> {
        static STANDARD: LazyLock<LanBook> = LazyLock::new(LanBook::new);
        (!is_switched_off(VARIABLE)).then(|| STANDARD.clone())
    }

    fn new() -> Self {
        Self(Arc::new(Lan { heard: ProcessBook::isolated(), desk: Mutex::default() }))
    }

    fn enter(&self, record: Record) -> Publication {
        let token = {
            let desk = &mut *lock(&self.0.desk);
            desk.tokens += 1;
            desk.tokens
        };
        let entry = Entry { lan: Arc::clone(&self.0), token, network: Mutex::new(None) };
        entry.update(record);
        Publication::new(entry)
    }
}

impl AddressBook for LanBook {
    fn publish(&self, record: Record) -> Publication {
        self.enter(record)
    }

    fn resolve(&self, peer: &PeerId) -> BTreeSet<SocketAddr> {
        self.0.heard.resolve(peer)
    }

    fn look(&self, network: NetworkId, me: PeerId, found: Found) -> Look {
        self.look_through(network, me, found, Box::new(|| ()))
    }

    fn look_through(&self, network: NetworkId, me: PeerId, found: Found, looked: Looked) -> Look {
        let heard = self.0.heard.look(network, me, found);
        let answered = lock(&self.0.desk).search(&self.0, network, looked);
        if let Some(looked) = answered {
            looked();
        }
        Look::new((heard, Ending { lan: Arc::clone(&self.0), network }))
    }
}

impl Desk {
    /// The daemon, started if it is not there yet.
    fn daemon(&mut self) -> Option<&ServiceDaemon> {
        if let Daemon::Idle = self.daemon {
            self.daemon = match ServiceDaemon::new() {
                Ok(daemon) => {
                    _ = daemon.set_ip_check_interval(INTERFACE_CHECK_SECONDS);
                    Daemon::Running(daemon)
                }
                Err(error) => {
                    inert(&error);
                    Daemon::Refused
                }
            };
        }
        match &self.daemon {
            Daemon::Running(daemon) => Some(daemon),
            Daemon::Idle | Daemon::Refused => None,
        }
    }

    /// Ends the daemon if nobody needs it.
    fn rest(&mut self) {
        if self.listings.is_empty()
            && self.searches.is_empty()
            && let Daemon::Running(daemon) = std::mem::take(&mut self.daemon)
        {
            _ = daemon.shutdown();
        }
    }

    /// Adds a look to the search for a network. Returns `looked` if there is nothing to wait for.
    fn search(&mut self, lan: &Arc<Lan>, network: NetworkId, looked: Looked) -> Option<Looked> {
        if let Some(search) = self.searches.get_mut(&network) {
            search.looks += 1;
            if search.began.elapsed() >= ANSWERS {
                return Some(looked);
            }
            search.waiting.push(looked);
            return None;
        }
        self.tokens += 1;
        let number = self.tokens;
        let events = self.daemon().and_then(|daemon| daemon.browse(&advert::topic(&network)).ok());
        let search = Search {
            number,
            looks: 1,
            began: Instant::now(),
            waiting: Vec::new(),
            seen: BTreeMap::new(),
        };
        let search = self.searches.entry(network).or_insert(search);
        let Some(events) = events else { return Some(looked) };
        search.waiting.push(looked);
        let ears = Ears { lan: Arc::downgrade(lan), network, number };
        let started = thread::Builder::new().name("mosaik-lan".into()).spawn(|| ears.hear(events));
        if let Err(error) = started {
            inert(&error);
            return search.waiting.pop();
        }
        None
    }

    /// Announces the nodes of this network that others are to find, and withdraws the others (DISC-54).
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
        let service = advert::write(network, record)?;
        let name = service.get_fullname().to_owned();
        let registered = self.daemon()?.register(service);
        registered.inspect_err(|error| tracing::debug!(%error, "a node is not announced")).ok()?;
        Some(name)
    }

    fn withdraw(&mut self, name: &str) {
        if let Some(daemon) = self.daemon() {
            _ = daemon.unregister(name);
        }
    }
}

/// Says once that nodes on the local network do not find each other.
fn inert(why: &dyn fmt::Display) {
    static SAID: Once = Once::new();
    SAID.call_once(|| {
        tracing::info!(
            %why,
            "no multicast here: nodes on other hosts are not found by themselves, name one with `with_bootstrap`"
        );
    });
}

/// A node of this process in the book.
struct Entry {
    lan: Arc<Lan>,
    token: u64,
    /// The network under which the node is listed.
    network: Mutex<Option<NetworkId>>,
}

impl Published for Entry {
    fn update(&self, record: Record) {
        let (mut listed, mut desk) = (lock(&self.network), lock(&self.lan.desk));
        if let Some(before) = listed.filter(|before| Some(*before) != record.network) {
            desk.unlist(before, self.token);
        }
        *listed = record.network;
        let Some(network) = record.network else { return };
        let key = (network, self.token);
        let before = desk.listings.insert(key, Listing { record, announced: None });
        desk.relist(&network);
        // A service that is announced again replaces the one before; one that is not would stay as it was.
        if let Some(name) = before.and_then(|listing| listing.announced)
            && desk.listings.get(&key).is_none_or(|listing| listing.announced.is_none())
        {
            desk.withdraw(&name);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let (listed, mut desk) = (lock(&self.network), lock(&self.lan.desk));
        if let Some(network) = *listed {
            desk.unlist(network, self.token);
            desk.rest();
        }
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LanEntry").field("token", &self.token).finish_non_exhaustive()
    }
}

impl Desk {
    fn unlist(&mut self, network: NetworkId, token: u64) {
        let Some(listing) = self.listings.remove(&(network, token)) else { return };
        if let Some(name) = listing.announced {
            self.withdraw(&name);
        }
        self.relist(&network);
    }
}

/// Ends one look for a network when it is dropped.
struct Ending {
    lan: Arc<Lan>,
    network: NetworkId,
}

impl Drop for Ending {
    fn drop(&mut self) {
        let over = {
            let desk = &mut *lock(&self.lan.desk);
            let Some(search) = desk.searches.get_mut(&self.network) else { return };
            search.looks -= 1;
            if search.looks > 0 {
                return;
            }
            let search = desk.searches.remove(&self.network);
            if let Some(daemon) = desk.daemon() {
                _ = daemon.stop_browse(&advert::topic(&self.network));
            }
            desk.rest();
            search
        };
        // The peers of the search leave the book of what is heard, which may call looks: not under the lock.
        drop(over);
    }
}

/// The thread that hears who is announced in one network.
struct Ears {
    lan: Weak<Lan>,
    network: NetworkId,
    number: u64,
}

impl Ears {
    fn hear(self, mut events: Receiver<ServiceEvent>) {
        let settled = Instant::now() + ANSWERS;
        let mut answered = false;
        loop {
            let event = if answered {
                events.recv().map_err(|_| RecvTimeoutError::Disconnected)
            } else {
                events.recv_deadline(settled)
            };
            let Some(lan) = self.lan.upgrade() else { return };
            match event {
                Ok(ServiceEvent::ServiceResolved(service)) => {
                    if let Some(peer) = advert::read(&service) {
                        lan.found(&self, service.get_fullname(), peer);
                    }
                }
                Ok(ServiceEvent::ServiceRemoved(_, name)) => lan.lost(&self, &name),
                Err(RecvTimeoutError::Timeout) => {
                    answered = true;
                    lan.answered(&self);
                }
                Ok(ServiceEvent::SearchStopped(_)) | Err(RecvTimeoutError::Disconnected) => {
                    lan.answered(&self);
                    match lan.search_again(&self) {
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
    /// Does something with the search that a thread belongs to, unless it is over.
    fn with<T>(&self, ears: &Ears, act: impl FnOnce(&mut Search) -> T) -> Option<T> {
        let mut desk = lock(&self.desk);
        desk.searches.get_mut(&ears.network).filter(|search| search.number == ears.number).map(act)
    }

    fn found(&self, ears: &Ears, name: &str, (peer, addrs): advert::Heard) {
        let record = Record { peer, addrs, network: Some(ears.network) };
        let known = self.with(ears, |search| search.seen.remove(name)).flatten();
        if known.is_none()
            && self.with(ears, |search| search.seen.len() < limits::LAN_KNOWN) != Some(true)
        {
            return;
        }
        // Looks are told outside of the lock.
        let publication = match known {
            Some((_, publication)) => {
                publication.update(record);
                publication
            }
            None => self.heard.publish(record),
        };
        self.with(ears, |search| search.seen.insert(name.to_owned(), (peer, publication)));
        lock(&self.desk).relist(&ears.network);
    }

    fn lost(&self, ears: &Ears, name: &str) {
        let gone = self.with(ears, |search| search.seen.remove(name));
        if gone.flatten().is_some() {
            lock(&self.desk).relist(&ears.network);
        }
    }

    /// Tells those who wait that everybody who was listed had time to answer.
    fn answered(&self, ears: &Ears) {
        let waiting = self.with(ears, |search| std::mem::take(&mut search.waiting));
        let status = match &lock(&self.desk).daemon {
            Daemon::Running(daemon) => daemon.status().ok(),
            Daemon::Idle | Daemon::Refused => None,
        };
        waiting.into_iter().flatten().for_each(|looked| looked());
        if let Some(DaemonStatus::Running(state)) =
            status.and_then(|status| status.recv_timeout(Duration::from_secs(1)).ok())
        {
            let joined = state.enabled_intfs().iter().any(|interface| {
                let ways = [interface.ipv4(), interface.ipv6()];
                ways.into_iter().flatten().any(|way| way.is_joined())
            });
            if !joined {
                inert(&"no interface takes part in it");
            }
        }
    }

    /// Begins the search of a thread anew, whose events ended because it was too slow. `None` if it is over.
    fn search_again(&self, ears: &Ears) -> Option<Receiver<ServiceEvent>> {
        self.with(ears, |_| ())?;
        lock(&self.desk).daemon()?.browse(&advert::topic(&ears.network)).ok()
    }
}

impl fmt::Debug for LanBook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LanBook").finish_non_exhaustive()
    }
}
