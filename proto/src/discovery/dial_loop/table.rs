//! The candidates of all address sources, and when each is due (DISC-65, DISC-67).

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::Restart;
use crate::{
    discovery::{Candidate, CandidateSource, context::Cx, join, peer_search::Search},
    ids::PeerId,
    limits,
    support::{
        address::Address,
        sorted::{SortedMap, sort_by_key},
    },
    time::{Backoff, Instant, earliest},
};

/// The mean time between the first dials that a newly listed peer gets from a whole network.
const NEWCOMER_SPACING_MS: u64 = 1_000;
/// The shortest interval between the probes of a wanted peer's saved addresses.
const LOCATE_INTERVAL: Duration = Duration::from_millis(1_500);
/// The longest backoff of an address from the DHT while none leads to a visible peer.
const DHT_RETRY_MAX: Duration = Duration::from_secs(60);

/// At most [`limits::CANDIDATES`] candidates of each source.
#[derive(Debug, Default)]
pub(super) struct Table {
    entries: SortedMap<Key, Entry>,
    /// How many candidates of each source the node was looking for at the last review.
    sought: [usize; CandidateSource::ALL.len()],
    /// True if an address from the DHT led to a visible peer at that review.
    has_dht_peer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) source: CandidateSource,
    pub(super) name: Name,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    Peer(PeerId),
    Address(Address),
}

#[derive(Debug)]
struct Entry {
    /// The key that the source has named, or that has answered the last probe.
    peer: Option<PeerId>,
    addrs: Vec<Address>,
    /// The attempts that have begun since the last restart.
    tries: u32,
    tried: Option<Instant>,
    /// `None` while the node does not look for the peer.
    due: Option<Instant>,
    /// True if the search before a bootstrap waits for the next attempt.
    is_awaited: bool,
    /// True if the last attempt was refused by either side.
    was_refused: bool,
}

/// The candidates that may be tried now, in that order.
#[derive(Debug, Default)]
pub(super) struct Due {
    pub(super) untried: Vec<Key>,
    pub(super) tried: Vec<Key>,
    /// When the next one is due.
    pub(super) next: Option<Instant>,
    /// True if the search waits for a candidate that is in neither list.
    pub(super) is_later_awaited: bool,
}

impl Table {
    pub(super) const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_awaited(&self, key: &Key) -> bool {
        self.entries.get(key).is_some_and(|entry| entry.is_awaited)
    }

    /// Returns true if this is a candidate, and was not tried just now.
    pub(super) fn has_rested(&self, key: &Key, now: Instant) -> bool {
        let has_rested = |entry: &Entry| entry.tried.is_none_or(|at| at + LOCATE_INTERVAL <= now);
        self.entries.get(key).is_some_and(has_rested)
    }

    /// Replaces the candidates of a source. Returns those that are new, or have other addresses.
    pub(super) fn supply(
        &mut self,
        source: CandidateSource,
        mut candidates: Vec<Candidate>,
        search: &Search,
        cx: &mut Cx<'_>,
    ) -> Vec<Key> {
        let now = cx.now.mono;
        if candidates.len() > limits::CANDIDATES {
            cx.rng.shuffle(&mut candidates);
            sort_by_key(&mut candidates, |it| it.peer.is_some_and(|peer| is_known(&peer, cx)));
            candidates.truncate(limits::CANDIDATES);
        }
        // A newcomer dials by itself. If every node dialled it too, n starts would cost n² dials.
        let known = cx.catalog.signed_count();
        let defers = source == CandidateSource::Books
            && known > limits::SMALL_NETWORK_PEERS
            && !search.is_reading();
        let is_awaited = !defers && search.awaits(source, now);
        let mut current = SortedMap::new();
        let mut new = Vec::new();
        for Candidate { peer, addrs } in candidates {
            let name = peer.map(Name::Peer).or_else(|| addrs.first().copied().map(Name::Address));
            let key = name.map(|name| Key { source, name });
            let Some(key) = key.filter(|key| !current.contains_key(key)) else { continue };
            let addrs = Vec::from_iter(addrs.into_iter().take(2 * limits::ADDRS_PER_PEER));
            let kept = self.entries.remove(&key).filter(|entry| entry.addrs == addrs);
            let entry = kept.unwrap_or_else(|| {
                new.push(key);
                let ms = if defers { cx.rng.below(NEWCOMER_SPACING_MS * known as u64) } else { 0 };
                let due = Some(now + Duration::from_millis(ms));
                let is_awaited = is_awaited && !is_covered(source, &addrs, cx);
                Entry { peer, addrs, tries: 0, tried: None, due, is_awaited, was_refused: false }
            });
            current.insert(key, entry);
        }
        self.entries.retain(|key, _| key.source != source);
        self.entries.extend(current);
        new
    }

    pub(super) fn restart(&mut self, cause: Restart, cx: &Cx<'_>) {
        let now = cx.now.mono;
        let is_alone = cx.connections.peers().all(|peer| cx.catalog.is_guest(peer));
        for (key, entry) in &mut self.entries {
            let is_alive = entry.was_refused || key.source == CandidateSource::Books;
            entry.is_awaited |= match cause {
                // A routine renewal must not cause a burst of probes of dead addresses.
                Restart::Admission if !is_alone && !is_alive => continue,
                Restart::Admission => is_alone && entry.was_refused,
                Restart::Search => !is_covered(key.source, &entry.addrs, cx),
                Restart::Moved => false,
            };
            entry.tries = 0;
            entry.due = Some(entry.tried.map_or(now, |at| now.max(at + limits::REDIAL_MIN)));
        }
    }

    /// Sets aside the candidates that the node has found, and resumes those that it has lost.
    pub(super) fn review(&mut self, is_running: impl Fn(&Key) -> bool, cx: &mut Cx<'_>) -> Due {
        let mut due = Due::default();
        self.sought = Default::default();
        let is_other = |peer: PeerId| peer != cx.me && is_known(&peer, cx);
        let mut from_dht =
            self.entries.iter().filter(|(key, _)| key.source == CandidateSource::Dht);
        self.has_dht_peer = from_dht.any(|(_, entry)| entry.peer.is_some_and(is_other));
        for (key, entry) in &mut self.entries {
            if !entry.is_sought(key.source, cx) {
                entry.tries = 1;
                entry.due = None;
                entry.is_awaited = false;
                continue;
            }
            let sought = &mut self.sought[key.source as usize];
            *sought += 1;
            let longest = longest_backoff(key.source, self.has_dht_peer);
            let at = entry.due.unwrap_or_else(|| entry.retry_at(*sought, longest, cx));
            // The node may have lost its peer from the DHT during a longer backoff.
            let at = if longest == DHT_RETRY_MAX { at.min(cx.now.mono + longest) } else { at };
            entry.due = Some(at);
            if is_running(key) {
                due.is_later_awaited |= entry.is_awaited && key.source != CandidateSource::Saved;
            } else if at > cx.now.mono {
                due.is_later_awaited |= entry.is_awaited;
                due.next = earliest([due.next, Some(at)]);
            } else if entry.tries == 0 {
                due.untried.push(*key);
            } else {
                due.tried.push(*key);
            }
        }
        // Nodes that start together must not all choose the same peer.
        cx.rng.shuffle(&mut due.untried);
        sort_by_key(&mut due.untried, |key| !self.is_awaited(key));
        sort_by_key(&mut due.tried, |key| self.entries.get(key).map(|entry| entry.due));
        due
    }

    /// Counts an attempt. Returns its addresses, and whether it is the first.
    pub(super) fn begin(&mut self, key: &Key, now: Instant) -> Option<(Vec<Address>, bool)> {
        let entry = self.entries.get_mut(key)?;
        entry.tries = entry.tries.saturating_add(1);
        entry.tried = Some(now);
        entry.was_refused = false;
        entry.is_awaited = false;
        Some((entry.addrs.clone(), entry.tries == 1))
    }

    /// Returns the candidates that an answer confirms, each with the UDP addresses to dial. Another
    /// key at a saved address confirms nothing: the address may have passed to another deployment.
    pub(super) fn identify(&mut self, addr: Address, peer: PeerId) -> Vec<(Key, Vec<SocketAddr>)> {
        let keys = CandidateSource::ALL.map(|source| Key { source, name: Name::Address(addr) });
        let saved = Key { source: CandidateSource::Saved, name: Name::Peer(peer) };
        let confirmed = keys.into_iter().chain([saved]).filter_map(|key| {
            let entry = self.entries.get_mut(&key).filter(|entry| entry.addrs.contains(&addr))?;
            entry.peer = Some(peer);
            // The transport adds a TCP address that has answered, after the head start of UDP.
            let addrs = entry.addrs.iter().filter(|other| addr.is_tcp() || **other == addr);
            Some((key, addrs.filter_map(|addr| addr.udp()).collect()))
        });
        confirmed.collect()
    }

    /// Plans the next attempt, unless a restart has done so since the last one began.
    pub(super) fn back_off(&mut self, key: &Key, cx: &mut Cx<'_>) {
        if let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.tries > 0) {
            let longest = longest_backoff(key.source, self.has_dht_peer);
            entry.due = Some(entry.retry_at(self.sought[key.source as usize], longest, cx));
        }
    }

    pub(super) fn mark_refused(&mut self, key: &Key) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.was_refused = true;
        }
    }

    /// Puts off a candidate at which a stranger answers, because both ends log a wrong secret.
    pub(super) fn mark_foreign(&mut self, key: &Key, now: Instant) {
        let wait = match key.source {
            // It dials by itself when it gets our secret.
            CandidateSource::Books => limits::FOREIGN_RETRY,
            CandidateSource::Saved => limits::REVIVE_MAX,
            // It may be unable to, and a stranger's announcement expires.
            CandidateSource::Dht => return,
        };
        if let Some(entry) = self.entries.get_mut(key).filter(|entry| entry.tries > 0) {
            entry.due = Some(now + wait);
        }
    }
}

impl Entry {
    fn is_sought(&self, source: CandidateSource, cx: &Cx<'_>) -> bool {
        let Some(peer) = &self.peer else { return true };
        if is_known(peer, cx) {
            return false;
        }
        // A peer that is marked down has its redials (DISC-33).
        let is_down = cx.catalog.given_up(peer).is_some();
        match source {
            CandidateSource::Books => !is_down || self.tries == 0,
            CandidateSource::Saved => {
                !is_down && cx.catalog.tombstone(peer).is_none() && !join::hides_address(cx)
            }
            // The address may return with another key.
            CandidateSource::Dht => true,
        }
    }

    /// Returns the end of a backoff. It grows with the peers, which try the same candidates, and with
    /// the `sought` candidates of the source, so that many dead ones cost as much as a few.
    fn retry_at(&self, sought: usize, longest: Duration, cx: &mut Cx<'_>) -> Instant {
        let known = cx.catalog.signed_count();
        let factor = (known + 1) * sought.div_ceil(limits::CANDIDATE_DIALS).max(1);
        let backoff = Backoff { min: limits::REDIAL_MIN, max: limits::CANDIDATE_RETRY };
        let wait = backoff.delay(self.tries).saturating_mul(factor as u32).min(longest);
        cx.now.mono + cx.rng.jittered(wait, 2)
    }
}

/// Returns true if the node needs no address source to find this peer.
pub(super) fn is_known(peer: &PeerId, cx: &Cx<'_>) -> bool {
    *peer == cx.me || cx.catalog.signed(peer).is_some() || cx.connections.is_linked(peer)
}

/// Returns true for a saved peer on this host. If it ran a group, the host's book would list it.
fn is_covered(source: CandidateSource, addrs: &[Address], cx: &Cx<'_>) -> bool {
    let ours = || cx.catalog.local().into_iter().flat_map(|entry| &entry.address().addrs);
    let mut ips = addrs.iter().map(|addr| addr.socket().ip());
    source == CandidateSource::Saved
        && ips.all(|ip| ip.is_loopback() || ours().any(|own| own.ip() == ip))
}

fn longest_backoff(source: CandidateSource, has_dht_peer: bool) -> Duration {
    if source == CandidateSource::Dht && !has_dht_peer { DHT_RETRY_MAX } else { limits::REVIVE_MAX }
}
