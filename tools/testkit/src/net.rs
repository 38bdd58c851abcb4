//! An in-memory network for testing and benchmarking the protocol cores in virtual time.
//!
//! A test harness turns the actions of one core into events for another, using these parts:
//!
//! | part | purpose |
//! |---|---|
//! | [`Network`] | records the links, partitions and channels between hosts, which are indexes |
//! | [`Schedule`] | holds events until they are due |
//! | [`Queues`] | holds messages that stay in order within each connection or channel |
//! | [`Nodes`] | combines a network and a schedule into a transport for whole node cores |
//!
//! Everything is deterministic, and each harness chooses its own delays and faults.

mod nodes;
mod queues;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ChannelId, LinkId},
    wire::Head,
};

pub use self::{
    nodes::Nodes,
    queues::{Queues, Schedule, random_delay},
};

/// One end of a channel: a host, and the id that the channel has there.
pub type End = (usize, ChannelId);

/// The links, partitions and channels between hosts.
#[derive(Debug, Default)]
pub struct Network {
    links: BTreeMap<LinkId, (usize, usize)>,
    /// The newest link of each connected pair.
    by_pair: BTreeMap<(usize, usize), LinkId>,
    partitioned: BTreeSet<(usize, usize)>,
    /// The link and the opposite end of each open channel end.
    channels: BTreeMap<End, (LinkId, End)>,
    last_link: u64,
    /// The number of channels that each host has accepted.
    accepted: BTreeMap<usize, u64>,
}

impl Network {
    /// Adds a link between two hosts. Link ids count up from 1.
    pub fn connect(&mut self, a: usize, b: usize) -> LinkId {
        self.last_link += 1;
        let link = LinkId(self.last_link);
        self.links.insert(link, (a, b));
        self.by_pair.insert(pair(a, b), link);
        link
    }

    /// Removes a link and returns its hosts. Its channels stay open until they are closed.
    pub fn disconnect(&mut self, link: LinkId) -> Option<(usize, usize)> {
        self.links.remove(&link)
    }

    /// Returns the newest link between two hosts, unless it was removed.
    pub fn link(&self, a: usize, b: usize) -> Option<LinkId> {
        self.by_pair.get(&pair(a, b)).copied().filter(|link| self.links.contains_key(link))
    }

    /// Returns all links, each with its dialer and its listener.
    pub const fn links(&self) -> &BTreeMap<LinkId, (usize, usize)> {
        &self.links
    }

    /// Returns the links of one host.
    pub fn links_of(&self, host: usize) -> Vec<LinkId> {
        let of_host = self.links.iter().filter(|(_, (a, b))| *a == host || *b == host);
        of_host.map(|(link, _)| *link).collect()
    }

    /// Returns the host at the other end of a link.
    pub fn peer(&self, link: LinkId, host: usize) -> Option<usize> {
        self.links.get(&link).map(|&(a, b)| if a == host { b } else { a })
    }

    /// Partitions two hosts from each other. The caller removes any link between them.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.partitioned.insert(pair(a, b));
    }

    /// Partitions `side` from the rest of `hosts` hosts, and returns the separated pairs.
    pub fn split(&mut self, hosts: usize, side: &[usize]) -> Vec<(usize, usize)> {
        let separated = |(a, b): &(usize, usize)| side.contains(a) != side.contains(b);
        let pairs: Vec<_> = pairs(hosts).filter(separated).collect();
        self.partitioned.extend(&pairs);
        pairs
    }

    /// Ends the partition between two hosts.
    pub fn heal(&mut self, a: usize, b: usize) {
        self.partitioned.remove(&pair(a, b));
    }

    /// Ends all partitions.
    pub fn heal_all(&mut self) {
        self.partitioned.clear();
    }

    /// Returns true if two hosts are partitioned from each other.
    pub fn is_cut(&self, a: usize, b: usize) -> bool {
        self.partitioned.contains(&pair(a, b))
    }

    /// Opens a channel and returns its opposite end, or `None` if the link was removed.
    pub fn open(&mut self, link: LinkId, end: End) -> Option<End> {
        let peer = self.peer(link, end.0)?;
        let accepted = self.accepted.entry(peer).or_default();
        *accepted += 1;
        let remote = (peer, ChannelId::driver(*accepted));
        self.channels.insert(end, (link, remote));
        self.channels.insert(remote, (link, end));
        Some(remote)
    }

    /// Returns the link and the opposite end of a channel end that is open.
    #[inline]
    pub fn route(&self, end: End) -> Option<(LinkId, End)> {
        self.channels.get(&end).copied()
    }

    /// Closes one end of a channel. Returns false if it was not open.
    pub fn close(&mut self, end: End) -> bool {
        self.channels.remove(&end).is_some()
    }

    /// Returns the open channel ends that a host has on a link.
    pub fn ends(&self, link: LinkId, host: usize) -> Vec<End> {
        let ends = self.channels.iter().filter(|(end, (on, _))| end.0 == host && *on == link);
        ends.map(|(end, _)| *end).collect()
    }
}

/// Returns two hosts with the lower index first.
pub fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

/// Returns all pairs among this many hosts, in ascending order.
pub fn pairs(hosts: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..hosts).flat_map(move |a| (a + 1..hosts).map(move |b| (a, b)))
}

/// Joins the two parts of a `Write` action into the bytes that the peer receives.
pub fn written(head: Head, body: &[u8]) -> Bytes {
    [head.as_slice(), body].concat().into()
}
