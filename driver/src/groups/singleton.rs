//! Singletons: a task that runs on one member of a group at a time.

use std::{
    future::Future,
    mem::DropGuard,
    pin::pin,
    sync::{Arc, atomic::Ordering},
};

use futures_util::future::{Either, select};
use mosaik_proto::groups::{AdminInput, GroupKey, Index, OperatorError};

use super::{Group, Groups, NoOp, builder::GroupBuilder};

impl Groups {
    /// Runs a task on one of the nodes that call this with the same key, and fails over to another
    /// when that node is lost. Uses a group with default settings; see [`GroupBuilder::singleton`].
    #[doc(alias = "leader election", alias = "failover")]
    pub async fn singleton<F, Fut>(&self, key: impl Into<GroupKey>, task: F) -> Option<Fut::Output>
    where
        F: FnMut(Index) -> Fut,
        Fut: Future,
    {
        self.with_key(key).singleton(task).await
    }
}

impl GroupBuilder<'_, NoOp> {
    /// Runs a task on the group's leader only, with failover.
    ///
    /// When the leader crashes, is partitioned or leaves, the new leader starts the task from the
    /// beginning. On a node that loses leadership, the task is dropped at its next `await`, and
    /// `task` is called again if the node is re-elected.
    ///
    /// Resolves to the task's output, after this node has left the group so that another one runs
    /// the task. Resolves to `None` if the node shuts down or retires first, or the singleton is
    /// [deleted](Self::delete_singleton).
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::GroupKey;
    /// # async fn example(network: &mosaik_driver::Network) {
    /// let key = GroupKey::from_secret("nightly report");
    /// let report = network.groups().with_key(key).with_founders(3);
    /// report.singleton(async |fence| println!("run {fence} writes the report")).await;
    /// # }
    /// ```
    ///
    /// # State that outlasts a run
    /// The task's future cannot borrow mutably from the closure; the compiler then says that the
    /// closure does not implement `FnMut`. Create such state in the task, or lend it through an
    /// async mutex:
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::GroupKey;
    /// # async fn example(network: &mosaik_driver::Network, key: GroupKey) {
    /// let orders = mosaik::futures::lock::Mutex::new(network.streams().consume::<u64>());
    /// network.groups().singleton(key, |_| async { orders.lock().await.next().await }).await;
    /// # }
    /// ```
    ///
    /// # Fencing
    /// The task gets a fencing token. A paused process can wake when another member already runs
    /// the task, so pass the token to whatever the task changes, and have that reject lower ones.
    ///
    /// The token is higher than every earlier one as long as the group's log survives, in a data
    /// directory or on a running member. It is also higher than every token that this node has
    /// seen. If all copies of the log are lost, it continues from the time in microseconds.
    ///
    /// Members that are partitioned for a long time may elect their own leader, unless
    /// [`with_founders`](Self::with_founders) gives a majority of the members.
    ///
    /// # Cancel safety
    /// Dropping the future drops the task and leaves the group. The member gives up its vote then,
    /// as it does when the task returns or the node shuts down, so the others keep their quorum.
    pub async fn singleton<F, Fut>(self, mut task: F) -> Option<Fut::Output>
    where
        F: FnMut(Index) -> Fut,
        Fut: Future,
    {
        let registry = Arc::clone(&self.groups.registry);
        let group = self.join_singleton();
        // Records the last token when the node leaves the group, also by cancellation.
        let recorder = DropGuard::new(&group, |group| {
            registry.last_token.fetch_max(group.committed().0, Ordering::Relaxed);
        });
        loop {
            let leads = pin!(group.when().is_leader());
            if let Either::Right(_) = select(leads, pin!(group.when().closed())).await {
                return None;
            }
            let seen = Index(registry.last_token.load(Ordering::Relaxed));
            let Some(fence) = next_token(&group, seen).await else { continue };
            if !group.is_leader() {
                continue;
            }
            let over = group.when().leadership_ended();
            if let Either::Left((output, _)) = select(pin!(task(fence)), over).await {
                drop(recorder);
                group.leave().await;
                return Some(output);
            }
            tracing::info!(%fence, "lost leadership: the singleton task was stopped and restarts on the new leader");
        }
    }

    /// Deletes the log of a [`singleton`](Self::singleton) on every node. A node with a data directory
    /// keeps a few kilobytes for each key until then, so call this for a key that is not used again.
    ///
    /// Pass the settings that the singleton has. Its task is dropped wherever it runs, and all its
    /// callers resolve to `None`. If the key is used again, its fencing tokens may start over.
    ///
    /// ```no_run
    /// # use mosaik_driver::groups::{GroupKey, OperatorError};
    /// # async fn example(network: &mosaik_driver::Network) -> Result<(), OperatorError> {
    /// let key = GroupKey::from_secret("import 17");
    /// network.groups().singleton(key, async |_| println!("imported")).await;
    /// network.groups().with_key(key).delete_singleton().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Admin::delete_group`](super::Admin::delete_group).
    pub async fn delete_singleton(self) -> Result<(), OperatorError> {
        let group = self.join_singleton();
        group.admin().delete_group().await
    }

    fn join_singleton(self) -> Group<NoOp> {
        // Derive a separate key, because the application may use the same one for an ordinary
        // group.
        self.with_key_of(|secret| secret.derive("mosaik singleton")).retiring_on_leave().join()
    }
}

/// Commits a command, which proves that this member leads, and returns its index. A log that is behind
/// `seen` is advanced first. Returns `None` if the attempt has to be repeated.
async fn next_token(group: &Group<NoOp>, seen: Index) -> Option<Index> {
    // Only a committed command shows where the log ends.
    let token = group.execute(()).await.ok()?;
    if token > seen {
        return Some(token);
    }
    let skip = |request| AdminInput::SkipPast { request, index: seen };
    group.member().request(skip).await.ok()?;
    group.execute(()).await.ok().filter(|token| *token > seen)
}
