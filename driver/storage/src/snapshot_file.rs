//! The format of a snapshot file: chunks with individual checksums, and a root hash over all of
//! them.
//!
//! ```text
//! magic, version, number, replica id, metadata length │ check │ metadata │ check │ chunk │ check │ …
//! ```

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use mosaik_proto::{
    limits,
    raft::{Snapshot, StorageId},
    wire,
};
use serde::{Deserialize, Serialize};

use super::{
    SnapshotReader,
    disk::{Disk, DiskFile, remove},
    error::{Damage, StoreError},
    full_io::{read_full, write_full},
    hash_chain::{CHECK, Chain},
    page_cache::evict_behind,
};

const MAGIC: [u8; 8] = *b"mosaik-S";
const VERSION: u32 = 1;
const HEADER: usize = 40;

/// The log's reference to a snapshot file: its number, size and root hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SnapshotFile {
    pub(super) number: u64,
    pub(super) bytes: u64,
    root: [u8; 32],
}

impl SnapshotFile {
    pub(super) fn name(&self) -> String {
        name(self.number)
    }
}

pub(super) fn name(number: u64) -> String {
    format!("{number:016x}.snap")
}

fn key(storage_id: StorageId, number: u64) -> Chain {
    let mut place = [0; 24];
    place[..16].copy_from_slice(&storage_id.0);
    place[16..].copy_from_slice(&number.to_le_bytes());
    Chain::keyed("mosaik store 1: snapshot", &place)
}

/// Writes a snapshot to a temporary file.
#[derive(Debug)]
pub(super) struct Writer {
    snapshot: Snapshot,
    file: Box<dyn DiskFile>,
    number: u64,
    key: Chain,
    root: Chain,
    at: u64,
    bytes: u64,
    chunks: u64,
    /// The file offset of the last sync.
    synced: u64,
    buffer: Vec<u8>,
    origin: Origin,
}

/// Where the content of a snapshot comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// This member's log, whose state is in memory.
    Local,
    /// Another member. The state is restored from the file, and the log is reset.
    Fetched,
}

const WRITING: &str = "writing a snapshot";
const SYNCING: &str = "syncing a snapshot";

impl Writer {
    pub(super) fn begin(
        disk: &dyn Disk,
        storage_id: StorageId,
        number: u64,
        snapshot: &Snapshot,
        origin: Origin,
    ) -> Result<Self, StoreError> {
        let file = disk.create(&Self::temporary(number)).map_err(StoreError::io(WRITING))?;
        let key = key(storage_id, number);
        let snapshot = snapshot.clone();
        let meta = wire::encode(&snapshot);
        let mut header = Vec::with_capacity(HEADER);
        header.extend_from_slice(&MAGIC);
        header.extend_from_slice(&VERSION.to_le_bytes());
        header.extend_from_slice(&number.to_le_bytes());
        header.extend_from_slice(&storage_id.0);
        header.extend_from_slice(&(meta.len() as u32).to_le_bytes());
        let mut writer = Self {
            snapshot,
            file,
            number,
            key,
            root: key,
            at: 0,
            bytes: 0,
            chunks: 0,
            synced: 0,
            buffer: Vec::new(),
            origin,
        };
        writer.put(b"header", &header)?;
        writer.put(b"meta", &meta)?;
        Ok(writer)
    }

    fn temporary(number: u64) -> String {
        format!("{}.tmp", name(number))
    }

    fn put(&mut self, label: &[u8], bytes: &[u8]) -> Result<(), StoreError> {
        let check = self.key.next([label, bytes]).check();
        write_full(&*self.file, bytes, self.at).map_err(StoreError::io(WRITING))?;
        self.at += bytes.len() as u64;
        write_full(&*self.file, &check, self.at).map_err(StoreError::io(WRITING))?;
        self.at += CHECK as u64;
        self.root = self.root.next([&check, &[]]);
        Ok(())
    }

    fn put_chunk(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        self.put(&self.chunks.to_le_bytes(), chunk)?;
        self.chunks += 1;
        self.bytes += chunk.len() as u64;
        Ok(())
    }

    pub(super) fn append(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        while !bytes.is_empty() {
            let free = limits::SNAPSHOT_CHUNK - self.buffer.len();
            let (now, later) = bytes.split_at(free.min(bytes.len()));
            bytes = later;
            if now.len() == limits::SNAPSHOT_CHUNK {
                self.put_chunk(now)?;
                continue;
            }
            self.buffer.extend_from_slice(now);
            if self.buffer.len() == limits::SNAPSHOT_CHUNK {
                self.put_buffer()?;
            }
        }
        Ok(())
    }

    fn put_buffer(&mut self) -> Result<(), StoreError> {
        let chunk = std::mem::take(&mut self.buffer);
        self.put_chunk(&chunk)
    }

    /// STORE-45: syncs the file once this many bytes are unsynced. The log's writes share the thread,
    /// and would wait for a single sync of the whole file.
    pub(super) fn sync_after(&mut self, bytes: u64) -> Result<(), StoreError> {
        if self.at - self.synced >= bytes {
            self.file.sync().map_err(StoreError::io(SYNCING))?;
            if self.origin == Origin::Local {
                evict_behind(&*self.file, self.synced..self.at);
            }
            self.synced = self.at;
        }
        Ok(())
    }

    /// STORE-12: syncs the file, renames it and syncs the directory, all before the log refers to
    /// it.
    pub(super) fn finish(mut self, disk: &dyn Disk) -> Result<Staged, StoreError> {
        if !self.buffer.is_empty() {
            self.put_buffer()?;
        }
        self.file.sync().map_err(StoreError::io(SYNCING))?;
        let naming = || StoreError::io("renaming a snapshot file");
        disk.rename(&Self::temporary(self.number), &name(self.number)).map_err(naming())?;
        disk.sync_names().map_err(naming())?;
        let Self { snapshot, number, bytes, root, .. } = self;
        Ok(Staged { snapshot, file: SnapshotFile { number, bytes, root: root.0 } })
    }

    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    /// Removes the file of an unfinished snapshot.
    pub(super) fn abandon(self, disk: &dyn Disk) {
        drop(self.file);
        remove(disk, &Self::temporary(self.number));
    }

    /// Removes the files of a failed writer. Any that remain are removed at the next start.
    pub(super) fn discard(disk: &dyn Disk, number: u64) {
        let _ = disk.remove(&Self::temporary(number));
        let _ = disk.remove(&name(number));
    }
}

/// A durable snapshot that the log does not refer to yet.
#[derive(Clone, Debug)]
pub(super) struct Staged {
    pub(super) snapshot: Snapshot,
    pub(super) file: SnapshotFile,
}

/// Reads and verifies the chunks of a snapshot file.
#[derive(Debug)]
pub(super) struct Reader {
    snapshot: Snapshot,
    file: Arc<dyn DiskFile>,
    name: String,
    key: Chain,
    bytes: u64,
    /// The file offset of the first chunk.
    chunks_at: u64,
}

const READING: &str = "reading a snapshot";

impl Reader {
    /// Opens the snapshot of a store, and checks its header.
    pub(super) fn open(
        disk: &dyn Disk,
        storage_id: StorageId,
        expected: &Snapshot,
        at: &SnapshotFile,
    ) -> Result<(Self, Chain), StoreError> {
        match disk.open(&at.name()) {
            Ok(file) => Self::of(file.into(), storage_id, expected, at),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                Err(StoreError::damaged(&at.name(), 0, Damage::Snapshot))
            }
            Err(error) => Err(StoreError::io("opening a snapshot")(error)),
        }
    }

    /// As [`open`](Self::open), for a file that is already open.
    pub(super) fn of(
        file: Arc<dyn DiskFile>,
        storage_id: StorageId,
        expected: &Snapshot,
        at: &SnapshotFile,
    ) -> Result<(Self, Chain), StoreError> {
        let name = at.name();
        let damaged = |place: u64| StoreError::damaged(&name, place, Damage::Snapshot);
        let key = key(storage_id, at.number);
        let mut header = [0; HEADER + CHECK];
        let read = read_full(&*file, &mut header, 0).map_err(StoreError::io(READING))?;
        let (head, check) = header.split_at(HEADER);
        if read < header.len() || *check != key.next([b"header", head]).check() {
            return Err(damaged(0));
        }
        // The format version needs no check: the log refers to the file by hash, and a log with a
        // newer format is rejected earlier.
        let meta = wire::encode(expected);
        let mut found = vec![0; meta.len() + CHECK];
        let meta_at = header.len() as u64;
        let read = read_full(&*file, &mut found, meta_at).map_err(StoreError::io(READING))?;
        let meta_check = key.next([b"meta", &meta]).check();
        if read < found.len() || found[..meta.len()] != *meta || found[meta.len()..] != meta_check {
            return Err(damaged(meta_at));
        }
        let chunks_at = meta_at + found.len() as u64;
        let whole = at.bytes.div_ceil(limits::SNAPSHOT_CHUNK as u64) * CHECK as u64 + at.bytes;
        let length = file.length().map_err(StoreError::io(READING))?;
        (length == chunks_at + whole).ok_or_else(|| damaged(length))?;
        let root = key.next([check, &[]]).next([&meta_check, &[]]);
        let snapshot = expected.clone();
        Ok((Self { snapshot, file, name, key, bytes: at.bytes, chunks_at }, root))
    }

    /// Opens a snapshot without the log's reference to it. Returns `None` unless all chunks are intact.
    pub(super) fn salvage(disk: &dyn Disk, number: u64) -> Option<Self> {
        let file = disk.open(&name(number)).ok()?;
        let mut header = [0; HEADER];
        read_full(&*file, &mut header, 0).ok()?;
        let (rest, meta_bytes) = header.split_last_chunk()?;
        let storage_id = StorageId(*rest.last_chunk()?);
        let meta_bytes = u32::from_le_bytes(*meta_bytes) as usize;
        let meta_at = (HEADER + CHECK) as u64;
        let stored = file.length().ok()?.checked_sub(meta_at + meta_bytes as u64 + CHECK as u64)?;
        let mut meta = vec![0; meta_bytes];
        read_full(&*file, &mut meta, meta_at).ok()?;
        let snapshot: Snapshot = wire::decode(&meta).ok()?;
        let chunks = stored.div_ceil((limits::SNAPSHOT_CHUNK + CHECK) as u64);
        let bytes = stored.checked_sub(chunks * CHECK as u64).filter(|bytes| *bytes > 0)?;
        let found = SnapshotFile { number, bytes, root: [0; 32] };
        let (reader, _) = Self::of(file.into(), storage_id, &snapshot, &found).ok()?;
        (0..chunks).all(|chunk| reader.read(chunk).is_ok()).then_some(reader)
    }

    /// STORE-13: verifies every chunk and the root hash.
    pub(super) fn verify(&self, mut root: Chain, at: &SnapshotFile) -> Result<(), StoreError> {
        let mut number = 0;
        while let Some((_, check)) = self.read(number)? {
            root = root.next([&check, &[]]);
            number += 1;
        }
        if root.0 == at.root {
            Ok(())
        } else {
            Err(StoreError::damaged(&self.name, 0, Damage::Snapshot))
        }
    }

    /// STORE-98: evicts chunks that have been read in order.
    pub(super) fn evict(&self, chunks: Range<u64>) {
        evict_behind(&*self.file, self.offset_of(chunks.start)..self.offset_of(chunks.end));
    }

    const fn offset_of(&self, chunk: u64) -> u64 {
        self.chunks_at + chunk * (limits::SNAPSHOT_CHUNK + CHECK) as u64
    }

    fn read(&self, number: u64) -> Result<Option<(Bytes, [u8; CHECK])>, StoreError> {
        let size = limits::SNAPSHOT_CHUNK as u64;
        let Some(from) = number.checked_mul(size).filter(|from| *from < self.bytes) else {
            return Ok(None);
        };
        let length = size.min(self.bytes - from) as usize;
        let at = self.offset_of(number);
        let mut chunk = vec![0; length + CHECK];
        let read = read_full(&*self.file, &mut chunk, at).map_err(StoreError::io(READING))?;
        let mut chunk = Bytes::from(chunk);
        let check = chunk.split_off(length);
        let right = self.key.next([&number.to_le_bytes(), &chunk]).check();
        if read < length + CHECK || *check != right {
            return Err(StoreError::damaged(&self.name, at, Damage::Snapshot));
        }
        Ok(Some((chunk, right)))
    }
}

impl SnapshotReader for Reader {
    fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn chunk(&self, number: u64) -> Result<Option<Bytes>, StoreError> {
        Ok(self.read(number)?.map(|(chunk, _)| chunk))
    }
}
