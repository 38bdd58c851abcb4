//! Frees the space of large deleted files in steps (STORE-89).
//!
//! A file system frees a file when its last name and handle are gone. For a large one that takes
//! tens of milliseconds, in which a device that discards the blocks completes no sync of the log.

use std::{collections::VecDeque, io};

use super::disk::{self, Disk, DiskFile};

/// The attempts after which a file that others keep open is left to them.
const PATIENCE: u32 = 3_000;

/// The result of a step that frees the space of deleted files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freed {
    /// So many bytes were freed.
    Bytes(u64),
    /// The remaining files are open elsewhere.
    InUse,
    /// No file remains.
    Nothing,
}

/// The files that have lost their names, and still take space.
#[derive(Debug, Default)]
pub(super) struct RemovedFiles {
    files: VecDeque<Box<dyn DiskFile>>,
    /// True if a removal may not be durable yet.
    has_unsynced_names: bool,
    /// The steps in a row that found all files in use.
    attempts: u32,
}

impl RemovedFiles {
    /// Removes an obsolete file, and keeps it open if it is larger than one step.
    pub(super) fn remove(&mut self, disk: &dyn Disk, name: &str, step: u64) {
        let is_large = |file: &dyn DiskFile| file.length().is_ok_and(|length| length > step);
        let file = disk.open(name).ok().filter(|file| is_large(&**file));
        disk::remove(disk, name);
        if let Some(file) = file.filter(|file| file.is_shared().is_some()) {
            self.files.push_back(file);
            self.has_unsynced_names = true;
        }
    }

    /// Frees up to `step` bytes. A backup or a member may still read a file, which then has to wait.
    pub(super) fn free(&mut self, disk: &dyn Disk, step: u64) -> Freed {
        match self.files.iter().position(|file| file.is_shared() == Some(false)) {
            Some(position) => {
                self.attempts = 0;
                match self.shrink(disk, position, step) {
                    Ok(bytes) => return Freed::Bytes(bytes),
                    Err(error) => tracing::debug!(%error, "cannot shrink a deleted file"),
                }
            }
            None if !self.files.is_empty() && self.attempts < PATIENCE => {
                self.attempts += 1;
                return Freed::InUse;
            }
            None => {}
        }
        self.close();
        Freed::Nothing
    }

    /// Frees all files at once. Returns true if there were any.
    pub(super) fn close(&mut self) -> bool {
        !std::mem::take(self).files.is_empty()
    }

    fn shrink(&mut self, disk: &dyn Disk, position: usize, step: u64) -> io::Result<u64> {
        // A name that came back after a power failure would make the rest a corrupt segment.
        if self.has_unsynced_names {
            disk.sync_names()?;
            self.has_unsynced_names = false;
        }
        let file = &self.files[position];
        let length = file.length()?;
        if length > step {
            file.set_length(length - step)?;
        } else {
            self.files.remove(position);
        }
        Ok(length.min(step))
    }
}
