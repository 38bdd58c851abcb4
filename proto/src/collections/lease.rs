//! Leases: what a TTL entry or an ephemeral entry is bound to. [`Expiry`](super::Expiry) ends them.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{groups::Index, ids::PeerId};

/// The condition under which a map entry stays alive: a TTL or a member's session.
#[doc(alias = "ttl")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lease {
    /// A TTL in milliseconds, counted from the entry's last write or renewal.
    For(u64),
    /// The entry is ephemeral, and lives while this session's member is reachable.
    While(Session),
}

impl Lease {
    /// Creates a TTL lease of at least one millisecond.
    #[must_use]
    pub fn of(time: Duration) -> Self {
        Self::For(u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1))
    }
}

/// Identifies one run of a member's process. A restarted process has a new session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Session {
    /// The member's peer id.
    pub peer: PeerId,
    /// A random number chosen when the process started.
    pub number: [u8; 8],
}

/// A lease, and the index of the command that started or last renewed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leased {
    /// The TTL or session that the entry is bound to.
    pub lease: Lease,
    /// The index of the command that started or last renewed the lease.
    pub since: Index,
}
