//! The log as it grows: its state, its segments, and the one that is written to.

use std::collections::VecDeque;

use mosaik_proto::{
    limits,
    raft::{LogIndex, Snapshot},
};

use super::{
    StoreError,
    chain::Chain,
    disk::{self, Disk, DiskFile, write_full},
    record::Record,
    segment::{self, Header, Mark, RECORDS_AT},
    snapshot_file::Writer,
    state::State,
};

/// A store that is open, as far as it is in memory.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) state: State,
    pub(super) active: Active,
    /// Segments before the active one, and the highest entry that each was given.
    pub(super) sealed: VecDeque<(u64, LogIndex)>,
    pub(super) next_snapshot: u64,
    pub(super) writing: Option<Writer>,
    /// Files that nothing refers to once everything taken is durable.
    pub(super) stale: Vec<String>,
}

impl Open {
    pub(super) fn put(
        &mut self,
        records: impl Iterator<Item = Record>,
        segment_bytes: u64,
        disk: &dyn Disk,
    ) -> Result<(), StoreError> {
        if !self.active.dirty && self.active.buffer_at >= segment_bytes {
            self.roll(disk)?;
        }
        let mut records = records.peekable();
        while let Some(record) = records.next() {
            record.apply_to(&mut self.state).map_err(StoreError::Misfit)?;
            self.active.push(&record, records.peek().is_none())?;
        }
        Ok(())
    }

    /// Resets the log. Everything before the reset is of no use once that is durable.
    pub(super) fn reset(&mut self, snapshot: &Snapshot, is_staged: bool) -> Result<(), StoreError> {
        if !is_staged && snapshot.last.index.0 > 0 {
            return Err(StoreError::NoSnapshot(snapshot.last));
        }
        self.outdate_snapshot();
        self.sealed.iter_mut().for_each(|(_, highest)| *highest = LogIndex(0));
        self.active.highest = LogIndex(0);
        Ok(())
    }

    pub(super) fn outdate_snapshot(&mut self) {
        self.stale.extend(self.state.file.as_ref().map(|file| file.name()));
    }

    /// Makes everything durable: one append, one sync, one mark.
    pub(super) fn sync(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        if self.active.dirty {
            self.active.sync()?;
            self.sweep(disk);
        }
        Ok(())
    }

    /// STORE-11: removes files that nothing durable refers to any more, oldest segments first.
    pub(super) fn sweep(&mut self, disk: &dyn Disk) {
        let base = self.state.base.last.index;
        while let Some((number, _)) = self.sealed.pop_front_if(|(_, highest)| *highest <= base) {
            self.stale.push(segment::name(number));
        }
        self.stale.drain(..).for_each(|name| disk::remove(disk, &name));
    }

    /// Ends the active segment and begins the next.
    fn roll(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        self.active.finish()?;
        let Header { number, seat, .. } = self.active.header;
        let header = Header { founding: false, number: number + 1, seat, chain: self.active.chain };
        let next = create(disk, header, &self.state)?;
        self.sealed.push_back((number, self.active.highest));
        self.active = next;
        Ok(())
    }
}

/// The segment that grows.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) header: Header,
    pub(super) file: Box<dyn DiskFile>,
    /// Records that are framed and not yet written, and their place in the file.
    pub(super) buffer: Vec<u8>,
    pub(super) buffer_at: u64,
    pub(super) length: u64,
    /// The chain behind everything framed.
    pub(super) chain: Chain,
    pub(super) highest: LogIndex,
    /// True while something is written or framed and not synced.
    pub(super) dirty: bool,
    /// The mark that was written last, the slot for the next, and whether it was synced.
    pub(super) mark: Mark,
    pub(super) slot: usize,
    pub(super) mark_synced: bool,
}

impl Active {
    fn push(&mut self, record: &Record, end: bool) -> Result<(), StoreError> {
        self.dirty = true;
        let rest = record.frame(end, &mut self.chain, &mut self.buffer)?;
        if let Record::Run(run) = record {
            self.highest = self.highest.max(run.end().index);
        }
        if !rest.is_empty() || self.buffer.len() >= SPILL {
            self.flush()?;
            write_full(&*self.file, rest, self.buffer_at).map_err(StoreError::io(WRITING))?;
            self.buffer_at += rest.len() as u64;
            self.length = self.length.max(self.buffer_at);
        }
        Ok(())
    }

    /// Hands what is framed to the operating system.
    fn flush(&mut self) -> Result<(), StoreError> {
        write_full(&*self.file, &self.buffer, self.buffer_at).map_err(StoreError::io(WRITING))?;
        self.buffer_at += self.buffer.len() as u64;
        self.length = self.length.max(self.buffer_at);
        self.buffer.clear();
        Ok(())
    }

    /// Fills the file up with zeros, in steps, so that the syncs of small batches need not change
    /// its length. Steps grow with the file: a busy log has larger batches, and an idle one stays small.
    fn pad(&mut self) {
        let end = self.buffer_at + self.buffer.len() as u64;
        if end > self.length && !self.buffer.is_empty() {
            let grown = (end + (end / 8).min(AHEAD)).next_multiple_of(limits::SEGMENT_STEP);
            self.buffer.resize(self.buffer.len() + (grown - end) as usize, 0);
        }
    }

    pub(super) fn sync(&mut self) -> Result<(), StoreError> {
        let end = self.buffer_at + self.buffer.len() as u64;
        self.pad();
        self.flush()?;
        self.buffer_at = end;
        self.file.sync().map_err(StoreError::io("syncing the log"))?;
        self.dirty = false;
        // STORE-04: the mark goes to disk with the next sync.
        let count = self.mark.count + 1;
        self.mark = Mark { count, at: self.buffer_at, chain: self.chain.0 };
        self.header.write_mark(&*self.file, self.slot, self.mark)?;
        self.slot = 1 - self.slot;
        self.mark_synced = false;
        Ok(())
    }

    pub(super) fn sync_mark(&mut self) -> Result<(), StoreError> {
        if !self.mark_synced {
            self.file.sync().map_err(StoreError::io("syncing the mark"))?;
            self.mark_synced = true;
        }
        Ok(())
    }

    /// Cuts off the zeros, and makes the last mark durable.
    pub(super) fn finish(&mut self) -> Result<(), StoreError> {
        if self.length > self.buffer_at {
            self.file.set_length(self.buffer_at).map_err(StoreError::io("cutting the log"))?;
            self.length = self.buffer_at;
            self.mark_synced = false;
        }
        self.sync_mark()
    }
}

/// Begins a store.
pub(super) fn found(disk: &dyn Disk, number: u64, state: &State) -> Result<Active, StoreError> {
    let seat = state.seat;
    let header = Header { founding: true, number, seat, chain: Chain::founding(seat) };
    create(disk, header, state)
}

/// STORE-10: begins a segment, which has its name only when it is whole.
fn create(disk: &dyn Disk, header: Header, state: &State) -> Result<Active, StoreError> {
    let making = || StoreError::io("beginning a segment");
    let mut records = Vec::new();
    let mut chain = header.chain;
    let checkpoint = Record::Checkpoint(Box::new(state.clone()));
    checkpoint.frame(true, &mut chain, &mut records)?;
    let length = RECORDS_AT + records.len() as u64;
    let mark = Mark { count: 1, at: length, chain: chain.0 };
    let mut bytes = header.pages(mark);
    bytes.append(&mut records);
    let name = segment::name(header.number);
    let temporary = format!("{name}.tmp");
    let file = disk.create(&temporary).map_err(making())?;
    write_full(&*file, &bytes, 0).map_err(making())?;
    file.sync().map_err(making())?;
    disk.rename(&temporary, &name).map_err(making())?;
    disk.sync_names().map_err(making())?;
    Ok(Active {
        header,
        file,
        buffer: Vec::new(),
        buffer_at: length,
        length,
        chain,
        highest: LogIndex(0),
        dirty: false,
        mark,
        slot: 0,
        mark_synced: true,
    })
}

/// Framed records are handed to the operating system from this size on.
const SPILL: usize = 1024 * 1024;

/// Most zeros by which a file grows beyond one step.
const AHEAD: u64 = 1024 * 1024;

const WRITING: &str = "writing the log";
