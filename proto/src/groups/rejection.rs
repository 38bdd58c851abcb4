//! The reasons for which commands are rejected.

use crate::support::refusals::Refusal;

/// The reason why a command was rejected. Nothing changed, and it will not be applied later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// No leader was reachable before the command timed out.
    #[error("timed out waiting for a leader")]
    Offline,
    /// This member left the group, or its node shut down.
    #[error("this member has left the group")]
    Closed,
    /// This member's storage cannot be opened. Use another member, or fix the fault reported in
    /// [`Blocked::StoreFailed`](super::Blocked::StoreFailed).
    #[error(
        "this member's storage cannot be opened; use another member, or see the group's status"
    )]
    StoreFailed,
    /// This member may not write.
    #[error("this member is read-only")]
    ReadOnly,
    /// The log has reached its size limit and cannot be compacted by a snapshot.
    #[error("the log is full")]
    LogFull,
    /// The required initial members have not all joined.
    #[error("not all initial members (founders) have joined yet")]
    Founders,
    /// This member left the lineage in which the command was submitted.
    #[error("this member discarded its log to join another cluster of the same group")]
    Superseded,
    /// This member's timing is invalid; see [`Blocked::Timing`](super::Blocked::Timing).
    #[error("this member's timing configuration is invalid; see the group's status")]
    Timing,
    /// This member's lineage lost a split brain and is read-only; see
    /// [`Blocked::Stopped`](super::Blocked::Stopped).
    #[error(
        "split brain detected: this replica is read-only; check which side has the data to keep, and \
         run `mosaik recover --group NAME` (or call `recover`) to make this one win, or `mosaik yield` \
         (or call `yield_to`) to discard its writes"
    )]
    Conflict,
    /// [`limits::COMMANDS_QUEUED_BYTES`](crate::limits::COMMANDS_QUEUED_BYTES) of writes are queued on this
    /// node. Later writes are refused too, until a caller has received this error.
    #[error(
        "the write queue is full ({} MiB), and writes since the overflow were refused too; await writes before issuing more",
        crate::limits::COMMANDS_QUEUED_BYTES >> 20
    )]
    QueueFull,
    /// This node could not open the group: see [`Blocked::TooManyGroups`](super::Blocked::TooManyGroups).
    #[error(
        "this node has no room for another group or collection; close some, or combine collections in a Store"
    )]
    TooManyGroups,
    /// The command timed out while the member was [`Blocked::Refused`](super::Blocked::Refused).
    #[error("cannot connect to a seed or member: {}", .0.advise())]
    NotAdmitted(Refusal),
    /// The command of a non-voting member timed out, and no voting member has been discovered.
    #[error(
        "no voting member of this group or collection was found; start one, or check the name or key and the types against `mosaik top`"
    )]
    NoMembers,
    /// The group was deleted. A command that was in flight has no lasting effect.
    #[error("the group or collection was deleted; open it again to start an empty one")]
    Deleted,
    /// The write adds data, and the disk of this node, or those of too many voters, would then have no
    /// room to compact. Removals are still accepted.
    #[error(
        "no space left for more data on the disk of this node or of the voters; remove entries or free some space"
    )]
    DiskFull,
    /// The write adds data, and this node or another member is too close to its memory limit for it and
    /// the writes before it. Removals are still accepted. The log and `last_full_member()` name the member.
    #[error(
        "no memory left for more data on this node or on another member; remove entries or raise the memory limit"
    )]
    MemoryFull,
    /// This handle has a `require`, `require_ticket` or zone that the node's open member lacks.
    #[error(
        "this node already has the group or collection open without this handle's `require` or `require_ticket`; give the first handle the same requirements, or clone that handle"
    )]
    OtherRequirements,
    /// The group is new, and this node could not tell whether other hosts start it too; see
    /// [`Blocked::UnstatedFounders`](super::Blocked::UnstatedFounders).
    #[error(
        "this node may meet other hosts but has no seeds, so it starts a new group only with founders; \
         set `with_founders` or MOSAIK_FOUNDERS to a majority of the members (1 for a single node), or \
         give all nodes the same seeds (`with_bootstrap`)"
    )]
    UnstatedFounders,
    /// The command timed out while the group waited to bootstrap. A retry succeeds once the wait has ended.
    #[error(
        "the group has not started, because it waits for {0}. The log, `status().blocked` and `mosaik \
         why` have the details"
    )]
    Awaiting(Awaited),
    /// The collection is not created; see [`Blocked::NameTaken`](super::Blocked::NameTaken).
    #[error(
        "the collection is not created, because a node has data of other types under its name; `mosaik \
         top` shows them, or `mosaik groups` on a node where they are closed. If a type was renamed, use \
         `CollectionConfig::with_renamed_type`; otherwise migrate to a new name as \
         docs/guides/changing-types.md describes, or delete the old collection"
    )]
    NameTaken,
}

/// What a group without writes waits for. Its [`Blocked`](super::Blocked) status has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Awaited {
    /// See [`Blocked::AwaitingSeeds`](super::Blocked::AwaitingSeeds).
    #[error("its seeds; start or reconnect them, or remove those that are gone from the list")]
    Seeds,
    /// See [`Blocked::AwaitingStores`](super::Blocked::AwaitingStores).
    #[error(
        "a node that has its data on disk; open it there or, if that data is lost, run `mosaik recover \
         --group NAME` (or call `recover`)"
    )]
    Stores,
    /// See [`Blocked::AwaitingMembers`](super::Blocked::AwaitingMembers).
    #[error(
        "a member or a suspended process of this host that may have its data; reconnect, resume or \
         end it, or run `mosaik recover --group NAME` (or call `recover`)"
    )]
    Members,
    /// See [`Blocked::AwaitingNetwork`](super::Blocked::AwaitingNetwork).
    #[error(
        "the existing network (`with_existing_network`); start a node that has data, or run `mosaik \
         recover --group NAME` (or call `recover`)"
    )]
    Network,
    /// See [`Blocked::OutsideZone`](super::Blocked::OutsideZone).
    #[error("a valid ticket for its zone; give this node one")]
    Zone,
    /// See [`Blocked::AwaitingDht`](super::Blocked::AwaitingDht).
    #[error("the DHT; check that UDP traffic reaches its bootstrap nodes")]
    Dht,
}
