//! The state that the handles of one eventual collection share with the event loop.

use std::{
    fmt,
    sync::{
        Arc, Mutex, OnceLock, PoisonError, RwLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use mosaik_proto::{
    Short,
    eventual::{Change, Config, Content, Input, Status},
    groups::{Blocked, Index, OperatorError},
    ids::GroupId,
    internal::{
        BEHIND_FOR_MEMORY,
        admission::{Account, NodeRoom},
        journal::ChangeSize,
    },
    limits,
    tickets::Zone,
    time::Instant,
};
use mosaik_storage::internal::{Background, Replaced, Reserved, Space, StateMark};

use super::{
    conflicts,
    store::{Event, Store},
    write_queue::{Failure, WriteQueue},
};
use crate::{
    data_dir::{copies::Copies, schema::Versioned},
    journal::SharedJournal,
    repair::{Registration, Repairs},
    shared::{Shared, guards::Checks},
    storage::LogStore,
    sync::{
        READ_AFTER_OPEN,
        budget::Budget,
        replica_use::{ReplicaUse, Unused},
        watch::{Watched, lock},
    },
    telemetry::id_names::HeldTitle,
};

/// This node's member of one eventual collection.
pub(super) struct Member {
    pub(super) settings: Settings,
    _title: HeldTitle,
    pub(super) writes: Arc<WriteQueue>,
    /// The budget of the replica's conditions and writes.
    pub(super) budget: Arc<Budget>,
    pub(super) background: Background,
    view: RwLock<View>,
    /// Fires after each change of the view.
    changed: Watched<()>,
    /// The storage, until the event loop starts the member.
    log: Mutex<Option<Box<dyn LogStore>>>,
    pub(super) store: OnceLock<Arc<Store>>,
    /// The store's news for the event loop. Confirmations replace each other.
    events: Arc<Mutex<Vec<Event>>>,
    /// The highest number of members with storage that a handle has waited for.
    pub(super) durable_wanted: AtomicUsize,
    /// True once a handle that can write was opened.
    pub(super) has_writer: AtomicBool,
    leases: Mutex<Leases>,
    opened_at: Instant,
    /// True once the program has written, watched or waited, and so may know that the replica is loaded.
    is_used: AtomicBool,
    /// Caches a positive result of [`is_readable`](Self::is_readable).
    is_readable: AtomicBool,
}

/// The settings with which a collection was opened.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) id: GroupId,
    pub(super) config: Config,
    pub(super) checks: Checks,
    pub(super) name: Option<String>,
    pub(super) types: Arc<dyn Versioned>,
    pub(super) zone: Option<Zone>,
}

impl Settings {
    fn title(&self) -> String {
        format!("{}#{}", self.name.as_deref().unwrap_or_default().escape_debug(), Short(self.id))
    }
}

/// The state of a replica, as the event loop last published it.
#[derive(Debug, Default)]
pub struct View {
    /// The content, which is empty until it is loaded.
    pub content: Content,
    /// The neighbors and counters.
    pub status: Status,
    /// True while the replica lacks writes that did not fit in memory.
    pub is_behind: bool,
    /// The reason why this node has no usable replica.
    pub unavailable: Option<Blocked>,
    /// True once the collection is closed or the node has shut down.
    pub closed: bool,
    /// The writes that no other member was known to keep when the collection closed.
    pub not_handed_over: u64,
    /// The reason why the storage is failing.
    pub(super) fault: Option<String>,
    /// What the former neighbors store.
    pub(super) copies: Copies,
    /// The number of lists of changes and resets so far.
    pub(super) version: Index,
    /// The number of watches, and the recent changes. `None` while there is no watch.
    pub(super) journal: Option<(usize, SharedJournal<Change>)>,
    replaced: Replaced,
}

/// The number of a member's leases, and what the core knows of them.
struct Leases {
    count: usize,
    usage: ReplicaUse,
}

/// Keeps a member open. A new member has one, and the clones of a handle share theirs.
#[derive(Debug)]
pub(super) struct Lease(pub(super) Arc<Member>);

impl Drop for Lease {
    fn drop(&mut self) {
        lock(&self.0.leases).count -= 1;
        self.0.writes.notify();
    }
}

impl Member {
    pub(super) fn new(settings: Settings, log: Option<Box<dyn LogStore>>, shared: &Shared) -> Self {
        let space = log.as_ref().and_then(|log| log.space()).unwrap_or_default();
        space.join_node(shared.me, &shared.memory, &shared.metrics.refused_writes, Reserved::Tree);
        Self {
            writes: Arc::new(WriteQueue::new(
                settings.id,
                Arc::clone(&shared.inbox),
                space,
                shared.clock.clone(),
            )),
            budget: Budget::shared(&shared.monitor),
            _title: HeldTitle::new(settings.id, settings.title()),
            settings,
            background: shared.background.clone(),
            view: RwLock::default(),
            changed: Watched::default(),
            log: Mutex::new(log),
            store: OnceLock::new(),
            events: Arc::default(),
            durable_wanted: AtomicUsize::new(0),
            has_writer: AtomicBool::new(false),
            leases: Mutex::new(Leases { count: 1, usage: ReplicaUse::Open }),
            opened_at: shared.background.now(),
            is_used: AtomicBool::new(false),
            is_readable: AtomicBool::new(false),
        }
    }

    /// Returns the name and the short id, for logs.
    pub(super) fn title(&self) -> String {
        self.settings.title()
    }

    pub(super) fn read<R>(&self, read: impl FnOnce(&View) -> R) -> R {
        read(&self.view.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// COL-54: returns true once the replica is loaded, unless it was opened a moment ago and not used.
    #[inline]
    pub(super) fn is_readable(&self) -> bool {
        self.is_readable.load(Ordering::Relaxed) || self.check_readable()
    }

    #[cold]
    fn check_readable(&self) -> bool {
        let is_early = !self.is_used.load(Ordering::Relaxed)
            && self.background.now() < self.opened_at + READ_AFTER_OPEN;
        let is_readable = !is_early && self.read(|view| view.status.loaded);
        self.is_readable.fetch_or(is_readable, Ordering::Relaxed);
        is_readable
    }

    pub(super) fn on_use(&self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
    }

    /// Changes the view, and wakes the tasks that wait for it.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut View) -> R) -> R {
        let result = change(&mut self.view.write().unwrap_or_else(PoisonError::into_inner));
        self.changed.change(|()| ());
        result
    }

    /// Waits until `ready` returns a value. Cancel safe.
    pub(super) async fn until<R>(&self, mut ready: impl FnMut(&View) -> Option<R>) -> R {
        self.budget.until(&self.changed, |(), _| self.read(&mut ready)).await
    }

    /// Like [`until`](Self::until), but does not resolve while the node is stalled.
    pub(super) async fn until_current(&self, mut ready: impl FnMut(&View) -> bool) {
        let is_ready =
            |(): &(), is_stalled: bool| (!is_stalled && self.read(&mut ready)).then_some(());
        self.budget.until(&self.changed, is_ready).await;
    }

    pub(super) fn is_released(&self) -> bool {
        lock(&self.leases).count == 0
    }

    /// Returns another lease, unless the member is closing. Only one in memory outlasts its leases (EVT-46).
    pub(super) fn lease(self: &Arc<Self>) -> Option<Lease> {
        {
            let leases = &mut *lock(&self.leases);
            if leases.count == 0 && self.settings.config.durable || !leases.usage.reopen() {
                return None;
            }
            leases.count += 1;
        }
        self.writes.notify();
        Some(Lease(Arc::clone(self)))
    }

    pub(super) fn take_reopened(&self) -> bool {
        lock(&self.leases).usage.take_reopened()
    }

    /// Returns what to tell the core, once the member has neither leases nor queued writes.
    pub(super) fn next_unused(&self) -> Option<Unused> {
        let leases = &mut *lock(&self.leases);
        let is_unused = leases.count == 0 && !self.writes.has_unapplied();
        if is_unused { leases.usage.next_unused(!self.settings.config.durable) } else { None }
    }

    pub(super) fn on_dispensable(&self) {
        lock(&self.leases).usage.on_dispensable();
    }

    /// Passes the memory that this node has left, and the evictions of the tail, to the core.
    pub(super) fn watch_memory(&self) {
        let space = &self.writes.space;
        space.watch_memory(
            self.subscriber(|own: Option<_>| Input::Memory(own.map(NodeRoom::announcement))),
        );
        space.charge_tail(self.subscriber(Input::EvictTail));
    }

    /// Returns a callback that passes each value to the core.
    fn subscriber<T>(&self, input: fn(T) -> Input) -> impl Fn(T) + use<T> {
        // The queue holds the subscription, which must not keep it alive.
        let (writes, events) = (Arc::downgrade(&self.writes), Arc::clone(&self.events));
        move |value| {
            lock(&events).push(Event::Input(input(value)));
            writes.upgrade().inspect(|writes| writes.notify());
        }
    }

    /// MEM-09: returns true if the room is less than another copy of the tree of `content`.
    pub(super) fn is_short_of_memory(&self, content: &Content) -> bool {
        let tree = content.len() as u64 * limits::EVENTUAL_ENTRY_COST;
        let own = self.writes.space.read(Account::own_memory);
        own.is_some_and(|own| own.is_tight || own.room.growth < tree)
    }

    /// Starts loading the store, if the member has one.
    pub(super) fn start_store(&self, repairs: &Arc<Repairs>) {
        let Some(log) = lock(&self.log).take() else { return };
        self.writes.space.subscribe(self.subscriber(Input::Room));
        let (writes, events) = (Arc::clone(&self.writes), Arc::clone(&self.events));
        let report = move |event| {
            match event {
                Event::Input(Input::Persisted(ticket)) => {
                    writes.on_synced(ticket);
                    lock(&events).pop_if(|last| matches!(last, Event::Input(Input::Persisted(_))));
                }
                Event::Closed => drop(writes.expire(None)),
                Event::Input(_) | Event::Fault(_) => {}
            }
            lock(&events).push(event);
            writes.notify();
        };
        let registration = Registration::new(repairs, self.settings.id, &*log);
        self.store.get_or_init(|| {
            Store::start(self.title(), log, registration, &self.background, report)
        });
    }

    /// EVT-45: stores a snapshot, and waits until it has replaced the log.
    pub(super) async fn compact(&self) -> Result<(), OperatorError> {
        let opened = |view: &View| {
            (view.is_online() || view.unavailable.is_some() || view.closed)
                .then(|| view.is_online())
        };
        let (online, space) = (self.until(opened).await, &self.writes.space);
        let done = match self.store.get() {
            _ if !online => false,
            None => true,
            Some(store) if space.ask(Account::fits_snapshot) => {
                let done = store.next_snapshot();
                space.change(Account::claim_reserve);
                lock(&self.events).push(Event::Input(Input::Compact));
                self.writes.notify();
                done.await
            }
            Some(_) => false,
        };
        let closed = self.read(|view| view.closed);
        let why = if closed { OperatorError::Closed } else { OperatorError::CompactionFailed };
        done.then_some(()).ok_or(why)
    }

    pub(super) fn take_events(&self) -> Vec<Event> {
        std::mem::take(&mut lock(&self.events))
    }

    /// Closes a member that is never started, because this node cannot serve it.
    pub(super) fn refuse(&self, why: Blocked, failure: Failure) {
        tracing::error!(collection = self.title(), "{why}");
        self.writes.refuse(Some(failure));
        self.change(|view| (view.unavailable, view.closed) = (Some(why), true));
    }

    /// Fails the writes that are not applied, ends the watches, and closes the store.
    pub(super) fn close(&self) {
        self.writes.refuse(Some(Failure::Closed));
        let copies = self.change(|view| {
            view.closed = true;
            (view.status.joined, view.status.synced) = (false, false);
            for neighbour in std::mem::take(&mut view.status.neighbours) {
                view.copies.add(&neighbour);
            }
            std::mem::take(&mut view.copies)
        });
        if let Some(store) = self.store.get() {
            store.write_hint(move |path| copies.save(path));
            store.close();
        }
    }

    /// Records a new handle. From the first that can write, this node's memory limits other writers.
    pub(super) fn on_handle(&self, is_writer: bool) {
        if is_writer && !self.has_writer.swap(true, Ordering::SeqCst) {
            self.writes.notify();
        }
    }

    /// Has this many neighbors confirm the writes that are on their disks.
    pub(super) fn track_persisted(&self, members: usize) {
        if self.durable_wanted.fetch_max(members, Ordering::SeqCst) < members {
            self.writes.notify();
        }
    }
}

impl View {
    /// Returns true while the replica is loaded and usable.
    #[must_use]
    pub const fn is_online(&self) -> bool {
        self.status.loaded && self.unavailable.is_none() && !self.closed
    }

    /// MEM-33: marks the present content.
    #[must_use]
    pub fn mark_state(&self) -> StateMark {
        self.replaced.mark(self.content.encoded_bytes(), self.content.len() as u64)
    }

    fn count_replaced(&mut self, changes: Option<&[Change]>) {
        let Some(changes) = changes else { return self.replaced = Replaced::default() };
        for Change { key, before, .. } in changes {
            self.replaced.add(key, before.as_ref().map_or(0, |it| key.len() + it.len()) as u64);
        }
    }

    /// Describes a problem that does not keep the replica from being used.
    pub(super) fn warning(&self) -> Option<String> {
        if self.is_behind {
            Some(BEHIND_FOR_MEMORY.into())
        } else {
            conflicts::warning(&self.content)
        }
    }

    /// Records changes for the watches. `None` makes them read the whole content.
    pub(super) fn record(&mut self, changes: Option<Vec<Change>>, space: &Space) {
        self.version.0 += 1;
        if self.replaced.is_marked() {
            self.count_replaced(changes.as_deref());
        }
        let Some((_, journal)) = &self.journal else { return };
        journal.record(
            Index(self.version.0 - 1),
            || space.memory(),
            |journal| {
                let Some(changes) = changes else { return journal.restart(self.version) };
                for change in changes {
                    let before = change.before.as_ref().map(|value| value.len());
                    let after = change.after.as_ref().map(|value| value.len());
                    let size = ChangeSize::new(change.key.len(), before, after);
                    journal.push_sized(self.version, size, change);
                }
            },
        );
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Member").field(&self.settings.id).finish()
    }
}
