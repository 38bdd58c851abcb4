//! Errors of backup and restore.

use std::{
    io,
    path::{Path, PathBuf},
};

use mosaik_proto::{NetworkId, ids::GroupId};
use mosaik_storage::internal::Verifier;

use crate::{data_dir::store_label::store_id, storage::StoreError};

/// Why a backup or restore failed. Existing data is unchanged, except after
/// [`Interrupted`](Self::Interrupted), [`PartlyRecovered`](Self::PartlyRecovered) and [`NotDurable`](Self::NotDurable).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operating system reported an error.
    #[error("cannot access {path:?}: {error}; nothing was changed")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The storage of a group cannot be read or written.
    #[error("cannot use the storage in {path:?}: {error}; nothing was changed")]
    Store {
        /// The group's directory.
        path: PathBuf,
        /// The underlying cause of the failure.
        error: StoreError,
    },
    /// The directory contains no data of any group.
    #[error("{dir:?} contains no group data; check that it is the node's data directory")]
    NoGroups {
        /// The path of the data directory.
        dir: PathBuf,
    },
    /// The directory contains no data of the requested group.
    #[error("{dir:?} contains no data of group {group}; nothing was changed")]
    NoSuchGroup {
        /// The path of the data directory.
        dir: PathBuf,
        /// The requested group.
        group: GroupId,
    },
    /// The node has no data directory.
    #[error("this node has no data directory; back up a node that was built with `with_data_dir`")]
    NoDataDir,
    /// No quorum has confirmed the backup, so it was saved beside the earlier one.
    #[error(
        "no quorum has confirmed this backup, so it was saved as {file:?} and the earlier one is \
        unchanged. Retry with all groups open and online, or rename the file to accept it"
    )]
    Stale {
        /// The path of the new backup.
        file: PathBuf,
    },
    /// The file to read, or to overwrite, is not a backup.
    #[error("{file:?} is not a mosaik backup; nothing was changed. Choose a different file")]
    NotABackup {
        /// The path of the file.
        file: PathBuf,
    },
    /// A later version of mosaik wrote the backup.
    #[error(
        "{file:?} has the newer backup format {version}; nothing was changed. Upgrade mosaik to read it"
    )]
    NewerFormat {
        /// The path of the backup file.
        file: PathBuf,
        /// The version of its format.
        version: u32,
    },
    /// The backup ends early.
    #[error("{file:?} is truncated; nothing was changed. Copy it again or use a different backup")]
    Truncated {
        /// The path of the backup file.
        file: PathBuf,
    },
    /// The backup differs from what was written.
    #[error(
        "{file:?} is corrupt at byte {offset}; nothing was changed. Copy it again or use a different backup"
    )]
    Corrupt {
        /// The path of the backup file.
        file: PathBuf,
        /// The start of the first invalid frame.
        offset: u64,
    },
    /// The backup was taken in a different network.
    #[error(
        "the backup is from network {found}, expected {expected}; nothing was changed. Check the file and the directory"
    )]
    OtherNetwork {
        /// The network that was asked for, or that of the data directory.
        expected: NetworkId,
        /// The network of the backup.
        found: NetworkId,
    },
    /// A process is using the data directory.
    #[error("{dir:?} is in use by {}; nothing was changed. Stop the node first", holder.escape_debug())]
    InUse {
        /// The path of the data directory.
        dir: PathBuf,
        /// A description of the process.
        holder: String,
    },
    /// The directory is not empty, and replacing its data was not requested.
    #[error(
        "{dir:?} is not empty; nothing was changed. Restore into an empty directory, or use the replace option (--replace), which keeps the old files"
    )]
    NotEmpty {
        /// The path of the data directory.
        dir: PathBuf,
    },
    /// The backup has no data of the requested group.
    #[error(
        "the backup has no group {name:?}; nothing was changed. A collection of a store is restored only with the whole store"
    )]
    NotInBackup {
        /// The requested name or id.
        name: String,
    },
    /// Several groups of the backup have the requested name.
    #[error(
        "several groups of the backup are named {name:?}; nothing was changed. Use an id: {groups:?}"
    )]
    AmbiguousGroup {
        /// The requested name.
        name: String,
        /// The groups of that name.
        groups: Vec<GroupId>,
    },
    /// The directory still has data of the group that is to be restored.
    #[error(
        "{dir:?} still has data of group {group}; nothing was changed. Start the node and delete the group with `mosaik delete`, which removes it from every member. Then stop the node and restore again"
    )]
    NotDeleted {
        /// The path of the data directory.
        dir: PathBuf,
        /// The group that has data.
        group: GroupId,
    },
    /// The directory has no tombstone of the group that is to be restored, so other nodes may have it.
    #[error(
        "{dir:?} has no record that group {group} was deleted, so other nodes may still have it; nothing was changed. Restore on a member that saw the deletion, or use the replace option (--replace) if no node has the group"
    )]
    NoDeletionRecord {
        /// The path of the data directory.
        dir: PathBuf,
        /// The group that is to be restored.
        group: GroupId,
    },
    /// The peer that is to become the only voter cannot be determined.
    #[error("cannot determine the node id of {dir:?}: {reason}; nothing was changed")]
    Identity {
        /// The path of the data directory.
        dir: PathBuf,
        /// The underlying cause of the failure.
        reason: String,
    },
    /// The new data is complete, but moving it into place failed.
    #[error(
        "the new data in {dir:?} is complete but not yet in place: {error}. Fix the cause and start the node, which finishes the restore"
    )]
    Interrupted {
        /// The path of the data directory.
        dir: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A recovery on a nearly full volume, which takes one group at a time, has failed after the first.
    #[error(
        "only the groups {recovered:?} of {dir:?} were recovered. Recover the others one by one; the next has failed: {error}"
    )]
    PartlyRecovered {
        /// The path of the data directory.
        dir: PathBuf,
        /// The groups that are now new clusters.
        recovered: Vec<GroupId>,
        /// The failure of the next group.
        error: Box<Self>,
    },
    /// The backup is complete and has its name, but its directory could not be synced.
    #[error(
        "the backup {file:?} was written, but may be lost in a crash because its directory cannot be synced: {error}. Check the disk and repeat the backup"
    )]
    NotDurable {
        /// The path of the backup.
        file: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
}

impl Error {
    /// Returns the group whose files are corrupt or unreadable, if that is the cause.
    #[doc(hidden)]
    pub fn damaged_group(&self) -> Option<GroupId> {
        match self {
            Self::Store { path, error } if Verifier::is_damage(error) => {
                store_id(path.file_name()?)
            }
            _ => None,
        }
    }

    /// Returns true if a volume has no space left.
    #[doc(hidden)]
    pub fn is_full(&self) -> bool {
        match self {
            Self::Io { error, .. } => {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            Self::Store { error, .. } => matches!(error, StoreError::Full { .. }),
            Self::PartlyRecovered { error, .. } => error.is_full(),
            _ => false,
        }
    }

    pub(super) fn io(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |error| Self::Io { path: path.to_owned(), error }
    }

    pub(super) fn store(path: &Path) -> impl Fn(StoreError) -> Self + Copy {
        move |error| Self::Store { path: path.to_owned(), error }
    }
}
