//! Storage errors and kinds of corruption.

use std::{io, sync::Arc};

use mosaik_proto::raft::Position;

/// The error of a storage operation.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Durable data is corrupt or missing. The store must be [set
    /// aside](super::LogStore::set_aside).
    #[error("{file} is corrupt at byte {at}: {damage}")]
    #[doc(alias = "corrupt")]
    Damaged {
        /// The name of the corrupt file.
        file: String,
        /// The byte offset at which the corruption was detected; it may start earlier.
        at: u64,
        /// The kind of corruption.
        damage: Damage,
    },
    /// A later version of mosaik wrote the store. The data is intact; open it with that version.
    #[error(
        "{file} has storage format {version}, which this version of mosaik cannot read; upgrade mosaik"
    )]
    NewerFormat {
        /// The name of the file that has the newer format.
        file: String,
        /// The format's version.
        version: u32,
    },
    /// The directory is locked by another process, or by another store in this process.
    #[error("the directory is in use by another store")]
    Locked,
    /// The directory holds data of another group or of an unclear owner, or it was deleted, moved or
    /// replaced while in use. Nothing was changed; the message says what to do.
    #[error("{0}")]
    Misplaced(String),
    /// The directory holds data of types that this program would misread. Nothing was changed; the
    /// message says what to do.
    #[error("{0}")]
    Incompatible(String),
    /// Like [`Locked`](Self::Locked), when the holder of the lock is known.
    #[error("the directory is in use by {holder}")]
    Held {
        /// The process and host that use the directory, as far as they are known.
        holder: String,
    },
    /// The disk has no space left.
    #[error("no space left while {doing}: {error}")]
    Full {
        /// The operation that failed.
        doing: &'static str,
        /// The error of the operating system.
        error: Arc<io::Error>,
    },
    /// The operating system reported an error.
    #[error("I/O error while {doing}: {error}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The error of the operating system.
        error: Arc<io::Error>,
    },
    /// The store is not open, or an earlier operation failed. Call [`load`](super::LogStore::load).
    #[error("the store is not open or an earlier operation failed; call `load` to open it")]
    Poisoned,
    /// The write is inconsistent with the existing log, which is a bug in the caller.
    #[error("the write is inconsistent with the log: {0}")]
    Misfit(&'static str),
    /// The log entries are too large for one record.
    #[error("a log record of {bytes} bytes exceeds the limit of 4 GiB")]
    TooLarge {
        /// The size of the record.
        bytes: usize,
    },
    /// No snapshot up to this position is staged, or no snapshot is being written.
    #[error("no snapshot up to log index {} in term {} has been written", .0.index.0, .0.term.0)]
    NoSnapshot(Position),
    /// The [`LogStore`](super::LogStore) implementation panicked.
    #[error("the `LogStore` implementation panicked")]
    Panicked,
}

/// A kind of corruption in a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    /// The file's header is invalid.
    #[error("its header is invalid")]
    Header,
    /// The padding of a file is not zero.
    #[error("its padding is not zero")]
    Padding,
    /// A segment's sync marks, which record how much of it was synced, are invalid.
    #[error("its record of the last synced offset is invalid")]
    Marks,
    /// A record that was synced, or is in a sealed segment, is invalid.
    #[error("a log record is invalid")]
    Record,
    /// The file is shorter or longer than expected.
    #[error("it is truncated, or has data after its last complete write")]
    Length,
    /// The records have valid checksums, but are inconsistent with earlier records.
    #[error("its records are inconsistent with earlier ones")]
    Sequence,
    /// Some log entries after the snapshot are missing.
    #[error("log entries are missing")]
    Entries,
    /// All files of the log are missing.
    #[error("all log files are missing")]
    Gone,
    /// The snapshot file is missing, or its contents differ from what the log refers to.
    #[error("the snapshot is missing or fails its checksum")]
    Snapshot,
}

impl StoreError {
    pub(super) fn io(doing: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| {
            let full = matches!(
                error.kind(),
                io::ErrorKind::StorageFull
                    | io::ErrorKind::QuotaExceeded
                    | io::ErrorKind::FileTooLarge
            );
            let error = Arc::new(error);
            if full { Self::Full { doing, error } } else { Self::Io { doing, error } }
        }
    }

    pub(super) fn damaged(file: &str, at: u64, damage: Damage) -> Self {
        Self::Damaged { file: file.to_owned(), at, damage }
    }
}
