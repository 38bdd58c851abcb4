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
use mosaik_proto::{groups::Index, limits, raft::StorageId};
use serde::{Deserialize, Serialize};

use super::hint_file;

const IDENTITY: &str = "identity";

/// A store that was copied from another directory, which may have received more writes afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// The last command in the copy. Higher indexes may have been used for two different commands.
    pub through: Index,
    /// True at the first start of the copy.
    pub first_start: bool,
}

#[derive(Serialize, Deserialize)]
struct Record {
    file: FileId,
    /// The last command in the copy, and the Unix time at which the copy was detected.
    copied: Option<(Index, Duration)>,
}

/// Inode and birth time, where the system has them.
pub type FileId = (Option<u64>, Option<Duration>);

/// Checks the identity of a store whose log ends with command `last`, and records a new one.
pub(super) fn detect(dir: &Path, id: StorageId, last: Index, now: SystemTime) -> Option<Copied> {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (first_start, earlier) = read(dir, id).unwrap_or_default();
    let mut copied = earlier.filter(|(_, at)| now.saturating_sub(*at) < limits::COPY_AMBIGUITY);
    if first_start {
        copied = Some((copied.map_or(last, |(through, _)| through.min(last)), now));
    }
    if let Err(error) = write(dir, id, copied) {
        tracing::debug!(?dir, %error, "cannot write the file that detects a copied store");
    }
    copied.map(|(through, _)| Copied { through, first_start })
}

/// Reads the identity file. Returns whether it is a copy, and what it records about an earlier
/// copy.
fn read(dir: &Path, id: StorageId) -> Option<(bool, Option<(Index, Duration)>)> {
    let file = File::open(dir.join(IDENTITY)).ok()?;
    let record: Record = hint_file::read(&file, 0, id)?;
    Some((is_copy(record.file, file_id(&file).ok()?), record.copied))
}

fn write(dir: &Path, id: StorageId, copied: Option<(Index, Duration)>) -> io::Result<()> {
    fs::replace(&dir.join(IDENTITY), &|file| {
        hint_file::write(file, 0, id, &Record { file: file_id(file)?, copied })?;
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

    #[test]
    fn store_22_a_copy_is_remembered_until_it_expires() {
        let dir = TempDir::new();
        let start = |last, time| detect(&dir, StorageId([1; 16]), Index(last), UNIX_EPOCH + time);
        let copied = |first_start| Some(Copied { through: Index(2), first_start });
        assert_eq!(start(0, Duration::ZERO), None);
        let old = fs::read(dir.join(IDENTITY)).unwrap();
        assert_eq!(start(2, Duration::ZERO), None);
        fs::write(dir.join(IDENTITY), old).unwrap();
        assert_eq!(start(2, Duration::ZERO), copied(true));
        assert_eq!(start(9, limits::COPY_AMBIGUITY / 2), copied(false));
        assert_eq!(start(9, limits::COPY_AMBIGUITY), None);
    }
}
