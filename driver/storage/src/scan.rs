//! Reads a store without locking or changing it, even while its owner appends and compacts (STORE-23).
//!
//! The files are opened first, so compaction cannot take them away. One pass over the segments finds
//! the final state and the truncations; a second one yields the entries that survived.

use mosaik_proto::{
    groups::CommitPoint,
    limits,
    raft::{Log, LogIndex, Position, Run, Snapshot, Stored, Term},
};

use super::{
    Copied, Damage, Loaded, SnapshotReader, StoreError,
    commit_file::CommitFile,
    contents::Fold,
    disk::Disk,
    record::Record,
    recovery::{Replay, open_segments, segment_numbers},
    segment::Segment,
    snapshot_file::Reader,
    state::{Misfit, State},
};

/// A read-only, consistent view of a store, for backups.
#[derive(derive_more::Debug)]
#[debug("Scan {{ .. }}")]
pub struct Scan {
    /// The position and membership at the start of the log.
    pub base: Snapshot,
    /// The latest term.
    pub term: Term,
    /// The last entry that is known to be committed.
    pub committed: LogIndex,
    /// The snapshot at the base of the log.
    pub snapshot: Option<Box<dyn SnapshotReader>>,
    outline: Outline,
    /// The segments that the second pass has not finished, oldest last.
    segments: Vec<Segment>,
    /// The number of run records read in the second pass.
    runs: u64,
}

/// The contents of a store that cannot be written. Not a stable API.
#[derive(derive_more::Debug)]
#[debug("ReadOnly {{ loaded: {loaded:?}, .. }}")]
pub struct ReadOnly {
    /// The log and its metadata.
    pub loaded: Loaded,
    /// The snapshot at the base of the log.
    pub snapshot: Option<Box<dyn SnapshotReader>>,
    pub(super) commit: Option<CommitPoint>,
    pub(super) copied: Option<Copied>,
}

impl Scan {
    /// Opens the files and runs the first pass. Returns `None` if the directory has no log.
    pub fn open(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        // Retry, because a file that changes while it is being opened looks corrupt or missing.
        let mut attempts = (1..limits::BACKUP_ATTEMPTS).map(|_| Self::try_open(disk));
        attempts.find(|scan| matches!(scan, Ok(Some(_)))).unwrap_or_else(|| Self::try_open(disk))
    }

    fn try_open(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        let names = disk.list().map_err(StoreError::io("listing the directory"))?;
        let mut segments = open_segments(disk, &segment_numbers(&names))?;
        let snapshots = names.iter().filter(|name| name.ends_with(".snap"));
        let snapshots: Vec<_> =
            snapshots.filter_map(|name| Some((name, disk.open(name).ok()?))).collect();
        // Read the commit point before the log, so that the log contains that entry.
        let point = segments.first().and_then(|it| CommitFile::read(disk, it.header.storage_id));
        let mut replay: Option<Replay<Outline>> = None;
        for (newer, segment) in segments.iter_mut().enumerate().rev() {
            let mut next = Replay::begin(replay.take(), segment)?;
            next.read(segment, newer == 0, |_, _| {})?;
            segment.rewind();
            replay = Some(next);
        }
        let Some(Replay { contents: outline, .. }) = replay else { return Ok(None) };
        let State { storage_id, base, file, hard, .. } = outline.state.clone();
        outline.check_complete()?;
        let snapshot = file.map(|file| {
            let (reader, _) = match snapshots.into_iter().find(|(name, _)| **name == file.name()) {
                Some((_, opened)) => Reader::of(opened.into(), storage_id, &base, &file)?,
                None => Reader::open(disk, storage_id, &base, &file)?,
            };
            Ok(Box::new(reader) as Box<dyn SnapshotReader>)
        });
        let snapshot = snapshot.transpose()?;
        let point = point.filter(|point| point.lineage == base.lineage);
        let committed = point.map_or(base.last.index, |point| point.position.index);
        Ok(Some(Self { base, term: hard.term, committed, snapshot, outline, segments, runs: 0 }))
    }

    /// Returns the boot numbers that the store has recorded.
    pub fn boots(&self) -> &[(mosaik_proto::raft::ReplicaId, u64)] {
        &self.outline.state.boots
    }

    /// Returns true if the store has replaced a corrupt or rolled-back one.
    pub(super) fn is_replacement(&self) -> bool {
        self.outline.state.is_replacement()
    }

    /// Reads entries until it finds a command, unless the snapshot has one.
    pub fn has_commands(&mut self) -> Result<bool, StoreError> {
        let mut found = self.base.commands > 0;
        while !found && let Some(run) = self.next_run()? {
            found = run.commands() > 0;
        }
        Ok(found)
    }

    /// Reads all entries.
    pub(super) fn load(mut self, disk: &dyn Disk) -> Result<ReadOnly, StoreError> {
        let runs = std::iter::from_fn(|| self.next_run().transpose()).collect::<Result<_, _>>()?;
        let State { storage_id, boot, boots, hard, base, file, .. } = self.outline.state;
        let (stored, snapshot) = (Stored { hard, base, runs }, file.map(|file| file.bytes));
        let loaded = Loaded { storage_id, boot, boots, stored, snapshot, fresh: boot == 0, cut: 0 };
        let commit = CommitFile::read(disk, storage_id);
        Ok(ReadOnly { loaded, snapshot: self.snapshot, commit, copied: None })
    }

    /// Returns the next run of entries after the snapshot.
    pub fn next_run(&mut self) -> Result<Option<Run>, StoreError> {
        while self.runs < self.outline.runs {
            let gone = || StoreError::damaged("the log", 0, Damage::Entries);
            match self.segments.last_mut().ok_or_else(gone)?.next()? {
                Some((Record::Run(run), _)) => {
                    self.runs += 1;
                    let kept = self.outline.kept_through(self.runs);
                    if let Some(run) = clip(run, self.base.last.index.next(), kept) {
                        return Ok(Some(run));
                    }
                }
                Some(_) => {}
                None => drop(self.segments.pop()),
            }
        }
        Ok(None)
    }
}

/// The entries of a run within `from..=to`.
pub(super) fn clip(run: Run, from: LogIndex, to: LogIndex) -> Option<Run> {
    let from = from.max(run.first);
    let mut log = Log::behind(Position { term: run.term, index: run.first.prev() }, 0);
    log.append(run);
    log.slice(from, to, usize::MAX).pop()
}

/// The result of the first pass: everything except the entries.
pub(super) struct Outline {
    state: State,
    /// The last log index whose entry was in a segment that has been removed.
    missing: LogIndex,
    runs: u64,
    /// The log truncations, each as the number of earlier run records and the last entry that it
    /// kept. Both values increase.
    cuts: Vec<(u64, LogIndex)>,
}

impl Outline {
    /// Fails unless the segments have all entries after the snapshot.
    pub(super) fn check_complete(&self) -> Result<(), StoreError> {
        if self.missing > self.state.base.last.index {
            return Err(StoreError::damaged("the log", 0, Damage::Entries));
        }
        Ok(())
    }

    /// The last entry that survived all truncations after run record `number`, counted from 1.
    fn kept_through(&self, number: u64) -> LogIndex {
        let next = self.cuts.partition_point(|(runs, _)| *runs < number);
        self.cuts.get(next).map_or(LogIndex(u64::MAX), |(_, kept)| *kept)
    }
}

impl Fold for Outline {
    fn at(state: State) -> Self {
        Self { missing: state.last().index, state, runs: 0, cuts: Vec::new() }
    }

    fn state(&self) -> &State {
        &self.state
    }

    fn apply(&mut self, record: Record) -> Result<(), Misfit> {
        let before = self.state.last().index;
        record.apply_to(&mut self.state)?;
        self.runs += u64::from(matches!(record, Record::Run(_)));
        let last = self.state.last().index;
        if last < before {
            self.missing = self.missing.min(last);
            self.cuts.truncate(self.cuts.partition_point(|(_, kept)| *kept < last));
            self.cuts.push((self.runs, last));
        }
        Ok(())
    }
}
