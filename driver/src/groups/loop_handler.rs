//! The event loop's handler for groups: passes their inputs to the core and executes its outputs.

use std::{
    collections::{BTreeSet, VecDeque},
    future::Future,
    sync::Arc,
};

use mosaik_proto::{
    PeerId,
    groups::{Blocked, Counter, DeletionClaim, Fact, Input, Notice, Output, Report},
    ids::GroupId,
    internal::{
        Hold, abilities,
        known_data::{StoreRole, StoreTag},
        sorted::SortedMap,
    },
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
use crate::runtime::{DynRuntime, Runtime};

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
                let facts = self.registry.take_tombstones().into_iter();
                facts.chain([self.registry.take_known_stores()]).map(Event::Groups).collect()
            }
            _ if self.groups.contains_key(&group) => VecDeque::new(),
            _ => self.open(group)?,
        };
        Some(Turn { group, first, inputs: INPUTS_PER_TURN, emptied: false })
    }

    /// Starts a member. Returns `None` if it has left, or must wait for a previous member to close.
    fn open(&mut self, group: GroupId) -> Option<VecDeque<Event>> {
        let member = self.registry.find(&group)?;
        if member.is_over() {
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
        let former = member.settings.former;
        let alias = match member.settings.schema.clone() {
            Some(schema) => Fact::Schema { group, family: former, schema },
            None => Fact::FormerId { group, former },
        };
        let mut first = VecDeque::from([Event::Groups(alias), Event::Group { group, input: join }]);
        if let Some(layouts) = &member.settings.layouts {
            first.push_back(Event::Groups(Fact::Layouts { group, layouts: layouts.own.clone() }));
        }
        // The options precede the store's reports, so that no decision is made without them.
        first.extend(member.next_role().and_then(|options| event(&member, options)));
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
            while let Some(role) = member.next_role() {
                turn.first.extend(event(member, role));
            }
            let spans = member.callers.tracer.outgoing();
            turn.first.extend(spans.map(|spans| Event::Groups(Fact::Spans { group, spans })));
            if let Some(deadlines) = member.callers.commands.take_deadlines() {
                turn.first.push_back(Event::Groups(Fact::Deadlines { group, deadlines }));
            }
            if let Some(end) = member.callers.commands.held_from(*first) {
                turn.first.push_back(Event::Groups(Fact::Hold { group, hold: Hold::Before(end) }));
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

    pub(crate) fn report(&self, report: Report) {
        self.try_report(report);
    }

    /// Returns `None` if the report concerns a group that the node has left.
    #[deny(clippy::wildcard_enum_match_arm)]
    fn try_report(&self, report: Report) -> Option<()> {
        let member = |group: GroupId| self.groups.get(&group);
        let registry = &self.registry;
        match report {
            Report::Health { group, usable_voters, lag } => {
                member(group)?.published.show_health(Health { usable_voters, lag });
            }
            Report::Founders { group, are_awaited, follows_deletion } => {
                let wait = are_awaited.then_some(FoundersWait { follows_deletion });
                member(group)?.published.view.change(|view| view.founders_wait = wait);
            }
            Report::MembershipChange { group, is_pending } => {
                member(group)?.published.view.change(|view| view.is_changing_voters = is_pending);
            }
            Report::SchemaMismatch { group, why, withdrawn } => {
                self.on_mismatch(member(group)?, &why, withdrawn);
            }
            Report::Layouts { group, layouts } => member(group)?.record_layouts(&layouts),
            Report::Committed { group, point } => member(group)?.store.save_commit(point),
            Report::ReadLog { group, read, from, to, bytes } => {
                member(group)?.read_log(read, from, to, bytes);
            }
            Report::LogReleased { group, through } => member(group)?.store.release_log(through),
            Report::RewriteLog { group, lineage, runs } => {
                member(group)?.store.rewrite_log(lineage, runs);
            }
            Report::Kept { group } => self.on_kept(member(group)?),
            Report::Dispensable { group } => member(group)?.on_dispensable(),
            Report::NotHandedOver { group } => self.on_not_handed_over(member(group)?),
            Report::Salvage { group } => member(group)?.on_salvage(),
            Report::Barrier { group, barrier } => member(group)?.out.barrier(barrier),
            Report::OutsideZone { group, has_data } => registry.set_outside_zone(group, has_data),
            Report::EvictableTail { group, bytes } => member(group)?.on_evictable_tail(bytes),
            Report::QuorumRoom { group, bytes } => member(group)?.on_quorum_room(bytes),
            Report::MembersMemory { group, room, is_worker } => {
                member(group)?.on_voters_memory(room, is_worker);
            }
            Report::MemoryStatus { group, full_members, behind_for_memory } => {
                member(group)?.on_memory_status(full_members, behind_for_memory);
            }
            Report::Postponing { group, is_postponing: now } => member(group)?.on_postponing(now),
            Report::Sessions { group, peer, state } => {
                member(group)?.published.probes.on_sessions(&peer, state);
            }
            Report::Silence { group, peer, silence } => {
                member(group)?.published.probes.on_report(&peer, silence);
            }
            Report::ReplicaDeleted { group, is_current } => {
                member(group)?.deleted_locks.on_replica_deleted(is_current);
            }
            Report::WithheldLocks { group, leases } => {
                member(group)?.deleted_locks.withheld.change(|it| *it = leases);
            }
            Report::Deleted { group, tombstone, closes } => {
                registry.on_deleted(member(group)?, tombstone, closes);
            }
            Report::HasCommands => registry.set_flag(abilities::HAS_COMMANDS),
            Report::Founded => registry.set_flag(abilities::FOUNDED),
            Report::KeptStore { group, role, zone } => self.on_store(group, role, zone),
            Report::DepartedStores(stores) => registry.on_departed_stores(&stores),
            Report::KnownStores(stores) => registry.on_known_stores(stores),
            Report::DeletedLeases(leases) => registry.on_leases(leases),
            Report::IndexFloors(floors) => registry.on_floors(floors),
            Report::DeletionClaims { peer, claims } => self.on_claims(peer, claims),
            Report::Spans { group, spans } => member(group)?.callers.tracer.arrived(0, spans),
            Report::CheckProcess { .. } | Report::RepeatSearch | Report::ConfirmSeeds => {} // Handled earlier.
            other => debug_assert!(false, "unhandled report: {other:?}"),
        }
        Some(())
    }

    fn on_not_handed_over(&self, member: &LocalMember) {
        // Data in memory is expected to end with the node.
        if self.registry.is_running() {
            member.on_not_handed_over();
        }
    }

    fn on_store(&self, group: GroupId, role: StoreRole, zone: StoreTag) {
        if let Some(member) = self.groups.get(&group) {
            self.registry.on_kept_store(&member.settings, role, zone);
        }
    }

    fn on_claims(&self, peer: PeerId, claims: Vec<DeletionClaim>) {
        if let Some(task) = self.registry.on_claims(peer, claims) {
            self.runtime.spawn(task);
        }
    }

    fn on_mismatch(&self, member: &Arc<LocalMember>, why: &str, is_withdrawn: bool) {
        member.status_log.on_mismatch(why);
        if is_withdrawn {
            self.registry.withdraw(member);
        }
    }

    pub(crate) fn output(&mut self, group: GroupId, output: Output) {
        let Some(member) = self.groups.get(&group) else { return };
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
        Message::Fact(fact) => Some(Event::Groups(fact)),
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
