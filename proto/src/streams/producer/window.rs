//! The size of a producer's replay buffer, and how much the host may offer (STR-07, WIN-06).

use super::Consumers;
use crate::{
    ids::ProducerId,
    limits,
    streams::{
        Output, ProducerConfig, StreamKind,
        autotune::DEFAULT,
        context::{Cx, Timer},
        frames::Credit,
        log::{Cursor, Log},
        outgoing_subscription::Outgoing,
    },
    support::budget::Reservation,
};

/// The flow control between a producer and its host, and the size of the replay buffer that bounds it.
#[derive(Debug)]
pub(super) struct Window {
    producer: ProducerId,
    kind: StreamKind,
    /// The total items and bytes that the host was last allowed to offer.
    allowed: Credit,
    offered: Credit,
    /// The buffer's size in the producer's configuration.
    configured: Credit,
    /// The items and bytes that the buffer keeps.
    limit: Credit,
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

impl Window {
    /// Starts with a replay buffer of the configured size. Only one of the default size adapts to
    /// the consumers' windows and the memory budget.
    pub(super) fn new(producer: ProducerId, config: &ProducerConfig, cx: &Cx<'_>) -> Self {
        let limit = Credit { items: config.tail_items, bytes: config.tail_bytes };
        let default = Credit { items: limits::TAIL_ITEMS, bytes: limits::TAIL_BYTES };
        let adapts = limit == default && !config.fixed_tail;
        let reservation = cx.shared.resources.budget.reserve().filter(|_| adapts);
        Self {
            producer,
            kind: config.kind,
            allowed: Credit::default(),
            offered: Credit::default(),
            configured: limit,
            limit,
            reservation,
            departed: Credit::default(),
            offered_to_consumers: None,
            stretches: adapts && config.kind == StreamKind::Lossless,
            unconfirmed: None,
        }
    }

    /// Returns the items and bytes that the replay buffer keeps.
    pub(super) const fn buffer(&self) -> Credit {
        self.limit
    }

    pub(super) const fn offered(&self) -> Credit {
        self.offered
    }

    /// Returns `true` if the host may offer nothing more.
    pub(super) const fn is_shut(&self) -> bool {
        self.offered.items >= self.allowed.items || self.offered.bytes >= self.allowed.bytes
    }

    /// Returns how much of a consumer's grown window may be used, which is no more than can be
    /// replayed after a disconnect.
    #[inline]
    pub(super) fn usable(&self) -> Credit {
        match self.kind {
            StreamKind::Lossless => self.limit.minus(self.backlog_limit()).max(DEFAULT),
            StreamKind::Lossy => Credit { items: u64::MAX, bytes: u64::MAX },
        }
    }

    /// Returns how far the host may be ahead of the slowest consumer.
    fn backlog_limit(&self) -> Credit {
        let Credit { items, bytes } = self.configured.min(self.limit);
        Credit { items: (items / 2).max(1), bytes: (bytes / 2).max(1) }
    }

    pub(super) const fn on_offered(&mut self, items: u32, payload: u64) {
        self.offered.items += items as u64;
        self.offered.bytes += payload;
    }

    /// Keeps the replay buffer large for a while after a consumer with a grown window has left.
    pub(super) fn keep_buffer_for(&mut self, consumer: &Outgoing, cx: &mut Cx<'_>) {
        if DEFAULT.is_below(consumer.resized) {
            self.departed = self.departed.max(consumer.resized);
            cx.set_timer(Timer::ReplayBuffer(self.producer), Some(cx.now() + limits::RETURN));
        }
    }

    pub(super) fn forget_departed(&mut self) {
        self.departed = Credit::default();
    }

    /// Sizes the replay buffer for the largest window of a consumer, as far as the budget allows,
    /// and the consumers' channels to match.
    pub(super) fn resize_buffer(&mut self, consumers: &mut Consumers) {
        let Some(reservation) = &self.reservation else { return };
        let windows = consumers.values().map(|consumer| consumer.resized);
        let growth = match self.kind {
            StreamKind::Lossless => windows.fold(self.departed, Credit::max).minus(DEFAULT),
            StreamKind::Lossy => Credit::default(),
        };
        let bytes = reservation.allowance(limits::TAIL_BYTES + growth.bytes, limits::TAIL_BYTES);
        // Items cost memory besides their payload, so their number is bounded by the bytes as well.
        let most = bytes / (limits::TAIL_BYTES / limits::TAIL_ITEMS);
        self.limit = Credit { items: (limits::TAIL_ITEMS + growth.items).min(most), bytes };
        // A channel shares its bytes with the log as long as it holds no more than the half behind
        // the slowest cursor. It must hold enough for the driver to report progress.
        let undrained_max = (bytes / 2).clamp(limits::DRAIN_REPORT + 1, limits::CHANNEL_DEBT);
        for consumer in consumers.values_mut().filter(|consumer| consumer.group.is_none()) {
            consumer.undrained_max = undrained_max;
        }
    }

    /// Returns the oldest item that the log keeps. After each outage the host gets a small lead on
    /// top of a full buffer, so a default buffer stretches by a quarter for unconfirmed items.
    #[inline]
    pub(super) fn first_to_keep(
        &mut self,
        unsent: u64,
        retains: bool,
        log: &Log,
        consumers: &Consumers,
    ) -> u64 {
        let Self { limit, stretches, unconfirmed, .. } = self;
        let first = log.first_within(limit.items, limit.bytes, unsent);
        if !*stretches {
            return first;
        }
        if !consumers.is_empty() {
            let readers = consumers.values().filter(|it| it.group.is_none());
            *unconfirmed =
                readers.filter(|it| it.applies_backpressure()).map(Outgoing::known).min();
        }
        let Some(needed) = unconfirmed.filter(|needed| *needed < first) else { return first };
        // STR-53: the next subscriber would not learn of a gap. The consumers' windows bound this.
        if retains {
            return needed;
        }
        let stretched = log.first_within(limit.items / 4 * 5, limit.bytes / 4 * 5, unsent);
        if stretched <= needed { needed } else { first }
    }

    /// STR-07: tells the host how much more it may offer: what the log can keep besides the part
    /// that is reserved for consumers that resume.
    #[inline]
    pub(super) fn open(
        &mut self,
        slowest: Cursor,
        log: &Log,
        consumers: &Consumers,
        is_closing: bool,
        cx: &mut Cx<'_>,
    ) {
        let (end, bytes) = (log.end(), self.limit.bytes);
        let (half, held) = (self.backlog_limit(), log.bytes());
        let backlog = Credit { items: end.seq - slowest.seq, bytes: end.payload - slowest.payload };
        let mut room = half.minus(backlog);
        if self.reservation.is_some() {
            // An open window cannot be taken back, so it starts small: idle producers reserve little.
            room.bytes = room.bytes.min(self.offered.bytes.max(limits::WINDOW_BYTES_MIN));
        }
        room.bytes = room.bytes.min(self.lead_without_consumers(!consumers.is_empty()));
        let window = Credit {
            items: self.offered.items + room.items,
            bytes: self.offered.bytes + room.bytes,
        };
        // A window that was opened is never taken back; a new consumer starts at the end anyway.
        let window = window.max(self.allowed);
        let grown = window.items - self.allowed.items >= half.items / 4
            || window.bytes - self.allowed.bytes >= half.bytes / 4
            || self.allowed.items <= self.offered.items
            || self.allowed.bytes <= self.offered.bytes;
        if grown && !is_closing && window != self.allowed {
            self.allowed = window;
            let Credit { items, bytes } = window;
            cx.out.push(Output::Window { producer: self.producer, items, bytes });
        }
        if let Some(reservation) = &mut self.reservation {
            let open = self.allowed.minus(self.offered).bytes;
            let payload = (held + open).min(bytes).max(held).max(backlog.bytes + open);
            // Channels outlast the log behind a large item, or on the slow link of a lossy stream.
            let evicted = consumers.values().map(|it| it.evicted_in_channel(end.payload - held));
            reservation.set(payload + log.overhead_bytes() + evicted.sum::<u64>());
        }
    }

    /// Limits the window after the last consumer has gone: it starts small again, and doubles with
    /// what is offered. A full window would be used when that consumer resumes, on top of its
    /// backlog, and evict the items that it needs if the link is lost again.
    fn lead_without_consumers(&mut self, has_consumers: bool) -> u64 {
        let before = &mut self.offered_to_consumers;
        if self.kind == StreamKind::Lossless && has_consumers {
            *before = Some(self.offered.bytes);
            return u64::MAX;
        }
        before.map_or(u64::MAX, |it| (self.offered.bytes - it).max(limits::WINDOW_BYTES_MIN))
    }
}
