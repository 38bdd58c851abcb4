//! The store of the pipeline, and the state that outlives its processes.

use std::{
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use mosaik_collections::{
    self as collections, Counter, Lock, LockGuard, Log, Map, Queue, Set, Store,
};

use super::history::{Effect, History, Order};
use crate::{
    cluster::{Node, Processes, Rule, lock},
    failure::Failure,
    net::HostId,
};

/// The size limits of the small queue and of the log `recent`, in bytes.
const SMALL_QUEUE: u64 = 4_000;
const RECENT: u64 = 400;

/// The collections, as one process has opened them.
pub(super) struct Shop {
    pub(super) node: Node,
    pub(super) pipeline: Arc<Pipeline>,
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
pub(super) struct Pipeline {
    pub(super) shops: Processes<Shop>,
    /// True if `jobs` has room for only a few jobs.
    small_queue: bool,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) history: History,
    pub(super) phase: Phase,
    pub(super) retiring: Option<HostId>,
    /// The guards of the lock. A guard ends with its process.
    pub(super) guards: Vec<Weak<LockGuard>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Workers also drop, postpone and hold up jobs.
    #[default]
    Faults,
    /// All hosts have been online for a while, so nothing may be lost any more.
    Healthy,
    /// No new orders are placed, and no host asks for the lock.
    Draining,
    /// Workers accept the invalid orders too.
    Reviving,
}

impl Shop {
    /// Opens the collections, and registers them for the checks. Fails without a quorum.
    pub(super) async fn open(
        node: &Node,
        pipeline: &Arc<Pipeline>,
        store: &Store,
    ) -> Option<Arc<Self>> {
        let mut jobs = store.queue("jobs").await.ok()?;
        if pipeline.small_queue {
            jobs = jobs.with_max_bytes(SMALL_QUEUE);
        }
        let shop = Self {
            node: node.clone(),
            pipeline: Arc::clone(pipeline),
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
        };
        if shop.recent.max_bytes() != RECENT {
            shop.recent.set_max_bytes(RECENT).await.ok()?;
        }
        Some(pipeline.shops.add(node, shop))
    }

    pub(super) fn phase(&self) -> Phase {
        self.pipeline.lock().phase
    }

    /// Sleeps for a random time.
    pub(super) async fn pause(&self, ms_max: u64) {
        self.node.sleep_up_to(Duration::from_millis(ms_max)).await;
    }

    /// Updates the history, and fails the run if that reveals a violation of `rule`.
    pub(super) fn record(
        &self,
        rule: Rule,
        update: impl FnOnce(&mut History) -> Result<(), String>,
    ) {
        let outcome = update(&mut self.pipeline.lock().history);
        if let Err(violation) = outcome {
            self.node.fail(rule, violation);
        }
    }

    pub(super) fn check_online(&self) -> Result<(), String> {
        let blocked = || format!("is offline: {:?}", self.store.admin().status().blocked);
        self.store.is_online().then_some(()).ok_or_else(blocked)
    }
}

impl Pipeline {
    pub(super) fn new(small_queue: bool) -> Self {
        Self { shops: Processes::new(), small_queue, state: Mutex::default() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn shop(&self, host: HostId) -> Result<Arc<Shop>, Failure> {
        let shop = self.shops.get(host);
        shop.ok_or_else(|| Failure::Liveness(format!("{host} has not opened the store")))
    }
}
