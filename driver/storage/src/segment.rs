//! The format of a log segment: a header, two sync marks and records.
//!
//! ```text
//! 0      4096     8192     12288
//! │header│ mark 0 │ mark 1 │ checkpoint │ record │ record │ … │ preallocated zeros
//! ```
//!
//! A sync mark holds the offset that the last sync reached, and the hash chain there. It is written
//! after that sync and becomes durable with the next one. The two slots alternate, so a torn write
//! leaves the previous mark intact.

use bytes::Bytes;
use mosaik_proto::raft::StorageId;

use super::{
    disk::{Disk, DiskFile},
    error::{Damage, StoreError},
    full_io::{read_full, write_full},
    hash_chain::{CHECK, Chain},
    log_index::Place,
    record::{FRAME, HEAD, Record},
    state::State,
};

const MAGIC: [u8; 8] = *b"mosaik-L";
const VERSION: u32 = 1;
const PAGE: usize = 4096;
/// The file offset of the first record.
pub(super) const RECORDS_AT: u64 = 3 * PAGE as u64;
const HEADER: usize = 72;
const MARK: usize = 48;
/// The number of bytes that are read at once.
const READ: usize = 64 * 1024;

pub(super) fn name(number: u64) -> String {
    format!("{number:016x}.wal")
}

/// Parses the number in a file name with this ending, such as one from [`name`].
pub(super) fn number_of(name: &str, ending: &str) -> Option<u64> {
    let digits = name.strip_suffix(ending)?;
    let plain =
        digits.len() == 16 && digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    plain.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// The first page of a segment, which identifies the segment and its store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// True for the first segment of a store. Segments with lower numbers are ignored.
    pub(super) founding: bool,
    pub(super) number: u64,
    pub(super) storage_id: StorageId,
    /// The hash chain before the segment's first record.
    pub(super) chain: Chain,
}

/// The offset up to which a segment has been synced, with the hash chain there and a sequence
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SyncMark {
    pub(super) count: u64,
    pub(super) at: u64,
    pub(super) chain: [u8; 32],
}

impl Header {
    /// Creates the header of a segment that replaces all earlier ones.
    pub(super) fn first(number: u64, storage_id: StorageId) -> Self {
        Self { founding: true, number, storage_id, chain: Chain::founding(storage_id) }
    }

    /// Encodes the header and both sync marks of a new segment, which point to `mark.at`.
    pub(super) fn pages(&self, mark: SyncMark) -> Vec<u8> {
        let mut pages = Vec::with_capacity(RECORDS_AT as usize);
        pages.extend_from_slice(&MAGIC);
        pages.extend_from_slice(&VERSION.to_le_bytes());
        pages.extend_from_slice(&u32::from(self.founding).to_le_bytes());
        pages.extend_from_slice(&self.number.to_le_bytes());
        pages.extend_from_slice(&self.storage_id.0);
        pages.extend_from_slice(&self.chain.0);
        let check = header_check(&pages);
        pages.extend_from_slice(&check);
        pages.resize(PAGE, 0);
        for slot in 0..2 {
            pages.extend_from_slice(&self.mark(SyncMark { count: slot, ..mark }));
            pages.resize((slot as usize + 2) * PAGE, 0);
        }
        pages
    }

    /// Encodes a sync mark. STORE-05: its checksum binds it to this segment.
    fn mark(&self, mark: SyncMark) -> [u8; MARK + CHECK] {
        let mut bytes = [0; MARK + CHECK];
        bytes[..8].copy_from_slice(&mark.count.to_le_bytes());
        bytes[8..16].copy_from_slice(&mark.at.to_le_bytes());
        bytes[16..MARK].copy_from_slice(&mark.chain);
        let check = self.chain.next([b"mark", &bytes[..MARK]]).check();
        bytes[MARK..].copy_from_slice(&check);
        bytes
    }

    fn read_mark(&self, page: &[u8]) -> Option<SyncMark> {
        let (count, rest) = page.split_first_chunk::<8>()?;
        let (at, rest) = rest.split_first_chunk::<8>()?;
        let (chain, _) = rest.split_first_chunk::<32>()?;
        let mark = SyncMark {
            count: u64::from_le_bytes(*count),
            at: u64::from_le_bytes(*at),
            chain: *chain,
        };
        (self.mark(mark) == page[..MARK + CHECK]).then_some(mark)
    }

    /// Writes a sync mark, which becomes durable with the next sync.
    pub(super) fn write_mark(
        &self,
        file: &dyn DiskFile,
        slot: usize,
        mark: SyncMark,
    ) -> Result<(), StoreError> {
        let at = ((slot + 1) * PAGE) as u64;
        write_full(file, &self.mark(mark), at)
            .map_err(StoreError::io("updating the segment header"))
    }
}

fn header_check(bytes: &[u8]) -> [u8; CHECK] {
    // STORE-03: this checksum is the same in all format versions, so that a newer format is not
    // mistaken for corruption.
    Chain::keyed("mosaik store: header", bytes).check()
}

/// Reads a segment from its beginning; memory is bounded by the largest record.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) name: String,
    pub(super) file: Box<dyn DiskFile>,
    pub(super) header: Header,
    pub(super) marks: [Option<SyncMark>; 2],
    pub(super) length: u64,
    /// The offset of the next record, and the hash chain there.
    pub(super) at: u64,
    pub(super) chain: Chain,
    buffer: Vec<u8>,
    /// The file offset of the buffer's first byte.
    buffer_at: u64,
}

const READING: &str = "reading a segment";

impl Segment {
    /// Reads and verifies the header and the sync marks.
    pub(super) fn open(name: String, file: Box<dyn DiskFile>) -> Result<Self, StoreError> {
        let mut pages = vec![0; RECORDS_AT as usize];
        let read = read_full(&*file, &mut pages, 0).map_err(StoreError::io(READING))?;
        if read < pages.len() {
            return Err(StoreError::damaged(&name, read as u64, Damage::Length));
        }
        // Read the length after the marks, so that it covers them even if the file is growing.
        let length = file.length().map_err(StoreError::io(READING))?;
        let header = read_header(&name, &pages)?;
        let blank = |from: usize, to: usize| pages[from..to].iter().all(|byte| *byte == 0);
        let mut marks = [None; 2];
        for (slot, mark) in marks.iter_mut().enumerate() {
            let page = (slot + 1) * PAGE;
            if !blank(page + MARK + CHECK, page + PAGE) {
                return Err(StoreError::damaged(&name, page as u64, Damage::Padding));
            }
            *mark = header.read_mark(&pages[page..]);
        }
        let (at, chain) = (RECORDS_AT, header.chain);
        let (buffer, buffer_at) = (Vec::new(), at);
        Ok(Self { name, file, header, marks, length, at, chain, buffer, buffer_at })
    }

    /// Opens a segment whose header may be corrupt, and reads its checkpoint. `before` is the hash
    /// chain at the end of the previous segment.
    pub(super) fn salvage(
        disk: &dyn Disk,
        number: u64,
        before: Option<Chain>,
    ) -> Option<(Self, State)> {
        let file = disk.open(&name(number)).ok()?;
        let length = file.length().ok()?;
        // A checkpoint begins with the replica id, from which a store's first chain derives.
        let (mut storage_id, mut chain) = (StorageId([0; 16]), Chain([0; 32]));
        read_full(&*file, &mut storage_id.0, RECORDS_AT + FRAME as u64).ok()?;
        let stated = read_full(&*file, &mut chain.0, (HEADER - 32) as u64).ok().map(|_| chain);
        let mut segment = Self {
            name: name(number),
            file,
            header: Header::first(number, storage_id),
            marks: [None; 2],
            length,
            at: RECORDS_AT,
            chain,
            buffer: Vec::new(),
            buffer_at: RECORDS_AT,
        };
        for chain in [stated, before, Some(Chain::founding(storage_id))].into_iter().flatten() {
            segment.header.chain = chain;
            segment.rewind();
            if let Ok(Some((Record::Checkpoint(state), _))) = segment.next() {
                return Some((segment, *state));
            }
        }
        None
    }

    /// Returns to the first record.
    pub(super) fn rewind(&mut self) {
        self.seek(RECORDS_AT, self.header.chain);
    }

    /// Continues at the record at this offset, which `chain` precedes.
    pub(super) fn seek(&mut self, at: u64, chain: Chain) {
        (self.at, self.chain) = (at, chain);
        (self.buffer, self.buffer_at) = (Vec::new(), at);
    }

    /// Returns the place of the next record.
    pub(super) const fn place(&self) -> Place {
        Place { segment: self.header.number, at: self.at, chain: self.chain }
    }

    /// Returns the latest valid sync mark.
    pub(super) fn mark(&self) -> Option<SyncMark> {
        self.marks.iter().flatten().max().copied()
    }

    pub(super) fn damaged(&self, damage: Damage) -> StoreError {
        StoreError::damaged(&self.name, self.at, damage)
    }

    /// Returns the next record, and whether it ends a write. Returns `None` at the end of the
    /// segment or at an invalid record.
    pub(super) fn next(&mut self) -> Result<Option<(Record, bool)>, StoreError> {
        let Some(frame) = self.read(self.at, FRAME)? else { return Ok(None) };
        let (head, check) = frame.split_at(HEAD);
        let mut length = [0; 4];
        length.copy_from_slice(&head[..4]);
        let length = u32::from_le_bytes(length) as usize;
        // STORE-09: a corrupt length cannot allocate more than the file's size.
        let Some(payload) = self.read(self.at + FRAME as u64, length)? else { return Ok(None) };
        let chain = self.chain.next([head, &payload]);
        if chain.check() != *check {
            return Ok(None);
        }
        let Some(record) = Record::decode(head[4], payload) else {
            // The checksum is valid, so an unknown record is a bug and not a torn write.
            return Err(self.damaged(Damage::Record));
        };
        self.at += (FRAME + length) as u64;
        self.chain = chain;
        Ok(Some(record))
    }

    /// Reads `count` bytes at the offset `at`. Returns `None` if the file is too short.
    fn read(&mut self, at: u64, count: usize) -> Result<Option<Bytes>, StoreError> {
        if self.length.saturating_sub(at) < count as u64 {
            return Ok(None);
        }
        let begin = (at - self.buffer_at) as usize;
        if begin.saturating_add(count) > self.buffer.len() {
            let left = (self.length - at).min(READ.max(count) as u64) as usize;
            self.buffer.clear();
            self.buffer.resize(left, 0);
            self.buffer_at = at;
            let read = read_full(&*self.file, &mut self.buffer, at);
            if read.map_err(StoreError::io(READING))? < count {
                return Ok(None);
            }
        }
        let begin = (at - self.buffer_at) as usize;
        Ok(Some(Bytes::copy_from_slice(&self.buffer[begin..begin + count])))
    }
}

fn read_header(name: &str, pages: &[u8]) -> Result<Header, StoreError> {
    let damaged = |damage| StoreError::damaged(name, 0, damage);
    let (bytes, rest) = pages.split_at(HEADER);
    let (magic, fields) = bytes.split_at(MAGIC.len());
    if *magic != MAGIC || rest[..CHECK] != header_check(bytes) {
        return Err(damaged(Damage::Header));
    }
    let word = |at: usize| {
        let mut word = [0; 8];
        word.copy_from_slice(&fields[at..at + 8]);
        u64::from_le_bytes(word)
    };
    let version = word(0) as u32;
    (version <= VERSION)
        .ok_or_else(|| StoreError::NewerFormat { file: name.to_owned(), version })?;
    let founding = match (version, word(0) >> 32) {
        (VERSION, 0) => false,
        (VERSION, 1) => true,
        _ => return Err(damaged(Damage::Header)),
    };
    if rest[CHECK..PAGE - HEADER].iter().any(|byte| *byte != 0) {
        return Err(damaged(Damage::Padding));
    }
    let (mut storage_id, mut chain) = (StorageId([0; 16]), Chain([0; 32]));
    storage_id.0.copy_from_slice(&fields[16..32]);
    chain.0.copy_from_slice(&fields[32..64]);
    Ok(Header { founding, number: word(8), storage_id, chain })
}

/// Returns true for the names of segments, snapshots and their temporary files.
pub(super) fn is_ours(name: &str) -> bool {
    let name = name.strip_suffix(".tmp").unwrap_or(name);
    [".wal", ".snap"].iter().any(|ending| number_of(name, ending).is_some())
}
