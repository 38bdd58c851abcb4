//! Replaces several stores of a data directory atomically (STORE-28).
//!
//! The new stores are built in `restore.tmp`. Renaming that to `restore.ready` commits the swap;
//! whoever locks the directory next can [`finish`] it. An empty directory in it removes a store.

use std::{
    io,
    path::{Path, PathBuf},
};

use mosaik_os::internal::{Fsync, fs};
use mosaik_proto::{PeerId, crypto::SecretKey};

use super::{
    KEY, PEER, RESTORED, create_private_dir,
    lock::{HOLDER, LOCK, Lock},
    lock_owner::Holder,
    ownership::give_to_node,
    peer, take,
};

/// An empty file that exists from the start of a restore, which reads the backup before it locks.
pub(super) const BEGUN: &str = "restore.begun";
pub(super) const STAGING: &str = "restore.tmp";
const READY: &str = "restore.ready";
/// Collects the old stores until the swap is finished.
const OLD: &str = "restore.old";

/// A locked data directory. Dropping it before [`commit`](Self::commit) discards what was staged.
pub(crate) struct Swap {
    dir: PathBuf,
    _lock: Lock,
}

impl Swap {
    /// Creates and locks the directory. The inner error names the process that is using it.
    pub(crate) fn begin(dir: &Path) -> io::Result<Result<Self, String>> {
        create_private_dir(dir)?;
        let dir = fs::canonicalize(dir)?;
        let swap = match take(&dir, &Holder::me())? {
            Ok(lock) => Self { dir, _lock: lock },
            Err(busy) => return Ok(Err(busy.name())),
        };
        give_to_node(&swap.dir.join(LOCK), &swap.dir)?;
        // The file stays if this process is killed, and is missing on a full disk.
        let _ = give_to_node(&swap.dir.join(HOLDER), &swap.dir);
        swap.clear()?;
        Ok(Ok(swap))
    }

    /// Starts an empty stage, also after an earlier one was committed and finished.
    pub(crate) fn clear(&self) -> io::Result<()> {
        let staging = self.dir.join(STAGING);
        let _ = fs::remove_dir_all(&staging);
        create_private_dir(&staging)
    }

    /// The path at which to build the replacement for `name`.
    pub(crate) fn stage(&self, name: &str) -> PathBuf {
        self.dir.join(STAGING).join(name)
    }

    /// Marks the store `name` for removal, even if no new store replaces it.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        create_private_dir(&self.stage(name))
    }

    /// The id of the node. A directory without one is assigned `given`, or a new key.
    pub(crate) fn identity(&self, given: Option<PeerId>) -> io::Result<PeerId> {
        let peer = match (peer(&self.dir), given) {
            (Some(peer), _) => return Ok(peer),
            // Reports why the key is unusable instead of replacing it.
            _ if fs::is_present(self.dir.join(KEY)) => {
                SecretKey::load(self.dir.join(KEY))?.public()
            }
            (None, Some(given)) => given,
            (None, None) => SecretKey::load_or_create(self.stage(KEY))?.public(),
        };
        fs::write(self.stage(PEER), format!("{peer}\n"))?;
        Ok(peer)
    }

    /// STORE-72: records that the directory may lack groups whose indexes were in use.
    pub(crate) fn mark_restored(&self) -> io::Result<()> {
        if fs::is_present(self.dir.join(RESTORED)) {
            return Ok(());
        }
        fs::write(self.stage(RESTORED), "")
    }

    pub(crate) fn commit(&self) -> io::Result<()> {
        let staging = self.dir.join(STAGING);
        give_to_node(&staging, &self.dir)?;
        Fsync::directory(&staging)?;
        fs::rename(staging, self.dir.join(READY))
    }
}

impl Drop for Swap {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.dir.join(STAGING));
    }
}

/// Returns true if a swap is committed, and not finished.
pub(crate) fn is_committed(dir: &Path) -> bool {
    fs::is_present(dir.join(READY))
}

/// Completes a committed swap in a locked directory. Returns where the replaced stores are.
pub(crate) fn finish(dir: &Path) -> io::Result<Option<PathBuf>> {
    let (ready, old) = (dir.join(READY), dir.join(OLD));
    if !fs::exists(&ready)? {
        return Ok(None);
    }
    Fsync::directory(dir)?;
    for entry in fs::read_dir(&ready)?.collect::<io::Result<Vec<_>>>()? {
        let current = dir.join(entry.file_name());
        if fs::exists(&current)? {
            if !fs::exists(&old)? {
                create_private_dir(&old)?;
                give_to_node(&old, dir)?;
            }
            fs::rename(&current, old.join(entry.file_name()))?;
        }
        if fs::remove_dir(entry.path()).is_err() {
            fs::rename(entry.path(), current)?;
        }
    }
    let mut names = (1..u64::MAX).map(|number| dir.join(format!("replaced-{number}")));
    let kept = names.find(|path| !fs::is_present(path)).filter(|_| fs::is_present(&old));
    if let Some(kept) = &kept {
        Fsync::directory(&old)?;
        fs::rename(old, kept)?;
    }
    if fs::is_present(dir.join(BEGUN)) {
        fs::remove_file(dir.join(BEGUN))?;
    }
    fs::remove_dir(ready)?;
    Fsync::directory(dir)?;
    Ok(kept)
}
