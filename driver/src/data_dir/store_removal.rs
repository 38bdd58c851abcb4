//! Removes the directory of a deleted group (STORE-57), or sets that of a forgotten one aside.
//! All functions block.
//!
//! A store that has lost some of its files would count as corrupt, so the directory is first renamed
//! durably. After a power failure there is either the whole store, or a leftover that nothing reads.

use std::{
    io,
    path::{Path, PathBuf},
};

use mosaik_os::internal::{Fsync, fs};
use mosaik_proto::ids::GroupId;
use mosaik_storage::internal::FileLock;

use super::{store_label::store_id, store_lock};

/// The extension of a directory that is being removed.
const REMOVED: &str = "deleted";

/// Removes a store's directory. `lock` is the store's lock.
pub(crate) fn remove(store: &Path, lock: FileLock) -> io::Result<()> {
    // Systems other than Unix cannot rename a directory with open files.
    let lock = cfg!(unix).then_some(lock);
    let removed = store.with_extension(REMOVED);
    if fs::is_present(&removed) {
        fs::remove_dir_all(&removed)?;
    }
    fs::rename(store, &removed)?;
    drop(lock);
    store.parent().map_or(Ok(()), Fsync::directory)?;
    fs::remove_dir_all(removed)
}

/// Renames a store that is not open, so that it is no longer found.
pub fn set_aside(store: &Path, time_ms: u64) -> io::Result<()> {
    let in_use = || io::Error::other("the group is open; nothing was changed. Close it first");
    let lock = store_lock::lock(store)?.ok_or_else(in_use)?;
    // Systems other than Unix cannot rename a directory with open files.
    let _lock = cfg!(unix).then_some(lock);
    fs::rename(store, aside(store, time_ms))?;
    store.parent().map_or(Ok(()), Fsync::directory)
}

/// Returns the path to which [`set_aside`] moves a store.
pub fn aside(store: &Path, time_ms: u64) -> PathBuf {
    store.with_extension(format!("forgotten-{time_ms}"))
}

/// Returns true for a path to which [`set_aside`] has moved a store.
pub(crate) fn is_aside(path: &Path) -> bool {
    path.extension().is_some_and(|it| it.as_encoded_bytes().starts_with(b"forgotten-"))
}

/// Returns the time at which a store was last [set aside](set_aside), if its files are still there.
pub(crate) fn last_set_aside(data_dir: &Path, id: GroupId) -> io::Result<Option<u64>> {
    let prefix = format!("{id}.forgotten-");
    let mut last = None;
    for entry in fs::read_dir(data_dir)? {
        let name = entry?.file_name();
        let time_ms = name.to_str().and_then(|name| name.strip_prefix(&prefix)?.parse().ok());
        last = last.max(time_ms);
    }
    Ok(last)
}

/// Finishes the removals in a data directory that a crash has interrupted.
pub(crate) fn finish_all(data_dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data_dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == REMOVED)
            && path.file_stem().and_then(store_id).is_some()
        {
            // The process may have ended before the rename was durable.
            Fsync::directory(data_dir)?;
            fs::remove_dir_all(path)?;
        }
    }
    Ok(())
}
