//! Control entries: internal log entries that are not user commands and have no command index.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    groups::{log_extent::LogExtent, split_brain::Decision},
    ids::PeerId,
    raft::{Kind, Lineage, Run},
    time::UnixMillis,
    wire,
};

/// The content of a [`Kind::Control`](crate::raft::Kind::Control) entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum Control {
    /// Opens a client session, whose id is the log index of this entry (GRP-30).
    OpenSession {
        /// The peer that owns the session.
        peer: PeerId,
        /// Distinguishes the sessions that one peer opens.
        nonce: u64,
    },
    /// Consumes sequence numbers of the proposer's session without applying commands (GRP-33).
    Skip {
        /// How many sequence numbers to skip.
        count: u32,
    },
    /// Every member takes a snapshot at this entry (GRP-41).
    Mark,
    /// Members compare checksums of their state at this entry (GRP-48).
    Compare,
    /// The first entry of a lineage forked from another. It ends all sessions of the parent
    /// (GRP-37).
    Fork {
        /// The parent lineage.
        from: Lineage,
    },
    /// An operator discarded this lineage in favour of another (GRP-14). Members leave when they
    /// apply this entry.
    Yield {
        /// The lineage that survives.
        to: Lineage,
    },
    /// Records whether this lineage continues after a split brain (GRP-14). Appended only if all
    /// members can decode it.
    Decided(Decision),
    /// Deletes this lineage (GRP-114). Members discard their replicas when they apply this entry.
    Delete {
        /// The leader's time.
        at: UnixMillis,
    },
    /// Precedes `Fork`, and says how much of the parent's log the fork has (GRP-17). A stored fork
    /// may lack it.
    Inherited {
        /// The parent lineage.
        from: Lineage,
        extent: LogExtent,
    },
}

impl Control {
    /// Encodes the content for an entry.
    pub(in crate::groups) fn encode(&self) -> Bytes {
        wire::encode(self)
    }

    /// Decodes the content of an entry. Returns `None` for entries unknown to this version, which
    /// are ignored.
    pub(in crate::groups) fn decode(data: &[u8]) -> Option<Self> {
        wire::decode(data).ok()
    }
}

/// Returns true if these entries count as a write in a [`LogExtent`].
pub(in crate::groups) fn is_write(run: &Run) -> bool {
    run.kind == Kind::Commands
        || run.kind == Kind::Control
            && matches!(Control::decode(&run.data), Some(Control::Decided(_)))
}

/// Returns true if every member takes a snapshot at this entry (GRP-41).
#[must_use]
pub fn is_snapshot_marker(run: &Run) -> bool {
    run.kind == Kind::Control && Control::decode(&run.data) == Some(Control::Mark)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_entries_round_trip() {
        let all = [
            Control::OpenSession { peer: PeerId::from_bytes([7; 32]), nonce: 9 },
            Control::Skip { count: 300 },
            Control::Mark,
            Control::Compare,
            Control::Delete { at: UnixMillis(5) },
            Control::Fork { from: Lineage([1; 16]) },
            Control::Yield { to: Lineage([2; 16]) },
            Control::Decided(Decision::Stops(crate::groups::split_brain::Weight {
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
