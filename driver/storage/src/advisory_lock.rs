//! File locks that do not keep other processes from reading and writing the file.
//!
//! Those of `std` are advisory on Unix, but mandatory on Windows.
#![allow(clippy::disallowed_types, reason = "this is the code for real files")]

use std::{
    fs::{File, TryLockError},
    io,
};

use mosaik_os::internal::fs;

/// The locks of [`File`], for a file that other processes use while it is locked.
pub trait AdvisoryLock {
    /// Takes a lock, if no other handle has a conflicting one.
    fn try_lock_advisory(&self, mode: LockMode) -> Result<(), TryLockError>;

    /// Releases this handle's lock.
    fn unlock_advisory(&self) -> io::Result<()>;
}

/// The kind of an advisory lock.
#[derive(Clone, Copy, Debug)]
pub enum LockMode {
    /// Conflicts with every other lock.
    Exclusive,
    /// Conflicts with an exclusive lock.
    Shared,
}

impl AdvisoryLock for fs::File {
    fn try_lock_advisory(&self, mode: LockMode) -> Result<(), TryLockError> {
        match (self, mode) {
            (Self::Real(file), _) => file.try_lock_advisory(mode),
            (Self::Simulated(_), LockMode::Exclusive) => self.try_lock(),
            (Self::Simulated(_), LockMode::Shared) => self.try_lock_shared(),
        }
    }

    fn unlock_advisory(&self) -> io::Result<()> {
        match self {
            Self::Real(file) => file.unlock_advisory(),
            Self::Simulated(_) => self.unlock(),
        }
    }
}

#[cfg(not(windows))]
impl AdvisoryLock for File {
    fn try_lock_advisory(&self, mode: LockMode) -> Result<(), TryLockError> {
        match mode {
            LockMode::Exclusive => self.try_lock(),
            LockMode::Shared => self.try_lock_shared(),
        }
    }

    fn unlock_advisory(&self) -> io::Result<()> {
        self.unlock()
    }
}

/// A lock on Windows blocks access only to its range, so this one covers a byte that no file reaches.
#[cfg(windows)]
#[allow(unsafe_code, reason = "the standard library locks only whole files")]
mod windows {
    use std::os::windows::io::AsRawHandle as _;

    use windows_sys::Win32::{
        Foundation::ERROR_LOCK_VIOLATION,
        Storage::FileSystem::{
            LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx, UnlockFile,
        },
        System::IO::OVERLAPPED,
    };

    use super::{AdvisoryLock, File, LockMode, TryLockError, io};

    /// The upper 32 bits of the offset of the locked byte. The lower ones are zero.
    const OFFSET_HIGH: u32 = 1 << 30;

    impl AdvisoryLock for File {
        fn try_lock_advisory(&self, mode: LockMode) -> Result<(), TryLockError> {
            let flags = match mode {
                LockMode::Exclusive => LOCKFILE_FAIL_IMMEDIATELY | LOCKFILE_EXCLUSIVE_LOCK,
                LockMode::Shared => LOCKFILE_FAIL_IMMEDIATELY,
            };
            let mut start = OVERLAPPED::default();
            start.Anonymous.Anonymous.OffsetHigh = OFFSET_HIGH;
            // SAFETY: the handle is open. The call does not wait, so it is done with `start` when it returns.
            if unsafe { LockFileEx(self.as_raw_handle(), flags, 0, 1, 0, &raw mut start) } != 0 {
                return Ok(());
            }
            let error = io::Error::last_os_error();
            if error.raw_os_error() == Some(ERROR_LOCK_VIOLATION.cast_signed()) {
                return Err(TryLockError::WouldBlock);
            }
            Err(TryLockError::Error(error))
        }

        fn unlock_advisory(&self) -> io::Result<()> {
            // SAFETY: the handle is open.
            match unsafe { UnlockFile(self.as_raw_handle(), 0, OFFSET_HIGH, 1, 0) } {
                0 => Err(io::Error::last_os_error()),
                _ => Ok(()),
            }
        }
    }
}
