//! One group of this node, as its handles and the loop share it.

use std::{
    any::Any,
    fmt,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    PeerId,
    groups::{Fact, GroupConfig, Input, Notice, Output, StoreFault},
    ids::GroupId,
    raft::{LogIndex, Ticket, Write},
    tickets::Zone,
    time::Instant,
};

use super::{
    callers::Callers,
    executor::{Executor, Home, Reach},
    handles::{Access, Handles},
    jobs::{Job, Jobs, Work},
    monitor::Monitor,
    outgoing::{Message, Outgoing},
    pace::Queries,
    reports,
    runner::Run,
    settings::GroupConfig as Settings,
    site::Site,
    snapshots::Snapshots,
    store::Store,
    view::Shown,
};
use crate::{
    background::Background,
    shared::Shared,
    storage::{self, LogStore},
    sync::cell::lock,
    trace::Tracer,
};

/// The settings, the machine and the store that a group is started with.
pub(crate) struct Start {
    pub(crate) config: GroupConfig,
    pub(crate) settings: Settings,
    pub(crate) hosted: Arc<dyn Any + Send + Sync>,
    pub(crate) runner: Box<dyn Run>,
    pub(crate) store: Option<Box<dyn LogStore>>,
    /// The zone that the group is in; then our entry does not list it.
    pub(crate) zone: Option<Zone>,
}

/// The executor and the store, until the loop starts them.
struct Idle {
    runner: Box<dyn Run>,
    site: Site,
    store: Option<Box<dyn LogStore>>,
}

/// One group of this node. Its parts have a file each: see [`groups`](super).
pub(crate) struct GroupCell {
    pub(crate) settings: Settings,
    config: GroupConfig,
    /// The machine: a [`Hosted`](super::hosted::Hosted) of its type.
    pub(crate) hosted: Arc<dyn Any + Send + Sync>,
    pub(crate) queries: Queries,
    pub(crate) shown: Arc<Shown>,
    pub(crate) callers: Arc<Callers>,
    pub(crate) out: Arc<Outgoing>,
    pub(crate) store: Arc<Store>,
    snapshots: Arc<Snapshots>,
    jobs: Arc<Jobs>,
    idle: Mutex<Option<Idle>>,
    handles: Mutex<Handles>,
    pub(super) monitor: Arc<Monitor>,
    pub(super) me: PeerId,
    pub(super) background: Background,
}

impl GroupCell {
    pub(crate) fn new(start: Start, shared: &Shared) -> Self {
        let Start { config, settings, hosted, runner, store, zone: _ } = start;
        let clock = &shared.clock;
        let metrics = shared.metrics.group(&config.id);
        let committed = metrics.committed();
        let shown = Arc::new(Shown::new(&config));
        let out = Arc::new(Outgoing::new(config.id, Arc::clone(&shared.inbox)));
        let log = Arc::new(Store::new(shared.background.clone()));
        let jobs = Arc::<Jobs>::default();
        let snapshots = Snapshots::new(Arc::clone(&log), Arc::clone(&out), Arc::clone(&jobs));
        let snapshots = Arc::new(snapshots);
        let tracer = Tracer::new(shared.me, config.id);
        let callers =
            Callers::new((metrics, tracer), Arc::clone(&shown), Arc::clone(&out), clock.clone());
        let callers = Arc::new(callers);
        let site = Site {
            network: shared.network,
            clock: clock.clone(),
            background: shared.background.clone(),
            out: Arc::clone(&out),
            shown: Arc::clone(&shown),
            snapshots: Arc::clone(&snapshots),
            callers: Arc::clone(&callers),
            jobs: Arc::clone(&jobs),
            committed,
        };
        let monitor = Monitor::new(settings.title(), Arc::clone(&shown), shared.background.clone());
        Self {
            monitor: Arc::new(monitor),
            me: shared.me,
            background: shared.background.clone(),
            settings,
            config,
            hosted,
            queries: Queries::new(shared.machines, clock.clone(), shared.background.clone()),
            shown,
            callers,
            out,
            store: log,
            snapshots,
            jobs,
            idle: Mutex::new(Some(Idle { runner, site, store })),
            handles: Mutex::default(),
        }
    }

    pub(crate) fn id(&self) -> &GroupId {
        &self.out.group
    }

    // --- the loop's side -------------------------------------------------------------------

    /// Starts the executor and the store, and gives the first input of the group; `None` if it was started
    /// before.
    pub(crate) fn start(&self, home: Home) -> Option<Input> {
        let Idle { runner, site, store } = lock(&self.idle).take()?;
        let reach = Reach { store: Arc::clone(&self.store), site };
        Executor::start(reach, runner, self.queries.machines, home);
        let mut config = self.config.clone();
        config.can_vote = lock(&self.handles).next_vote().unwrap_or(false);
        if let Some(store) = store {
            reports::open(store, &self.snapshots);
        }
        Some(Input::Join(Box::new(config)))
    }

    /// The next thing to tell the core; call until there is nothing.
    pub(crate) fn take(&self, now: Instant) -> Option<Message> {
        self.out.lower();
        self.out.next(|| self.next_role()).or_else(|| {
            let queued = || self.callers.commands.has_waiting();
            let leave = || lock(&self.handles).next_leave(queued).then_some(Input::Leave);
            self.callers.take(now).or_else(leave).map(Message::Input)
        })
    }

    /// True if the group was left.
    pub(crate) fn is_over(&self) -> bool {
        self.shown.view.read(|view| view.closed)
    }

    /// The next change of options or of the right to vote. Options go first, so that writes continue.
    pub(super) fn next_role(&self) -> Option<Message> {
        let handles = &mut *lock(&self.handles);
        if let Some(options) = handles.next_options(self.settings.retires_on_leave) {
            self.shown.view.change(|view| view.writes_without_vote = options.writes_without_vote);
            return Some(Message::Fact(Fact::Options { group: *self.id(), options }));
        }
        handles.next_vote().map(|can_vote| Message::Input(Input::CanVote(can_vote)))
    }

    /// Carries out what the core asks for. True if the group is over.
    pub(crate) fn output(&self, output: Output) -> bool {
        match output {
            Output::Persist { ticket, write } => self.persist(ticket, *write),
            Output::RememberBoot { seat, boot } => self.store.remember_boot(seat, boot),
            Output::Wipe => {
                self.snapshots.reset();
                self.store.wipe();
            }
            Output::Apply(run) => self.work(Work::Apply(run)),
            Output::Outcome { first, count, outcome } => {
                self.jobs.push(Job::Outcome { first, count, outcome });
            }
            Output::ReadReady(read) => self.jobs.push(Job::ReadReady(read)),
            Output::ReadFailed(read) => self.jobs.push(Job::ReadFailed(read)),
            Output::Freeze { snapshot, head } => {
                let epoch = self.snapshots.epoch();
                self.work(Work::Freeze { epoch, snapshot, head });
            }
            Output::Install { snapshot, head: _, bytes, digest } => {
                let epoch = self.snapshots.epoch();
                self.work(Work::Install { epoch, snapshot, bytes, digest });
            }
            Output::Reset => {
                self.snapshots.reset();
                self.work(Work::Reset);
            }
            Output::TakeDigest(at) => self.work(Work::Digest(at)),
            Output::Compact(last) => self.snapshots.compact(last),
            Output::FetchBegin { snapshot, bytes: _ } => self.snapshots.fetch_begin(*snapshot),
            Output::FetchChunk(chunk) => self.snapshots.fetch_chunk(chunk),
            Output::FetchCancel => self.snapshots.fetch_cancel(),
            Output::ReadChunk { read, last, chunk } => {
                self.work(Work::ReadChunk { read, last, chunk });
            }
            Output::Taken { first, count, index } => self.callers.taken(first, count, index),
            Output::Window { commands, bytes } => self.callers.open_window(commands, bytes),
            Output::Reply { request, result } => self.callers.answer(request, result),
            Output::Status(status) => {
                self.callers.metrics.status(&status);
                self.monitor.on_status(&status);
                self.shown.show(*status);
            }
            Output::LogPosition(at) => self.shown.log.change(|log| *log = at),
            Output::Notice(notice) => {
                if self.loses_store(&notice) {
                    self.store.keep_what_is_wiped();
                }
                self.monitor.on_notice(&notice);
                self.shown.notices.send(notice);
            }
            Output::Closed => {
                self.jobs.push(Job::End);
                return true;
            }
        }
        false
    }

    fn work(&self, work: Work) {
        self.jobs.push(Job::Work(work));
    }

    /// True if the wipe that follows this notice is not that of a copy which nobody needs.
    fn loses_store(&self, notice: &Notice) -> bool {
        match notice {
            Notice::StoreLost(fault) => matches!(fault, StoreFault::Damaged(_)),
            Notice::WritesDiscarded { .. } => true,
            Notice::RolledBack(peer) => {
                let seat = self.shown.view.read(|view| view.status.seat);
                seat.is_some_and(|seat| seat.peer == *peer)
            }
            _ => false,
        }
    }

    fn persist(&self, ticket: Ticket, write: Write) {
        let begins = write.reset.as_ref().is_some_and(|base| base.last.index > LogIndex(0));
        self.store.write(ticket, write);
        if begins {
            // The log begins with another snapshot from now on.
            self.store.submit(storage::Task::OpenSnapshot);
        }
    }

    /// Ends everything that waits, after the work at hand, because the node has ended.
    pub(crate) fn shut(&self) {
        if lock(&self.idle).take().is_some() {
            self.end();
        } else {
            self.jobs.push(Job::End);
        }
    }

    /// Ends everything that waits at once. Later calls change nothing.
    pub(crate) fn end(&self) {
        self.callers.end();
        self.store.close();
    }

    // --- the handles' side -----------------------------------------------------------------

    /// Counts one handle more, unless the last one is already gone.
    pub(crate) fn adopt(&self, access: Access) -> bool {
        lock(&self.handles).adopt(access)
    }

    /// Counts one handle more, made from one that is alive.
    pub(crate) fn join(&self, access: Access) {
        *lock(&self.handles).count(access) += 1;
    }

    /// Counts one handle less.
    pub(crate) fn leave(&self, access: Access) {
        self.change_handles(|handles| *handles.count(access) -= 1);
    }

    /// Changes the handles and wakes the loop, which tells the core.
    pub(super) fn change_handles<R>(&self, change: impl FnOnce(&mut Handles) -> R) -> R {
        let result = change(&mut lock(&self.handles));
        self.out.announce();
        result
    }
}

impl fmt::Debug for GroupCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupCell").field("id", self.id()).finish_non_exhaustive()
    }
}
