//! Descriptions of backups, their groups and progress.

use mosaik_proto::{
    NetworkId, PeerId,
    groups::Index,
    ids::GroupId,
    raft::{Kind, Lineage, LogIndex, Membership, Run, Term},
    time::UnixMillis,
    wire,
};

use super::item::{GroupHeader, Item};

/// The contents of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Manifest {
    /// When the backup began.
    pub created: UnixMillis,
    /// The node that was backed up, if its directory names it.
    pub peer: Option<PeerId>,
    /// The groups, ordered by id.
    pub groups: Vec<GroupInfo>,
    /// The size of the file.
    pub bytes: u64,
}

/// A group in a data directory or a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupInfo {
    /// The id of the group.
    pub id: GroupId,
    /// The declared name, if it was recorded. May contain any character.
    pub name: Option<String>,
    /// The network of the member, if it was recorded.
    pub network: Option<NetworkId>,
    /// The cluster of the member; `None` if it has not joined one yet.
    pub lineage: Option<Lineage>,
    /// The member's Raft term.
    pub term: Term,
    /// The voters according to the end of the log.
    pub voters: Vec<PeerId>,
    /// The last command in the log.
    pub last: Index,
    /// The last command that is known to be committed. The actual commit index may be higher.
    pub committed: Index,
    /// The size of the snapshot and the entries after it.
    pub bytes: u64,
    /// True for an eventual collection. It has no cluster and no voters, and its indexes count
    /// local log records.
    pub eventual: bool,
    /// True if the latest configuration is joint, or not known to be committed.
    pub(crate) is_changing_voters: bool,
}

impl GroupInfo {
    pub(super) fn new(header: &GroupHeader) -> Self {
        let GroupHeader { id, about, base, term, .. } = header;
        let eventual = header.is_eventual();
        Self {
            id: *id,
            name: about.name().map(str::to_owned),
            network: about.network,
            lineage: Some(base.lineage).filter(|it| *it != Lineage::default() && !eventual),
            term: *term,
            voters: peers(&base.membership),
            last: Index(base.commands),
            committed: Index(base.commands),
            bytes: 0,
            eventual,
            is_changing_voters: base.membership.is_joint(),
        }
    }

    /// Updates the summary with the next entries of a log that is committed up to `committed`.
    pub(super) fn append(&mut self, run: &Run, committed: LogIndex) {
        self.bytes += run.data.len() as u64;
        self.last.0 += run.commands();
        if self.eventual {
            self.committed = self.last;
        } else if run.first <= committed {
            let uncommitted = run.end().index.0.saturating_sub(committed.0);
            self.committed = Index(self.last.0.saturating_sub(uncommitted));
        }
        if run.kind == Kind::Membership
            && let Ok(membership) = wire::decode(&run.data)
        {
            self.voters = peers(&membership);
            self.is_changing_voters = membership.is_joint() || run.first > committed;
        }
    }
}

fn peers(membership: &Membership) -> Vec<PeerId> {
    let mut peers: Vec<_> = membership.replicas().iter().map(|id| id.peer).collect();
    peers.dedup();
    peers
}

/// Collects a [`GroupInfo`] for each group in a stream of items.
#[derive(Default)]
pub(super) struct Summary {
    pub(super) groups: Vec<GroupInfo>,
    committed: LogIndex,
}

impl Summary {
    pub(super) fn add(&mut self, item: &Item) {
        match (item, self.groups.last_mut()) {
            (Item::Group(header), _) => {
                self.committed = header.committed;
                self.groups.push(GroupInfo::new(header));
            }
            (Item::Chunk(_), Some(group)) => group.bytes += item.bytes(),
            (Item::Run(run), Some(group)) => group.append(run, self.committed),
            (Item::Types(_), _) | (_, None) => {}
        }
    }
}

/// The progress of one phase. Reported often; the last report of a phase has `done == total`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The current phase.
    pub phase: Phase,
    /// Bytes of the source that were processed.
    pub done: u64,
    /// Bytes of the source when the phase began.
    pub total: u64,
}

/// A phase of a backup or restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Writing a backup.
    Saving,
    /// Checking a backup.
    Verifying,
    /// Writing the storage of the new cluster.
    Restoring,
}
