//! Requests of an operator or a handle, and figures for monitoring.

use crate::{
    discovery::Abilities,
    groups::Index,
    ids::{PeerId, RequestId},
};

/// A request of an operator or a handle. Each with a request id ends with
/// [`Output::Reply`](super::Output::Reply).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminInput {
    /// The operator removes an unreachable voter. Works on any member, and needs a quorum (GRP-63).
    RemoveVoter {
        /// The id of the request.
        request: RequestId,
        /// The voter to remove.
        peer: PeerId,
    },
    /// Asks whether the group can lose any one voter, counting only those that store something
    /// after this request (GRP-73). Before the first command, it asks for three such writers.
    CheckRedundancy(RequestId),
    /// Asks the leader to skip command indexes, so that later commands get higher ones than `index`
    /// (STORE-36). The reply comes when the entry is appended, not when it is committed.
    SkipPast {
        /// The id of the request.
        request: RequestId,
        /// The last index to skip.
        index: Index,
    },
    /// Asks whether all voters and connected members are known to have these abilities (QUE-21).
    CheckAbilities {
        /// The id of the request.
        request: RequestId,
        /// The abilities that a command will require.
        abilities: Abilities,
    },
    /// Asks for a snapshot on all members. The reply comes when this member's is durable (GRP-110).
    Compact(RequestId),
    /// Like [`Input::Recover`](super::Input::Recover) on a member that waits for lost data, but the
    /// driver has a part of that data. If the request succeeds,
    /// [`StorageOutput::Salvage`](super::StorageOutput::Salvage) follows (STORE-86).
    Salvage(RequestId),
    /// The last handle of a member in memory was dropped. The response is [`AdminOutput::Kept`] or
    /// [`AdminOutput::Dispensable`] (GRP-147).
    #[doc(hidden)]
    Released,
    /// A released member has a handle again.
    #[doc(hidden)]
    Reopened,
}

/// Figures for monitoring, which a driver may ignore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminOutput {
    /// Figures for monitoring changed. This is rate-limited like the status (GRP-27).
    Health {
        /// The voters that are connected and store entries, as far as this member knows (GRP-72).
        usable_voters: usize,
        /// The log entries that are known to be committed and have not reached the state machine.
        lag: u64,
    },
    /// This member has begun or ceased to lead a group without commands that lacks only its
    /// founders (GRP-126).
    Founders {
        /// True while the founders are all that the group waits for.
        are_awaited: bool,
        /// True if the founders are awaited, and an earlier group of this name was deleted.
        follows_deletion: bool,
    },
    /// A change of the voters has begun or ended in this member's log (GRP-120).
    MembershipChange {
        /// True while the latest configuration is joint, or not known to be committed.
        is_pending: bool,
    },
    /// This member closes, and no other is known to keep its writes (GRP-148).
    NotHandedOver,
    /// A released member stays, because its replica may be the only one with the writes (GRP-147).
    #[doc(hidden)]
    Kept,
    /// A released member has nothing to keep, and closes at [`Input::Leave`](super::Input::Leave).
    #[doc(hidden)]
    Dispensable,
}
