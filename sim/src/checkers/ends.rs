//! Compares the producer's and the consumer's view of each subscription.
//!
//! - Every gap that a consumer reports was reported identically by its producer, unless it is the
//!   start of a restarted producer, before the consumer was registered.
//! - A producer reports items as missing only after they have left its replay buffer.
//! - A consumer is connected only after its producer registered it (STR-04), and receives every
//!   item offered since.
//! - A consumer is not disconnected as too slow if it was sent items within the lag timeout
//!   (STR-08).

use std::time::Duration;

use mosaik_proto::{
    PeerId,
    discovery::PeerEntry,
    ids::{ChannelId, ConsumerId, ProducerId, StreamId, SubscriptionId},
    internal::sorted::{SortedMap, SortedSet},
    streams::{ProducerConfig, item::Items},
    time::Instant,
};

use super::{Place, order::Arrived, short};
use crate::net::{HostId, Process};

/// The kind of a frame of items, which is the first byte of its head.
const ITEMS: u8 = 4;

/// Identifies a producer as item stamps do: by peer ([`short`]) and incarnation.
type Key = (u64, u64);

#[derive(Debug)]
struct Offers {
    stream: StreamId,
    tail: (u64, u64),
    /// The number of the first item of each batch, and the bytes before it.
    batches: Vec<(u64, u64)>,
    next: u64,
    bytes: u64,
    /// For each consumer, the producer's next item number when it last registered that consumer.
    edges: SortedMap<PeerId, u64>,
    gaps: SortedSet<(PeerId, u64, u64)>,
}

/// Compares what producers and consumers report of the same subscription.
#[derive(Debug, Default)]
pub struct Ends {
    peers: SortedMap<HostId, PeerId>,
    offers: SortedMap<Key, Offers>,
    consumers: SortedMap<(Process, ConsumerId), StreamId>,
    /// The peer that each subscription of a producer serves.
    serves: SortedMap<(Process, SubscriptionId), PeerId>,
    /// The peer that each subscription of a consumer follows.
    follows: SortedMap<Place, PeerId>,
    /// Consumers that have received at least one item from a producer incarnation.
    begun: SortedSet<(Process, ConsumerId, Key)>,
    /// Subscriptions whose producer has just restarted.
    restarted: SortedSet<Place>,
    /// When items were written last, per channel.
    written: SortedMap<(Process, ChannelId), Instant>,
    lag: SortedMap<Process, Duration>,
    cut_off: u64,
    /// True if items carry no producer id. Only slow-consumer disconnects are checked then.
    pub anonymous: bool,
}

impl Ends {
    /// Returns how often a consumer was disconnected as too slow.
    #[must_use]
    pub const fn cut_off(&self) -> u64 {
        self.cut_off
    }

    /// Items that producers reported as missing, each report counted.
    #[must_use]
    pub fn reported(&self) -> u64 {
        let gaps = self.offers.values().flat_map(|offers| &offers.gaps);
        gaps.map(|(_, first, last)| last - first + 1).sum()
    }

    /// Records the peer id of a process from the entry that it signed.
    pub fn signed(&mut self, process: Process, entry: &PeerEntry) {
        self.peers.insert(process.host, entry.id());
    }

    /// Returns true if `peer` is the id of an honest node in this simulation.
    #[must_use]
    pub fn knows(&self, peer: PeerId) -> bool {
        self.peers.values().any(|known| *known == peer)
    }

    /// A consumer was opened.
    pub fn consumer(&mut self, process: Process, consumer: ConsumerId, stream: StreamId) {
        self.consumers.insert((process, consumer), stream);
    }

    /// A producer was opened.
    pub fn producer(&mut self, process: Process, producer: ProducerId, config: &ProducerConfig) {
        let lag = self.lag.entry(process).or_insert(config.lag_timeout);
        *lag = (*lag).min(config.lag_timeout);
        let Some(key) = self.key(process, producer) else { return };
        let offers = Offers {
            stream: config.stream,
            tail: (config.tail_items, config.tail_bytes),
            batches: Vec::new(),
            next: 0,
            bytes: 0,
            edges: SortedMap::new(),
            gaps: SortedSet::new(),
        };
        self.offers.insert(key, offers);
    }

    /// A producer is offered a batch.
    pub fn offered(&mut self, process: Process, producer: ProducerId, data: &bytes::Bytes) {
        let Some(offers) = self.of(process, producer) else { return };
        offers.batches.push((offers.next, offers.bytes));
        for item in Items::new(data.clone()).flatten() {
            offers.next += 1;
            offers.bytes += item.len() as u64;
        }
    }

    /// Records that a producer registered a consumer.
    pub fn serves(
        &mut self,
        process: Process,
        producer: ProducerId,
        subscription: SubscriptionId,
        peer: PeerId,
    ) {
        if self.serves.insert((process, subscription), peer).is_none()
            && let Some(offers) = self.of(process, producer)
        {
            let next = offers.next;
            offers.edges.insert(peer, next);
        }
    }

    /// Records that a consumer reports a producer as connected.
    ///
    /// # Errors
    /// Fails if no producer of that peer has registered the consumer.
    pub fn connected(&mut self, place: Place, peer: PeerId) -> Result<(), String> {
        self.follows.insert(place, peer);
        self.restarted.remove(&place);
        let Some(me) = self.peers.get(&place.process.host) else { return Ok(()) };
        if self.anonymous || !self.knows(peer) {
            return Ok(());
        }
        if self.of_place(place).any(|offers| offers.edges.contains_key(me)) {
            return Ok(());
        }
        Err(format!("{place:?} is connected to {peer:?}, which never registered it (STR-04)"))
    }

    /// Records that a producer reports items as missing.
    ///
    /// # Errors
    /// Fails if the items were still in its replay buffer.
    pub fn dropped(
        &mut self,
        process: Process,
        producer: ProducerId,
        subscription: SubscriptionId,
        (first, last): (u64, u64),
    ) -> Result<(), String> {
        let Some(peer) = self.serves.get(&(process, subscription)).copied() else {
            return Err(format!(
                "{process:?} {subscription:?}: gap reported for an unknown subscription"
            ));
        };
        let anonymous = self.anonymous;
        let Some(offers) = self.of(process, producer) else { return Ok(()) };
        offers.gaps.insert((peer, first, last));
        let at = offers.batches.partition_point(|(number, _)| *number <= last);
        let (number, before) = at.checked_sub(1).map_or((0, 0), |at| offers.batches[at]);
        let (items, bytes) = offers.tail;
        if anonymous || offers.next - number > items || offers.bytes - before > bytes {
            return Ok(());
        }
        Err(format!(
            "{process:?} {producer:?}: {first}..={last} reported missing but still in the replay \
         buffer"
        ))
    }

    /// Records that a consumer reports a restart of its producer.
    pub fn restarted(&mut self, place: Place) {
        self.restarted.insert(place);
    }

    /// A consumer reports items as missing.
    ///
    /// # Errors
    /// If its producer did not report the same.
    pub fn missed(&self, place: Place, first: u64, last: u64) -> Result<(), String> {
        let Some(me) = self.peers.get(&place.process.host) else { return Ok(()) };
        let gap = (*me, first, last);
        if self.anonymous || self.of_place(place).any(|offers| offers.gaps.contains(&gap)) {
            return Ok(());
        }
        // A restarted producer knows nothing of the consumers of its previous run.
        let precedes = |offers: &Offers| offers.edges.get(me).is_some_and(|edge| last < *edge);
        if first == 0 && self.restarted.contains(&place) && self.of_place(place).any(precedes) {
            return Ok(());
        }
        Err(format!("{place:?}: {first}..={last} missing, but the producer reported no such gap"))
    }

    /// Checks items that were delivered to a consumer.
    ///
    /// # Errors
    /// Fails if the first delivery skips items that were offered after the consumer subscribed.
    pub fn delivered(&mut self, place: Place, items: &[Arrived]) -> Result<(), String> {
        let Some(first) = items.first().map(|item| item.stamp) else { return Ok(()) };
        let key = (first.peer, first.start);
        if self.anonymous || !self.begun.insert((place.process, place.consumer, key)) {
            return Ok(());
        }
        let Some(me) = self.peers.get(&place.process.host) else { return Ok(()) };
        let Some(offers) = self.offers.get(&key) else { return Ok(()) };
        let edge = offers.edges.get(me).copied().unwrap_or_default();
        let reported =
            offers.gaps.iter().any(|(peer, _, last)| peer == me && last + 1 == first.number);
        if first.number <= edge || reported {
            return Ok(());
        }
        Err(format!(
            "{place:?}: subscribed at item {edge}, but the first item received is {}",
            first.number
        ))
    }

    /// A process writes to a channel.
    pub fn wrote(&mut self, now: Instant, process: Process, channel: ChannelId, head: &[u8]) {
        if head.first() == Some(&ITEMS) {
            self.written.insert((process, channel), now);
        }
    }

    /// Records that a process disconnected a consumer as too slow.
    ///
    /// # Errors
    /// Fails if the consumer was sent items within the lag timeout.
    pub fn too_slow(
        &mut self,
        now: Instant,
        process: Process,
        channel: ChannelId,
    ) -> Result<(), String> {
        self.cut_off += 1;
        let lag = self.lag.get(&process).copied().unwrap_or_default();
        // Clocks may run 1% too fast.
        let least = lag - lag / 100;
        match self.written.remove(&(process, channel)) {
            Some(at) if now.since(at) < least => Err(format!(
                "{process:?} {channel:?}: too slow, but sent items {:?} ago",
                now.since(at)
            )),
            _ => Ok(()),
        }
    }

    fn key(&self, process: Process, producer: ProducerId) -> Option<Key> {
        Some((short(self.peers.get(&process.host)?), producer.0))
    }

    fn of(&mut self, process: Process, producer: ProducerId) -> Option<&mut Offers> {
        let key = self.key(process, producer)?;
        self.offers.get_mut(&key)
    }

    /// Returns every producer incarnation that a consumer's subscription may refer to.
    fn of_place(&self, place: Place) -> impl Iterator<Item = &Offers> {
        let peer = self.follows.get(&place).map(short).unwrap_or_default();
        let stream = self.consumers.get(&(place.process, place.consumer)).copied();
        let all = self.offers.range((peer, 0)..=(peer, u64::MAX));
        all.map(|(_, offers)| offers).filter(move |offers| Some(offers.stream) == stream)
    }
}
