//! The event loop's handler for eventual collections: passes their inputs to the core, executes its
//! reports, and publishes the result to the handles once per round.

use std::{
    mem::{replace, take},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use mosaik_proto::{
    eventual::{Change, Collection, Input, Report, State, WriteError, Written},
    groups::{Blocked, StoreFault},
    ids::GroupId,
    internal::{admission::Account, sorted::SortedMap},
    limits,
    node::NodeCore,
    time::Instant,
};

use super::{
    conflicts::{self, WarningLimiter},
    member::Member,
    metrics::Metrics,
    registry::Registry,
    store::{Event, Job},
    write_queue::{Failure, Next},
};
use crate::sync::{event_source::Source, replica_use::Unused};

/// How long a write waits for a disk that has reported a failure, before it ends as `Unknown`.
const FAILED_DISK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a write waits for a disk that does not respond.
const SILENT_DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which these timeouts are checked, while writes wait for a disk.
const TIMEOUT_CHECK: Duration = Duration::from_secs(1);
/// The changes from which a member that is short of memory publishes before the round ends.
const BURST_CHANGES: usize = 4_096;

/// The event loop's state for all eventual collections that have been started.
pub(crate) struct LoopHandler {
    registry: Arc<Registry>,
    running: SortedMap<GroupId, Running>,
    /// The collections that have something to publish.
    dirty: Vec<GroupId>,
    /// The collections to poll again after yielding to other tasks.
    deferred: Vec<GroupId>,
    /// True if a member has reached [`BURST_CHANGES`].
    has_burst: bool,
    /// The states that the last publication has replaced, at most one per collection.
    replaced: Vec<(GroupId, State)>,
    next_check: Option<Instant>,
    conflict_warnings: WarningLimiter,
}

/// A started member, and what the core has reported about it in this round.
struct Running {
    member: Arc<Member>,
    phase: Phase,
    dirty: bool,
    /// Lists of changes, and `None` for a reset.
    changes: Vec<Option<Vec<Change>>>,
    /// The number of these changes. A reset counts as a full journal.
    changed: usize,
    /// The state that the handles see, while memory is short (MEM-09).
    shown: Option<State>,
    /// The results of each batch, and its ticket.
    written: Vec<(Vec<Result<Written, WriteError>>, u64)>,
    /// The number of members with storage that the core was asked for.
    durable_wanted: usize,
    /// What the core was told of the handles.
    is_read_only: bool,
    fault: Option<String>,
    unavailable: Option<Blocked>,
    metrics: Metrics,
    /// The most concurrent values that a key had in the last round.
    largest_conflict: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Open,
    /// The core was asked to close the collection.
    Closing,
    /// The core has closed the collection, and the store is closing.
    Closed,
}

impl LoopHandler {
    pub(crate) fn new(registry: Arc<Registry>) -> Self {
        let (dirty, deferred) = (Vec::new(), Vec::new());
        Self {
            registry,
            running: SortedMap::new(),
            dirty,
            deferred,
            has_burst: false,
            replaced: Vec::new(),
            next_check: None,
            conflict_warnings: WarningLimiter::default(),
        }
    }

    /// Returns the inputs of a collection that was opened or released, or has writes or news.
    pub(crate) fn turn(&mut self, id: GroupId) -> Vec<Input> {
        let mut inputs = Vec::new();
        if !self.running.contains_key(&id) {
            let Some(member) = self.registry.first(&id) else { return inputs };
            // A watch can start between two turns, so the core always reports changes.
            inputs =
                vec![Input::Open(Box::new(member.settings.config.clone())), Input::Watch(true)];
            self.running.insert(id, Running::start(member, &self.registry));
            self.touch(id);
        }
        let Some(running) = self.running.get_mut(&id) else { return inputs };
        let member = Arc::clone(&running.member);
        member.writes.queued.clear();
        // Before the room, which a reader must not announce.
        inputs.extend(running.next_role());
        let mut changed = false;
        for event in member.take_events() {
            match event {
                Event::Input(input) => {
                    if matches!(input, Input::Loaded { .. }) && running.phase == Phase::Loading {
                        running.phase = Phase::Open;
                    }
                    inputs.push(input);
                }
                Event::Fault(fault) => (running.fault, changed) = (fault, true),
                Event::Closed => {
                    self.remove(&id);
                    return Vec::new();
                }
            }
        }
        let next = (running.phase == Phase::Open).then(|| member.writes.take());
        // In this order, because the writes may come from a handle that was opened a moment ago.
        if member.take_reopened() {
            inputs.push(Input::Reopened);
        }
        match next {
            Some(Next::Writes(writes)) => inputs.push(Input::Write(writes)),
            Some(Next::Later) if member.writes.queued.set() => self.deferred.push(id),
            _ => {}
        }
        let wanted = member.durable_wanted.load(Ordering::SeqCst);
        if replace(&mut running.durable_wanted, wanted) != wanted {
            inputs.push(Input::TrackPersisted(wanted));
        }
        let is_open = matches!(running.phase, Phase::Loading | Phase::Open);
        match is_open.then(|| member.next_unused()).flatten() {
            Some(Unused::Release) => inputs.push(Input::Released),
            Some(Unused::Close) => {
                running.phase = Phase::Closing;
                inputs.push(Input::CloseWithin(limits::DELIVERY));
            }
            None => {}
        }
        if changed {
            self.touch(id);
        }
        inputs
    }

    /// Executes a report of the core.
    pub(crate) fn report(&mut self, id: GroupId, report: Report) {
        let Some(running) = self.touch(id) else { return };
        let store = running.member.store.get();
        match report {
            Report::Written { results, ticket } => running.written.push((results, ticket)),
            Report::Changes(changes) => {
                running.changed += changes.len();
                running.changes.push(Some(changes));
            }
            Report::Reset => {
                running.changed += limits::JOURNAL_CHANGES;
                running.changes = vec![None];
            }
            Report::Persist { ticket, record } => {
                if let Some(store) = store {
                    mosaik_os::internal::allocator::record_turnover(record.len() as u64);
                    store.submit(Job::Record(ticket, record));
                }
            }
            Report::Snapshot { ticket, state } => {
                if let Some(store) = store {
                    store.submit(Job::Snapshot(ticket, state));
                }
            }
            Report::NotHandedOver { writes } => {
                running.member.change(|view| view.not_handed_over = writes);
            }
            Report::Dispensable => running.member.on_dispensable(),
            Report::Closed => running.phase = Phase::Closed,
            // The collection is published after every report.
            Report::Updated => {}
        }
        self.has_burst |= running.shown.is_some() && running.changed >= BURST_CHANGES;
    }

    /// Returns true if the next step could make a third copy of a tree, unless it is published first.
    pub(crate) const fn has_burst(&self) -> bool {
        self.has_burst
    }

    /// Returns the input that recycles the next of the states that were replaced.
    pub(crate) fn next_to_recycle(&mut self) -> Option<(GroupId, Input)> {
        let (id, state) = self.replaced.pop()?;
        // The spare memory is part of the footprint.
        self.touch(id);
        Some((id, Input::Recycle(state)))
    }

    /// Shows the changes of this round to the handles, and then completes their writes.
    pub(crate) fn publish(&mut self, node: &NodeCore, now: Instant) {
        self.has_burst = false;
        while let Some(id) = self.dirty.pop() {
            let Some(running) = self.running.get_mut(&id) else { continue };
            running.dirty = false;
            let collection = node.eventual(&id);
            running.show(collection, &self.registry);
            let replaced = running.replace_shown(collection);
            self.replaced.extend(replaced.map(|state| (id, state)));
            running.warn_of_conflicts(&mut self.conflict_warnings, now);
            let member = &running.member;
            for (results, ticket) in running.written.drain(..) {
                if member.writes.on_written(results, ticket, now) {
                    self.next_check.get_or_insert(now + TIMEOUT_CHECK);
                }
            }
            if running.phase == Phase::Closed {
                member.close();
                if member.store.get().is_none() {
                    self.remove(&id);
                }
            } else if running.phase != Phase::Closing && member.is_released() {
                // The member may have waited for these writes, or for the core, before it closes.
                member.writes.notify();
            }
        }
    }

    /// Returns the time at which [`on_time`](Self::on_time) must be called.
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.next_check
    }

    /// Gives up on writes that have waited too long for a disk.
    pub(crate) fn on_time(&mut self, now: Instant) {
        if self.next_check.take_if(|at| *at <= now).is_none() {
            return;
        }
        for Running { member, fault, .. } in self.running.values() {
            let timeout = if fault.is_some() { FAILED_DISK_TIMEOUT } else { SILENT_DISK_TIMEOUT };
            if member.writes.expire(Some((now, timeout))) {
                self.next_check = Some(now + TIMEOUT_CHECK);
            }
        }
    }

    /// Requeues the collections that yielded to other tasks. Returns true if there were any.
    pub(crate) fn reschedule(&mut self) -> bool {
        let (any, inbox) = (!self.deferred.is_empty(), &self.registry.shared.inbox);
        self.deferred.drain(..).for_each(|id| inbox.push(Source::Eventual(id)));
        any
    }

    /// Returns the collections that have been started.
    pub(crate) fn running(&self) -> Vec<GroupId> {
        self.running.keys().copied().collect()
    }

    /// Returns true if the core has not applied all accepted writes.
    pub(crate) fn has_queued_writes(&self) -> bool {
        self.registry.members().iter().any(|member| member.writes.has_unapplied())
    }

    /// Closes all collections at shutdown. The future resolves when all stores are closed.
    pub(crate) fn stop(&mut self) -> impl Future<Output = ()> + Send + 'static + use<> {
        self.registry.end();
        let members = take(&mut self.running).into_values().map(|running| running.member);
        let stores: Vec<_> = members.filter_map(|member| member.store.get().cloned()).collect();
        async move {
            for store in stores {
                store.closed().await;
            }
        }
    }

    /// Marks a collection as having something to publish.
    fn touch(&mut self, id: GroupId) -> Option<&mut Running> {
        let running = self.running.get_mut(&id)?;
        if !replace(&mut running.dirty, true) {
            self.dirty.push(id);
        }
        Some(running)
    }

    fn remove(&mut self, id: &GroupId) {
        self.running.remove(id);
        self.registry.remove_first(id);
    }
}

impl Running {
    fn start(member: Arc<Member>, registry: &Registry) -> Self {
        member.watch_memory();
        member.start_store(&registry.shared.repairs);
        Self {
            phase: if member.settings.config.durable { Phase::Loading } else { Phase::Open },
            metrics: Metrics::new(
                &registry.shared.metrics,
                &member.settings.id,
                member.settings.name.as_deref(),
                &member.writes.space,
            ),
            member,
            dirty: false,
            changes: Vec::new(),
            changed: 0,
            shown: None,
            written: Vec::new(),
            durable_wanted: 0,
            is_read_only: false,
            fault: None,
            unavailable: None,
            largest_conflict: 0,
        }
    }

    /// Returns the input that says whether the application only reads, if that has changed.
    fn next_role(&mut self) -> Option<Input> {
        let is_read_only = !self.member.has_writer.load(Ordering::SeqCst);
        (replace(&mut self.is_read_only, is_read_only) != is_read_only)
            .then_some(Input::ReadOnly(is_read_only))
    }

    /// Logs a warning if a key keeps gaining concurrent values (EVT-41).
    fn warn_of_conflicts(&mut self, limiter: &mut WarningLimiter, now: Instant) {
        let values = self.member.read(|view| view.content.largest_conflict());
        if replace(&mut self.largest_conflict, values) < values
            && limiter.is_due(self.member.settings.id, values, now)
            && let Some(warning) = self.member.read(|view| conflicts::warning(&view.content))
        {
            tracing::warn!(collection = self.member.title(), "{warning}");
        }
    }

    /// Replaces the view. `collection` is `None` once the core has closed it.
    fn show(&mut self, collection: Option<&Collection>, registry: &Registry) {
        let Some(collection) = collection else { return self.changes.clear() };
        let (content, status) = (collection.content().clone(), collection.status());
        self.metrics.update(&content, &status, collection.is_behind());
        let space = &self.member.writes.space;
        space.set_evictable_tail(collection.evictable_tail());
        space.set_live(content.encoded_bytes());
        space.set_content(content.bytes());
        space.set_behind(collection.is_behind());
        let mut spare = collection.state().spare_bytes();
        let copied = collection.copied_bytes();
        // An estimated use does not rise with the copy.
        if copied > 0 && space.read(Account::own_memory).is_some_and(|own| own.is_measured) {
            spare += copied;
        }
        let held = collection.footprint();
        space.set_footprint_with_spare(held.bytes, held.entries, spare);
        space.change(|account| account.set_others_memory(collection.fullest_neighbour()));
        let fault = self.fault.clone().filter(|_| !status.loaded);
        let unloadable = fault.map(|why| Blocked::StoreFailed(StoreFault::Failed(why)));
        let unavailable = status.fenced.clone().map(Blocked::Fenced).or(unloadable);
        let (member, settings) = (&self.member, &self.member.settings);
        if unavailable != self.unavailable {
            member
                .writes
                .refuse(unavailable.as_ref().map(|it| Failure::Unavailable(it.to_string())));
            match &unavailable {
                Some(_) => registry.withdraw(&settings.id),
                None => drop(registry.advertise(settings)),
            }
            self.unavailable.clone_from(&unavailable);
        }
        // The previous content is freed after the lock is released.
        let _previous = member.change(|view| {
            self.changes.drain(..).for_each(|changes| view.record(changes, space));
            view.unavailable = unavailable;
            view.is_behind = collection.is_behind();
            view.fault.clone_from(&self.fault);
            for old in &view.status.neighbours {
                if status.neighbours.iter().all(|new| new.peer != old.peer) {
                    view.copies.add(old);
                }
            }
            (replace(&mut view.content, content), replace(&mut view.status, status))
        });
        // Each change may have copied a part of the tree, even if the size is the same.
        space.on_turnover(self.changed as u64 * limits::EVENTUAL_ENTRY_COST);
    }

    /// MEM-09, MEM-10: returns the state to recycle, after the view and the snapshot have released it.
    fn replace_shown(&mut self, collection: Option<&Collection>) -> Option<State> {
        let has_changed = take(&mut self.changed) > 0;
        let previous = self.shown.take();
        let current = collection?.state();
        if !self.member.is_short_of_memory(current.content()) {
            return None;
        }
        self.shown = Some(current.clone());
        if has_changed && let Some(store) = self.member.store.get() {
            store.move_snapshot_to(current);
        }
        previous.filter(|_| has_changed)
    }
}
