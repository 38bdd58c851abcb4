//! Reading the log of a member that keeps only a tail of it in memory.

use mosaik_proto::{
    raft::{Log, LogIndex, Run, Stored},
    time::Instant,
};

use super::{Disk, DiskError, Part};

impl Disk {
    /// Removes the payloads of old commands from what was just loaded, and returns their weights.
    /// From now on, compaction deletes only [released](Self::release) entries.
    pub(crate) fn unload(&mut self, stored: &mut Stored, tail: u64) -> Vec<u64> {
        let base = stored.base.last;
        self.release(base.index);
        let mut log = Log::behind(base, 0);
        stored.runs.drain(..).for_each(|run| log.append(run));
        log.unload(tail, log.last().index, base.index);
        stored.runs.extend(log.runs().cloned());
        log.unloaded_weights(base.index)
    }

    /// Lets the store delete the entries up to `through` once a snapshot covers them.
    pub(crate) fn release(&mut self, through: LogIndex) {
        if let Some(synced) = &mut self.synced {
            synced.release(through);
        }
    }

    /// Reads durable entries, and returns when the read completes. There are no entries if the store
    /// does not have the first.
    pub(crate) fn read_log(
        &mut self,
        now: Instant,
        from: LogIndex,
        to: LogIndex,
        bytes: u64,
    ) -> (Instant, Result<Vec<Run>, DiskError>) {
        let result = match (self.flipped, self.broken) {
            (Some(Part::Log), _) => Err(DiskError::Damaged),
            (_, Some(DiskError::Io)) => Err(DiskError::Io),
            _ => Ok(self.synced.as_ref().map(|it| it.read(from, to, bytes)).unwrap_or_default()),
        };
        (self.end_of_work(now), result)
    }
}
