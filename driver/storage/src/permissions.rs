//! Keeps other users out of the directories that hold data (STORE-93). All functions block.

use std::{io, path::Path};

use mosaik_os::internal::fs::{self, File};

/// Creates a directory that only its owner can use. Missing ancestors get the usual mode.
pub fn create_private_dir(dir: &Path) -> io::Result<()> {
    if let Some(above) = dir.parent() {
        fs::create_dir_all(above)?;
    }
    fs::create_private_dir_all(dir)
}

/// Closes a store that an earlier version or a copy has left open to other users, because its present
/// log file gets new data too. Only its owner can do that, so errors are ignored.
pub fn restrict(store: &Path) {
    let Some(mode) = fs::metadata(store).ok().and_then(|metadata| metadata.mode) else { return };
    // A group that may write was given the store on purpose, as by `fsGroup` in Kubernetes.
    let denied = if mode & 0o020 == 0 { 0o077 } else { 0o007 };
    if mode & denied != 0
        && let Err(error) = File::open(store).and_then(|dir| dir.set_mode(mode & !denied))
    {
        tracing::debug!(?store, %error, "cannot make the store private");
    }
}
