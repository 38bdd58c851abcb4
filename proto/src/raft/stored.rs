//! A member's persistent state, and how writes change it.

use alloc::vec::Vec;

use super::{HardState, LogIndex, Position, Run, Snapshot, Write};

/// The persistent state that a member starts from.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The current term and vote.
    pub hard: HardState,
    /// The snapshot that precedes the first log entry.
    pub base: Snapshot,
    /// The log entries after `base`.
    pub runs: Vec<Run>,
}

impl Stored {
    /// Applies a write. The writes of a member, applied in order to [`Stored::default`], give the
    /// state from which it restarts.
    ///
    /// # Errors
    /// [`InvalidWrite`] if the result would not be a valid log, for example because an earlier
    /// write is missing. Nothing changes then.
    pub fn apply(&mut self, write: Write) -> Result<(), InvalidWrite> {
        self.check(&write)?;
        if let Some(base) = write.reset {
            self.base = base;
            self.runs.clear();
        }
        if let Some(from) = write.truncate {
            self.runs.truncate(self.runs.partition_point(|run| run.first < from));
            if let Some(run) = self.runs.pop_if(|run| run.end().index >= from) {
                let kept = (from.0 - run.first.0) as u32;
                self.runs.push(run.split(kept).0);
            }
        }
        self.runs.extend(write.runs);
        self.hard = write.hard.unwrap_or(self.hard);
        Ok(())
    }

    /// Makes a snapshot the base of the log, and drops the entries that it covers. Later entries stay
    /// if the log has the snapshot's last entry. A snapshot that is not newer than the base changes nothing.
    pub fn compact(&mut self, snapshot: Snapshot) {
        let last = snapshot.last;
        if last.index <= self.base.last.index {
            return;
        }
        let covered = self.runs.partition_point(|run| run.first <= last.index);
        let mut later = self.runs.split_off(covered);
        match self.runs.pop().filter(|run| run.term == last.term) {
            Some(run) if run.end().index > last.index => {
                let count = (last.index.next().0 - run.first.0) as u32;
                later.insert(0, run.split(count).1);
            }
            Some(_) => {}
            None => later.clear(),
        }
        (self.base, self.runs) = (snapshot, later);
    }

    fn check(&self, write: &Write) -> Result<(), InvalidWrite> {
        let (base, runs) = match &write.reset {
            Some(reset) => (reset.last, &[][..]),
            None => (self.base.last, &self.runs[..]),
        };
        let mut last = runs.last().map_or(base, Run::end);
        if let Some(from) = write.truncate.filter(|from| *from <= last.index) {
            (from > base.index).ok_or(InvalidWrite::TruncatesSnapshot { from, base })?;
            let kept = &runs[..runs.partition_point(|run| run.first < from)];
            let term = kept.last().map_or(base.term, |run| run.term);
            last = Position { term, index: from.prev() };
        }
        for run in &write.runs {
            let first = Position { term: run.term, index: run.first };
            if first.index != last.index.next() || first.term < last.term {
                return Err(InvalidWrite::OutOfOrder { first, last });
            }
            run.is_valid().ok_or(InvalidWrite::Malformed { first })?;
            last = run.end();
        }
        Ok(())
    }
}

/// Why a write does not fit the stored log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum InvalidWrite {
    /// The entry `first` does not follow `last`, the end of the log.
    #[error("entry {first:?} does not follow {last:?}: a write is missing, repeated or reordered")]
    OutOfOrder { first: Position, last: Position },
    /// The write removes the entries `from` an index that the snapshot up to `base` covers.
    #[error("cannot truncate the log from {from:?}: the snapshot covers it up to {base:?}")]
    TruncatesSnapshot { from: LogIndex, base: Position },
    /// The run that starts at `first` does not hold as many complete entries as it counts.
    #[error("the entries from {first:?} are malformed")]
    Malformed { first: Position },
}
