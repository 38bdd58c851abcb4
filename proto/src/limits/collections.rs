//! Limits of collections.

use core::time::Duration;

/// Changes that a collection keeps for those who watch it. Who falls behind further gets the whole collection.
pub const JOURNAL_CHANGES: usize = 16_384;
/// Bytes that these changes may keep in memory.
pub const JOURNAL_BYTES: usize = 4 * 1024 * 1024;
/// Time after which a member looks again at entries of collections that are over and still there, and at the
/// members that others are bound to.
pub const LEASE_AGAIN: Duration = Duration::from_secs(1);
/// Time for which a member may be out of reach before what is bound to it is removed.
pub const MEMBER_AWAY: Duration = Duration::from_secs(3);
