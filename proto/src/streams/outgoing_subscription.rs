//! One subscriber of a local producer: its credit, its log position and its unsent bytes.

use alloc::sync::Arc;

use serde::Serialize;

use super::{
    Change, Owner, StreamKind, Terms,
    context::Cx,
    frames::{self, Credit, Resize, Violation},
    incoming_subscription::half,
    log::{Cursor, Log, Slice},
    reported_gaps::Gaps,
    withheld::Withheld,
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, PeerId, SubscriptionId},
    limits,
    support::invariants::{Check, Invariants},
    time::Instant,
    wire::{FrameReader, Head},
};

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
    /// The subscriber's consumer group, if it is a worker (STR-29).
    pub(super) group: Option<Arc<str>>,
    /// The sequence number that the consumer waits for.
    expected: u64,
    /// The consumer has excluded the producer from the items before this one (STR-55).
    pub(super) first_allowed: u64,
    pub(super) gaps: Gaps,
    /// The consumer's current window in items, and its smallest one on this channel in bytes (STR-06).
    window: Credit,
    /// The window in the last `RESIZE`; zero if there was none.
    pub(super) resized: Credit,
    /// The number of `RESIZED` frames that still have to be sent.
    pending_resized: u64,
    granted: Credit,
    /// True once a quarter of the consumer's window has been free (STR-08).
    ready: bool,
    /// True while the consumer is reading the replay that it requested (STR-19).
    pub(super) replaying: bool,
    pub(super) sent: Credit,
    /// The items and bytes sent on earlier connections, before a migration (REACH-16).
    pub(super) earlier: Credit,
    /// True while the channel is closed and the consumer is expected to resume on a new connection.
    pub(super) migrating: bool,
    /// True if this worker's channel belongs to a link that a better one has replaced (LINK-41).
    pub(super) is_on_old_link: bool,
    /// Bytes written and not drained.
    undrained: u64,
    /// The undrained bytes at which the channel is full.
    pub(super) undrained_max: u64,
    /// Since when sending has been blocked by missing credit or a full channel.
    pub(super) stalled_since: Option<Instant>,
    /// The number of the first item that the consumer is not known to have.
    pub(super) first_unconfirmed: u64,
    /// The sequence number at which an `ASK` frame was sent, and `sent` then, until the consumer responds.
    asked: Option<(u64, Credit)>,
    /// The part of `sent` that is acknowledged, if the rest may return to the host (STR-20).
    pub(super) acknowledged: Option<Credit>,
}

/// A frame of items to write.
#[derive(Debug)]
pub(super) struct ItemsFrame {
    pub(super) head: Head,
    pub(super) body: bytes::Bytes,
    pub(super) first: u64,
    pub(super) items: u32,
    pub(super) payload: u64,
    /// The range of preceding items that were evicted before they could be sent.
    pub(super) gap: Option<(u64, u64)>,
}

impl Outgoing {
    /// Creates the state of an accepted subscription that starts at `cursor`, without credit.
    pub(super) fn new(
        entry: PeerEntry,
        channel: ChannelId,
        reader: FrameReader,
        window: Credit,
        (cursor, kind): (Cursor, StreamKind),
    ) -> Self {
        Self {
            peer: entry.id(),
            entry,
            channel,
            reader,
            cursor,
            terms: Terms { kind, first: cursor.seq, before: cursor.payload },
            group: None,
            expected: cursor.seq,
            first_allowed: 0,
            gaps: Gaps::new(cursor.seq),
            window,
            resized: Credit::default(),
            pending_resized: 0,
            granted: Credit::default(),
            ready: false,
            replaying: false,
            sent: Credit::default(),
            earlier: Credit::default(),
            migrating: false,
            is_on_old_link: false,
            undrained: 0,
            undrained_max: limits::CHANNEL_DEBT,
            stalled_since: None,
            first_unconfirmed: cursor.seq,
            asked: None,
            acknowledged: None,
        }
    }

    /// Records the position that `ACCEPT` names. Any items between it and the cursor are a gap.
    pub(super) const fn expect(&mut self, next: u64) {
        self.expected = next;
        self.gaps.from = next;
    }

    /// Records that the consumer asked to resume at `next`, which may have been evicted.
    pub(super) fn resumes_at(&mut self, next: u64) {
        self.gaps.from = next;
        if next < self.cursor.seq {
            self.gaps.add((next, self.cursor.seq - 1));
        }
    }

    /// Applies a credit grant. STR-05: the totals never decrease and are bounded.
    pub(super) fn grant(&mut self, total: Credit) -> Result<(), Violation> {
        let falls = total.items < self.granted.items || total.bytes < self.granted.bytes;
        let excessive = total.items - self.sent.items.min(total.items) > limits::GRANT_ITEMS
            || total.bytes - self.sent.bytes.min(total.bytes) > limits::GRANT_BYTES;
        if falls || excessive {
            return Err(Violation);
        }
        self.granted = total;
        let items = if self.resized.items > 0 { limits::WINDOW_ITEMS } else { u64::MAX };
        self.ready |= total.items >= self.window.items.min(items).div_ceil(4)
            && total.bytes >= self.window.bytes.div_ceil(4);
        Ok(())
    }

    /// WIN-04: applies a new window, and a grant that may be lower than the last.
    pub(super) fn resize(&mut self, Resize { window, grant }: Resize) -> Result<(), Violation> {
        let valid = (1..=limits::GRANT_ITEMS).contains(&window.items)
            && (1..=limits::GRANT_BYTES).contains(&window.bytes);
        if !valid {
            return Err(Violation);
        }
        self.pending_resized += u64::from(grant.is_below(self.granted));
        self.granted = self.granted.min(grant);
        self.window = Credit { items: window.items, bytes: self.window.bytes.min(window.bytes) };
        self.resized = window;
        self.grant(grant)
    }

    /// Sends the `RESIZED` frames that are owed, as far as the channel has room.
    pub(super) fn send_resized(&mut self, cx: &mut Cx<'_>) {
        while self.pending_resized > 0 && !self.is_channel_full() {
            self.pending_resized -= 1;
            self.write(frames::bare(frames::RESIZED), cx);
        }
    }

    /// Returns the granted bytes minus the window. This value increases whenever the consumer's
    /// application reads.
    pub(super) fn consumed_bytes(&self) -> i128 {
        i128::from(self.granted.bytes) - i128::from(self.resized.bytes.max(self.window.bytes))
    }

    /// STR-08: restarts the lag timeout if the application took bytes since `before`, even if the
    /// new credit is not enough for the next item.
    pub(super) fn note_progress(&mut self, before: i128, now: Instant) {
        let reads = self.consumed_bytes() > before && self.granted.items > self.sent.items;
        if reads && !self.is_channel_full() && self.stalled_since.is_some() {
            self.stalled_since = Some(now);
        }
    }

    /// Returns `true` if this consumer applies backpressure. It does not before it first has room
    /// (STR-08), or during a replay (STR-19).
    pub(super) const fn applies_backpressure(&self) -> bool {
        self.ready && !self.replaying
    }

    /// Returns the next frame of items that credit and channel capacity allow. At most `usable` of
    /// a resized window is used.
    pub(super) fn next(
        &mut self,
        log: &Log,
        usable: Credit,
        withheld: &Withheld,
    ) -> Option<ItemsFrame> {
        let next = self.cursor.seq.max(log.first());
        let allowed = withheld.next_allowed(next.max(self.first_allowed));
        if allowed.start > next {
            self.cursor = log.seek(allowed.start);
        }
        if self.is_channel_full() || self.cursor.seq >= log.next() {
            return None;
        }
        let items = self.granted.items.saturating_sub(self.sent.items);
        let bytes = self.granted.bytes.saturating_sub(self.sent.bytes);
        let Credit { items, bytes } = Credit { items, bytes }.minus(self.resized.minus(usable));
        // After an oversized item nothing is sent until new credit arrives, not even an empty item.
        if items == 0 || self.sent.bytes > self.granted.bytes {
            return None;
        }
        // Items that were evicted before this consumer could take them are a gap.
        if self.cursor.seq < log.first() {
            self.cursor = log.seek(log.first());
        }
        // STR-06: with half the window free, an item of any size goes, alone.
        let force = bytes >= half(self.window.bytes);
        let items = items.min(allowed.end - allowed.start);
        let slice = log.take(&mut self.cursor, items, bytes, force)?;
        let gap = (slice.first > self.expected).then(|| (self.expected, slice.first - 1));
        if let Some(gap) = gap {
            self.gaps.add(gap);
        }
        self.expected = self.cursor.seq;
        let head = frames::items_head(slice.first, slice.items, slice.data.len());
        self.sent.items += u64::from(slice.items);
        self.sent.bytes += slice.payload;
        self.undrained += (head.len() + slice.data.len()) as u64;
        let Slice { first, items, payload, data: body } = slice;
        Some(ItemsFrame { head, body, first, items, payload, gap })
    }

    /// STR-48: announces and returns withheld items at the end of the log, where no later item
    /// shows the gap.
    pub(super) fn announce_gap(&mut self, cx: &mut Cx<'_>) -> Option<(u64, u64)> {
        if self.expected == self.cursor.seq {
            return None;
        }
        let gap = (self.expected, self.cursor.seq - 1);
        self.expected = self.cursor.seq;
        self.gaps.add(gap);
        self.notify(frames::SKIPPED, &gap, cx);
        Some(gap)
    }

    /// Adds a control frame to the bytes that the transport has not accepted yet.
    pub(super) fn add_undrained(&mut self, bytes: usize) {
        self.undrained += bytes as u64;
    }

    /// Sends a control frame with a message.
    pub(super) fn notify(&mut self, kind: u8, message: &impl Serialize, cx: &mut Cx<'_>) {
        self.write(frames::message(kind, message), cx);
    }

    fn write(&mut self, (head, body): (Head, bytes::Bytes), cx: &mut Cx<'_>) {
        self.add_undrained(head.len() + body.len());
        cx.write(self.channel, head, body);
    }

    /// Returns the subscription's counts. No item counts as both transferred and undelivered.
    #[inline]
    pub(super) fn progress(&self, owner: Owner, subscription: SubscriptionId) -> Change {
        let transferred = self.acknowledged.unwrap_or(self.sent);
        Change::Progress {
            owner,
            subscription,
            items: transferred.items + self.earlier.items,
            bytes: transferred.bytes + self.earlier.bytes,
            next: self.cursor.seq,
            before: self.cursor.payload,
        }
    }

    /// A worker confirms each job instead of answering `ASK`, and its group keeps track of that.
    const fn is_worker(&self) -> bool {
        self.group.is_some()
    }

    /// True if the consumer is known to have all items before `upto`.
    pub(super) const fn has_all(&self, upto: u64) -> bool {
        if self.is_worker() { self.cursor.seq >= upto } else { self.first_unconfirmed >= upto }
    }

    /// Returns the first sequence number that the consumer is not known to have received, inferred
    /// from its grants.
    pub(super) fn known(&self) -> u64 {
        if self.is_worker() {
            return self.cursor.seq;
        }
        let arrived = self.granted.items.saturating_sub(self.window.items);
        self.first_unconfirmed.max(self.terms.first.saturating_add(arrived)).min(self.cursor.seq)
    }

    /// Sends `ASK` if all items before `upto` are sent, and no earlier one is unanswered.
    pub(super) fn ask(&mut self, upto: u64, cx: &mut Cx<'_>) {
        if !self.is_worker() && self.asked.is_none() && self.cursor.seq >= upto {
            self.asked = Some((self.cursor.seq, self.sent));
            self.write(frames::bare(frames::ASK), cx);
        }
    }

    /// Records that the consumer has received everything sent before the `ASK` frame. Returns
    /// `false` if none was sent.
    pub(super) const fn on_have(&mut self) -> bool {
        match self.asked.take() {
            Some((all, sent)) => {
                if let Some(acknowledged) = &mut self.acknowledged {
                    *acknowledged = sent;
                }
                self.first_unconfirmed = all;
                true
            }
            None => false,
        }
    }

    /// Returns `true` while too many written bytes are waiting for the transport (STR-16).
    pub(super) const fn is_channel_full(&self) -> bool {
        self.undrained >= self.undrained_max
    }

    /// Returns the bytes that the channel keeps alive although they have left the log, which starts
    /// after `evicted` bytes of payload.
    pub(super) const fn evicted_in_channel(&self, evicted: u64) -> u64 {
        self.undrained.saturating_sub(self.cursor.payload.saturating_sub(evicted))
    }

    /// Records that the transport accepted written bytes.
    pub(super) fn drained(&mut self, bytes: u32) {
        self.undrained = self.undrained.saturating_sub(u64::from(bytes));
    }
}

impl Invariants for Outgoing {
    fn check_invariants(&self, _: &Check) {
        // A worker's jobs are limited by its consumer group instead.
        if self.group.is_some() {
            return;
        }
        let Self { peer, sent, granted, first_unconfirmed, .. } = *self;
        // A `RESIZE` can revoke credit that was already used.
        let was_resized = self.resized.items > 0;
        assert!(
            was_resized || sent.items <= granted.items,
            "INV-STR-1: {peer} was sent {sent:?} of {granted:?}"
        );
        let next = self.cursor.seq;
        assert!(first_unconfirmed <= next, "{peer} confirmed {first_unconfirmed} of {next} items");
    }
}
