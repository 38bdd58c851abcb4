//! Runs the requests of a [`DeletionCore`] and a [`HolderWait`] (GRP-136).

use std::iter;

use futures_util::future::join_all;
use mosaik_proto::{
    Core as _, PeerId,
    groups::{DeletionInput, Notice, OperatorError},
    internal::{
        deletion::{DeletionCore, Input, Output},
        holder_wait::{self, HolderWait},
        step_once,
    },
    raft::Lineage,
};

use crate::{
    groups::{Admin, GroupFuture, member::LocalMember},
    sync::{broadcast::Events, oneshot},
};

impl Admin {
    /// Requests the deletion of the group, after the wait for its holders if it has any.
    pub(in crate::groups) fn request_deletion(&self) -> GroupFuture<Result<(), OperatorError>> {
        let holders = self.holders();
        // Before the lineage is read, so that its deletion is not missed.
        let notices = self.notices();
        let mut core = DeletionCore::new(self.member.me, self.status().lineage);
        let first = step_once(&mut core, (), Input::Start(holders));
        if first == Some(Output::Delete) {
            return self.member.deletion(DeletionInput::Delete);
        }
        // In a task, because dropping the future must not cancel the request.
        let admin = self.clone();
        let (sender, result) = oneshot::channel();
        self.member.change_handles(|handles| handles.deletions += 1);
        self.member.background.spawn(async move {
            _ = sender.send(admin.run_deletion(core, first, notices).await);
            admin.member.change_handles(|handles| handles.deletions -= 1);
        });
        Box::pin(async move { result.await.unwrap_or(Err(OperatorError::TimedOut)) })
    }

    async fn run_deletion(
        &self,
        mut core: DeletionCore,
        mut output: Option<Output>,
        mut notices: Events<Notice>,
    ) -> Result<(), OperatorError> {
        loop {
            let input = match output.expect("each input has an output") {
                Output::CheckAccess => Input::Checked(self.member.check_deletion().await),
                Output::CheckOpen => Input::Checked(self.member.check_open().await),
                Output::WaitForHolders => {
                    self.member.wait_for_holders(|| self.holders()).await;
                    // First, so that the notices explain any change of it.
                    let lineage = self.status().lineage;
                    Input::Waited { lineage, deleted: deleted_lineages(&mut notices) }
                }
                Output::Delete => return self.member.deletion(DeletionInput::Delete).await,
                Output::Finish(result) => return result,
            };
            output = step_once(&mut core, (), input);
        }
    }

    fn holders(&self) -> Vec<PeerId> {
        self.member.collections.get().map(|it| it.read().machine.holders()).unwrap_or_default()
    }
}

impl LocalMember {
    /// Waits until all `holders` have just responded, for up to
    /// [`HOLDER_WAIT`](mosaik_proto::limits::HOLDER_WAIT). The leader meanwhile ends the sessions of
    /// those that do not.
    pub async fn wait_for_holders(&self, holders: impl Fn() -> Vec<PeerId>) {
        let clock = &self.clock;
        let mut wait = HolderWait::new(self.me, clock.mono());
        let mut input = holder_wait::Input::Timeout;
        loop {
            input = match step_once(&mut wait, clock.mono(), input) {
                Some(holder_wait::Output::ListHolders) => holder_wait::Input::Holders(holders()),
                Some(holder_wait::Output::Ping(peers)) => {
                    let ping = |peer| self.deletion(move |id| DeletionInput::Ping(id, peer));
                    holder_wait::Input::Pinged(join_all(peers.into_iter().map(ping)).await)
                }
                Some(holder_wait::Output::Done) => return,
                None => {
                    let deadline = wait.deadline().expect("a step without an output pauses");
                    self.background.sleep(deadline.since(clock.mono())).await;
                    holder_wait::Input::Timeout
                }
            };
        }
    }
}

/// Takes the notices that have arrived, and returns the lineages whose deletion they report.
fn deleted_lineages(notices: &mut Events<Notice>) -> Vec<Lineage> {
    let arrived = iter::from_fn(|| notices.try_recv().ok().flatten());
    let deleted = |notice| if let Notice::Deleted(lineage) = notice { Some(lineage) } else { None };
    arrived.filter_map(deleted).collect()
}
