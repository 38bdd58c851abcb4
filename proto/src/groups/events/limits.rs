//! The limits of disk space and memory.

use alloc::vec::Vec;

use crate::{
    admission::{ContentSize, MemberRoom, NodeRoom},
    ids::PeerId,
};

/// What a member uses of disk space and memory, and what it has left.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LimitsInput {
    /// The approximate size that a snapshot of the state machine would have. Compaction follows it
    /// (GRP-109). Report it when it changes noticeably.
    LiveSize {
        /// The size in bytes.
        bytes: u64,
        /// True if this is the state of a snapshot that was just begun or restored. Report each of
        /// those, before the input that completes it.
        at_snapshot: bool,
    },
    /// The disk space that this member's storage can still use, including what it has written of a
    /// snapshot (GRP-111). A voter that is short of it may keep entries from storage (GRP-135), so the
    /// driver must handle [`LimitsOutput::Postponing`], and a write that resets the log to a snapshot
    /// that it has taken.
    Room {
        /// The space in bytes.
        bytes: u64,
    },
    /// The memory that this member has left. The driver gets [`LimitsOutput::MembersMemory`] (MEM-04).
    #[doc(hidden)]
    Memory {
        /// The room, or `None` without a limit.
        room: Option<NodeRoom>,
    },
    /// The size of the state machine. Report it before each
    /// [`Input::BarrierReached`](super::Input::BarrierReached), and for each snapshot like
    /// [`LimitsInput::LiveSize`] (MEM-19).
    #[doc(hidden)]
    Content {
        /// The live size and the number of entries.
        size: ContentSize,
        /// True if this is the state of a snapshot that was just begun or restored.
        at_snapshot: bool,
    },
    /// MEM-28: the member has to free applied entries.
    #[doc(hidden)]
    EvictTail {
        /// The bytes of [`LimitsOutput::EvictableTail`] that it may keep.
        keep: u64,
    },
    /// The member runs jobs of a queue from now on, so its memory may limit writes (MEM-36).
    #[doc(hidden)]
    Worker,
    /// The memory ran out while a fetched snapshot was restored. Report this before the
    /// [`Input::InstallFailed`](super::Input::InstallFailed) (MEM-21).
    #[doc(hidden)]
    RestoreAborted {
        /// The room for rewrites before the restore.
        room: u64,
    },
}

/// An output about disk space or memory.
///
/// A driver that passes no [`LimitsInput`] may ignore them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LimitsOutput {
    /// The disk space that a quorum of the voters has left. A driver should refuse commands that add
    /// data beyond it (GRP-113).
    QuorumRoom {
        /// The space in bytes, or `None` if there is plenty or it is not known.
        bytes: Option<u64>,
    },
    /// This member has begun or ceased to apply entries that it has not passed to storage
    /// (GRP-135). Meanwhile its files are not up to date, and the driver reports
    /// [`LimitsInput::Room`] when space is freed.
    Postponing {
        /// False once those entries, or a snapshot that covers them, are durable.
        is_postponing: bool,
    },
    /// MEM-28: the memory of the applied entries that a member with a memory limit could free.
    #[doc(hidden)]
    EvictableTail {
        /// The memory in bytes.
        bytes: u64,
    },
    /// The least memory that another voter has left. A driver should refuse commands that
    /// add data beyond it (MEM-04).
    #[doc(hidden)]
    MembersMemory {
        /// The fullest member and the room, or `None` if no member is known to have a limit.
        room: Option<(PeerId, MemberRoom)>,
        /// True if that member limits writes as a worker (MEM-36).
        is_worker: bool,
    },
    /// The members that lack memory have changed (MEM-24).
    #[doc(hidden)]
    MemoryStatus {
        /// The members whose memory makes this one refuse writes.
        full_members: Vec<PeerId>,
        /// The members that apply no entries for lack of memory.
        behind_for_memory: Vec<PeerId>,
    },
}
