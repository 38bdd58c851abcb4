//! One direction of an emulated link: random loss, a tail-drop queue, a rate limit and a delay.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The shortest queue, measured in the time that the link needs to drain it.
const MIN_QUEUE: Duration = Duration::from_millis(5);

/// The properties of an emulated link. Loss and rate apply to each direction.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Shape {
    pub(crate) rtt: Duration,
    pub(crate) loss_percent: f64,
    /// The rate in Mbit/s, including IP headers.
    pub(crate) megabits: f64,
}

/// Packets on their way in one direction. The queue before the rate limit holds one round trip.
pub(crate) struct Bottleneck {
    shape: Shape,
    /// Packets in order, each with the time at which it arrives at the far end.
    in_flight: VecDeque<(Instant, Vec<u8>)>,
    /// The time at which the last queued packet will have been transmitted.
    drained_at: Instant,
    /// Buffers of delivered packets, kept for reuse.
    spare: Vec<Vec<u8>>,
    random: u64,
}

impl Bottleneck {
    pub(crate) fn new(shape: Shape, now: Instant, seed: u64) -> Self {
        let (in_flight, spare) = (VecDeque::new(), Vec::new());
        Self { shape, in_flight, drained_at: now, spare, random: seed | 1 }
    }

    /// Queues a packet, unless it is lost or the queue is full.
    pub(crate) fn push(&mut self, now: Instant, packet: &[u8]) {
        let start = self.drained_at.max(now);
        if self.is_lost() || start - now > self.shape.rtt.max(MIN_QUEUE) {
            return;
        }
        let nanos = packet.len() as f64 * 8e3 / self.shape.megabits;
        self.drained_at = start + Duration::from_nanos(nanos as u64);
        let mut buffer = self.spare.pop().unwrap_or_default();
        packet.clone_into(&mut buffer);
        self.in_flight.push_back((self.drained_at + self.shape.rtt / 2, buffer));
    }

    /// Passes every packet that has arrived by `now` to `deliver`.
    pub(crate) fn deliver(&mut self, now: Instant, mut deliver: impl FnMut(&[u8])) {
        while let Some((_, packet)) = self.in_flight.pop_front_if(|(due, _)| *due <= now) {
            deliver(&packet);
            self.spare.push(packet);
        }
    }

    /// Returns the time at which the next packet arrives.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.in_flight.front().map(|(due, _)| *due)
    }

    /// Decides whether the next packet is lost, with a xorshift generator.
    fn is_lost(&mut self) -> bool {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random as f64) < self.shape.loss_percent / 100.0 * u64::MAX as f64
    }
}
