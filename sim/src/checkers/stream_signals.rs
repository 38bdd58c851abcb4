//! Checks what the handles of streams tell their programs against what all programs did.
//!
//! Programs record here every item that they send or read, and every handle that they open or
//! drop. Nothing that a node reports is taken as a fact, except where a consumer says that it
//! started, because items before that are not owed to it.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    internal::sorted::{SortedMap, sort},
    time::Instant,
};

/// The time in which a node must notice that the other end of a subscription is gone. It is well
/// above the link timeout, because packets may be lost and hosts frozen meanwhile.
pub const NOTICE: Duration = Duration::from_secs(30);

/// Identifies a producer or consumer handle. The id of a producer is the `start` of its items.
pub type HandleId = u64;

/// The facts about all producers and consumers of a run.
#[derive(Debug, Default)]
pub struct StreamSignals {
    handles: Vec<Handle>,
}

/// The node and stream of a handle, and what it is.
#[derive(Clone, Copy, Debug)]
pub struct Opened {
    /// The node's peer id ([`short`](super::short)).
    pub peer: u64,
    /// The number of the stream.
    pub stream: usize,
    /// True for a producer.
    pub produces: bool,
    /// The number of peers that the handle needs to be online.
    pub online_with: usize,
}

#[derive(Debug)]
struct Handle {
    opened: Opened,
    since: Instant,
    /// Since when the handle is gone, or cut off from all other nodes.
    lost: Option<Instant>,
    closed: bool,
    /// The items and bytes that the program has sent or read.
    items: u64,
    bytes: u64,
    /// What a consumer has read from each producer.
    read: SortedMap<HandleId, Read>,
}

#[derive(Clone, Copy, Debug)]
struct Read {
    first: u64,
    next: u64,
    items: u64,
}

impl Read {
    const fn skipped(self) -> u64 {
        self.next - self.first - self.items
    }
}

/// What a handle says about its peers.
#[derive(Clone, Debug, Default)]
pub struct PeerSignals {
    /// The peers that `when().subscribed()` counts.
    pub connected: Vec<u64>,
    /// Whether the handle is online, by `is_online()`, `when().online()` and `when().offline()`.
    pub online: [bool; 3],
    /// Whether it has a peer, by `when().subscribed()` and `when().unsubscribed()`.
    pub subscribed: [bool; 2],
}

/// What a consumer says about its items.
#[derive(Clone, Debug, Default)]
pub struct ConsumerSignals {
    /// `missed()`.
    pub missed: u64,
    /// `unknown_gaps()`.
    pub unknown_gaps: u64,
    /// `restarts()`.
    pub restarts: u64,
    /// `stats().datums()` and `stats().bytes()`.
    pub stats: (u64, u64),
    /// The sum of the `lag()` of its subscriptions, in items.
    pub lag: u64,
    /// The number of connected producers.
    pub connected: u64,
    /// The sum of the `first()` of its first subscription to each peer.
    pub before_first: u64,
    /// True if `recv` has just found no item.
    pub idle: bool,
    /// True if `recv` has returned `None`.
    pub ended: bool,
}

/// A producer's subscription, with what the consumer's node has really received.
#[derive(Clone, Copy, Debug)]
pub struct Subscriber {
    /// `first()`.
    pub first: u64,
    /// `lag()`, in items.
    pub lag: u64,
    /// The number after the last item or gap that has reached the consumer's node.
    pub received: u64,
}

impl StreamSignals {
    /// Records a new handle.
    pub fn open(&mut self, now: Instant, opened: Opened) -> HandleId {
        let read = SortedMap::new();
        let handle =
            Handle { opened, since: now, lost: None, closed: false, items: 0, bytes: 0, read };
        self.handles.push(handle);
        self.handles.len() as HandleId - 1
    }

    /// Records that a handle has ended, with its process or after its last item.
    pub fn close(&mut self, now: Instant, id: HandleId) {
        let handle = &mut self.handles[id as usize];
        handle.lost.get_or_insert(now);
        handle.closed = true;
    }

    /// Records since when no other node can reach a handle, or that they can again.
    pub fn cut_off(&mut self, since: Option<Instant>, id: HandleId) {
        self.handles[id as usize].lost = since;
    }

    /// Records that a producer has accepted an item.
    pub fn accepted(&mut self, producer: HandleId) {
        self.handles[producer as usize].items += 1;
    }

    /// Records that a consumer was subscribed before a producer's first item.
    pub fn owe_all(&mut self, consumer: HandleId, producer: HandleId) {
        self.handles[consumer as usize].read.insert(producer, Read { first: 0, next: 0, items: 0 });
    }

    /// Records that a consumer has returned an item. Returns `true` if it skipped any.
    pub fn read(&mut self, consumer: HandleId, producer: HandleId, number: u64, size: u64) -> bool {
        let peer = self.handle(producer).opened.peer;
        let known =
            self.handle(consumer).read.keys().any(|id| self.handle(*id).opened.peer == peer);
        let first = if known { 0 } else { number };
        let handle = &mut self.handles[consumer as usize];
        (handle.items, handle.bytes) = (handle.items + 1, handle.bytes + size);
        let read = handle.read.entry(producer).or_insert(Read { first, next: first, items: 0 });
        read.items += 1;
        std::mem::replace(&mut read.next, number + 1) != number || read.items == 1
    }

    /// Returns the number of items that a handle has accepted or returned.
    #[must_use]
    pub fn items(&self, id: HandleId) -> u64 {
        self.handle(id).items
    }

    /// Checks that a handle counts only peers that had the other end open recently, and that it is
    /// online and subscribed exactly if it counts enough of them.
    ///
    /// # Errors
    /// Returns a description of the false signal.
    pub fn check_peers(
        &self,
        now: Instant,
        id: HandleId,
        says: &PeerSignals,
    ) -> Result<(), String> {
        let handle = self.handle(id);
        for peer in &says.connected {
            let mut others = self.others(id).filter(|(_, other)| other.opened.peer == *peer);
            if !others.any(|(_, other)| !other.is_lost_to(handle, now)) {
                return Err(format!("peer {peer:016x} counts as subscribed, but is not"));
            }
        }
        let count = says.connected.len();
        if says.online != [count >= handle.opened.online_with; 3] {
            return Err(format!("online is {:?} with {count} peers", says.online));
        }
        if says.subscribed != [count > 0; 2] {
            return Err(format!("subscribed is {:?} with {count} peers", says.subscribed));
        }
        Ok(())
    }

    /// Checks the counters of a consumer.
    ///
    /// # Errors
    /// Returns a description of the false signal.
    pub fn check_consumer(
        &self,
        now: Instant,
        id: HandleId,
        says: &ConsumerSignals,
    ) -> Result<(), String> {
        let handle = self.handle(id);
        if says.stats != (handle.items, handle.bytes) {
            return Err(format!("stats() is {:?} after {} items", says.stats, handle.items));
        }
        let (missed, unknown) = (says.missed, says.unknown_gaps);
        let least = self.least_missed(now, handle, says);
        if missed < least + unknown {
            return Err(format!(
                "missed() is {missed} with {unknown} unknown gaps, but {least} more are missing"
            ));
        }
        let unread = self.others(id).map(|(_, it)| it.items).sum::<u64>() - handle.items;
        if missed - unknown + says.lag + says.before_first > unread {
            return Err(format!("missed() and lag() exceed the {unread} unread items: {says:?}"));
        }
        if says.idle && says.lag > 0 {
            return Err(format!("lag() is {}, but there is no item", says.lag));
        }
        let runs = self.others(id).count() as u64;
        if unknown + says.connected > runs {
            return Err(format!("unknown_gaps() is {unknown}, but fewer producers were lost"));
        }
        let least = restarts(handle.read.keys().map(|id| self.handle(*id)));
        let most = restarts(self.others(id).map(|(_, it)| it));
        if !(least..=most).contains(&says.restarts) {
            return Err(format!("restarts() is {} instead of {least} to {most}", says.restarts));
        }
        Ok(())
    }

    /// Checks a producer's `missed()` and the `lag()` of its subscriptions.
    ///
    /// # Errors
    /// Returns a description of the false signal.
    pub fn check_producer(
        &self,
        id: HandleId,
        missed: u64,
        subscribers: &[Subscriber],
    ) -> Result<(), String> {
        let read = self.others(id).filter_map(|(_, consumer)| consumer.read.get(&id));
        // Only a consumer knows that it missed the start of a restarted producer.
        let skipped: u64 = read.filter(|it| it.first > 0).map(|it| it.skipped()).sum();
        if missed < skipped {
            return Err(format!("missed() is {missed}, but consumers skipped {skipped} items"));
        }
        let accepted = self.items(id);
        match subscribers.iter().find(|it| it.lag + it.first.max(it.received) > accepted) {
            Some(it) => Err(format!("lag() counts items that were sent: {it:?} of {accepted}")),
            None => Ok(()),
        }
    }

    /// Checks a `flush` of the items before `upto`, given the subscriptions that outlasted it.
    ///
    /// # Errors
    /// Fails if a consumer's node lacks one of the items that were due to it.
    pub fn check_flush(upto: u64, subscribers: &[Subscriber]) -> Result<(), String> {
        match subscribers.iter().find(|it| it.first.max(it.received) < upto) {
            Some(it) => Err(format!("flush() of {upto} items returned too early for {it:?}")),
            None => Ok(()),
        }
    }

    /// Returns the number of items that a consumer must have counted exactly by now. Each unknown
    /// gap stands for the last items of one producer.
    fn least_missed(&self, now: Instant, consumer: &Handle, says: &ConsumerSignals) -> u64 {
        let mut remainders = Vec::new();
        for (id, read) in &consumer.read {
            let producer = self.handle(*id);
            let peer = producer.opened.peer;
            let mut later = consumer.read.range(id + 1..).map(|(id, _)| self.handle(*id));
            if later.any(|it| it.opened.peer == peer)
                || says.idle && producer.is_lost_to(consumer, now)
                || says.ended && peer == consumer.opened.peer
            {
                remainders.push(producer.items - read.next);
            }
        }
        sort(&mut remainders);
        let exact = remainders.iter().rev().skip(says.unknown_gaps as usize);
        exact.sum::<u64>() + consumer.read.values().map(|it| it.skipped()).sum::<u64>()
    }

    fn handle(&self, id: HandleId) -> &Handle {
        &self.handles[id as usize]
    }

    /// Returns the handles that may have been at the other end of a handle's subscriptions.
    fn others(&self, id: HandleId) -> impl Iterator<Item = (HandleId, &Handle)> {
        let Handle { opened, since, .. } = self.handle(id);
        (0..).zip(&self.handles).filter(move |(_, other)| {
            // A request of a consumer that has ended may still be on its way.
            let grace = if opened.produces { NOTICE } else { Duration::ZERO };
            let overlaps = !other.closed || other.lost.is_some_and(|at| at + grace >= *since);
            other.opened.stream == opened.stream
                && other.opened.produces != opened.produces
                && overlaps
        })
    }
}

impl Handle {
    /// Returns `true` if `other` has had the time to notice that it has lost this handle.
    fn is_lost_to(&self, other: &Self, now: Instant) -> bool {
        let applies = self.closed || self.opened.peer != other.opened.peer;
        applies && self.lost.is_some_and(|at| at + NOTICE < now)
    }
}

/// Returns the number of producers that are not the first of their peer.
fn restarts<'a>(producers: impl Iterator<Item = &'a Handle>) -> u64 {
    let mut peers = BTreeSet::new();
    producers.filter(|it| !peers.insert(it.opened.peer)).count() as u64
}
