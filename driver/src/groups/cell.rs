//! One group of this node, as its handles and the loop share it.

use std::{
    any::Any,
    fmt,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    Short,
    groups::{Blocked, GroupConfig, Input, Notice, Output, Status, StoreFault},
    ids::GroupId,
    raft::{LogIndex, Ticket, Write},
    tickets::Zone,
    time::Instant,
};

use super::{
    callers::Callers,
    executor::{Executor, Home, Reach},
    jobs::{Job, Jobs, Work},
    outgoing::Outgoing,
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
    shared::Shared,
    storage::{self, LogStore},
    sync::cell::lock,
    trace::Tracer,
};

/// The handles of a group, by what they are allowed to do.
#[derive(Debug, Default)]
struct Handles {
    writers: usize,
    readers: usize,
    /// True if the core was told that this member may vote.
    may_vote: bool,
    /// True if this member gives up its vote, whatever handles there are: it leaves for good.
    retires: bool,
    left: bool,
}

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
        Self {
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
        {
            let handles = &mut *lock(&self.handles);
            config.can_vote = handles.writers > 0;
            handles.may_vote = config.can_vote;
        }
        if let Some(store) = store {
            reports::open(store, &self.snapshots);
        }
        Some(Input::Join(Box::new(config)))
    }

    /// The next thing to tell the core; call until there is nothing.
    pub(crate) fn take(&self, now: Instant) -> Option<Input> {
        self.out.lower();
        let next = self.out.next(|| self.can_vote()).or_else(|| self.callers.take(now));
        next.or_else(|| {
            let handles = &mut *lock(&self.handles);
            let waits = || self.callers.commands.has_waiting();
            let leaves = handles.all() == 0 && !handles.left && !waits();
            leaves.then(|| {
                handles.left = true;
                Input::Leave
            })
        })
    }

    /// True if the group was left.
    pub(crate) fn is_over(&self) -> bool {
        self.shown.view.read(|view| view.closed)
    }

    fn can_vote(&self) -> Option<Input> {
        let handles = &mut *lock(&self.handles);
        let may = handles.writers > 0 && !handles.retires;
        // A member without handles leaves as what it was, voter or not.
        let changed = may != handles.may_vote && handles.all() > 0;
        changed.then(|| {
            handles.may_vote = may;
            Input::CanVote(may)
        })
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
                self.tell(&status);
                self.shown.show(*status);
            }
            Output::LogPosition(at) => self.shown.log.change(|log| *log = at),
            Output::Notice(notice) => {
                if self.loses_store(&notice) {
                    self.store.keep_what_is_wiped();
                }
                tracing::warn!(group = %Short(self.id()), "{notice}");
                self.shown.notices.send(notice);
            }
            Output::Closed => {
                self.jobs.push(Job::End);
                return true;
            }
        }
        false
    }

    /// Logs why commands and reads wait here, unless that is a matter of moments, and when it is
    /// over.
    fn tell(&self, status: &Status) {
        use Blocked::{Alone, CatchingUp, Leaving, Loading, NoLeader};
        let before = self.shown.view.read(|view| view.status.blocked.clone());
        match (&before, &status.blocked) {
            (before, now) if before == now => {}
            (_, Some(Loading | Alone | NoLeader | CatchingUp | Leaving)) => {}
            (_, Some(why)) => {
                tracing::info!(group = %Short(self.id()), "the group waits here: {why}");
            }
            (_, None) => tracing::info!(group = %Short(self.id()), "the group is online here"),
        }
    }

    fn work(&self, work: Work) {
        self.jobs.push(Job::Work(work));
    }

    /// True if the wipe that follows this notice is not that of a copy which nobody needs.
    fn loses_store(&self, notice: &Notice) -> bool {
        match notice {
            Notice::StoreLost(fault) => matches!(fault, StoreFault::Damaged(_)),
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
    pub(crate) fn adopt(&self, writes: bool) -> bool {
        let handles = &mut *lock(&self.handles);
        if handles.left {
            return false;
        }
        // A member that is joined again takes part again.
        handles.retires = false;
        *handles.of(writes) += 1;
        true
    }

    /// Counts one handle more, made from one that is alive.
    pub(crate) fn join(&self, writes: bool) {
        *lock(&self.handles).of(writes) += 1;
    }

    /// Counts one handle less.
    pub(crate) fn leave(&self, writes: bool) {
        *lock(&self.handles).of(writes) -= 1;
    }

    /// Gives up this member's vote for good.
    pub(crate) fn retire(&self) {
        lock(&self.handles).retires = true;
        self.out.announce();
    }
}

impl Handles {
    const fn all(&self) -> usize {
        self.writers + self.readers
    }

    const fn of(&mut self, writes: bool) -> &mut usize {
        if writes { &mut self.writers } else { &mut self.readers }
    }
}

impl fmt::Debug for GroupCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupCell").field("id", self.id()).finish_non_exhaustive()
    }
}
