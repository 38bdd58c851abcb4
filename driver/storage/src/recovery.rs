//! Crash recovery: replays the write-ahead log, truncates a torn tail and detects corruption.

use std::{collections::VecDeque, ops::RangeInclusive};

use mosaik_proto::raft::{LogIndex, Run};

use super::{
    Loaded, LogReader, StoreError,
    active_segment::{Active, Open, initialize},
    contents::{Contents, Fold},
    disk::{Disk, DiskFile, remove},
    error::Damage,
    full_io::{read_full, write_full},
    hash_chain::Chain,
    log_index::{Place, RecordIndex},
    memory::storage_id_of,
    quarantine,
    record::Record,
    removed_files::RemovedFiles,
    segment::{self, Header, Segment, SyncMark, is_ours},
    snapshot_file::Reader,
    state::State,
};

/// The number of bytes that are copied at once.
const COPY: usize = 64 * 1024;

/// Opens the store in a directory, or creates one. `staged` names a snapshot file that must be
/// kept. With a `reader`, only a tail of the log is loaded (STORE-42).
pub(super) fn recover(
    disk: &dyn Disk,
    staged: Option<&str>,
    reader: Option<&LogReader>,
) -> Result<(Open, Loaded), StoreError> {
    // STORE-19: sync the directory, so that files which are written from now on survive a power
    // failure.
    disk.sync_names().map_err(StoreError::io("syncing the directory"))?;
    let names = disk.list().map_err(StoreError::io("listing the directory"))?;
    let numbers = segment_numbers(&names);
    let (contents, mut sealed, active, cut) = if numbers.is_empty() {
        // STORE-20: a log that once existed and is missing is reported as corrupt, not recreated.
        if disk.was_begun() {
            return Err(StoreError::damaged(&segment::name(1), 0, Damage::Gone));
        }
        let state = State::new(storage_id_of(disk.entropy()));
        let active = initialize(disk, 1, &state)?;
        if let Some(reader) = reader {
            reader.on_recovered(RecordIndex::default(), LogIndex(0), Vec::new());
        }
        (Contents::at(state), VecDeque::new(), active, 0)
    } else {
        read(disk, &numbers, reader)?
    };
    let first = sealed.front().map_or(active.header.number, |(number, _)| *number);
    let missing = || StoreError::damaged(&segment::name(first), 0, Damage::Entries);
    let stored = contents.stored().ok_or_else(missing)?;
    let state = contents.state;
    if let Some(file) = &state.file {
        let (reader, root) = Reader::open(disk, state.storage_id, &state.base, file)?;
        reader.verify(root, file)?;
    }
    let left = unused_files(&names, first..=active.header.number, &state, staged).into_iter();
    if state.is_replacement() && state.boot == 0 {
        // The crash came before these files were renamed.
        quarantine::set_aside(disk, left, first);
    } else {
        left.for_each(|name| remove(disk, name));
    }
    let next_snapshot = next_snapshot(&names);
    let loaded = Loaded {
        storage_id: state.storage_id,
        boot: state.boot,
        boots: state.boots.clone(),
        stored,
        snapshot: state.file.as_ref().map(|file| file.bytes),
        fresh: state.boot == 0,
        cut,
    };
    sealed.shrink_to_fit();
    let open = Open {
        reader: reader.cloned(),
        state,
        active,
        sealed,
        next_snapshot,
        writing: None,
        stale: Vec::new(),
        removed: RemovedFiles::default(),
    };
    Ok((open, loaded))
}

/// The segments and snapshots among these files that a log does not need.
pub(super) fn unused_files<'a>(
    names: &'a [String],
    segments: RangeInclusive<u64>,
    state: &State,
    staged: Option<&str>,
) -> Vec<&'a String> {
    let is_used = |name: &str| {
        segment::number_of(name, ".wal").is_some_and(|number| segments.contains(&number))
            || state.file.as_ref().is_some_and(|file| file.name() == name)
            || staged == Some(name)
    };
    names.iter().filter(|name| is_ours(name) && !is_used(name)).collect()
}

/// A number above those of all snapshots among these files.
pub(super) fn next_snapshot(names: &[String]) -> u64 {
    let snapshots = names
        .iter()
        .filter_map(|name| segment::number_of(name.strip_suffix(".tmp").unwrap_or(name), ".snap"));
    snapshots.max().map_or(1, |highest| highest.saturating_add(1))
}

/// The numbers of the segments among these files, in ascending order.
pub(super) fn segment_numbers(names: &[String]) -> Vec<u64> {
    let mut numbers: Vec<u64> =
        names.iter().filter_map(|name| segment::number_of(name, ".wal")).collect();
    numbers.sort_unstable();
    numbers
}

type Read = (Contents, VecDeque<(u64, LogIndex)>, Active, u64);

/// Replays the live segments, and repairs the tail of the last one.
fn read(disk: &dyn Disk, numbers: &[u64], reader: Option<&LogReader>) -> Result<Read, StoreError> {
    let mut index = RecordIndex::default();
    let mut segments = open_segments(disk, numbers)?;
    let mut sealed = VecDeque::new();
    let mut replay: Option<Replay<Contents>> = None;
    while let Some(mut segment) = segments.pop() {
        let last = segments.is_empty();
        let mut now = Replay::begin(replay.take(), &mut segment)?;
        now.contents.tail = reader.map(LogReader::tail);
        now.read(&mut segment, last, |run, place| index.push(run, place))?;
        if now.reset {
            sealed.iter_mut().for_each(|(_, highest)| *highest = LogIndex(0));
        }
        if last {
            // This precedes the repair, so that the log can be read on a disk that cannot be written.
            if let Some(reader) = reader {
                let base = now.contents.state.base.last.index;
                reader.on_recovered(index, base, now.contents.unloaded_weights());
            }
            let (contents, active, cut) = now.end(segment)?;
            return Ok((contents, sealed, active, cut));
        }
        sealed.push_back((segment.header.number, now.highest));
        replay = Some(now);
    }
    unreachable!("there is a segment")
}

/// Opens the consecutive segments that end with the newest, and returns them newest first. Segments
/// before a gap or before the store's first segment are left over from a compaction or a wipe; if
/// one were needed, recovery would report missing entries.
pub(super) fn open_segments(disk: &dyn Disk, numbers: &[u64]) -> Result<Vec<Segment>, StoreError> {
    let mut segments: Vec<Segment> = Vec::new();
    for number in numbers.iter().rev() {
        let newer = segments.last().map(|segment| segment.header.clone());
        if newer.as_ref().is_some_and(|newer| newer.founding || newer.number != number + 1) {
            break;
        }
        let name = segment::name(*number);
        let file = disk.open(&name).map_err(StoreError::io("opening a segment"))?;
        let segment = Segment::open(name, file)?;
        let Header { founding, number: own, storage_id, chain } = segment.header;
        let follows = newer.is_none_or(|newer| newer.storage_id == storage_id);
        if own != *number || !follows || founding && chain != Chain::founding(storage_id) {
            return Err(segment.damaged(Damage::Header));
        }
        segments.push(segment);
    }
    Ok(segments)
}

/// The progress of replaying a log's segments.
pub(super) struct Replay<F> {
    pub(super) contents: F,
    chain: Chain,
    /// The highest log index in the current segment, and whether that segment resets the log.
    highest: LogIndex,
    reset: bool,
    /// The offset after the last complete write in the current segment, and the hash chain there.
    whole: (u64, Chain),
}

impl<F: Fold> Replay<F> {
    /// Starts a segment, and checks that its checkpoint matches the state of the earlier segments.
    pub(super) fn begin(before: Option<Self>, segment: &mut Segment) -> Result<Self, StoreError> {
        let Some((Record::Checkpoint(state), true)) = segment.next()? else {
            return Err(segment.damaged(Damage::Record));
        };
        let contents = match before {
            None if state.storage_id == segment.header.storage_id => F::at(*state),
            Some(Self { contents, chain, .. })
                if chain == segment.header.chain && *contents.state() == *state =>
            {
                contents
            }
            _ => return Err(segment.damaged(Damage::Sequence)),
        };
        let whole = (segment.at, segment.chain);
        Ok(Self { contents, chain: segment.chain, highest: LogIndex(0), reset: false, whole })
    }

    /// STORE-06: replays a segment. Records must be valid up to the sync mark, and up to the end of
    /// the file in all segments but the last. `found` gets the runs of complete writes.
    pub(super) fn read(
        &mut self,
        segment: &mut Segment,
        last: bool,
        mut found: impl FnMut(&Run, Place),
    ) -> Result<(), StoreError> {
        let both = segment.marks.iter().all(Option::is_some);
        let mark = segment.mark().filter(|_| last || both);
        let mark = mark.ok_or_else(|| segment.damaged(Damage::Marks))?;
        let mut marked = self.is_at(&mark);
        let mut group = Vec::new();
        let mut place = segment.place();
        while let Some((record, end)) = segment.next()? {
            match &record {
                Record::Run(run) => self.highest = self.highest.max(run.end().index),
                Record::Reset(..) => (self.highest, self.reset) = (LogIndex(0), true),
                _ => {}
            }
            group.push((record, std::mem::replace(&mut place, segment.place())));
            if end {
                let applied = group.drain(..).try_for_each(|(record, place)| {
                    if let Record::Run(run) = &record {
                        found(run, place);
                    }
                    self.contents.apply(record)
                });
                applied.map_err(|_| segment.damaged(Damage::Sequence))?;
                self.whole = (segment.at, segment.chain);
                self.chain = segment.chain;
                marked |= self.is_at(&mark);
            }
        }
        marked.ok_or_else(|| segment.damaged(Damage::Record))?;
        let sealed = segment.at == segment.length && group.is_empty() && self.is_at(&mark);
        if last || sealed { Ok(()) } else { Err(segment.damaged(Damage::Length)) }
    }

    fn is_at(&self, mark: &SyncMark) -> bool {
        self.whole.0 == mark.at && self.whole.1.0 == mark.chain
    }
}

impl Replay<Contents> {
    /// Truncates the torn tail of the last segment, and makes everything before it durable.
    ///
    /// STORE-08: valid records after the sync mark may exist only in the page cache after a failed
    /// sync, so they are written again.
    fn end(self, segment: Segment) -> Result<(Contents, Active, u64), StoreError> {
        let (at, chain) = self.whole;
        let cut = torn(&*segment.file, at, segment.length)?;
        let Segment { header, file, marks, length, .. } = segment;
        let newest = usize::from(marks[1] > marks[0]);
        let before = marks[newest].expect("the segment was read during recovery");
        let slot = 1 - newest;
        let repairing = || StoreError::io("repairing the log");
        rewrite(&*file, before.at, at)?;
        if length > at {
            file.set_length(at).map_err(repairing())?;
        }
        // STORE-04: a power failure could tear both marks, unless this one is durable first.
        header.write_mark(&*file, newest, before)?;
        file.sync().map_err(repairing())?;
        // Always rewrite the length and the sync mark: they too may exist only in the page cache,
        // and a sync does not retry pages that failed earlier. Setting the same length would be a
        // no-op, so extend the file first.
        file.set_length(at + 1).and_then(|()| file.set_length(at)).map_err(repairing())?;
        let mark = SyncMark { count: before.count + 1, at, chain: chain.0 };
        header.write_mark(&*file, slot, mark)?;
        file.sync().map_err(repairing())?;
        let active = Active {
            header,
            file,
            buffer: Vec::new(),
            buffer_at: at,
            length: at,
            chain,
            highest: self.highest,
            dirty: false,
            boots: false,
            mark,
            slot: newest,
            mark_synced: true,
        };
        Ok((self.contents, active, cut))
    }
}

/// Returns the size of the torn tail: the bytes from `at` to the last non-zero byte.
fn torn(file: &dyn DiskFile, at: u64, length: u64) -> Result<u64, StoreError> {
    let mut torn = 0;
    copy(file, at, length, |place, bytes| {
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            torn = place + last as u64 + 1 - at;
        }
        Ok(())
    })?;
    Ok(torn)
}

/// Writes this range of the file again, so that the next sync includes it.
fn rewrite(file: &dyn DiskFile, from: u64, to: u64) -> Result<(), StoreError> {
    copy(file, from, to, |at, bytes| {
        write_full(file, bytes, at).map_err(StoreError::io("repairing the log"))
    })
}

pub(super) fn copy(
    file: &dyn DiskFile,
    from: u64,
    to: u64,
    mut take: impl FnMut(u64, &[u8]) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut bytes = vec![0; COPY];
    let mut at = from;
    while at < to {
        let count = COPY.min((to - at) as usize);
        let read = read_full(file, &mut bytes[..count], at);
        let read = read.map_err(StoreError::io("reading a segment"))?;
        if read == 0 {
            break;
        }
        take(at, &bytes[..read])?;
        at += read as u64;
    }
    Ok(())
}
