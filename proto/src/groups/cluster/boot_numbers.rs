//! Tracks the boot numbers of other members. A member restarted from an older copy of its storage
//! reuses a boot number, which reveals the rollback.

use alloc::vec::Vec;

use crate::{groups::bonds::frames::BootId, limits, raft::ReplicaId, support::sorted::SortedMap};

/// The latest boot seen from one replica.
#[derive(Clone, Copy, Debug)]
struct LastBoot {
    boot: u64,
    /// The random id of that boot. Unknown if it was seen before this member restarted.
    start: Option<u64>,
    /// When this record was last updated, as a counter. The oldest record is evicted first.
    at: u64,
}

/// The result of comparing a member's boot number with the one seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum BootCheck {
    /// The same boot as last time.
    Known,
    /// A newer boot, which should be persisted.
    Later,
    /// GRP-18: a lower boot number, or a different boot with the same number. The member's storage
    /// is an older copy.
    RolledBack,
}

/// The highest boot number seen from each replica.
#[derive(Debug, Default)]
pub(in crate::groups) struct BootNumbers {
    seen: SortedMap<ReplicaId, LastBoot>,
    changes: u64,
}

impl BootNumbers {
    /// Creates the table from the boot numbers in storage.
    pub(super) fn stored(stored: Vec<(ReplicaId, u64)>) -> Self {
        let mut boots = Self::default();
        for (replica, boot) in stored {
            boots.remember(replica, boot, None);
        }
        boots
    }

    /// Compares the boot that a member announced with the one seen before, and records it.
    pub(in crate::groups) fn meet(
        &mut self,
        replica: ReplicaId,
        BootId { boot, start }: BootId,
    ) -> BootCheck {
        let met = match self.seen.get(&replica) {
            Some(seen) if boot < seen.boot => return BootCheck::RolledBack,
            Some(seen) if boot == seen.boot => match seen.start {
                Some(known) if known != start => return BootCheck::RolledBack,
                Some(_) => return BootCheck::Known,
                None => BootCheck::Known,
            },
            _ => BootCheck::Later,
        };
        self.remember(replica, boot, Some(start));
        met
    }

    /// Returns true if this replica has announced a boot number, which only durable ones have.
    pub(super) fn is_durable(&self, replica: &ReplicaId) -> bool {
        self.seen.get(replica).is_some_and(|last| last.boot > 0)
    }

    /// Accepts the boot that a member has announced, although a later one was seen.
    pub(in crate::groups) fn accept(&mut self, replica: ReplicaId, id: BootId) {
        self.remember(replica, id.boot, Some(id.start));
    }

    fn remember(&mut self, replica: ReplicaId, boot: u64, start: Option<u64>) {
        self.changes += 1;
        self.seen.insert(replica, LastBoot { boot, start, at: self.changes });
        if self.seen.len() > limits::REMEMBERED_BOOTS {
            let oldest =
                self.seen.iter().min_by_key(|(_, seen)| seen.at).map(|(replica, _)| *replica);
            oldest.map(|replica| self.seen.remove(&replica));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{raft::StorageId, support::fixtures::replica_id};

    #[test]
    fn grp_18_a_reused_boot_number_reveals_a_rollback() {
        let mut boots = BootNumbers::stored(Vec::from([(replica_id(1), 3)]));
        assert_eq!(
            boots.meet(replica_id(1), BootId { boot: 3, start: 70 }),
            BootCheck::Known,
            "the start seen before ours"
        );
        assert_eq!(boots.meet(replica_id(1), BootId { boot: 3, start: 71 }), BootCheck::RolledBack);
        assert_eq!(boots.meet(replica_id(1), BootId { boot: 4, start: 71 }), BootCheck::Later);
        assert_eq!(boots.meet(replica_id(1), BootId { boot: 4, start: 71 }), BootCheck::Known);
        assert_eq!(boots.meet(replica_id(1), BootId { boot: 3, start: 70 }), BootCheck::RolledBack);
        assert_eq!(boots.meet(replica_id(2), BootId { boot: 0, start: 1 }), BootCheck::Later);
    }

    #[test]
    fn the_boot_table_is_bounded() {
        let mut boots = BootNumbers::default();
        for at in 0..limits::REMEMBERED_BOOTS as u32 + 9 {
            let mut id = [0; 16];
            id[..4].copy_from_slice(&at.to_be_bytes());
            boots.meet(
                ReplicaId { id: StorageId(id), ..replica_id(1) },
                BootId { boot: 1, start: 1 },
            );
        }
        assert_eq!(boots.seen.len(), limits::REMEMBERED_BOOTS);
    }
}
