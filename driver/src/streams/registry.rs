//! The producers and consumers of a node.

mod inspect;

use std::{
    any::{TypeId, type_name},
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use mosaik_proto::{
    ids::{ConsumerId, ProducerId, StreamId},
    limits,
    streams::{ConsumerConfig, ProducerConfig, StreamType},
    tickets::Zone,
};

use super::{
    consumer::cell::ConsumerCell, producer::cell::ProducerCell, subscriptions::Channels,
    tray::WorkerConfig, undelivered::Sinks,
};
use crate::{
    datum::{Datum, type_of},
    shared::{Life, Shared},
    sync::cell::lock,
    zones::Part,
};

/// The open producers and consumers of a node.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) shared: Arc<Shared>,
    producers: Mutex<BTreeMap<StreamId, Arc<ProducerCell>>>,
    consumers: Mutex<BTreeMap<ConsumerId, Weak<ConsumerCell>>>,
    /// Producers and consumers that are open, and that the loop has not seen yet.
    opened: Mutex<Opened>,
    /// The datum types of producers and consumers outside of zones, by the numbers of their ids, for reports.
    types: Mutex<BTreeMap<u64, &'static str>>,
    last: AtomicU64,
}

#[derive(Debug, Default)]
struct Opened {
    producers: BTreeMap<ProducerId, Arc<ProducerCell>>,
    consumers: BTreeMap<ConsumerId, Arc<ConsumerCell>>,
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            producers: Mutex::default(),
            consumers: Mutex::default(),
            opened: Mutex::default(),
            types: Mutex::default(),
            last: AtomicU64::new(0),
        }
    }

    /// Takes a producer that the loop sees for the first time.
    pub(crate) fn meet_producer(&self, id: ProducerId) -> Option<Arc<ProducerCell>> {
        lock(&self.opened).producers.remove(&id)
    }

    /// Takes a consumer that the loop sees for the first time.
    pub(crate) fn meet_consumer(&self, id: ConsumerId) -> Option<Arc<ConsumerCell>> {
        lock(&self.opened).consumers.remove(&id)
    }

    /// The producer of a stream, with one more handle; true if it is new.
    pub(super) fn producer<D: Datum>(
        &self,
        config: ProducerConfig,
        buffer: usize,
        sinks: Sinks,
        zone: Option<&Zone>,
    ) -> (Arc<ProducerCell>, bool) {
        let shared = &self.shared;
        let mut producers = lock(&self.producers);
        let datum = TypeId::of::<D>();
        if let Some(cell) = producers.get(&config.stream) {
            assert!(
                cell.datum == datum,
                "this node produces the stream {} with another datum type",
                config.stream
            );
            if cell.adopt() {
                return (Arc::clone(cell), false);
            }
        }
        assert!(producers.len() < limits::STREAMS, "too many producers on one node");
        let stream = config.stream;
        let metrics = shared.metrics.stream(&stream, true);
        let channels = Channels::new(stream, shared.me, true, shared.clock.clone(), metrics);
        let id = ProducerId(self.last.fetch_add(1, Ordering::Relaxed));
        lock(&self.types).extend(zone.is_none().then(|| (id.0, type_name::<D>())));
        let inbox = Arc::clone(&shared.inbox);
        let cell = ProducerCell::new(id, datum, config, buffer, channels, sinks, inbox);
        let cell = Arc::new(cell);
        let this: Weak<ProducerCell> = Arc::downgrade(&cell);
        cell.channels.begin(this, &cell.config.online_when);
        cell.adopt();
        producers.insert(stream, Arc::clone(&cell));
        if shared.life.read(|life| *life != Life::Running) {
            cell.end();
        } else {
            shared.metrics.streams.producers.increment(1.0);
            lock(&self.opened).producers.insert(id, Arc::clone(&cell));
            cell.announce();
            let mark = type_of::<D>(&stream).map(|of| of.mark);
            let listed = match zone {
                Some(zone) => {
                    shared.enter_zone(zone, Part::Stream(stream));
                    Ok(())
                }
                None => shared.list_stream(stream, mark),
            };
            if let Err(error) = listed {
                // No consumer would ever find the stream, so its sender gets an error at once.
                tracing::error!(
                    stream = %stream,
                    "this node produces too many streams for its entry ({error}); the producer is closed"
                );
                cell.end();
                cell.announce();
            }
        }
        (cell, true)
    }

    /// The producers that have handles.
    pub(crate) fn open_producers(&self) -> Vec<Arc<ProducerCell>> {
        lock(&self.producers).values().cloned().collect()
    }

    /// Forgets a producer whose last handle is gone: the stream is not advertised any more.
    pub(crate) fn forget_producer(&self, cell: &Arc<ProducerCell>) {
        let mut producers = lock(&self.producers);
        let stream = cell.channels.stream;
        if cell.has_ended() {
            lock(&self.types).remove(&cell.id.0);
        }
        let ours = producers.get(&stream).is_some_and(|known| Arc::ptr_eq(known, cell));
        if ours && cell.has_ended() {
            producers.remove(&stream);
            self.shared.metrics.streams.producers.decrement(1.0);
            if !self.shared.leave_zone(&Part::Stream(stream)) {
                self.shared.unlist_stream(&stream);
            }
        }
    }

    pub(super) fn consumer<D: Datum>(
        &self,
        config: ConsumerConfig,
        of: Option<StreamType>,
        own: bool,
        worker: Option<WorkerConfig>,
        zone: Option<&Zone>,
    ) -> Arc<ConsumerCell> {
        let shared = &self.shared;
        let metrics = shared.metrics.stream(&config.stream, false);
        metrics.consumers_active.increment(1.0);
        let clock = shared.clock.clone();
        let channels = Channels::new(config.stream, shared.me, false, clock, metrics);
        let id = ConsumerId(self.last.fetch_add(1, Ordering::Relaxed));
        lock(&self.types).extend(zone.is_none().then(|| (id.0, type_name::<D>())));
        let inbox = Arc::clone(&shared.inbox);
        let cell =
            Arc::new(ConsumerCell::new(id, config, of, own, channels, inbox).sharing(worker));
        let this: Weak<ConsumerCell> = Arc::downgrade(&cell);
        cell.channels.begin(this, &cell.config.online_when);
        {
            let mut consumers = lock(&self.consumers);
            assert!(consumers.len() < limits::STREAMS, "too many consumers on one node");
            consumers.insert(id, Arc::downgrade(&cell));
        }
        if shared.life.read(|life| *life == Life::Stopped) {
            cell.end();
        } else {
            lock(&self.opened).consumers.insert(id, Arc::clone(&cell));
            if let Some(zone) = zone {
                shared.enter_zone(zone, Part::Consumer(id));
            }
            cell.announce();
        }
        cell
    }

    /// Forgets a consumer whose handle is gone.
    pub(crate) fn forget_consumer(&self, cell: &ConsumerCell) {
        lock(&self.consumers).remove(&cell.id);
        lock(&self.types).remove(&cell.id.0);
        self.shared.leave_zone(&Part::Consumer(cell.id));
        cell.channels.metrics.consumers_active.decrement(1.0);
    }

    /// Ends all producers and consumers with their node, so that every handle resolves.
    pub(crate) fn end(&self) {
        // The lock is not held, because this calls functions of the application.
        self.open_producers().iter().for_each(|cell| cell.end());
        let consumers: Vec<_> = lock(&self.consumers).values().filter_map(Weak::upgrade).collect();
        consumers.iter().for_each(|cell| cell.end());
    }
}
