//! Takes the lock of a store without opening it.

use std::{io, path::Path};

use mosaik_os::internal::fs::{File, TryLockError};
use mosaik_storage::internal::{FileLock, LOCK};

/// Locks a store. Returns `None` if it is in use.
pub(crate) fn lock(path: &Path) -> io::Result<Option<FileLock>> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(LOCK))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(FileLock(file))),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}
