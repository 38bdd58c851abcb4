//! One producer that a local consumer follows: its numbering, and the credit we give it.

use bytes::Bytes;

use super::{
    ConsumerConfig, Terms,
    frames::{self, Accept, Credit, Position, Subscribe, Undecodable, Violation, reads_words},
    held::Held,
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, StreamId, SubscriptionId},
    limits,
    wire::{FrameReader, Head},
};

/// The phase of a subscription.
#[derive(Debug)]
pub(super) enum Phase {
    /// There is no link to the peer; links are asked for one.
    Unlinked,
    /// Refused or cut off; tried again when the timer fires, or at once when an entry changes.
    Waiting,
    /// `SUBSCRIBE` is sent; the answer must come by the deadline.
    Subscribing(ChannelId, FrameReader),
    /// Items flow.
    Active(ChannelId, FrameReader),
}

/// STR-06: with this much of the byte window free, one item of any size may be sent. Not more than
/// half, because what the application took is reported a quarter of a window late.
pub(super) const fn half(window: u64) -> u64 {
    window.div_ceil(2)
}

/// News in an `ACCEPT` or a batch, besides its items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Arrival {
    /// The first and last sequence number that are missing.
    pub(super) gap: Option<(u64, u64)>,
    /// True if the producer began anew.
    pub(super) restarted: bool,
}

/// One followed producer. Lives across reconnects; its credit is counted per channel.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) subscription: SubscriptionId,
    pub(super) entry: PeerEntry,
    /// The id that the peer has the stream under (STR-22).
    pub(super) stream: StreamId,
    pub(super) phase: Phase,
    /// True while the subscription is shown to the application; a refused one is not.
    pub(super) listed: bool,
    /// True while the subscription is shown as connected although its link is being replaced (REACH-16).
    pub(super) moving: bool,
    /// True if the link was lost while items flowed: what was under way is asked for, also of a
    /// producer that has closed meanwhile (STR-28).
    pub(super) owed: bool,
    /// Failed attempts since items flowed last.
    pub(super) failures: u32,
    /// The terms of the last `ACCEPT`.
    pub(super) terms: Option<Terms>,
    position: Option<Position>,
    window: Credit,
    /// Items and bytes delivered to, and taken by, the application since the subscription began.
    pub(super) delivered: Credit,
    consumed: Credit,
    /// Items and bytes received and granted on the present channel.
    received: Credit,
    granted: Credit,
    /// Bytes of grants that the transport has not taken.
    debt: u64,
    /// True while the producer waits to hear that we have what it sent (STR-24).
    pub(super) asked: bool,
    /// What a worker has of the producer (STR-29).
    pub(super) held: Option<Held>,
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
            moving: false,
            owed: false,
            failures: 0,
            terms: None,
            position,
            window,
            delivered: Credit::default(),
            consumed: Credit::default(),
            received: Credit::default(),
            granted: Credit::default(),
            debt: 0,
            asked: false,
            held: None,
            undecodable: Undecodable::default(),
        }
    }

    /// The next frame besides grants, if the transport has room for it (STR-16).
    pub(super) fn next_word(&mut self) -> Option<(ChannelId, (Head, Bytes))> {
        let Phase::Active(channel, _) = self.phase else { return None };
        if self.debt >= limits::CREDIT_DEBT {
            return None;
        }
        if core::mem::take(&mut self.asked) {
            return Some((channel, frames::bare(frames::HAVE)));
        }
        // STR-40: the producer learns that a job is undecodable before the job comes back.
        let undecodable = core::mem::take(&mut self.undecodable);
        if undecodable.items > 0 && reads_words(&self.entry) {
            return Some((channel, frames::message(frames::UNDECODABLE, &undecodable)));
        }
        self.held.as_mut().and_then(Held::next_word).map(|frame| (channel, frame))
    }

    /// Adds a frame to the bytes that the transport has not taken.
    pub(super) const fn owe(&mut self, bytes: usize) {
        self.debt += bytes as u64;
    }

    /// Notes that the transport took bytes.
    pub(super) fn drained(&mut self, bytes: u32) {
        self.debt = self.debt.saturating_sub(u64::from(bytes));
    }

    /// The channel in use.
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

    /// True if there is enough free window to be worth a subscription: one that can take nothing
    /// would only be cut off again (STR-10).
    pub(super) fn can_take(&self) -> bool {
        let free = |window: u64, delivered: u64, consumed: u64| {
            window.saturating_sub(delivered - consumed) >= window.div_ceil(4)
        };
        free(self.window.items, self.delivered.items, self.consumed.items)
            && free(self.window.bytes, self.delivered.bytes, self.consumed.bytes)
    }

    pub(super) const fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Active(..))
    }

    /// Begins a channel: credit starts again with what the application left free.
    pub(super) fn subscribe(&mut self, config: &ConsumerConfig) -> Subscribe {
        self.received = Credit::default();
        self.debt = 0;
        self.asked = false;
        self.granted = self.grantable();
        let (window, grant, resume) = (self.window, self.granted, self.position);
        let ConsumerConfig { criteria, replay, .. } = *config;
        let stream = self.stream;
        Subscribe { stream, criteria, window, grant, resume, replay: replay.items() }
    }

    /// STR-09: takes in where the producer starts. Forward of what we have is a gap; backward would
    /// be a duplicate.
    pub(super) fn accepted(&mut self, accept: Accept) -> Result<Arrival, Violation> {
        let Accept { start, kind } = accept;
        let arrival = match self.position {
            Some(at) if at.incarnation != start.incarnation => {
                Arrival { restarted: true, gap: None }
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
        self.owed = false;
        Ok(arrival)
    }

    /// STR-05, STR-06, STR-09: takes a batch, which must fit the credit and the numbering.
    pub(super) fn receive(
        &mut self,
        first: u64,
        items: u32,
        payload: u64,
    ) -> Result<Arrival, Violation> {
        let position = self.position.as_mut().ok_or(Violation)?;
        let received = Credit {
            items: self.received.items + u64::from(items),
            bytes: self.received.bytes + payload,
        };
        let free = self.granted.bytes.saturating_sub(self.received.bytes);
        let alone = items == 1 && free >= half(self.window.bytes);
        let within =
            received.items <= self.granted.items && (received.bytes <= self.granted.bytes || alone);
        let next = first.checked_add(u64::from(items)).ok_or(Violation)?;
        if !within || items == 0 || first < position.next {
            return Err(Violation);
        }
        let gap = (first > position.next).then(|| (position.next, first - 1));
        position.next = next;
        self.received = received;
        self.delivered.items += u64::from(items);
        self.delivered.bytes += payload;
        Ok(Arrival { gap, restarted: false })
    }

    /// Counts items that a worker was given. They take nothing from the credit: jobs have a window of their own.
    pub(super) const fn count(&mut self, items: u64, bytes: u64) {
        self.delivered.items += items;
        self.delivered.bytes += bytes;
        self.consumed = self.delivered;
    }

    /// Notes how much the application took: running totals.
    pub(super) fn consumed(&mut self, total: Credit) {
        self.consumed = Credit {
            items: total.items.clamp(self.consumed.items, self.delivered.items),
            bytes: total.bytes.clamp(self.consumed.bytes, self.delivered.bytes),
        };
    }

    /// The new grant when it is worth a frame.
    pub(super) fn regrant(&mut self) -> Option<Credit> {
        if self.held.is_some() {
            return None;
        }
        let grant = self.grantable();
        let gain = Credit {
            items: grant.items.saturating_sub(self.granted.items),
            bytes: grant.bytes.saturating_sub(self.granted.bytes),
        };
        let left = Credit {
            items: self.granted.items.saturating_sub(self.received.items),
            bytes: self.granted.bytes.saturating_sub(self.received.bytes),
        };
        // A quarter of the window is worth a frame; to a producer that may be waiting, anything
        // is: a slow but steady consumer must not look like one that stands still.
        let quarter = |of: u64| of.div_ceil(4);
        let waiting =
            left.items < quarter(self.window.items) || left.bytes < quarter(self.window.bytes);
        let worth = gain.items >= quarter(self.window.items)
            || gain.bytes >= quarter(self.window.bytes)
            || waiting && gain != Credit::default();
        // STR-16: grants replace each other, so a peer that does not read them gets no more.
        if !worth || !self.is_active() || self.debt >= limits::CREDIT_DEBT {
            return None;
        }
        self.granted = Credit {
            items: grant.items.max(self.granted.items),
            bytes: grant.bytes.max(self.granted.bytes),
        };
        Some(self.granted)
    }

    /// The credit of this channel in all, if the application takes nothing more.
    fn grantable(&self) -> Credit {
        let waiting = Credit {
            items: self.delivered.items - self.consumed.items,
            bytes: self.delivered.bytes - self.consumed.bytes,
        };
        Credit {
            items: self.received.items + self.window.items.saturating_sub(waiting.items),
            bytes: self.received.bytes + self.window.bytes.saturating_sub(waiting.bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::SecretKey, discovery::LocalEntry, ids::NetworkId, streams::StreamKind,
        time::UnixMillis,
    };

    fn accept(incarnation: u64, next: u64) -> Accept {
        Accept { start: Position { incarnation, next }, kind: StreamKind::Lossless }
    }

    fn incoming() -> Incoming {
        let key = SecretKey::from_bytes(&[1; 32]);
        let entry = LocalEntry::new(NetworkId::zero(), key, UnixMillis(1)).signed().entry().clone();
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
    fn str_16_grants_that_nobody_reads_are_bounded() {
        let mut incoming = incoming();
        incoming.receive(10, 8, 80).unwrap();
        incoming.owe(limits::CREDIT_DEBT as usize);
        assert_eq!(take(&mut incoming, Credit { items: 4, bytes: 40 }), None, "it has to wait");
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
    fn a_new_channel_grants_what_the_application_left_free() {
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
