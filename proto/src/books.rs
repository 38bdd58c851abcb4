//! Address books beyond one host: who is listed in them, and when they are read (`docs/spec/books.md`).
//!
//! Whoever is found leads to all others, so a few nodes stand for a network of any size.

pub mod dht;

use alloc::collections::BTreeSet;

use crate::{ids::PeerId, limits};

/// DISC-54: true if a node is announced on a local network on which `all` of its network are known.
#[must_use]
pub fn is_listed_on_lan(peer: &PeerId, all: &BTreeSet<PeerId>) -> bool {
    all.range(..peer).take(limits::LAN_LISTED).count() < limits::LAN_LISTED
}

#[cfg(test)]
mod tests {
    use super::*;

    /// DISC-54: a few stand for all, whoever looks; the next one takes the place of one that left.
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
