//! Gives the files that root creates in a data directory to the user of its node (STORE-28).

use std::{io, path::Path};

#[cfg(unix)]
use mosaik_os::internal::fs;

/// Hands over `path` with all that is below it, if root owns it and another user runs the node. Blocks.
#[cfg(unix)]
pub fn give_to_node(path: &Path, dir: &Path) -> io::Result<()> {
    // Root owns the top of a volume that the node writes to through its group, and an earlier user
    // may own the rest. Each start replaces the incarnation file.
    let signs = [fs::symlink_metadata(dir.join(super::incarnation::FILE)), fs::metadata(dir)];
    let mut owners = signs.into_iter().filter_map(|metadata| metadata.ok()?.owner);
    owners.find(|(user, _)| *user != 0).map_or(Ok(()), |(user, group)| give(path, user, group))
}

/// Does nothing, because a new file inherits the permissions of its directory here.
#[cfg(not(unix))]
pub fn give_to_node(_: &Path, _: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(unix)]
fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if !matches!(metadata.owner, Some((0, _))) {
        return Ok(());
    }
    if metadata.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path(), user, group))?;
    }
    fs::lchown(path, Some(user), Some(group))
}
