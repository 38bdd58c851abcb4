//! Policies for the discovery sources that span hosts: DNS seeds, mDNS and the DHT
//! (`docs/spec/books.md`).
//!
//! Gossip with any one node reveals all others, so only a few nodes of a network need to be
//! announced.

pub mod dht;
pub mod dns;
pub mod mdns;

use alloc::collections::BTreeSet;

use crate::{ids::PeerId, limits};

/// Returns true if `peer` should be announced by mDNS, given `all` known nodes of its network on
/// the LAN (DISC-54).
#[must_use]
pub fn is_listed_on_lan(peer: &PeerId, all: &BTreeSet<PeerId>) -> bool {
    all.range(..peer).take(limits::LAN_LISTED).count() < limits::LAN_LISTED
}

#[cfg(test)]
mod tests {
    use super::*;

    /// DISC-54: only the nodes with the smallest ids are announced, and the next one replaces a
    /// node that leaves.
    #[test]
    fn disc_54_a_large_network_is_announced_by_a_few() {
        let peer = |number| PeerId::from_bytes([number; 32]);
        let mut all: BTreeSet<_> = (0..100).map(peer).collect();
        let listed =
            |all: &BTreeSet<_>| all.iter().filter(|peer| is_listed_on_lan(peer, all)).count();
        assert_eq!(listed(&all), limits::LAN_LISTED);
        let next = peer(limits::LAN_LISTED as u8);
        assert!(!is_listed_on_lan(&next, &all));
        all.remove(&peer(3));
        assert!(is_listed_on_lan(&next, &all) && listed(&all) == limits::LAN_LISTED);
    }
}
