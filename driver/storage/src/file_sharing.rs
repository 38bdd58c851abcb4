//! Asks the system whether a file can be reached other than through one handle.
#![allow(clippy::disallowed_types, reason = "this is the code for real files")]

use std::fs::File;

/// See [`DiskFile::is_shared`](super::disk::DiskFile::is_shared). Linux grants a write lease only
/// to the sole handle of a file, whichever process has the others.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "the standard library and rustix have no wrapper for leases")]
pub(super) fn is_shared(file: &File) -> Option<bool> {
    use std::{
        io,
        os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    };

    const F_SETSIG: libc::c_int = 10;
    let control = |command: libc::c_int, value: libc::c_int| {
        // SAFETY: the descriptor is open, and the commands below take an integer.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, value) } {
            -1 => Err(io::Error::last_os_error()),
            _ => Ok(()),
        }
    };
    // A hard link, or the name under which NFS hides an open file, would outlast any wait.
    if file.metadata().ok()?.nlink() > 0 {
        return None;
    }
    // Opening the file through `/proc` during the lease sends a signal. Unlike SIGIO, this one is
    // ignored by default.
    control(F_SETSIG, libc::SIGURG).ok()?;
    match control(libc::F_SETLEASE, libc::F_WRLCK) {
        Ok(()) => control(libc::F_SETLEASE, libc::F_UNLCK).ok().map(|()| false),
        Err(error) => (error.kind() == io::ErrorKind::WouldBlock).then_some(true),
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) const fn is_shared(_: &File) -> Option<bool> {
    None
}

/// Returns true if a file is known to have more than one hard link.
#[cfg(unix)]
pub fn has_several_names(file: &File) -> bool {
    use std::os::unix::fs::MetadataExt as _;
    file.metadata().is_ok_and(|metadata| metadata.nlink() > 1)
}

/// Returns false, because this system does not count hard links.
#[cfg(not(unix))]
pub const fn has_several_names(_: &File) -> bool {
    false
}
