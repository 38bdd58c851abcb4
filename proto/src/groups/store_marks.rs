//! What a member stores about its own storage, and the encoding of that.
//!
//! The storage format has no field for these marks. Each is written as the boot number of a reserved
//! replica id, which every version preserves. Only this module knows that.

use super::{Index, Output};
use crate::{
    ids::PeerId,
    raft::{ReplicaId, StorageId},
    time::UnixMillis,
};

/// A reserved replica id. A boot record for it marks storage that replaced corrupt or rolled-back
/// storage. No peer has this key.
///
/// A driver that quarantines storage may write the record to the new storage at once; otherwise the
/// core requests it. Its boot number is the index of the last command in the old storage plus one,
/// or 1 if that is unknown.
pub const LOST_STORE: ReplicaId =
    ReplicaId { peer: PeerId::from_bytes([0; 32]), id: StorageId([0; 16]) };
/// A reserved replica id whose boot number rises whenever a member stores whether it is a copy.
pub const COPIED_STORE: ReplicaId = ReplicaId { id: StorageId([1; 16]), ..LOST_STORE };
const WRITE_TIME: ReplicaId = ReplicaId { id: StorageId([2; 16]), ..LOST_STORE };

/// The marks in a member's storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct StoreMarks {
    /// The storage that this one has replaced (GRP-19).
    pub(super) loss: Option<Loss>,
    /// True while the storage is a copy that has not caught up (GRP-93).
    pub(super) is_copy: bool,
    /// When the member first knew the leader of the latest term in which it has stored commands
    /// (GRP-130).
    pub(super) write_time: Option<UnixMillis>,
}

impl StoreMarks {
    pub(super) fn decode(boots: &[(ReplicaId, u64)]) -> Self {
        let number =
            |id| boots.iter().find(|(replica, _)| *replica == id).map(|(_, number)| *number);
        Self {
            loss: number(LOST_STORE).map(|it| Loss { reached: (it > 1).then(|| Index(it - 1)) }),
            is_copy: number(COPIED_STORE).is_some_and(|it| it % 2 == 1),
            write_time: number(WRITE_TIME).map(UnixMillis),
        }
    }
}

/// Storage that was corrupt or rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Loss {
    /// The index of its last command, if known.
    pub(super) reached: Option<Index>,
}

/// A new value for one of the [`StoreMarks`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Mark {
    Loss(Loss),
    /// `boot` is that of the storage. It makes the stored number rise, as boot numbers must.
    Copy {
        is_copy: bool,
        boot: u64,
    },
    WriteTime(UnixMillis),
}

impl Mark {
    /// Returns the output that stores this mark.
    pub(super) fn encode(self) -> Output {
        let (replica, boot) = match self {
            Self::Loss(loss) => (LOST_STORE, loss.reached.map_or(1, |it| it.0.saturating_add(1))),
            Self::Copy { is_copy, boot } => (COPIED_STORE, 2 * boot + if is_copy { 1 } else { 2 }),
            Self::WriteTime(time) => (WRITE_TIME, time.0),
        };
        Output::RememberBoot { replica, boot }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_keep_their_stored_encoding() {
        let loss = Loss { reached: Some(Index(7)) };
        let time = UnixMillis(99);
        let marks =
            [Mark::Loss(loss), Mark::Copy { is_copy: true, boot: 3 }, Mark::WriteTime(time)];
        let boots = marks.map(|mark| match mark.encode() {
            Output::RememberBoot { replica, boot } => (replica, boot),
            other => panic!("{other:?}"),
        });
        assert_eq!(boots.map(|(replica, boot)| (replica.id.0[0], boot)), [(0, 8), (1, 7), (2, 99)]);
        let expected = StoreMarks { loss: Some(loss), is_copy: true, write_time: Some(time) };
        assert_eq!(StoreMarks::decode(&boots), expected);
        assert_eq!(StoreMarks::decode(&[]), StoreMarks::default());
    }
}
