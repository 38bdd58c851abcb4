//! Features of storage beyond the log and the snapshots.

use alloc::{string::String, vec::Vec};

use crate::{
    discovery::known_data::{StoreRole, StoreTag},
    groups::{Index, StoreFault},
    internal::LayoutHistory,
    raft::{Lineage, LogIndex, Position, Run},
};

/// An input about the condition of storage, or for a log that is not kept in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageInput {
    /// The last [`StorageOutput::Committed`] that the driver stored, passed back after
    /// [`Input::Loaded`](super::Input::Loaded). Ignored unless the log contains that entry
    /// (GRP-64).
    Committed(CommitPoint),
    /// This member's previous storage was quarantined because it was damaged or rolled back. Report
    /// this before each [`Input::Loaded`](super::Input::Loaded) while the files exist. The member
    /// then does not bootstrap a new cluster (GRP-10).
    SetAside(SetAside),
    /// This member's storage is a copy of a directory that may have received more writes. Report
    /// this before [`Input::Loaded`](super::Input::Loaded), at the copy's first start. The member
    /// then votes only once it has caught up or all voters are connected (GRP-93).
    Copied,
    /// The boot number of the next [`Input::Loaded`](super::Input::Loaded) is not durable, because
    /// the disk is full. Report that failure too. The member serves local reads, and connects to
    /// no other until a write is durable, which the boot number must precede (GRP-112).
    BootPending,
    /// The driver responds to [`StorageOutput::ReadLog`], and keeps every stored entry until
    /// [`StorageOutput::LogReleased`]. The member then keeps only a tail of its log in memory (GRP-102).
    /// Report this before each [`Input::Loaded`](super::Input::Loaded).
    LogOnDisk {
        /// The bytes of entries to keep in memory, usually
        /// [`LOG_MEMORY_BYTES`](crate::limits::LOG_MEMORY_BYTES).
        tail: u64,
        /// The [weights](crate::raft::Log::unloaded_weights) of the runs that the driver has
        /// [unloaded](crate::raft::Log::unload) from the log that it reports next.
        weights: Vec<u64>,
    },
    /// The response to a [`StorageOutput::ReadLog`].
    LogRead {
        /// The id of the read.
        read: u64,
        /// At least the first entry, verified against its checksum, or why it cannot be read.
        result: Result<Vec<Run>, StoreFault>,
    },
    /// A file of this member's storage is corrupt. The member takes a snapshot by itself if it can,
    /// and then emits [`StorageOutput::RewriteLog`] (STORE-80).
    Repair,
    /// The layout of this member's commands, directly after joining, and then the layouts that its
    /// store has recorded, before that is reported as loaded (GRP-85).
    #[doc(hidden)]
    Layouts(LayoutHistory),
}

/// An output for a feature of storage.
///
/// A driver that passes no [`StorageInput`] and uses no zones may ignore them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorageOutput {
    /// The commit index of a durable member advanced. A driver that stores it, which needs no
    /// fsync, can serve local reads after a restart without a quorum (GRP-64). Reports are
    /// rate-limited.
    Committed(CommitPoint),
    /// Asks for a [`StorageInput::LogRead`] with durable entries. Needs [`StorageInput::LogOnDisk`].
    ReadLog {
        /// The id of the read.
        read: u64,
        /// The first entry to read.
        from: LogIndex,
        /// The last entry that may be read.
        to: LogIndex,
        /// The size in bytes at which to stop reading.
        bytes: u64,
    },
    /// The driver may delete these entries once a snapshot covers them. Needs [`StorageInput::LogOnDisk`].
    LogReleased {
        /// The last entry that will not be read again.
        through: LogIndex,
    },
    /// The response to a [`StorageInput::Repair`]. The driver replaces the files of the log after
    /// all earlier outputs. It need not keep the entries that the snapshot covers.
    RewriteLog {
        /// The lineage of the log.
        lineage: Lineage,
        /// The entries that are in memory, in order. Any others have to be read from the old files.
        runs: Vec<Run>,
    },
    /// The response to an [`AdminInput::Salvage`](super::AdminInput::Salvage). Instead of the
    /// [`Output::Wipe`](super::Output::Wipe) of the same step, the driver stores a
    /// [successor](crate::groups::Restore::into_successor) of the lost log, and loads that.
    Salvage,
    /// The log may get commands with further layouts. Store them before any later write (GRP-85).
    #[doc(hidden)]
    Layouts(LayoutHistory),
    /// Whether peers should remember the store of a durable member. Only a driver that
    /// lists such stores in the node's record gets this (GRP-166).
    #[doc(hidden)]
    KeptStore {
        /// What the store is to its group.
        role: StoreRole,
        /// The tag to list if the group is in a zone.
        zone: StoreTag,
    },
    /// This member has begun or ceased to hold commands that its zone's members cannot get, because it
    /// has no valid ticket. Meanwhile a driver advertises a store in a zone (GRP-91).
    OutsideZone {
        /// True while the member has commands and is outside the zone.
        has_data: bool,
    },
}

/// A log entry that is committed, and durable on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPoint {
    /// The lineage of the log.
    pub lineage: Lineage,
    /// The term and log index of the entry.
    pub position: Position,
}

/// Storage that was quarantined: it is unusable, but its files were kept.
#[doc(alias = "quarantine")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The location of the files, as text for an operator.
    pub files: String,
    /// The index of the last command known to be in the storage, or `None` if it is unreadable.
    pub reached: Option<Index>,
}

impl SetAside {
    /// Describes quarantined storage at `files` that held commands up to `reached`.
    #[must_use]
    pub const fn new(files: String, reached: Option<Index>) -> Self {
        Self { files, reached }
    }

    /// Returns true if commands may have been lost with the storage.
    pub(in crate::groups) fn had_commands(&self) -> bool {
        self.reached != Some(Index(0))
    }
}
