//! The simulated file system of a host, as a test sees it.

mod process_files;

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use mosaik_proto::{host::fs::OpenOptions, internal::sorted::sort};

pub(super) use self::process_files::ProcessFiles;
use super::{
    file_system::{FileSystem, inodes::Subtree},
    shared_state::Kernel,
};
use crate::net::HostId;

/// The files of a simulated host, from [`World::volume`](super::World::volume).
///
/// The host has two devices. One is mounted at `/backup`, and is never full or faulty. The other has
/// all other paths, such as a data directory at `/data`. The methods work whether or not the host
/// runs, take no time, and ignore [`Fault::Disk`](crate::Fault::Disk).
#[derive(Clone)]
pub struct Volume {
    kernel: Kernel,
    host: HostId,
    files: Arc<Mutex<FileSystem>>,
}

/// A copy of a [`Volume`] without `/backup`.
#[derive(Clone)]
pub struct VolumeSnapshot(Arc<Subtree>);

impl Volume {
    pub(super) fn of(kernel: &Kernel, host: HostId) -> Self {
        let files = kernel.read(|state| Arc::clone(&state.hosts[host.0].system.files));
        Self { kernel: kernel.clone(), host, files }
    }

    /// Returns the second volume of a host, which only [`Host::disk`](super::Host::disk) uses.
    pub(super) fn of_disks(kernel: &Kernel, host: HostId) -> Self {
        let files = kernel.read(|state| Arc::clone(&state.hosts[host.0].system.disks));
        Self { kernel: kernel.clone(), host, files }
    }

    /// Limits the size in bytes; at first there is no limit. An operation that needs more space fails
    /// with [`io::ErrorKind::StorageFull`]. A limit below [`used`](Self::used) removes nothing.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().capacity = bytes;
        self.kernel.with(|state| state.note_fault(state.now));
    }

    /// Makes the volume behave as btrfs does when it is full: even an overwrite needs free space, and
    /// a truncation frees none unless it empties the file.
    pub fn set_copy_on_write(&self, is_enabled: bool) {
        self.lock().is_copy_on_write = is_enabled;
    }

    /// Returns the bytes in use outside `/backup`, which are allocated in blocks of 4 KiB. A removed
    /// file counts while it is open.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.lock().used()
    }

    /// Durably removes everything outside `/backup`.
    pub fn wipe(&self) {
        self.lock().replace(None);
    }

    /// Atomically copies everything outside `/backup`, including unsynced data.
    #[must_use]
    pub fn snapshot(&self) -> VolumeSnapshot {
        VolumeSnapshot(Arc::new(self.lock().snapshot()))
    }

    /// Durably replaces everything outside `/backup` with a snapshot of this or another volume.
    ///
    /// As with the snapshot of a block device, files keep their inode numbers and birth times, so a
    /// node cannot tell them from the originals. To copy files, use [`write`](Self::write).
    pub fn restore(&self, snapshot: &VolumeSnapshot) {
        self.lock().replace(Some(&snapshot.0));
    }

    /// Reads a file.
    ///
    /// # Errors
    /// Fails if the path does not name a file.
    pub fn read(&self, path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
        let files = self.lock();
        Ok(files.contents(files.find(path.as_ref())?)?.bytes().to_vec())
    }

    /// Creates or overwrites a file, creates the directories above it, and syncs them all.
    ///
    /// # Errors
    /// Fails if the volume is full, or if the path cannot name a file.
    pub fn write(&self, path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        let path = Path::new("/").join(path);
        let bytes = bytes.as_ref();
        self.create_directories(path.parent().unwrap_or(&path))?;
        let mut files = self.lock();
        let file = files.open(&path, OpenOptions::new().write(true).create(true).mode(0o600))?;
        files.set_len(file, bytes.len() as u64)?;
        files.write_at(file, bytes, 0)?;
        for path in path.ancestors() {
            let inode = files.find(path)?;
            files.sync(inode)?;
        }
        Ok(())
    }

    /// Returns the sorted paths of all files on both devices, without directories.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        let files = self.lock();
        let mut found = Vec::new();
        let mut pending = vec![PathBuf::from("/")];
        while let Some(path) = pending.pop() {
            match files.read_dir(&path) {
                Ok(entries) => pending.extend(entries.into_iter().map(|entry| entry.path)),
                Err(_) => found.push(path),
            }
        }
        sort(&mut found);
        found
    }

    /// Creates the missing directories of an absolute path, and syncs their names.
    pub(super) fn create_directories(&self, path: &Path) -> io::Result<()> {
        let Some(parent) = path.parent() else { return Ok(()) };
        self.create_directories(parent)?;
        let mut files = self.lock();
        if files.find(path).is_err() {
            files.create_dir(path, 0o755)?;
            let parent = files.find(parent)?;
            files.sync(parent)?;
        }
        Ok(())
    }

    /// Locks the file system for one operation that cannot meet a disk fault.
    pub(super) fn lock(&self) -> MutexGuard<'_, FileSystem> {
        let now = self.kernel.wall_time(self.host);
        let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        files.now = now;
        files.error = None;
        files
    }

    fn lock_with_faults(&self) -> MutexGuard<'_, FileSystem> {
        let error = self.kernel.read(|state| state.hosts[self.host.0].device.error());
        let mut files = self.lock();
        files.error = error;
        files
    }
}

impl fmt::Debug for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Volume({})", self.host)
    }
}

impl fmt::Debug for VolumeSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VolumeSnapshot").finish_non_exhaustive()
    }
}
