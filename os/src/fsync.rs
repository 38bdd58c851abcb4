//! Makes files and directory entries durable.

use std::{fs::File, io, path::Path};

use super::{fs, simulation};

/// Syncs files and directories, in the way that each system needs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Fsync;

impl Fsync {
    /// Writes a file's contents and metadata to stable storage.
    ///
    /// # Errors
    /// Returns the error of the operating system; see [`is_unsupported`](Self::is_unsupported).
    pub fn file(file: &File) -> io::Result<()> {
        sync(file, File::sync_all)
    }

    /// Like [`file`](Self::file), but may skip metadata that is not needed to read the contents.
    ///
    /// # Errors
    /// Returns the error of the operating system; see [`is_unsupported`](Self::is_unsupported).
    pub fn data(file: &File) -> io::Result<()> {
        sync(file, File::sync_data)
    }

    /// Writes a directory's entries to stable storage. An empty path is the current directory.
    ///
    /// Succeeds without effect where a directory cannot be synced: outside Unix, in the shared folders
    /// of some virtual machines, and on some FUSE file systems.
    ///
    /// # Errors
    /// Returns the error of the operating system.
    pub fn directory(path: &Path) -> io::Result<()> {
        if cfg!(not(unix)) && simulation::current().is_none() {
            return Ok(());
        }
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        match fs::File::open(path)?.sync_all() {
            Err(error) if Self::is_unsupported(&error) => Ok(()),
            synced => synced,
        }
    }

    /// Returns true if the error means that the file system does not support syncing.
    #[must_use]
    pub fn is_unsupported(error: &io::Error) -> bool {
        matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput)
            || cfg!(unix) && error.raw_os_error() == Some(ENOTTY)
            || cfg!(target_vendor = "apple") && error.raw_os_error() == Some(APPLE_ENOTSUP)
    }
}

const ENOTTY: i32 = 25;
/// On Apple's systems this differs from `EOPNOTSUPP`, and `std` has no error kind for it.
const APPLE_ENOTSUP: i32 = 45;

/// `std` syncs with `F_FULLFSYNC` here, which SMB and FUSE volumes reject although `fsync` works.
#[cfg(target_vendor = "apple")]
fn sync(file: &File, full: fn(&File) -> io::Result<()>) -> io::Result<()> {
    match full(file) {
        Err(error) if Fsync::is_unsupported(&error) => {
            Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        synced => synced,
    }
}

#[cfg(not(target_vendor = "apple"))]
fn sync(file: &File, full: fn(&File) -> io::Result<()>) -> io::Result<()> {
    full(file)
}
