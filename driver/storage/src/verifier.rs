//! Checks the files of a store in small steps, even while its owner appends and compacts (STORE-83).
//!
//! No file stays open between two steps, so a slow check does not keep deleted data on the disk. A
//! file that changes meanwhile can look corrupt, but not twice in the same way.

use std::io;

use super::{
    Damage, SnapshotReader as _, StoreError, commit_file,
    contents::Fold as _,
    disk::Disk,
    hash_chain::Chain,
    kept_files::is_damage,
    page_cache::evict_behind,
    record::Record,
    recovery::{open_segments, segment_numbers},
    scan::Outline,
    segment::{self, Segment},
    snapshot_file::Reader,
};

/// The bytes after which a step ends.
const STEP_BYTES: u64 = 1024 * 1024;

/// One pass over the log and the snapshot of a store.
#[derive(derive_more::Debug)]
#[debug("Verifier {{ .. }}")]
pub struct Verifier {
    /// True if the store is open. It then has a log, and no crash can have torn a sync mark.
    is_open: bool,
    /// The segments that are left, oldest last. `None` before the first step.
    segments: Option<Vec<u64>>,
    /// The result of the records so far, and the hash chain after them.
    log: Option<(Outline, Chain)>,
    /// The offset of the next record, unless a segment is to be begun.
    at: Option<u64>,
    /// The next chunk of the snapshot.
    chunk: u64,
}

impl Verifier {
    /// Begins a pass. `is_open` is true if a member has the store open.
    pub const fn new(is_open: bool) -> Self {
        Self { is_open, segments: None, log: None, at: None, chunk: 0 }
    }

    /// Checks a store that nothing writes to, without a pause.
    pub fn find_damage(disk: &dyn Disk) -> Option<StoreError> {
        let mut verifier = Self::new(false);
        let mut steps = std::iter::from_fn(|| verifier.step(disk).transpose());
        steps.find_map(Result::err).filter(Self::is_damage)
    }

    /// Returns true for the errors of [`step`](Self::step) that a new file would cure.
    pub fn is_damage(error: &StoreError) -> bool {
        match error {
            StoreError::Damaged { .. } => true,
            StoreError::Io { error, .. } => is_damage(error),
            _ => false,
        }
    }

    /// Checks the next part of the store. Returns the bytes read, or `None` at the end.
    pub fn step(&mut self, disk: &dyn Disk) -> Result<Option<u64>, StoreError> {
        match self.segments.as_deref() {
            None => self.list(disk).map(Some),
            Some(&[ref newer @ .., number]) => {
                let is_last = newer.is_empty();
                self.read_segment(disk, number, is_last).map(Some)
            }
            Some([]) => self.read_snapshot(disk),
        }
    }

    fn list(&mut self, disk: &dyn Disk) -> Result<u64, StoreError> {
        let names = match disk.list() {
            // The group was deleted, or the whole directory is lost (STORE-35).
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.segments = Some(Vec::new());
                return Ok(0);
            }
            names => names.map_err(StoreError::io("listing the directory"))?,
        };
        let segments = open_segments(disk, &segment_numbers(&names))?;
        let follows_log = |name: &String| name == commit_file::NAME || name.ends_with(".snap");
        let had_log = self.is_open || names.iter().any(follows_log);
        if segments.is_empty() && had_log {
            return Err(StoreError::damaged("the directory", 0, Damage::Gone));
        }
        self.segments = Some(segments.iter().map(|segment| segment.header.number).collect());
        Ok(segment::RECORDS_AT * segments.len() as u64)
    }

    fn read_segment(
        &mut self,
        disk: &dyn Disk,
        number: u64,
        is_last: bool,
    ) -> Result<u64, StoreError> {
        let name = segment::name(number);
        let file = disk.open(&name).map_err(StoreError::io("opening a segment"))?;
        let mut segment = Segment::open(name, file)?;
        let may_be_torn = is_last && !self.is_open;
        let mark =
            segment.mark().filter(|_| may_be_torn || segment.marks.iter().all(Option::is_some));
        let mark = mark.ok_or_else(|| segment.damaged(Damage::Marks))?;
        let mut outline = self.resume(&mut segment)?;
        let start = segment.at;
        while let Some((record, _)) = segment.next()? {
            outline.apply(record).map_err(|_| segment.damaged(Damage::Sequence))?;
            if segment.at - start >= STEP_BYTES {
                self.at = Some(segment.at);
                break;
            }
        }
        if self.at.is_none() {
            (segment.at >= mark.at).ok_or_else(|| segment.damaged(Damage::Record))?;
            if !is_last && segment.at != segment.length {
                return Err(segment.damaged(Damage::Length));
            }
            self.segments.as_mut().and_then(Vec::pop);
        }
        evict_behind(&*segment.file, start..segment.at.min(mark.at));
        self.log = Some((outline, segment.chain));
        Ok(segment.at - start)
    }

    /// Moves to the next record of a segment, and returns the result of the earlier ones.
    fn resume(&mut self, segment: &mut Segment) -> Result<Outline, StoreError> {
        let before = match (self.log.take(), self.at.take()) {
            (Some((outline, chain)), Some(at)) => {
                segment.seek(at, chain);
                return Ok(outline);
            }
            (before, _) => before,
        };
        let Some((Record::Checkpoint(state), _)) = segment.next()? else {
            return Err(segment.damaged(Damage::Record));
        };
        match before {
            None => Ok(Outline::at(*state)),
            Some((outline, chain)) if chain == segment.header.chain => Ok(outline),
            Some(_) => Err(segment.damaged(Damage::Sequence)),
        }
    }

    fn read_snapshot(&mut self, disk: &dyn Disk) -> Result<Option<u64>, StoreError> {
        let Some((outline, _)) = &self.log else { return Ok(None) };
        outline.check_complete()?;
        let state = outline.state();
        let Some(file) = &state.file else { return Ok(None) };
        let (reader, _) = Reader::open(disk, state.storage_id, &state.base, file)?;
        let first = self.chunk;
        let mut bytes = 0;
        while bytes < STEP_BYTES
            && let Some(chunk) = reader.chunk(self.chunk)?
        {
            self.chunk += 1;
            bytes += chunk.len() as u64;
        }
        reader.evict(first..self.chunk);
        Ok((bytes > 0).then_some(bytes))
    }
}
