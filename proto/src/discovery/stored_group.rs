//! The items of a peer record's list of stored groups (GRP-90).

use crate::ids::GroupId;

/// Says that a node has data of a group on its disk, whether or not it has joined that group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StoredGroup {
    /// The group with this id or legacy id. The id of a key with the all-zero state machine
    /// signature stands for all groups of that key.
    Id(GroupId),
    /// Some group in a zone, which must not be named in a public record.
    InZone,
    /// Any group: the node has more stores than it lists.
    Unlisted,
}

impl StoredGroup {
    /// The id under which the item is listed.
    pub(crate) fn id(self) -> GroupId {
        match self {
            Self::Id(id) => id,
            Self::InZone => GroupId::from_bytes([1; 32]),
            Self::Unlisted => GroupId::from_bytes([2; 32]),
        }
    }
}
