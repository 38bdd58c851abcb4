//! Queues for events and messages that are in flight.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use mosaik_proto::{rng::Rng, time::Instant};

/// Events ordered by their due time, and then by insertion.
#[derive(Debug)]
pub struct Schedule<T> {
    events: BTreeMap<(Instant, u64), T>,
    inserted: u64,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self { events: BTreeMap::new(), inserted: 0 }
    }
}

impl<T> Schedule<T> {
    /// Schedules an event.
    pub fn push(&mut self, at: Instant, event: T) {
        self.inserted += 1;
        self.events.insert((at, self.inserted), event);
    }

    /// Returns the due time of the first event.
    pub fn next_at(&self) -> Option<Instant> {
        self.events.keys().next().map(|(at, _)| *at)
    }

    /// Removes the first event, if it is due at `now`.
    pub fn pop_due(&mut self, now: Instant) -> Option<T> {
        self.events.first_entry().filter(|first| first.key().0 <= now).map(|first| first.remove())
    }

    /// Removes the matching events in order, as the iterator is advanced.
    pub fn extract(&mut self, matches: impl Fn(&T) -> bool) -> impl Iterator<Item = T> {
        self.events.extract_if(.., move |_, event| matches(event)).map(|(_, event)| event)
    }
}

/// One FIFO queue per key. A message never overtakes an earlier one that has the same key.
#[derive(Debug)]
pub struct Queues<K, T>(BTreeMap<K, VecDeque<(Instant, T)>>);

impl<K, T> Default for Queues<K, T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Copy + Ord, T> Queues<K, T> {
    /// Appends a message, which is due at `at` or with its predecessor, whichever is later.
    pub fn push(&mut self, key: K, at: Instant, message: T) {
        let queue = self.0.entry(key).or_default();
        queue.push_back((queue.back().map_or(at, |(last, _)| at.max(*last)), message));
    }

    /// Returns the next due time and the key of each queue that is not empty, in key order.
    pub fn pending(&self) -> impl Iterator<Item = (Instant, K)> {
        self.0.iter().filter_map(|(key, queue)| Some((queue.front()?.0, *key)))
    }

    /// Returns the messages of a queue, oldest first.
    pub fn messages(&self, key: K) -> impl Iterator<Item = &T> {
        self.0.get(&key).into_iter().flatten().map(|(_, message)| message)
    }

    /// Removes the oldest message of a queue, even if it is not due yet.
    pub fn pop(&mut self, key: K) -> Option<T> {
        self.0.get_mut(&key)?.pop_front().map(|(_, message)| message)
    }

    /// Drops all messages whose key matches.
    pub fn discard(&mut self, matches: impl Fn(K) -> bool) {
        self.0.retain(|key, _| !matches(*key));
    }
}

/// Draws a delay between two inclusive bounds.
pub fn random_delay(rng: &mut Rng, (low, high): (Duration, Duration)) -> Duration {
    low + Duration::from_nanos(rng.below((high - low).as_nanos() as u64 + 1))
}
