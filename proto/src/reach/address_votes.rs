//! Determines this node's public addresses by a vote among the addresses that peers observe
//! (REACH-02).

use alloc::{collections::BTreeSet, vec::Vec};
use core::{
    cmp::Reverse,
    net::{IpAddr, SocketAddr},
};

use crate::{
    limits,
    support::sorted::{SortedMap, sort, sort_by_key},
};

/// The address at which one peer sees this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote {
    pub(super) voter: IpAddr,
    pub(super) addr: SocketAddr,
}

/// The public addresses that result from the votes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen {
    /// The addresses that peers agree on.
    pub(super) public: Vec<SocketAddr>,
    /// True if peers agree on an IP address but not on its port, as behind a symmetric NAT.
    pub(super) varies: bool,
}

impl Seen {
    pub(super) fn tally(votes: &[Vote]) -> Self {
        let mut seen = Self::default();
        for v4 in [true, false] {
            let family: Vec<_> =
                votes.iter().copied().filter(|vote| vote.addr.is_ipv4() == v4).collect();
            let needed = subnets(&family).min(2);
            let mut hosts = largest_groups_first(&family, |vote| vote.addr.ip());
            hosts.retain(|votes| subnets(votes) >= needed);
            for votes in hosts.iter().take(limits::PUBLIC_ADDRS / 2) {
                match largest_groups_first(votes, |vote| vote.addr.port()).first() {
                    Some(same) if 2 * same.len() > votes.len() => seen.public.push(same[0].addr),
                    _ => seen.varies = true,
                }
            }
        }
        sort(&mut seen.public);
        seen
    }
}

/// Returns true for addresses that are not routable on the internet: private, shared (RFC 6598),
/// link-local and loopback addresses.
#[must_use]
pub const fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => {
            let shared = matches!(ip.octets(), [100, 64..=127, ..]);
            ip.is_private() || shared || ip.is_link_local() || ip.is_loopback()
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local() || ip.is_loopback(),
    }
}

fn largest_groups_first<K: Ord>(votes: &[Vote], key: impl Fn(&Vote) -> K) -> Vec<Vec<Vote>> {
    let mut groups = SortedMap::<K, Vec<Vote>>::new();
    votes.iter().for_each(|vote| groups.entry(key(vote)).or_default().push(*vote));
    let mut groups: Vec<_> = groups.into_values().collect();
    sort_by_key(&mut groups, |group| Reverse(group.len()));
    groups
}

/// Counts the voters' distinct subnets (IPv4 /16, IPv6 /32), so that many peers of one operator
/// count once.
fn subnets(votes: &[Vote]) -> usize {
    let subnet = |vote: &Vote| match vote.voter {
        IpAddr::V4(ip) => ip.to_bits() >> 16,
        IpAddr::V6(ip) => (ip.to_bits() >> 96) as u32,
    };
    votes.iter().map(subnet).collect::<BTreeSet<_>>().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(votes: &[([u8; 4], u8, u16)]) -> Seen {
        let vote = |&(voter, host, port)| Vote { voter: IpAddr::from(voter), addr: at(host, port) };
        Seen::tally(&votes.iter().map(vote).collect::<Vec<_>>())
    }

    fn at(host: u8, port: u16) -> SocketAddr {
        ([192, 0, 2, host], port).into()
    }

    #[test]
    fn reach_02_false_votes_from_one_subnet_are_ignored() {
        let honest = [([1, 1, 0, 1], 7, 40), ([2, 2, 0, 1], 7, 40)];
        let liars = [1, 2, 3].map(|n| ([3, 3, 0, n], 9, 40));
        assert_eq!(tally(&honest[..1]).public, [at(7, 40)]);
        assert_eq!(tally(&[&honest[..], &liars].concat()).public, [at(7, 40)]);
        assert_eq!(tally(&[honest[0], liars[0]]), Seen::default());
    }

    #[test]
    fn reach_02_a_port_needs_a_majority() {
        let votes = [([1, 1, 0, 1], 7, 40), ([2, 2, 0, 1], 7, 41), ([3, 3, 0, 1], 7, 40)];
        assert_eq!(tally(&votes[..2]), Seen { public: Vec::new(), varies: true });
        assert_eq!(tally(&votes), Seen { public: [at(7, 40)].into(), varies: false });
    }
}
