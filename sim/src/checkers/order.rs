//! Checks that items arrive in order, without duplicates or unreported gaps.
//!
//! Every item carries its producer and number in a [`Stamp`], which the checker compares with the
//! protocol's sequence numbers.
//!
//! The guarantee holds per subscription. If a producer leaves a consumer's catalog and returns, the
//! consumer subscribes again. Duplicates are still errors then, but items produced in between are
//! only counted in [`Counts::between`], unless [`Order::strict`] is set.

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    ids::ConsumerId,
    internal::sorted::SortedMap,
    streams::item::{self, Items},
};

use super::{Place, short};
use crate::net::{HostId, Process};

/// Identity of an item, in front of its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The producer's peer ([`short`]).
    pub peer: u64,
    /// The producer's incarnation, which increases whenever it or its process restarts.
    pub start: u64,
    /// Counts the producer's items from 0.
    pub number: u64,
}

/// Bytes of a stamp.
pub const STAMP: usize = 24;

/// An item as it was delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrived {
    /// The producer and number that the item carries.
    pub stamp: Stamp,
    /// Payload bytes, stamp included.
    pub size: usize,
}

/// Appends an item of `size` payload bytes (at least [`STAMP`]) to a batch.
pub fn write(batch: &mut Vec<u8>, stamp: Stamp, size: usize) {
    match item::short(size) {
        Some(form) => batch.extend(form),
        None => batch.extend(item::long(size)),
    }
    for word in [stamp.peer, stamp.start, stamp.number] {
        batch.extend(word.to_be_bytes());
    }
    batch.resize(batch.len() + size - STAMP, stamp.number as u8);
}

/// Reads the items of a batch.
///
/// # Errors
/// If they are not as [`write()`] made them.
pub fn read(batch: &Bytes) -> Result<Vec<Arrived>, String> {
    let one = |payload: Bytes| {
        let (head, padding) = payload.split_at_checked(STAMP).ok_or("an item is truncated")?;
        let word = |at: usize| {
            head[at..at + 8].iter().fold(0u64, |word, byte| word << 8 | u64::from(*byte))
        };
        let stamp = Stamp { peer: word(0), start: word(8), number: word(16) };
        if padding.iter().any(|byte| *byte != stamp.number as u8) {
            return Err(format!("{stamp:?}: the content of the item is damaged"));
        }
        Ok(Arrived { stamp, size: payload.len() })
    };
    Items::new(batch.clone())
        .map(|payload| one(payload.map_err(|error| error.to_string())?))
        .collect()
}

/// The sizes of the items of a batch that a hostile host made, whose stamps mean nothing.
///
/// # Errors
/// If the batch is not one of whole items.
pub fn sizes(batch: &Bytes) -> Result<Vec<Arrived>, String> {
    let stamp = Stamp { peer: 0, start: 0, number: 0 };
    let one = |payload: Bytes| Arrived { stamp, size: payload.len() };
    Items::new(batch.clone())
        .map(|payload| payload.map(one).map_err(|error| error.to_string()))
        .collect()
}

/// Counters for delivered and missed items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Items that came in order.
    pub items: u64,
    /// Items that were reported as missing.
    pub reported: u64,
    /// The number of producer restarts that were reported.
    pub restarts: u64,
    /// Unreported items missed between two subscriptions to the same producer incarnation.
    pub between: u64,
}

/// A consumer's position in the items of one producer.
#[derive(Debug)]
struct Cursor {
    /// The subscription through which the last item came.
    through: Place,
    start: u64,
    next: u64,
    /// Ranges reported as missing from `next` on, ascending.
    gaps: Vec<(u64, u64)>,
    restarted: bool,
}

/// Compares the numbers of items with their stamps.
#[derive(Debug, Default)]
pub struct Order {
    producers: SortedMap<Place, u64>,
    cursors: SortedMap<(Process, ConsumerId, u64), Cursor>,
    /// The number after the last item or gap of each producer `start` that has reached a host.
    received: SortedMap<(HostId, u64), u64>,
    counts: Counts,
    /// The number of producer restarts that were reported.
    pub restarts: u64,
    /// Set if items missed between two subscriptions are a failure too.
    pub strict: bool,
}

impl Order {
    /// Counts of this run so far.
    #[must_use]
    pub const fn counts(&self) -> Counts {
        self.counts
    }

    /// Returns the producer incarnation and item number that a consumer expects next from a peer.
    #[must_use]
    pub fn next(
        &self,
        process: Process,
        consumer: ConsumerId,
        peer: &PeerId,
    ) -> Option<(u64, u64)> {
        let cursor = self.cursors.get(&(process, consumer, short(peer)))?;
        let missing = cursor
            .gaps
            .iter()
            .fold(cursor.next, |next, (first, last)| if *first == next { last + 1 } else { next });
        Some((cursor.start, missing))
    }

    /// Returns the number after the last item or gap of a producer that has reached a host, or zero.
    /// The producer's `start` must be unique among all hosts.
    #[must_use]
    pub fn received(&self, host: HostId, start: u64) -> u64 {
        self.received.get(&(host, start)).copied().unwrap_or_default()
    }

    /// Records the producing peer of a subscription.
    pub fn subscribed(&mut self, place: Place, peer: PeerId) {
        self.producers.insert(place, short(&peer));
    }

    /// Items `first..=last` are reported as missing.
    ///
    /// # Errors
    /// If some of them came, or the range is empty.
    pub fn gap(&mut self, place: Place, first: u64, last: u64) -> Result<(), String> {
        if last < first {
            return Err(format!("{place:?}: an empty gap {first}..={last}"));
        }
        self.counts.reported += last - first + 1;
        let Some(cursor) = self.cursor(place) else { return Ok(()) };
        let expected = cursor.gaps.last().map_or(cursor.next, |(_, last)| last + 1);
        let same = cursor.through == place && !cursor.restarted;
        if same && first < expected {
            return Err(format!("{place:?}: gap {first}..={last} reported, {expected} is next"));
        }
        cursor.gaps.push((first, last));
        // STR-48: withheld items at the end of the log are announced, and no later item follows.
        if first == expected && !cursor.restarted {
            let key = (place.process.host, cursor.start);
            let received = self.received.entry(key).or_default();
            *received = (*received).max(last + 1);
        }
        Ok(())
    }

    /// Records that a subscription reported a restart of its producer.
    pub fn restarted(&mut self, place: Place) {
        self.counts.restarts += 1;
        if let Some(cursor) = self.cursor(place) {
            cursor.restarted = true;
            cursor.gaps.clear();
        }
    }

    /// Checks a delivered batch of items.
    ///
    /// # Errors
    /// Fails on reordering, a duplicate, an unreported gap or an item from the wrong producer.
    pub fn delivered(&mut self, place: Place, first: u64, items: &[Arrived]) -> Result<(), String> {
        for (sequence, Arrived { stamp, .. }) in (first..).zip(items) {
            if sequence != stamp.number {
                return Err(format!("{place:?}: {stamp:?} came as number {sequence}"));
            }
            if *self.producers.entry(place).or_insert(stamp.peer) != stamp.peer {
                return Err(format!("{place:?}: {stamp:?} is from a different producer"));
            }
            self.one(place, *stamp).map_err(|what| format!("{place:?}: {stamp:?} {what}"))?;
            self.counts.items += 1;
        }
        if let Some(Arrived { stamp, .. }) = items.last() {
            let received = self.received.entry((place.process.host, stamp.start)).or_default();
            *received = (*received).max(stamp.number + 1);
        }
        Ok(())
    }

    fn one(&mut self, place: Place, stamp: Stamp) -> Result<(), String> {
        let key = (place.process, place.consumer, stamp.peer);
        let fresh = Cursor {
            through: place,
            start: stamp.start,
            next: stamp.number,
            gaps: Vec::new(),
            restarted: false,
        };
        let cursor = self.cursors.entry(key).or_insert(fresh);
        let new = cursor.through != place;
        cursor.through = place;
        if stamp.start < cursor.start {
            return Err(format!("is from an older producer incarnation than {}", cursor.start));
        }
        if stamp.start > cursor.start {
            if !cursor.restarted && !new {
                return Err(format!(
                    "is from a newer incarnation than {}, but no restart was reported",
                    cursor.start
                ));
            }
            (cursor.start, cursor.next) = (stamp.start, stamp.number);
            cursor.gaps.clear();
        }
        while let Some((first, last)) = cursor.gaps.first().copied() {
            if first != cursor.next || stamp.number <= last {
                break;
            }
            cursor.next = last + 1;
            cursor.gaps.remove(0);
        }
        if new && !self.strict && stamp.number > cursor.next {
            self.counts.between += stamp.number - cursor.next;
        } else if stamp.number != cursor.next {
            return Err(format!(
                "arrived when {} was expected; reported gaps: {:?}",
                cursor.next, cursor.gaps
            ));
        }
        cursor.restarted = false;
        cursor.gaps.clear();
        cursor.next = stamp.number + 1;
        Ok(())
    }

    fn cursor(&mut self, place: Place) -> Option<&mut Cursor> {
        let peer = self.producers.get(&place)?;
        self.cursors.get_mut(&(place.process, place.consumer, *peer))
    }
}
