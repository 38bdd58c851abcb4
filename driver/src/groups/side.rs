//! The loop's side of groups: takes inputs from them for the core, and gives them its outputs.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::Future,
    sync::Arc,
};

use mosaik_proto::{
    groups::{Blocked, Counter, Fact, Input, Output, Report},
    ids::GroupId,
    limits::BATCH_BYTES,
    node::Event,
    time::Instant,
};

use super::{
    cell::GroupCell, commands::Again, metrics::group_of, outgoing::Message, registry::Registry,
    store::Store,
};
use crate::runtime::Runtime;

/// Inputs taken from one group per turn.
const INPUTS: usize = 64;

/// The groups that the core knows.
pub(crate) struct Side<R> {
    runtime: Arc<R>,
    registry: Arc<Registry>,
    groups: BTreeMap<GroupId, Arc<GroupCell>>,
    /// Groups to look at again when other tasks had their turn.
    deferred: Vec<GroupId>,
    /// Groups to look at again at `held_until`.
    held: BTreeSet<GroupId>,
    held_until: Option<Instant>,
    /// The stores of groups that were left, until they are closed.
    leaving: BTreeMap<GroupId, Arc<Store>>,
    /// Groups that wait until another version of their types is closed.
    waiting: BTreeSet<GroupId>,
}

/// A group at its turn.
#[derive(Debug)]
pub(crate) struct Turn {
    group: GroupId,
    /// The events of a group that begins, or commands behind their spans.
    first: VecDeque<Event>,
    /// Inputs that it may still give.
    inputs: usize,
    /// True if the last batch of commands was not full.
    emptied: bool,
}

impl<R: Runtime> Side<R> {
    pub(crate) fn new(runtime: &Arc<R>, registry: Arc<Registry>) -> Self {
        super::control::spawn(runtime, &registry);
        Self {
            runtime: Arc::clone(runtime),
            registry,
            groups: BTreeMap::new(),
            deferred: Vec::new(),
            held: BTreeSet::new(),
            held_until: None,
            leaving: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    // --- turns -----------------------------------------------------------------------------

    /// Begins a group's turn: it was joined, has commands, reads or reports, or was left.
    pub(crate) fn turn(&mut self, group: GroupId) -> Option<Turn> {
        let known = self.groups.contains_key(&group);
        let first = if known { VecDeque::new() } else { self.open(group)? };
        Some(Turn { group, first, inputs: INPUTS, emptied: false })
    }

    /// Takes part in a group, unless this node is still leaving it, or has left.
    fn open(&mut self, group: GroupId) -> Option<VecDeque<Event>> {
        let cell = self.registry.find(&group)?;
        if cell.is_over() {
            cell.shut();
            return None;
        }
        if self.leaving.get(&group).is_some_and(|store| store.is_open()) {
            // The member that leaves announces the group again when its store is closed.
            return None;
        }
        if self.waits_for_other_version(&cell) {
            return None;
        }
        let runtime = Arc::clone(&self.runtime);
        // A group that was left may still be in the inbox: it does not begin again.
        let join = cell.start(Arc::new(move |executor| runtime.spawn(executor)))?;
        let former = cell.settings.former;
        let alias = match cell.settings.schema.clone() {
            Some(schema) => Fact::Schema { group, family: former, schema },
            None => Fact::FormerId { group, former },
        };
        self.groups.insert(group, cell);
        Some([Event::Groups(alias), Event::Group { group, input: join }].into())
    }

    /// A node is one member of a group, so it opens one version of the group's types at a time.
    fn waits_for_other_version(&mut self, cell: &GroupCell) -> bool {
        let settings = &cell.settings;
        let waits = settings.family().is_some()
            && self.groups.values().any(|other| other.settings.is_other_version(settings));
        if waits && self.waiting.insert(*cell.id()) {
            let why = "this node has the collection open with another version of its types; it \
                       opens when those handles are dropped";
            tracing::warn!(group = %settings.title(), "{why}");
            let why = Some(Blocked::InUse(why.into()));
            cell.shown.view.change(|view| Arc::make_mut(&mut view.status).blocked = why);
        }
        waits
    }

    /// The next event of a group. Each event may end the group.
    pub(crate) fn next(&mut self, turn: &mut Turn, now: Instant) -> Option<Event> {
        if let Some(event) = turn.first.pop_front() {
            return Some(event);
        }
        let group = turn.group;
        let cell = self.groups.get(&group)?;
        // A batch that is not full has emptied the lane; whoever fills it again announces it.
        if turn.emptied && !cell.out.has_mail() {
            self.deferred.extend(cell.callers.reads.has_waiting().then_some(group));
            return None;
        }
        if turn.inputs == 0 {
            cell.out.announce();
            return None;
        }
        turn.inputs -= 1;
        let Some(message) = cell.take(now) else {
            match cell.callers.again() {
                Some(Again::NextTurn) => self.deferred.push(group),
                Some(Again::At(moment)) => {
                    self.held.insert(group);
                    self.held_until = self.held_until.into_iter().chain([moment]).min();
                }
                None => {}
            }
            return None;
        };
        turn.emptied = false;
        if let Message::Input(Input::Execute { data, .. }) = &message {
            turn.emptied =
                data.len() < BATCH_BYTES as usize && !cell.callers.commands.has_waiting();
            // These commands may come from a handle that was opened after `take` checked the role.
            while let Some(role) = cell.next_role() {
                turn.first.extend(event(cell, role));
            }
            let spans = cell.callers.tracer.outgoing();
            turn.first.extend(spans.map(|spans| Event::Groups(Fact::Spans { group, spans })));
        }
        match event(cell, message) {
            Some(event) if turn.first.is_empty() => Some(event),
            event => {
                turn.first.extend(event);
                self.next(turn, now)
            }
        }
    }

    // --- time ------------------------------------------------------------------------------

    /// The moment at which [`on_time`](Self::on_time) has something to do.
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.held_until
    }

    /// Looks again at the groups whose moment has come. A look too many finds nothing new.
    pub(crate) fn on_time(&mut self, now: Instant) {
        if self.held_until.is_some_and(|at| at <= now) {
            self.held_until = None;
            let held = std::mem::take(&mut self.held);
            held.iter().for_each(|group| {
                self.announce(group);
            });
        }
    }

    /// Looks again at the groups that made way for other tasks. True if there is something to look
    /// at.
    pub(crate) fn look_again(&mut self) -> bool {
        if self.deferred.is_empty() {
            return false;
        }
        let mut deferred = std::mem::take(&mut self.deferred);
        let announced = deferred.drain(..).filter(|group| self.announce(group)).count();
        self.deferred = deferred;
        announced > 0
    }

    /// Puts a group into the inbox. False if it was left meanwhile.
    fn announce(&self, group: &GroupId) -> bool {
        self.groups.get(group).inspect(|cell| cell.out.announce()).is_some()
    }

    // --- actions ---------------------------------------------------------------------------

    pub(crate) fn report(&self, report: Report) {
        if let Report::SchemaMismatch { group, why, withdrawn } = &report
            && let Some(cell) = self.groups.get(group)
        {
            cell.monitor.on_mismatch(why);
            if *withdrawn {
                self.registry.withdraw(cell);
            }
        } else if let Report::Committed { group, point } = report
            && let Some(cell) = self.groups.get(&group)
        {
            cell.store.save_commit(point);
        } else if let Report::Silence { group, peer, silence } = report
            && let Some(cell) = self.groups.get(&group)
        {
            cell.shown.presence.on_report(&peer, silence);
        } else if let Report::Spans { group, spans } = report
            && let Some(cell) = self.groups.get(&group)
        {
            cell.callers.tracer.arrived(0, spans);
        }
    }

    pub(crate) fn output(&mut self, group: GroupId, output: Output) {
        let Some(cell) = self.groups.get(&group) else { return };
        if !cell.output(output) {
            return;
        }
        // The group was left. A new member of it waits until the store is closed.
        let Some(cell) = self.groups.remove(&group) else { return };
        self.registry.left(&cell);
        self.waiting.retain(|id| {
            let next = self.registry.find(id);
            next.is_some_and(|next| {
                let released = next.settings.is_other_version(&cell.settings);
                if released {
                    next.out.announce_anew();
                }
                !released
            })
        });
        self.leaving.retain(|_, store| store.is_open());
        self.leaving.insert(group, Arc::clone(&cell.store));
        let registry = Arc::clone(&self.registry);
        self.runtime.spawn(async move {
            cell.store.closed().await;
            if let Some(next) = registry.find(&group) {
                next.out.announce_anew();
            }
        });
    }

    pub(crate) fn count(&self, counter: Counter) {
        if let Some(cell) = self.groups.get(&group_of(&counter)) {
            cell.callers.metrics.count(counter);
        }
    }

    // --- the end ---------------------------------------------------------------------------

    /// True if commands wait for room in the window of a group.
    pub(crate) fn has_queued_commands(&self) -> bool {
        self.groups.values().any(|cell| cell.callers.commands.has_waiting())
    }

    /// Ends every group's handles, because the node is over. The future resolves when all stores
    /// are closed.
    pub(crate) fn stop(&mut self) -> impl Future<Output = ()> + Send + 'static + use<R> {
        // The registry also ends groups that the loop has not met.
        self.registry.end();
        let mut stores: Vec<_> = std::mem::take(&mut self.leaving).into_values().collect();
        for cell in std::mem::take(&mut self.groups).into_values() {
            cell.shut();
            stores.push(Arc::clone(&cell.store));
        }
        async move {
            for store in stores {
                store.closed().await;
            }
        }
    }
}

/// Converts a message to an event for the core, or handles it if it is not for the core.
fn event(cell: &GroupCell, message: Message) -> Option<Event> {
    match message {
        Message::Input(input) => Some(Event::Group { group: *cell.id(), input }),
        Message::Fact(fact) => Some(Event::Groups(fact)),
        Message::StoreRead => {
            cell.report_restore();
            cell.shown.on_store_read();
            None
        }
    }
}

impl<R> Side<R> {
    /// Ends all handles at once, because the loop dies.
    pub(crate) fn end(&self) {
        self.registry.end();
        for cell in self.groups.values() {
            cell.shut();
            cell.end();
        }
    }
}
