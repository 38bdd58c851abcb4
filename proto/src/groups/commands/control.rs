//! Entries of a group's own: not commands of users, and not counted as such.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{groups::stance::Decision, ids::PeerId, raft::Lineage, wire};

/// The content of a [`Kind::Control`](crate::raft::Kind::Control) entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum Control {
    /// Opens a session, named by the place of this entry (GRP-30).
    OpenSession {
        /// The peer that gets the session.
        peer: PeerId,
        /// Tells openings of one peer apart.
        nonce: u64,
    },
    /// Uses up numbers of the origin's session without commands (GRP-33).
    Skip {
        /// The count of numbers.
        count: u32,
    },
    /// A snapshot is frozen here (GRP-41).
    Mark,
    /// States are compared here (GRP-48).
    Compare,
    /// The first own entry of a lineage made from another: sessions of that one end here (GRP-37).
    Fork {
        /// The lineage that this one was made from.
        from: Lineage,
    },
    /// The operator ended this lineage for another (GRP-14): members that apply this leave it.
    Yield {
        /// The lineage that stays.
        to: Lineage,
    },
    /// Whether this history goes on beside another (GRP-14). Only where every member reads it.
    Decided(Decision),
}

impl Control {
    /// Encodes the content for an entry.
    pub(in crate::groups) fn encode(&self) -> Bytes {
        wire::encode(self)
    }

    /// Decodes the content of an entry; `None` if this version does not know it. Such an entry
    /// changes nothing.
    pub(in crate::groups) fn decode(data: &[u8]) -> Option<Self> {
        wire::decode(data).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_round_trip() {
        let all = [
            Control::OpenSession { peer: PeerId::from_bytes([7; 32]), nonce: 9 },
            Control::Skip { count: 300 },
            Control::Mark,
            Control::Compare,
            Control::Fork { from: Lineage([1; 16]) },
            Control::Yield { to: Lineage([2; 16]) },
            Control::Decided(Decision::Stops(crate::groups::stance::Weight {
                said: 1,
                several: true,
                standing: 300,
                lineage: core::cmp::Reverse(Lineage([3; 16])),
            })),
        ];
        for control in all {
            assert_eq!(Control::decode(&control.encode()), Some(control));
        }
        assert_eq!(Control::decode(&[99]), None);
    }
}
