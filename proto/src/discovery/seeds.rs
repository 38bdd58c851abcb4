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
    /// True once any seed has done so.
    joined: bool,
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

    pub(super) fn len(&self) -> usize {
        self.known.len() + self.unknown.len()
    }

    /// Returns how many more seeds have to answer, at the least. Empty hosts cannot tell a seed that
    /// is late on the first day from one that has the data and is cut off, so either all answer, or a
    /// majority that remembers the founding.
    pub(super) fn shortfall(
        &self,
        has_answered: impl Fn(&PeerId) -> bool,
        is_founded: impl Fn(&PeerId) -> bool,
    ) -> usize {
        let answered = || self.known.keys().filter(|seed| has_answered(seed));
        let founded = answered().filter(|seed| is_founded(seed)).count();
        let to_all = self.len() - answered().count();
        // A name may stand for any number of seeds.
        if self.by_name.values().any(|seed| seed.pinned.is_none() && seed.addrs.is_none()) {
            return to_all;
        }
        to_all.min((self.len() / 2 + 1).saturating_sub(founded))
    }

    /// DISC-82: returns true if the seeds that have answered know of every store that a majority of all
    /// has saved, so that this node now does too. Its own disk may be new, so it does not count itself.
    pub(super) fn vouch(
        &self,
        me: PeerId,
        has_answered: impl Fn(&PeerId) -> bool,
        is_founded: impl Fn(&PeerId) -> bool,
    ) -> bool {
        let others = self.len() - usize::from(self.contains(&me));
        let answered = || self.known.keys().filter(|seed| **seed != me && has_answered(seed));
        answered().count() == others && !self.is_sampling()
            || answered().filter(|seed| is_founded(seed)).count() > others / 2
    }

    pub(super) fn contains(&self, peer: &PeerId) -> bool {
        self.known.contains_key(peer)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = PeerId> {
        self.known.keys().copied()
    }

    pub(super) fn is_only(&self, peer: &PeerId) -> bool {
        self.contains(peer) && self.len() == 1
    }

    /// Returns true while more peers may be found at the address of a seed.
    pub(super) fn is_sampling(&self) -> bool {
        self.by_name.values().any(|seed| seed.is_sampling)
    }

    /// Returns true if nothing is known about some seed.
    pub(super) fn lacks_any(&self, me: PeerId, is_unknown: impl Fn(&PeerId) -> bool) -> bool {
        !self.unknown.is_empty() || self.known.keys().any(|peer| *peer != me && is_unknown(peer))
    }

    /// Returns the seeds that are reached. `connected` is true if the node has synced with a peer that
    /// is still connected.
    pub(super) fn reached(
        &mut self,
        me: PeerId,
        connected: bool,
        contact: impl Fn(&PeerId) -> Contact,
    ) -> BTreeSet<PeerId> {
        self.admitted.extend(self.known.keys().filter(|seed| contact(seed) == Contact::Synced));
        self.joined |= !self.admitted.is_empty();
        // In a large network, a node that is no seed syncs with only one of them.
        let counts_gossip = self.joined && !self.contains(&me);
        let is_reached = |seed: &PeerId| match contact(seed) {
            _ if *seed == me => true,
            Contact::Synced => true,
            Contact::Alive => connected && (counts_gossip || self.admitted.contains(seed)),
            // A seed that has shut down may have a successor beyond a partition.
            Contact::Departed | Contact::None => false,
        };
        self.ids().filter(is_reached).collect()
    }

    /// Returns the missing seeds, if groups have to wait.
    pub(super) fn missing(
        &self,
        reached: &BTreeSet<PeerId>,
        is_founded: impl Fn(&PeerId) -> bool,
    ) -> Option<MissingSeeds> {
        let shortfall = self.shortfall(|seed| reached.contains(seed), is_founded);
        let absent = self.known.iter().filter(|(seed, _)| !reached.contains(seed));
        (shortfall > 0).then(|| MissingSeeds {
            reached: reached.len(),
            needed: reached.len() + shortfall,
            missing: self.unknown.iter().chain(absent.map(|(_, text)| text)).cloned().collect(),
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// The least number of seeds that the node has to reach.
    pub needed: usize,
    /// The seeds not reached yet, as they were configured.
    pub missing: Vec<String>,
}

#[cfg(test)]
mod tests;
