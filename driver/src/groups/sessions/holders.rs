//! Delays a deletion for the holders of locks and ephemeral entries (GRP-136).
//!
//! A holder that is cut off would not hear of the deletion, and would keep its guard beside that of
//! the next collection of the name.

use std::iter;

use futures_util::future::join_all;
use mosaik_proto::{
    PeerId,
    groups::{DeletionInput, Notice, OperatorError},
    limits,
    raft::Lineage,
};

use crate::{
    groups::{Admin, GroupFuture},
    sync::{broadcast::Events, oneshot},
};

impl Admin {
    /// Waits until all `holders` have just responded, for up to [`limits::HOLDER_WAIT`]. The leader
    /// meanwhile ends the sessions of those that do not.
    #[doc(hidden)]
    pub async fn wait_for_holders(&self, holders: impl Fn() -> Vec<PeerId>) {
        let deadline = self.member.clock.mono() + limits::HOLDER_WAIT;
        while self.member.clock.mono() < deadline {
            let mut peers = holders();
            peers.sort_unstable();
            peers.dedup();
            peers.retain(|peer| *peer != self.member.me);
            let ping = |peer| self.deletion(move |request| DeletionInput::Ping(request, peer));
            // The deletion itself reports any other error.
            if !join_all(peers.into_iter().map(ping)).await.contains(&Err(OperatorError::TimedOut))
            {
                return;
            }
            // A request beyond the limit times out at once.
            self.member.background.sleep(limits::COMMAND_RETRY).await;
        }
    }

    /// Requests the deletion of the group, after the wait for its holders if it has any.
    pub(in crate::groups) fn request_deletion(&self) -> GroupFuture<Result<(), OperatorError>> {
        if self.holders().iter().all(|peer| *peer == self.member.me) {
            return self.deletion(DeletionInput::Delete);
        }
        let (admin, (sender, result)) = (self.clone(), oneshot::channel());
        let notices = self.notices();
        let lineage = self.status().lineage;
        self.member.change_handles(|handles| handles.deletions += 1);
        self.member.background.spawn(async move {
            sender.send(admin.delete_after_holders(lineage, notices).await);
            admin.member.change_handles(|handles| handles.deletions -= 1);
        });
        Box::pin(async move { result.await.unwrap_or(Err(OperatorError::TimedOut)) })
    }

    async fn delete_after_holders(
        &self,
        lineage: Option<Lineage>,
        mut notices: Events<Notice>,
    ) -> Result<(), OperatorError> {
        if let Err(error @ OperatorError::ReadOnly) = self.check_deletion().await {
            return Err(error);
        }
        // Sessions do not end without a quorum, and the two waits together would outlast the CLI's.
        if let Err(error @ OperatorError::NotOpen { .. }) = self.check_open().await {
            return Err(error);
        }
        self.wait_for_holders(|| self.holders()).await;
        // Another lineage is the next generation, or the result of a recovery.
        if self.status().lineage != lineage {
            let is_ours = |notice| matches!(notice, Notice::Deleted(it) if Some(it) == lineage);
            let was_deleted = iter::from_fn(|| notices.try_recv().ok().flatten()).any(is_ours);
            return was_deleted.then_some(()).ok_or(OperatorError::NoQuorum);
        }
        self.deletion(DeletionInput::Delete).await
    }

    fn holders(&self) -> Vec<PeerId> {
        self.member.find_holders.get().map(|find| find()).unwrap_or_default()
    }
}
