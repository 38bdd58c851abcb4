//! This node's member of one group: the state that its handles share with the event loop.

pub(crate) mod backup;
mod compaction;
pub(super) mod handle_counts;
pub(super) mod health_metrics;
pub(crate) mod interface;
mod log_reads;
mod lost_voters;
pub(super) mod metrics;
mod outages;
pub(super) mod outbox;
mod probes;
pub(super) mod problem;
mod resume;
mod retention;
mod salvage;
pub(super) mod status_log;
pub(crate) mod view;

use std::{
    any::Any,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use mosaik_proto::{
    PeerId,
    groups::{
        AdminInput, GroupConfig, Input, LimitsInput, LimitsOutput, MemberOptions, Notice, Outcome,
        Output, Rejection, Status, StoreFault,
    },
    internal::{LayoutHistory, UsedName},
    raft::{LogIndex, Ticket, Write},
    tickets::Zone,
    time::Instant,
};
use mosaik_storage::internal::{Background, Reserved, Space};

use self::{
    handle_counts::{Access, HandleCounts},
    health_metrics::HealthGauges,
    interface::CollectionMachine,
    outbox::{Message, Outbox},
    status_log::StatusLog,
    view::Published,
};
use super::{
    apply::{
        environment::Environment,
        executor::{Executor, Spawner},
        jobs::{Job, Jobs, Work},
        latency::Latency,
        machine_lock::MachineLock,
        runner::Runner,
    },
    client::Client,
    config::GroupConfig as Settings,
    persist::{command_layouts::CommandLayouts, snapshots::Snapshots, store::Store, store_reports},
    sessions::{
        deleted_locks::DeletedLocks,
        drain::{Drain, Stopping},
        renewal::Renewal,
    },
};
use crate::{
    repair::Registration,
    runtime::{Machines, clock::Clock},
    shared::{Shared, lock_claims::LockClaims},
    storage::{self, LogStore, StoreError},
    sync::watch::lock,
    telemetry::trace::Tracer,
};

/// The settings, state machine and storage that a member is started with.
pub(crate) struct Start {
    pub(crate) config: GroupConfig,
    pub(crate) settings: Settings,
    pub(crate) machine_lock: Arc<dyn Any + Send + Sync>,
    pub(crate) runner: Box<Runner>,
    pub(crate) store: Option<Box<dyn LogStore>>,
    /// The group's zone. A group in a zone is not listed in this node's public discovery record.
    pub(crate) zone: Option<Zone>,
}

/// The state machine runner and storage of a member that the event loop has not started yet.
struct Idle {
    runner: Box<Runner>,
    env: Environment,
    store: Option<Box<dyn LogStore>>,
}

/// Deletes the collections of a name in a store. Returns `None` if the node has left the store.
type DeleteCollection = Box<dyn Fn(&str) -> Option<DeleteFuture> + Send + Sync>;
type DeleteFuture = std::pin::Pin<Box<dyn Future<Output = Result<(), String>> + Send + Sync>>;

/// This node's member of one group, shared by its handles and the event loop.
///
/// Its public methods are the interface through which collections reach the driver.
#[derive(derive_more::Debug)]
#[debug("LocalMember {{ id: {:?}, .. }}", out.group)]
pub struct LocalMember {
    pub(crate) settings: Settings,
    config: GroupConfig,
    /// The state machine: a type-erased [`MachineLock`].
    pub(crate) machine_lock: Arc<dyn Any + Send + Sync>,
    pub(super) machines: Machines,
    /// Decides whether queries run inline or on a thread.
    pub(super) query_latency: Latency,
    pub(crate) published: Arc<Published>,
    pub(crate) callers: Arc<Client>,
    pub(super) renewal: Arc<Renewal>,
    pub(super) drain: Arc<Drain>,
    pub(super) lock_claims: Arc<LockClaims>,
    pub(crate) out: Arc<Outbox>,
    pub(crate) store: Arc<Store>,
    snapshots: Arc<Snapshots>,
    jobs: Arc<Jobs>,
    idle: Mutex<Option<Idle>>,
    handles: Mutex<HandleCounts>,
    pub(super) status_log: Arc<StatusLog>,
    /// The gauges of the running member.
    pub(crate) gauges: OnceLock<Weak<HealthGauges>>,
    /// Set if the group is a store, for the CLI.
    pub(super) delete_collection: OnceLock<DeleteCollection>,
    /// Set if the group is a collection or a store.
    pub(super) collections: OnceLock<Arc<MachineLock<dyn CollectionMachine>>>,
    pub(super) deleted_locks: DeletedLocks,
    pub(super) me: PeerId,
    pub(super) background: Background,
    pub(super) clock: Clock,
    pub(super) opened_at: Instant,
    pub(super) serials: AtomicU64,
    /// True once this node's record lists the collection's name.
    is_name_listed: AtomicBool,
    /// True once a later handle was closed for its other requirements, which reports then show.
    pub(super) has_refused_handle: AtomicBool,
}

impl LocalMember {
    pub(crate) fn new(start: Start, shared: &Shared) -> Self {
        let Start { config, settings, machine_lock, runner, store, zone: _ } = start;
        let clock = &shared.clock;
        let metrics = shared.metrics.group(&settings);
        let committed = metrics.committed();
        let published = Arc::new(Published::new(&config, &shared.monitor));
        let out = Arc::new(Outbox::new(config.id, Arc::clone(&shared.inbox)));
        let slow_syncs = health_metrics::slow_syncs(&shared.metrics, &settings);
        let space = store.as_ref().and_then(|store| store.space()).unwrap_or_default();
        join_memory(&space, &config, shared);
        let registration =
            store.as_deref().and_then(|store| Registration::new(&shared.repairs, config.id, store));
        let log = Arc::new(Store::new(shared.background.clone(), slow_syncs, space, registration));
        let jobs = Arc::<Jobs>::default();
        let snapshots = Snapshots::new(Arc::clone(&log), Arc::clone(&out), Arc::clone(&jobs));
        let snapshots = Arc::new(snapshots);
        let callers = Arc::new(Client::new(
            (metrics, Tracer::new(shared.me, config.id)),
            Arc::clone(&published),
            Arc::clone(&out),
            clock.clone(),
            &config.founders,
        ));
        let renewal = Renewal::new(Arc::clone(&callers), shared);
        let [_, (_, name), _] = health_metrics::labels(&shared.metrics, &settings);
        let env = Environment {
            name,
            network: shared.network,
            clock: clock.clone(),
            background: shared.background.clone(),
            out: Arc::clone(&out),
            published: Arc::clone(&published),
            snapshots: Arc::clone(&snapshots),
            callers: Arc::clone(&callers),
            renewal: Arc::new(renewal),
            drain: Arc::default(),
            jobs: Arc::clone(&jobs),
            committed,
        };
        Self {
            handles: Mutex::new(HandleCounts::new(shared.member_options, &settings)),
            status_log: Arc::new(StatusLog::new(&settings, Arc::clone(&published), shared)),
            me: shared.me,
            clock: clock.clone(),
            background: shared.background.clone(),
            settings,
            config,
            machine_lock,
            machines: shared.machines,
            query_latency: Latency::default(),
            published,
            callers,
            renewal: Arc::clone(&env.renewal),
            drain: Arc::clone(&env.drain),
            lock_claims: Arc::clone(&shared.lock_claims),
            out,
            store: log,
            snapshots,
            jobs,
            idle: Mutex::new(Some(Idle { runner, env, store })),
            gauges: OnceLock::new(),
            delete_collection: OnceLock::new(),
            collections: OnceLock::new(),
            deleted_locks: DeletedLocks::default(),
            opened_at: clock.mono(),
            serials: AtomicU64::new(0),
            is_name_listed: AtomicBool::new(false),
            has_refused_handle: AtomicBool::new(false),
        }
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Starts the executor and the store, and returns the `Join` input for the core. Returns `None`
    /// if the member was already started.
    pub(crate) fn start(&self, spawner: Spawner) -> Option<Input> {
        let Idle { runner, env, store } = lock(&self.idle).take()?;
        Executor::start(env, runner, self.machines, spawner);
        let mut config = self.config.clone();
        config.alias = Some(self.settings.former);
        config.schema.clone_from(&self.settings.schema);
        {
            let handles = &mut *lock(&self.handles);
            config.can_vote = handles.next_vote().unwrap_or(false);
            config.options = self.next_options(handles).unwrap_or(handles.options);
        }
        let out = Arc::clone(&self.out);
        self.store.space.watch_memory(move |room| out.report(LimitsInput::Memory { room }));
        let out = Arc::clone(&self.out);
        self.store.space.charge_tail(move |keep| out.report(LimitsInput::EvictTail { keep }));
        if let Some(mut store) = store {
            self.leave_log_on_disk(&mut *store);
            let layouts = self.settings.layouts.clone();
            let out = Arc::clone(&self.out);
            let published = Arc::clone(&self.published);
            store_reports::open(store, &self.snapshots, move |report| {
                let storage::Report::Loaded(loaded) = report else { return };
                let refusal = match loaded {
                    Err(StoreError::Incompatible(why)) => Some(&why[..]),
                    _ => None,
                };
                published.view.change(|view| view.refused_log = refusal.map(Arc::from));
                layouts.as_ref().inspect(|layouts| layouts.on_loaded(&out));
            });
        }
        Some(Input::Join(Box::new(config)))
    }

    pub(crate) const fn used_name(&self) -> Option<UsedName> {
        self.config.used_name
    }

    /// COL-53: returns the name to list, the first time that a writer is seen to have commands.
    /// A reader's copy must not keep the next run of a program from changing its types.
    pub(crate) fn name_to_list(&self, status: &Status) -> Option<UsedName> {
        let is_first = || !self.is_name_listed.swap(true, Ordering::Relaxed);
        self.used_name().filter(|_| status.can_vote && !status.committed.is_zero() && is_first())
    }

    /// GRP-85: stores the layouts that the log's commands may have, before any later write.
    pub(crate) fn record_layouts(&self, layouts: &LayoutHistory) {
        self.store.submit(CommandLayouts::record(layouts));
    }

    /// Takes the next message for the core. Call it until it returns `None`.
    pub(crate) fn take(&self, now: Instant) -> Option<Message> {
        self.out.clear_queued();
        self.out
            .next(|| self.next_role())
            .or_else(|| self.callers.take(now).or_else(|| self.next_leave()).map(Message::Input))
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.published.view.read(|view| view.deleted)
    }

    fn on_limits(&self, output: LimitsOutput) {
        match output {
            LimitsOutput::QuorumRoom { bytes } => {
                self.space().change(|account| account.set_quorum_room(bytes))
            }
            LimitsOutput::Postponing { is_postponing } => self.on_postponing(is_postponing),
            LimitsOutput::EvictableTail { bytes } => self.space().set_evictable_tail(bytes),
            LimitsOutput::MembersMemory { room, is_worker } => self.space().change(|account| {
                account.set_others_memory(room);
                account.set_fullest_is_worker(is_worker);
            }),
            LimitsOutput::MemoryStatus { full_members, behind_for_memory } => {
                self.space().set_behind(behind_for_memory.contains(&self.me));
                self.published.show_memory(full_members, behind_for_memory);
            }
        }
    }

    /// MEM-34: records the full member before the writer learns of the refusal.
    fn on_memory_refusal(&self) {
        let (is_behind, is_voter) = self.published.view.read(|view| {
            (
                view.behind_for_memory.contains(&self.me),
                view.status.voters.iter().any(|it| it.replica.peer == self.me),
            )
        });
        self.space().on_refused_by_group(is_behind, is_voter);
    }

    /// Returns the next change to the member's options or voting status. Options come first, so
    /// that writes continue.
    pub(super) fn next_role(&self) -> Option<Input> {
        let handles = &mut *lock(&self.handles);
        if handles.usage.take_reopened() {
            self.published.is_unused.store(false, Ordering::SeqCst);
            return Some(AdminInput::Reopened.into());
        }
        let options = self.next_options(handles).map(Input::Options);
        options.or_else(|| handles.next_vote().map(Input::CanVote))
    }

    fn next_options(&self, handles: &mut HandleCounts) -> Option<MemberOptions> {
        let options = handles.next_options()?;
        self.published.view.change(|view| view.writes_without_vote = options.writes_without_vote);
        Some(options)
    }

    /// Executes one output of the core. Returns true if the member has left the group.
    pub(crate) fn output(&self, output: Output) -> bool {
        match output {
            Output::Persist { ticket, write } => self.persist(ticket, *write),
            Output::RememberBoot { replica, boot } => {
                self.store.submit(storage::Task::RememberBoot(replica, boot))
            }
            // The whole directory of a deleted group is removed, which needs no space on the disk.
            Output::Wipe if self.is_deleted() && self.settings.store_dir.is_some() => {}
            Output::Wipe => {
                self.snapshots.reset();
                self.store.wipe();
            }
            Output::Apply(run) => self.work(Work::Apply(run)),
            // Through the executor's queue, behind the `Apply` of these commands. Completing them
            // here would let a caller read the state before its own write is in it.
            Output::Outcome { first, count, outcome } => {
                if outcome == Outcome::Rejected(Rejection::MemoryFull) {
                    self.on_memory_refusal();
                }
                self.jobs.push(Job::Outcome { first, count, outcome });
            }
            Output::ReadReady(read) => self.jobs.push(Job::ReadReady(read)),
            Output::ReadFailed(read) => self.jobs.push(Job::ReadFailed(read)),
            Output::TakeSnapshot { snapshot, head } => {
                let epoch = self.snapshots.epoch();
                self.work(Work::TakeSnapshot { epoch, snapshot, head });
            }
            Output::Install { snapshot, head: _, bytes, digest } => {
                self.snapshots.install(snapshot.last.index, bytes, digest);
            }
            Output::Reset => {
                self.snapshots.reset();
                if let Some(callback) = self.deleted_locks.before_reset() {
                    self.jobs.push(Job::Call(callback));
                }
                self.work(Work::Reset);
            }
            Output::TakeDigest(at) => self.work(Work::Digest(at)),
            Output::Compact(last) => self.compact(last),
            Output::FetchBegin { snapshot, bytes: _ } => self.snapshots.fetch_begin(*snapshot),
            Output::FetchChunk(chunk) => self.snapshots.fetch_chunk(chunk),
            Output::FetchCancel => self.snapshots.fetch_cancel(),
            Output::ReadChunk { read, last, chunk } => {
                self.work(Work::ReadChunk { read, last, chunk });
            }
            Output::Taken { first, count, index } => self.callers.taken(first, count, index),
            Output::Window { commands, bytes } => self.callers.open_window(commands, bytes),
            Output::Reply { request, result } => self.callers.answer(request, result),
            Output::Status(status) => self.on_status(*status),
            Output::LogPosition(at) => self.published.log.change(|log| *log = at),
            Output::Notice(notice) => {
                if self.loses_store(&notice) {
                    self.store.keep_what_is_wiped();
                }
                self.status_log.on_notice(&notice);
                self.published.notices.send(notice);
            }
            Output::Barrier(barrier) => self.out.push(Message::Barrier(barrier)),
            Output::Limits(output) => self.on_limits(output),
            // They also concern the registry, so the loop's handler executes them.
            Output::Storage(_) | Output::Machine(_) | Output::Deletion(_) | Output::Admin(_) => {}
            Output::Closed => {
                self.jobs.push(Job::End);
                return true;
            }
        }
        false
    }

    fn on_status(&self, status: Status) {
        self.callers.metrics.status(&status);
        self.status_log.on_status(&status);
        let now = self.clock.mono();
        self.published.outages.on_status(&status, now);
        let is_online = status.online;
        self.published.show(status, now);
        if is_online && self.published.upkeep_when_online.swap(false, Ordering::SeqCst) {
            self.request_upkeep();
        }
    }

    pub(super) fn barrier(&self, barrier: u64) {
        self.jobs.push(Job::Barrier(barrier));
    }

    fn work(&self, work: Work) {
        self.jobs.push(Job::Work(work));
    }

    /// Returns true if the wipe that follows this notice discards data whose files should be kept.
    fn loses_store(&self, notice: &Notice) -> bool {
        match notice {
            Notice::StoreLost(fault) => matches!(fault, StoreFault::Damaged(_)),
            Notice::WritesDiscarded { .. } => true,
            Notice::RolledBack(peer) => {
                let replica = self.published.view.read(|view| view.status.replica);
                replica.is_some_and(|replica| replica.peer == *peer)
            }
            _ => false,
        }
    }

    /// Write step 7, in the event loop. It only queues the write, because waiting for the disk
    /// would stall every group and the heartbeats. Next: [`Store::write`].
    fn persist(&self, ticket: Ticket, write: Write) {
        let begins = write.reset.as_ref().is_some_and(|base| base.last.index > LogIndex(0));
        self.store.write(ticket, write);
        if begins {
            // The log now starts at a different snapshot, so open that one.
            self.store.submit(storage::Task::OpenSnapshot);
        }
    }

    /// Starts to end this member's workers, because the node shuts down.
    pub(super) fn begin_drain(&self, stopping: Stopping) {
        if self.drain.on_shutdown(stopping) {
            self.request_upkeep();
        }
    }

    /// Returns true if workers are still ending. A failed state machine cannot end them.
    pub(super) fn is_draining(&self) -> bool {
        self.drain.is_busy() && self.published.view.read(|view| view.fenced().is_none())
    }

    /// Fails all pending operations once the executor has finished its queued jobs.
    pub(crate) fn shut_down(&self) {
        let idle = lock(&self.idle).take();
        if idle.is_some() {
            self.end();
        } else {
            self.jobs.push(Job::End);
        }
    }

    /// Fails all pending operations immediately. Idempotent.
    pub(crate) fn end(&self) {
        self.callers.end();
        self.store.close_now();
    }

    // --- called by handles -----------------------------------------------------------------

    /// Counts a handle from a new `join`. Returns false if the member is already leaving.
    pub(crate) fn adopt(&self, access: Access) -> bool {
        lock(&self.handles).adopt(access)
    }

    /// Counts a clone of a live handle, or a handle for the CLI.
    pub(crate) fn join(&self, access: Access) {
        let handles = &mut *lock(&self.handles);
        handles.usage.reopen();
        *handles.count(access) += 1;
    }

    pub(crate) fn has_handles(&self) -> bool {
        lock(&self.handles).all() > 0
    }

    /// Counts a dropped handle.
    pub(crate) fn leave(&self, access: Access) {
        self.change_handles(|handles| *handles.count(access) -= 1);
    }

    /// Updates the handle counts and wakes the event loop, which informs the core.
    pub(super) fn change_handles<R>(&self, change: impl FnOnce(&mut HandleCounts) -> R) -> R {
        let result = change(&mut lock(&self.handles));
        self.out.notify();
        result
    }
}

fn join_memory(space: &Arc<Space>, config: &GroupConfig, shared: &Shared) {
    let reserved =
        if config.snapshots && !config.durable { Reserved::Snapshot } else { Reserved::Nothing };
    space.join_node(shared.me, &shared.memory, &shared.metrics.refused_writes, reserved);
}
