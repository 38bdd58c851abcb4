//! The state of a group that is published to its handles.

use std::{
    borrow::Cow,
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures_util::future::select;
use mosaik_proto::{
    PeerId,
    groups::{Blocked, Cursor, GroupConfig, Index, Notice, Status, StoreFault},
    limits,
    raft::{Role, Term},
    time::Instant,
};

use super::{lost_voters::LostVoters, outages::Outages, probes::Probes};
use crate::sync::{
    broadcast::Broadcast, budget::Budget, loop_monitor::LoopMonitor, watch::Watched,
};

/// The values that a group's handles can read and wait on.
#[derive(Debug)]
pub(crate) struct Published {
    /// What the core last reported. The application sees it through [`current`](Self::current).
    pub(crate) view: Watched<View>,
    /// Fires in place of `view` if only positions or figures have changed, which any write does.
    progress: Watched<()>,
    /// Fires after the state has changed without a command: at a snapshot, a gap or a reset.
    pub(crate) jumps: Watched<()>,
    /// The budget of the member's conditions, writes and queries.
    pub(crate) budget: Arc<Budget>,
    /// The position of the last command that the state machine applied.
    pub(crate) applied: Watched<Cursor>,
    /// True if the state machine is loaded, and the program may know that (COL-54). It changes while
    /// the view is locked.
    is_readable: AtomicBool,
    /// The end of the log.
    pub(crate) log: Watched<Cursor>,
    /// How often the log was discarded.
    resets: AtomicU64,
    /// The end of the gap before the first command, or zero if this member has applied none.
    start: AtomicU64,
    pub(crate) notices: Broadcast<Notice>,
    pub(crate) probes: Probes,
    pub(crate) outages: Outages,
    /// True if the state machine wants its upkeep to run when the member is online.
    pub(crate) upkeep_when_online: AtomicBool,
    /// True while the node keeps the replica without a handle (GRP-147).
    pub(crate) is_unused: AtomicBool,
    /// True once the core has been told of a worker (MEM-36).
    pub(crate) has_worker: AtomicBool,
}

impl Published {
    pub(crate) fn new(config: &GroupConfig, monitor: &Arc<LoopMonitor>) -> Self {
        Self {
            view: Watched::new(View::new(config)),
            progress: Watched::default(),
            jumps: Watched::default(),
            budget: Budget::shared(monitor),
            applied: Watched::default(),
            is_readable: AtomicBool::new(false),
            log: Watched::default(),
            resets: AtomicU64::new(0),
            start: AtomicU64::new(0),
            notices: Broadcast::new(limits::GROUP_NOTICES),
            probes: Probes::default(),
            outages: Outages::default(),
            upkeep_when_online: AtomicBool::new(false),
            is_unused: AtomicBool::new(false),
            has_worker: AtomicBool::new(false),
        }
    }

    /// Reads the view without the claims that a stall has outdated.
    pub(crate) fn current<R>(&self, read: impl FnOnce(&View) -> R) -> R {
        let is_stalled = self.budget.monitor().is_stalled();
        self.view.read(|view| read(&view.current(is_stalled)))
    }

    /// Returns true while the state machine has a committed state, also after the member has left.
    pub(crate) fn is_loaded(&self) -> bool {
        self.if_loaded(|_| ())
    }

    /// Like [`is_loaded`](Self::is_loaded), for a program that may conclude that it can read.
    pub(crate) fn confirm_loaded(&self) -> bool {
        self.is_readable() || self.if_loaded(|view| self.make_readable(view))
    }

    fn if_loaded(&self, act: impl FnOnce(&mut View)) -> bool {
        // The view follows the applied index, of which a caller may know already.
        let applied = self.applied.read(|at| at.index());
        let is_applied = |load| matches!(load, Load::Applying(target) if target <= applied);
        self.view.change_quietly(|view| {
            (view.load == Load::Done || is_applied(view.load)).then(|| act(view)).is_some()
        })
    }

    #[inline]
    pub(crate) fn is_readable(&self) -> bool {
        self.is_readable.load(Ordering::Relaxed)
    }

    /// Records that a write of this node was applied, and with it all that were committed before it.
    pub(crate) fn on_own_write(&self) {
        if !self.is_readable() {
            self.view.change_quietly(|view| self.make_readable(view));
        }
    }

    fn make_readable(&self, view: &mut View) {
        view.has_loaded = true;
        self.is_readable.store(true, Ordering::Relaxed);
    }

    /// Resolves at the next change of the view, even if that is only progress.
    pub(crate) fn changed(&self) -> impl Future + Unpin + Send + Sync + use<> {
        select(self.view.listen(), self.progress.listen())
    }

    /// Publishes a new status from the core.
    pub(crate) fn show(&self, status: Status, now: Instant) {
        let log = status.log;
        self.log.change_if(|known| std::mem::replace(known, log) != log);
        let applied = self.applied.read(|at| at.index());
        self.view.change_if(|view| {
            let is_progress =
                status.online && without_progress(&status) == without_progress(&view.status);
            // Report the group as online only once everything committed at that point is applied.
            if status.online && !view.status.online && applied < status.committed {
                view.awaits = Some(status.committed);
            }
            if status.online && view.load == Load::Unknown {
                view.load = Load::Applying(status.committed);
            }
            view.first_online =
                view.first_online.or_else(|| status.online.then_some(status.committed));
            // The core has noticed the stall's effects, and decides when the member is online again.
            view.resumed_at.take_if(|_| !status.online);
            view.lost_voters.on_status(&status, now);
            view.status = Arc::new(status);
            !is_progress
        });
        self.progress.change(|()| ());
        // The executor may have applied up to there already.
        self.note_applied(self.applied.read(|at| at.index()));
    }

    pub(crate) fn show_health(&self, health: Health) {
        self.view.change_quietly(|view| view.health = health);
        self.progress.change(|()| ());
    }

    /// Publishes the members that lack memory.
    pub(crate) fn show_memory(&self, full: Vec<PeerId>, behind: Vec<PeerId>) {
        self.view.change(|view| {
            view.full_members = full;
            view.behind_for_memory = behind;
        });
    }

    /// Publishes the position of the last applied command.
    pub(crate) fn applied(&self, at: Cursor) {
        // A snapshot without the record of GRP-175 can give the same command a later term, which is no change.
        self.applied.change(|applied| {
            if applied.index() != at.index() {
                *applied = at;
            }
        });
        self.note_applied(at.index());
    }

    /// Records that the status now includes the stored commit index. If the store had none, the
    /// load state stays unknown.
    pub(crate) fn on_store_read(&self) {
        self.view.change(|view| {
            view.started_blank = view.status.log.index().is_zero();
            if view.load == Load::Unknown && !view.status.committed.is_zero() {
                view.load = Load::Applying(view.status.committed);
            }
        });
        self.note_applied(self.applied.read(|at| at.index()));
    }

    fn note_applied(&self, index: Index) {
        self.view.change_if(|view| {
            let loaded = matches!(view.load, Load::Applying(target) if target <= index);
            if loaded {
                view.load = Load::Done;
            }
            view.awaits.take_if(|awaited| *awaited <= index).is_some() || loaded
        });
    }

    /// Publishes that the state machine was reset to its empty state. Returns true if it was loaded.
    pub(crate) fn reset(&self) -> bool {
        let was_loaded = self.confirm_loaded();
        self.resets.fetch_add(1, Ordering::SeqCst);
        self.start.store(0, Ordering::SeqCst);
        self.applied.change(|applied| *applied = Cursor::default());
        self.jumps.change(|()| ());
        self.view.change(|view| {
            self.is_readable.store(false, Ordering::Relaxed);
            view.awaits = None;
            let Status { online, committed, .. } = *view.status;
            view.first_online = online.then_some(committed);
            view.load = if online { Load::Applying(committed) } else { Load::Unknown };
        });
        self.note_applied(Index::ZERO);
        was_loaded
    }

    pub(crate) fn resets(&self) -> u64 {
        self.resets.load(Ordering::SeqCst)
    }

    pub(crate) fn start(&self) -> Index {
        Index(self.start.load(Ordering::SeqCst))
    }

    pub(crate) fn set_start(&self, at: Index) {
        self.start.store(at.0, Ordering::SeqCst);
    }

    /// Publishes that the state machine no longer serves reads, and why.
    pub(crate) fn fence(&self, why: &str) {
        self.view.change(|view| view.fenced = Some(why.into()));
    }

    /// Publishes that the state machine serves reads again.
    pub(crate) fn unfence(&self) {
        self.view.change(|view| view.fenced = None);
    }

    /// Publishes that the node has left the group or shut down.
    pub(crate) fn close(&self) {
        // A closed handle must not show this node as the leader.
        self.view.change(|view| {
            view.closed = true;
            view.full_members.clear();
            view.behind_for_memory.clear();
            let status = Arc::make_mut(&mut view.status);
            (status.role, status.leader, status.online) = (Role::Follower, None, false);
            status.bonds.clear();
            if view.deleted {
                status.blocked = Some(Blocked::Deleted);
            }
        });
        self.notices.close();
    }
}

/// Returns a status without the parts that change with each write.
fn without_progress(status: &Status) -> Status {
    let mut status = status.clone();
    (status.log, status.committed, status.durable) = (Cursor::default(), Index::ZERO, Index::ZERO);
    for member in status.voters.iter_mut().chain(&mut status.learners) {
        member.lag = None;
    }
    status
}

/// The published state of a group, except for log positions.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) status: Arc<Status>,
    /// The log index that must be applied before this member counts as online.
    pub(crate) awaits: Option<Index>,
    /// The reason why the state machine serves no reads, if it has failed.
    pub(crate) fenced: Option<Arc<str>>,
    /// The reason why this program does not open the log, whose data is of other types (GRP-83, GRP-86).
    pub(crate) refused_log: Option<Arc<str>>,
    /// True once the member has withdrawn, because the other members have incompatible types.
    pub(crate) is_withdrawn: bool,
    /// True once the node has left the group or shut down.
    pub(crate) closed: bool,
    /// True if the member is closed, or about to be, because the group was deleted.
    pub(crate) deleted: bool,
    /// The commit index at which the member was first online with its current replica.
    pub(crate) first_online: Option<Index>,
    pub(crate) load: Load,
    /// True if reads continue while the state machine is loaded again, after a reset.
    pub(crate) has_loaded: bool,
    /// True if the member is known to have started without stored commands.
    pub(crate) started_blank: bool,
    /// True if this member may submit writes although it is not a voter.
    pub(crate) writes_without_vote: bool,
    pub(crate) health: Health,
    pub(crate) lost_voters: LostVoters,
    /// The lists of [`MemoryStatus`](mosaik_proto::groups::LimitsOutput::MemoryStatus).
    pub(crate) full_members: Vec<PeerId>,
    pub(crate) behind_for_memory: Vec<PeerId>,
    /// True while the latest configuration is joint, or not known to be committed.
    pub(crate) is_changing_voters: bool,
    /// Set while the group has no commands, and lacks only its founders.
    pub(crate) founders_wait: Option<FoundersWait>,
    /// The end of the event loop's last stall, until the status is known to hold after it.
    pub(crate) resumed_at: Option<Instant>,
}

/// The circumstances of [`AdminOutput::Founders`](mosaik_proto::groups::AdminOutput::Founders).
#[derive(Clone, Copy, Debug)]
pub(crate) struct FoundersWait {
    pub(crate) follows_deletion: bool,
}

/// The figures of [`AdminOutput::Health`](mosaik_proto::groups::AdminOutput::Health).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Health {
    pub(crate) usable_voters: usize,
    pub(crate) lag: u64,
}

/// The state machine's progress towards a state that the group has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    /// Neither the store nor a leader has provided a commit index.
    Unknown,
    /// The log is being applied up to this index.
    Applying(Index),
    Done,
}

impl View {
    pub(crate) fn new(config: &GroupConfig) -> Self {
        let blocked = if config.durable { Blocked::Loading } else { Blocked::Alone };
        let status = Status {
            role: Role::Follower,
            can_vote: config.can_vote,
            term: Term(0),
            leader: None,
            replica: None,
            lineage: None,
            forked_from: None,
            voters: Vec::new(),
            learners: Vec::new(),
            bonds: BTreeSet::new(),
            log: Cursor::default(),
            committed: Index::ZERO,
            durable: Index::ZERO,
            online: false,
            blocked: Some(blocked),
            tolerates: 0,
        };
        Self {
            status: Arc::new(status),
            awaits: None,
            fenced: None,
            refused_log: None,
            is_withdrawn: false,
            closed: false,
            deleted: false,
            first_online: None,
            load: Load::Unknown,
            has_loaded: false,
            started_blank: !config.durable,
            writes_without_vote: false,
            health: Health::default(),
            lost_voters: LostVoters::default(),
            full_members: Vec::new(),
            behind_for_memory: Vec::new(),
            is_changing_voters: false,
            founders_wait: None,
            resumed_at: None,
        }
    }

    /// Returns the view without the claims that a stall has outdated.
    pub(crate) fn current(&self, is_stalled: bool) -> Cow<'_, Self> {
        if self.closed || !is_stalled && self.resumed_at.is_none() {
            return Cow::Borrowed(self);
        }
        let mut view = self.clone();
        view.health.usable_voters = 0;
        let status = Arc::make_mut(&mut view.status);
        (status.role, status.leader, status.online) = (Role::Follower, None, false);
        status.tolerates = 0;
        status.bonds.clear();
        status.learners.clear();
        for voter in &mut status.voters {
            voter.linked &= Some(voter.replica) == status.replica;
            voter.lag = None;
        }
        status.blocked.get_or_insert(Blocked::LoopStalled);
        Cow::Owned(view)
    }

    /// Returns true if this member is the only voter, so that nothing is committed without it.
    pub(crate) fn is_sole_voter(&self) -> bool {
        matches!(&*self.status.voters, [only] if Some(only.replica) == self.status.replica)
    }

    /// The reason why the member is offline, including a failure that the core has not seen yet.
    pub(crate) fn blocked(&self) -> Option<Blocked> {
        let fenced = self.fenced.as_deref().map(|why| Blocked::Fenced(why.into()));
        self.deleted.then_some(Blocked::Deleted).or(fenced).or_else(|| self.status.blocked.clone())
    }

    /// Returns the reason why this member's state machine rejects reads and commands, if it does.
    pub(crate) fn fenced(&self) -> Option<Arc<str>> {
        match (&self.fenced, &self.status.blocked) {
            (Some(why), _) => Some(Arc::clone(why)),
            (None, Some(Blocked::Fenced(why))) => Some(why.as_str().into()),
            _ => self.refused_log.clone(),
        }
    }

    /// Returns true if the member's types are incompatible with its files or with the other members.
    pub(crate) fn has_incompatible_types(&self) -> bool {
        match &self.status.blocked {
            Some(Blocked::Fenced(_)) => self.is_withdrawn,
            Some(Blocked::StoreFailed(StoreFault::Failed(_))) => self.refused_log.is_some(),
            blocked => *blocked == Some(Blocked::NameTaken),
        }
    }

    /// Returns true if this node is the leader and, as far as it knows, has a quorum.
    pub(crate) fn leads(&self) -> bool {
        // A slow state machine must not end the duties of a leader, because no other takes over.
        let has_quorum = self.status.online || self.status.blocked == Some(Blocked::Lagging);
        self.status.role == Role::Leader && has_quorum && !self.closed
    }

    /// Returns true if a retiring member may leave: it is no longer a voter, cannot participate, or
    /// has no other member to take over.
    pub(crate) fn is_released(&self) -> bool {
        let status = &self.status;
        let listed = status.voters.iter().any(|voter| Some(voter.replica) == status.replica);
        let alone = status.voters.len() == 1 && status.bonds.is_empty();
        let idle = matches!(status.blocked, Some(Blocked::StoreFailed(_) | Blocked::Timing(_)));
        let known = status.replica.is_some() && !status.can_vote;
        self.closed || idle || known && (!listed || alone)
    }

    /// Returns true if the group can lose a voter, as far as this member knows without a check.
    pub(crate) fn seems_redundant(&self) -> bool {
        self.is_online() && self.status.tolerates > 0
    }

    /// COL-55: returns true if writes need not wait for the replica. A group that lacks its founders is
    /// empty, and a member that is behind for memory needs a removal to catch up.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.first_online.is_some() && self.awaits.is_none()
            || matches!(self.status.blocked, Some(Blocked::Founders | Blocked::MemoryFull))
    }

    /// Returns true if this member can serve writes and linearizable reads.
    pub(crate) fn is_online(&self) -> bool {
        let serves = self.fenced.is_none() && !self.closed && !self.deleted;
        self.status.online && self.awaits.is_none() && serves
    }
}
