//! The discovery frames on the control channel: their kinds, size limits and encoding.
//!
//! Lists have no length prefix. Items repeat until the payload ends, so no allocation is ever sized
//! by a number that a peer sent (DISC-22).

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{EndpointAddr, PeerEntryVersion, Tombstone, UnverifiedEntry, zone_only::Hidden};
use crate::{
    ids::PeerId,
    limits,
    time::UnixMillis,
    wire::{self, DecodeError},
};

/// Frame kind: the record versions that the initiator of a sync has in a range of peer ids.
pub const HAVE: u8 = 16;
/// Frame kind: the peer ids whose records the responder of a sync requests.
pub const NEED: u8 = 17;
/// Frame kind: a batch of peer records and tombstones.
pub const ITEMS: u8 = 18;
/// Frame kind: the initiator of a sync has sent all requested items.
pub const DONE: u8 = 19;
/// Frame kind: the responder of a sync has merged all items, which completes the sync.
pub const SYNCED: u8 = 20;
/// Frame kind: the sender suspects that a peer has failed.
pub const SUSPECT: u8 = 21;
/// Frame kind: a fingerprint of the initiator's catalog, sent instead of a long list of versions.
pub const PROBE: u8 = 22;
/// Frame kind: the catalog fingerprints differ, so the responder requests the list of versions.
pub const LIST: u8 = 23;
/// Frame kind: the sender's wall clock time.
pub const CLOCK: u8 = 24;
/// Frame kind: replaces what the sender advertises within zones shared with the receiver.
pub const HIDDEN: u8 = 25;
/// Frame kind: the hashes of items that the sender has. This kind and all later ones are not sent
/// to or by monitoring clients.
pub const ANNOUNCE: u8 = 26;
/// Frame kind: the hashes of announced items that the sender requests.
pub const PULL: u8 = 27;
/// Frame kind: the sender has sent all items of a pull request.
pub const PULLED: u8 = 28;
/// Frame kind: the initiator of a sync has these sums of item hashes in equal ranges of peer ids.
pub const DIGEST: u8 = 29;
/// Frame kind: the ranges in which the responder's sums differ from the digest.
pub const DIFF: u8 = 30;
/// Frame kind: the responder of a sync asks a new node to sync with these peers instead.
pub const REDIRECT: u8 = 31;
/// Frame kind: two nodes could not reach a peer.
pub const ALARM: u8 = 32;

/// Returns the maximum payload length of a discovery frame, or `None` if `kind` is not a discovery
/// frame.
#[must_use]
pub const fn limit(kind: u8) -> Option<u32> {
    match kind {
        HAVE | NEED | ITEMS | ANNOUNCE => Some(limits::SYNC_FRAME_BYTES),
        DONE | SYNCED | LIST | CLOCK => Some(10),
        PROBE => Some(10 + 19),
        SUSPECT | ALARM => Some(32 + 10 + 10),
        PULL => Some(8 * limits::PULL_ITEMS as u32),
        PULLED => Some(0),
        DIGEST => Some(10 + 8 * limits::DIGEST_BUCKETS as u32),
        DIFF => Some(10 + limits::DIGEST_BUCKETS as u32),
        REDIRECT => Some(4_096),
        HIDDEN => Some(33 * limits::HIDDEN_ITEMS as u32),
        _ => None,
    }
}

/// A 64-bit hash of a peer id, a version, and whether the item is a tombstone.
pub(super) type ItemHash = u64;

/// An item of the replicated state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Item {
    /// A peer record whose signature has not been verified.
    Entry(UnverifiedEntry),
    /// A leave message whose signature has not been verified.
    Tombstone(Tombstone),
}

impl Item {
    /// Returns the id of the peer that the item claims to describe.
    pub(super) fn peer(&self) -> PeerId {
        match self {
            Self::Entry(entry) => entry.id(),
            Self::Tombstone(tombstone) => tombstone.peer(),
        }
    }

    /// Returns the item's claimed version, and whether it is a tombstone.
    pub(super) fn rank(&self) -> (PeerEntryVersion, bool) {
        match self {
            Self::Entry(entry) => (entry.version(), false),
            Self::Tombstone(tombstone) => (tombstone.version(), true),
        }
    }
}

/// What the sender of a version list has for one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Listed {
    /// The sender has the peer's record.
    Entry,
    /// The sender has the tombstone.
    Tombstone,
    /// The sender has the record but has marked the peer as down.
    Down,
    /// The sender has purged this version and does not want it again.
    Floor,
}

/// The header of a `Have` frame: the range of peer ids that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Range {
    /// The id of the sync round.
    pub(super) nonce: u64,
    /// The exclusive lower bound of the range.
    pub(super) after: Option<PeerId>,
    /// The inclusive upper bound of the range.
    pub(super) upto: Option<PeerId>,
    /// True if no other range follows in this round.
    pub(super) last: bool,
}

/// One peer's id, version and state in a `Have` frame.
pub(super) type ListedVersion = (PeerId, PeerEntryVersion, Listed);

/// A decoded discovery frame.
#[derive(Clone, Debug)]
pub(super) enum Message {
    Have { range: Range, versions: Vec<ListedVersion> },
    Need { nonce: u64, last: bool, peers: Vec<PeerId> },
    Items(Vec<Item>),
    Done(u64),
    Synced(u64),
    Probe { nonce: u64, fingerprint: u128 },
    List(u64),
    Suspect { peer: PeerId, version: PeerEntryVersion },
    Clock(UnixMillis),
    Hidden(Hidden),
    Announce(Vec<ItemHash>),
    Pull(Vec<ItemHash>),
    Pulled,
    Digest { nonce: u64, sums: Vec<u64> },
    Diff { nonce: u64, differs: Vec<bool> },
    Redirect { nonce: u64, contacts: Vec<EndpointAddr> },
    Alarm { peer: PeerId, version: PeerEntryVersion },
}

impl Message {
    /// Returns true if the frame contains the sender's own valid leave message.
    pub(super) fn is_leave_of(&self, sender: &PeerId) -> bool {
        let leave_frame = |item: &Item| match item {
            Item::Tombstone(tombstone) => tombstone.peer() == *sender && tombstone.verify(),
            Item::Entry(_) => false,
        };
        matches!(self, Self::Items(items) if items.iter().any(leave_frame))
    }

    /// Decodes a frame. Trailing or malformed bytes are an error (DISC-22).
    pub(super) fn decode(kind: u8, payload: &[u8]) -> Result<Self, DecodeError> {
        match kind {
            HAVE => {
                let (range, rest): (Range, _) = wire::decode_first(payload)?;
                let versions: Vec<ListedVersion> = repeated(rest)?;
                in_order(&range, &versions)
                    .then_some(Self::Have { range, versions })
                    .ok_or(DecodeError)
            }
            NEED => {
                let ((nonce, last), rest) = wire::decode_first(payload)?;
                Ok(Self::Need { nonce, last, peers: repeated(rest)? })
            }
            ITEMS => repeated(payload).map(Self::Items),
            DONE => wire::decode(payload).map(Self::Done),
            SYNCED => wire::decode(payload).map(Self::Synced),
            PROBE => {
                wire::decode(payload).map(|(nonce, fingerprint)| Self::Probe { nonce, fingerprint })
            }
            LIST => wire::decode(payload).map(Self::List),
            SUSPECT => wire::decode(payload).map(|(peer, version)| Self::Suspect { peer, version }),
            CLOCK => wire::decode(payload).map(Self::Clock),
            HIDDEN => Hidden::of(repeated(payload)?).map(Self::Hidden),
            ANNOUNCE => decode_hashes(payload).map(Self::Announce),
            PULL => decode_hashes(payload).map(Self::Pull),
            PULLED if payload.is_empty() => Ok(Self::Pulled),
            DIGEST => {
                let (nonce, rest) = wire::decode_first(payload)?;
                Ok(Self::Digest { nonce, sums: buckets(decode_hashes(rest)?)? })
            }
            DIFF => {
                let (nonce, rest) = wire::decode_first(payload)?;
                Ok(Self::Diff { nonce, differs: buckets(repeated(rest)?)? })
            }
            REDIRECT => {
                let (nonce, rest) = wire::decode_first(payload)?;
                Ok(Self::Redirect { nonce, contacts: repeated(rest)? })
            }
            ALARM => wire::decode(payload).map(|(peer, version)| Self::Alarm { peer, version }),
            _ => Err(DecodeError),
        }
    }
}

/// Encodes `head`, followed by `values` without a length prefix.
pub(super) fn list<T: Serialize>(
    head: impl Serialize,
    values: impl IntoIterator<Item = T>,
) -> Bytes {
    let mut payload = Vec::new();
    wire::encode_into(&head, &mut payload);
    values.into_iter().for_each(|value| wire::encode_into(&value, &mut payload));
    payload.into()
}

/// Encodes `head`, followed by hashes of eight bytes each.
pub(super) fn hashes(head: impl Serialize, hashes: impl IntoIterator<Item = u64>) -> Bytes {
    list(head, hashes.into_iter().map(u64::to_le_bytes))
}

fn decode_hashes(payload: &[u8]) -> Result<Vec<u64>, DecodeError> {
    match payload.as_chunks() {
        (hashes, []) => Ok(hashes.iter().copied().map(u64::from_le_bytes).collect()),
        _ => Err(DecodeError),
    }
}

/// Checks that a list has one value for each of a valid number of buckets.
fn buckets<T>(values: Vec<T>) -> Result<Vec<T>, DecodeError> {
    (1..=limits::DIGEST_BUCKETS).contains(&values.len()).then_some(values).ok_or(DecodeError)
}

/// Reads values until the payload ends.
fn repeated<T: serde::de::DeserializeOwned>(mut rest: &[u8]) -> Result<Vec<T>, DecodeError> {
    let mut values = Vec::new();
    while !rest.is_empty() {
        let (value, behind) = wire::decode_first(rest)?;
        (behind.len() != rest.len()).ok_or(DecodeError)?;
        values.push(value);
        rest = behind;
    }
    Ok(values)
}

/// Returns true if the listed ids are strictly ascending and within `range`.
fn in_order(range: &Range, versions: &[ListedVersion]) -> bool {
    let mut before = range.after;
    let rising = versions.iter().all(|(peer, ..)| {
        let rises = before.is_none_or(|before| before < *peer);
        before = Some(*peer);
        rises
    });
    rising && range.upto.is_none_or(|upto| before.is_none_or(|last| last <= upto))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// DISC-22: decoding never panics, and unknown frame kinds are rejected.
        #[test]
        fn disc_22_any_payload_is_read_or_refused(
            kind in 0u8..=255, payload in proptest::collection::vec(any::<u8>(), 0..300)
        ) {
            if limit(kind).is_none() {
                prop_assert!(Message::decode(kind, &payload).is_err());
            } else {
                let _ = Message::decode(kind, &payload);
            }
        }
    }

    #[test]
    fn disc_22_a_list_out_of_order_or_range_is_refused() {
        let peer = |n| PeerId::from_bytes([n; 32]);
        let have = |after, upto, peers: &[u8]| {
            let mut payload = Vec::new();
            let range = Range { nonce: 1, after, upto, last: false };
            wire::encode_into(&range, &mut payload);
            for n in peers {
                let holding = (peer(*n), PeerEntryVersion::default(), Listed::Entry);
                wire::encode_into(&holding, &mut payload);
            }
            Message::decode(HAVE, &payload).is_ok()
        };
        assert!(have(None, None, &[1, 2, 3]));
        assert!(have(Some(peer(1)), Some(peer(3)), &[2, 3]));
        assert!(!have(None, None, &[2, 2]));
        assert!(!have(None, None, &[3, 2]));
        assert!(!have(Some(peer(2)), None, &[2, 3]));
        assert!(!have(None, Some(peer(2)), &[2, 3]));
        assert!(!have(Some(peer(3)), Some(peer(2)), &[]));
    }
}
