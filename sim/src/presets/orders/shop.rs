//! The store of the pipeline, and the state that outlives its processes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use mosaik_collections::{
    self as collections, Counter, Lock, LockGuard, Log, Map, Queue, Set, Store,
};
use mosaik_proto::rng::Rng;

use super::history::{Effect, History, Order};
use crate::{
    executor::{Host, World},
    failure::Failure,
    net::HostId,
    swarm::millis,
};

/// The size limits of the small queue and of the log `recent`, in bytes.
const SMALL_QUEUE: u64 = 4_000;
const RECENT: u64 = 400;

/// The collections, as one process has opened them.
pub(super) struct Shop {
    pub(super) host: Host,
    pub(super) shared: Arc<Shared>,
    pub(super) store: Store,
    /// Makes the transaction that places an order safe to retry.
    pub(super) ids: Set<u64>,
    /// The orders in commit order. Each is written together with its job and its log entries.
    pub(super) placed: collections::Vec<Order>,
    pub(super) jobs: Queue<Order>,
    /// The effects of `jobs`, in commit order.
    pub(super) shipped: collections::Vec<Effect>,
    /// Jobs that are pushed outside transactions, with deduplication.
    pub(super) mails: Queue<Order>,
    /// The effects of `mails`.
    pub(super) mailed: collections::Vec<Effect>,
    /// The ids of all placed orders.
    pub(super) events: Log<u64>,
    /// The same in a log that keeps only a few.
    pub(super) recent: Log<u64>,
    pub(super) cursor: Map<(), u64>,
    /// The sum of `events` up to the cursor.
    pub(super) revenue: Counter,
    pub(super) lock: Lock,
    /// The tokens of the writes made under the lock, in commit order.
    pub(super) fenced: collections::Vec<u64>,
}

/// State that the programs and the checks share.
pub(super) struct Shared(Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    pub(super) history: History,
    pub(super) phase: Phase,
    /// True if `jobs` has room for only a few jobs.
    small_queue: bool,
    pub(super) retiring: Option<HostId>,
    /// The guards of the lock. A guard ends with its process.
    pub(super) guards: Vec<Weak<LockGuard>>,
    shops: BTreeMap<HostId, Weak<Shop>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Workers also drop, postpone and hold up jobs.
    #[default]
    Faults,
    /// All hosts have been online for a while, so nothing may be lost any more.
    Healthy,
    /// No new orders are placed, and nobody asks for the lock.
    Draining,
    /// Workers accept the orders that they used to reject.
    Reviving,
}

impl Shop {
    /// Opens the collections, and registers them for the checks. Fails without a quorum.
    pub(super) async fn open(
        host: &Host,
        shared: &Arc<Shared>,
        store: &Store,
    ) -> Option<Arc<Self>> {
        let mut jobs = store.queue("jobs").await.ok()?;
        if shared.lock().small_queue {
            jobs = jobs.with_max_bytes(SMALL_QUEUE);
        }
        let shop = Arc::new(Self {
            host: host.clone(),
            shared: Arc::clone(shared),
            store: store.clone(),
            ids: store.set("ids"),
            placed: store.vec("placed"),
            jobs,
            shipped: store.vec("shipped"),
            mails: store.queue("mails").await.ok()?,
            mailed: store.vec("mailed"),
            events: store.log("events").await.ok()?,
            recent: store.log("recent").await.ok()?,
            cursor: store.map("cursor"),
            revenue: store.counter("revenue"),
            lock: store.lock("lock"),
            fenced: store.vec("fenced"),
        });
        if shop.recent.max_bytes() != RECENT {
            shop.recent.set_max_bytes(RECENT).await.ok()?;
        }
        shared.lock().shops.insert(host.id(), Arc::downgrade(&shop));
        Some(shop)
    }

    /// Returns a generator that differs between the tasks and the restarts of a host.
    pub(super) fn rng(&self, task: &str) -> Rng {
        self.host.rng(&format!("{task} at {:?}", self.host.world_now()))
    }

    pub(super) fn phase(&self) -> Phase {
        self.shared.lock().phase
    }

    /// Sleeps for a random time.
    pub(super) async fn pause(&self, rng: &mut Rng, ms_max: u64) {
        self.host.sleep(Duration::from_millis(1) + millis(rng, 0, ms_max)).await;
    }

    /// Updates the history, and fails the run if that reveals a violation.
    pub(super) fn record(&self, update: impl FnOnce(&mut History) -> Result<(), String>) {
        let outcome = update(&mut self.shared.lock().history);
        if let Err(violation) = outcome {
            self.host.fail(violation);
        }
    }
}

impl Shared {
    pub(super) fn new(small_queue: bool) -> Self {
        Self(Mutex::new(State { small_queue, ..State::default() }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn shop(&self, host: HostId) -> Result<Arc<Shop>, Failure> {
        let shop = self.lock().shops.get(&host).and_then(Weak::upgrade);
        shop.ok_or_else(|| Failure::Liveness(format!("{host} has not opened the store")))
    }

    /// Fails unless every host has opened the store and is online.
    pub(super) fn online(&self, world: &World) -> Result<(), String> {
        world.hosts().try_for_each(|host| {
            let shop = self.shop(host).map_err(|failure| failure.to_string())?;
            let blocked =
                || format!("{host} is offline: {:?}", shop.store.admin().status().blocked);
            shop.store.is_online().then_some(()).ok_or_else(blocked)
        })
    }
}
