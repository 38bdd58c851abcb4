//! The id of a Raft cluster, and the origin that it records.
//!
//! Two clusters of one group that meet have to agree on which continues, although they share no log.
//! What they need for that is in their ids, which every member stores and announces anyway:
//!
//! | bytes | content |
//! |---|---|
//! | 0 to 3 | random |
//! | 4 to 6 | the tag of a [`Beginning`], or random after an ordinary bootstrap |
//! | 7 to 9 | `age`, or random in an old id without a time |
//! | 10 to 15 | the creation time in Unix milliseconds, big-endian |
//!
//! Only [`Lineage::origin`] decodes this. The id does not name a fork's parent, which is in its log.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::time::UnixMillis;

/// Marks an id that contains its creation time. A stored id may be entirely random.
const TIMESTAMP_MARKER: [u8; 3] = *b"age";

/// The beginnings that an id records.
const TAGS: [(Beginning, [u8; 3]); 4] = [
    (Beginning::DespiteStore, *b"new"),
    (Beginning::Restore, *b"rst"),
    (Beginning::Recovery, *b"rec"),
    (Beginning::Automatic, *b"aut"),
];

/// The id of one Raft cluster of a group, assigned at bootstrap. Members of different lineages
/// never count each other's votes or entries.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage(pub [u8; 16]);

impl Lineage {
    /// The latest creation time that fits into an id.
    pub(crate) const LATEST: UnixMillis = UnixMillis((1 << 48) - 1);

    /// Creates an id from the first seven bytes of `random`, a marker, and the creation time. After
    /// a split brain, the time decides which of two equally large clusters continues (GRP-14).
    #[must_use]
    pub fn new(mut random: [u8; 16], created: UnixMillis) -> Self {
        // Bytes that spell a tag by chance would rank a new group like a restore or a recovery.
        if TAGS.iter().any(|(_, tag)| random[4..7] == *tag) {
            random[4] = 0;
        }
        random[7..10].copy_from_slice(&TIMESTAMP_MARKER);
        random[10..].copy_from_slice(&created.min(Self::LATEST).0.to_be_bytes()[2..]);
        Self(random)
    }

    /// Records how a new lineage begins.
    pub(crate) fn with_beginning(mut self, beginning: Beginning) -> Self {
        if let Some((_, tag)) = TAGS.iter().find(|(it, _)| *it == beginning) {
            self.0[4..7].copy_from_slice(tag);
        }
        self
    }

    /// Returns the id for a fork of this lineage.
    ///
    /// A fork continues its parent's data, so it keeps the parent's age against other clusters. The
    /// older id wins a tie in a split brain, so a millisecond ranks it against the parent itself: an
    /// operator's fork just above, and an automatic one, which may be a mistake, just below.
    pub(crate) fn fork(self, beginning: Beginning, random: [u8; 16]) -> Self {
        let parent = self.origin();
        let created = match (beginning, parent.beginning) {
            (Beginning::Automatic, _) => parent.created.0 + 1,
            // Such a parent would lose to anything older, however many voters it has.
            (_, Beginning::Automatic) => parent.created.0,
            _ => parent.created.0.saturating_sub(1),
        };
        Self::new(random, UnixMillis(created)).with_beginning(beginning)
    }

    /// Returns how and when the lineage began.
    pub(crate) fn origin(self) -> LineageOrigin {
        let tagged = TAGS.iter().find(|(_, tag)| self.0[4..7] == *tag);
        let beginning = tagged.map_or(Beginning::Bootstrap, |(beginning, _)| *beginning);
        let mut millis = [0; 8];
        if self.0[7..10] == TIMESTAMP_MARKER {
            millis[2..].copy_from_slice(&self.0[10..]);
        }
        LineageOrigin { beginning, created: UnixMillis(u64::from_be_bytes(millis)) }
    }

    /// Returns the creation time, by the clock of the member that bootstrapped the cluster. Ids
    /// without one return the Unix epoch, and count as oldest.
    #[must_use]
    pub fn created(&self) -> UnixMillis {
        self.origin().created
    }
}

impl fmt::Debug for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..3].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// How and when a lineage began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LineageOrigin {
    pub(crate) beginning: Beginning,
    /// The time of the bootstrap or the restore. A [fork](Lineage::fork) has about that of its parent.
    pub(crate) created: UnixMillis,
}

/// How a lineage began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    /// It was bootstrapped as a new group.
    Bootstrap,
    /// It was bootstrapped although a peer had the group on its disk.
    DespiteStore,
    /// It was restored from a backup.
    Restore,
    /// An operator forked it from another lineage.
    Recovery,
    /// A survivor forked it from a lineage whose majority was proven dead (GRP-16).
    Automatic,
}

#[cfg(test)]
mod tests {
    use super::{Beginning::*, *};

    #[test]
    fn stored_ids_keep_their_origin() {
        let created = UnixMillis(0x0102_0304_0506);
        for (beginning, stored) in [
            (Bootstrap, b"xxxxxxxage\x01\x02\x03\x04\x05\x06"),
            (DespiteStore, b"xxxxnewage\x01\x02\x03\x04\x05\x06"),
            (Restore, b"xxxxrstage\x01\x02\x03\x04\x05\x06"),
            (Recovery, b"xxxxrecage\x01\x02\x03\x04\x05\x06"),
            (Automatic, b"xxxxautage\x01\x02\x03\x04\x05\x06"),
        ] {
            assert_eq!(Lineage(*stored).origin(), LineageOrigin { beginning, created });
            assert_eq!(Lineage::new([b'x'; 16], created).with_beginning(beginning).0, *stored);
        }
        let oldest = LineageOrigin { beginning: Bootstrap, created: UnixMillis(0) };
        assert_eq!(Lineage([b'x'; 16]).origin(), oldest);
    }

    #[test]
    fn random_bytes_never_spell_a_tag() {
        for (_, tag) in TAGS {
            let mut random = [1; 16];
            random[4..7].copy_from_slice(&tag);
            let origin = Lineage::new(random, UnixMillis(5)).origin();
            assert_eq!(origin, LineageOrigin { beginning: Bootstrap, created: UnixMillis(5) });
        }
    }
}
