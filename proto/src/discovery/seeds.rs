//! The configured seeds, and whether enough of them are reached to bootstrap a group (DISC-56).

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::{String, ToString as _},
    vec::Vec,
};
use core::net::SocketAddr;

use super::address::EndpointAddr;
use crate::{ids::PeerId, support::sorted::SortedMap};

/// The configured seed (bootstrap) peers of a node, and which of them it has reached.
#[derive(Debug, Default)]
pub(super) struct Seeds {
    by_id: Vec<EndpointAddr>,
    by_name: SortedMap<String, NamedSeed>,
    /// Seeds whose ids are known, with their configured text.
    known: SortedMap<PeerId, String>,
    /// Seeds that have never answered, as text.
    unknown: Vec<String>,
    /// Known seeds that have admitted this node and synced with it.
    admitted: BTreeSet<PeerId>,
    /// True once enough seeds were reached at the same time.
    joined: bool,
    /// True if a majority of all seeds is needed at all times, even by a node that is no seed.
    needs_majority: bool,
}

impl Seeds {
    pub(super) fn new(by_id: Vec<EndpointAddr>) -> Self {
        let mut seeds = Self { by_id, ..Self::default() };
        seeds.index();
        seeds
    }

    pub(super) fn update(&mut self, seed: NamedSeed) {
        self.by_name.insert(seed.name.clone(), seed);
        self.index();
    }

    pub(super) const fn require_majority(&mut self) {
        self.needs_majority = true;
    }

    pub(super) const fn needs_majority(&self) -> bool {
        self.needs_majority
    }

    /// Returns true if `counts` holds for most seeds, or if there are none.
    pub(super) fn has_majority(&self, counts: impl Fn(&PeerId) -> bool) -> bool {
        let total = self.known.len() + self.unknown.len();
        total == 0 || self.known.keys().filter(|seed| counts(seed)).count() > total / 2
    }

    pub(super) fn contains(&self, peer: &PeerId) -> bool {
        self.known.contains_key(peer)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = PeerId> {
        self.known.keys().copied()
    }

    pub(super) fn is_only(&self, peer: &PeerId) -> bool {
        self.contains(peer) && self.known.len() + self.unknown.len() == 1
    }

    /// Returns true while more peers may be found at the address of a seed.
    pub(super) fn is_sampling(&self) -> bool {
        self.by_name.values().any(|seed| seed.is_sampling)
    }

    /// Returns true if nothing is known about some seed.
    pub(super) fn lacks_any(&self, me: PeerId, is_unknown: impl Fn(&PeerId) -> bool) -> bool {
        !self.unknown.is_empty() || self.known.keys().any(|peer| *peer != me && is_unknown(peer))
    }

    /// Returns the missing seeds, if groups have to wait. `connected` is true if the node has
    /// synced with a peer that is still connected.
    pub(super) fn review(
        &mut self,
        me: PeerId,
        connected: bool,
        contact: impl Fn(&PeerId) -> Contact,
    ) -> Option<MissingSeeds> {
        let (mut reached, mut missing) = (0, Vec::from_iter(&self.unknown));
        // A majority allows no exceptions: a departed seed may have a successor beyond a partition.
        let established = self.joined && connected && !self.needs_majority;
        // In a large network, a node that is no seed syncs with only one of them.
        let has_admitted =
            |peer| self.admitted.contains(peer) || matches!(contact(peer), Contact::Synced);
        let counts_gossip = self.needs_majority
            && !self.contains(&me)
            && (self.joined || self.known.keys().any(has_admitted));
        for (peer, text) in &self.known {
            match contact(peer) {
                _ if *peer == me => reached += 1,
                Contact::Synced => {
                    self.admitted.insert(*peer);
                    reached += 1;
                }
                Contact::Alive if connected && (counts_gossip || self.admitted.contains(peer)) => {
                    reached += 1
                }
                // A seed that shut down is not on the other side of a partition.
                Contact::Departed if established => {}
                Contact::Alive | Contact::Departed | Contact::None => missing.push(text),
            }
        }
        let total = reached + missing.len();
        let unpinned = || self.by_name.values().filter(|seed| seed.pinned.is_none());
        let needed = if total == 0 || established && !self.contains(&me) {
            0
        } else if unpinned().any(|seed| seed.addrs.is_none()) {
            // The name may stand for any number of seeds.
            total
        } else if self.needs_majority || self.contains(&me) || unpinned().any(NamedSeed::is_pending)
        {
            total / 2 + 1
        } else {
            1
        };
        self.joined |= total > 0 && reached >= needed;
        (reached < needed).then(|| MissingSeeds {
            reached,
            needed,
            missing: missing.into_iter().cloned().collect(),
        })
    }

    /// Lists every seed once, however many names and addresses lead to it.
    fn index(&mut self) {
        self.known = self.by_id.iter().map(|seed| (seed.id, seed.to_string())).collect();
        self.unknown.clear();
        let mut counted: BTreeSet<_> = self.by_id.iter().flat_map(|seed| &seed.addrs).collect();
        for seed in self.by_name.values() {
            if let Some(peer) = seed.pinned {
                self.known.insert(peer, seed.name.clone());
                continue;
            }
            let hosts = seed.answers().count();
            if hosts == 0 {
                self.unknown.push(seed.name.clone());
            }
            if seed.may_hide_peers {
                self.unknown.push(format!("{} (other nodes at this address)", seed.name));
            }
            let text = |addr: &SocketAddr| match hosts {
                1 => seed.name.clone(),
                _ => format!("{} ({})", seed.name, addr.ip()),
            };
            let peers = seed.answers().filter_map(|(addr, it)| Some((it.peer()?, text(addr))));
            self.known.extend(peers);
            let silent = seed.missing(|_| true).into_iter();
            self.unknown.extend(silent.filter(|addr| counted.insert(*addr)).map(text));
        }
        self.admitted.retain(|peer| self.known.contains_key(peer));
    }
}

/// What the driver has learned about a seed that is configured by host name or address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedSeed {
    /// The seed as it was configured.
    pub name: String,
    /// The only peer that is accepted under this name, if the configuration names one.
    pub pinned: Option<PeerId>,
    /// The addresses of the name: `None` until the first lookup ends, empty if that failed.
    pub addrs: Option<BTreeMap<SocketAddr, SeedAnswer>>,
    /// True while further probes may find more peers at an address (DISC-64).
    pub(crate) is_sampling: bool,
    /// True while an address stands for this node although probes of it fail. The peers that those
    /// may be meant for count as one missing seed (DISC-64).
    pub(crate) may_hide_peers: bool,
}

impl NamedSeed {
    /// A seed that has not been resolved yet.
    #[must_use]
    pub const fn new(name: String, pinned: Option<PeerId>) -> Self {
        Self { name, pinned, addrs: None, is_sampling: false, may_hide_peers: false }
    }

    /// Returns one address for each host of this name that has not answered or fails `present`. A
    /// host may have an IPv4 and an IPv6 address and listen on only one, so the families are not
    /// added up.
    pub fn missing(&self, present: impl Fn(&PeerId) -> bool) -> Vec<&SocketAddr> {
        let peer = |answer: &SeedAnswer| answer.peer().filter(&present);
        let all: BTreeSet<_> = self.answers().filter_map(|(_, it)| peer(it)).collect();
        let [v4, v6] = [true, false].map(|v4| {
            let family = || self.answers().filter(move |(addr, _)| addr.is_ipv4() == v4);
            let here: BTreeSet<_> = family().filter_map(|(_, it)| peer(it)).collect();
            let absent = family().filter(|(_, it)| peer(it).is_none()).map(|(addr, _)| addr);
            absent.skip(all.len() - here.len()).collect::<Vec<_>>()
        });
        if v4.len() >= v6.len() { v4 } else { v6 }
    }

    fn answers(&self) -> impl Iterator<Item = (&SocketAddr, &SeedAnswer)> {
        self.addrs.iter().flatten()
    }

    /// True while an address may still turn out to be this node.
    fn is_pending(&self) -> bool {
        self.answers().any(|(_, answer)| *answer == SeedAnswer::Pending)
    }
}

/// The result of asking which peer listens at an address of a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeedAnswer {
    /// The first attempt is still running.
    Pending,
    /// All attempts so far have failed.
    Silent,
    /// The peer that answered last, which may be this node.
    Peer(PeerId),
}

impl SeedAnswer {
    /// The peer that answered, if any did.
    #[must_use]
    pub const fn peer(self) -> Option<PeerId> {
        match self {
            Self::Peer(peer) => Some(peer),
            Self::Pending | Self::Silent => None,
        }
    }
}

/// This node's current connection state with a seed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Contact {
    /// The seed is connected, and the catalogs are synced.
    Synced,
    /// The seed is in the catalog and not suspected. Large networks close idle connections to
    /// seeds.
    Alive,
    /// The seed shut down gracefully.
    Departed,
    None,
}

/// The configured seeds that a node has not reached yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingSeeds {
    /// Seeds that have admitted this node, including the node itself if it is a seed.
    pub reached: usize,
    /// The number of seeds that the node has to reach.
    pub needed: usize,
    /// The seeds not reached yet, as they were configured.
    pub missing: Vec<String>,
}

#[cfg(test)]
mod tests;
