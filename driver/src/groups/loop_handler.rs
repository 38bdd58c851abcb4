//! The event loop's handler for groups: passes their inputs to the core and executes its outputs.

use std::{
    collections::{BTreeSet, VecDeque},
    future::Future,
    iter::once,
    sync::Arc,
};

use mosaik_proto::{
    groups::{
        AdminOutput, Blocked, CommandInput, Counter, DeletionOutput, Input, MachineOutput,
        NodeOutput, Notice, Output, StorageInput, StorageOutput,
    },
    ids::GroupId,
    internal::{Hold, abilities, sorted::SortedMap},
    limits::BATCH_BYTES,
    node::Event,
    time::Instant,
};

use super::{
    audit::Eventual,
    client::command_queue::NextPoll,
    diskless_voters::DisklessVoters,
    member::{
        LocalMember,
        health_metrics::HealthGauges,
        metrics::group_of,
        outbox::Message,
        view::{FoundersWait, Health},
    },
    persist::store::Store,
    registry::{Registry, deletion::NO_GROUP},
    sessions::drain::Stopping,
    shutdown_audit::ShutdownAudit,
};
use crate::runtime::DynRuntime;

/// The maximum number of inputs taken from one group per turn of the event loop.
const INPUTS_PER_TURN: usize = 64;

/// The event loop's state for all groups that have been started.
pub(crate) struct LoopHandler {
    runtime: DynRuntime,
    registry: Arc<Registry>,
    groups: SortedMap<GroupId, Arc<LocalMember>>,
    /// Groups to poll again after yielding to other tasks.
    deferred: Vec<GroupId>,
    /// Groups with a delayed batch, to poll again at `held_until`.
    held: BTreeSet<GroupId>,
    held_until: Option<Instant>,
    /// The stores of groups that were left, until they are closed.
    leaving: SortedMap<GroupId, Arc<Store>>,
    /// Groups that wait until another version of their types is closed.
    waiting: BTreeSet<GroupId>,
    pub(crate) diskless_voters: DisklessVoters,
    eventual: Arc<dyn Eventual>,
    audit: Option<ShutdownAudit>,
}

/// The state of one group's turn in the event loop.
#[derive(Debug)]
pub(crate) struct Turn {
    group: GroupId,
    /// Events to return before taking more: those that start a group, or a batch after its tracing
    /// spans.
    first: VecDeque<Event>,
    /// The number of inputs that the group may still give in this turn.
    inputs: usize,
    /// True if the last batch emptied the command queue.
    emptied: bool,
}

impl LoopHandler {
    pub(crate) fn new(
        runtime: &DynRuntime,
        registry: Arc<Registry>,
        eventual: Arc<dyn Eventual>,
    ) -> Self {
        super::control::spawn(runtime, &registry, Arc::clone(&eventual));
        runtime.spawn(Arc::clone(&registry).check_files());
        registry.finish_deletions().into_iter().for_each(|task| runtime.spawn(task));
        Self {
            runtime: runtime.clone(),
            registry,
            groups: SortedMap::new(),
            deferred: Vec::new(),
            held: BTreeSet::new(),
            held_until: None,
            leaving: SortedMap::new(),
            waiting: BTreeSet::new(),
            diskless_voters: DisklessVoters::default(),
            eventual,
            audit: None,
        }
    }

    // --- turns -----------------------------------------------------------------------------

    /// Begins the turn of a group that was joined or left, or has commands, reads or reports.
    pub(crate) fn turn(&mut self, group: GroupId) -> Option<Turn> {
        let first = match group {
            NO_GROUP => {
                let stored = self.registry.take_tombstones().into_iter();
                stored.chain([self.registry.take_known_stores()]).map(Event::Groups).collect()
            }
            _ if self.groups.contains_key(&group) => VecDeque::new(),
            _ => self.open(group)?,
        };
        Some(Turn { group, first, inputs: INPUTS_PER_TURN, emptied: false })
    }

    /// Starts a member. Returns `None` if it has left, or must wait for a previous member to close.
    fn open(&mut self, group: GroupId) -> Option<VecDeque<Event>> {
        let member = self.registry.find(&group)?;
        if member.callers.is_closed() {
            member.shut_down();
            return None;
        }
        if self.leaving.get(&group).is_some_and(|store| store.is_open()) {
            // The new member is notified again when the previous member's store is closed.
            return None;
        }
        if self.waits_for_other_version(&member) {
            return None;
        }
        let runtime = self.runtime.clone();
        // A member that has left may still be in the inbox; it is not started again.
        let join = member.start(Arc::new(move |executor| runtime.spawn(executor)))?;
        let gauges =
            HealthGauges::new(&self.registry.shared.metrics, &member.settings, &member.store.space);
        let gauges = Arc::new(gauges);
        member.gauges.get_or_init(|| Arc::downgrade(&gauges));
        self.runtime.spawn(gauges.follow(Arc::clone(&member.published)));
        let layouts = member.settings.layouts.as_ref();
        let layouts = layouts.map(|layouts| StorageInput::Layouts(layouts.own.clone()).into());
        let first = once(join).chain(layouts).map(|input| Event::Group { group, input }).collect();
        self.groups.insert(group, member);
        Some(first)
    }

    /// Returns true if the group must wait until another version of its types is closed. A node is
    /// one member of a group, so it opens only one version at a time.
    fn waits_for_other_version(&mut self, member: &LocalMember) -> bool {
        let settings = &member.settings;
        let other = settings.family().and_then(|_| {
            self.groups.values().find(|other| other.settings.is_other_version(settings))
        });
        if let Some(other) = other.filter(|_| member.has_handles()) {
            // A replica that outlasts its handles would keep this one waiting for ever.
            other.give_way();
        }
        let waits = other.is_some();
        if waits && self.waiting.insert(*member.id()) {
            let why = "this node has the collection open with another version of its types; it \
                       opens when those handles are dropped";
            tracing::warn!(group = %settings.title(), "{why}");
            let why = Some(Blocked::InUse(why.into()));
            member.published.view.change(|view| Arc::make_mut(&mut view.status).blocked = why);
        }
        waits
    }

    fn on_kept(&self, member: &LocalMember) {
        member.on_kept();
        // Another version of its types may be waiting for it.
        for waiter in self.waiting.iter().filter_map(|id| self.registry.find(id)) {
            waiter.out.notify_again();
        }
    }

    /// Returns the group's next event for the core. Handling any event may close the group.
    pub(crate) fn next(&mut self, turn: &mut Turn, now: Instant) -> Option<Event> {
        if let Some(event) = turn.first.pop_front() {
            return Some(event);
        }
        let group = turn.group;
        let member = self.groups.get(&group)?;
        // The command queue is empty, and the next caller will notify the event loop.
        if turn.emptied && !member.out.has_pending() {
            self.deferred.extend(member.callers.reads.has_waiting().then_some(group));
            return None;
        }
        // A busy group goes to the back of the inbox, so that it cannot starve the other sources.
        if turn.inputs == 0 {
            member.out.notify();
            return None;
        }
        turn.inputs -= 1;
        let Some(message) = member.take(now) else {
            match member.callers.next_poll() {
                Some(NextPoll::NextTurn) => self.deferred.push(group),
                Some(NextPoll::At(moment)) => {
                    self.held.insert(group);
                    self.held_until = self.held_until.into_iter().chain([moment]).min();
                }
                None => {}
            }
            return None;
        };
        turn.emptied = false;
        // Write step 4, in the event loop. What the core needs to judge the batch goes ahead of it,
        // because the core may propose or refuse it in the same step: the member's role, the spans
        // and the deadlines. Next: `Client::execute` in the core's `groups/commands/client.rs`.
        if let Message::Input(Input::Execute { first, data, .. }) = &message {
            turn.emptied =
                data.len() < BATCH_BYTES as usize && !member.callers.commands.has_waiting();
            // These commands may come from a handle that was opened after `take` checked the role.
            let mut ahead = |input| turn.first.push_back(Event::Group { group, input });
            while let Some(role) = member.next_role() {
                ahead(role);
            }
            if let Some(spans) = member.callers.tracer.outgoing() {
                ahead(CommandInput::Spans { spans }.into());
            }
            if let Some(deadlines) = member.callers.commands.take_deadlines() {
                ahead(CommandInput::Deadlines { deadlines }.into());
            }
            if let Some(end) = member.callers.commands.held_from(*first) {
                ahead(CommandInput::Hold(Hold::Before(end)).into());
            }
        }
        match event(member, message) {
            Some(event) if turn.first.is_empty() => Some(event),
            event => {
                turn.first.extend(event);
                self.next(turn, now)
            }
        }
    }

    // --- time ------------------------------------------------------------------------------

    /// Returns the time at which [`on_time`](Self::on_time) must be called.
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.held_until
    }

    /// Requeues all groups with a delayed batch once the earliest is due. Polling one early is
    /// harmless.
    pub(crate) fn on_time(&mut self, now: Instant) {
        if self.held_until.is_some_and(|at| at <= now) {
            self.held_until = None;
            let held = std::mem::take(&mut self.held);
            held.iter().for_each(|group| {
                self.notify(group);
            });
        }
    }

    /// Makes the members confirm their status, because the event loop was stalled.
    pub(crate) fn on_resume(&self) {
        for member in self.registry.members() {
            member.on_resume();
        }
    }

    /// Requeues the groups that yielded to other tasks. Returns true if there were any.
    pub(crate) fn reschedule(&mut self) -> bool {
        if self.deferred.is_empty() {
            return false;
        }
        let mut deferred = std::mem::take(&mut self.deferred);
        let announced = deferred.drain(..).filter(|group| self.notify(group)).count();
        self.deferred = deferred;
        announced > 0
    }

    /// Adds a group to the event loop's inbox. Returns false if the node has left it.
    fn notify(&self, group: &GroupId) -> bool {
        self.groups.get(group).inspect(|member| member.out.notify()).is_some()
    }

    // --- actions ---------------------------------------------------------------------------

    pub(crate) fn node_output(&self, output: NodeOutput) {
        let registry = &self.registry;
        match output {
            NodeOutput::HasCommands => registry.set_flag(abilities::HAS_COMMANDS),
            NodeOutput::Founded => registry.set_flag(abilities::FOUNDED),
            NodeOutput::DepartedStores(stores) => registry.on_departed_stores(&stores),
            NodeOutput::KnownStores(stores) => registry.on_known_stores(stores),
            NodeOutput::DeletedLeases(leases) => registry.on_leases(leases),
            NodeOutput::IndexFloors(floors) => registry.on_floors(floors),
            NodeOutput::DeletionClaims { peer, claims } => {
                if let Some(task) = registry.on_claims(peer, claims) {
                    self.runtime.spawn(task);
                }
            }
            // The event loop or the node has handled these.
            NodeOutput::CheckProcess { .. }
            | NodeOutput::RepeatSearch
            | NodeOutput::ConfirmSeeds => {}
        }
    }

    fn on_storage(&self, member: &Arc<LocalMember>, output: StorageOutput) {
        match output {
            StorageOutput::Committed(point) => member.store.save_commit(point),
            StorageOutput::ReadLog { read, from, to, bytes } => {
                member.read_log(read, from, to, bytes)
            }
            StorageOutput::LogReleased { through } => member.store.release_log(through),
            StorageOutput::RewriteLog { lineage, runs } => member.store.rewrite_log(lineage, runs),
            StorageOutput::Salvage => member.on_salvage(),
            StorageOutput::Layouts(layouts) => member.record_layouts(&layouts),
            StorageOutput::KeptStore { role, zone } => {
                self.registry.on_kept_store(&member.settings, role, zone)
            }
            StorageOutput::OutsideZone { has_data } => {
                self.registry.set_outside_zone(*member.id(), has_data)
            }
        }
    }

    fn on_machine(&self, member: &Arc<LocalMember>, output: MachineOutput) {
        let probes = &member.published.probes;
        match output {
            MachineOutput::Spans { spans } => member.callers.tracer.arrived(0, spans),
            MachineOutput::Sessions { peer, state } => probes.on_sessions(&peer, state),
            MachineOutput::Silence { peer, silence } => probes.on_report(&peer, silence),
            MachineOutput::SchemaMismatch { why, withdrawn } => {
                member.status_log.on_mismatch(&why);
                if withdrawn {
                    member.published.view.change(|view| view.is_withdrawn = true);
                    self.registry.withdraw(member);
                }
            }
        }
    }

    fn on_deletion(&self, member: &Arc<LocalMember>, output: DeletionOutput) {
        let locks = &member.deleted_locks;
        match output {
            DeletionOutput::Deleted { tombstone, closes } => {
                self.registry.on_deleted(member, *tombstone, closes)
            }
            DeletionOutput::ReplicaDeleted { is_current } => locks.on_replica_deleted(is_current),
            DeletionOutput::WithheldLocks { leases } => locks.withheld.change(|it| *it = leases),
        }
    }

    fn on_admin(&self, member: &Arc<LocalMember>, output: &AdminOutput) {
        let published = &member.published;
        match *output {
            AdminOutput::Health { usable_voters, lag } => {
                published.show_health(Health { usable_voters, lag })
            }
            AdminOutput::Founders { are_awaited, follows_deletion } => {
                let wait = are_awaited.then_some(FoundersWait { follows_deletion });
                published.view.change(|view| view.founders_wait = wait);
            }
            AdminOutput::MembershipChange { is_pending } => {
                published.view.change(|view| view.is_changing_voters = is_pending)
            }
            // Data in memory is expected to end with the node.
            AdminOutput::NotHandedOver if !self.registry.is_running() => {}
            AdminOutput::NotHandedOver => member.on_not_handed_over(),
            AdminOutput::Kept => self.on_kept(member),
            AdminOutput::Dispensable => member.on_dispensable(),
        }
    }

    pub(crate) fn output(&mut self, group: GroupId, output: Output) {
        let Some(member) = self.groups.get(&group) else { return };
        match output {
            Output::Storage(output) => return self.on_storage(member, output),
            Output::Machine(output) => return self.on_machine(member, output),
            Output::Deletion(output) => return self.on_deletion(member, output),
            Output::Admin(output) => return self.on_admin(member, &output),
            _ => {}
        }
        if !member.settings.durable {
            self.diskless_voters.on_output(group, &output);
        }
        if matches!(output, Output::Notice(Notice::StoreLost(_)))
            && member.settings.layouts.is_some()
            && member.published.view.read(|view| view.refused_log.is_some())
        {
            self.registry.set_flag(abilities::REFUSED_LOG);
        }
        if let Output::Status(status) = &output
            && let Some(name) = member.name_to_list(status)
        {
            self.registry.change_stored(|stored| stored.names.insert(group, name) != Some(name));
        }
        if !member.output(output) {
            return;
        }
        // The node has left the group. If it rejoins, the new member waits until the store is
        // closed.
        let Some(member) = self.groups.remove(&group) else { return };
        self.registry.left(&member);
        self.waiting.retain(|id| {
            let next = self.registry.find(id);
            next.is_some_and(|next| {
                let released = next.settings.is_other_version(&member.settings);
                if released {
                    next.out.notify_again();
                }
                !released
            })
        });
        self.leaving.retain(|_, store| store.is_open());
        self.leaving.insert(group, Arc::clone(&member.store));
        let registry = Arc::clone(&self.registry);
        self.runtime.spawn(async move {
            member.store.closed().await;
            if let Some(next) = registry.find(&group) {
                next.out.notify_again();
            }
        });
    }

    pub(crate) fn count(&self, counter: Counter) {
        if let Some(member) = self.groups.get(&group_of(&counter)) {
            member.callers.metrics.count(counter);
        }
    }

    // --- shutdown --------------------------------------------------------------------------

    /// Starts to look for closed stores that need this node, before the shutdown closes the others.
    pub(crate) fn audit_closed_stores(&mut self) {
        if self.registry.shared.data_dir.is_some() {
            self.audit =
                Some(ShutdownAudit::begin(Arc::clone(&self.registry), Arc::clone(&self.eventual)));
        }
    }

    /// Resolves when those stores are logged, or soon after the shutdown's deadline `by`.
    pub(crate) fn report_closed_stores(
        &mut self,
        by: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let audit = self.audit.take().zip(by);
        let runtime = self.runtime.clone();
        async move {
            if let Some((audit, by)) = audit {
                audit.finish(&runtime, by).await;
            }
        }
    }

    /// Starts to end the workers of all groups, or moves their deadlines.
    pub(crate) fn drain(&self, stopping: Stopping) {
        for member in self.groups.values() {
            member.begin_drain(stopping);
        }
    }

    /// Returns true if any group has workers that are still ending.
    pub(crate) fn is_draining(&self) -> bool {
        self.groups.values().any(|member| member.is_draining())
    }

    /// Returns true if any group has commands waiting for its flow-control window, or held ones: a
    /// member that is leaving never catches up.
    pub(crate) fn has_queued_commands(&self) -> bool {
        let mut queues = self.groups.values().map(|member| &member.callers.commands);
        queues.any(|queue| queue.has_waiting() || queue.has_held())
    }

    /// Closes all groups at shutdown. The future resolves when all stores are closed.
    pub(crate) fn stop(&mut self) -> impl Future<Output = ()> + Send + 'static + use<> {
        // The registry also closes groups that the event loop has not started.
        self.registry.end();
        let mut stores: Vec<_> = std::mem::take(&mut self.leaving).into_values().collect();
        for member in std::mem::take(&mut self.groups).into_values() {
            member.shut_down();
            stores.push(Arc::clone(&member.store));
        }
        async move {
            for store in stores {
                store.closed().await;
            }
        }
    }

    /// Closes all groups immediately, because the event loop is being dropped.
    pub(crate) fn end(&self) {
        self.registry.end();
        for member in self.groups.values() {
            member.shut_down();
            member.end();
        }
    }
}

/// Converts a message to an event for the core, or handles it if it is not for the core.
fn event(member: &LocalMember, message: Message) -> Option<Event> {
    match message {
        Message::Input(input) => Some(Event::Group { group: *member.id(), input }),
        Message::Node(input) => Some(Event::Groups(input)),
        Message::Barrier(barrier) => {
            member.barrier(barrier);
            None
        }
        Message::StoreRead => {
            member.report_restore();
            member.published.on_store_read();
            None
        }
    }
}
