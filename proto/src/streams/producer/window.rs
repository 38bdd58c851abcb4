//! The size of a producer's replay buffer, and how much the host may offer (STR-07, WIN-06).

use super::{Outgoing, Producer};
use crate::{
    ids::SubscriptionId,
    limits,
    streams::{
        Output, ProducerConfig, StreamKind,
        autotune::DEFAULT,
        context::{Cx, Timer},
        frames::{self, Credit},
        log::Cursor,
    },
    support::budget::Reservation,
};

/// The size of a replay buffer.
#[derive(Debug)]
pub(super) struct ReplayBuffer {
    /// The items and bytes that are kept.
    pub(super) limit: Credit,
    /// The buffer's part of the memory budget; `None` if its size is fixed.
    reservation: Option<Reservation>,
    /// The largest window of the consumers that left recently and may resume.
    departed: Credit,
    /// The bytes that had been offered when the producer last had a consumer.
    offered_to_consumers: Option<u64>,
    /// True if the buffer may exceed its limit to keep `unconfirmed`.
    stretches: bool,
    /// The first item that the current or last consumers are not known to have received.
    unconfirmed: Option<u64>,
}

impl ReplayBuffer {
    /// Creates a replay buffer of the configured size. Only one of the default size adapts to the
    /// consumers' windows and the memory budget.
    pub(super) fn new(config: &ProducerConfig, cx: &Cx<'_>) -> Self {
        let limit = Credit { items: config.tail_items, bytes: config.tail_bytes };
        let default = limit == Credit { items: limits::TAIL_ITEMS, bytes: limits::TAIL_BYTES };
        let reservation = cx.shared.resources.budget.reserve().filter(|_| default);
        Self {
            limit,
            reservation,
            departed: Credit::default(),
            offered_to_consumers: None,
            stretches: default && config.kind == StreamKind::Lossless,
            unconfirmed: None,
        }
    }
}

impl Producer {
    /// Keeps the replay buffer at its configured size.
    pub(in crate::streams) fn fix_buffer_size(&mut self, cx: &mut Cx<'_>) {
        self.replay_buffer.reservation = None;
        self.replay_buffer.stretches = false;
        self.replay_buffer.limit = self.configured_buffer();
        self.open_window(cx);
    }

    const fn configured_buffer(&self) -> Credit {
        Credit { items: self.config.tail_items, bytes: self.config.tail_bytes }
    }

    /// Returns how far the host may be ahead of the slowest consumer.
    fn backlog_limit(&self) -> Credit {
        let Credit { items, bytes } = self.configured_buffer().min(self.replay_buffer.limit);
        Credit { items: (items / 2).max(1), bytes: (bytes / 2).max(1) }
    }

    /// Returns how much of a consumer's grown window may be used, which is no more than can be
    /// replayed after a disconnect.
    pub(super) fn usable_window(&self) -> Credit {
        match self.config.kind {
            StreamKind::Lossless => {
                self.replay_buffer.limit.minus(self.backlog_limit()).max(DEFAULT)
            }
            StreamKind::Lossy => Credit { items: u64::MAX, bytes: u64::MAX },
        }
    }

    /// Handles a `RESIZE` frame of a consumer.
    pub(super) fn on_resize(&mut self, id: SubscriptionId, payload: &[u8], cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        let before = consumer.consumed_bytes();
        if !frames::read(payload).is_ok_and(|resize| consumer.resize(resize).is_ok()) {
            return self.on_violation(id, cx);
        }
        consumer.note_progress(before, cx.now());
        self.resize_buffer();
        self.pump(id, cx);
        self.open_window(cx);
    }

    /// Keeps the replay buffer large for a while after a consumer with a grown window has left.
    pub(super) fn keep_buffer_for(&mut self, consumer: &Outgoing, cx: &mut Cx<'_>) {
        if DEFAULT.is_below(consumer.resized) {
            self.replay_buffer.departed = self.replay_buffer.departed.max(consumer.resized);
            cx.set_timer(Timer::ReplayBuffer(self.id), Some(cx.now() + limits::RETURN));
        }
    }

    /// Shrinks the replay buffer when departed consumers have had their time to resume.
    pub(in crate::streams) fn on_buffer_timer(&mut self, cx: &mut Cx<'_>) {
        self.replay_buffer.departed = Credit::default();
        self.open_window(cx);
    }

    /// Sizes the replay buffer for the largest window of a consumer, as far as the budget allows.
    fn resize_buffer(&mut self) {
        let Some(reservation) = &self.replay_buffer.reservation else { return };
        let windows = self.consumers.values().map(|consumer| consumer.resized);
        let growth = match self.config.kind {
            StreamKind::Lossless => {
                windows.fold(self.replay_buffer.departed, Credit::max).minus(DEFAULT)
            }
            StreamKind::Lossy => Credit::default(),
        };
        let bytes = reservation.allowance(limits::TAIL_BYTES + growth.bytes, limits::TAIL_BYTES);
        // Items cost memory besides their payload, so their number is bounded by the bytes as well.
        let most = (bytes / (limits::TAIL_BYTES / limits::TAIL_ITEMS)).max(limits::TAIL_ITEMS);
        self.replay_buffer.limit =
            Credit { items: (limits::TAIL_ITEMS + growth.items).min(most), bytes };
    }

    /// Trims the log, and tells the host how much more it may offer: what the log can keep besides
    /// the part that is reserved for consumers that resume (STR-07).
    pub(in crate::streams) fn open_window(&mut self, cx: &mut Cx<'_>) {
        self.resize_buffer();
        let end = self.log.end();
        let slowest = self.slowest();
        let bytes = self.replay_buffer.limit.bytes;
        let first = self.first_to_keep(slowest.seq);
        if self.unacknowledged.is_some() {
            self.return_evicted(first, self.replay_buffer.limit, cx);
        }
        self.log.drop_before(first);
        let (half, held) = (self.backlog_limit(), self.log.bytes());
        let backlog = Credit { items: end.seq - slowest.seq, bytes: end.payload - slowest.payload };
        let mut room = half.minus(backlog);
        if self.replay_buffer.reservation.is_some() {
            // An open window cannot be taken back, so it starts small: idle producers reserve little.
            room.bytes = room.bytes.min(self.offered.bytes.max(limits::WINDOW_BYTES_MIN));
        }
        room.bytes = room.bytes.min(self.lead_without_consumers());
        let window = Credit {
            items: self.offered.items + room.items,
            bytes: self.offered.bytes + room.bytes,
        };
        // A window that was opened is never taken back; a new consumer starts at the end anyway.
        let window = window.max(self.window);
        let grown = window.items - self.window.items >= half.items / 4
            || window.bytes - self.window.bytes >= half.bytes / 4
            || self.window.items <= self.offered.items
            || self.window.bytes <= self.offered.bytes;
        if grown && !self.closing && window != self.window {
            self.window = window;
            let Credit { items, bytes } = window;
            cx.out.push(Output::Window { producer: self.id, items, bytes });
        }
        if let Some(reservation) = &mut self.replay_buffer.reservation {
            let open = self.window.minus(self.offered).bytes;
            reservation.set((held + open).min(bytes).max(held).max(backlog.bytes + open));
        }
    }

    /// Returns the oldest item that the log keeps. After each outage the host gets a small lead on
    /// top of a full buffer, so a default buffer stretches by a quarter for unconfirmed items.
    fn first_to_keep(&mut self, unsent: u64) -> u64 {
        let ReplayBuffer { limit, stretches, unconfirmed, .. } = &mut self.replay_buffer;
        let first = self.log.first_within(limit.items, limit.bytes, unsent);
        if !*stretches {
            return first;
        }
        if !self.consumers.is_empty() {
            let readers = self.consumers.values().filter(|it| it.group.is_none());
            *unconfirmed =
                readers.filter(|it| it.applies_backpressure()).map(Outgoing::known).min();
        }
        let Some(needed) = unconfirmed.filter(|needed| *needed < first) else { return first };
        // STR-53: the next subscriber would not learn of a gap. The consumers' windows bound this.
        if self.retention.is_some() {
            return needed;
        }
        let stretched = self.log.first_within(limit.items / 4 * 5, limit.bytes / 4 * 5, unsent);
        if stretched <= needed { needed } else { first }
    }

    /// Limits the window after the last consumer has gone: it starts small again, and doubles with
    /// what is offered. A full window would be used when that consumer resumes, on top of its
    /// backlog, and evict the items that it needs if the link is lost again.
    fn lead_without_consumers(&mut self) -> u64 {
        let before = &mut self.replay_buffer.offered_to_consumers;
        if self.config.kind == StreamKind::Lossless && !self.consumers.is_empty() {
            *before = Some(self.offered.bytes);
            return u64::MAX;
        }
        before.map_or(u64::MAX, |it| (self.offered.bytes - it).max(limits::WINDOW_BYTES_MIN))
    }

    /// Returns the position of the slowest consumer that the producer waits for.
    pub(super) fn slowest(&self) -> Cursor {
        let end = self.log.end();
        if self.config.kind == StreamKind::Lossy {
            return end;
        }
        let holding = self.consumers.values().filter(|consumer| consumer.applies_backpressure());
        let slowest = holding.map(|consumer| consumer.cursor).min_by_key(|cursor| cursor.seq);
        let slowest = slowest.unwrap_or(end);
        if self.groups.is_empty() { slowest } else { self.slowest_group(slowest) }
    }
}
