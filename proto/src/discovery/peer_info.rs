//! A peer record together with the locally measured round-trip time.

use core::time::Duration;

use super::PeerEntry;

/// The input to peer predicates: a peer record, and the round-trip time if the peer is connected.
#[derive(Clone, Debug, derive_more::Deref)]
pub struct PeerInfo {
    #[deref]
    entry: PeerEntry,
    rtt: Option<Duration>,
}

impl PeerInfo {
    /// Combines a peer record with the measured round-trip time.
    #[must_use]
    pub const fn new(entry: PeerEntry, rtt: Option<Duration>) -> Self {
        Self { entry, rtt }
    }

    /// Returns the smoothed round-trip time, if the peer is connected.
    #[must_use]
    pub const fn rtt(&self) -> Option<Duration> {
        self.rtt
    }

    /// True if the round-trip time is below `limit` or not known yet.
    #[must_use]
    pub fn rtt_below(&self, limit: Duration) -> bool {
        self.rtt.is_none_or(|rtt| rtt < limit)
    }

    /// Returns the peer record without the round-trip time.
    #[must_use]
    pub fn into_entry(self) -> PeerEntry {
        self.entry
    }
}

impl AsRef<PeerEntry> for PeerInfo {
    fn as_ref(&self) -> &PeerEntry {
        &self.entry
    }
}

impl From<PeerInfo> for PeerEntry {
    fn from(info: PeerInfo) -> Self {
        info.entry
    }
}
