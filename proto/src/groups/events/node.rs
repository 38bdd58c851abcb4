//! The inputs and outputs that concern all groups of a node.

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use crate::{
    discovery::{MissingSeeds, SearchObstacles, known_data::KnownStore},
    groups::{DeletedLease, DeletionClaim, ProcessId, Tombstone},
    ids::PeerId,
};

/// The progress of the search for peers, which a `NodeCore` passes to its groups itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SearchInput {
    /// The node is searching its address sources (true), or has finished and has heard from the
    /// peers that it found (false). No group bootstraps during the search (GRP-56). If the driver
    /// never reports this, groups wait for the full bootstrap delay.
    Looking(bool),
    /// The node has not reached enough of its configured seeds, or has done so (`None`). No group
    /// bootstraps while seeds are missing (GRP-56).
    AwaitingSeeds(Option<MissingSeeds>),
    /// A peer has begun or ceased to refuse this node, which may change a status (GRP-99).
    #[doc(hidden)]
    Refusals,
    /// What may hide a cluster from the search. It delays a bootstrap (GRP-162).
    #[doc(hidden)]
    Obstacles(SearchObstacles),
    /// The processes of this host that run, and do not answer. A bootstrap awaits them (GRP-182).
    #[doc(hidden)]
    SilentProcesses(BTreeSet<PeerId>),
    /// The seeds have shown that the network was founded (DISC-82).
    #[doc(hidden)]
    Founded,
    /// The number of [`NodeOutput::ConfirmSeeds`] that enough seeds have answered. Once this is
    /// reported, each bootstrap waits for a further one (GRP-174).
    SeedsConfirmed(u64),
}

/// An input from the driver to all groups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeInput {
    /// The id of this run of the node. The driver responds to [`NodeOutput::CheckProcess`]. Report this
    /// before joining any group (GRP-140).
    Process(ProcessId),
    /// The response to a [`NodeOutput::CheckProcess`], if that run has certainly ended.
    ProcessEnded {
        /// The key of the node.
        peer: PeerId,
        /// The run that has ended.
        process: ProcessId,
    },
    /// Tombstones that the driver has stored. Report them before joining any group, and again
    /// whenever the driver has deleted a store that was not open (GRP-116).
    Tombstones(Vec<Tombstone>),
    /// The [`NodeOutput::IndexFloors`] that the driver has stored. Report them before joining any group.
    #[doc(hidden)]
    IndexFloors(Vec<DeletionClaim>),
    /// The leases that the driver has found after a
    /// [`DeletionOutput::ReplicaDeleted`](super::DeletionOutput::ReplicaDeleted), or has stored
    /// (GRP-149).
    #[doc(hidden)]
    DeletedLeases(Vec<DeletedLease>),
    /// The last [`NodeOutput::KnownStores`] that the driver has stored. Report it before joining any group.
    #[doc(hidden)]
    KnownStores(Vec<KnownStore>),
    /// The time that the node's shutdown has left. A handover that makes progress may use it instead
    /// of the default `leave_timeout` (GRP-24).
    LeaveWithin(Duration),
    /// The process is about to end. Every group closes in this step, and says so to its members.
    LeaveNow,
}

/// An output of all groups to the driver.
///
/// A driver that passes no [`NodeInput`], reports no search and does not support deletion may ignore
/// them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeOutput {
    /// Asks whether a run of another node has ended on this host. Needs [`NodeInput::Process`]. Each group
    /// asks by itself, and repeats that while it has no leader (GRP-140).
    CheckProcess {
        /// The key of the node.
        peer: PeerId,
        /// The run to check, or [`ProcessId::ALL`].
        process: ProcessId,
    },
    /// Asks the driver to read its address sources again, and then to report the end of the search with
    /// [`SearchEvent::Reading`](crate::discovery::SearchEvent::Reading). Only a driver that has
    /// reported a search gets this. An automatic recovery waits for the response (GRP-172).
    RepeatSearch,
    /// Asks for a sync with the seeds, and then for [`SearchInput::SeedsConfirmed`]. A node
    /// handles this itself.
    ConfirmSeeds,
    /// A peer says that these lineages were deleted. The driver passes each claim to the groups with
    /// its tag, and checks the stores that are not open (GRP-118).
    DeletionClaims {
        /// The peer that sent the claims.
        peer: PeerId,
        /// The claims for which this node has no tombstone.
        claims: Vec<DeletionClaim>,
    },
    /// Peers have told of higher indexes that deleted groups have used. The driver stores each claim in
    /// place of an earlier one with the same id (GRP-131).
    #[doc(hidden)]
    IndexFloors(Vec<DeletionClaim>),
    /// Leases that the driver should store beside those that it has found itself (GRP-151).
    #[doc(hidden)]
    DeletedLeases(Vec<DeletedLease>),
    /// A member of this node has commands for the first time. Only a driver that advertises this in the
    /// node's record gets it, and the next three outputs (GRP-164, GRP-166).
    #[doc(hidden)]
    HasCommands,
    /// The node's record should say from now on that the network was founded (DISC-82).
    #[doc(hidden)]
    Founded,
    /// The stores of departed peers that the node's record should list from now on (GRP-168).
    #[doc(hidden)]
    DepartedStores(Vec<KnownStore>),
    /// The stores of peers that the driver should save, in place of the earlier ones (GRP-169).
    #[doc(hidden)]
    KnownStores(Vec<KnownStore>),
}
