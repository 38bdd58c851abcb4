//! The open files of a host, and their locks, which work as those of `flock` do.

use std::{fs::TryLockError, io};

use mosaik_proto::internal::sorted::SortedMap;

use super::inodes::InodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HandleId(u64);

#[derive(Default)]
pub(crate) struct Handles {
    open: SortedMap<HandleId, Handle>,
    last: u64,
}

pub(crate) struct Handle {
    process: u32,
    pub(crate) inode: InodeId,
    pub(crate) cursor: u64,
    pub(crate) lock: Option<Lock>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lock {
    Shared,
    Exclusive,
}

impl Handles {
    pub(crate) fn open(&mut self, process: u32, inode: InodeId) -> HandleId {
        self.last += 1;
        self.open.insert(HandleId(self.last), Handle { process, inode, cursor: 0, lock: None });
        HandleId(self.last)
    }

    /// Fails if the process of the handle has ended.
    pub(crate) fn get(&mut self, id: HandleId) -> io::Result<&mut Handle> {
        self.open.get_mut(&id).ok_or_else(process_ended)
    }

    pub(crate) fn try_lock(&mut self, id: HandleId, lock: Lock) -> Result<(), TryLockError> {
        let handle = self.get(id).map_err(TryLockError::Error)?;
        // Linux gives up the old lock before it tries to take the new one.
        handle.lock = None;
        let inode = handle.inode;
        let others = self.open.values().filter(|other| other.inode == inode);
        let mut held = others.filter_map(|other| other.lock);
        if held.any(|held| held == Lock::Exclusive || lock == Lock::Exclusive) {
            return Err(TryLockError::WouldBlock);
        }
        self.get(id).map_err(TryLockError::Error)?.lock = Some(lock);
        Ok(())
    }

    pub(crate) fn close(&mut self, id: HandleId) {
        self.open.remove(&id);
    }

    pub(crate) fn close_all_of(&mut self, process: u32) {
        self.open.retain(|_, handle| handle.process != process);
    }

    pub(crate) fn inodes(&self) -> impl Iterator<Item = InodeId> {
        self.open.values().map(|handle| handle.inode)
    }
}

/// The error of all file operations in the destructors that run after a process has ended.
pub(crate) fn process_ended() -> io::Error {
    io::Error::other("the process has ended")
}
