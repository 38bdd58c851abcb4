//! Detects that a file in use was deleted, moved or replaced (STORE-35).
//!
//! Writes and syncs of an open file succeed when it has lost its name, but no restart would find them.

use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use mosaik_os::internal::fs;

use super::StoreError;

/// A path, and the file that it must keep naming. The caller keeps that file open, so that its inode
/// number is not reused.
#[derive(Clone, Debug)]
pub struct PinnedFile {
    path: PathBuf,
    id: FileId,
    identify: fn(&Path) -> io::Result<FileId>,
    /// The state of the directory at the last successful check, if any later change would alter it.
    checked: Option<(FileId, SystemTime)>,
}

/// The device and inode number, where the system has them.
type FileId = Option<(u64, u64)>;

impl PinnedFile {
    /// Pins the file that `path` names.
    pub fn new(path: &Path) -> io::Result<Self> {
        Self::by(path, file_id)
    }

    /// Pins a file that is synced often, through the listing of its directory. On Linux, a `stat` of
    /// the file makes the next write update its timestamp, which doubles the time of the next sync.
    pub(super) fn synced(path: &Path) -> io::Result<Self> {
        Self::by(path, listed_id)
    }

    fn by(path: &Path, identify: fn(&Path) -> io::Result<FileId>) -> io::Result<Self> {
        let path = fs::absolute(path)?;
        Ok(Self { id: identify(&path)?, path, identify, checked: None })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails unless the path still names the file.
    pub fn check(&mut self) -> Result<(), StoreError> {
        // Names change only with their directory, whose state is much cheaper to read than its listing.
        let state = self.path.parent().and_then(settled_state);
        if state.is_none() || state != self.checked {
            self.check_name()?;
            self.checked = state;
        }
        Ok(())
    }

    fn check_name(&self) -> Result<(), StoreError> {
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

/// Returns the id and modification time of a directory, unless that time is so recent that the file
/// system's clock could give a further change the same one.
fn settled_state(dir: &Path) -> Option<(FileId, SystemTime)> {
    let metadata = fs::metadata(dir).ok()?;
    let modified = metadata.modified?;
    let whole_seconds = modified.duration_since(SystemTime::UNIX_EPOCH).ok()?.subsec_nanos() == 0;
    let resolution = Duration::from_millis(if whole_seconds { 2_000 } else { 50 });
    (fs::now().duration_since(modified).ok()? > resolution).then_some((metadata.id, modified))
}

fn file_id(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|metadata| metadata.id)
}

#[cfg(unix)]
fn listed_id(path: &Path) -> io::Result<FileId> {
    let (dir, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == name {
            return Ok(file_id(dir)?.map(|(device, _)| device).zip(entry.inode));
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

#[cfg(not(unix))]
use self::file_id as listed_id;
