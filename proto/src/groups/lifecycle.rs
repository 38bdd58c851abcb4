//! The life cycle of a member, as one pure function: [`decide`].
//!
//! Silence may move a vote, but only proof may discard data or bypass a quorum. The function asks, in
//! this order:
//!
//! 1. Is there a cluster to join, and a reason that allows discarding the replica? See [`joining`].
//! 2. May data exist elsewhere, is the search unfinished, or are too few members present? See
//!    [`waiting`].
//! 3. If not, and no cluster can continue, the member starts an empty one. Only a group that accepts
//!    a loss starts one from a survivor's log. See [`recovery`].
//!
//! Bootstrap, the first write, the status and `recover` all act on its result. A leader's choice of
//! voters is [`select_voters`](crate::raft::select_voters), which Raft calls within its step, because
//! the first command and its change of voters must be one write. The `model` submodule checks both.

mod joining;
mod recovery;
mod store_wait;
mod view;
mod waiting;

use alloc::vec::Vec;

pub(super) use self::store_wait::{Claim, Stopwatch, StoreWait, Verdict};
pub(super) use self::view::{Census, Fate, MemberState, Quorum, ReplicaState, View, Waits};
use crate::{ids::PeerId, raft::Lineage};

/// What a member does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) step: Step,
    /// False if the member must neither lead nor campaign.
    pub(super) may_lead: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The member's cluster works, or can elect a leader once its voters are connected.
    Stay,
    Join(Lineage, Discard),
    /// The member starts no cluster, and accepts no first write.
    Wait(Vec<Blocker>),
    Start(Origin),
    /// Split brain: this peer leads another established lineage.
    Conflict(PeerId, Lineage),
    /// This leader's cluster has lost a split brain and has nothing to keep, so all its members join
    /// that lineage.
    Yield(Lineage),
}

/// What a new cluster starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Empty,
    /// The member's own log (GRP-16).
    OwnLog,
}

/// The reasons for which a replica may be discarded (GRP-19). There is no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Discard {
    /// It has no commands.
    Empty,
    /// The cluster that the member joins has its writes.
    Covered,
    /// It is a restored backup that has not been written to (STORE-29).
    UnusedRestore,
    /// It is a reader's copy of other replicas.
    ReaderCopy,
    /// It holds only leases, or its group is declared a cache.
    Expendable,
    /// All its commands are this member's own, and none has been acknowledged.
    Uncommitted,
    /// An operator has yielded it, or has restored a backup in its place while it had no content.
    Yielded,
    /// An operator has deleted the group.
    Deleted,
    /// It is corrupt, or an older copy.
    Corrupt,
}

/// A reason to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocker {
    // Data may exist elsewhere.
    /// This durable member has seen or stored an established cluster, or a voter has lost a disk.
    KnownCluster,
    /// The network is said to exist, and none of its data has been found.
    Network,
    /// This member or a connected one has commands.
    Commands,
    /// A peer without a bond may have the group on its disk.
    Stores,
    /// A known member is neither connected nor proven dead.
    Members,
    /// The leader of this lineage may lack this member's writes.
    OtherCluster(Lineage),
    /// The voters that are gone may have acknowledged writes that no survivor has.
    LostQuorum,

    // The search is unfinished.
    Seeds,
    Search,
    /// A recovery lacks only a search that begins now.
    FreshSearch,
    /// A bootstrap lacks only the proof that most seeds can still be reached.
    SeedConfirmation,
    /// Peers may hide the group from this node.
    Zone,
    Delay(Delay),

    // Too few members are present.
    /// Less than half of the known members are reachable.
    Minority,
    /// Neither seeds nor founders say how many members there are.
    UnstatedFounders,
    /// Too few writers are ready to store the first command, or to be the founders.
    Writers,
    /// It is for another member to lead, or to start a cluster.
    AnotherMember,
}

/// A wait that ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    /// Gives other members time to appear.
    Bootstrap,
    /// Gives other restores of the same backup time to appear.
    Restore,
    /// Gives programs time to recover by themselves.
    Recovery,
}

impl Decision {
    pub(super) fn blockers(&self) -> &[Blocker] {
        match &self.step {
            Step::Wait(blockers) => blockers,
            _ => &[],
        }
    }

    pub(super) fn waits_for(&self, blocker: Blocker) -> bool {
        self.blockers().contains(&blocker)
    }

    /// Returns true if the leader of a log without commands may accept one.
    pub(super) const fn allows_first_write(&self) -> bool {
        matches!(self.step, Step::Stay | Step::Conflict(..))
    }
}

/// Decides what a member does next. See the module documentation.
pub(super) fn decide(view: &View) -> Decision {
    if let Some(step) = joining::defer_restore(view) {
        return Decision { step, may_lead: false };
    }
    // A founder that has stepped down has nothing to lose, and acts as a learner does.
    let steps_down = waiting::founder_steps_down(view);
    let is_voter = view.own.holds && !steps_down;
    let step = joining::join(view, is_voter).unwrap_or_else(|| start_or_wait(view, is_voter));
    // GRP-130: a replica that has outlived a deletion stays in its lineage.
    Decision { step, may_lead: !steps_down && !view.replica.is_deleted_elsewhere }
}

fn start_or_wait(view: &View, is_voter: bool) -> Step {
    let own = &view.own;
    let unless_blocked = |blockers: Vec<Blocker>, step| {
        if blockers.is_empty() { step } else { Step::Wait(blockers) }
    };
    if is_voter && own.leads {
        if own.commands > 0 {
            return Step::Stay;
        }
        // GRP-91: only a new lineage id can record that a store which never joined takes precedence.
        if view.replica.needs_new_id && !view.waits.stores {
            return Step::Start(Origin::Empty);
        }
        return unless_blocked(waiting::first_write(view), Step::Stay);
    }
    if own.follows {
        return Step::Stay;
    }
    if let Some(blockers) = recovery::blockers(view) {
        return unless_blocked(blockers, Step::Start(Origin::OwnLog));
    }
    if is_voter {
        return Step::Stay;
    }
    unless_blocked(waiting::bootstrap(view), Step::Start(Origin::Empty))
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
