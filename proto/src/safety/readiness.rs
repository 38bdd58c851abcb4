//! Decides whether a node can serve requests (GRP-126).
//!
//! A probe needs its answer at once, even while the event loop is stalled. So this decision has no
//! state: it is a function of what the node has published.

use alloc::{string::String, vec::Vec};
use core::time::Duration;

use crate::{groups::Blocked, ids::GroupId, limits, time::UnixMillis};

/// What concerns the whole node.
#[derive(Clone, Debug)]
pub struct Node {
    /// How far its shutdown has come.
    pub phase: Phase,
    /// The reason why it waits for its data directory, if it does.
    pub lock_conflict: Option<String>,
    /// True if its event loop has not run for seconds.
    pub is_stalled: bool,
}

/// The progress of a node's shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No shutdown was requested.
    Running,
    /// The program finishes its last requests, or the node shuts down.
    Stopping,
    /// The shutdown has ended.
    Stopped,
}

/// What concerns the Raft groups of a running node.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The groups that are open.
    pub open: Vec<Group>,
    /// The stores with writes that were found at the start, and that the program has not opened.
    pub unopened: Vec<GroupId>,
    /// The time since the node started.
    pub age: Duration,
    /// When this run began, if an earlier run has used the data directory.
    pub restarted: Option<UnixMillis>,
    /// True if the node knows another node.
    pub has_peers: bool,
}

/// An open group.
#[derive(Clone, Debug)]
pub struct Group {
    /// Its state, without the claims that a stall has outdated.
    pub state: GroupState,
    /// True if its last report, which may precede a stall, was that it is online.
    pub was_online: bool,
    /// True if a command was committed, by that report.
    pub has_commands: bool,
    /// True if it was connected to another member, by that report.
    pub has_bonds: bool,
}

/// The state of an open group.
#[derive(Clone, Debug)]
pub enum GroupState {
    /// It serves writes and linearizable reads.
    Online,
    /// The node has left it.
    Closed,
    /// It is neither online nor closed.
    Offline {
        /// The reason, or `None` while the state machine applies the log.
        blocked: Option<Blocked>,
        /// Set if the group has no commands, and lacks only its founders.
        founders_wait: Option<FoundersWait>,
    },
}

/// The circumstances in which a group waits for its founders.
#[derive(Clone, Copy, Debug)]
pub struct FoundersWait {
    /// True if an earlier group of this name was deleted.
    pub follows_deletion: bool,
    /// When its lineage was created.
    pub created: Option<UnixMillis>,
}

/// The reason why a whole node is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeReason {
    /// It waits for its data directory, for this reason.
    LockConflict(String),
    /// Its event loop is stalled.
    Stalled,
    /// It is shutting down.
    Stopping,
    /// It has shut down.
    Stopped,
}

/// The reason why a group keeps its node from being ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupReason {
    /// The program is still expected to open this store.
    Unopened(GroupId),
    /// The group at this position of [`Groups::open`] is offline.
    Offline(usize, Blocked),
}

impl Node {
    /// Returns why the node is not ready. If there is no such reason, its [`Groups`] decide.
    #[must_use]
    pub fn reason(self) -> Option<NodeReason> {
        match (self.phase, self.lock_conflict) {
            (Phase::Stopped, _) => Some(NodeReason::Stopped),
            (Phase::Stopping, _) => Some(NodeReason::Stopping),
            (Phase::Running, Some(why)) => Some(NodeReason::LockConflict(why)),
            (Phase::Running, None) => self.is_stalled.then_some(NodeReason::Stalled),
        }
    }
}

impl Groups {
    /// Returns a reason for each group that keeps the node from being ready.
    #[must_use]
    pub fn reasons(&self) -> Vec<GroupReason> {
        let mut reasons = Vec::new();
        if self.age < limits::OPEN_GRACE {
            reasons.extend(self.unopened.iter().copied().map(GroupReason::Unopened));
        }
        let is_serving = self.open.iter().any(Group::is_in_service);
        for (position, group) in self.open.iter().enumerate() {
            // Closing one collection must not take the node out of service.
            let GroupState::Offline { blocked, founders_wait } = &group.state else { continue };
            if *blocked == Some(Blocked::Leaving) {
                continue;
            }
            // The other hosts open an added group only after this one is ready. At the first start
            // of a service, the founders are starting too.
            let is_added = founders_wait.is_some_and(|wait| {
                is_serving || wait.follows_deletion || self.is_new_since_restart(wait)
            });
            if !is_added {
                let why = blocked.clone().unwrap_or(Blocked::CatchingUp);
                reasons.push(GroupReason::Offline(position, why));
            }
        }
        reasons
    }

    /// Returns true if this node has run before without the group, and is not alone.
    fn is_new_since_restart(&self, wait: FoundersWait) -> bool {
        let times = wait.created.zip(self.restarted);
        self.has_peers && times.is_some_and(|(created, restarted)| created >= restarted)
    }
}

impl Group {
    /// Returns true if this group shows that the service is past its first start.
    const fn is_in_service(&self) -> bool {
        self.was_online && (self.has_commands || self.has_bonds)
    }
}
