//! A batch of commands that is waiting for its outcome.

use bytes::Bytes;

use crate::{limits, streams::item, time::Instant};

/// The commands submitted by one `execute` call.
#[derive(Debug)]
pub(super) struct Batch {
    /// The driver's sequence number of the first command.
    pub(super) first: u64,
    pub(super) count: u32,
    /// The session sequence number of the first command, assigned when it is first sent.
    pub(super) number: Option<u64>,
    /// The encoded commands. Cleared once the outcome is reported.
    pub(super) data: Bytes,
    pub(super) deadline: Instant,
    /// True if an earlier attempt may have reached a log, or still may.
    pub(super) may_be_appended: bool,
    /// True if the driver was told that the leader appended the commands.
    pub(super) taken: bool,
    /// True if the outcome was reported, and only the sequence numbers remain to be consumed.
    pub(super) reported: bool,
}

impl Batch {
    /// A placeholder for a batch that is temporarily moved out of its queue.
    pub(super) const PLACEHOLDER: Self = Self {
        first: 0,
        count: 0,
        number: None,
        data: Bytes::new(),
        deadline: Instant::ZERO,
        may_be_appended: false,
        taken: false,
        reported: true,
    };

    /// Merges the next batch into this one. Both only have sequence numbers left to consume.
    pub(super) fn join(&mut self, next: &Self) {
        self.count += next.count;
        self.may_be_appended |= next.may_be_appended;
    }

    /// Keeps as many commands as fit one frame, but at least one, and returns the rest.
    pub(super) fn split_large(&mut self) -> Option<Self> {
        const MOST: usize = limits::APPEND_BYTES;
        if self.data.len() <= MOST || self.count == 1 {
            return None;
        }
        let fits = item::prefix(&self.data, 0, u64::from(self.count), u64::MAX, MOST).ok()?.items;
        if fits < self.count { self.split(fits.max(1)) } else { None }
    }

    /// Keeps the first `count` commands and returns the rest, which must not be empty.
    pub(super) fn split(&mut self, count: u32) -> Option<Self> {
        let end = item::prefix(&self.data, 0, u64::from(count), u64::MAX, usize::MAX).ok()?.end;
        let data = self.data.split_off(end);
        let rest = Self {
            first: self.first + u64::from(count),
            count: self.count - count,
            number: self.number.map(|number| number + u64::from(count)),
            data,
            ..*self
        };
        self.count = count;
        Some(rest)
    }
}
