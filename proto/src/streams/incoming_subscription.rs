//! A local consumer's subscription to one producer: its sequence numbers and credit.

use bytes::Bytes;

use super::{
    ConsumerConfig, Terms,
    autotune::AutoWindow,
    frames::{self, Accept, Credit, Position, Subscribe, Undecodable, Violation},
    interest::Interest,
    remainder::Remainder,
    unacked_jobs::UnackedJobs,
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, StreamId, SubscriptionId},
    limits,
    support::invariants::{Check, Invariants},
    wire::{FrameReader, Head},
};

/// The phase of a subscription.
#[derive(Debug)]
pub(super) enum Phase {
    /// The peer is not connected yet; a connection has been requested.
    Unlinked,
    /// The subscription was refused or disconnected. It is retried after a backoff, or when an
    /// entry changes.
    Waiting,
    /// `SUBSCRIBE` is sent; the answer must come by the deadline.
    Subscribing(ChannelId, FrameReader),
    /// The subscription is accepted, and items can be received.
    Active(ChannelId, FrameReader),
}

/// STR-06: returns how much of a byte window must be free for one item of any size to be sent. It
/// is only half, because consumption is reported up to a quarter of a window late.
pub(super) const fn half(window: u64) -> u64 {
    window.div_ceil(2)
}

/// A gap or a restart that was detected in an `ACCEPT` or a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrival {
    /// The first and last sequence number that are missing.
    pub(super) gap: Option<(u64, u64)>,
    /// True if the producer restarted.
    pub(super) restarted: bool,
}

/// The subscription to one producer. It survives reconnects, but its credit is counted per channel.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) subscription: SubscriptionId,
    pub(super) entry: PeerEntry,
    /// The stream id that the peer uses for this stream (STR-22).
    pub(super) stream: StreamId,
    pub(super) phase: Phase,
    /// True while the subscription is shown to the application; a refused one is not.
    pub(super) listed: bool,
    /// True while the subscription is reported as connected although its connection is being
    /// replaced (REACH-16).
    pub(super) migrating: bool,
    /// True if the connection was lost while the subscription was active. The items in flight are
    /// then requested again, even from a producer that has since closed (STR-28).
    pub(super) needs_resume: bool,
    /// The number of failed attempts since the subscription was last active.
    pub(super) failures: u32,
    /// The stream kind and starting position from the last `ACCEPT` frame.
    pub(super) terms: Option<Terms>,
    position: Option<Position>,
    /// The start time of the remote process that last accepted the consumer.
    pub(super) accepted_by: Option<i64>,
    pub(super) remainder: Remainder,
    pub(super) interest: Interest,
    /// The configured window or, with `auto`, the smallest one announced on the present channel.
    pub(super) window: Credit,
    /// The state for resizing the window, or `None` if its size is fixed.
    pub(super) auto: Option<AutoWindow>,
    /// Items and bytes delivered to, and taken by, the application since the subscription began.
    pub(super) delivered: Credit,
    consumed: Credit,
    /// Items and bytes received and granted on the present channel.
    received: Credit,
    granted: Credit,
    /// The bytes of control frames that the transport has not accepted yet.
    undrained: u64,
    /// True while the producer waits for the response to an `ASK` frame (STR-24).
    pub(super) asked: bool,
    /// The unacknowledged jobs, if the consumer is a worker (STR-29).
    pub(super) unacked: Option<UnackedJobs>,
    /// Items that the application could not decode and the producer was not told of (STR-25).
    pub(super) undecodable: Undecodable,
}

impl Incoming {
    pub(super) fn new(
        subscription: SubscriptionId,
        entry: PeerEntry,
        stream: StreamId,
        window: Credit,
        position: Option<Position>,
    ) -> Self {
        Self {
            subscription,
            entry,
            stream,
            phase: Phase::Unlinked,
            listed: false,
            migrating: false,
            needs_resume: false,
            failures: 0,
            terms: None,
            position,
            accepted_by: None,
            remainder: Remainder::default(),
            interest: Interest::default(),
            window,
            auto: None,
            delivered: Credit::default(),
            consumed: Credit::default(),
            received: Credit::default(),
            granted: Credit::default(),
            undrained: 0,
            asked: false,
            unacked: None,
            undecodable: Undecodable::default(),
        }
    }

    /// Returns the next control frame other than a credit grant, if the channel has room (STR-16).
    pub(super) fn next_control_frame(&mut self) -> Option<(ChannelId, (Head, Bytes))> {
        let Phase::Active(channel, _) = self.phase else { return None };
        if self.undrained >= limits::CREDIT_DEBT {
            return None;
        }
        if core::mem::take(&mut self.asked) {
            return Some((channel, frames::bare(frames::HAVE)));
        }
        // STR-40: the producer learns that a job is undecodable before the job comes back.
        let undecodable = core::mem::take(&mut self.undecodable);
        if undecodable.items > 0 {
            return Some((channel, frames::message(frames::UNDECODABLE, &undecodable)));
        }
        self.unacked
            .as_mut()
            .and_then(UnackedJobs::next_control_frame)
            .map(|frame| (channel, frame))
    }

    /// Adds a written frame to the bytes that the transport has not accepted yet.
    pub(super) const fn add_undrained(&mut self, bytes: usize) {
        self.undrained += bytes as u64;
    }

    /// Records that the transport accepted written bytes.
    pub(super) fn drained(&mut self, bytes: u32) {
        self.undrained = self.undrained.saturating_sub(u64::from(bytes));
    }

    /// Returns the subscription's channel, if it has one.
    pub(super) const fn channel(&self) -> Option<ChannelId> {
        match self.phase {
            Phase::Subscribing(channel, _) | Phase::Active(channel, _) => Some(channel),
            Phase::Unlinked | Phase::Waiting => None,
        }
    }

    /// The position up to which the producer's items were received, if any were.
    pub(super) const fn position(&self) -> Option<Position> {
        self.position
    }

    /// Returns `true` if the producer may have items that were neither received nor reported.
    pub(super) fn may_miss_items(&self) -> bool {
        self.position.is_some_and(|at| self.remainder.end.is_none_or(|end| at.next < end))
    }

    /// Moves the position to the producer's end, if that is known, and returns the skipped range.
    pub(super) fn skip_to_end(&mut self) -> Option<(u64, u64)> {
        let (at, end) = (self.position.as_mut()?, self.remainder.end?);
        (at.next < end).then(|| (core::mem::replace(&mut at.next, end), end - 1))
    }

    /// Returns `true` if enough of the window is free to subscribe. With a full window, the
    /// consumer would be disconnected again (STR-10).
    pub(super) fn can_take(&self) -> bool {
        let free = self.limit().minus(self.queued());
        free.items >= self.window.items.div_ceil(4) && free.bytes >= self.window.bytes.div_ceil(4)
    }

    /// Returns the current window.
    pub(super) fn limit(&self) -> Credit {
        self.auto.as_ref().map_or(self.window, AutoWindow::window)
    }

    /// Returns the items and bytes that were delivered and that the application has not taken.
    pub(super) const fn queued(&self) -> Credit {
        self.delivered.minus(self.consumed)
    }

    /// Returns the highest grant that the producer may be using.
    fn valid_grant(&self) -> Credit {
        self.auto.as_ref().map_or(self.granted, |auto| auto.revoked().max(self.granted))
    }

    /// Updates the subscription's part of the memory budget.
    pub(super) fn account(&mut self) {
        let (queued, open) = (self.queued().bytes, self.channel().is_some());
        let outstanding = self.valid_grant().minus(self.received).bytes;
        if let Some(auto) = &mut self.auto {
            auto.account(queued, outstanding, open);
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Active(..))
    }

    /// Builds the subscription request for a new channel, with the free part of the window as
    /// initial credit.
    pub(super) fn subscribe(&mut self, config: &ConsumerConfig) -> Subscribe {
        self.received = Credit::default();
        self.undrained = 0;
        self.asked = false;
        self.granted = self.grantable().min(self.window);
        if let Some(auto) = &mut self.auto {
            auto.restart(self.window);
        }
        self.account();
        let (window, grant, resume) = (self.window, self.granted, self.position);
        let ConsumerConfig { criteria, replay, .. } = *config;
        let stream = self.stream;
        Subscribe {
            stream,
            criteria,
            window,
            grant,
            resume,
            replay: replay.items(),
            rejoins: false,
            wait: None,
        }
    }

    /// STR-09: checks the producer's starting position. A later one than expected is a gap, and an
    /// earlier one is a violation.
    pub(super) fn accepted(&mut self, accept: Accept) -> Result<Arrival, Violation> {
        let Accept { start, kind } = accept;
        let arrival = match self.position {
            Some(at) if at.incarnation != start.incarnation => {
                // The consumer was open before the new incarnation began, so it wanted all of it.
                Arrival { restarted: true, gap: start.next.checked_sub(1).map(|last| (0, last)) }
            }
            Some(at) if start.next < at.next => return Err(Violation),
            Some(at) if start.next > at.next => {
                Arrival { gap: Some((at.next, start.next - 1)), restarted: false }
            }
            _ => Arrival::default(),
        };
        self.position = Some(start);
        self.terms = Some(Terms { kind, first: start.next, before: 0 });
        self.failures = 0;
        self.needs_resume = false;
        Ok(arrival)
    }

    /// STR-05, STR-06, STR-09: validates a received batch against the credit and the sequence
    /// numbers.
    pub(super) fn receive(
        &mut self,
        first: u64,
        items: u32,
        payload: u64,
    ) -> Result<Arrival, Violation> {
        let granted = self.valid_grant();
        let position = self.position.as_mut().ok_or(Violation)?;
        let received = Credit {
            items: self.received.items + u64::from(items),
            bytes: self.received.bytes + payload,
        };
        let free = granted.bytes.saturating_sub(self.received.bytes);
        let alone = items == 1 && free >= half(self.window.bytes);
        let within = received.items <= granted.items && (received.bytes <= granted.bytes || alone);
        let next = first.checked_add(u64::from(items)).ok_or(Violation)?;
        if !within || items == 0 || first < position.next {
            return Err(Violation);
        }
        let gap = (first > position.next).then(|| (position.next, first - 1));
        position.next = next;
        self.received = received;
        self.delivered.items += u64::from(items);
        self.delivered.bytes += payload;
        self.account();
        Ok(Arrival { gap, restarted: false })
    }

    /// STR-48: moves the position past items that the producer withholds.
    pub(super) fn skip(&mut self, first: u64, last: u64) -> Result<Arrival, Violation> {
        let position = self.position.as_mut().filter(|at| at.next == first).ok_or(Violation)?;
        position.next = last + 1;
        Ok(Arrival { gap: Some((first, last)), restarted: false })
    }

    /// Counts items delivered to a worker. They use no credit, because jobs have their own window.
    pub(super) const fn count(&mut self, items: u64, bytes: u64) {
        self.delivered.items += items;
        self.delivered.bytes += bytes;
        self.consumed = self.delivered;
    }

    /// Records the total items and bytes that the application has consumed, and returns the
    /// increase.
    pub(super) fn consumed(&mut self, total: Credit) -> Credit {
        let before = self.consumed;
        self.consumed = Credit {
            items: total.items.clamp(self.consumed.items, self.delivered.items),
            bytes: total.bytes.clamp(self.consumed.bytes, self.delivered.bytes),
        };
        self.consumed.minus(before)
    }

    /// Returns the `RESIZE` or `CREDIT` frame that is due, if any.
    pub(super) fn next_grant(&mut self) -> Option<(Head, Bytes)> {
        let (grant, writable) =
            (self.grantable(), self.is_active() && self.undrained < limits::CREDIT_DEBT);
        let frame = match self.auto.as_mut().filter(|auto| !auto.is_announced()) {
            Some(auto) if writable => {
                let resize = auto.announce(self.granted, grant);
                (self.granted, self.window) = (grant, self.window.min(resize.window));
                Some(frames::message(frames::RESIZE, &resize))
            }
            Some(_) => None,
            None => self.regrant().map(|grant| frames::message(frames::CREDIT, &grant)),
        };
        self.account();
        frame
    }

    /// Returns a new credit grant, if it has grown enough to be sent.
    fn regrant(&mut self) -> Option<Credit> {
        if self.unacked.is_some() {
            return None;
        }
        let grant = self.grantable();
        let gain = grant.minus(self.granted);
        let left = self.granted.minus(self.received);
        // Grant after a quarter of the window, or at once if the producer may be blocked, so that a
        // slow consumer does not look stalled.
        let quarter = |of: u64| of.div_ceil(4);
        let waiting =
            left.items < quarter(self.window.items) || left.bytes < quarter(self.window.bytes);
        // A producer may also wait with a large item (STR-06), or use only part of a grown window.
        let waiting = waiting
            || self
                .auto
                .as_ref()
                .is_some_and(|auto| auto.is_grown() || left.bytes < half(self.window.bytes));
        let worth = gain.items >= quarter(self.window.items)
            || gain.bytes >= quarter(self.window.bytes)
            || waiting && gain != Credit::default();
        // STR-16: grants replace each other, so a peer that does not read them gets no more.
        if !worth || !self.is_active() || self.undrained >= limits::CREDIT_DEBT {
            return None;
        }
        self.granted = grant.max(self.granted);
        Some(self.granted)
    }

    /// Returns the total credit that this channel can be granted now.
    fn grantable(&self) -> Credit {
        let free = self.limit().minus(self.queued());
        Credit { items: self.received.items + free.items, bytes: self.received.bytes + free.bytes }
    }
}

impl Invariants for Incoming {
    fn check_invariants(&self, check: &Check) {
        let Self { subscription, consumed, delivered, received, granted, .. } = *self;
        assert!(
            consumed.items <= delivered.items && consumed.bytes <= delivered.bytes,
            "{subscription:?} consumed {consumed:?} of {delivered:?}"
        );
        if self.is_active() {
            assert!(self.position.is_some(), "{subscription:?} is active without a position");
            // A window that shrinks revokes credit that the producer may have used.
            assert!(
                self.auto.is_some() || received.items <= granted.items,
                "INV-STR-1: {subscription:?} received {received:?} of {granted:?}"
            );
        }
        if let Some(unacked) = &self.unacked {
            unacked.check_invariants(check);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{streams::StreamKind, support::fixtures::local_entry};

    fn accept(incarnation: u64, next: u64) -> Accept {
        Accept { start: Position { incarnation, next }, kind: StreamKind::Lossless }
    }

    fn incoming() -> Incoming {
        let entry = local_entry(1).signed().entry().clone();
        let mut incoming = Incoming::new(
            SubscriptionId(1),
            entry,
            StreamId::zero(),
            Credit { items: 8, bytes: 100 },
            None,
        );
        incoming.subscribe(&ConsumerConfig::new(StreamId::zero()));
        incoming.phase = Phase::Active(ChannelId(1), FrameReader::new());
        incoming.accepted(accept(5, 10)).unwrap();
        incoming
    }

    fn take(incoming: &mut Incoming, total: Credit) -> Option<Credit> {
        incoming.consumed(total);
        incoming.regrant()
    }

    #[test]
    fn str_16_unread_grants_are_bounded() {
        let mut incoming = incoming();
        incoming.receive(10, 8, 80).unwrap();
        incoming.add_undrained(limits::CREDIT_DEBT as usize);
        assert_eq!(
            take(&mut incoming, Credit { items: 4, bytes: 40 }),
            None,
            "the grant waits for the channel to drain"
        );
        incoming.drained(limits::DRAIN_REPORT as u32);
        assert_eq!(incoming.regrant(), Some(Credit { items: 12, bytes: 140 }));
    }

    #[test]
    fn str_05_credit_is_counted_in_items_and_bytes() {
        assert!(incoming().receive(10, 8, 100).is_ok());
        assert_eq!(incoming().receive(10, 9, 10), Err(Violation));
        assert_eq!(incoming().receive(10, 2, 101), Err(Violation));
        assert_eq!(incoming().receive(10, 0, 0), Err(Violation));
        assert_eq!(incoming().receive(u64::MAX, 2, 1), Err(Violation));
    }

    #[test]
    fn str_06_one_large_item_may_use_a_free_window() {
        let mut incoming = incoming();
        assert!(incoming.receive(10, 1, 5_000).is_ok());
        assert_eq!(incoming.receive(11, 1, 1), Err(Violation), "nothing more until it is taken");
        assert_eq!(
            take(&mut incoming, Credit { items: 1, bytes: 5_000 }),
            Some(Credit { items: 9, bytes: 5_100 })
        );
        assert!(incoming.receive(11, 1, 100).is_ok());
    }

    #[test]
    fn str_09_gaps_are_exact_and_duplicates_refused() {
        let mut incoming = incoming();
        assert_eq!(incoming.receive(12, 1, 1).unwrap().gap, Some((10, 11)));
        assert_eq!(incoming.receive(12, 1, 1), Err(Violation));
        let again = incoming.accepted(accept(5, 20)).unwrap();
        assert_eq!(again.gap, Some((13, 19)));
        assert_eq!(incoming.accepted(accept(5, 19)), Err(Violation));
        assert!(incoming.accepted(accept(6, 0)).unwrap().restarted);
    }

    #[test]
    fn a_new_channel_grants_the_free_part_of_the_window() {
        let mut incoming = incoming();
        incoming.receive(10, 6, 60).unwrap();
        let subscribe = incoming.subscribe(&ConsumerConfig::new(StreamId::zero()));
        assert_eq!(subscribe.grant, Credit { items: 2, bytes: 40 });
        assert_eq!(subscribe.resume, Some(Position { incarnation: 5, next: 16 }));
        assert_eq!(
            take(&mut incoming, Credit { items: 99, bytes: 99 }),
            Some(Credit { items: 8, bytes: 100 }),
            "a host cannot take more than was delivered"
        );
    }
}
