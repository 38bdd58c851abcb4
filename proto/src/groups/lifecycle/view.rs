//! The plain data from which a member's next step is decided. Timers appear as booleans.

use alloc::vec::Vec;
use core::time::Duration;

use super::Delay;
use crate::{
    groups::log_extent::LogExtent,
    ids::PeerId,
    raft::{Lineage, Membership, Position, ReplicaId},
};

/// All that a member knows about its group's life cycle.
#[derive(Clone, Debug)]
pub(in crate::groups) struct View {
    pub(in crate::groups) own: MemberState,
    /// The connected members that have not left.
    pub(in crate::groups) peers: Vec<MemberState>,
    pub(in crate::groups) replica: ReplicaState,
    pub(in crate::groups) waits: Waits,
    pub(in crate::groups) census: Census,
    /// The delay that has passed.
    pub(in crate::groups) elapsed: Option<Delay>,
    /// True if an operator has asked this member to start without the others.
    pub(in crate::groups) is_forced: bool,
}

/// The announced state of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) struct MemberState {
    pub(in crate::groups) peer: PeerId,
    pub(in crate::groups) can_vote: bool,
    pub(in crate::groups) is_durable: bool,
    /// The lineage whose log the member has.
    pub(in crate::groups) lineage: Option<Lineage>,
    /// True if the member's own log lists it as a voter.
    pub(in crate::groups) holds: bool,
    pub(in crate::groups) leads: bool,
    pub(in crate::groups) follows: bool,
    /// True if the member's lineage is not provisional (GRP-12).
    pub(in crate::groups) established: bool,
    /// True if the member's lineage has lost a split brain.
    pub(in crate::groups) is_stopped: bool,
    /// True if the member is a reader, or a diskless learner of durable voters.
    pub(in crate::groups) is_reader_copy: bool,
    /// The announced number of commands. It ranks lineages only by whether it is zero.
    pub(in crate::groups) commands: u64,
    /// The end of the log, while the member has no leader.
    pub(in crate::groups) end: Position,
    /// The lineage that the member's lineage was forked from.
    pub(in crate::groups) parent: Option<Lineage>,
    /// What it has inherited, if the log of the fork records that.
    pub(in crate::groups) inherited: Option<LogExtent>,
    /// How unwilling the member is to lead (GRP-143).
    pub(in crate::groups) reluctance: Duration,
}

impl MemberState {
    /// The state of a writer without a replica.
    pub(in crate::groups) fn empty(peer: PeerId) -> Self {
        Self {
            peer,
            can_vote: true,
            is_durable: false,
            lineage: None,
            holds: false,
            leads: false,
            follows: false,
            established: false,
            is_stopped: false,
            is_reader_copy: false,
            commands: 0,
            end: Position::default(),
            parent: None,
            inherited: None,
            reluctance: Duration::ZERO,
        }
    }

    pub(super) const fn has_leader(&self) -> bool {
        self.leads || self.follows
    }

    /// True if the member has commands that it will not give up for an empty cluster. A writer's copy
    /// counts, because `recover` can continue from it.
    pub(super) const fn keeps_commands(&self) -> bool {
        self.commands > 0 && (self.holds || self.can_vote)
    }
}

/// What a member knows about its replica, and does not announce.
#[derive(Clone, Debug, Default)]
pub(in crate::groups) struct ReplicaState {
    /// See [`LogExtent::last_write`].
    pub(in crate::groups) last_write: Position,
    pub(in crate::groups) quorum: Quorum,
    /// True if the group may continue without acknowledged writes.
    pub(in crate::groups) accepts_loss: bool,
    /// True if it may, or if this log holds only leases. It is set only beside another lineage.
    pub(in crate::groups) is_expendable: bool,
    /// The voters that have lost their replicas, if they are at least half of all and no command of
    /// this log has been acknowledged.
    pub(in crate::groups) abandoned_by: Vec<PeerId>,
    pub(in crate::groups) is_sole_voter: bool,
    /// True if the last decision did not let the member lead.
    pub(in crate::groups) has_stepped_down: bool,
    /// True if a store has failed to join since this lineage began, which its id does not show.
    pub(in crate::groups) needs_new_id: bool,
    pub(in crate::groups) is_deleted_elsewhere: bool,
    /// True if the leader of this lineage runs from an older copy of its storage.
    pub(in crate::groups) has_stale_leader: bool,
    /// The parent of a restored lineage that has not been used, and has no leader or has stopped.
    pub(in crate::groups) unused_restore: Option<Lineage>,
    /// The restored lineage that replaces this one, whose commands add no content (STORE-96).
    pub(in crate::groups) replaced_by: Option<Lineage>,
}

/// The evidence that a cluster may exist out of reach. GRP-56 says what ends each wait.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct Waits {
    /// The member has lost storage with commands, or has seen an established lineage.
    pub(in crate::groups) knows_cluster: bool,
    /// The network is said to exist, but no node in sight has stored commands, or this group had some.
    pub(in crate::groups) network: bool,
    /// Seeds are missing, or an obstacle may hide a cluster from the search (GRP-162).
    pub(in crate::groups) seeds: bool,
    pub(in crate::groups) search: bool,
    /// Other hosts may exist, and neither seeds nor founders are set (GRP-180).
    pub(in crate::groups) unstated_founders: bool,
    pub(in crate::groups) stores: bool,
    pub(in crate::groups) zone: bool,
    /// A peer has advertised the group or had its data, and has no bond.
    pub(in crate::groups) members: bool,
    /// Such a peer is still in the catalog.
    pub(in crate::groups) handshakes: bool,
    /// A member that could have a vote is neither connected nor proven dead.
    pub(in crate::groups) possible_voters: bool,
    /// No search has begun and ended since a recovery became possible (GRP-172).
    pub(in crate::groups) fresh_search: bool,
    /// Too few seeds have answered since a bootstrap became possible (GRP-174).
    pub(in crate::groups) seed_confirmation: bool,
}

/// The numbers of members that may vote. Only those of GRP-171 count, which may omit this member.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct Census {
    /// Those that are connected or have just been, including this member.
    pub(in crate::groups) reachable: usize,
    pub(in crate::groups) unreachable: usize,
    /// Further peers that are awaited.
    pub(in crate::groups) awaited: usize,
    /// This member, and those that have caught up with it as their leader.
    pub(in crate::groups) ready: usize,
    /// True while a roll call has yet to show whether those are alive.
    pub(in crate::groups) is_calling_roll: bool,
    /// True if the connected writers do not include the founders.
    pub(in crate::groups) lacks_founders: bool,
}

/// What has become of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Fate {
    Connected,
    Unknown,
    /// The replica was in memory, and is proven to have ended.
    Dead,
    /// The peer is connected without the disk that it had.
    LostDisk,
}

impl Fate {
    pub(in crate::groups) const fn is_gone(self) -> bool {
        matches!(self, Self::Dead | Self::LostDisk)
    }
}

/// Whether the voters in a member's log can elect a leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::groups) enum Quorum {
    Connected,
    /// They can if silent voters return.
    #[default]
    Possible,
    /// They never can.
    Lost {
        has_survivor: bool,
        has_lost_disk: bool,
    },
}

impl Quorum {
    pub(in crate::groups) fn of(
        membership: &Membership,
        fate: impl Fn(&ReplicaId) -> Fate,
    ) -> Self {
        let is_gone = |id: &ReplicaId| fate(id).is_gone();
        if membership.has_majority(|id| fate(id) == Fate::Connected, is_gone) {
            return Self::Connected;
        }
        if membership.voters.is_empty() || membership.has_majority(|it| !is_gone(it), is_gone) {
            return Self::Possible;
        }
        let voters = membership.replicas();
        Self::Lost {
            has_survivor: !voters.iter().all(is_gone),
            has_lost_disk: voters.iter().any(|id| fate(id) == Fate::LostDisk),
        }
    }
}
