//! Singletons: a task that runs on one member of a group at a time.

use std::{future::Future, pin::pin};

use futures_util::future::{Either, select};
use mosaik_proto::groups::{GroupKey, Index};

use super::{Groups, NoOp, builder::GroupBuilder};

impl Groups {
    /// Runs a task on one of the nodes that ask for it with this key, with the defaults of a group; see
    /// [`GroupBuilder::singleton`].
    pub async fn singleton<F, Fut>(&self, key: impl Into<GroupKey>, task: F) -> Option<Fut::Output>
    where
        F: FnMut(Index) -> Fut,
        Fut: Future,
    {
        self.with_key(key).singleton(task).await
    }
}

impl GroupBuilder<'_, NoOp> {
    /// Runs a task on one member of the group at a time. When that member dies, is cut off or leaves, another one begins
    /// the task anew; here it is then dropped at its next `await`. Resolves to what the task returns, and then this node
    /// leaves the group, so that the next one runs it; to `None` when the node has ended or retired.
    ///
    /// A member gives up its vote when its task returns, when this future is dropped and when the node shuts
    /// down, so the remaining members keep their quorum.
    ///
    /// The task gets a number that is higher than that of every earlier run. A process can sleep and wake when another
    /// member runs the task already: hand the number to whatever the task changes, and have that refuse lower ones.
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
    /// A part of the group that was cut off for long may elect a leader of its own, unless
    /// [`with_founders`](Self::with_founders) names how many members there are.
    pub async fn singleton<F, Fut>(self, mut task: F) -> Option<Fut::Output>
    where
        F: FnMut(Index) -> Fut,
        Fut: Future,
    {
        // Others may use the same key for a group of their own.
        let group =
            self.with_key_of(|secret| secret.derive("mosaik singleton")).retiring_on_leave().join();
        loop {
            let leads = pin!(group.when().is_leader());
            if let Either::Right(_) = select(leads, pin!(group.when().closed())).await {
                return None;
            }
            // A command that is in force proves that this member leads, and its place is the number.
            let Ok(fence) = group.execute(()).await else { continue };
            if !group.is_leader() {
                continue;
            }
            let over = select(group.when().is_follower(), group.when().closed());
            if let Either::Left((output, _)) = select(pin!(task(fence)), over).await {
                group.leave().await;
                return Some(output);
            }
            tracing::info!(%fence, "this member does not lead any more: its task is stopped, and another one begins it");
        }
    }
}
