//! [`DiskFile`] for the files of a data directory, and for those of the standard library.
#![allow(clippy::disallowed_types, reason = "this is the code for real files")]

use std::io;

use mosaik_os::internal::{Fsync, fs::File};

use super::{disk::DiskFile, file_sharing};

impl DiskFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        Self::read_at(self, into, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        Self::write_at(self, bytes, at)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        // `fdatasync` also syncs the file's length if that changed.
        self.sync_data().map_err(explain_sync_error)
    }

    fn is_shared(&self) -> Option<bool> {
        match self {
            Self::Real(file) => file_sharing::is_shared(file),
            Self::Simulated(file) => file.is_shared(),
        }
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, range: std::ops::Range<u64>) {
        use rustix::fs::{Advice, fadvise};

        if let Self::Real(file) = self
            && let Some(length) = std::num::NonZeroU64::new(range.end - range.start)
        {
            // After a failure, the pages merely stay in the cache.
            let _ = fadvise(file, range.start, Some(length), Advice::DontNeed);
        }
    }
}

/// For the [`Disk`](super::disk::Disk)s of applications.
impl DiskFile for std::fs::File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        #[cfg(unix)]
        return std::os::unix::fs::FileExt::read_at(self, into, at);
        #[cfg(windows)]
        return std::os::windows::fs::FileExt::seek_read(self, into, at);
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        #[cfg(unix)]
        return std::os::unix::fs::FileExt::write_at(self, bytes, at);
        #[cfg(windows)]
        return std::os::windows::fs::FileExt::seek_write(self, bytes, at);
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        Fsync::data(self).map_err(explain_sync_error)
    }
}

fn explain_sync_error(error: io::Error) -> io::Error {
    if !Fsync::is_unsupported(&error) {
        return error;
    }
    let why = "this file system does not support fsync; use a data directory on one that does";
    io::Error::new(error.kind(), format!("{why} ({error})"))
}
