//! The space that copies of stores need on the volume of a data directory (STORE-95). All functions
//! block.

use std::{
    io,
    path::{Path, PathBuf},
};

use mosaik_os::internal::fs;
use mosaik_proto::limits;
use mosaik_storage::internal::{Directory, reserve};

use super::dir_reader::Source;
use crate::storage::disk::Disk as _;

/// Returns the free bytes of a directory's volume, or the maximum if they are unknown.
pub fn free(dir: &Path) -> u64 {
    Directory::read_only(dir).free_space().and_then(|measure| measure()).unwrap_or(u64::MAX)
}

/// Returns true if a copy of this size leaves as much free, which its groups need for their snapshots.
pub fn is_ample(dir: &Path, bytes: u64) -> bool {
    free(dir) / 2 >= bytes
}

/// Returns at least the size of a copy of a store.
pub fn copy_bytes(store: &Path) -> u64 {
    let files = fs::read_dir(store).into_iter().flatten().flatten();
    let data = files.filter(|file| is_log_or_snapshot(&file.path()));
    data.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>() + limits::SEGMENT_STEP
}

/// Releases the reserves of all stores of a locked directory, unless it has ample room for `bytes`.
pub(super) fn make(dir: &Path, bytes: u64) {
    if !is_ample(dir, bytes) {
        for source in Source::all(dir).into_iter().flatten() {
            reserve::release(&Directory::new(&source.path));
        }
    }
}

/// Removes a store that was replaced by a complete copy. Files that it had set aside stay.
pub(super) fn discard(store: &Path) -> io::Result<()> {
    let files = fs::read_dir(store)?.map(|file| Ok(file?.path)).collect::<io::Result<Vec<_>>>()?;
    if !files.iter().any(|file| is_set_aside(file)) {
        return fs::remove_dir_all(store);
    }
    files.iter().filter(|file| is_log_or_snapshot(file)).try_for_each(fs::remove_file)
}

/// Returns the files of the earlier stores that a store has set aside.
pub fn set_aside_files(store: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(store).into_iter().flatten().flatten();
    files.map(|file| file.path).filter(|file| is_set_aside(file)).collect()
}

fn is_set_aside(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "damaged")
}

fn is_log_or_snapshot(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "wal" || extension == "snap")
}
