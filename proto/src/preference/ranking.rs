//! The application's order of peers.

use alloc::sync::Arc;

use crate::discovery::{Location, PeerEntry, PeerInfo};

type Rank = Arc<dyn Fn(&PeerInfo) -> u32 + Send + Sync>;

/// Ranks handlers or producers. Those with the lowest rank are used first, and by default all have
/// the same.
#[derive(Clone, derive_more::Debug, Default)]
#[debug("Ranking")]
pub struct Ranking(Kind);

#[derive(Clone, Default)]
enum Kind {
    #[default]
    Equal,
    Rtt,
    Distance,
    /// A function of the record alone.
    Record(Rank),
    /// A function whose result may change at any time.
    Live(Rank),
}

impl Ranking {
    /// Creates a ranking from a function, which is called when a peer's record changes and once a
    /// second, also with round-trip times that were not measured. It runs inside a step, and so
    /// must be fast and must not block.
    pub fn new(rank: impl Fn(&PeerInfo) -> u32 + Send + Sync + 'static) -> Self {
        Self(Kind::Live(Arc::new(rank)))
    }

    /// Creates a ranking from a function that is called only when a peer's record changes.
    pub fn by_record(rank: impl Fn(&PeerEntry) -> u32 + Send + Sync + 'static) -> Self {
        Self(Kind::Record(Arc::new(move |peer| rank(peer))))
    }

    /// Ranks peers by their round-trip time. Those that have not been measured come last.
    #[must_use]
    pub fn by_rtt() -> Self {
        Self(Kind::Rtt)
    }

    /// Ranks peers by the distance between their [`Location`] and this node's. Those without one
    /// come last.
    #[must_use]
    pub const fn by_distance() -> Self {
        Self(Kind::Distance)
    }

    /// Returns the rank of one peer, as a node without a location sees it.
    #[must_use]
    pub fn of(&self, peer: &PeerInfo) -> u32 {
        self.rank(peer, None)
    }

    /// PREF-01: returns the rank of one peer, as a node at `origin` sees it.
    pub(super) fn rank(&self, peer: &PeerInfo, origin: Option<Location>) -> u32 {
        match &self.0 {
            Kind::Equal => 0,
            Kind::Rtt => {
                peer.rtt().and_then(|rtt| u32::try_from(rtt.as_micros()).ok()).unwrap_or(u32::MAX)
            }
            Kind::Distance => match origin.zip(peer.location()) {
                Some((here, there)) => here.meters_to(there) as u32,
                None => u32::MAX,
            },
            Kind::Record(rank) | Kind::Live(rank) => rank(peer),
        }
    }

    /// Returns `true` for the default, which prefers no peer.
    pub(crate) const fn is_equal(&self) -> bool {
        matches!(self.0, Kind::Equal)
    }

    pub(super) const fn is_rtt(&self) -> bool {
        matches!(self.0, Kind::Rtt)
    }

    pub(super) const fn is_distance(&self) -> bool {
        matches!(self.0, Kind::Distance)
    }

    /// Returns `true` if a rank can change without an event.
    pub(super) const fn is_live(&self) -> bool {
        matches!(self.0, Kind::Rtt | Kind::Live(_))
    }
}

/// A ranking that was made from a function equals only its clones.
impl PartialEq for Ranking {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Kind::Equal, Kind::Equal)
            | (Kind::Rtt, Kind::Rtt)
            | (Kind::Distance, Kind::Distance) => true,
            (Kind::Record(a), Kind::Record(b)) | (Kind::Live(a), Kind::Live(b)) => {
                Arc::ptr_eq(a, b)
            }
            _ => false,
        }
    }
}

impl Eq for Ranking {}
