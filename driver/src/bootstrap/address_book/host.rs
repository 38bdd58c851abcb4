//! The host address book: a directory with one small file for each published node.
//!
//! # Theory of operation
//!
//! The directory belongs to one user. If `$MOSAIK_RUNTIME_DIR` is set, only that directory is used.
//! Otherwise records are written to the first usable one of `$XDG_RUNTIME_DIR/mosaik`,
//! `/run/user/<uid>/mosaik` and `<temporary directory>/mosaik-<uid>`, and read from all of them
//! ([`directories`]). Windows has only `%LOCALAPPDATA%\mosaik-runtime`. The directory is created for its user
//! alone, and is rejected if another user owns it or can write to it. If none is usable, the book
//! logs one warning and stays inactive until that is fixed.
//!
//! A file is named `<peer>-<random>`, both in hexadecimal, and holds a few lines of text
//! ([`mod@file`]). It is written with the suffix `.new`, locked, and then renamed, so it is always
//! complete and locked under its final name. The publisher keeps it open, so **the lock shows
//! whether the publisher is alive**, even after a crash. A reader tries to take a shared lock
//! (shared, so that two readers do not mistake each other for the publisher). If that succeeds and
//! the name still refers to the locked file, the publisher is dead and the file is removed. A live
//! publisher is never affected: it locks a replacement file before it closes the old one, and
//! random names are never reused.
//!
//! Network namespaces can share a file system but not loopback addresses, so each record names its
//! namespace. Subscriptions ignore records from other namespaces. Resolving a peer by id returns
//! the non-loopback addresses of such a record, which may be reachable.
//!
//! # Background work
//!
//! Publishing and withdrawing only store the latest requested record of each node and wake the
//! process's single background thread ([`worker`]), which:
//!
//! - writes and removes files in batches;
//! - checks every [`REFRESH_INTERVAL`] or [`LISTED_REFRESH_INTERVAL`] that our files still exist, recreates deleted files and directories,
//!   and retries failed writes (full disk, no file descriptors);
//! - scans the directory while there are subscriptions: every [`FAST_SCAN_INTERVAL`] while one of them is
//!   younger than [`FAST_SCAN_PERIOD`], otherwise every [`SLOW_SCAN_INTERVAL`], and less often if there are many files. One scan serves all subscriptions. It
//!   skips this book's own files, because the process book already knows those nodes.
//!
//! Only [`HostBook::resolve_in`] reads on the caller's thread. It lists the directory and
//! reads the files of one peer.
//!
//! # Limits
//!
//! The directory's contents are untrusted. A scan reads at most [`FILES_MAX`] files and
//! [`file::SIZE_MAX`] bytes of each, and skips malformed records. This also bounds the memory of
//! subscriptions.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "only real nodes run this")]

use std::{
    collections::BTreeSet,
    fmt, fs, io,
    mem::DropGuard,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, Mutex},
    time::{Duration, Instant},
};

use mosaik_proto::{
    Digest, NetworkId, PeerId,
    discovery::EndpointAddr,
    internal::sorted::{SortedMap, SortedSet},
};

mod directories;
mod file;
mod secret;
pub(crate) mod worker;

pub use self::file::Admits;
use self::{
    directories::Directories,
    file::{Contents, Details, LockedFile, Name, ReadOutcome},
    worker::Job,
};
use super::{Found, Look, Looked, Publication, Published, Record, lock, report};

/// The interval between directory scans while a subscription is new.
const FAST_SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a subscription counts as new.
const FAST_SCAN_PERIOD: Duration = Duration::from_secs(30);
/// The interval between directory scans once no subscription is new.
const SLOW_SCAN_INTERVAL: Duration = Duration::from_secs(3);
/// The average time between two file reads by the scans of all processes together.
const READ_SPACING: Duration = Duration::from_micros(500);
/// The longest interval between directory scans.
const SCAN_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The interval at which our own files are checked and failed writes are retried.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The same interval while a node searches for peers. A process that finds no record bootstraps its
/// own groups after [`MEETING`](mosaik_proto::limits::MEETING), so a deleted one must return sooner.
const LISTED_REFRESH_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of files that one scan reads. Further files are ignored.
const FILES_MAX: usize = 4096;
/// The maximum number of times that one scan lists a directory whose files disappear meanwhile.
const LISTINGS_MAX: usize = 5;
/// The maximum number of directory entries that one listing examines.
const ENTRIES_MAX: usize = 4 * FILES_MAX;

/// An address book shared by one user's processes on one host. Clones share the same book.
#[derive(Clone)]
pub struct HostBook {
    inner: Arc<Inner>,
    /// What the records that are published through this clone carry.
    pub(super) details: Details,
}

struct Inner {
    directories: Directories,
    /// The network namespace of this process.
    netns: Option<String>,
    requests: Mutex<Requests>,
    /// The state of the files. Only the background thread uses it.
    files: Mutex<Files>,
}

/// Requests that the background thread has not processed yet.
#[derive(Default)]
struct Requests {
    tokens: u64,
    /// The latest record of each changed publication, or `None` if it was withdrawn.
    changes: SortedMap<u64, Option<Record>>,
    /// The network of each publication, and its details.
    networks: SortedMap<u64, (NetworkId, Details)>,
    subscriptions: SortedMap<u64, Arc<Subscription>>,
    /// True if a new subscription is waiting for its first scan.
    fresh: bool,
    flush: bool,
}

/// The published files and the scan results after the background thread's last pass.
#[derive(Default)]
struct Files {
    nodes: SortedMap<u64, Node>,
    /// The peers that the last scan found, by network.
    listed: SortedMap<NetworkId, Arc<Listing>>,
    refresh_at: Option<Instant>,
    read_at: Option<Instant>,
}

struct Node {
    record: Record,
    network: Option<NetworkId>,
    details: Details,
    name: Name,
    /// The open file and its directory.
    locked_file: Option<(LockedFile, PathBuf)>,
    /// True if the file must be rewritten to match the record.
    stale: bool,
}

struct Subscription {
    network: NetworkId,
    me: PeerId,
    found: Found,
    since: Instant,
    /// The peers that were last reported to this subscription.
    known: Mutex<Arc<Listing>>,
    /// The callback to run after the first scan.
    looked: Mutex<Option<Looked>>,
}

type Listing = SortedMap<PeerId, BTreeSet<SocketAddr>>;

impl HostBook {
    /// Returns the book in the user's runtime directory, which the whole process shares.
    #[must_use]
    pub fn standard() -> Self {
        static STANDARD: LazyLock<HostBook> =
            LazyLock::new(|| HostBook::new(Directories::standard(), file::netns()));
        STANDARD.clone()
    }

    /// Returns the first runtime directory that exists or can be created. Blocks.
    pub(crate) fn create_directory(&self) -> io::Result<&Path> {
        self.inner.directories.create_first()
    }

    /// Returns the runtime directories that exist, and that only this user can write to. Blocks.
    pub(crate) fn directories(&self) -> impl Iterator<Item = &Path> {
        self.inner.directories.existing()
    }

    /// Returns why nodes cannot use this book, and the remedy, as sentences for the CLI. Blocks.
    #[doc(hidden)]
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.inner.directories.problem()
    }

    /// Creates a book that is stored in `dir`. The directory is created on first use.
    #[must_use]
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self::new(Directories::at(dir.into()), file::netns())
    }

    /// Like [`at`](Self::at), but treats the process as running in the network namespace `netns`.
    #[must_use]
    pub fn in_namespace(dir: impl Into<PathBuf>, netns: impl Into<String>) -> Self {
        Self::new(Directories::at(dir.into()), Some(netns.into()))
    }

    fn new(directories: Directories, netns: Option<String>) -> Self {
        let (requests, files) = (Mutex::default(), Mutex::default());
        Self {
            inner: Arc::new(Inner { directories, netns, requests, files }),
            details: Details::default(),
        }
    }

    /// Blocks until all pending publications and withdrawals have been written or have failed.
    /// Intended for tests. Must not be called from a [`Found`] callback.
    pub fn flush(&self) {
        lock(&self.inner.requests).flush = true;
        worker::wait(self.wake());
    }

    /// Returns all nodes running on this host with their networks, including unlisted nodes. Blocks
    /// while it reads the directory.
    #[must_use]
    pub fn nodes(&self) -> Vec<(NetworkId, EndpointAddr)> {
        let mut nodes = Vec::new();
        self.inner.read("", &SortedSet::new(), |Contents { record, network, .. }, same_netns| {
            let node = EndpointAddr::new(record.peer, record.addrs);
            nodes.extend(network.filter(|_| same_netns).map(|network| (network, node)));
        });
        nodes
    }

    /// Returns the key of each node here that allows local inspection. Blocks.
    #[must_use]
    pub fn inspection_keys(&self) -> Vec<(NetworkId, PeerId, Digest)> {
        let mut keys = Vec::new();
        self.inner.read("", &SortedSet::new(), |contents, _| {
            let Contents { record, network, details, .. } = contents;
            let key = network.zip(details.inspection_key);
            keys.extend(key.map(|(network, key)| (network, record.peer, key)));
        });
        keys
    }

    /// Returns whom each node of this network on this host admits. Blocks.
    #[must_use]
    pub fn admissions(&self, network: NetworkId) -> Vec<Admits> {
        let mut all = Vec::new();
        self.inner.read("", &SortedSet::new(), |contents, same_netns| {
            if same_netns && contents.network == Some(network) {
                all.push(contents.details.admits);
            }
        });
        all
    }

    /// Publishes a record of a node of `network` until the guard is dropped. One peer may have several.
    pub fn publish_in(&self, network: NetworkId, record: Record) -> Publication {
        let mut requests = lock(&self.inner.requests);
        let token = requests.token();
        requests.networks.insert(token, (network, self.details.clone()));
        drop(requests);
        self.set(token, Some(record));
        Publication::new(Entry { book: self.clone(), token })
    }

    /// Returns the addresses of a peer, listed or not: those of its node in `network`, or else all.
    #[must_use]
    pub fn resolve_in(&self, network: Option<&NetworkId>, peer: &PeerId) -> BTreeSet<SocketAddr> {
        let mut addrs = BTreeSet::new();
        self.inner.read(&peer.to_string(), &SortedSet::new(), |text, same_netns| {
            if network.is_none() || text.network.as_ref() == network {
                let all = text.record.addrs.into_iter();
                addrs.extend(all.filter(|addr| same_netns || !addr.ip().is_loopback()));
            }
        });
        addrs
    }

    fn wake(&self) -> u64 {
        worker::wake(self.inner.clone())
    }

    fn set(&self, token: u64, record: Option<Record>) {
        lock(&self.inner.requests).changes.insert(token, record);
        self.wake();
    }

    /// Reports the peers that are listed under `network`, except `me`, until the guard is dropped. Calls
    /// `looked` once those that were already listed have been reported.
    pub fn subscribe(&self, network: NetworkId, me: PeerId, found: Found, looked: Looked) -> Look {
        let (since, looked) = (Instant::now(), Mutex::new(Some(looked)));
        let subscription =
            Subscription { network, me, found, since, known: Mutex::default(), looked };
        let mut requests = lock(&self.inner.requests);
        let token = requests.token();
        requests.subscriptions.insert(token, Arc::new(subscription));
        requests.fresh = true;
        drop(requests);
        self.wake();
        Look::new(DropGuard::new(self.clone(), move |book| {
            // Drop the callback outside the lock, because its destructor may use the book.
            let subscription = lock(&book.inner.requests).subscriptions.remove(&token);
            drop(subscription);
        }))
    }
}

impl fmt::Debug for HostBook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostBook").field(&self.inner.directories.path()).finish()
    }
}

impl Requests {
    const fn token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }
}

impl Inner {
    /// Calls `each` for every live record whose file name starts with `prefix`. The second argument
    /// is true if the record is from our network namespace.
    fn read(&self, prefix: &str, except: &SortedSet<Name>, mut each: impl FnMut(Contents, bool)) {
        for dir in self.directories.existing() {
            read_records(dir, prefix, except, |text| {
                let same_netns = text.netns == self.netns;
                each(text, same_netns);
            });
        }
    }

    /// Scans the directory and reports changes to the subscriptions. Returns the number of records.
    fn serve(&self, subscriptions: &[Arc<Subscription>], files: &mut Files) -> u32 {
        let mut listed: SortedMap<_, _> = subscriptions
            .iter()
            .map(|subscription| (subscription.network, Listing::new()))
            .collect();
        let own = files.nodes.values().map(|node| node.name.clone()).collect();
        let mut records = 0;
        self.read("", &own, |Contents { record, details, .. }, same_netns| {
            records += 1;
            let is_reachable = same_netns && !record.addrs.is_empty();
            let Some(network) = record.network.filter(|_| is_reachable) else { return };
            for id in details.member_ids.iter().chain([&network]) {
                if let Some(listing) = listed.get_mut(id) {
                    listing.entry(record.peer).or_default().extend(&record.addrs);
                }
            }
        });
        // Reuse the `Arc` of an unchanged listing, so that subscriptions can compare by pointer.
        let mut before = std::mem::take(&mut files.listed);
        let listed = listed.into_iter().map(|(network, listing)| {
            let same = before.remove(&network).filter(|before| **before == listing);
            (network, same.unwrap_or_else(|| Arc::new(listing)))
        });
        files.listed = listed.collect();
        subscriptions
            .iter()
            .for_each(|subscription| subscription.compare(&files.listed[&subscription.network]));
        records
    }

    /// Writes a node's record to its file.
    fn write(&self, node: &mut Node) -> io::Result<()> {
        let dir = self.directories.create_first()?;
        let (record, network, netns) = (node.record.clone(), node.network, self.netns.clone());
        let inspection_key = node.details.inspection_key.filter(|_| directories::hides_files(dir));
        let details = Details { inspection_key, ..node.details.clone() };
        let text = file::compose(&Contents { record, network, netns, details });
        let name = node.name.successor();
        let locked_file = file::write(dir, &name, &text)?;
        let old_name = std::mem::replace(&mut node.name, name);
        if let Some((old_file, old_dir)) = node.locked_file.replace((locked_file, dir.to_owned()))
            && (old_dir != dir || old_name != node.name)
        {
            old_file.remove(&old_dir, &old_name);
        }
        node.stale = false;
        Ok(())
    }

    fn change(&self, files: &mut Files, token: u64, record: Option<Record>) {
        match (record, files.nodes.get_mut(&token)) {
            (Some(record), Some(node)) => {
                node.stale |= node.record != record;
                node.record = record;
            }
            (Some(record), None) => {
                let name = Name::unique(record.peer);
                let (network, details) = lock(&self.requests).networks.remove(&token).unzip();
                let node = Node {
                    record,
                    network,
                    details: details.unwrap_or_default(),
                    name,
                    locked_file: None,
                    stale: true,
                };
                files.nodes.insert(token, node);
            }
            (None, _) => {
                if let Some(node) = files.nodes.remove(&token)
                    && let Some((locked_file, dir)) = node.locked_file
                {
                    locked_file.remove(&dir, &node.name);
                }
            }
        }
    }

    /// Marks nodes as stale if their file was deleted or is not in the preferred directory.
    fn check(&self, files: &mut Files) {
        let first = self.directories.existing().next();
        for node in files.nodes.values_mut() {
            let there = node.locked_file.as_ref().is_some_and(|(locked_file, dir)| {
                first == Some(dir.as_path()) && locked_file.is_at(dir, &node.name)
            });
            node.stale |= !there;
            if !there && node.locked_file.is_some() {
                // Processes that have started meanwhile missed this node, so it has to find them.
                files.read_at = None;
            }
        }
    }
}

/// Calls `each` for the live records in one directory, as [`Inner::read`] selects them.
fn read_records(
    dir: &Path,
    prefix: &str,
    except: &SortedSet<Name>,
    mut each: impl FnMut(Contents),
) {
    let mut seen = BTreeSet::new();
    for _ in 0..LISTINGS_MAX {
        let Ok(entries) = fs::read_dir(dir) else { return };
        let room = FILES_MAX - seen.len();
        let names = entries.take(ENTRIES_MAX).flatten().filter_map(|entry| {
            let name = entry.file_name();
            let name =
                name.to_str().filter(|name| name.starts_with(prefix)).and_then(Name::parse)?;
            (!except.contains(&name) && seen.insert(name.clone())).then_some(name)
        });
        let mut is_outdated = false;
        for name in names.take(room) {
            match file::read(dir, &name) {
                Ok(ReadOutcome::Alive(text)) => each(*text),
                Ok(_) => (),
                Err(error) => {
                    // The record may have moved to its successor's name since the listing.
                    is_outdated |= error.kind() != io::ErrorKind::InvalidData;
                    tracing::trace!(%name, %error, "skipped the address file of a local node");
                }
            }
        }
        if !is_outdated {
            return;
        }
    }
}

/// Every process reads every file, so a fixed interval would let a few hundred overload the host. A
/// new node does not depend on the scans of the others: it dials those that its own first scan finds.
fn scan_interval(is_eager: bool, records: u32) -> Duration {
    let least = if is_eager { FAST_SCAN_INTERVAL } else { SLOW_SCAN_INTERVAL };
    (READ_SPACING * records * records).clamp(least, SCAN_INTERVAL_MAX)
}

impl Job for Inner {
    fn round(&self) -> Option<Instant> {
        let mut files = lock(&self.files);
        let files = &mut *files;
        let mut requests = lock(&self.requests);
        let changes = std::mem::take(&mut requests.changes);
        let subscriptions: Vec<_> = requests.subscriptions.values().cloned().collect();
        let flush = std::mem::take(&mut requests.flush);
        let fresh = std::mem::take(&mut requests.fresh);
        drop(requests);

        let now = Instant::now();
        let due = |at: Option<Instant>| at.is_none_or(|at| at <= now);
        let retry = flush || due(files.refresh_at);
        if retry {
            self.check(files);
            files.refresh_at = Some(now + REFRESH_INTERVAL);
        }
        if !subscriptions.is_empty() {
            files.refresh_at = files.refresh_at.map(|at| at.min(now + LISTED_REFRESH_INTERVAL));
        }
        let touched: BTreeSet<_> = changes.keys().copied().collect();
        changes.into_iter().for_each(|(token, record)| self.change(files, token, record));
        for (token, node) in &mut files.nodes {
            if node.stale
                && (retry || touched.contains(token))
                && let Err(error) = self.write(node)
            {
                self.directories
                    .log_failure(self.directories.path().unwrap_or_else(|| Path::new("-")), &error);
            }
        }
        if files.nodes.is_empty() {
            files.refresh_at = None;
        }

        if subscriptions.is_empty() {
            files.read_at = None;
            files.listed.clear();
        } else if fresh || due(files.read_at) {
            let records = self.serve(&subscriptions, files);
            let eager = subscriptions
                .iter()
                .any(|subscription| now.duration_since(subscription.since) < FAST_SCAN_PERIOD);
            files.read_at = Some(now + scan_interval(eager, records));
        }
        [files.refresh_at, files.read_at].into_iter().flatten().min()
    }
}

impl Subscription {
    /// Reports the peers that are new or changed since the last scan, and signals the end of the
    /// first.
    fn compare(&self, listing: &Arc<Listing>) {
        self.report(listing);
        let looked = lock(&self.looked).take();
        looked.into_iter().for_each(|looked| looked());
    }

    fn report(&self, listing: &Arc<Listing>) {
        let known = std::mem::replace(&mut *lock(&self.known), listing.clone());
        if Arc::ptr_eq(&known, listing) {
            return;
        }
        let changed = listing
            .iter()
            .filter(|(peer, addrs)| **peer != self.me && known.get(peer) != Some(*addrs))
            .map(|(peer, addrs)| EndpointAddr::new(*peer, addrs.iter().copied()));
        let departed = known.keys().filter(|peer| !listing.contains_key(*peer));
        report(&self.found, changed.chain(departed.copied().map(EndpointAddr::from)).collect());
    }
}

#[derive(Debug)]
struct Entry {
    book: HostBook,
    token: u64,
}

impl Published for Entry {
    fn update(&self, record: Record) {
        self.book.set(self.token, Some(record));
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.book.set(self.token, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scans_of_many_processes_read_few_files_per_second() {
        assert_eq!(scan_interval(true, 30), FAST_SCAN_INTERVAL);
        for processes in [50, 200, 300] {
            let reads = f64::from(processes * processes);
            assert!(reads / scan_interval(true, processes).as_secs_f64() < 2_001.0);
        }
    }
}
