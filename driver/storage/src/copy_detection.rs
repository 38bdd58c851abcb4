//! Detects that a store's directory is a copy (STORE-22).
//!
//! The file `identity` records its own inode and birth time, which copying does not preserve. Each
//! start creates the file again, so an old copy written over the directory is detected too.

use std::{
    io,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use mosaik_os::internal::fs::{self, File};
use mosaik_proto::{groups::Index, internal::COPIED_STORE, limits, raft::StorageId};
use serde::{Deserialize, Serialize};

use super::{Loaded, hint_file};

const IDENTITY: &str = "identity";

/// A store that was copied from another directory, which may have received more writes afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// The last command in the copy. Higher indexes may have been used for two different commands.
    pub through: Index,
    /// True at the first start of the copy, and at any later one until a member has stored that it is one.
    pub first_start: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    file: FileId,
    /// The last command in the copy, and the Unix time at which the copy was detected.
    copied: Option<(Index, Duration)>,
    /// The number of [`COPIED_STORE`] in the log when the copy was detected, until it has changed.
    /// A file without this field is padded with zeros, which mean `None`.
    unmarked: Option<u64>,
}

/// What the log says, when the identity is checked.
#[derive(Clone, Copy)]
pub(super) struct LogState {
    id: StorageId,
    last: Index,
    /// The number of [`COPIED_STORE`], or zero.
    mark: u64,
}

impl LogState {
    pub(super) fn new(loaded: &Loaded, last: Index) -> Self {
        let mark = loaded.boots.iter().find(|(replica, _)| *replica == COPIED_STORE);
        Self { id: loaded.storage_id, last, mark: mark.map_or(0, |(_, number)| *number) }
    }
}

/// Inode and birth time, where the system has them.
pub type FileId = (Option<u64>, Option<Duration>);

/// Checks the identity of a store, and records a new one.
pub(super) fn detect(dir: &Path, log: LogState, now: SystemTime) -> Option<Copied> {
    let LogState { id, last, mark } = log;
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (is_new, earlier) = read(dir, id).unwrap_or_default();
    // The new file erases the evidence, and the member stores its mark only after it has restored its
    // snapshot. A start that ends in between must not leave an ordinary voter (GRP-93).
    let first_start = is_new || earlier.unmarked == Some(mark);
    let mut copied =
        earlier.copied.filter(|(_, at)| now.saturating_sub(*at) < limits::COPY_AMBIGUITY);
    if first_start {
        copied = Some((copied.map_or(last, |(through, _)| through.min(last)), now));
    }
    if let Err(error) = write(dir, id, copied, first_start.then_some(mark)) {
        tracing::debug!(?dir, %error, "cannot write the file that detects a copied store");
    }
    copied.map(|(through, _)| Copied { through, first_start })
}

/// Reads the identity file, and returns true with it if it is a copy.
fn read(dir: &Path, id: StorageId) -> Option<(bool, Record)> {
    let file = File::open(dir.join(IDENTITY)).ok()?;
    let record: Record = hint_file::read(&file, 0, id)?;
    Some((is_copy(record.file, file_id(&file).ok()?), record))
}

fn write(
    dir: &Path,
    id: StorageId,
    copied: Option<(Index, Duration)>,
    unmarked: Option<u64>,
) -> io::Result<()> {
    fs::replace(&dir.join(IDENTITY), &|file| {
        hint_file::write(file, 0, id, &Record { file: file_id(file)?, copied, unmarked })?;
        if copied.is_some() { file.sync_data() } else { Ok(()) }
    })
}

/// Returns the identity of an open file.
pub fn file_id(file: &File) -> io::Result<FileId> {
    let metadata = file.metadata()?;
    // Windows gives a file the birth time of the one that it replaces.
    let born = metadata.created.filter(|_| !cfg!(windows));
    let inode = metadata.id.map(|(_, inode)| inode);
    Ok((inode, born.and_then(|born| born.duration_since(UNIX_EPOCH).ok())))
}

/// Returns true if a file is not the one that was recorded. Whether birth times are known depends on
/// the C library and on system call filters, so an unknown one is no evidence.
pub fn is_copy(recorded: FileId, found: FileId) -> bool {
    recorded.0 != found.0 || recorded.1.zip(found.1).is_some_and(|(then, now)| then != now)
}

#[cfg(all(test, unix))]
mod tests {
    use mosaik_testkit::TempDir;

    use super::*;

    #[test]
    fn store_22_only_known_birth_times_are_compared() {
        let file = |inode, born: Option<u64>| (Some(inode), born.map(Duration::from_secs));
        assert!(!is_copy(file(1, Some(5)), file(1, None)));
        assert!(!is_copy(file(1, None), file(1, Some(5))));
        assert!(is_copy(file(1, Some(5)), file(1, Some(6))));
        assert!(is_copy(file(1, Some(5)), file(2, None)));
    }

    const ID: StorageId = StorageId([1; 16]);

    fn start(dir: &Path, last: u64, mark: u64, time: Duration) -> Option<Copied> {
        detect(dir, LogState { id: ID, last: Index(last), mark }, UNIX_EPOCH + time)
    }

    /// Returns a directory over which an older copy of it was written.
    fn overwritten(mark: u64) -> TempDir {
        let dir = TempDir::new();
        assert_eq!(start(&dir, 0, mark, Duration::ZERO), None);
        let old = fs::read(dir.join(IDENTITY)).expect("it was written");
        assert_eq!(start(&dir, 2, mark, Duration::ZERO), None);
        fs::write(dir.join(IDENTITY), old).expect("it is writable");
        dir
    }

    const fn copied(first_start: bool) -> Option<Copied> {
        Some(Copied { through: Index(2), first_start })
    }

    #[test]
    fn store_22_a_copy_is_remembered_until_it_expires() {
        let dir = overwritten(0);
        assert_eq!(start(&dir, 2, 0, Duration::ZERO), copied(true));
        assert_eq!(start(&dir, 9, 3, limits::COPY_AMBIGUITY / 2), copied(false));
        assert_eq!(start(&dir, 9, 3, limits::COPY_AMBIGUITY), None);
    }

    #[test]
    fn grp_93_a_copy_is_reported_until_its_log_has_the_mark() {
        // The original may itself have been a copy once.
        for mark in [0, 4] {
            let dir = overwritten(mark);
            for time in [Duration::ZERO, Duration::ZERO, 2 * limits::COPY_AMBIGUITY] {
                assert_eq!(start(&dir, 2, mark, time), copied(true));
            }
            assert_eq!(start(&dir, 2, 7, 2 * limits::COPY_AMBIGUITY), copied(false));
        }
    }

    #[test]
    fn store_22_a_file_of_release_0_2_0_is_read() {
        let dir = TempDir::new();
        let earlier = Some((Index(2), Duration::ZERO));
        let write = |file: &mut File| hint_file::write(file, 0, ID, &(file_id(file)?, earlier));
        fs::replace(&dir.join(IDENTITY), &write).unwrap();
        assert_eq!(start(&dir, 9, 0, Duration::ZERO), copied(false));
    }
}
