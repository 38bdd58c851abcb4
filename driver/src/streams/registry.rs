//! The registry of a node's producers and consumers, shared with the event loop.

mod inspect;

use std::{
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
};

use mosaik_proto::{
    discovery::{EntryError, PeerEntryVersion},
    ids::{ConsumerId, ProducerId, StreamId, TypeMark},
    internal::sorted::SortedMap,
    limits,
    streams::{ConsumerConfig, ProducerConfig},
    tickets::Zone,
};

use super::{
    consumer::shared_state::ConsumerState,
    item_type::ItemType,
    job_queue::WorkerConfig,
    producer::shared_state::{Options, ProducerState},
    subscriptions::Subscriptions,
};
use crate::{
    shared::{CredentialsObserver, Lifecycle, Shared, zones::ZoneResource},
    sync::watch::lock,
};

/// The open producers and consumers of a node.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) shared: Arc<Shared>,
    producers: Mutex<SortedMap<StreamId, Arc<ProducerState>>>,
    /// Producers without handles whose streams stay advertised for waiting consumers (STR-56). It
    /// is locked after `producers`.
    lingering: Mutex<SortedMap<(StreamId, ProducerId), Weak<ProducerState>>>,
    consumers: Mutex<SortedMap<ConsumerId, Weak<ConsumerState>>>,
    /// Producers and consumers that are open, and that the loop has not seen yet.
    opened: Mutex<Opened>,
    last: AtomicU64,
}

#[derive(Debug, Default)]
struct Opened {
    producers: SortedMap<ProducerId, Arc<ProducerState>>,
    consumers: SortedMap<ConsumerId, Arc<ConsumerState>>,
}

/// How a producer was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opening {
    New,
    /// The node produces the stream already.
    Existing,
    /// The producer is closed, and not registered.
    NotAdvertised(EntryError),
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            producers: Mutex::default(),
            lingering: Mutex::default(),
            consumers: Mutex::default(),
            opened: Mutex::default(),
            last: AtomicU64::new(0),
        }
    }

    /// Takes a newly opened producer, which the event loop tracks from then on.
    pub(crate) fn take_new_producer(&self, id: ProducerId) -> Option<Arc<ProducerState>> {
        lock(&self.opened).producers.remove(&id)
    }

    /// Takes a newly opened consumer, which the event loop tracks from then on.
    pub(crate) fn take_new_consumer(&self, id: ConsumerId) -> Option<Arc<ConsumerState>> {
        lock(&self.opened).consumers.remove(&id)
    }

    /// Returns the producer of a stream, creating it if needed, and which it was. Counts
    /// one more handle.
    pub(super) fn producer(
        &self,
        item: ItemType,
        config: ProducerConfig,
        options: Options,
        zone: Option<&Zone>,
    ) -> (Arc<ProducerState>, Opening) {
        let shared = &self.shared;
        // This runs the type's `Deserialize`, so it comes before the lock.
        let mark = item.of_stream(&config.stream).map(|of| of.mark);
        let mut producers = lock(&self.producers);
        let is_refused = options.is_refused;
        if let Some(state) = producers.get(&config.stream).filter(|_| !is_refused) {
            assert!(
                state.datum == item.id,
                "this node already produces the stream {} with a different item type",
                config.stream
            );
            if state.try_add_handle() {
                return (Arc::clone(state), Opening::Existing);
            }
        }
        assert!(is_refused || producers.len() < limits::STREAMS, "too many producers on one node");
        let stream = config.stream;
        let subscriptions = self.subscriptions(stream, item, zone, true);
        let id = ProducerId(self.last.fetch_add(1, Ordering::Relaxed));
        let state =
            Arc::new(ProducerState::new(id, item.id, config, options, subscriptions, shared));
        state
            .subscriptions
            .begin(Arc::<ProducerState>::downgrade(&state), &state.config.online_when);
        state.try_add_handle();
        if is_refused {
            state.end();
            return (state, Opening::Existing);
        }
        state.note_credentials(shared.entry_version());
        producers.insert(stream, Arc::clone(&state));
        if shared.lifecycle.read(|lifecycle| *lifecycle != Lifecycle::Running) {
            state.end();
        } else {
            shared.start_search();
            shared.metrics.streams.producers.increment(1.0);
            lock(&self.opened).producers.insert(id, Arc::clone(&state));
            state.notify_loop();
            if let Err(error) = self.advertise(stream, zone, mark) {
                // STR-71: no consumer would ever find the stream.
                producers.remove(&stream);
                shared.metrics.streams.producers.decrement(1.0);
                state.end();
                state.notify_loop();
                return (state, Opening::NotAdvertised(error));
            }
        }
        (state, Opening::New)
    }

    fn subscriptions(
        &self,
        stream: StreamId,
        item: ItemType,
        zone: Option<&Zone>,
        produces: bool,
    ) -> Subscriptions {
        let Shared { me, clock, budget, metrics, .. } = &*self.shared;
        let type_path = zone.is_none().then(item.path);
        let metrics = metrics.stream(&stream, type_path, produces);
        Subscriptions::new(
            stream,
            type_path,
            *me,
            produces,
            clock.clone(),
            Arc::clone(budget),
            metrics,
        )
    }

    /// Lists the stream of a new producer in the node's record, or for the members of its zone.
    fn advertise(
        &self,
        stream: StreamId,
        zone: Option<&Zone>,
        mark: Option<TypeMark>,
    ) -> Result<(), EntryError> {
        let Some(zone) = zone else { return self.shared.list_stream(stream, mark) };
        self.shared.zones(|zones| zones.check_room(zone, stream))?;
        self.shared.enter_zone(zone, ZoneResource::Stream(stream));
        Ok(())
    }

    /// Returns the producers for which the application still holds a handle.
    pub(crate) fn open_producers(&self) -> Vec<Arc<ProducerState>> {
        lock(&self.producers).values().cloned().collect()
    }

    /// Forgets a producer whose last handle is gone. Its stream is advertised only while it lingers.
    pub(crate) fn forget_producer(&self, state: &Arc<ProducerState>) {
        let mut producers = lock(&self.producers);
        let stream = state.subscriptions.stream;
        let ours = producers.get(&stream).is_some_and(|known| Arc::ptr_eq(known, state));
        if ours && state.has_ended() {
            producers.remove(&stream);
            self.shared.metrics.streams.producers.decrement(1.0);
            if state.accepted() > 0 && state.lingers.load(Ordering::Relaxed) {
                lock(&self.lingering).insert((stream, state.id), Arc::downgrade(state));
            }
            self.unlist_unless_lingering(stream);
        }
    }

    /// Records whether a producer expects further subscribers, and stops advertising a stream that
    /// was only waiting for them.
    pub(crate) fn set_lingers(&self, state: &ProducerState, lingers: bool) {
        let producers = lock(&self.producers);
        let stream = state.subscriptions.stream;
        state.lingers.store(lingers, Ordering::Relaxed);
        let was_listed = !lingers && lock(&self.lingering).remove(&(stream, state.id)).is_some();
        if was_listed && !producers.contains_key(&stream) {
            self.unlist_unless_lingering(stream);
        }
    }

    fn unlist_unless_lingering(&self, stream: StreamId) {
        let all = (stream, ProducerId(0))..=(stream, ProducerId(u64::MAX));
        let lingers = lock(&self.lingering).range(all).next().is_some();
        if !lingers && !self.shared.leave_zone(&ZoneResource::Stream(stream)) {
            self.shared.unlist_stream(&stream);
        }
    }

    pub(super) fn consumer(
        &self,
        config: ConsumerConfig,
        item: ItemType,
        worker: Option<WorkerConfig>,
        zone: Option<&Zone>,
    ) -> Arc<ConsumerState> {
        let shared = &self.shared;
        let subscriptions = self.subscriptions(config.stream, item, zone, false);
        subscriptions.metrics.consumers_active.increment(1.0);
        let id = ConsumerId(self.last.fetch_add(1, Ordering::Relaxed));
        let inbox = Arc::clone(&shared.inbox);
        let state = Arc::new(ConsumerState::new(id, config, worker, subscriptions, inbox));
        let this: Weak<ConsumerState> = Arc::downgrade(&state);
        state.subscriptions.begin(this, &state.config.online_when);
        {
            let mut consumers = lock(&self.consumers);
            assert!(consumers.len() < limits::STREAMS, "too many consumers on one node");
            consumers.insert(id, Arc::downgrade(&state));
        }
        if shared.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Stopped) {
            state.end();
        } else {
            shared.start_search();
            lock(&self.opened).consumers.insert(id, Arc::clone(&state));
            if let Some(zone) = zone {
                shared.enter_zone(zone, ZoneResource::Consumer(id));
            }
            state.notify_loop();
        }
        state
    }

    /// Forgets a consumer whose handle is gone.
    pub(crate) fn forget_consumer(&self, state: &ConsumerState) {
        lock(&self.consumers).remove(&state.id);
        self.shared.leave_zone(&ZoneResource::Consumer(state.id));
        state.subscriptions.metrics.consumers_active.decrement(1.0);
    }

    /// Returns the streams that have this name although their id does not derive from it alone.
    pub(crate) fn with_alias(&self, name: &str) -> Vec<StreamId> {
        let producers = self.open_producers();
        let consumers = self.open_consumers();
        let produced = producers.iter().map(|state| &state.subscriptions);
        let all = produced.chain(consumers.iter().map(|state| &state.subscriptions));
        all.filter(|it| it.has_alias(name)).map(|it| it.stream).collect()
    }

    /// Records that this task awaits the node's shutdown (STR-61).
    pub(crate) fn on_shutdown_awaited(&self, waker: &Waker) {
        self.open_consumers().iter().for_each(|state| state.on_shutdown_awaited(waker));
    }

    fn open_consumers(&self) -> Vec<Arc<ConsumerState>> {
        lock(&self.consumers).values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the number of producers and consumers that the application holds.
    pub(crate) fn handles(&self) -> usize {
        let producers = lock(&self.producers).len();
        producers + lock(&self.consumers).len()
    }

    /// Ends all producers and consumers with their node, so that every handle resolves.
    pub(crate) fn end(&self) {
        // The lock is not held, because this calls functions of the application.
        self.open_producers().iter().for_each(|state| state.end());
        let consumers = self.open_consumers();
        consumers.iter().for_each(|state| state.end());
    }
}

impl CredentialsObserver for Registry {
    fn on_credentials_changed(&self, version: PeerEntryVersion) {
        let mut all = self.open_producers();
        all.extend(lock(&self.lingering).values().filter_map(Weak::upgrade));
        for state in all {
            state.note_credentials(version);
            state.notify_loop();
        }
    }
}
