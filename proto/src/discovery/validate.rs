//! Validation of every peer record and tombstone before it enters the catalog.

use core::time::Duration;

use super::{
    Catalog, EntryError, PeerEntry, PeerEntryVersion, SignedPeerEntry, Tombstone, UnverifiedEntry,
    catalog::age, rejection::Refused,
};
use crate::{
    ids::NetworkId,
    limits,
    time::{Now, UnixMillis},
    wire,
};

/// Checks a record's signature, like [`UnverifiedEntry::verify`].
pub type Verifier = fn(UnverifiedEntry) -> Option<SignedPeerEntry>;

/// A peer record that has yet to be validated for the catalog.
#[derive(Clone, Debug)]
pub(super) enum Candidate {
    /// A record from the network whose signature has not been verified.
    Claimed(UnverifiedEntry),
    /// A record whose signature is already verified, from a handshake or the application. All other
    /// checks still apply.
    Signed(SignedPeerEntry),
}

impl Candidate {
    /// Returns the record, whose signature may not have been verified.
    pub(super) fn claimed(&self) -> &PeerEntry {
        match self {
            Self::Claimed(entry) => entry.claimed(),
            Self::Signed(entry) => entry.entry(),
        }
    }
}

/// Validates peer records and tombstones against the catalog and the current time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validator<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) now: Now,
    pub(super) drift: Duration,
    /// True if the peer is connected or configured, and so is accepted even when the catalog is
    /// full.
    pub(super) kept: bool,
    pub(super) verify: Verifier,
}

impl Validator<'_> {
    /// Validates a peer record, cheapest checks first, so that known versions cost no signature
    /// check (DISC-02, DISC-03).
    pub(super) fn entry(self, candidate: Candidate) -> Result<SignedPeerEntry, Refused> {
        let (claimed, bytes) = match &candidate {
            Candidate::Claimed(entry) => (entry.claimed(), entry.payload_len()),
            Candidate::Signed(entry) => (entry.entry(), entry.payload_len()),
        };
        let peer = claimed.id();
        let version = claimed.update_version();
        let own = peer == self.catalog.local_id();
        let known = |rank: (PeerEntryVersion, bool)| rank >= (version, false);
        let rules = EntryRules {
            network: self.catalog.network_id(),
            now: self.now.wall,
            // Our own record may be dated in the future if the clock was set back. We still have to
            // exceed its version.
            drift: if own { Duration::MAX } else { self.drift },
        };
        rules.check(claimed, bytes, || match self.catalog.rank(&peer) {
            _ if own && !self.is_clash(claimed) => Err(Refused::Own { above: None }),
            Some(rank) if !own && known(rank) => Err(Refused::Known),
            _ => Ok(()),
        })?;
        if !own && !self.kept && !self.catalog.has_room_for(&peer) {
            return Err(Refused::Full);
        }
        let entry = match candidate {
            Candidate::Claimed(entry) => (self.verify)(entry).ok_or(Refused::Signature)?,
            Candidate::Signed(entry) => entry,
        };
        if own { Err(Refused::Own { above: Some(version) }) } else { Ok(entry) }
    }

    /// Validates a tombstone with the same kinds of checks as a peer record.
    pub(super) fn tombstone(self, tombstone: &Tombstone) -> Result<(), Refused> {
        (tombstone.network_id() == self.catalog.network_id()).ok_or(Refused::Network)?;
        let peer = tombstone.peer();
        let own = peer == self.catalog.local_id();
        match self.catalog.rank(&peer) {
            Some((version, _)) if own && version > tombstone.version() => {
                return Err(Refused::Own { above: None });
            }
            Some(rank) if !own && rank >= (tombstone.version(), true) => {
                return Err(Refused::Known);
            }
            None if !own
                && age(self.now, self.now.mono, tombstone) >= limits::TOMBSTONE_ACCEPTED =>
            {
                return Err(Refused::Expired);
            }
            Some(_) | None => {}
        }
        if !own {
            check_date(tombstone.wall(), self.now.wall, self.drift)?;
        }
        if !own && !self.catalog.has_room_for_end_of(&peer) {
            return Err(Refused::Full);
        }
        tombstone.verify().ok_or(Refused::Signature)?;
        if own { Err(Refused::Own { above: Some(tombstone.version()) }) } else { Ok(()) }
    }

    /// Returns true if a record with this node's key is newer than the local one, or differs at the
    /// same version.
    fn is_clash(self, claimed: &PeerEntry) -> bool {
        let Some(local) = self.catalog.local() else { return false };
        let ours = local.update_version();
        let version = claimed.update_version();
        version > ours || (version == ours && claimed != local.entry())
    }
}

/// The checks that apply to every peer record, regardless of its source and of the catalog's
/// contents. They run before the signature check.
#[derive(Clone, Copy, Debug)]
pub struct EntryRules<'a> {
    /// The network that the record must belong to.
    pub network: &'a NetworkId,
    /// The current time, against which the record's timestamp is checked.
    pub now: UnixMillis,
    /// How far the record's timestamp may be ahead of `now`.
    pub drift: Duration,
}

impl EntryRules<'_> {
    /// Checks a peer record whose signed payload has `bytes` bytes. `is_news` should fail if this
    /// version is already known; it runs before the more expensive checks.
    ///
    /// # Errors
    /// Returns the [`Refused`] reason of the first check that fails.
    pub fn check(
        &self,
        entry: &PeerEntry,
        bytes: usize,
        is_news: impl FnOnce() -> Result<(), Refused>,
    ) -> Result<(), Refused> {
        (entry.network_id() == self.network).ok_or(Refused::Network)?;
        (entry.protocol_version() == wire::PROTOCOL_VERSION).ok_or(Refused::Protocol)?;
        is_news()?;
        (bytes <= limits::ENTRY_BYTES).ok_or(Refused::Limits(EntryError::TooLarge { bytes }))?;
        entry.check_limits().map_err(Refused::Limits)?;
        check_date(entry.wall(), self.now, self.drift)
    }
}

/// Rejects a timestamp that is too far in the future (DISC-04).
fn check_date(date: UnixMillis, now: UnixMillis, drift: Duration) -> Result<(), Refused> {
    let allowed = i64::try_from(drift.as_millis()).unwrap_or(i64::MAX);
    if date.ahead_of(now) > allowed { Err(Refused::Drift) } else { Ok(()) }
}
