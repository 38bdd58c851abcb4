//! An index from peers to the consumers, groups or other objects that depend on them.

use core::ops::RangeInclusive;

use crate::{
    ids::PeerId,
    support::sorted::{SortedMap, SortedSet},
};

/// Maps each peer to the objects of a core (consumers, groups, …) that depend on it, so that a
/// peer's events visit only those.
#[derive(Debug)]
pub(crate) struct ByPeer<P>(SortedMap<PeerId, SortedSet<P>>);

impl<P> Default for ByPeer<P> {
    fn default() -> Self {
        Self(SortedMap::new())
    }
}

impl<P: Copy + Ord> ByPeer<P> {
    pub(crate) const fn new() -> Self {
        Self(SortedMap::new())
    }

    /// Associates `part` with `peer`. Returns true if it is the peer's first.
    pub(crate) fn add(&mut self, peer: PeerId, part: P) -> bool {
        let parts = self.0.entry(peer).or_default();
        parts.insert(part) && parts.len() == 1
    }

    /// Removes the association of `part` with `peer`. Returns true if the peer has none left.
    pub(crate) fn remove(&mut self, peer: &PeerId, part: &P) -> bool {
        let Some(parts) = self.0.get_mut(peer) else { return false };
        parts.remove(part);
        let last = parts.is_empty();
        if last {
            self.0.remove(peer);
        }
        last
    }

    /// Returns the objects associated with `peer`, in order.
    pub(crate) fn of(&self, peer: &PeerId) -> impl Iterator<Item = P> + '_ {
        self.0.get(peer).into_iter().flatten().copied()
    }

    /// Returns the objects in a range that are associated with `peer`, in order.
    pub(crate) fn range(&self, peer: &PeerId, range: RangeInclusive<P>) -> impl Iterator<Item = P> {
        self.0.get(peer).map(|parts| parts.range(range)).into_iter().flatten().copied()
    }

    pub(crate) fn contains(&self, peer: &PeerId, part: &P) -> bool {
        self.0.get(peer).is_some_and(|parts| parts.contains(part))
    }

    /// Iterates over all pairs of a peer and one of its parts.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&PeerId, P)> {
        self.0.iter().flat_map(|(peer, parts)| parts.iter().map(move |part| (peer, *part)))
    }

    /// Returns true if the index is empty.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn add_and_remove_report_the_first_and_last_object() {
        let (one, other) = (PeerId::from_bytes([1; 32]), PeerId::from_bytes([2; 32]));
        let mut parts = ByPeer::new();
        assert!(parts.add(one, 7) && !parts.add(one, 3) && !parts.add(one, 7));
        assert!(parts.add(other, 7));
        assert_eq!(parts.of(&one).collect::<Vec<_>>(), [3, 7]);
        assert!(!parts.remove(&one, &7) && !parts.remove(&one, &7), "one is left");
        assert!(parts.remove(&one, &3) && !parts.remove(&one, &3), "said once");
        assert_eq!(parts.of(&one).count(), 0);
        assert!(parts.remove(&other, &7) && parts.is_empty());
    }
}
