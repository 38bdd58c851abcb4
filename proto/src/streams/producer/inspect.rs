//! A producer's part of a report.

use core::cmp::Reverse;

use super::Producer;
use crate::{
    inspect::{Partner, Topic},
    limits,
    streams::StreamKind,
    time::Instant,
};

impl Producer {
    /// Fills in the counts and the consumers, those first that are furthest behind.
    pub(in crate::streams) fn inspect(&self, now: Instant, topic: &mut Topic) {
        (topic.count, topic.bytes) = (self.offered.items, self.offered.bytes);
        let full =
            self.offered.items >= self.window.items || self.offered.bytes >= self.window.bytes;
        let waits = full && self.config.kind == StreamKind::Lossless;
        let slowest = self.slowest().seq;
        topic.partners.extend(self.consumers.values().map(|consumer| {
            let crew = consumer.crew.as_ref().and_then(|name| self.crews.get(name));
            let (next, holds) = match crew {
                Some(crew) => (crew.cursor.seq, crew.holds),
                None => (consumer.cursor.seq, consumer.holds()),
            };
            Partner {
                peer: consumer.peer,
                lag: self.log.next().saturating_sub(next),
                wait_us: consumer.stalled_since.map_or(0, |at| now.since(at).as_micros() as u64),
                holds: waits && holds && next == slowest,
            }
        }));
        topic.partners.sort_by_key(|partner| Reverse((partner.holds, partner.lag)));
        topic.partners.truncate(limits::FINDINGS);
    }
}
