//! A simulated file system for log stores. A crash keeps only a random prefix of unsynced writes.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use mosaik_driver::storage::disk::{Disk, DiskFile};
use mosaik_proto::{rng::Rng, time::Instant};

use super::file_contents::{Change, Contents};
use crate::slowdown::Hangs;

/// A directory on a host's simulated disk. Its contents survive crashes, but handles opened before
/// a crash fail afterwards.
#[derive(Clone)]
pub struct SimDisk {
    directory: Arc<Mutex<Directory>>,
    /// The host's crash count when this handle was opened.
    life: u64,
    lock: Option<Arc<()>>,
    error: Arc<Mutex<Option<io::ErrorKind>>>,
}

/// The faults of the device that holds all directories of a host.
#[derive(Debug, Default)]
pub(super) struct Device {
    /// The error with which every write fails.
    error: Arc<Mutex<Option<io::ErrorKind>>>,
    /// The maximum time that is added to each batch of operations.
    pub(super) latency: Duration,
    /// The time that is added to every batch, besides `latency`.
    pub(super) throttle: Duration,
    /// The time before which the latest write of a group cannot be durable.
    pub(super) busy_until: Option<Instant>,
    pub(super) hangs: Hangs,
}

impl Device {
    pub(super) fn error(&self) -> Option<io::ErrorKind> {
        *lock(&self.error)
    }

    pub(super) fn set_error(&self, error: Option<io::ErrorKind>) {
        *lock(&self.error) = error;
    }
}

/// The contents of a simulated directory.
pub(super) struct Directory {
    names: BTreeMap<String, u64>,
    files: BTreeMap<u64, Contents>,
    next: u64,
    life: u64,
    holder: Weak<()>,
    rng: Rng,
}

impl SimDisk {
    pub(super) fn open(directory: &Arc<Mutex<Directory>>, device: &Device) -> Self {
        let directory = Arc::clone(directory);
        let life = lock(&directory).life;
        Self { directory, life, lock: None, error: Arc::clone(&device.error) }
    }

    /// Locks the directory's contents. Fails if the host has crashed since this was opened.
    fn directory(&self) -> io::Result<MutexGuard<'_, Directory>> {
        let directory = lock(&self.directory);
        let lives = directory.life == self.life;
        lives.then_some(directory).ok_or_else(|| io::Error::other("the process is dead"))
    }

    /// Like [`directory`](Self::directory), for an operation that needs space.
    fn writable(&self) -> io::Result<MutexGuard<'_, Directory>> {
        let error = *lock(&self.error);
        error.map_or_else(|| self.directory(), |error| Err(error.into()))
    }

    fn file(&self, file: u64) -> Box<dyn DiskFile> {
        Box::new(Handle { disk: Self { lock: None, ..self.clone() }, file })
    }
}

impl Directory {
    pub(super) fn new(rng: Rng) -> Self {
        let (names, files) = (BTreeMap::new(), BTreeMap::new());
        Self { names, files, next: 0, life: 0, holder: Weak::new(), rng }
    }

    /// Simulates a crash: each file keeps a random prefix of its unsynced changes.
    pub(super) fn lose(&mut self) {
        self.life += 1;
        self.holder = Weak::new();
        for file in self.files.values_mut() {
            file.lose_power(&mut self.rng);
        }
    }

    fn of(&mut self, file: u64) -> io::Result<&mut Contents> {
        self.files.get_mut(&file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Disk for SimDisk {
    fn lock(&mut self) -> io::Result<()> {
        if self.lock.is_some() {
            return Ok(());
        }
        let lock = Arc::new(());
        {
            let mut directory = self.directory()?;
            if directory.holder.strong_count() > 0 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            directory.holder = Arc::downgrade(&lock);
        }
        self.lock = Some(lock);
        Ok(())
    }

    fn entropy(&self) -> [u8; 32] {
        lock(&self.directory).rng.bytes()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.directory()?.names.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.directory()?.names.get(name).copied();
        Ok(self.file(file.ok_or(io::ErrorKind::NotFound)?))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let directory = &mut *self.writable()?;
        directory.next += 1;
        directory.files.insert(directory.next, Contents::default());
        directory.names.insert(name.to_owned(), directory.next);
        Ok(self.file(directory.next))
    }

    /// Renames durably. `storage/tests/store` covers renames that a crash undoes.
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut directory = self.directory()?;
        let file = directory.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        directory.names.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory()?.names.remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        self.directory().map(drop)
    }
}

#[derive(Debug)]
struct Handle {
    disk: SimDisk,
    file: u64,
}

impl Handle {
    fn change(&self, change: Change) -> io::Result<()> {
        self.disk.writable()?.of(self.file)?.change(change);
        Ok(())
    }
}

impl DiskFile for Handle {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.directory()?.of(self.file)?.bytes().len() as u64)
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        Ok(self.disk.directory()?.of(self.file)?.read_at(into, at))
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        self.change(Change::Write(at as usize, bytes.to_vec()))?;
        Ok(bytes.len())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.change(Change::Length(length as usize))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.writable()?.of(self.file)?.sync();
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").field("life", &self.life).finish_non_exhaustive()
    }
}
