//! The gossip overlay: which peers this node stays connected to for discovery. Small networks form
//! a full mesh, and large ones a ring with random chords.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{ops::Bound, time::Duration};

use super::{Discovery, Step, Timer, connect_reasons::ConnectReason};
use crate::{ids::PeerId, limits, rng::Rng};

/// How long catalog changes are batched before the overlay neighbours are recomputed.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// How long the peer with the larger id waits for the other one to dial.
const DIAL_DELAY: Duration = Duration::from_secs(1);

/// A position on the ring. It is the hash of the peer id, which makes choosing one's neighbours
/// harder.
type RingPosition = [u8; 32];

/// Chooses this node's neighbours in the gossip overlay (DISC-40, DISC-41).
#[derive(Debug)]
pub(super) struct Overlay {
    me: PeerId,
    /// The visible peers, keyed by ring position.
    ring: BTreeMap<RingPosition, PeerId>,
    /// The current overlay neighbours.
    chosen: BTreeSet<PeerId>,
    /// The neighbours that were chosen at random.
    drawn: BTreeSet<PeerId>,
    /// True while the overlay is a full mesh.
    mesh: bool,
}

/// The neighbours that a recomputation added and removed.
#[derive(Debug, Default)]
struct Choice {
    added: Vec<PeerId>,
    removed: Vec<PeerId>,
}

impl Overlay {
    pub(super) const fn new(me: PeerId) -> Self {
        Self {
            me,
            ring: BTreeMap::new(),
            chosen: BTreeSet::new(),
            drawn: BTreeSet::new(),
            mesh: true,
        }
    }

    /// Adds a peer to the ring or removes it.
    pub(super) fn update(&mut self, peer: PeerId, visible: bool) {
        if visible {
            self.ring.insert(position(&peer), peer);
        } else {
            self.ring.remove(&position(&peer));
        }
    }

    pub(super) fn is_chosen(&self, peer: &PeerId) -> bool {
        self.chosen.contains(peer)
    }

    /// Recomputes the neighbours, in O(log n) on the ring and O(`FULL_MESH_PEERS`) in a full mesh.
    fn choose(&mut self, rng: &mut Rng) -> Choice {
        // Hysteresis keeps a node near the threshold from switching back and forth.
        let border = limits::FULL_MESH_PEERS + usize::from(self.mesh) * limits::FULL_MESH_PEERS / 4;
        self.mesh = self.ring.len() <= border;
        let wanted: BTreeSet<PeerId> = if self.mesh {
            self.drawn.clear();
            self.ring.values().copied().collect()
        } else {
            self.on_ring(rng)
        };
        let added = wanted.difference(&self.chosen).copied().collect();
        let removed = self.chosen.difference(&wanted).copied().collect();
        self.chosen = wanted;
        Choice { added, removed }
    }

    fn on_ring(&mut self, rng: &mut Rng) -> BTreeSet<PeerId> {
        let here = position(&self.me);
        let mut wanted = BTreeSet::new();
        wanted.extend(self.successor(here));
        wanted.extend(self.predecessor(here));
        let ring = &self.ring;
        self.drawn.retain(|peer| ring.contains_key(&position(peer)) && !wanted.contains(peer));
        // Positions are hashes, so the successor of a random position is a random peer.
        for _ in 0..4 * limits::RANDOM_LINKS {
            if self.drawn.len() >= limits::RANDOM_LINKS {
                break;
            }
            if let Some(peer) = self.successor(rng.bytes()).filter(|peer| !wanted.contains(peer)) {
                self.drawn.insert(peer);
            }
        }
        wanted.extend(&self.drawn);
        wanted
    }

    fn successor(&self, position: RingPosition) -> Option<PeerId> {
        let mut successor = self.ring.range((Bound::Excluded(position), Bound::Unbounded));
        successor.next().or_else(|| self.ring.first_key_value()).map(|(_, peer)| *peer)
    }

    fn predecessor(&self, position: RingPosition) -> Option<PeerId> {
        self.ring
            .range(..position)
            .next_back()
            .or_else(|| self.ring.last_key_value())
            .map(|(_, p)| *p)
    }
}

fn position(peer: &PeerId) -> RingPosition {
    *blake3::hash(peer.as_bytes()).as_bytes()
}

impl Discovery {
    /// Records that a peer became visible or invisible, and schedules a recomputation of the
    /// overlay.
    pub(super) fn overlay_changed(&mut self, peer: PeerId, visible: bool, step: &mut Step<'_>) {
        self.overlay.update(peer, visible && !self.catalog.is_guest(&peer));
        if self.timers.at(&Timer::Overlay).is_none() {
            self.timers.set(Timer::Overlay, Some(step.now.mono + DEBOUNCE));
        }
        if !visible && self.overlay.chosen.remove(&peer) {
            self.overlay.drawn.remove(&peer);
            self.drop_neighbour(peer, step);
        }
    }

    /// Recomputes the overlay neighbours and requests connections to them.
    pub(super) fn choose_neighbours(&mut self, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::Overlay);
        let Choice { added, removed } = self.overlay.choose(&mut self.rng);
        removed.into_iter().for_each(|peer| self.drop_neighbour(peer, step));
        for peer in added {
            // Except for random neighbours the choice is mutual, so only the smaller id dials
            // immediately.
            let waits = self.me > peer && !self.overlay.drawn.contains(&peer);
            if waits && !self.is_linked(&peer) {
                self.timers.set(Timer::DelayedDial(peer), Some(step.now.mono + DIAL_DELAY));
            } else {
                self.wants.add(peer, ConnectReason::Overlay, Vec::new(), step.out);
            }
        }
    }

    /// Requests a connection to a neighbour that is already connected or did not dial in time.
    pub(super) fn want_neighbour(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::DelayedDial(peer));
        if self.overlay.is_chosen(&peer) && !self.wants.has(&peer, ConnectReason::Overlay) {
            self.wants.add(peer, ConnectReason::Overlay, Vec::new(), step.out);
        }
    }

    fn drop_neighbour(&mut self, peer: PeerId, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::DelayedDial(peer));
        self.wants.release(peer, ConnectReason::Overlay, step.out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(n: u64) -> PeerId {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&n.to_be_bytes());
        PeerId::from_bytes(bytes)
    }

    #[test]
    fn disc_40_a_small_network_is_a_full_mesh_and_a_large_one_a_ring_with_chords() {
        let mut rng = Rng::new([5; 32]);
        let mut overlay = Overlay::new(peer(0));
        (1..=32).for_each(|n| overlay.update(peer(n), true));
        assert_eq!(overlay.choose(&mut rng).added.len(), 32);
        (33..=1000).for_each(|n| overlay.update(peer(n), true));
        overlay.choose(&mut rng);
        assert_eq!(overlay.chosen.len(), 2 + limits::RANDOM_LINKS);
        let again = overlay.choose(&mut rng);
        assert!(
            again.added.is_empty() && again.removed.is_empty(),
            "the chosen neighbours are stable"
        );
        (20..=1000).for_each(|n| overlay.update(peer(n), false));
        overlay.choose(&mut rng);
        assert_eq!(overlay.chosen.len(), 19);
    }

    #[test]
    fn disc_41_ring_neighbours_choose_each_other() {
        let all: Vec<PeerId> = (0..100).map(peer).collect();
        let chosen: BTreeMap<PeerId, BTreeSet<PeerId>> = all
            .iter()
            .map(|me| {
                let mut overlay = Overlay::new(*me);
                all.iter().filter(|p| *p != me).for_each(|p| overlay.update(*p, true));
                overlay.choose(&mut Rng::new(*me.as_bytes()));
                let neighbours = overlay.chosen.difference(&overlay.drawn).copied().collect();
                (*me, neighbours)
            })
            .collect();
        for (me, neighbours) in &chosen {
            assert_eq!(neighbours.len(), 2);
            assert!(neighbours.iter().all(|other| chosen[other].contains(me)));
        }
    }
}
