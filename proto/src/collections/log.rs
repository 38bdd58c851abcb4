//! The state machine of an event log. See `docs/spec/log.md`.

mod age_limit;
#[cfg(test)]
mod tests;

use alloc::{boxed::Box, vec::Vec};
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use self::age_limit::AgeLimit;
use super::{
    Blob, Decoder, Encoder, Expiry, RestoreError, State, Table,
    btree::{BulkLoader, Tree, drain::Drain},
    checksum::{Checksum, hash},
};
use crate::{
    groups::Index,
    support::invariants::{Check, Invariants},
    wire,
};

// These values decide what a command removes, so they are part of the format and not limits.

/// The limit of a log that began without [`Command::Create`].
const INITIAL_MAX_BYTES: u64 = 256 * 1024 * 1024;
/// The bytes that an entry counts in addition to its value.
const ENTRY_OVERHEAD: u64 = 48;
/// The entries that one command removes, besides those that make room for its own.
const REMOVALS: usize = 4_096;
/// The first byte of the snapshot of a log that has had an age limit. Any other has a `bool` there.
const GATED: u8 = 2;
/// The byte before all that, if the log has applied a [`Command::Create`].
const CREATED: u8 = 3;

/// A command for a [`Log`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Marks the log as existing, as every command does.
    Open,
    /// Appends values under consecutive offsets.
    Append(Vec<Blob>),
    /// Removes the entries up to and including this offset.
    Trim(u64),
    /// Sets the size beyond which the oldest entries are removed.
    SetMaxBytes(u64),
    /// Sets or lifts the age in milliseconds beyond which entries are removed.
    SetMaxAge(Option<u64>),
    /// Ends [leases](Log::leases), as [`table::Command::End`](super::table::Command::End) does.
    Expire(Vec<(Blob, Index)>),
    /// Applies a command. If it is the first, the log has no limit by size. It is gated (QUE-21).
    Create(Box<Self>),
}

impl Command {
    /// Returns the command without any [`Create`](Self::Create) around it.
    #[must_use]
    pub fn inner(&self) -> &Self {
        match self {
            Self::Create(command) => command.inner(),
            command => command,
        }
    }
}

/// Values in the order of their offsets, of which the oldest are removed. Clones share their data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    header: Header,
    entries: Tree<u64, Blob>,
    bytes: u64,
    checksum: Checksum,
    /// Present from the first [`Command::SetMaxAge`] on.
    age_limit: Option<AgeLimit>,
    /// True from the first [`Command::Create`] on.
    is_gated: bool,
    /// The lowest offset for the next command. Not part of the state: its owner sets it.
    floor: u64,
}

/// The state that outlives the entries, and the first value of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    exists: bool,
    /// The highest offset that was assigned, and the highest that was removed. Zero is no offset.
    last: u64,
    trimmed: u64,
    max_bytes: u64,
}

impl Default for Header {
    fn default() -> Self {
        Self { exists: false, last: 0, trimmed: 0, max_bytes: INITIAL_MAX_BYTES }
    }
}

impl Log {
    /// Applies the command with index `at`, and tells this member's `expiry` of the leases that it changes.
    ///
    /// An append returns the offset of its last value. Another command returns an offset if it has
    /// left entries that are due for removal; a [`Command::Trim`] of that offset continues.
    pub fn apply(&mut self, command: Command, at: Index, expiry: &mut Expiry) -> Option<u64> {
        let existed = core::mem::replace(&mut self.header.exists, true);
        match command {
            Command::Create(command) => {
                self.is_gated = true;
                if !existed {
                    self.header.max_bytes = u64::MAX;
                }
                self.apply(*command, at, expiry)
            }
            Command::Open => None,
            Command::Append(values) => {
                if let Some(limit) = self.age_limit.as_mut().filter(|_| !values.is_empty()) {
                    limit.on_append(at, expiry);
                }
                self.append(values, at);
                self.trim(0);
                Some(self.header.last)
            }
            Command::Trim(through) => self.trim(through.min(self.header.last)),
            Command::SetMaxBytes(bytes) => {
                self.header.max_bytes = bytes;
                self.trim(0)
            }
            Command::SetMaxAge(max_ms) => {
                let newest = (!self.is_empty()).then_some(self.header.last);
                self.age_limit.get_or_insert_default().set(max_ms, newest, at, expiry);
                None
            }
            Command::Expire(keys) => {
                let through = self.age_limit.as_mut()?.expire(keys, self.header.last, at, expiry);
                self.trim(through);
                if self.header.trimmed < through {
                    self.age_limit.as_mut()?.repeat(through, at, expiry);
                }
                None
            }
        }
    }

    /// Makes the next command assign no offset below `floor`.
    pub const fn set_id_floor(&mut self, floor: u64) {
        self.floor = floor;
    }

    /// Returns true once a command was applied.
    #[must_use]
    pub const fn exists(&self) -> bool {
        self.header.exists
    }

    /// Returns true once a [`Command::Create`] was applied.
    #[must_use]
    pub const fn is_gated(&self) -> bool {
        self.is_gated
    }

    /// Returns the leases, for [`Expiry::poll`]. The keys that it ends go into [`Command::Expire`].
    /// They are `None` unless a [`Command::SetMaxAge`] was applied.
    #[must_use]
    pub fn leases(&self) -> Option<&Table> {
        self.age_limit.as_ref().map(|limit| &limit.leases)
    }

    /// Returns the age beyond which entries are removed.
    #[must_use]
    pub fn max_age_ms(&self) -> Option<u64> {
        self.age_limit.as_ref()?.max_ms
    }

    /// Returns the highest offset that was assigned, or zero.
    #[must_use]
    pub const fn last_offset(&self) -> u64 {
        self.header.last
    }

    /// Returns the highest offset that was removed, or zero.
    #[must_use]
    pub const fn trimmed(&self) -> u64 {
        self.header.trimmed
    }

    /// Returns the size beyond which the oldest entries are removed.
    #[must_use]
    pub const fn max_bytes(&self) -> u64 {
        self.header.max_bytes
    }

    /// Returns the size of the entries, with a fixed overhead for each.
    #[must_use]
    pub const fn entry_bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns true if the log has no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns true if an entry has this offset.
    #[must_use]
    pub fn contains(&self, offset: u64) -> bool {
        self.entries.contains_key(&offset)
    }

    /// Counts the entries after an offset, in logarithmic time.
    #[must_use]
    pub fn count_after(&self, offset: u64) -> usize {
        self.entries.range(Bound::Excluded(&offset), Bound::Unbounded).len()
    }

    /// Returns the entries after an offset, in order.
    pub fn after(&self, offset: u64) -> impl Iterator<Item = (u64, &Blob)> {
        let entries = self.entries.range(Bound::Excluded(&offset), Bound::Unbounded);
        entries.map(|(offset, value)| (*offset, value))
    }

    fn append(&mut self, values: Vec<Blob>, at: Index) {
        // A log that is above a lowered limit must not grow either.
        let limit = self.header.max_bytes.max(self.bytes);
        for value in values {
            let offset = (self.header.last + 1).max(at.0).max(self.floor);
            self.header.last = offset;
            self.count(offset, &value);
            self.entries.insert(offset, value);
            while self.exceeds(limit) {
                self.remove_oldest();
            }
        }
    }

    fn count(&mut self, offset: u64, value: &Blob) {
        self.bytes += value.len() as u64 + ENTRY_OVERHEAD;
        self.checksum.add([&offset.to_le_bytes(), value]);
    }

    /// Removes entries up to `through` or beyond the limit. Returns `through` if some are left.
    fn trim(&mut self, through: u64) -> Option<u64> {
        let is_due = |log: &Self| {
            log.exceeds(log.header.max_bytes)
                || log.entries.first().is_some_and(|(offset, _)| *offset <= through)
        };
        for _ in 0..REMOVALS {
            if !is_due(self) {
                return None;
            }
            self.remove_oldest();
        }
        is_due(self).then_some(through)
    }

    /// The newest entry stays whatever its size.
    const fn exceeds(&self, limit: u64) -> bool {
        self.bytes > limit && self.entries.len() > 1
    }

    fn remove_oldest(&mut self) {
        let Some((&offset, _)) = self.entries.first() else { return };
        if let Some(value) = self.entries.remove(&offset) {
            self.header.trimmed = offset;
            self.bytes -= value.len() as u64 + ENTRY_OVERHEAD;
            self.checksum.take([&offset.to_le_bytes(), &value]);
        }
    }
}

impl State for Log {
    fn bytes(&self) -> u64 {
        self.checksum.bytes()
    }

    fn digest(&self) -> u64 {
        let Header { exists, last, trimmed, max_bytes } = self.header;
        let header = hash([&last.to_le_bytes(), &trimmed.to_le_bytes(), &max_bytes.to_le_bytes()]);
        let header = header.wrapping_add(self.age_limit.as_ref().map_or(0, AgeLimit::digest));
        let header = header.wrapping_add(self.is_gated.into());
        if exists { self.checksum.get().wrapping_add(header).max(1) } else { 0 }
    }

    fn encoder(&self) -> Encoder {
        let head = match &self.age_limit {
            Some(limit) => Encoder::of((GATED, limit.stored(), self.header)),
            None => Encoder::of(self.header),
        };
        let head = if self.is_gated { Encoder::of(CREATED).followed_by(head) } else { head };
        let mut entries = Drain::new(self.entries.clone());
        head.followed_by(Encoder::new(move |sink| {
            entries.advance().map(|entry| sink.put(entry)).is_some()
        }))
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let is_gated = from.skip(&[CREATED]);
        let age_limit = from.skip(&[GATED]).then(|| from.decode().map(AgeLimit::restored));
        let age_limit = age_limit.transpose()?;
        let mut log = Self { header: from.decode()?, age_limit, is_gated, ..Self::default() };
        let mut entries = BulkLoader::default();
        let mut previous = log.header.trimmed;
        while from.has_more() {
            let (offset, value) = from.decode::<(u64, Blob)>()?;
            log.count(offset, &value);
            if offset <= previous || !entries.push(offset, value) {
                return Err(RestoreError::Order);
            }
            previous = offset;
        }
        // Only the oldest entries are removed, so a snapshot that ends earlier is truncated.
        if previous != log.header.last {
            return Err(wire::DecodeError.into());
        }
        Ok(Self { entries: entries.finish(), ..log })
    }
}

impl Invariants for Log {
    fn check_invariants(&self, check: &Check) {
        let mut expected = Self::default();
        let mut last = self.header.trimmed;
        for (offset, value) in check.each(self.entries.iter()) {
            assert!(*offset > last, "offset {offset} follows {last}");
            last = *offset;
            expected.count(*offset, value);
            check.charge_hash(value.len());
        }
        assert_eq!(self.header.last, last, "the last offset");
        assert_eq!(self.bytes, expected.bytes, "the bytes of the log");
        assert_eq!(self.checksum, expected.checksum, "the checksum of the log");
    }
}
