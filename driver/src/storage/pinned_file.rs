//! Detects that a file in use was deleted, moved or replaced (STORE-35).
//!
//! Writes and syncs of an open file succeed when it has lost its name, but no restart would find them.

use std::{
    fs, io,
    path::{Path, PathBuf, absolute},
};

use super::StoreError;

/// A path, and the file that it must keep naming. The caller keeps that file open, so that its inode
/// number is not reused.
#[derive(Clone, Debug)]
pub(crate) struct PinnedFile {
    path: PathBuf,
    id: FileId,
    identify: fn(&Path) -> io::Result<FileId>,
}

/// The device and inode number, where the system has them.
type FileId = Option<(u64, u64)>;

impl PinnedFile {
    pub(crate) fn new(path: &Path) -> io::Result<Self> {
        Self::by(path, file_id)
    }

    /// Pins a file that is synced often, through the listing of its directory. On Linux, a `stat` of
    /// the file makes the next write update its timestamp, which doubles the time of the next sync.
    pub(super) fn synced(path: &Path) -> io::Result<Self> {
        Self::by(path, listed_id)
    }

    fn by(path: &Path, identify: fn(&Path) -> io::Result<FileId>) -> io::Result<Self> {
        let path = absolute(path)?;
        Ok(Self { id: identify(&path)?, path, identify })
    }

    /// Fails unless the path still names the file.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        use io::ErrorKind::{NotADirectory, NotFound};
        match (self.identify)(&self.path) {
            Ok(id) if id == self.id => Ok(()),
            Err(error) if !matches!(error.kind(), NotFound | NotADirectory) => {
                Err(StoreError::io("checking that the directory still exists")(error))
            }
            _ => Err(StoreError::Misplaced(format!(
                "{} was deleted, moved or replaced while the node was running, so this node stores no \
                 more writes. If it was moved, move it back. Otherwise restart the node, which then has \
                 only what is at that path or on other members",
                self.path.display()
            ))),
        }
    }
}

#[cfg(unix)]
fn file_id(path: &Path) -> io::Result<FileId> {
    use std::os::unix::fs::MetadataExt as _;
    fs::metadata(path).map(|metadata| Some((metadata.dev(), metadata.ino())))
}

#[cfg(unix)]
fn listed_id(path: &Path) -> io::Result<FileId> {
    use std::os::unix::fs::DirEntryExt as _;
    let (dir, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == name {
            return Ok(file_id(dir)?.map(|(device, _)| (device, entry.ino())));
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

#[cfg(not(unix))]
use self::file_id as listed_id;

#[cfg(not(unix))]
fn file_id(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|_| None)
}
