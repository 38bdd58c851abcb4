//! Requests and responses. CBOR keeps the field names, so later versions can add fields that have a default.

use std::{collections::BTreeMap, time::Duration};

use futures_util::FutureExt;
use mosaik_proto::{
    PeerId,
    groups::{Blocked, Member},
    ids::GroupId,
    raft::Lineage,
};
use serde::{Deserialize, Serialize};

use super::explanation;
use crate::{
    backup::confirmation::{Confirmation, DISK_FAILED},
    groups::{
        admin::Admin,
        audit::{DataAtRisk, Elsewhere},
        member::view::View,
    },
    repair::NOT_OPEN,
};

/// The addresses of nodes, each as `IP:PORT` or `tcp://IP:PORT`.
pub type Addresses = BTreeMap<PeerId, Vec<String>>;

/// What a command asks of a node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Request {
    /// The operations, which run concurrently.
    pub operations: Vec<(GroupId, Operation)>,
    /// The time that each operation may take.
    pub timeout: Duration,
    /// The groups whose redundancy is to be checked. The results follow those of the operations.
    pub checks: Vec<GroupId>,
    /// True if the operations retire the whole node, which then stops serving its functions.
    pub retires_node: bool,
    /// The check of the node's closed stores, which runs last.
    pub audit: Option<Scope>,
    /// The inode of the directory that the command has named, if another one shares its control files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<u64>,
}

/// The command for which a node checks its closed stores.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Scope {
    /// `mosaik retire`.
    Retirement,
    /// `mosaik groups --wait redundant`.
    Redundancy,
    /// `mosaik backup`.
    Backup,
}

/// The result of a check of a node's closed stores.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Findings {
    /// The groups for which the command has to fail, or of which a backup has to warn.
    pub risks: Vec<DataAtRisk>,
    /// The CLI of 0.2.0 requires this field, but does not read it.
    #[serde(skip_deserializing)]
    pub elsewhere: [PeerId; 0],
    /// True while the program is expected to open more groups after its start.
    pub is_starting: bool,
    /// The nodes that have groups, open or closed, which this node lacks.
    pub missing: BTreeMap<PeerId, Elsewhere>,
}

/// An operation on one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Waits until this member's storage has every write that was acknowledged before the request.
    Sync,
    /// Compacts a group or an eventual collection; see [`Admin::compact`].
    Compact,
    /// Removes an unreachable voter; see [`Admin::remove_member`].
    RemoveMember(PeerId),
    /// Forces a new cluster after quorum was lost; see [`Admin::recover`].
    Recover(Vec<PeerId>),
    /// Resolves a split brain by joining the other cluster; see [`Admin::yield_to`].
    Yield(Lineage),
    /// Transfers leadership; see [`Admin::transfer`].
    Transfer(Option<PeerId>),
    /// Removes this node from the group permanently; see [`Admin::retire`].
    Retire,
    /// Deletes the group on all members, if this member is still in the given cluster; see
    /// [`Admin::delete_group`].
    Delete(Option<Lineage>),
    /// Deletes the collections of this name in a store.
    DeleteCollection(String),
    /// Sets the storage of a closed group aside, under a name with this time in milliseconds.
    Forget(u64),
    /// Checks the files of a group or an eventual collection, and repairs them from memory.
    Repair,
}

/// The response to a request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Response {
    /// The result of each operation, in order.
    pub results: Vec<Result<(), FailureReason>>,
    /// The groups that are open after the operations.
    pub groups: Vec<GroupState>,
    /// Set if the closed stores were checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<Findings>,
    /// The addresses of the members that the node sees.
    pub addresses: Addresses,
    /// The names that those members declare, not escaped.
    pub names: BTreeMap<PeerId, String>,
    /// What quorums have confirmed for [`Operation::Sync`].
    pub confirmations: Vec<Confirmation>,
    /// The eventual collections that are open.
    pub replicas: Vec<ReplicaState>,
}

/// Why an operation has failed.
///
/// It is encoded as its text, which is all that 0.2.0 sends and reads. The texts of the variants are
/// therefore part of the protocol, and cannot be reworded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(from = "String", into = "String")]
pub enum FailureReason {
    /// The member's disk is full or has failed, so waiting for a quorum does not help.
    #[error("{}", DISK_FAILED)]
    DiskFailed,
    /// The node does not have the group open.
    #[error("{}", NOT_OPEN)]
    NotOpen,
    /// A reason that commands only print, not escaped.
    #[error("{0}")]
    Other(String),
}

impl From<String> for FailureReason {
    fn from(text: String) -> Self {
        match text.as_str() {
            DISK_FAILED => Self::DiskFailed,
            NOT_OPEN => Self::NotOpen,
            _ => Self::Other(text),
        }
    }
}

impl From<FailureReason> for String {
    fn from(reason: FailureReason) -> Self {
        reason.to_string()
    }
}

/// What the files of an open eventual collection do not show.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaState {
    /// The id of the collection.
    pub id: GroupId,
    /// See [`GroupState::warning`].
    pub warning: Option<String>,
    /// See [`GroupState::full_members`].
    pub full_members: Vec<PeerId>,
    /// See [`GroupState::behind_for_memory`].
    pub behind_for_memory: Vec<PeerId>,
}

/// A member's view of its group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupState {
    /// The id of the group.
    pub id: GroupId,
    /// The declared name, not escaped.
    pub name: Option<String>,
    /// The type of the state machine, if the group is open, has no name and is not in a zone.
    pub type_name: Option<String>,
    /// The cluster that the member belongs to.
    pub lineage: Option<Lineage>,
    /// The leader, if one is known.
    pub leader: Option<PeerId>,
    /// The index of the last write that is known to be committed.
    pub committed: u64,
    /// The index of the last write in the log.
    pub last: u64,
    /// The voters, then the other known members.
    pub members: Vec<MemberState>,
    /// The health of the group.
    pub condition: Condition,
    /// The lineage of the other cluster in a split brain.
    #[serde(rename = "rival")]
    pub other_cluster: Option<Lineage>,
    /// The reason why the member is offline, not escaped.
    pub blocked: Option<String>,
    /// A condition that needs attention although the member is online, not escaped.
    pub warning: Option<String>,
    /// See [`Admin::full_members`].
    pub full_members: Vec<PeerId>,
    /// See [`Admin::behind_for_memory`].
    pub behind_for_memory: Vec<PeerId>,
}

/// A member of a group.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct MemberState {
    /// The member's node.
    pub id: PeerId,
    /// Whether the member is a voter.
    pub voter: bool,
    /// Whether the member is connected, if that is known.
    pub reachable: Option<bool>,
}

/// The health of a group, from which the CLI chooses the operation to suggest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// Online, and able to lose any one voter, as far as the member knows without a check.
    Redundant,
    /// The member is online, but the loss of one voter could cost the quorum.
    Online,
    /// Too many voters are unreachable or have lost their storage.
    NoQuorum,
    /// The member waits for nodes that may have the group's data.
    Waiting,
    /// Another cluster of this group continues, and this one rejects writes.
    ReadOnly,
    /// The group is on disk, but not open.
    Closed,
    /// The storage belongs to an eventual collection, which has no quorum to operate on.
    Eventual,
    /// The member keeps writes that the connected leader lacks, and so does not follow it.
    Diverged,
    /// Offline for another reason, such as an election.
    #[serde(other)]
    Offline,
}

impl Request {
    /// Says what may have happened if no response arrives.
    pub fn possible_effect(&self) -> &'static str {
        if self.operations.iter().all(|(_, operation)| *operation == Operation::Sync) {
            "nothing was changed"
        } else {
            "the operation may have taken effect"
        }
    }
}

impl GroupState {
    pub(super) fn of(admin: &Admin) -> Self {
        let status = admin.status();
        let voter = |it: &Member| MemberState {
            id: it.replica.peer,
            voter: true,
            reachable: Some(it.linked),
        };
        let mut members: Vec<_> = status.voters.iter().map(voter).collect();
        for &id in status.bonds.iter().chain([&admin.member.me]) {
            if !status.voters.iter().any(|it| it.replica.peer == id && it.linked) {
                members.push(MemberState { id, voter: false, reachable: Some(true) });
            }
        }
        let condition = match status.blocked {
            Some(
                Blocked::NoQuorum { .. }
                | Blocked::NeedsRecovery { .. }
                | Blocked::DeletedElsewhere { .. },
            ) => Condition::NoQuorum,
            Some(
                Blocked::HistoryAway { .. }
                | Blocked::AwaitingNetwork
                | Blocked::AwaitingSeeds(_)
                | Blocked::AwaitingDht { .. }
                | Blocked::AwaitingStores { .. }
                | Blocked::Copied { .. }
                | Blocked::OutsideZone
                | Blocked::UnstatedFounders
                | Blocked::NameTaken
                | Blocked::AwaitingMembers(_),
            ) => Condition::Waiting,
            Some(Blocked::Stopped(_)) => Condition::ReadOnly,
            Some(Blocked::OtherCluster { .. }) => Condition::Diverged,
            _ if admin.member.published.view.read(View::seems_redundant) => Condition::Redundant,
            _ if admin.when().online().now_or_never().is_some() => Condition::Online,
            _ => Condition::Offline,
        };
        let other_cluster = match status.blocked {
            Some(
                Blocked::Stopped(lineage)
                | Blocked::Conflict(lineage)
                | Blocked::OtherCluster { lineage, .. },
            ) => Some(lineage),
            _ => None,
        };
        Self {
            id: *admin.id(),
            name: admin.name().map(str::to_owned),
            type_name: admin.member.settings.type_name().filter(|_| admin.name().is_none()),
            lineage: status.lineage,
            leader: status.leader,
            // The status is not published for every write.
            committed: admin.member.published.applied.read(|at| at.index()).max(status.committed).0,
            last: admin.member.published.log.read(|at| at.index()).max(status.log.index()).0,
            members,
            condition,
            other_cluster,
            blocked: explanation::blocked(&admin.member, &status),
            warning: explanation::warning(&admin.member, &status),
            full_members: admin.full_members(),
            behind_for_memory: admin.behind_for_memory(),
        }
    }

    /// Whether the member accepts writes.
    #[must_use]
    pub const fn is_online(&self) -> bool {
        matches!(self.condition, Condition::Redundant | Condition::Online)
    }

    /// Returns the members that are voters.
    pub fn voters(&self) -> impl Iterator<Item = &MemberState> {
        self.members.iter().filter(|member| member.voter)
    }

    /// The voters that are known to be unreachable.
    #[must_use]
    pub fn missing(&self) -> Vec<PeerId> {
        self.voters().filter(|it| it.reachable == Some(false)).map(|it| it.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::FailureReason;

    #[test]
    fn failure_reasons_keep_the_texts_of_released_nodes() {
        for (reason, text) in [
            (FailureReason::DiskFailed, "cannot sync the log: a full or failed disk"),
            (FailureReason::NotOpen, "the group is not open on this node"),
            (FailureReason::Other("timed out".into()), "timed out"),
        ] {
            assert_eq!(FailureReason::from(text.to_owned()), reason);
            assert_eq!(String::from(reason), text);
        }
    }
}
