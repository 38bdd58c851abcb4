//! A volume as one process uses it, through [`mosaik_proto::host::fs`].

use std::{
    fs::TryLockError,
    io::{self, ErrorKind, SeekFrom},
    path::{Path, PathBuf},
    sync::MutexGuard,
};

use mosaik_proto::host::{
    fs::{DirEntry, Metadata, OpenOptions},
    simulation,
};

use super::Volume;
use crate::executor::file_system::{
    FileSystem,
    handles::{HandleId, Lock, process_ended},
    inodes::InodeId,
};

#[derive(Debug)]
pub(in crate::executor) struct ProcessFiles {
    pub(in crate::executor) volume: Volume,
    pub(in crate::executor) process: u32,
}

impl ProcessFiles {
    fn lock(&self) -> io::Result<MutexGuard<'_, FileSystem>> {
        let Volume { kernel, host, .. } = &self.volume;
        if !kernel.read(|state| state.hosts[host.0].system.is_running(self.process)) {
            return Err(process_ended());
        }
        Ok(self.volume.lock_with_faults())
    }
}

impl simulation::FileSystem for ProcessFiles {
    fn open(
        &self,
        path: &Path,
        options: &OpenOptions,
    ) -> io::Result<Box<dyn simulation::OpenFile>> {
        let mut files = self.lock()?;
        let inode = files.open(path, options)?;
        Ok(Box::new(OpenFile {
            volume: self.volume.clone(),
            handle: files.handles.open(self.process, inode),
            can_read: options.read,
            can_write: options.write,
        }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let files = self.lock()?;
        Ok(files.metadata(files.find(path)?))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.lock()?.read_dir(path)
    }

    fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.lock()?.create_dir(path, mode)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.lock()?.remove_dir(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.lock()?.remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.lock()?.rename(from, to)
    }

    fn hard_link(&self, original: &Path, link: &Path) -> io::Result<()> {
        self.lock()?.hard_link(original, link)
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        self.lock()?.canonicalize(path)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let files = self.lock()?;
        Ok(files.free_space(files.find(path)?))
    }
}

#[derive(Debug)]
struct OpenFile {
    volume: Volume,
    handle: HandleId,
    can_read: bool,
    can_write: bool,
}

impl OpenFile {
    fn lock(&self, is_allowed: bool) -> io::Result<(MutexGuard<'_, FileSystem>, InodeId)> {
        if !is_allowed {
            return Err(io::Error::other("the file was not opened for this operation"));
        }
        let mut files = self.volume.lock_with_faults();
        let inode = files.handles.get(self.handle)?.inode;
        Ok((files, inode))
    }
}

impl simulation::OpenFile for OpenFile {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        let (files, inode) = self.lock(self.can_read)?;
        Ok(files.contents(inode)?.read_at(into, at))
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        let (mut files, inode) = self.lock(self.can_write)?;
        files.write_at(inode, bytes, at)
    }

    fn seek(&self, to: SeekFrom) -> io::Result<u64> {
        let (mut files, inode) = self.lock(true)?;
        let length = files.metadata(inode).len;
        let handle = files.handles.get(self.handle)?;
        let cursor = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(offset) => length.checked_add_signed(offset),
            SeekFrom::Current(offset) => handle.cursor.checked_add_signed(offset),
        };
        handle.cursor = cursor.ok_or(ErrorKind::InvalidInput)?;
        Ok(handle.cursor)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let (mut files, inode) = self.lock(self.can_write)?;
        files.set_len(inode, length)
    }

    fn set_mode(&self, mode: u32) -> io::Result<()> {
        let (mut files, inode) = self.lock(true)?;
        files.set_mode(inode, mode);
        Ok(())
    }

    fn metadata(&self) -> io::Result<Metadata> {
        let (files, inode) = self.lock(true)?;
        Ok(files.metadata(inode))
    }

    fn sync_all(&self) -> io::Result<()> {
        let (mut files, inode) = self.lock(true)?;
        files.sync(inode)
    }

    fn try_lock(&self) -> Result<(), TryLockError> {
        self.volume.lock().handles.try_lock(self.handle, Lock::Exclusive)
    }

    fn try_lock_shared(&self) -> Result<(), TryLockError> {
        self.volume.lock().handles.try_lock(self.handle, Lock::Shared)
    }

    fn unlock(&self) -> io::Result<()> {
        self.volume.lock().handles.get(self.handle)?.lock = None;
        Ok(())
    }

    fn is_shared(&self) -> Option<bool> {
        let (files, inode) = self.lock(true).ok()?;
        Some(files.is_shared(inode))
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.volume.lock().handles.close(self.handle);
    }
}
