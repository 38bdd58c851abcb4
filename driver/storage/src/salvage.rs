//! Reads the intact prefix of a corrupt store: a snapshot, and the log up to the damage (STORE-85).
//!
//! An ordinary load refuses such a store, because a voter that silently lost entries would break
//! Raft's guarantees. This module serves the operator who has no better copy, and starts a new cluster
//! from what is left. It changes no file.
//!
//! Each record's checksum depends on all before it, so reading ends at the first bad one. But every
//! segment begins with a checkpoint, at which reading can resume. The segments thus fall into
//! *stretches* of valid records, with holes between them:
//!
//! ```text
//!  segments   [ 1 ][ 2  x····][ 3 ][ 4 ]      x: damage
//!  stretches  └── A ───┘      └── B ───┘
//! ```
//!
//! A state machine cannot skip commands, so the result is the newest intact snapshot and the one
//! stretch that continues it. If the snapshot lies in B, the damage costs nothing. If it lies in A,
//! B only tells how much was lost.
//!
//! Records and snapshot chunks carry their own checksums, so damage to a header or a sync mark costs
//! no entry. The entries are held in memory.

use std::collections::BTreeMap;

use mosaik_proto::raft::{Lineage, Log, LogIndex, Run, Snapshot, Term};

use super::{
    SnapshotReader, StoreError,
    commit_file::CommitFile,
    disk::Disk,
    hash_chain::Chain,
    quarantine::SetAside,
    record::Record,
    recovery::segment_numbers,
    scan::Scan,
    segment::{self, Segment},
    snapshot_file::Reader,
    state::{Misfit, State},
    verifier::Verifier,
};

/// What can be read of a store that is corrupt, or was set aside.
#[derive(derive_more::Debug)]
#[debug("Salvage {{ .. }}")]
pub struct Salvage {
    /// `None` if the store was set aside although it is intact.
    pub damage: Option<StoreError>,
    /// The position and membership at the start of the log.
    pub base: Snapshot,
    /// The latest term.
    pub term: Term,
    /// The snapshot at the base of the log.
    pub snapshot: Option<Box<dyn SnapshotReader>>,
    /// The entries up to the damage.
    pub runs: Vec<Run>,
    /// The number of later entries that the store is known to have had.
    pub lost_entries: u64,
}

/// Consecutive valid records, from a checkpoint to the next damage.
struct Stretch {
    /// The store's state after the records that were applied.
    state: State,
    /// All entries in the records, including those that a later snapshot covers.
    log: Log,
    /// The empty base of the log, if `log` has every entry from the first. It replaces a snapshot.
    origin: Option<Snapshot>,
    /// The hash chain after the last complete write.
    chain: Chain,
}

/// The sizes of the snapshot files that records refer to, by their numbers.
type Sizes = BTreeMap<u64, u64>;

impl Salvage {
    /// Reads the store in a directory if it is corrupt, or else the one that it has replaced,
    /// as long as it has no commands. Returns `None` if there is neither, or nothing is left of it.
    pub fn find(disk: &dyn Disk) -> Option<Self> {
        if let Some(damage) = Verifier::find_damage(disk) {
            return Self::read(disk, Some(damage));
        }
        // A member that finds its store corrupt sets it aside, and creates an empty one. Once that has
        // commands, it is the member's real state, and the old files must not come back.
        if !is_empty_replacement(disk).unwrap_or(false) {
            return None;
        }
        let old = most_complete(disk)?;
        Self::read(&old, Verifier::find_damage(&old))
    }

    /// Returns the lineage and the last index of a store's intact prefix, if that has a command.
    fn extent(disk: &dyn Disk) -> Option<(Lineage, LogIndex)> {
        let Self { base, runs, .. } = Self::read(disk, None)?;
        let has_commands = base.commands > 0 || runs.iter().any(|run| run.commands() > 0);
        has_commands.then(|| (base.lineage, runs.last().map_or(base.last, Run::end).index))
    }

    fn read(disk: &dyn Disk, damage: Option<StoreError>) -> Option<Self> {
        let names = disk.list().ok()?;
        let mut sizes = Sizes::new();
        let stretches = stretches(disk, &names, &mut sizes);
        let snapshot = newest_snapshot(disk, &names, &sizes);
        let base = match &snapshot {
            Some(reader) => reader.snapshot().clone(),
            // Without a snapshot, the state can only be rebuilt from the very first entry.
            None => stretches.iter().rev().find_map(|stretch| stretch.origin.clone())?,
        };
        // The latest one, because a later stretch may have overwritten the entries of an earlier.
        let continuing = stretches.iter().rfind(|stretch| stretch.continues(&base));
        let runs = continuing.map_or_else(Vec::new, |stretch| {
            stretch.log.slice(base.last.index.next(), LogIndex(u64::MAX), usize::MAX)
        });
        let last = runs.last().map_or(base.last, Run::end).index;
        // Two things may know of entries beyond the damage: the last stretch, and the file with the
        // commit point. Both can be behind, so the count is a lower bound.
        let newest = stretches.last().map(|stretch| &stretch.state);
        let committed = newest.and_then(|state| CommitFile::read(disk, state.storage_id));
        let known =
            newest.map(State::last).into_iter().chain(committed.map(|point| point.position));
        let lost_entries = known.map(|end| end.index.0.saturating_sub(last.0)).max().unwrap_or(0);
        let term = newest.map_or(base.last.term, |state| state.hard.term);
        let snapshot = snapshot.map(|reader| Box::new(reader) as Box<dyn SnapshotReader>);
        Some(Self { damage, base, term, snapshot, runs, lost_entries })
    }
}

/// STORE-92: returns the first store that was set aside and that no later one has caught up with. A
/// member may lose several replacements in a row, and then only the first store has its data.
pub(super) fn most_complete(disk: &dyn Disk) -> Option<SetAside<'_>> {
    SetAside::all(disk)
        .reduce(|best, later| if has_caught_up(&later, &best) { later } else { best })
}

fn has_caught_up(later: &dyn Disk, earlier: &dyn Disk) -> bool {
    let Some((lineage, last)) = Salvage::extent(later) else { return false };
    // The indexes of different lineages cannot be compared, and the member has left the earlier.
    Salvage::extent(earlier).is_none_or(|(other, end)| lineage != other || last >= end)
}

/// Returns true if a store has replaced a lost one, and has no commands.
fn is_empty_replacement(disk: &dyn Disk) -> Result<bool, StoreError> {
    let Some(mut scan) = Scan::open(disk)?.filter(Scan::is_replacement) else { return Ok(false) };
    Ok(!scan.has_commands()?)
}

/// Reads the valid records of all segments, oldest first.
fn stretches(disk: &dyn Disk, names: &[String], sizes: &mut Sizes) -> Vec<Stretch> {
    let mut stretches: Vec<Stretch> = Vec::new();
    for number in segment_numbers(names) {
        let before = stretches.last().map(|stretch| stretch.chain);
        let Some((mut segment, checkpoint)) = Segment::salvage(disk, number, before) else {
            continue;
        };
        // The chains are equal only if the stretch was read up to where this segment was begun.
        // Otherwise records are missing in between, and the checkpoint starts a new stretch.
        let continued = stretches.pop_if(|stretch| stretch.chain == segment.header.chain);
        let mut stretch = continued.unwrap_or_else(|| Stretch::at(checkpoint, segment.chain));
        stretch.read(&mut segment, sizes);
        stretches.push(stretch);
    }
    stretches
}

/// Opens the latest snapshot file that is intact. No record has to refer to it: a snapshot holds only
/// committed entries, and its record may follow the damage.
fn newest_snapshot(disk: &dyn Disk, names: &[String], sizes: &Sizes) -> Option<Reader> {
    let mut numbers: Vec<_> =
        names.iter().filter_map(|name| segment::number_of(name, ".snap")).collect();
    numbers.sort_unstable();
    let intact = |number| {
        let reader = Reader::salvage(disk, number)?;
        // A file that was cut off after a chunk passes all checksums. Only a record can reveal that.
        sizes.get(&number).is_none_or(|bytes| *bytes == reader.bytes()).then_some(reader)
    };
    numbers.into_iter().rev().find_map(intact)
}

impl Stretch {
    fn at(state: State, chain: Chain) -> Self {
        Self { log: Log::behind(state.last(), 0), state, origin: None, chain }
    }

    /// Applies the complete writes of a segment, up to its first invalid record.
    ///
    /// A write is atomic. Half of one, such as a truncation without the entries that replace the
    /// removed ones, is a state that the store never had.
    fn read(&mut self, segment: &mut Segment, sizes: &mut Sizes) {
        let mut write = Vec::new();
        loop {
            // Between two writes, note what a later segment or a snapshot is compared with.
            if write.is_empty() {
                self.chain = segment.chain;
                sizes.extend(self.state.file.as_ref().map(|file| (file.number, file.bytes)));
                if self.state.base.last.index == LogIndex(0) && self.log.base().index == LogIndex(0)
                {
                    self.origin = Some(self.state.base.clone());
                }
            }
            let Ok(Some((record, is_last))) = segment.next() else { return };
            write.push(record);
            if is_last && write.drain(..).try_for_each(|record| self.apply(record)).is_err() {
                return;
            }
        }
    }

    /// Applies a record to `state`, and keeps `log` ending at the same entry. Unlike the store, `log`
    /// ignores a compaction: if that snapshot is damaged, an older one needs the entries.
    fn apply(&mut self, record: Record) -> Result<(), Misfit> {
        record.apply_to(&mut self.state)?;
        let last = self.state.last();
        match record {
            Record::Run(run) => self.log.append(run),
            Record::Truncate(from) if from > self.log.base().index => self.log.truncate(from),
            Record::Reset(..) => (self.log, self.origin) = (Log::behind(last, 0), None),
            _ => {}
        }
        // A snapshot or a truncation has removed all entries that were read.
        if self.log.last() != last {
            (self.log, self.origin) = (Log::behind(last, 0), None);
        }
        Ok(())
    }

    /// Returns true if the entries after `base` are those of this log. Within a lineage, logs that
    /// agree on an entry's index and term agree on all before it (Raft, §5.3).
    fn continues(&self, base: &Snapshot) -> bool {
        self.state.base.lineage == base.lineage
            && self.log.term_at(base.last.index) == Some(base.last.term)
    }
}
