//! Processes handshakes and concurrent bulk transfers in parallel, by moving their connections to a
//! [`WorkerPool`] for the duration of one call.

use std::{sync::Arc, time::Instant as StdInstant};

use mosaik_proto::{ids::LinkId, internal::sorted::SortedMap, time::Instant};
use quinn_proto::ConnectionEvent;

use super::{Engine, endpoint::burst, worker_pool::WorkerPool};

/// An engine's worker tasks, and the packets set aside for them.
pub(super) struct Parallelism {
    workers: WorkerPool,
    /// True if the batch being received contains bulk data from several senders.
    pub(super) bulk: bool,
    /// The packets of the current batch, grouped by connection. It is empty between batches.
    pub(super) arrived: SortedMap<LinkId, Vec<ConnectionEvent>>,
}

impl Engine {
    /// Enables parallel processing on this worker pool.
    pub(in crate::transport::quic) fn set_workers(&mut self, workers: WorkerPool) {
        self.parallelism = Some(Parallelism { workers, bulk: false, arrived: SortedMap::new() });
    }

    /// Processes the packets that were set aside, with one parallel job per connection.
    pub(super) fn receive_in_parallel(&mut self, now: Instant) {
        let Some(parallelism) =
            self.parallelism.as_mut().filter(|parallelism| !parallelism.arrived.is_empty())
        else {
            return;
        };
        let arrived = std::mem::take(&mut parallelism.arrived).into_iter();
        let jobs =
            arrived.filter_map(|(id, packets)| Some((id, self.conns.remove(&id)?, packets, now)));
        let done = parallelism.workers.map(jobs.collect(), |(id, mut conn, packets, now)| {
            let reports: Vec<_> =
                packets.into_iter().filter_map(|packet| conn.receive(now, packet)).collect();
            (id, conn, reports)
        });
        for (id, conn, reports) in done {
            self.conns.insert(id, conn);
            for report in reports {
                self.rtts.entry(id).or_default().merge(report);
            }
        }
    }

    /// Sends in parallel if several connections have bulk data. Returns the number of connections
    /// at the front of the queue that still need their turn.
    pub(super) fn send_in_parallel(&mut self, now: StdInstant) -> usize {
        let is_busy = |id: &LinkId| {
            self.conns.get(id).is_some_and(|conn| conn.busy && !self.ports[conn.port].is_full())
        };
        let several =
            self.unsent.len() > 1 && self.unsent.iter().copied().filter(is_busy).nth(1).is_some();
        let Some(parallelism) = self.parallelism.as_ref().filter(|_| several) else {
            return self.unsent.len();
        };
        let (busy, others): (Vec<_>, Vec<_>) = self.unsent.drain(..).partition(is_busy);
        self.unsent.extend(&others);
        let jobs = busy.into_iter().filter_map(|id| {
            let mut conn = self.conns.remove(&id)?;
            let port = &mut self.ports[conn.port];
            port.exchange(&mut conn);
            Some((id, conn, Arc::clone(&port.socket), now))
        });
        let done = parallelism.workers.map(jobs.collect(), |(id, mut conn, socket, now)| {
            let sent = burst(&socket, &mut conn, now, &mut Vec::new());
            (id, conn, sent)
        });
        for (id, conn, sent) in done {
            let sent = self.ports[conn.port].after(sent);
            self.conns.insert(id, conn);
            self.on_sent(id, sent);
        }
        others.len()
    }
}
