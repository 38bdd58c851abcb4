//! The file system interface of a [`Wal`](super::Wal): one directory without subdirectories.
//!
//! Tests use a simulated disk, which loses data that was not synced.

use std::{fmt, io, ops::Range};

use mosaik_proto::Digest;

/// A function that returns the bytes that are free on a volume, or `None` if it cannot tell.
pub type FreeSpace = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// The directory that holds a store's files.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Creates the directory if necessary, and locks it until this value is dropped.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the directory is already locked.
    fn lock(&mut self) -> io::Result<()>;

    /// Describes the process that holds the lock, after [`lock`](Self::lock) has failed.
    fn holder(&self) -> Option<String> {
        None
    }

    /// Returns random bytes for the replica id of a new store. A simulator returns seeded ones.
    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }

    /// Records that a log has been created here, in a way that survives the loss of the log's
    /// files.
    fn note_begun(&self) {}

    /// Returns true if a log has ever been created here, so that missing files mean data loss.
    fn was_begun(&self) -> bool {
        false
    }

    /// Returns a function that measures the free space. Without one, a store learns that the disk
    /// is full only when a write fails.
    fn free_space(&self) -> Option<FreeSpace> {
        None
    }

    /// Returns the number of the device, whose stores share one budget.
    #[doc(hidden)]
    fn device(&self) -> Option<u64> {
        None
    }

    /// Lists the names of all files in the directory.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// Any I/O error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Creates an empty file, truncating an existing one.
    ///
    /// # Errors
    /// Any I/O error.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Renames a file, replacing any file with the new name.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Syncs the directory, which makes created, renamed and removed entries durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_names(&self) -> io::Result<()>;
}

/// An open file on a [`Disk`].
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Returns the length of the file in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn length(&self) -> io::Result<u64>;

    /// Reads at the offset `at`, and returns the number of bytes read: 0 at the end of the file.
    ///
    /// # Errors
    /// Any I/O error.
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize>;

    /// Writes at the offset `at`, and returns the number of bytes written.
    ///
    /// # Errors
    /// Any I/O error.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize>;

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Makes the file's contents and length durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync(&self) -> io::Result<()>;

    /// Returns false once this handle is the only way to a deleted file, or `None` if the disk could
    /// never tell that.
    #[doc(hidden)]
    fn is_shared(&self) -> Option<bool> {
        None
    }

    /// Advises the system that this durable range will not be read soon.
    #[doc(hidden)]
    fn evict(&self, _range: Range<u64>) {}
}

/// Removes an obsolete file. A failure is only logged, because the next start retries.
pub(super) fn remove(disk: &dyn Disk, name: &str) {
    if let Err(error) = disk.remove(name) {
        tracing::warn!(name, %error, "cannot delete an obsolete store file; it is retried at the next start");
    }
}
