//! Facts that a host may tell groups beside its inputs, and reports that it may take beside their outputs.
//!
//! A host need not tell any, so this vocabulary may grow, which the one of inputs may not.

use alloc::{string::String, sync::Arc, vec::Vec};
use core::time::Duration;

use super::{Index, Schema};
use crate::{
    ids::{GroupId, PeerId, RequestId},
    raft::{Lineage, Position},
    trace::Spans,
};

/// Something that a host knows and groups should.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fact {
    /// The node is searching its address sources (true), or has finished and has heard from the peers
    /// that it found (false). No group bootstraps during the search (GRP-56). A host that never reports
    /// this has no address sources, and its groups wait for the full bootstrap delay.
    Looking(bool),
    /// The node has not reached enough of its configured seeds, or has done so (`None`). No group
    /// bootstraps while seeds are missing (GRP-56).
    AwaitingSeeds(Option<MissingSeeds>),
    /// Sets the options of this member. Takes effect any time after [`Input::Join`](super::Input::Join).
    Options {
        /// The group.
        group: GroupId,
        /// The new options.
        options: MemberOptions,
    },
    /// The last [`Report::Committed`] that the host stored, passed back after
    /// [`Input::Loaded`](super::Input::Loaded). Ignored unless the log contains that entry (GRP-64).
    Committed {
        /// The group.
        group: GroupId,
        /// The stored commit point.
        point: CommitPoint,
    },
    /// The operator removes an unreachable voter. Works on any member, and needs a quorum (GRP-63).
    RemoveVoter {
        /// The group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
        /// The voter to remove.
        peer: PeerId,
    },
    /// The state machine asks whether a writer is alive, and gets a [`Report::Silence`] (COL-05).
    Probe {
        /// The group.
        group: GroupId,
        /// The writer.
        peer: PeerId,
    },
    /// Asks whether all voters are reachable, and no member runs a released version (COL-11).
    CheckUpgraded {
        /// The group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
    },
    /// Whether the log and the snapshots hold data that released versions cannot read. If so, members
    /// that run such a version are not replicated to (COL-12).
    RequireUpgraded {
        /// The group.
        group: GroupId,
        /// True if they do.
        required: bool,
    },
    /// The files of an earlier store of this member were set aside, because they were damaged or older
    /// than what others had seen of them. Said before each [`Input::Loaded`](super::Input::Loaded) for as
    /// long as the files are there: the member founds no history then (GRP-55).
    SetAside {
        /// The group whose store it was.
        group: GroupId,
        /// What is known of the store.
        store: SetAside,
    },
    /// Members of earlier versions know a group under another id
    /// ([`GroupKey::group_id`](super::GroupKey::group_id)), which our entry lists as well (GRP-01). Said
    /// before the group is joined, and forgotten when it was left.
    FormerId {
        /// The group.
        group: GroupId,
        /// The id that earlier versions have for the group.
        former: GroupId,
    },
    /// The types of a group can change between deployments. Members with other versions of them know
    /// the group as `family`, which our entry lists as well (GRP-81). Said before the group is joined.
    Schema {
        /// The group.
        group: GroupId,
        /// The id that all versions of the types share.
        family: GroupId,
        /// The structure of this member's version.
        schema: Arc<Schema>,
    },
    /// Commands of this node are traced (TRC-04). Said before their [`Input::Execute`](super::Input::Execute).
    Spans {
        /// The group.
        group: GroupId,
        /// The spans, by the numbers that the host gives its commands.
        spans: Spans,
    },
}

/// Something that groups know and a host may want to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// Commands that are about to be applied are traced (TRC-04).
    Spans {
        /// The group.
        group: GroupId,
        /// The spans, by the places of their commands.
        spans: Spans,
    },
    /// The response to a [`Fact::Probe`].
    Silence {
        /// The group.
        group: GroupId,
        /// The writer.
        peer: PeerId,
        /// The time without data from it, since the start of an unbroken series of probes.
        silence: Duration,
    },
    /// A member with an incompatible schema has the group's data or leads it (GRP-82).
    SchemaMismatch {
        /// The group.
        group: GroupId,
        /// The difference, for an operator.
        why: String,
        /// True if this member takes no further part: the host should stop advertising the group.
        /// False if it has data of its own and continues separately.
        withdrawn: bool,
    },
    /// The commit index of a durable member advanced. A host that stores it, which needs no fsync, can
    /// serve local reads after a restart without a quorum (GRP-64). Reports are rate-limited.
    Committed {
        /// The group.
        group: GroupId,
        /// The commit point to store.
        point: CommitPoint,
    },
}

/// A log entry that is committed, and durable on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPoint {
    /// The lineage of the log.
    pub lineage: Lineage,
    /// The term and log index of the entry.
    pub position: Position,
}

/// Options of a member beyond its [`GroupConfig`](super::GroupConfig). All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberOptions {
    /// The member may write even while it cannot vote (GRP-62).
    pub writes_without_vote: bool,
    /// A durable member gives up its vote whenever it leaves, as an in-memory member does (GRP-24).
    pub retires_on_leave: bool,
}

/// The configured seeds that a node has not reached yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingSeeds {
    /// Seeds that have admitted this node, including the node itself if it is a seed.
    pub reached: usize,
    /// Seeds that it has to reach.
    pub needed: usize,
    /// The other seeds, as they were configured.
    pub missing: Vec<String>,
}

/// A store that cannot be used and was not deleted either.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The place of the store's files, in words for an operator.
    pub files: String,
    /// The last command that the store is known to have held; `None` if that cannot be read.
    pub reached: Option<Index>,
}

impl SetAside {
    /// A store whose files are there, and which is known to have held commands up to `reached`.
    #[must_use]
    pub const fn new(files: String, reached: Option<Index>) -> Self {
        Self { files, reached }
    }

    /// True if commands may have been lost with the store.
    pub(super) fn had_commands(&self) -> bool {
        self.reached != Some(Index(0))
    }
}
