//! Futures that wait for an eventual collection to reach a state.

use mosaik_driver::{
    groups::GroupFuture,
    internal::{
        eventual::{Observer, View},
        memory::StateMark,
    },
};
use mosaik_proto::{
    eventual::{Dot, Neighbour},
    ids::PeerId,
};

use crate::common_methods::MarkState;

/// Creates futures that resolve when an eventual collection reaches a state.
///
/// The futures do not borrow the collection and are cancel safe. After the node has shut down, a
/// state that was not reached stays pending, and [`offline`](Self::offline) resolves.
#[derive(Clone, Debug)]
pub struct When(pub(super) Observer);

impl When {
    fn until(&self, ready: impl FnMut(&View) -> bool + Send + Sync + 'static) -> GroupFuture<()> {
        Box::pin(self.0.clone().until(ready))
    }

    /// Resolves when the local storage is read. Until then reads panic, their `try_` forms fail, and
    /// writes are queued. Needs no peer. Never resolves if the types are incompatible with the data.
    pub fn loaded(&self) -> GroupFuture<()> {
        self.until(View::is_online)
    }

    /// Alias of [`loaded`](Self::loaded): an eventual collection accepts writes without peers.
    /// `collection!` waits for this on every kind of collection.
    #[doc(hidden)]
    pub fn online(&self) -> GroupFuture<()> {
        self.loaded()
    }

    /// Resolves when the collection is not [`online`](Self::online): it is still loading, it is
    /// unavailable on this node, or the node has shut down. Losing all peers does not count.
    pub fn offline(&self) -> GroupFuture<()> {
        self.until(|view| !view.is_online())
    }

    /// Resolves when another member is connected, and this replica has all writes that the reachable
    /// members had when it joined, and those that its neighbors have announced since.
    ///
    /// It waits for the node's search for peers, for seeds that are being dialed, and for members that
    /// are loading their storage. If all members are empty, it resolves once they have said so. A
    /// member is unreachable after 5 s without a connection, or after 60 s if it has announced writes
    /// that are missing here. Both drop to 1 s once this replica has the content of a synced member.
    ///
    /// It stays pending while this node is offline, the only member, or without memory for those writes,
    /// so add a timeout if the program must run then.
    /// It is not a read barrier: a write that was made a moment ago, or in a partition,
    /// may still be missing.
    ///
    /// # Examples
    /// ```
    /// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let settings = mosaik::collections::eventual::Map::<String, String>::new(network, "settings");
    /// settings.when().synced().await;
    /// if settings.get("mode").is_none() {
    ///     settings.insert("mode".into(), "default".into()).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn synced(&self) -> GroupFuture<()> {
        // The first announcements are the goal, so that busy neighbors cannot postpone it forever.
        let mut goal: Vec<Neighbour> = Vec::new();
        Box::pin(self.0.clone().until_current(move |view| {
            let neighbors = &view.status.neighbours;
            goal.retain(|it| neighbors.iter().any(|neighbor| neighbor.peer == it.peer));
            if goal.is_empty() {
                goal.clone_from(neighbors);
            }
            view.status.joined
                && !view.is_behind
                && goal.iter().all(|it| view.content.seen().covers(&it.has))
        }))
    }

    /// Resolves once this replica has seen a further write, local or remote, after this call.
    pub fn updated(&self) -> GroupFuture<()> {
        let before = self.0.read(|view| view.content.seen().clone());
        self.until(move |view| *view.content.seen() != before)
    }

    /// Resolves once this replica has seen the write `dot` and all writes that its author had seen,
    /// immediately if it already has.
    pub fn reaches(&self, dot: Dot) -> GroupFuture<()> {
        self.until(move |view| view.content.seen().contains(dot))
    }

    /// Resolves once `neighbors` connected members have merged the write `dot`.
    ///
    /// They may have it only in memory. One that shuts down passes it on, but one that is killed may
    /// not; [`persisted`](Self::persisted) waits for a disk. Up to 8 living members are all neighbors
    /// of each other. In a larger collection, a member may have as few as two.
    pub fn replicated(&self, dot: Dot, neighbors: usize) -> GroupFuture<()> {
        self.until(move |view| {
            view.status.neighbours.iter().filter(|it| it.has.contains(dot)).count() >= neighbors
        })
    }

    /// Resolves once `members` other members have synced the write `dot` to their data directories.
    ///
    /// From this call on, the replica keeps that many members with a data directory as neighbors,
    /// however large the collection is. It stays pending while fewer are reachable.
    ///
    /// # Examples
    /// ```
    /// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let done = mosaik::collections::eventual::Set::<u32>::new(network, "done");
    /// let dot = done.insert(7).await?;
    /// done.when().persisted(dot, 1).await; // The write now survives this process.
    /// # Ok(())
    /// # }
    /// ```
    pub fn persisted(&self, dot: Dot, members: usize) -> GroupFuture<()> {
        self.0.track_persisted(members);
        self.until(move |view| {
            view.status.neighbours.iter().filter(|it| it.persisted.contains(dot)).count() >= members
        })
    }

    /// Resolves when the collection has closed, because the node has shut down or the last handle was
    /// dropped. Returns the number of writes that no other member was known to keep.
    ///
    /// Without a data directory, these writes are lost unless a member that was not connected has
    /// them. With one, they are passed on when the collection is opened again.
    /// While its node runs, a replica that would lose entries stays open until it is empty.
    pub fn closed(&self) -> GroupFuture<u64> {
        let (observer, closed) = (self.0.clone(), self.until(|view| view.closed));
        Box::pin(async move {
            closed.await;
            observer.read(|view| view.not_handed_over)
        })
    }
}

impl MarkState for When {
    fn mark_state(&self) -> StateMark {
        self.0.read(View::mark_state)
    }
}

/// MEM-34: returns the member that lacked the memory for the last refused write.
#[must_use]
pub fn last_full_member(when: &When) -> Option<PeerId> {
    when.0.last_full_member()
}
