//! Two files that keep room for removals and compaction, in case the disk fills up (STORE-52).
//!
//! Their contents are never read and need no sync, so none of their errors fails the store. Space is
//! released by removing a file, because truncation frees nothing on a copy-on-write file system.

use std::{io, ops::Range, sync::Arc};

use mosaik_proto::{
    internal::{
        admission::Account,
        compaction::{reserve_bytes, room_needed},
    },
    limits,
};

use super::{active_segment::Open, disk::Disk, full_io::write_full, segment, space::Space};

/// Each file has half of the reserve. The last is released first.
const NAMES: [&str; 2] = ["reserve", "reserve.2"];

/// Sizes the reserve of a store, and keeps its [`Space`] up to date.
#[derive(Debug, Default)]
pub(super) struct Reserve {
    pub(super) space: Arc<Space>,
    lengths: [u64; 2],
    /// The size of the sealed segments, and the number of the active one and their count at the time.
    sealed: (u64, (u64, usize)),
}

impl Reserve {
    /// Finds the reserve of a store that is about to be opened.
    pub(super) fn on_load(&mut self, disk: &dyn Disk) {
        if !self.space.is_subscribed() {
            return;
        }
        self.space.join_volume(disk);
        self.lengths = NAMES.map(|name| length(disk, name));
        self.space.change(|account| account.set_reserve(self.bytes()));
        if self.space.read(Account::is_claimed) {
            self.shrink(disk, 0);
        }
    }

    /// Releases half of the reserve for the writes that have failed. The rest waits for a claim.
    pub(super) fn on_full(&mut self, disk: &dyn Disk) {
        if self.bytes() > 0 && self.space.change(Account::spend_reserve) {
            self.release_half(disk);
        } else if self.space.read(Account::is_claimed) {
            self.shrink(disk, 0);
        }
        self.space.measure_again();
    }

    /// Releases the reserve if the snapshot that is about to be written needs it, and then fits.
    pub(super) fn before_snapshot(&mut self, disk: &dyn Disk) {
        self.space.with_volume(Account::restart_snapshot);
        if self.bytes() == 0 {
            return;
        }
        let (live, free) = (self.space.read(Account::live), self.space.free());
        if free < room_needed(live) - reserve_bytes(live) && live <= free + self.bytes() {
            self.space.change(Account::spend_reserve);
            self.shrink(disk, 0);
        }
    }

    /// Follows the size of the store. A busy store is measured only if that has changed.
    pub(super) fn update(&mut self, disk: &dyn Disk, open: &Open, idle: bool) {
        if !self.space.is_subscribed() {
            return;
        }
        let stored = self.stored(disk, open);
        if !idle && !self.space.read(|account| account.is_stale(stored)) {
            return;
        }
        let target = reserve_bytes(stored);
        // A busy log is about to grow back.
        let slack = if idle { 0 } else { limits::SNAPSHOT_AFTER_LEAST_BYTES };
        self.shrink(disk, reserve_bytes(stored + slack));
        let missing: u64 =
            self.lengths.iter().map(|length| (target / 2).saturating_sub(*length)).sum();
        // A snapshot that is being written may have been given the reserve.
        let needed =
            room_needed(if open.writing.is_some() { self.space.read(Account::live) } else { 0 });
        let needed = needed.saturating_add(self.space.ask(Account::withheld));
        if missing > 0 && self.space.free() >= needed.saturating_add(missing) {
            for file in 0..NAMES.len() {
                self.grow(disk, file, target / 2);
            }
        }
        if self.bytes() >= target {
            self.space.change(Account::on_reserve_complete);
        }
        self.space.measure(stored);
    }

    fn bytes(&self) -> u64 {
        self.lengths.iter().sum()
    }

    fn stored(&mut self, disk: &dyn Disk, open: &Open) -> u64 {
        let key = (open.active.header.number, open.sealed.len());
        if self.sealed.1 != key {
            let lengths = open.sealed.iter().map(|it| length(disk, &segment::name(it.0)));
            self.sealed = (lengths.sum(), key);
        }
        self.sealed.0 + open.active.end() + open.state.file.as_ref().map_or(0, |file| file.bytes)
    }

    fn release_half(&mut self, disk: &dyn Disk) {
        let [first, second] = self.lengths;
        if second > 0 {
            self.truncate(disk, 1, 0);
        } else {
            // The reserve is incomplete, or is stored as one file.
            self.truncate(disk, 0, 0);
            self.grow(disk, 0, first / 2);
        }
    }

    fn shrink(&mut self, disk: &dyn Disk, to: u64) {
        for file in 0..NAMES.len() {
            if self.lengths[file] > to / 2 {
                self.truncate(disk, file, to / 2);
            }
        }
    }

    fn grow(&mut self, disk: &dyn Disk, file: usize, to: u64) {
        let from = self.lengths[file];
        if from >= to {
            return;
        }
        match fill(disk, NAMES[file], from..to) {
            Ok(()) => self.set_length(file, to),
            Err(error) => {
                tracing::debug!(%error, "cannot reserve disk space");
                self.truncate(disk, file, from);
            }
        }
    }

    fn truncate(&mut self, disk: &dyn Disk, file: usize, to: u64) {
        let name = NAMES[file];
        // A full copy-on-write file system may refuse to truncate, and still remove.
        let kept = if to > 0 && disk.open(name).and_then(|file| file.set_length(to)).is_ok() {
            to
        } else {
            disk.remove(name).map_or_else(|_| length(disk, name), |()| 0)
        };
        self.set_length(file, kept);
    }

    fn set_length(&mut self, file: usize, length: u64) {
        self.lengths[file] = length;
        self.space.change(|account| account.set_reserve(self.bytes()));
    }
}

impl Drop for Reserve {
    fn drop(&mut self) {
        self.space.leave_volume();
    }
}

/// Removes the reserve of a closed store. It is completed again when the store is open and has room.
pub fn release(disk: &dyn Disk) {
    for name in NAMES {
        let _ = disk.remove(name);
    }
}

/// Writes a range at the end of a file.
fn fill(disk: &dyn Disk, name: &str, range: Range<u64>) -> io::Result<()> {
    let file = if range.start == 0 { disk.create(name)? } else { disk.open(name)? };
    // Zeros would take no space on a file system that compresses.
    let mut hasher = blake3::Hasher::new();
    let mut noise =
        hasher.update(name.as_bytes()).update(&range.start.to_le_bytes()).finalize_xof();
    let mut piece = vec![0; limits::SEGMENT_STEP as usize];
    for at in range.clone().step_by(piece.len()) {
        let piece = &mut piece[..(range.end - at).min(limits::SEGMENT_STEP) as usize];
        noise.fill(piece);
        write_full(&*file, piece, at)?;
    }
    Ok(())
}

fn length(disk: &dyn Disk, name: &str) -> u64 {
    disk.open(name).and_then(|file| file.length()).unwrap_or(0)
}
