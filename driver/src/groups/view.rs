//! The state of a group that its handles see.

use std::{collections::BTreeSet, sync::Arc};

use mosaik_proto::{
    groups::{Blocked, Cursor, GroupConfig, Index, Notice, Status},
    limits,
    raft::{Role, Term},
};

use super::presence::Presence;
use crate::sync::{broadcast::Broadcast, cell::Watched};

/// Everything that handles see, and can wait for.
#[derive(Debug)]
pub(crate) struct Shown {
    pub(crate) view: Watched<View>,
    /// The last command that the machine applied.
    pub(crate) applied: Watched<Cursor>,
    /// The end of the log.
    pub(crate) log: Watched<Cursor>,
    pub(crate) notices: Broadcast<Notice>,
    pub(super) presence: Presence,
}

impl Shown {
    pub(super) fn new(config: &GroupConfig) -> Self {
        Self {
            view: Watched::new(View::new(config)),
            applied: Watched::default(),
            log: Watched::default(),
            notices: Broadcast::new(limits::GROUP_NOTICES),
            presence: Presence::default(),
        }
    }

    /// Shows another status.
    pub(super) fn show(&self, status: Status) {
        let log = status.log;
        self.log.change_if(|known| std::mem::replace(known, log) != log);
        let applied = self.applied.read(|at| at.index());
        self.view.change(|view| {
            // A handle that waits until the group is online finds applied what was in force then.
            if status.online && !view.status.online && applied < status.committed {
                view.awaits = Some(status.committed);
            }
            if status.online && view.load == Load::Unknown {
                view.load = Load::Applying(status.committed);
            }
            view.status = Arc::new(status);
        });
        // The executor may have applied up to there already.
        self.note_applied(self.applied.read(|at| at.index()));
    }

    /// Shows how far the machine has applied the log.
    pub(super) fn applied(&self, at: Cursor) {
        self.applied.change(|applied| *applied = at);
        self.note_applied(at.index());
    }

    /// Notes that the status includes the stored commit index. Without one, the state stays unknown.
    pub(super) fn on_store_read(&self) {
        self.view.change(|view| {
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

    /// Notes that the machine begins anew.
    pub(super) fn reset(&self) {
        self.applied.change(|applied| *applied = Cursor::default());
        self.view.change(|view| {
            view.awaits = None;
            let Status { online, committed, .. } = *view.status;
            view.load = if online { Load::Applying(committed) } else { Load::Unknown };
        });
        self.note_applied(Index::ZERO);
    }

    /// Notes that the machine serves no reads from now on, and why.
    pub(super) fn fence(&self, why: &str) {
        self.view.change(|view| view.fenced = Some(why.into()));
    }

    /// Notes that the machine works again.
    pub(super) fn unfence(&self) {
        self.view.change(|view| view.fenced = None);
    }

    /// Notes that the group was left, or that the node ended.
    pub(super) fn close(&self) {
        // A handle that is looked at later must not show the node as a leader.
        self.view.change(|view| {
            view.closed = true;
            let status = Arc::make_mut(&mut view.status);
            (status.role, status.leader, status.online) = (Role::Follower, None, false);
            status.bonds.clear();
        });
        self.notices.close();
    }
}

/// The state of a group, besides positions.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) status: Arc<Status>,
    /// The command that the machine has to apply before the group is online here.
    pub(crate) awaits: Option<Index>,
    /// The reason why the machine serves no reads.
    pub(crate) fenced: Option<Arc<str>>,
    /// The group was left, or the node ended.
    pub(crate) closed: bool,
    pub(crate) load: Load,
    /// The member may write although it cannot vote.
    pub(crate) writes_without_vote: bool,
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
    pub(super) fn new(config: &GroupConfig) -> Self {
        let blocked = if config.durable { Blocked::Loading } else { Blocked::Alone };
        let status = Status {
            role: Role::Follower,
            can_vote: config.can_vote,
            term: Term(0),
            leader: None,
            seat: None,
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
            closed: false,
            load: Load::Unknown,
            writes_without_vote: false,
        }
    }

    /// The reason why the member is offline, including a failure that the core has not seen yet.
    pub(crate) fn blocked(&self) -> Option<Blocked> {
        let fenced = self.fenced.as_deref().map(|why| Blocked::Fenced(why.into()));
        fenced.or_else(|| self.status.blocked.clone())
    }

    /// The reason why this member's machine serves no reads and takes no commands.
    pub(crate) fn fenced(&self) -> Option<Arc<str>> {
        match (&self.fenced, &self.status.blocked) {
            (Some(why), _) => Some(Arc::clone(why)),
            (None, Some(Blocked::Fenced(why))) => Some(why.as_str().into()),
            _ => None,
        }
    }

    /// True if this node leads, and could commit something now as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        self.status.role == Role::Leader && self.status.online && !self.closed
    }

    /// True if no vote of the group waits for this member, or no other member is there to do
    /// without it.
    pub(crate) fn is_let_go(&self) -> bool {
        let status = &self.status;
        let listed = status.voters.iter().any(|voter| Some(voter.seat) == status.seat);
        let alone = status.voters.len() == 1 && status.bonds.is_empty();
        let idle = matches!(status.blocked, Some(Blocked::StoreFailed(_) | Blocked::Timing(_)));
        let known = status.seat.is_some() && !status.can_vote;
        self.closed || idle || known && (!listed || alone)
    }

    /// True if writes and reads work here.
    pub(crate) fn is_online(&self) -> bool {
        self.status.online && self.awaits.is_none() && self.fenced.is_none() && !self.closed
    }
}
