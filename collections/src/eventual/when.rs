//! Futures that wait for an eventual collection to reach a state.

use mosaik_driver::{
    eventual::{Observer, View},
    groups::GroupFuture,
};
use mosaik_proto::eventual::{Dot, Neighbour};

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

    /// Resolves when the local storage is read. Until then the collection looks empty, and writes
    /// are queued. Needs no peer. Never resolves if the types are incompatible with the data.
    pub fn loaded(&self) -> GroupFuture<()> {
        self.until(View::is_online)
    }

    /// Alias of [`loaded`](Self::loaded): an eventual collection accepts writes without peers.
    pub fn online(&self) -> GroupFuture<()> {
        self.loaded()
    }

    /// Resolves when the collection is not [`online`](Self::online): it is still loading, it is
    /// unavailable on this node, or the node has shut down. Losing all peers does not count.
    pub fn offline(&self) -> GroupFuture<()> {
        self.until(|view| !view.is_online())
    }

    /// Resolves when another member is connected, and this replica has all writes that its
    /// neighbors have announced. Stays pending while this node is alone.
    ///
    /// Await it to read what others wrote before this node joined. It is not a read barrier: a
    /// write that was made a moment ago, or in a partition, may still be missing.
    pub fn synced(&self) -> GroupFuture<()> {
        // The first announcements are the goal, so that busy neighbors cannot postpone it forever.
        let mut goal: Vec<Neighbour> = Vec::new();
        self.until(move |view| {
            let neighbors = &view.status.neighbours;
            goal.retain(|it| neighbors.iter().any(|neighbor| neighbor.peer == it.peer));
            if goal.is_empty() {
                goal.clone_from(neighbors);
            }
            !goal.is_empty() && goal.iter().all(|it| view.content.seen().covers(&it.has))
        })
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

    /// Resolves once `neighbors` connected members have merged the write `dot`. They may not have
    /// synced it to disk yet.
    ///
    /// Up to 8 members are all neighbors of each other. In a larger collection, a member may have
    /// as few as two.
    pub fn replicated(&self, dot: Dot, neighbors: usize) -> GroupFuture<()> {
        self.until(move |view| {
            view.status.neighbours.iter().filter(|it| it.has.contains(dot)).count() >= neighbors
        })
    }
}
