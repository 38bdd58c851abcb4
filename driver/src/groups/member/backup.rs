//! Support for backup and restore in running groups: flushing to disk and reporting a restore.

use std::pin::pin;

use futures_util::future::{Either, join_all, select};
use mosaik_proto::{
    groups::{Index, Notice, Output},
    ids::GroupId,
    internal::admission::Account,
    limits,
};

use super::LocalMember;
use crate::groups::{admin::Admin, client::read_barrier, registry::Registry};

impl LocalMember {
    /// Raises [`Notice::Restored`] if the store that was just loaded comes from a backup or a copy.
    pub(crate) fn report_restore(&self) {
        if let Some(through) = self.store.take_restored() {
            self.output(Output::Notice(Notice::Restored { through }));
        }
    }

    /// Waits until every write acknowledged so far, by any member, is on this member's disk. A new
    /// group that lacks its founders counts as empty (STORE-24).
    pub(crate) async fn flush(&self) -> bool {
        if let Some(registration) = &self.store.registration {
            registration.repair_files().await;
        }
        // A member may apply entries that only the others have written yet.
        read_barrier::sync_unless_new(&self.callers).await.is_ok()
            && !self.store.space.read(Account::is_postponing)
            && self.store.flushed().await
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
    /// STORE-24: brings the stores of all groups up to date. Returns the groups for which that failed.
    pub(crate) async fn backup_barrier(&self) -> Vec<GroupId> {
        let mut flushes = Vec::new();
        for member in self.members().into_iter().filter(|member| member.settings.durable) {
            let id = *member.id();
            let timed_out = self.shared.background.sleep(limits::BACKUP_BARRIER);
            flushes.push(async move {
                let flush = pin!(member.flush());
                let flushed = matches!(select(flush, timed_out).await, Either::Left((true, _)));
                (!flushed).then_some(id)
            });
        }
        join_all(flushes).await.into_iter().flatten().collect()
    }
}
