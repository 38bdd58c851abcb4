//! Support for backup and restore in running groups: flushing to disk and reporting a restore.

use std::pin::pin;

use futures_util::future::{Either, join_all, select};
use mosaik_proto::{
    groups::{Blocked, Index, Notice, Output, Status},
    internal::admission::Account,
    limits,
};

use super::LocalMember;
use crate::{
    backup::confirmation::Confirmation,
    groups::{admin::Admin, client::read_barrier, registry::Registry},
};

impl LocalMember {
    /// Raises [`Notice::Restored`] if the store that was just loaded comes from a backup or a copy.
    pub(crate) fn report_restore(&self) {
        if let Some(through) = self.store.take_restored() {
            self.output(Output::Notice(Notice::Restored { through }));
        }
    }

    /// STORE-24: waits until every write acknowledged so far, by any member, is on this member's disk.
    /// Returns `None` if it is not durable, or if another cluster of the group may have writes.
    pub(crate) async fn flush(&self) -> Result<Option<Confirmation>, NotFlushed> {
        if !self.settings.durable {
            return Ok(None);
        }
        if let Some(registration) = &self.store.registration {
            registration.repair_files().await;
        }
        let index = read_barrier::index_unless_new(&self.callers).await.map_err(|_| NotFlushed)?;
        // A member may apply entries that only the others have written yet.
        if self.store.space.read(Account::is_postponing) || !self.store.flushed().await {
            return Err(NotFlushed);
        }
        Ok(self.published.view.read(|view| {
            let index = index.filter(|_| !suspects_other_cluster(&view.status))?;
            Some(Confirmation { id: *self.id(), lineage: view.status.lineage, index: index.0 })
        }))
    }
}

/// What an [`Admin`] knows of its group's restores.
pub trait AdminRestore {
    /// Returns two log indexes for watchers of collections. Indexes below the first may precede a
    /// restore, and indexes above the second may have been used twice.
    #[must_use]
    fn restore_marks(&self) -> (Index, Option<Index>);
}

impl AdminRestore for Admin {
    fn restore_marks(&self) -> (Index, Option<Index>) {
        self.member.store.restore_marks()
    }
}

impl Registry {
    /// STORE-24: brings the stores of all groups up to date, and returns what their quorums confirmed.
    pub(crate) async fn backup_barrier(&self) -> Vec<Confirmation> {
        let flushes = self.members().into_iter().map(|member| async move {
            let timed_out = self.shared.background.sleep(limits::BACKUP_BARRIER);
            match select(pin!(member.flush()), timed_out).await {
                Either::Left((flushed, _)) => flushed.ok().flatten(),
                Either::Right(_) => None,
            }
        });
        join_all(flushes).await.into_iter().flatten().collect()
    }
}

/// A member's disk may lack acknowledged writes.
#[derive(Debug, thiserror::Error)]
#[error("cannot sync the log: no quorum, a lost split brain, or a full or failed disk")]
pub(crate) struct NotFlushed;

const fn suspects_other_cluster(status: &Status) -> bool {
    matches!(
        status.blocked,
        Some(
            Blocked::Conflict(_)
                | Blocked::Undecided { .. }
                | Blocked::AwaitingSeeds(_)
                | Blocked::AwaitingStores { .. }
                | Blocked::AwaitingMembers(_)
        )
    )
}
