//! Singletons: a task that runs on one member of a group at a time.

use std::{
    future::Future,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::future::{Either, select};
use mosaik_proto::groups::{GroupKey, Index};

use super::{Group, Groups, NoOp, builder::GroupBuilder};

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
    /// The task gets a fencing token. A paused process can wake when another member already runs the task,
    /// so pass the token to whatever the task changes, and have that reject lower ones.
    ///
    /// The token is higher than every earlier one as long as the group's log survives: in a data directory, or
    /// on a member that stays. It is also higher than every token that this node has seen. It starts over only
    /// if all members are in memory and all their nodes end.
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
        let registry = Arc::clone(&self.groups.registry);
        // Others may use the same key for a group of their own.
        let group =
            self.with_key_of(|secret| secret.derive("mosaik singleton")).retiring_on_leave().join();
        let seen = Seen { group: &group, last_token: &registry.last_token };
        loop {
            let leads = pin!(group.when().is_leader());
            if let Either::Right(_) = select(leads, pin!(group.when().closed())).await {
                return None;
            }
            // A committed command proves that this member leads, and its index is the token. A new
            // log is first advanced past the tokens of the logs before it.
            let behind =
                registry.last_token.load(Ordering::Relaxed).saturating_sub(group.committed().0);
            let Ok(range) = group.execute_many((0..=behind).map(drop)).await else { continue };
            let fence = *range.end();
            if !group.is_leader() {
                continue;
            }
            let over = select(group.when().is_follower(), group.when().closed());
            if let Either::Left((output, _)) = select(pin!(task(fence)), over).await {
                drop(seen);
                group.leave().await;
                return Some(output);
            }
            tracing::info!(%fence, "lost leadership: the singleton task was stopped and restarts on the new leader");
        }
    }
}

/// Records the last token of a group when the node leaves it, also by cancellation.
struct Seen<'a> {
    group: &'a Group<NoOp>,
    last_token: &'a AtomicU64,
}

impl Drop for Seen<'_> {
    fn drop(&mut self) {
        self.last_token.fetch_max(self.group.committed().0, Ordering::Relaxed);
    }
}
