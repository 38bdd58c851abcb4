//! Compaction on request (GRP-110).

use std::pin::pin;

use futures_util::future::{Either, select};
use mosaik_proto::{
    groups::{AdminInput, OperatorError},
    internal::admission::Account,
    raft::Position,
};
use mosaik_storage::internal::Space;

use super::LocalMember;
use crate::groups::{
    admin::Admin, client::read_barrier::SyncError, group::Group, state_machine::StateMachine,
    wait_conditions::GroupFuture,
};

impl LocalMember {
    /// Compacts the stored log up to the snapshot that has just become durable.
    pub(super) fn compact(&self, last: Position) {
        if self.settings.durable {
            self.store.begin_compaction(last);
        }
        self.snapshots.compact(last);
    }

    /// Returns the accounting of this member's disk space.
    pub(crate) fn space(&self) -> &Space {
        &self.store.space
    }

    /// GRP-135: handles the start or the end of a time in which entries are kept from storage.
    pub(crate) fn on_postponing(&self, is_postponing: bool) {
        let group = self.settings.title();
        if is_postponing {
            tracing::warn!(%group, "this member's disk has no room for new entries, so only the other voters store them; free space or remove entries");
        } else {
            tracing::info!(%group, "this member stores new entries again");
        }
        self.store.space.set_postponing(is_postponing);
    }
}

impl Admin {
    /// Replaces the log with a snapshot on every connected member, which gives back the space of
    /// overwritten and removed data. Members also do so by themselves. Works on any member.
    ///
    /// Resolves when this member's snapshot holds every write that was acknowledged before the
    /// call, and the files that it replaces are deleted. Other members may finish later.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{Admin, OperatorError};
    /// # async fn example(admin: Admin) -> Result<(), OperatorError> {
    /// admin.compact().await?;
    /// // A backup now holds the content, without its history.
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// The compaction may continue if the future is dropped. It changes no data.
    ///
    /// # Errors
    /// [`OperatorError`] if the group has no quorum, the state machine has no snapshots, or the disk
    /// has no room for one.
    pub fn compact(&self) -> GroupFuture<Result<(), OperatorError>> {
        let admin = self.clone();
        Box::pin(async move {
            let store = &admin.member.store;
            store.space.change(Account::claim_reserve);
            admin.member.sync_unless_new().await.map_err(|error| match error {
                SyncError::Closed => OperatorError::Closed,
                SyncError::Busy => OperatorError::TimedOut,
                _ => OperatorError::NoQuorum,
            })?;
            admin.member.request(AdminInput::Compact).await?;
            if !admin.member.settings.durable {
                return Ok(());
            }
            // A snapshot that was fetched meanwhile replaces the log with a write.
            let stored = pin!(async {
                store.compacted().await;
                store.flushed().await
            });
            match select(stored, pin!(store.closed())).await {
                Either::Left(_) => Ok(()),
                Either::Right(_) => Err(OperatorError::Closed),
            }
        })
    }
}

impl<M: StateMachine> Group<M> {
    /// Replaces the log with a snapshot on every connected member. See [`Admin::compact`] for when
    /// it resolves and how it fails.
    pub fn compact(&self) -> GroupFuture<Result<(), OperatorError>> {
        self.admin().compact()
    }
}
