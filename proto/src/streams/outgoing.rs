//! One consumer of a local producer: its credit, its place in the log, its debt.

use alloc::sync::Arc;

use super::{
    StreamKind, Terms,
    frames::{self, Credit, Subscribe},
    incoming::half,
    log::{Cursor, Log, Slice},
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, PeerId},
    limits,
    time::Instant,
    wire::{FrameReader, Head},
};

/// The consumer broke the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overflow;

/// One accepted consumer.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) peer: PeerId,
    /// The consumer's entry, as known now.
    pub(super) entry: PeerEntry,
    pub(super) channel: ChannelId,
    pub(super) reader: FrameReader,
    pub(super) cursor: Cursor,
    pub(super) terms: Terms,
    /// The crew that the consumer works in, if it does not get everything (STR-29).
    pub(super) crew: Option<Arc<str>>,
    /// The sequence number that the consumer waits for.
    expected: u64,
    window: Credit,
    granted: Credit,
    /// True once the consumer could take something: a quarter of its window was free (STR-08).
    ready: bool,
    /// True while the consumer is on its way through the tail that it asked for (STR-19).
    pub(super) replaying: bool,
    pub(super) sent: Credit,
    /// Items and bytes that the subscription got on earlier links (REACH-16).
    pub(super) earlier: Credit,
    /// True while the channel is gone and the consumer is expected on another link.
    pub(super) moving: bool,
    /// Bytes written and not drained.
    debt: u64,
    /// Since when something could be sent but for the consumer's credit or the channel's debt.
    pub(super) stalled_since: Option<Instant>,
    /// True if the consumer can be asked what it has; else what was sent counts as had (STR-24).
    pub(super) reads_asks: bool,
    /// The number of the first item that the consumer is not known to have.
    had: u64,
    /// The number of the next item when the consumer was asked; `None` once it has answered.
    asked: Option<u64>,
}

/// A frame of items to write.
#[derive(Debug)]
pub(super) struct Outgo {
    pub(super) head: Head,
    pub(super) body: bytes::Bytes,
    pub(super) first: u64,
    pub(super) items: u32,
    pub(super) payload: u64,
    /// The first and last item in front of it that left the tail before they could be sent.
    pub(super) gap: Option<(u64, u64)>,
}

impl Outgoing {
    /// An accepted subscription whose first item is at `cursor`.
    pub(super) fn new(
        peer: PeerId,
        entry: PeerEntry,
        channel: ChannelId,
        reader: FrameReader,
        subscribe: &Subscribe,
        (cursor, kind): (Cursor, StreamKind),
    ) -> Result<Self, Overflow> {
        let mut outgoing = Self {
            peer,
            entry,
            channel,
            reader,
            cursor,
            terms: Terms { kind, first: cursor.seq, before: cursor.payload },
            crew: None,
            expected: cursor.seq,
            window: subscribe.window,
            granted: Credit::default(),
            ready: false,
            replaying: false,
            sent: Credit::default(),
            earlier: Credit::default(),
            moving: false,
            debt: 0,
            stalled_since: None,
            reads_asks: false,
            had: cursor.seq,
            asked: None,
        };
        outgoing.grant(subscribe.grant)?;
        Ok(outgoing)
    }

    /// Raises the totals that may be sent. STR-05: totals never fall and are bounded.
    pub(super) fn grant(&mut self, total: Credit) -> Result<(), Overflow> {
        let falls = total.items < self.granted.items || total.bytes < self.granted.bytes;
        let excessive = total.items - self.sent.items.min(total.items) > limits::GRANT_ITEMS
            || total.bytes - self.sent.bytes.min(total.bytes) > limits::GRANT_BYTES;
        if falls || excessive {
            return Err(Overflow);
        }
        self.granted = total;
        self.ready |= total.items >= self.window.items.div_ceil(4)
            && total.bytes >= self.window.bytes.div_ceil(4);
        Ok(())
    }

    /// True if the producer waits for this consumer when it is behind: not before it could take
    /// anything (STR-08), nor while it is on its way through the tail (STR-19).
    pub(super) const fn holds(&self) -> bool {
        self.ready && !self.replaying
    }

    /// The next frame that credit and debt allow, if there is something to send.
    pub(super) fn next(&mut self, log: &Log) -> Option<Outgo> {
        if self.is_in_debt() || self.cursor.seq >= log.next() {
            return None;
        }
        let items = self.granted.items.saturating_sub(self.sent.items);
        let bytes = self.granted.bytes.saturating_sub(self.sent.bytes);
        // Behind an item above the credit nothing goes, not even an item without bytes.
        if items == 0 || self.sent.bytes > self.granted.bytes {
            return None;
        }
        // Items that left the tail before this consumer could take them are a gap, which the
        // numbers show.
        if self.cursor.seq < log.first() {
            self.cursor = log.seek(log.first());
        }
        // STR-06: with half the window free, an item of any size goes, alone.
        let force = bytes >= half(self.window.bytes);
        let slice = log.take(&mut self.cursor, items, bytes, force)?;
        let gap = (slice.first > self.expected).then(|| (self.expected, slice.first - 1));
        self.expected = self.cursor.seq;
        let head = frames::items_head(slice.first, slice.items, slice.data.len());
        self.sent.items += u64::from(slice.items);
        self.sent.bytes += slice.payload;
        self.debt += (head.len() + slice.data.len()) as u64;
        let Slice { first, items, payload, data: body } = slice;
        Some(Outgo { head, body, first, items, payload, gap })
    }

    /// Counts a control frame into the channel's debt.
    pub(super) fn owe(&mut self, bytes: usize) {
        self.debt += bytes as u64;
    }

    /// True if the consumer is known to have all items before `upto`.
    pub(super) const fn has_all(&self, upto: u64) -> bool {
        if self.reads_asks { self.had >= upto } else { self.cursor.seq >= upto }
    }

    /// The number of the first item that the consumer is not known to have: grants lead what has
    /// arrived by a window.
    pub(super) fn known(&self) -> u64 {
        if !self.reads_asks {
            return self.cursor.seq;
        }
        let arrived = self.granted.items.saturating_sub(self.window.items);
        self.had.max(self.terms.first.saturating_add(arrived)).min(self.cursor.seq)
    }

    /// True, once, when it is time to ask whether the consumer has all items before `upto`: behind
    /// the last of them.
    pub(super) const fn may_ask(&mut self, upto: u64) -> bool {
        let asks = self.reads_asks && self.asked.is_none() && self.cursor.seq >= upto;
        if asks {
            self.asked = Some(self.cursor.seq);
        }
        asks
    }

    /// Notes that the consumer has all that was sent before it was asked. False if nobody asked.
    pub(super) const fn has(&mut self) -> bool {
        match self.asked.take() {
            Some(all) => {
                self.had = all;
                true
            }
            None => false,
        }
    }

    /// True while the transport has not taken enough of what was written (STR-16).
    pub(super) const fn is_in_debt(&self) -> bool {
        self.debt >= limits::CHANNEL_DEBT
    }

    /// Notes that the transport took bytes.
    pub(super) fn drained(&mut self, bytes: u32) {
        self.debt = self.debt.saturating_sub(u64::from(bytes));
    }
}
