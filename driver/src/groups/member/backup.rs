//! Support for backup and restore in running groups: flushing to disk and reporting a restore.

use std::{pin::pin, sync::Arc};

use futures_util::future::{Either, join_all, select};
use mosaik_proto::{
    discovery::StoredGroup,
    groups::{Blocked, Index, Notice, Output, Status},
    ids::GroupId,
    inspect::{Membership, Role, Topic},
    internal::admission::Account,
    limits,
};

use super::LocalMember;
use crate::{
    backup::confirmation::{Confirmation, DISK_FAILED, Flushed},
    groups::{
        client::read_barrier::{self, SyncError},
        persist::stored_groups,
        registry::Registry,
    },
};

const NOT_SYNCED: &str =
    "cannot sync the log: no quorum, a lost split brain, or a full or failed disk";

impl LocalMember {
    /// Raises [`Notice::Restored`] if the store that was just loaded comes from a backup or a copy.
    pub(crate) fn report_restore(&self) {
        if let Some(through) = self.store.take_restored() {
            self.output(Output::Notice(Notice::Restored { through }));
        }
    }

    /// Waits until every write acknowledged so far, by any member, is on this member's disk. Returns
    /// an index that covers them, or `None` if the group lacks its founders.
    async fn flush(&self) -> Result<Option<Index>, &'static str> {
        if let Some(registration) = &self.store.registration {
            registration.repair_files().await;
        }
        let index = read_barrier::index_unless_new(&self.callers).await;
        if matches!(index, Err(SyncError::Unavailable(Blocked::StoreFailed(_))))
            || self.store.space.read(Account::is_postponing)
        {
            return Err(DISK_FAILED);
        }
        let index = index.map_err(|_| NOT_SYNCED)?;
        // A member may apply entries that only the others have written yet.
        self.store.flushed().await.then_some(index).ok_or(NOT_SYNCED)
    }
}

impl Registry {
    /// STORE-24: brings the stores of all groups up to date, and returns the results of those that succeed.
    pub(crate) async fn backup_barrier(&self) -> Vec<Flushed> {
        let flushes = self.members().into_iter().map(|member| async move {
            let timed_out = self.shared.background.sleep(limits::BACKUP_BARRIER);
            match select(pin!(self.flush(&member)), timed_out).await {
                Either::Left((flushed, _)) => flushed.ok(),
                Either::Right(_) => None,
            }
        });
        join_all(flushes).await.into_iter().flatten().collect()
    }

    /// STORE-24: brings the store of one group up to date.
    pub(crate) async fn flush(&self, member: &LocalMember) -> Result<Flushed, &'static str> {
        if !member.settings.durable {
            return Ok(Flushed::Unconfirmed);
        }
        let id = *member.id();
        let index = member.flush().await?;
        let status = member.published.view.read(|view| Arc::clone(&view.status));
        if self.split_brain_warning(id, &status).await.is_some() {
            return Ok(Flushed::Unconfirmed);
        }
        let index = match status.blocked {
            Some(Blocked::Conflict(_) | Blocked::AwaitingStores { .. }) => {
                return Ok(Flushed::Unconfirmed);
            }
            Some(
                Blocked::AwaitingSeeds(_)
                | Blocked::AwaitingDht { .. }
                | Blocked::AwaitingMembers(_),
            ) => None,
            _ => index,
        };
        Ok(match index {
            Some(Index(index)) => {
                let has_other_voter = status.voters.iter().any(|it| it.replica.peer != member.me);
                Flushed::Confirmed(Confirmation {
                    id,
                    lineage: status.lineage,
                    index,
                    has_other_voter,
                })
            }
            None if self.is_stored_elsewhere(member) => Flushed::Unconfirmed,
            None => Flushed::New(id),
        })
    }

    /// Describes a connected member of another cluster, which the status of the winner does not show.
    pub(crate) async fn split_brain_warning(&self, id: GroupId, status: &Status) -> Option<String> {
        // The members of another cluster are not among the connected voters.
        let is_voter = |peer| status.voters.iter().any(|it| it.replica.peer == peer && it.linked);
        if status.bonds.iter().copied().all(is_voter) {
            return None;
        }
        let mut membership = Membership::new(status, Default::default(), false);
        // Any other problem would suppress the warning.
        membership.blocked = None;
        let mut topic = Topic::new(Role::Member, id, "");
        topic.membership = Some(membership);
        let warning = self.shared.query(move |node, now| {
            node.inspect_topic(now, &mut topic);
            topic.membership?.warning
        });
        warning.await.flatten()
    }

    /// Returns true if a peer advertises a store of the group. Missing founders hide that in the status.
    fn is_stored_elsewhere(&self, member: &LocalMember) -> bool {
        let ids = [*member.id(), stored_groups::key(&member.settings)].map(StoredGroup::Id);
        let catalog = self.shared.catalog();
        catalog.peers().any(|peer| peer.stores_besides(ids) < peer.stores_besides([]))
    }
}
