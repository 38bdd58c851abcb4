//! The record of a deleted group, and the form in which it is sent to peers. See ADR 0030.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    Digest,
    ids::{GroupId, UniqueId},
    limits,
    raft::{Lineage, Term},
    time::UnixMillis,
    wire,
};

/// Records that one lineage (cluster) of a group was deleted. Other lineages of the same group, such
/// as a later generation or a restored backup, are not affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tombstone {
    /// The id that all groups of the key share. It is never sent.
    pub key: UniqueId,
    /// The ids under which peers list the group: the current one, and the legacy or family id.
    pub ids: [GroupId; 2],
    /// The deleted lineage.
    pub lineage: Lineage,
    /// The time of the deletion, by the leader's clock.
    pub at: UnixMillis,
    pub(super) end: Option<LogEnd>,
}

/// Where a deleted log ended. A stored tombstone may lack it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogEnd {
    /// A term in which the deletion was known to be committed.
    pub(super) term: Term,
    /// The highest command index of this and earlier generations.
    pub(super) last: u64,
    /// True if the node that has this tombstone was a voter.
    pub(super) was_voter: bool,
}

impl Tombstone {
    /// Creates a tombstone from its fields.
    #[must_use]
    pub const fn new(key: UniqueId, ids: [GroupId; 2], lineage: Lineage, at: UnixMillis) -> Self {
        Self { key, ids, lineage, at, end: None }
    }

    /// Returns the form in which the tombstone is sent.
    #[must_use]
    pub fn claim(&self) -> DeletionClaim {
        let (tag, token) = (DeletionClaim::tag_of(&self.key), token(&self.key, self.lineage));
        DeletionClaim { tag, token, at: self.at, end: self.end }
    }

    /// Adopts the end of the log from a claim about the same deletion.
    #[doc(hidden)]
    #[must_use]
    pub fn with_end_of(self, claim: &DeletionClaim, was_voter: Option<bool>) -> Self {
        let own = |end: LogEnd| LogEnd { was_voter: was_voter.unwrap_or(end.was_voter), ..end };
        Self { end: claim.end.map(own), ..self }
    }
}

/// A peer's statement that a lineage was deleted. Only a node that has a replica of that lineage can
/// tell which one is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionClaim {
    pub(super) tag: [u8; 8],
    pub(super) token: [u8; 16],
    pub(super) at: UnixMillis,
    /// Not part of this type's encoding; see [`FullClaim`].
    #[serde(skip)]
    pub(super) end: Option<LogEnd>,
}

/// The encoding of a claim with the end of its log.
pub(super) type FullClaim = (DeletionClaim, Option<LogEnd>);

/// The token of a claim that names no lineage.
const NO_TOKEN: [u8; 16] = [0; 16];

impl DeletionClaim {
    /// Creates a claim that deletes nothing, and only passes on an index floor (GRP-131).
    pub(super) const fn of_floor(tag: [u8; 8], last: u64, at: UnixMillis) -> Self {
        let end = Some(LogEnd { term: Term(0), last, was_voter: false });
        Self { tag, token: NO_TOKEN, at, end }
    }

    pub(super) fn names_lineage(&self) -> bool {
        self.token != NO_TOKEN
    }

    /// Returns the [`tag`](Self::tag) of the claims about groups whose [`Tombstone::key`] is `key`.
    #[must_use]
    pub fn tag_of(key: &UniqueId) -> [u8; 8] {
        prefix(key.derive("mosaik tombstone tag"))
    }

    /// A hash of the group's key, with which a node finds the replicas to check.
    #[must_use]
    pub const fn tag(&self) -> [u8; 8] {
        self.tag
    }

    /// Returns the time of the deletion if the claim is about this lineage of a group with this key.
    #[must_use]
    pub fn verify(&self, key: &UniqueId, lineage: Lineage) -> Option<UnixMillis> {
        // Hashes are compared in constant time.
        let right = blake3::hash(&token(key, lineage)) == blake3::hash(&self.token);
        right.then_some(self.at)
    }

    /// Returns the highest index that the deleted group may have used. Without the end of its log,
    /// that follows from the time, as indexes never pass the clock in microseconds (STORE-27).
    #[doc(hidden)]
    #[must_use]
    pub fn floor(&self) -> u64 {
        let by_time = self.at.0.saturating_add(1).saturating_mul(1_000);
        let floor = self.end.map_or(by_time, |end| end.last);
        floor.min(limits::RESTORE_INDEX)
    }

    /// Returns what identifies the claim in storage: its tag and its token.
    #[doc(hidden)]
    #[must_use]
    pub fn id(&self) -> ([u8; 8], [u8; 16]) {
        (self.tag, self.token)
    }

    /// Returns the time of the deletion.
    #[doc(hidden)]
    #[must_use]
    pub fn time(&self) -> UnixMillis {
        self.at
    }

    /// Encodes the claim with the end of its log, in at most 56 bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn encode_with_end(&self) -> Bytes {
        wire::encode(&(*self, self.end))
    }

    /// Decodes the result of [`encode_with_end`](Self::encode_with_end), which padding may follow.
    #[doc(hidden)]
    #[must_use]
    pub fn decode_with_end(bytes: &[u8]) -> Option<Self> {
        let ((claim, end), _) = wire::decode_first::<FullClaim>(bytes).ok()?;
        Some(Self { end, ..claim })
    }
}

fn token(key: &UniqueId, lineage: Lineage) -> [u8; 16] {
    prefix(key.derive("mosaik tombstone token").derive(lineage.0))
}

fn prefix<const N: usize>(digest: Digest) -> [u8; N] {
    core::array::from_fn(|at| digest.as_bytes()[at])
}
