//! The header of a snapshot: its Raft metadata and the client session table.
//!
//! ```text
//! +--------------+----------------------+----------+---- - -
//! | length (u32, | what it covers       | sessions | the machine's own bytes
//! | big-endian)  | (raft::Snapshot)     |          |
//! +--------------+----------------------+----------+---- - -
//!  of all three
//! ```
//!
//! The covered part of the log is repeated here so that the digest covers it too (GRP-42).

use alloc::vec::Vec;

use bytes::Bytes;

use crate::{limits, raft::Snapshot, wire};

/// The size in bytes of the header's length prefix.
const PREFIX: usize = 4;

/// Returns the length of the header of a snapshot that starts with these bytes, or `None` if they
/// are not a valid snapshot. The state machine's bytes follow the header.
#[must_use]
pub fn head_length(begin: &[u8]) -> Option<usize> {
    let prefix = begin.first_chunk::<PREFIX>()?;
    let length = usize::try_from(u32::from_be_bytes(*prefix)).ok()?;
    (PREFIX..=limits::SNAPSHOT_HEAD_BYTES).contains(&length).then_some(length)
}

/// Encodes a snapshot's header; `None` if the session table is too large.
pub(in crate::groups) fn encode(snapshot: &Snapshot, sessions: &[u8]) -> Option<Bytes> {
    let mut head = Vec::from([0; PREFIX]);
    wire::encode_into(snapshot, &mut head);
    head.extend_from_slice(sessions);
    let length = u32::try_from(head.len()).ok()?;
    head[..PREFIX].copy_from_slice(&length.to_be_bytes());
    (head.len() <= limits::SNAPSHOT_HEAD_BYTES).then(|| head.into())
}

/// Decodes a complete header into the snapshot's metadata and its session table.
pub(in crate::groups) fn decode(head: &Bytes) -> Option<(Snapshot, Bytes)> {
    if head_length(head)? != head.len() {
        return None;
    }
    let (snapshot, sessions) = wire::decode_first::<Snapshot>(&head[PREFIX..]).ok()?;
    let from = head.len() - sessions.len();
    snapshot.membership.is_valid().then(|| (snapshot, head.slice(from..)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::PeerId,
        raft::{Lineage, LogIndex, Position, ReplicaId, StorageId, Term, sole},
    };

    fn snapshot() -> Snapshot {
        let replica = ReplicaId { peer: PeerId::from_bytes([1; 32]), id: StorageId([2; 16]) };
        Snapshot {
            lineage: Lineage([3; 16]),
            last: Position { term: Term(4), index: LogIndex(500) },
            membership: sole(replica),
            commands: 490,
        }
    }

    #[test]
    fn a_header_round_trips_and_gives_its_length() {
        let head = encode(&snapshot(), b"sessions").unwrap();
        assert_eq!(head_length(&head), Some(head.len()));
        let mut all = head.to_vec();
        all.extend_from_slice(b"the machine");
        let length = head_length(&all).unwrap();
        assert_eq!(&all[length..], b"the machine");
        let (covered, sessions) = decode(&Bytes::from(all).slice(..length)).unwrap();
        assert_eq!((covered, &sessions[..]), (snapshot(), &b"sessions"[..]));
    }

    #[test]
    fn malformed_headers_are_rejected() {
        let head = encode(&snapshot(), b"").unwrap();
        assert_eq!(decode(&head.slice(..head.len() - 1)), None);
        assert_eq!(head_length(&[0, 0, 0]), None);
        assert_eq!(head_length(&[0, 0, 0, 3]), None, "shorter than its own length");
        assert_eq!(head_length(&[255; 4]), None, "longer than any");
        let mut broken = head.to_vec();
        broken[4..].fill(0xff);
        assert_eq!(decode(&broken.into()), None);
    }
}
