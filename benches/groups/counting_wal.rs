//! A write-ahead log that counts the batches it makes durable and the fsyncs that this takes.

use std::{
    fs::{self, File, OpenOptions},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mosaik::{
    driver::storage::{Loaded, LogStore, SnapshotReader, StoreError, Wal},
    proto::raft::{Position, ReplicaId, Snapshot, Write},
};
use mosaik_driver::internal::storage::disk::{Disk, DiskFile};

/// Counters that the logs of all members share.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// The number of batches made durable. A batch is all writes since the previous sync.
    batches: AtomicU64,
    fsyncs: AtomicU64,
}

impl Counts {
    /// Returns the number of batches and of fsyncs.
    pub(crate) fn totals(&self) -> (u64, u64) {
        (self.batches.load(Relaxed), self.fsyncs.load(Relaxed))
    }
}

/// A [`Wal`] that counts its batches.
pub(crate) struct CountingWal {
    wal: Wal,
    counts: Arc<Counts>,
    written: bool,
}

impl CountingWal {
    pub(crate) fn new(path: &Path, counts: &Arc<Counts>) -> Self {
        let disk = CountingDisk { path: path.to_owned(), counts: counts.clone() };
        Self { wal: Wal::on(Box::new(disk)), counts: counts.clone(), written: false }
    }
}

impl LogStore for CountingWal {
    fn load(&mut self) -> Result<Loaded, StoreError> {
        self.wal.load()
    }

    fn raise_boot(&mut self) -> Result<u64, StoreError> {
        self.wal.raise_boot()
    }

    fn remember_boot(&mut self, replica: ReplicaId, boot: u64) -> Result<(), StoreError> {
        self.wal.remember_boot(replica, boot)
    }

    fn write(&mut self, write: &Write) -> Result<(), StoreError> {
        self.written = true;
        self.wal.write(write)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.counts.batches.fetch_add(u64::from(std::mem::take(&mut self.written)), Relaxed);
        self.wal.sync()
    }

    fn begin_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.wal.begin_snapshot(snapshot)
    }

    fn snapshot_chunk(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        self.wal.snapshot_chunk(chunk)
    }

    fn finish_snapshot(&mut self) -> Result<(), StoreError> {
        self.wal.finish_snapshot()
    }

    fn compact(&mut self, last: Position) -> Result<(), StoreError> {
        self.wal.compact(last)
    }

    fn open_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError> {
        self.wal.open_snapshot()
    }

    fn settle(&mut self) -> Result<(), StoreError> {
        self.wal.settle()
    }

    fn wipe(&mut self) -> Result<(), StoreError> {
        self.wal.wipe()
    }
}

/// A directory that counts its fsyncs and takes no lock.
#[derive(Debug)]
struct CountingDisk {
    path: PathBuf,
    counts: Arc<Counts>,
}

impl CountingDisk {
    fn file(&self, file: File) -> Box<dyn DiskFile> {
        Box::new(CountingFile { file: Box::new(file), counts: self.counts.clone() })
    }
}

impl Disk for CountingDisk {
    fn lock(&mut self) -> io::Result<()> {
        fs::create_dir_all(&self.path)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(&self.path)?;
        names.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path.join(name))?;
        Ok(self.file(file))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        Ok(self.file(options.open(self.path.join(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.counts.fsyncs.fetch_add(1, Relaxed);
        File::open(&self.path)?.sync_all()
    }
}

/// A file that counts its syncs.
#[derive(Debug)]
struct CountingFile {
    file: Box<dyn DiskFile>,
    counts: Arc<Counts>,
}

impl DiskFile for CountingFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(into, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<usize> {
        self.file.write_at(bytes, at)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.counts.fsyncs.fetch_add(1, Relaxed);
        self.file.sync()
    }

    fn evict(&self, range: Range<u64>) {
        self.file.evict(range);
    }
}
